//! The headers with which the hub's proxy signs in to a child.

use std::path::Path;

use anyhow::{Context, Result, ensure};
use common_apiserver::proxy::CHILD_AUTHORIZATION;
use common_runtime::input::read_token;
use http::{HeaderMap, HeaderValue};
use serde_json::Value;

use crate::cli::Cli;

/// The headers for a user of the kubeconfig `file`. Credentials are not sent as impersonation extras, because the parent
/// writes those to its audit log.
pub fn headers(cli: &Cli, file: &Path, user: &Value) -> Result<HeaderMap> {
    let text = |value: &Value| value.as_str().map(str::to_owned);
    let token = match user["tokenFile"].as_str() {
        Some(name) => {
            Some(read_token(&file.with_file_name("").join(name)).context("cannot read the child's tokenFile")?)
        }
        None => text(&user["token"]),
    };
    let mut fields = vec![
        (CHILD_AUTHORIZATION, token.map(|token| format!("Bearer {token}"))),
        ("x-clusterpedia-proxy-client-cert", text(&user["client-certificate-data"])),
        ("x-clusterpedia-proxy-client-key", text(&user["client-key-data"])),
    ];
    ensure!(
        fields.iter().any(|(_, value)| value.is_some()),
        "--child-kubeconfig needs a token or a client certificate; credential plugins are not supported for the child"
    );
    let (name, uid, groups) = match &cli.clusternet_as {
        Some(name) => (Some(name.clone()), cli.clusternet_as_uid.clone(), cli.clusternet_as_group.clone()),
        None => {
            let groups = user["as-groups"].as_array().into_iter().flatten();
            (text(&user["as"]), text(&user["as-uid"]), groups.filter_map(text).collect())
        }
    };
    if name.is_some() {
        fields.push(("impersonate-user", Some("clusternet".to_owned())));
        fields.push(("impersonate-extra-clusternet-impersonate-user", name));
        fields.push(("impersonate-extra-clusternet-impersonate-uid", uid));
        fields.extend(groups.into_iter().map(|group| ("impersonate-extra-clusternet-impersonate-group", Some(group))));
    }
    let mut headers = HeaderMap::new();
    for (name, value) in fields.into_iter().filter_map(|(name, value)| Some((name, value?))) {
        let value = HeaderValue::from_bytes(value.as_bytes());
        headers.append(name, value.context("a credential or name for the child contains a control character")?);
    }
    Ok(headers)
}

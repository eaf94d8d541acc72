//! The number of reviews that a search across kinds causes.

use std::time::Instant;

use anyhow::{Context, Result, ensure};
use bytes::Bytes;
use etcd_sync_harness::catalog::Catalog;
use etcd_sync_harness::kube::ControlPlane;
use http_body_util::{BodyExt, Full};
use hyper::body::Incoming;
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper::{Request, Response};
use hyper_util::rt::TokioIo;
use serde_json::{Value, json};
use tokio::net::TcpListener;

use crate::api::client::{COLLECTIONS, Curl, RESOURCES};

const ACCESS_REVIEWS: &str = "subjectaccessreviews";
const RULES_REVIEWS: &str = "selfsubjectrulesreviews";

/// Counts the reviews caused by the web page's requests up to its first search result, with token authentication.
pub async fn with_a_token(plane: &ControlPlane, catalog: &Catalog) -> Result<()> {
    let token = plane.api().token("default", "tenant").await?;
    let tenant = Curl::new(catalog.port()).token(&token);
    // The client certificate takes precedence, so the token must not be used for a rules review.
    let other = tenant.certificate(&plane.issue_client("other", None)?);
    assert_eq!(other.json("/clusters").await?["clusters"], json!([]));
    assert_eq!(count(plane, RULES_REVIEWS)?, 0);

    let (before, started) = (count(plane, ACCESS_REVIEWS)?, Instant::now());
    tenant.json("/clusters").await?;
    for group in tenant.json(&format!("{RESOURCES}/apis")).await?["groups"].as_array().context("no groups")? {
        let version = group["preferredVersion"]["groupVersion"].as_str().context("no version")?;
        tenant.json(&format!("{RESOURCES}/apis/{version}")).await?;
    }
    tenant.refused(&search(""), 403, "at the cluster scope").await?;
    assert_eq!(kinds(&tenant, "shop").await?, ["Deployment", "Pod"]);
    let (access, rules) = (count(plane, ACCESS_REVIEWS)? - before, count(plane, RULES_REVIEWS)?);
    // The cached rules expire after five seconds, so allow two rules reviews per period: one for the cluster scope, and
    // one for the namespace.
    let periods = 1 + started.elapsed().as_secs() as usize / 5;
    ensure!(access <= 2 && rules <= 2 * periods, "{access} access reviews, and {rules} of rules");

    assert_eq!(tenant.names(&search("private")).await?, ["site-b/private/web"]);
    tenant.refused(&search("shop,bank"), 403, "cannot list").await?;
    catalog.ensure_absent(&token)
}

/// Checks that, for a client certificate, only kinds with objects in the namespace get access reviews.
pub async fn with_a_certificate(plane: &ControlPlane, catalog: &Catalog) -> Result<()> {
    let tenant = Curl::new(catalog.port()).certificate(&plane.issue_client("someone", Some("tenant"))?);
    let before = count(plane, ACCESS_REVIEWS)?;
    assert_eq!(kinds(&tenant, "shop&clusters=site-b").await?, ["Deployment", "Pod"]);
    let reviews = count(plane, ACCESS_REVIEWS)? - before;
    ensure!(reviews <= 6, "{reviews} access reviews");

    let (empty, hidden) = (tenant.get(&search("empty")).await?, tenant.get(&search("hidden")).await?);
    assert_eq!((empty.status, empty.warnings()), (hidden.status, hidden.warnings()));
    assert_eq!([&empty.json()?["items"], &hidden.json()?["items"]], [&json!([]); 2]);
    ensure!(empty.warnings().iter().any(|text| text.contains("omits resource types")), "{empty:?}");
    let (absent, filled) = (tenant.get(&search("none")).await?, tenant.get(&search("bank")).await?);
    assert_eq!((absent.status, absent.body.replace("none", "bank")), (403, filled.body));
    Ok(())
}

/// Checks access to a kind that only an authorization webhook grants, so that the RBAC rules are incomplete.
pub async fn with_a_webhook(plane: &ControlPlane, catalog: &Catalog) -> Result<()> {
    let listener = TcpListener::bind("127.0.0.1:0").await?;
    let config = json!({
        "apiVersion": "v1", "kind": "Config", "current-context": "webhook",
        "clusters": [{"name": "webhook", "cluster": {"server": format!("http://{}", listener.local_addr()?)}}],
        "contexts": [{"name": "webhook", "context": {"cluster": "webhook"}}],
    });
    let file = tempfile::NamedTempFile::new()?;
    std::fs::write(&file, config.to_string())?;
    tokio::spawn(async move {
        while let Ok((stream, _)) = listener.accept().await {
            tokio::spawn(http1::Builder::new().serve_connection(TokioIo::new(stream), service_fn(allow_config_maps)));
        }
    });
    plane.kill_apiserver()?;
    let config = format!("--authorization-webhook-config-file={}", file.path().display());
    let flags = ["--authorization-mode=Webhook", "--authorization-webhook-version=v1", &config];
    plane.start_apiserver_with(&flags.map(str::to_owned)).await?;
    super::await_roles(plane).await?;
    let tenant = Curl::new(catalog.port()).token(&plane.api().token("default", "tenant").await?);
    assert_eq!(kinds(&tenant, "shop").await?, ["ConfigMap", "Deployment", "Pod"]);
    Ok(())
}

async fn allow_config_maps(request: Request<Incoming>) -> Result<Response<Full<Bytes>>, !> {
    let body = request.into_body().collect().await.map(|body| body.to_bytes()).unwrap_or_default();
    let mut review: Value = serde_json::from_slice(&body).unwrap_or_default();
    review["status"] = json!({"allowed": review["spec"]["resourceAttributes"]["resource"] == "configmaps"});
    let response = Response::builder().header("content-type", "application/json");
    Ok(response.body(review.to_string().into()).expect("a valid header"))
}

fn search(namespaces: &str) -> String {
    format!("{COLLECTIONS}/any?groups=*&onlyMetadata=true&limit=50&namespaces={namespaces}")
}

/// The sorted kinds of the objects that a search finds.
async fn kinds(curl: &Curl, namespaces: &str) -> Result<Vec<String>> {
    let found = curl.json(&search(namespaces)).await?;
    let items = found["items"].as_array().context("no items")?.iter();
    let kinds: std::collections::BTreeSet<_> = items.filter_map(|item| item["kind"].as_str()).collect();
    Ok(kinds.into_iter().map(str::to_owned).collect())
}

/// The reviews of one type that the API server has answered.
fn count(plane: &ControlPlane, resource: &str) -> Result<usize> {
    Ok(plane.audit()?.iter().filter(|event| event.resource == resource).count())
}

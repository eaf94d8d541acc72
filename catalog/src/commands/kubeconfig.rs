//! The command `kubeconfig`.

mod existing;

use std::path::PathBuf;
use std::process::ExitCode;

use anyhow::{Context, Result, ensure};
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use common_runtime::pem;
use common_text::names::NameRule;
use etcd_sync_catalog_api::{LONG_RUNNING_PATH, RESOURCES_PATH};
use etcd_sync_catalog_store::{Access, Store};
use serde_json::{Value, json};

use self::existing::{Connection, ExistingKubeconfigs};
use super::{Common, Output};

/// The name of the entry that searches all clusters.
const ALL_CLUSTERS: &str = "clusterpedia";

/// Print kubectl entries for the catalog
///
/// The output has a cluster entry for `clusterpedia`, which searches all clusters, and one for each cluster and alias. It
/// has no credentials: kubectl uses those of your current context. Save it, and add the file to KUBECONFIG:
///
/// export KUBECONFIG=catalog.yaml:$HOME/.kube/config
#[derive(Clone, Debug, clap::Args)]
pub struct Args {
    /// Clusters to print entries for. The default is all in the database
    #[arg(value_name = "CLUSTER")]
    clusters: Vec<String>,

    /// Kubeconfig whose current context is the cluster with the APIService. The default is that of kubectl
    #[arg(long, value_name = "FILE")]
    kubeconfig: Option<PathBuf>,

    /// Connect to the catalog itself instead of the APIService. Without a URL, to https://localhost:8443
    #[arg(long, value_name = "URL", num_args = 0..=1, default_missing_value = "https://localhost:8443", value_parser = parse_url)]
    service: Option<String>,

    /// CA of the catalog's certificate, for --service
    #[arg(long, value_name = "FILE", requires = "service")]
    certificate_authority: Option<PathBuf>,

    /// Make kubectl accept any certificate of --service, such as the default self-signed one
    #[arg(long, requires = "service", conflicts_with = "certificate_authority")]
    insecure_skip_tls_verify: bool,

    /// Use paths on which the cluster's API server does not end a watch after a minute. Nothing is forwarded on them
    #[arg(long, conflicts_with = "service")]
    long_watches: bool,

    /// Text to put before each entry's name, if your kubeconfig already uses these names
    #[arg(long, value_name = "TEXT", default_value = "", hide_default_value = true)]
    name_prefix: String,
}

/// Runs the command.
pub async fn run(args: Args, common: Common) -> Result<ExitCode> {
    let existing = ExistingKubeconfigs::read(args.kubeconfig.as_deref())?;
    let connection = match &args.service {
        Some(url) => direct(url, &args)?,
        None => existing.current().context("use --kubeconfig, or --service to connect to the catalog itself")?,
    };
    let clusters = if args.clusters.is_empty() { stored_clusters(&common).await? } else { args.clusters };
    let server = connection.get("server").and_then(Value::as_str).unwrap_or_default().trim_end_matches('/');
    // Remove any catalog path from the server's URL, because the current context may use an entry that this command
    // printed earlier.
    let path = if args.long_watches { LONG_RUNNING_PATH } else { RESOURCES_PATH };
    let base = format!("{}{path}", before_catalog_path(server).unwrap_or(server));
    let mut servers = vec![(ALL_CLUSTERS, base.clone())];
    for name in &clusters {
        ensure!(
            NameRule::any_case("-._").matches(name),
            "{name:?} is not a cluster's name: use letters, digits, '-', '.' and '_'"
        );
        if servers.iter().all(|(taken, _)| taken != name) {
            servers.push((name, format!("{base}/clusters/{name}")));
        }
    }
    let mut entries = Vec::new();
    for (name, server) in servers {
        let name = format!("{}{name}", args.name_prefix);
        let mut cluster = connection.clone();
        if existing.server_of(&name).is_some_and(|other| before_catalog_path(other).is_none()) {
            eprintln!(
                "Warning: your kubeconfig already has a cluster {name:?}, and kubectl uses the first entry of that \
                 name in KUBECONFIG. Use --name-prefix to keep both."
            );
        }
        cluster.insert("server".to_owned(), server.into());
        entries.push(json!({"name": name, "cluster": cluster}));
    }
    let document = json!({"apiVersion": "v1", "kind": "Config", "clusters": entries});
    let text = match common.output {
        Output::Json => format!("{document:#}\n"),
        Output::Table | Output::Yaml => serde_saphyr::to_string(&document)?,
    };
    common_runtime::stdout::print(&text);
    Ok(ExitCode::SUCCESS)
}

/// The API server's own URL, if `server` is an entry for the catalog.
fn before_catalog_path(server: &str) -> Option<&str> {
    [RESOURCES_PATH, LONG_RUNNING_PATH].into_iter().find_map(|path| Some(server.split_once(path)?.0))
}

async fn stored_clusters(common: &Common) -> Result<Vec<String>> {
    let store = Store::open(&common.storage, Access::Read).await;
    let feeds =
        store.context("cannot list the clusters; without the database, name them as arguments")?.feeds().await?;
    let aliases = feeds.iter().filter_map(|feed| Some(feed.alias?.name().to_owned()));
    Ok(feeds.iter().map(|feed| feed.cluster.clone()).chain(aliases).collect())
}

/// The connection to the catalog's own port.
fn direct(url: &str, args: &Args) -> Result<Connection> {
    let mut connection = Connection::from_iter([("server".to_owned(), url.into())]);
    if let Some(file) = &args.certificate_authority {
        let unusable = || format!("cannot use --certificate-authority {}", file.display());
        // Only the certificates are printed, as the file can also hold a key.
        let certificates = pem::certificates(&pem::read(file).with_context(unusable)?).with_context(unusable)?;
        let text = pem::encode(&certificates);
        connection.insert("certificate-authority-data".to_owned(), STANDARD.encode(text).into());
    } else if args.insecure_skip_tls_verify {
        connection.insert("insecure-skip-tls-verify".to_owned(), true.into());
    } else {
        eprintln!("Note: kubectl will trust only the system's CAs. Use --certificate-authority for another one.");
    }
    Ok(connection)
}

fn parse_url(text: &str) -> Result<String, String> {
    let host = text.strip_prefix("https://").filter(|rest| !rest.is_empty() && !rest.contains(['?', '#', ' ', '@']));
    host.map(|_| text.to_owned()).ok_or_else(|| "expected https://HOST:PORT".to_owned())
}

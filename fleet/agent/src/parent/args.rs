//! The settings of the registration, from flags and from the registration Secret.

use std::path::PathBuf;

use anyhow::{Context, Result, anyhow, ensure};
use common_runtime::input::TOKEN_BYTES_MAX;
use common_runtime::pem;
use etcd_sync_fleet_api::cluster::SyncMode;
use etcd_sync_fleet_api::request::RequestSpec;
use etcd_sync_fleet_api::{flags, url};
use etcd_sync_fleet_core::names::{self, REGISTRATION_SECRET as SECRET};

use crate::storage::Storage;

/// The flags of the registration. They contain a token, so they do not implement `Debug`.
#[derive(clap::Args)]
#[command(next_help_heading = "Registration")]
pub struct ParentArgs {
    /// URL of the parent's API server.
    ///
    /// Default: parentURL in the Secret clusternet-agent-cluster-registration.
    #[arg(long, value_name = "URL", value_parser = url::https)]
    cluster_reg_parent_url: Option<String>,
    /// Registration token.
    ///
    /// Default: regToken in the same Secret.
    #[arg(long, value_name = "TOKEN")]
    cluster_reg_token: Option<String>,
    /// CA certificates of the parent.
    ///
    /// Without a file or a hash, the bootstrap token must have signed kube-public/cluster-info.
    #[arg(long, value_name = "FILE")]
    cluster_reg_ca_file: Option<PathBuf>,
    /// Hashes of the parent's CAs.
    ///
    /// Each is sha256:HEX of the public key, as in kubeadm. Default: caHash in the same Secret.
    #[arg(long, value_name = "HASH,...", value_delimiter = ',', value_parser = flags::ca_hash)]
    cluster_reg_ca_hash: Vec<String>,
    /// Name of the ManagedCluster.
    ///
    /// At most 30 characters. Default: generated from the prefix.
    #[arg(long, value_name = "NAME")]
    cluster_reg_name: Option<String>,
    /// Prefix of a generated name.
    ///
    /// At most 24 characters.
    #[arg(long, value_name = "PREFIX", default_value = names::CLUSTER_NAME_PREFIX)]
    cluster_reg_name_prefix: String,
    /// Dedicated namespace in the parent.
    ///
    /// Default: chosen by the hub.
    #[arg(long, value_name = "NAMESPACE")]
    cluster_reg_namespace: Option<String>,
    /// Type of the cluster
    #[arg(long, value_name = "TYPE", default_value = "EdgeCluster", value_parser = ["EdgeCluster", "StandardCluster"])]
    cluster_reg_type: String,
    /// Side that deploys applications
    #[arg(long, value_name = "MODE", default_value = "Pull", ignore_case = true)]
    cluster_sync_mode: SyncMode,
    /// Labels of the ManagedCluster.
    ///
    /// Changing this flag after the registration has no effect.
    #[arg(long, value_name = "KEY=VALUE,...", value_delimiter = ',', value_parser = label)]
    cluster_labels: Vec<(String, String)>,
}

/// The settings that can change while the agent runs.
#[derive(Default)]
pub struct Settings {
    pub url: String,
    /// The registration token; empty if there is none.
    pub token: String,
    /// The certificates of the CA file, in DER.
    pub ca_certificates: Vec<Vec<u8>>,
    pub ca_hashes: Vec<String>,
}

impl ParentArgs {
    /// Refuses flags that can never work.
    pub fn validate(&self) -> Result<()> {
        self.spec("").profile().validate().context("the hub would deny these --cluster-* flags")?;
        self.ca_certificates().map(drop)
    }

    /// The spec of the cluster's request.
    pub(super) fn spec(&self, cluster_id: &str) -> RequestSpec {
        let non_empty = |value: &Option<String>| value.clone().filter(|value| !value.is_empty());
        let generate_name = || names::generated(&self.cluster_reg_name_prefix, cluster_id);
        RequestSpec {
            cluster_id: cluster_id.to_owned(),
            cluster_type: Some(self.cluster_reg_type.clone()),
            cluster_name: Some(non_empty(&self.cluster_reg_name).unwrap_or_else(generate_name)),
            cluster_namespace: non_empty(&self.cluster_reg_namespace),
            cluster_labels: self.cluster_labels.iter().cloned().collect(),
            sync_mode: self.cluster_sync_mode,
        }
    }

    /// Reads the Secret and the CA file. A flag overrides the value in the Secret.
    pub(super) async fn settings(&self, storage: &Storage) -> Result<Settings> {
        let [url, token, hashes] = storage.read_text(SECRET, ["parentURL", "regToken", "caHash"]).await?;
        let invalid_key_error =
            |key, problem| anyhow!("set {key} in the Secret {}/{SECRET}: {problem}", storage.namespace);
        let url = url::https(self.cluster_reg_parent_url.as_ref().unwrap_or(&url))
            .map_err(|problem| invalid_key_error("parentURL", problem))?;
        let token = self.cluster_reg_token.as_ref().unwrap_or(&token).trim().to_owned();
        ensure!(
            token.len() as u64 <= TOKEN_BYTES_MAX && token.bytes().all(|byte| byte.is_ascii_graphic()),
            "the registration token must be one word of at most {TOKEN_BYTES_MAX} ASCII characters; copy it again"
        );
        let mut ca_hashes = self.cluster_reg_ca_hash.clone();
        if ca_hashes.is_empty() {
            ca_hashes = flags::ca_hashes(&hashes).map_err(|problem| invalid_key_error("caHash", problem))?;
        }
        Ok(Settings { url, token, ca_certificates: self.ca_certificates()?, ca_hashes })
    }

    fn ca_certificates(&self) -> Result<Vec<Vec<u8>>> {
        let Some(file) = &self.cluster_reg_ca_file else { return Ok(Vec::new()) };
        let read = || anyhow::Ok(pem::certificates(&pem::read(file)?)?.iter().map(|der| der.to_vec()).collect());
        read().map_err(|error| anyhow!("cannot use --cluster-reg-ca-file {}: {error}", file.display()))
    }
}

fn label(text: &str) -> Result<(String, String), &'static str> {
    let (key, value) = text.split_once('=').ok_or("expected KEY=VALUE, like region=eu")?;
    Ok((key.trim().to_owned(), value.trim().to_owned()))
}

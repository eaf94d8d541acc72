//! The report of `etcd-sync config`. It contains paths and flag names, but no values.

use common_text::{date, wrap};
use etcd_sync_core::named_enum;
use serde_json::{Value, json};

use super::Omitted;
use crate::output::CommandReport;
use crate::output::text::paragraph;

named_enum! {
    /// The effect of the command on a file.
    FileStatus::name {
        New = "new",
        Changed = "changed",
        Unchanged = "unchanged",
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ConfigReport {
    pub namespace: String,
    /// The Deployment that the configuration was derived from.
    pub deployment: String,
    /// The file for `--config`.
    pub config: String,
    /// All files, including `config`.
    pub files: Vec<(String, FileStatus)>,
    /// The path of the backup of the previous settings, if they differed.
    pub backup: Option<String>,
    /// Flags that only the previous settings had.
    pub dropped: Vec<String>,
    /// Settings that the pods have and this file does not.
    pub omitted: Vec<Omitted>,
    /// The earliest expiry of a certificate, in Unix seconds.
    pub expiry: Option<i64>,
}

impl CommandReport for ConfigReport {
    fn text(&self) -> String {
        let ConfigReport { namespace, deployment, config, .. } = self;
        let mut text = format!("Generated from the Deployment {deployment} in the namespace {namespace}:\n");
        for (path, status) in &self.files {
            text += &format!("  {:9}  {path}\n", status.name());
        }
        if let Some(before) = &self.backup {
            text += &paragraph(&format!("The old settings are in {before}."));
        }
        if !self.dropped.is_empty() {
            let dropped = self.dropped.join(", ");
            let advice = "If you need them, add them to the chart value console.flags and run this command again";
            text += &paragraph(&format!("Settings removed: {dropped}. {advice}."));
        }
        for Omitted { key, reason } in &self.omitted {
            text += &wrap(&format!("Omitted: {key}, because {reason}."), "", "  ");
        }
        if let Some(expiry) = self.expiry {
            let until = format!(
                "These files are copies. Run this command again before {}, when the first certificate expires.",
                date(expiry)
            );
            text += &paragraph(&until);
        }
        text + &format!("\nNext: etcd-sync preflight --config {config}\n")
    }

    fn json(&self) -> Value {
        let files = self.files.iter().map(|(path, status)| json!({"path": path, "state": status.name()}));
        json!({
            "namespace": self.namespace,
            "deployment": self.deployment,
            "config": self.config,
            "files": Value::from_iter(files),
            "before": self.backup,
            "dropped": self.dropped,
            "omitted": self.omitted,
            "firstCertificateEnds": self.expiry.map(date),
        })
    }
}

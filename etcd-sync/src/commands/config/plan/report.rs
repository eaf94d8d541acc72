//! The report of `etcd-sync config`. It contains paths and flag names, but no values.

use common_text::{date, wrap};
use serde::Serialize;

use super::Omitted;
use crate::output::text::paragraph;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FileStatus {
    New,
    Changed,
    Unchanged,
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

impl FileStatus {
    fn name(self) -> &'static str {
        match self {
            FileStatus::New => "new",
            FileStatus::Changed => "changed",
            FileStatus::Unchanged => "unchanged",
        }
    }
}

impl ConfigReport {
    pub fn text(&self) -> String {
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

    pub fn json(&self) -> ReportJson<'_> {
        let files = self.files.iter().map(|(path, status)| FileJson { path, state: status.name() });
        ReportJson {
            namespace: &self.namespace,
            deployment: &self.deployment,
            config: &self.config,
            files: files.collect::<Vec<_>>(),
            before: self.backup.as_deref(),
            dropped: &self.dropped,
            omitted: &self.omitted,
            first_certificate_ends: self.expiry.map(date),
        }
    }
}

/// The JSON document of `config`.
#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
pub struct ReportJson<'a> {
    namespace: &'a str,
    deployment: &'a str,
    config: &'a str,
    files: Vec<FileJson<'a>>,
    before: Option<&'a str>,
    dropped: &'a [String],
    omitted: &'a [Omitted],
    first_certificate_ends: Option<String>,
}

#[derive(Serialize)]
struct FileJson<'a> {
    path: &'a str,
    state: &'a str,
}

//! What was written, for people and programs: paths and names of flags, never a value.

use common_text::{date, wrap};
use serde_json::{Value, json};

use super::Omitted;

/// What became of a file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Written {
    /// There was none.
    New,
    /// It had another content.
    Changed,
    /// It was so already.
    Unchanged,
}

/// What `config` has done.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Report {
    /// Where the installation is.
    pub namespace: String,
    /// The Deployment whose pods have the same.
    pub deployment: String,
    /// The file for `--config`.
    pub config: String,
    /// Every file, that one too.
    pub files: Vec<(String, Written)>,
    /// Where the settings of before are, if they were others.
    pub before: Option<String>,
    /// Flags that only the settings of before had.
    pub dropped: Vec<String>,
    /// Settings that the pods have and this file does not.
    pub omitted: Vec<Omitted>,
    /// When the first certificate ends: Unix time in seconds.
    pub expiry: Option<i64>,
}

impl Written {
    fn name(self) -> &'static str {
        match self {
            Written::New => "new",
            Written::Changed => "changed",
            Written::Unchanged => "unchanged",
        }
    }
}

impl Report {
    /// For people.
    pub fn text(&self) -> String {
        let Report { namespace, deployment, config, .. } = self;
        let mut text = format!("Generated from the Deployment {deployment} in the namespace {namespace}:\n");
        for (path, written) in &self.files {
            text += &format!("  {:9}  {path}\n", written.name());
        }
        if let Some(before) = &self.before {
            text += &wrap(&format!("The old settings are in {before}."), "", "");
        }
        if !self.dropped.is_empty() {
            let dropped = self.dropped.join(", ");
            let advice = "If you need them, add them to the chart value console.flags and run this command again";
            text += &wrap(&format!("Settings removed: {dropped}. {advice}."), "", "");
        }
        for Omitted { key, why } in &self.omitted {
            text += &wrap(&format!("Omitted: {key}, because {why}."), "", "  ");
        }
        if let Some(expiry) = self.expiry {
            let until = format!(
                "These files are copies. Run this command again before {}, when the first certificate expires.",
                date(expiry)
            );
            text += &wrap(&until, "", "");
        }
        text + &format!("\nNext: etcd-sync preflight --config {config}\n")
    }

    /// For programs.
    pub fn json(&self) -> Value {
        let files = self.files.iter().map(|(path, written)| json!({ "path": path, "state": written.name() }));
        let omitted = self.omitted.iter().map(|one| json!({ "key": one.key, "reason": one.why }));
        json!({
            "namespace": self.namespace,
            "deployment": self.deployment,
            "config": self.config,
            "files": files.collect::<Vec<_>>(),
            "before": self.before,
            "dropped": self.dropped,
            "omitted": omitted.collect::<Vec<_>>(),
            "firstCertificateEnds": self.expiry.map(date),
        })
    }
}

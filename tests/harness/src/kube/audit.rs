//! Reads the API server's audit log.

use std::path::Path;

use anyhow::{Context, Result};
use serde_json::Value;

/// The garbage collector's user name.
pub const GARBAGE_COLLECTOR: &str = "system:serviceaccount:kube-system:generic-garbage-collector";

/// A mutating request, successful or not.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AuditEvent {
    pub user: String,
    /// `create`, `update`, `patch`, `delete` or `deletecollection`.
    pub verb: String,
    /// The API group; empty for the core.
    pub group: String,
    /// The resource's plural, and `/subresource` where there is one.
    pub resource: String,
    /// Empty for cluster-scoped objects.
    pub namespace: String,
    /// The object's name; empty for a collection.
    pub name: String,
    /// The HTTP status of the response.
    pub status: u64,
    /// The user agent, or an empty string.
    pub agent: String,
    /// Whether the client asked the API server to store nothing.
    pub is_dry_run: bool,
}

impl AuditEvent {
    /// Whether the garbage collector deleted an object, and succeeded.
    pub fn is_collected(&self) -> bool {
        self.user == GARBAGE_COLLECTOR && self.verb == "delete" && self.status == 200
    }

    fn parse(line: &str) -> Result<AuditEvent> {
        let event: Value = serde_json::from_str(line).context("a line of the audit log is not JSON")?;
        let text = |path: &str| event.pointer(path).and_then(Value::as_str).unwrap_or_default().to_owned();
        let plural = text("/objectRef/resource");
        let subresource = text("/objectRef/subresource");
        let resource = if subresource.is_empty() { plural } else { format!("{plural}/{subresource}") };
        let status = event.pointer("/responseStatus/code").and_then(Value::as_u64).unwrap_or_default();
        Ok(AuditEvent {
            user: text("/user/username"),
            verb: text("/verb"),
            group: text("/objectRef/apiGroup"),
            resource,
            namespace: text("/objectRef/namespace"),
            name: text("/objectRef/name"),
            status,
            agent: text("/userAgent"),
            is_dry_run: text("/requestURI").contains("dryRun="),
        })
    }
}

/// Reads all events, oldest first. Ignores an incomplete last line.
pub(super) fn read(file: &Path) -> Result<Vec<AuditEvent>> {
    let text = std::fs::read_to_string(file).context("read the audit log")?;
    let complete_lines = text.rfind('\n').map_or("", |end| &text[..end]);
    complete_lines.lines().map(AuditEvent::parse).collect()
}

//! The result of the chart's uninstall hook. It is stored in the standby, because the hook's log does not last.

use common_text::{UnixMs, ago};
use etcd_sync_core::versioned_record;
use serde::{Deserialize, Serialize};

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct HookRecord {
    pub format: u32,
    /// The end of the hook.
    pub at_ms: UnixMs,
    pub result: HookResult,
    /// Whether an uninstall hook has made this cluster the primary, in this attempt or an earlier one.
    pub promoted: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum HookResult {
    Allowed,
    /// Stored only by releases up to 0.7.0.
    AutoscalersCopied,
    Activated,
    PrimaryNotDown,
    Refused,
    Failed,
}

versioned_record!(HookRecord, name: "result of the uninstall hook", format: 1);

impl HookRecord {
    pub fn text(&self, now_ms: UnixMs) -> String {
        let result = match self.result {
            HookResult::Allowed => "allowed the uninstallation",
            HookResult::AutoscalersCopied => "made the autoscalers live, and allowed the uninstallation",
            HookResult::Activated => "activated the waiting objects, and allowed the uninstallation",
            HookResult::PrimaryNotDown => "refused the uninstallation, because the primary was not proved to be down",
            HookResult::Refused => "refused the uninstallation",
            HookResult::Failed => "failed",
        };
        let promotion = if self.promoted { "It PROMOTED this cluster. " } else { "" };
        format!("The uninstall hook ran {}. {promotion}It {result}.", ago(now_ms, self.at_ms))
    }
}

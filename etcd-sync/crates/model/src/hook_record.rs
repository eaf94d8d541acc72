//! The result of the chart's uninstall hook. It is stored in the standby, because the hook's log does not last.

use bytes::Bytes;
use common_text::{UnixMs, ago};
use etcd_sync_core::link::state::BadRecord;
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
    AutoscalersCopied,
    Activated,
    PrimaryNotDown,
    Refused,
    Failed,
}

impl HookRecord {
    pub const FORMAT: u32 = 1;

    pub fn encode(&self) -> Bytes {
        serde_json::to_vec(self).expect("it has only plain fields").into()
    }

    pub fn decode(value: &[u8]) -> Result<Self, BadRecord> {
        BadRecord::decode("result of the uninstall hook", Self::FORMAT, value)
    }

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

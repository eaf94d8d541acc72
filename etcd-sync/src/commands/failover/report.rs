//! The report of a failover that a check has stopped.

use anyhow::Error;
use etcd_sync_model::journal::loss_report::{self, AccountJson};
use etcd_sync_model::journal::{Loss, Run};
use serde::Serialize;
use serde_json::Value;

use crate::output::{CommandReport, OnRefusal, Refused, palette, to_json, with_report};
use crate::switch::plan::{MissingKeys, MissingKeysRefusal, SwitchRefusal};
use crate::switch::refusal_effect;

struct Stopped {
    run: Run,
    /// The missing keys, if they caused the refusal.
    missing: Option<MissingKeys>,
    /// A prompt has already listed the missing keys.
    was_asked: bool,
}

/// Adds the report to the refusal or the error of a check.
pub(super) fn stopped(run: &Run, error: Error) -> Error {
    let (missing, was_asked) = match error.downcast_ref::<Refused>().and_then(Refused::as_ref) {
        Some(SwitchRefusal::Missed { missing, why }) => {
            (Some(MissingKeys::clone(missing)), matches!(why, MissingKeysRefusal::Declined(_)))
        }
        _ => (None, false),
    };
    with_report(error.on_refusal(refusal_effect(run)), Stopped { run: run.clone(), missing, was_asked })
}

impl CommandReport for Stopped {
    fn text(&self) -> String {
        match &self.missing {
            Some(missing) if !self.was_asked => format!("\n{}\n", missing.text(palette())),
            _ => String::new(),
        }
    }

    fn json(&self) -> Value {
        let Stopped { run, missing, .. } = self;
        let account = run.account();
        let loss = account.position.as_ref();
        to_json(StoppedJson { missing, loss, account: loss.is_some().then(|| loss_report::json(&account)) })
    }
}

/// The JSON document of a failover that stopped before its first change.
#[derive(Serialize)]
struct StoppedJson<'a> {
    missing: &'a Option<MissingKeys>,
    loss: Option<&'a Loss>,
    account: Option<AccountJson>,
}

//! `etcd-sync check`

pub mod flags;

use anyhow::Result;
use etcd_sync_compat::output::CheckFields;
use etcd_sync_config::Config;
use etcd_sync_facts::comparison::compare;

use self::flags::{CheckConfig, CheckOutput};
use crate::output::{Outcome, print};

/// Compares both clusters and prints the report.
pub async fn run(config: Config, check: CheckConfig) -> Result<Outcome> {
    let pair = config.pair()?;
    let encryption = config.encryption()?;
    let cannot = "could not tell whether anything is missed";
    let report = compare(&pair, &config.scope, &encryption, check.deep, None, check.timeout, cannot).await?;
    let limit = check.limit.unwrap_or(usize::MAX);
    match check.output {
        CheckOutput::Text => print(&report.text(limit, "--limit 0 shows all")),
        CheckOutput::Json => {
            let mut document = Vec::new();
            report.write_json(&mut document, &config.scope, usize::MAX, None, |_| None, CheckFields::new(&report))?;
            document.push(b'\n');
            print(&String::from_utf8_lossy(&document));
        }
    }
    Ok(if report.consistent() { Outcome::Success } else { Outcome::Differences })
}

//! `etcd-sync check`: compares both clusters key by key.

pub mod flags;

use anyhow::Result;
use etcd_sync_config::Config;
use etcd_sync_core::scope::Scope;
use etcd_sync_model::compare::check::{CheckReport, Presentation, SourceRole};
use etcd_sync_model::situation::{AdviceReport, Installation};
use etcd_sync_pair::compare::timed::compare;
use etcd_sync_pair::observe::observe;
use etcd_sync_pair::pair::Pair;
use etcd_sync_pair::sighting::share_observation;
use etcd_sync_pair::situation::Observer;
use serde_json::Value;

use self::flags::CheckArgs;
use crate::output::text::with_visible_verdict;
use crate::output::{CommandOutcome, CommandReport, Ending, palette};

/// Compares both clusters. Exits with code 1 if they differ, or with `--fail` if the pair is not protected.
pub async fn run(config: Config, check: CheckArgs) -> Result<Ending> {
    let pair = Pair::new(&config)?;
    let encryption = config.encryption()?;
    let error_context = "cannot compare the clusters";
    let report = compare(&pair, &config.scope, &encryption, check.deep, None, check.timeout, error_context).await?;
    let mut observer = Observer::for_command(&config)?;
    let observation = observe(&pair).await;
    let source = observation.source_role();
    let (advice, ()) = tokio::join!(observer.report_of(&observation), share_observation(&config, &pair, &observation));
    let is_failing = check.fail && !advice.protected;
    let advice = (is_failing || advice.is_beyond_comparison()).then_some(advice);
    let outcome = CommandOutcome::success_if(report.consistent() && !is_failing);
    let scope = Scope::clone(&config.scope);
    let installation = observer.installation().clone();
    let report = CheckOutput { comparison: report, advice, source, scope, installation, limit: check.limit };
    Ok(Ending::new(report, Ok(outcome)))
}

struct CheckOutput {
    comparison: CheckReport,
    advice: Option<AdviceReport>,
    source: Option<SourceRole>,
    scope: Scope,
    installation: Installation,
    /// The number of keys per list in the text.
    limit: usize,
}

impl CommandReport for CheckOutput {
    fn text(&self) -> String {
        let presentation = Presentation { scope: &self.scope, installation: &self.installation, limit: self.limit };
        let text = self.comparison.text(presentation, "--limit 0 shows all", self.source.as_ref(), palette());
        match &self.advice {
            Some(advice) => {
                let warning = advice.warning(palette());
                with_visible_verdict(format!("{warning}{text}{}", advice.comments()), &warning)
            }
            None => text,
        }
    }

    fn json(&self) -> Value {
        serde_json::from_str(&self.encoded_json()).expect("the report is valid JSON")
    }

    /// Encodes the report directly, because its lists can be long.
    fn encoded_json(&self) -> String {
        let mut document = Vec::new();
        let presentation = Presentation { scope: &self.scope, installation: &self.installation, limit: usize::MAX };
        let written = self.comparison.write_json(
            &mut document,
            presentation,
            None,
            |_| None,
            self.source.as_ref(),
            self.advice.as_ref(),
        );
        written.expect("writing to memory cannot fail");
        String::from_utf8_lossy(&document).into_owned()
    }
}

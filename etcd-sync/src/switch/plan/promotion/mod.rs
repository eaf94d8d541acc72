//! Asks the operator about the objections to a promotion, and words those that remain.

use common_text::style::Tone;
use etcd_sync_model::promotion::{Consent, Despite, LOSE_ITS_WRITES, Objection, Risks, SERVES_NOTHING};

use crate::output::site::Site;
use crate::output::text::paragraph;
use crate::output::{Answer, Answers, Question, Stop, Unconfirmed, palette};

/// An objection that neither a flag nor an answer has accepted.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Unaccepted {
    pub objection: Objection,
    /// Set if the operator was asked.
    pub declined: Option<Unconfirmed>,
}

/// Decides on a promotion, and asks about each risk that an answer can accept. Returns the flags' `consent` with these
/// answers. `explain` supplies the text that precedes a question or a refusal.
pub fn obtain_consent(
    risks: &Risks,
    mut consent: Consent,
    answers: &Answers,
    text: &mut Vec<String>,
    explain: impl Fn(&Objection) -> String,
) -> Result<Result<Consent, Unaccepted>, Stop> {
    while let Err(objection) = risks.decide(consent) {
        text.push(explain(&objection));
        let Some((question, granted)) = question(&objection, consent) else {
            return Ok(Err(Unaccepted { objection, declined: None }));
        };
        match answers.to(question)? {
            Answer::Yes => {}
            Answer::DryRun if let Some(notice) = dry_run_notice(&objection) => text.push(paragraph(&notice)),
            Answer::No(why) => return Ok(Err(Unaccepted { objection, declined: Some(why.clone()) })),
            Answer::DryRun | Answer::Unattended => return Ok(Err(Unaccepted { objection, declined: None })),
        }
        consent = granted;
    }
    Ok(Ok(consent))
}

/// The question about an objection, and the consent after a yes. `None` if only a flag can accept it, or nothing.
fn question(objection: &Objection, consent: Consent) -> Option<(Question, Consent)> {
    let warning = paragraph(&format!("WARNING: {objection}."));
    let (prompt, expected, granted) = match objection {
        Objection::MayServe(_) => (
            format!("{warning}If it serves no users, type \"{SERVES_NOTHING}\". Press Enter to stop: "),
            SERVES_NOTHING.to_owned(),
            Consent { despite: Despite::Responding, ..consent },
        ),
        Objection::Unchecked(_) => (
            format!("{warning}Type unchecked to continue anyway, or press Enter to cancel: "),
            "unchecked".to_owned(),
            Consent { unchecked: true, ..consent },
        ),
        Objection::Missed(missed) => (
            format!("Type the number of missed keys ({missed}) to continue WITHOUT them, or Enter to stop: "),
            missed.to_string(),
            Consent { missed: Some(*missed), ..consent },
        ),
        Objection::Mismatched(values) => (
            format!("Type the number of values that differ ({values}) to KEEP the standby's, or Enter to stop: "),
            values.to_string(),
            Consent { mismatched: Some(*values), ..consent },
        ),
        Objection::Serving(_) | Objection::FirstSync | Objection::Resync | Objection::OtherNumber { .. } => {
            return None;
        }
    };
    Some((Question { prompt, expected }, granted))
}

/// The notice with which a dry run goes on to the plan. A known loss stops it.
fn dry_run_notice(objection: &Objection) -> Option<String> {
    match objection {
        Objection::MayServe(alive) => {
            Some(format!("POSSIBLY UP: {alive}. A real run asks you to confirm that it serves no users."))
        }
        Objection::Unchecked(reason) => {
            let warning = palette().paint(Tone::Warning, "WARNING");
            Some(format!("{warning}: {reason}. A real run needs your approval or --accept-unchecked."))
        }
        _ => None,
    }
}

impl Unaccepted {
    /// The refusal of a failover, with its remedy.
    pub fn text(&self, primary: &Site) -> String {
        let remedy = match (&self.objection, &self.declined) {
            (_, Some(why)) => format!("; {why}"),
            (Objection::Serving(_), _) => format!(
                ". A failover would lose its new writes. Use `etcd-sync switchover`, or stop {}. To continue anyway, \
                 pass --despite-live-primary \"{LOSE_ITS_WRITES}\"",
                primary.or("the primary")
            ),
            (Objection::MayServe(_), _) => {
                format!(". If it serves no users, pass --despite-live-primary \"{SERVES_NOTHING}\"")
            }
            (Objection::FirstSync, _) => {
                ". No flag overrides this. Recover the primary, or restore a backup of its etcd".into()
            }
            (Objection::Resync, _) => ". If you have no other option, pass --accept-unchecked".into(),
            (Objection::Unchecked(_), _) => ". To continue anyway, pass --accept-unchecked".into(),
            (Objection::Mismatched(values), _) => format!(". To keep the standby's, pass --accept-mismatched {values}"),
            (Objection::Missed(_) | Objection::OtherNumber { .. }, _) => String::new(),
        };
        format!("{}{remedy}", self.objection)
    }
}

#[cfg(test)]
mod tests;

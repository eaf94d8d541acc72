//! Renders the answers of all name servers as text and JSON.

use std::collections::BTreeSet;
use std::net::IpAddr;

use common_text::style::{Palette, Tone};
use common_text::wrap;
use serde::Serialize;

use super::change::{RecordsJson, describe_records};
use super::{Answer, AnswerStatus, Propagation, ServerKind, Target, list, seconds};

/// As wide as the status column.
const INDENT: &str = "        ";

#[derive(Clone, Debug)]
pub struct PropagationReport<'a> {
    pub target: &'a Target,
    pub answers: &'a [Answer],
}

impl PropagationReport<'_> {
    pub fn propagation(&self) -> Propagation {
        self.target.propagation(self.answers)
    }

    pub fn text(&self, palette: Palette) -> String {
        let mut text = wrap(&self.target_text(), "", "  ");
        text.push('\n');
        text.extend(self.answers.iter().map(|answer| self.answer_text(answer, palette)));
        text.push('\n');
        text.push_str(&wrap(&self.summary(), "", ""));
        text
    }

    fn target_text(&self) -> String {
        format!("{} must point at {}", self.target.name, list(&self.target.addresses))
    }

    pub fn summary(&self) -> String {
        let count =
            |status: AnswerStatus| self.answers.iter().filter(|answer| self.target.classify(answer) == status).count();
        let all = self.answers.len();
        let name = &self.target.name;
        let silent = count(AnswerStatus::Silent);
        let silence = match silent {
            0 => String::new(),
            _ => format!(" {silent} of {all} did not answer."),
        };
        match self.propagation() {
            Propagation::Complete if silent > 0 => {
                format!("{name} points at the target on every server that answered.{silence}")
            }
            Propagation::Complete => format!("{name} points at the target on every server queried ({all})."),
            Propagation::SomeUnreachable => {
                format!(
                    "{name} points at the target on every server that answered.{silence} Check those servers: clients \
                     that use only them cannot resolve the name."
                )
            }
            Propagation::Incomplete if count(AnswerStatus::Old) > 0 => {
                let old = count(AnswerStatus::Old);
                let kept = self.target.longest_stale_ttl_s(self.answers).map_or(String::new(), |left| {
                    format!(" A resolver may cache its old answer for {} more.", seconds(left))
                });
                format!(
                    "{name} does NOT point at the target yet: {old} of {all} gave a different answer.{kept}{silence}"
                )
            }
            Propagation::Incomplete if all == 0 => format!("No server could be queried for {name}."),
            Propagation::Incomplete => {
                let kinds = [ServerKind::Authoritative, ServerKind::Resolver].into_iter();
                let kinds = kinds.filter(|kind| self.target.are_all_silent(self.answers, *kind));
                let kinds: Vec<&str> = kinds.map(ServerKind::name).collect();
                if kinds.is_empty() {
                    format!("Cannot tell where {name} points: every server returned an alias without its addresses.")
                } else {
                    format!("Cannot tell where {name} points: no {} server answered.", kinds.join(" and no "))
                }
            }
        }
    }

    /// The summary, and the names of the servers that do not return the target.
    pub fn summary_with_servers(&self) -> String {
        let mut text = self.summary();
        for answer in self.answers {
            let detail = match &answer.result {
                Err(reason) => reason.clone(),
                Ok(_) if self.target.classify(answer) != AnswerStatus::Old => continue,
                Ok(records) => list(&records.addresses),
            };
            let kind = if answer.kind == ServerKind::Resolver { "Resolver" } else { "Name server" };
            text += &format!(" {kind} {}: {detail}.", answer.server);
        }
        text
    }

    pub fn json(&self) -> ReportJson<'_> {
        let answers: Vec<_> = self.answers.iter().map(|answer| self.answer_json(answer)).collect();
        ReportJson {
            name: &self.target.name,
            addresses: &self.target.addresses,
            verdict: match self.propagation() {
                Propagation::Complete => "good",
                Propagation::SomeUnreachable => "silent",
                Propagation::Incomplete => "old",
            },
            summary: self.summary(),
            answers,
            further: [(); 0],
        }
    }

    fn answer_json<'a>(&self, answer: &'a Answer) -> AnswerJson<'a> {
        let result = match &answer.result {
            Err(error) => QueryResultJson::Failed { error },
            Ok(records) => QueryResultJson::Records(RecordsJson::from(records)),
        };
        AnswerJson { server: &answer.server, kind: &answer.kind, mark: self.target.classify(answer), result }
    }

    fn answer_text(&self, answer: &Answer, palette: Palette) -> String {
        let status = self.target.classify(answer);
        let label = match status {
            AnswerStatus::Target => palette.paint(Tone::Good, "good    "),
            AnswerStatus::Old => palette.paint(Tone::Bad, "OLD     "),
            AnswerStatus::Alias => "alias   ".to_owned(),
            AnswerStatus::Silent => palette.paint(Tone::Warning, "SILENT  "),
        };
        let detail = match &answer.result {
            Err(reason) => reason.clone(),
            Ok(records) if status == AnswerStatus::Old && !records.authoritative => {
                let left = seconds(records.differing_ttl_s(self.target).unwrap_or(0));
                format!("{}; cached for up to {left} more", list(&records.addresses))
            }
            Ok(records) => describe_records(records),
        };
        wrap(&format!("{} {}", answer.kind.name(), answer.server), &label, INDENT) + &wrap(&detail, INDENT, INDENT)
    }
}

/// A [`PropagationReport`] in a JSON document.
#[derive(Serialize)]
pub struct ReportJson<'a> {
    name: &'a str,
    addresses: &'a BTreeSet<IpAddr>,
    verdict: &'a str,
    summary: String,
    answers: Vec<AnswerJson<'a>>,
    /// Always empty. It stays for the programs that read it.
    further: [(); 0],
}

#[derive(Serialize)]
struct AnswerJson<'a> {
    server: &'a str,
    kind: &'a ServerKind,
    mark: AnswerStatus,
    #[serde(flatten)]
    result: QueryResultJson<'a>,
}

#[derive(Serialize)]
#[serde(untagged)]
enum QueryResultJson<'a> {
    Failed { error: &'a str },
    Records(RecordsJson<'a>),
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use common_text::WIDTH;
    use proptest::prelude::*;

    use super::super::propagation::tests::{answer, failed, target};
    use super::*;

    #[test]
    fn report_lists_each_server_during_propagation() {
        let target = target(&["10.0.0.2", "fd00::2"]);
        let answers = [
            answer(ServerKind::Authoritative, "ns1.example.com (10.1.0.2:53)", &["10.0.0.2", "fd00::2"], 60),
            failed(ServerKind::Authoritative, "ns2.example.com (10.2.0.2:53)", "no answer within 2s"),
            answer(ServerKind::Resolver, "10.1.0.53:53", &["10.0.0.1"], 250),
            answer(ServerKind::Resolver, "[fd00::53]:53", &[], 30),
        ];
        let report = PropagationReport { target: &target, answers: &answers };
        assert_eq!(
            report.text(Palette::PLAIN),
            "\
global.example.com must point at 10.0.0.2, fd00::2

good    authoritative ns1.example.com (10.1.0.2:53)
        10.0.0.2, fd00::2 (TTL 1m)
SILENT  authoritative ns2.example.com (10.2.0.2:53)
        no answer within 2s
OLD     resolver 10.1.0.53:53
        10.0.0.1; cached for up to 4m 10s more
OLD     resolver [fd00::53]:53
        no address; cached for up to 30s more

global.example.com does NOT point at the target yet: 2 of 4 gave a different
answer. A resolver may cache its old answer for 4m 10s more. 1 of 4 did not
answer.
"
        );
        let json = json!(report.json());
        assert_eq!((&json["verdict"], &json["answers"][2]["ttlSeconds"]), (&json!("old"), &json!(250)));
        assert_eq!((&json["answers"][0]["mark"], &json["further"]), (&json!("good"), &json!([])));
        assert!(report.text(Palette::COLORED).contains(&Palette::COLORED.paint(Tone::Bad, "OLD")));
        assert_eq!(json["answers"][1]["error"], "no answer within 2s");
    }

    #[test]
    fn summary_describes_each_propagation_state() {
        let target = target(&["10.0.0.2"]);
        let good = answer(ServerKind::Authoritative, "a", &["10.0.0.2"], 60);
        let dead = failed(ServerKind::Resolver, "r", "no answer");
        let summary = |answers: &[Answer]| PropagationReport { target: &target, answers }.summary();
        assert!(summary(&[]).starts_with("No server could be queried"));
        assert!(summary(std::slice::from_ref(&good)).contains("on every server queried (1)"));
        assert!(summary(&[good.clone(), dead]).contains("no resolver server answered"));
        let stale = answer(ServerKind::Resolver, "r", &["10.0.0.1"], 60);
        assert!(summary(&[good, stale]).contains("1 of 2 gave a different answer"));
    }

    proptest! {
        #[test]
        fn no_line_is_wider_than_the_terminal(count in 0..9u8, why in "[a-z ]{0,200}", silent in any::<bool>()) {
            let all: Vec<String> = (0..count).map(|n| format!("fd00:1111:2222:3333:4444:5555:6666:{n}")).collect();
            let all: Vec<&str> = all.iter().map(String::as_str).collect();
            let target = target(&all);
            let mut answers = vec![answer(ServerKind::Resolver, "r", &all, 5), answer(ServerKind::Resolver, "r", &["10.0.0.1"], 5)];
            if silent {
                answers.push(failed(ServerKind::Authoritative, "a", &why));
            }
            let text = PropagationReport { target: &target, answers: &answers }.text(Palette::PLAIN);
            prop_assert!(text.lines().all(|line| line.chars().count() <= WIDTH), "{}", text);
        }
    }
}

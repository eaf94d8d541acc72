//! Creates and removes the temporary name of a drill.

use std::sync::OnceLock;

use super::error::DnsError;
use super::servers::{Server, first_success};
use super::{Dns, command};
use crate::plan::{Answer, AnswerStatus, DnsChange, Family, Records, Target, is_in_zone, list, parents};

/// The reason why a drill must not create its name.
#[derive(Debug, thiserror::Error)]
pub enum UnusableName {
    #[error(
        "this name already exists ({0}), and the drill would delete it. Set --drill-name to an unused name. If an \
         interrupted drill left the record behind, remove it by hand"
    )]
    Exists(String),
    #[error(
        "{0} gets its address from a wildcard, and would have none while this name exists. Set --drill-name to a name \
         directly below the zone, such as drill.example.com"
    )]
    HidesWildcard(String),
    #[error("it is not known whether this name is in use, so the drill did not change it: {0}")]
    Unknown(String),
    #[error(transparent)]
    Dns(#[from] DnsError),
}

impl Dns {
    /// Returns a copy that switches this name in place of the domain.
    pub fn for_drill(&self, name: &str) -> Dns {
        Dns {
            target: Target { name: name.to_owned(), ..self.target.clone() },
            servers: OnceLock::new(),
            ..self.clone()
        }
    }

    /// Checks that creating and deleting the name affects no other name's users, and returns its present records.
    pub async fn check_unused(&self) -> Result<Records, UnusableName> {
        let name = &self.target.name;
        let servers = self.find_servers().await;
        let now = match &self.primary {
            Some(primary) => {
                self.target.check_zone(&primary.zone).map_err(DnsError::from)?;
                primary.check_closest_zone(name).await?;
                primary.current_records(name).await?
            }
            None => {
                let answers = self.query_zone(&servers).await;
                // A record on any server counts.
                let found = answers.iter().filter_map(Answer::records).min_by_key(|records| records.is_empty());
                found.cloned().ok_or_else(|| UnusableName::Unknown(self.report(&answers).summary_with_servers()))?
            }
        };
        if !now.without_wildcard().is_empty() {
            let alias = now.alias.map(|alias| format!("an alias of {alias}"));
            return Err(UnusableName::Exists(alias.unwrap_or_else(|| list(&now.addresses))));
        }
        // A new name makes its parents exist, and a wildcard covers nothing at or below an existing name.
        let is_zone = first_success(&servers.zone, async |server| server.has_zone(name).await).await;
        let parent = parents(name).nth(1).filter(|_| !matches!(is_zone, Ok(true)));
        let domain_below = Some(self.domain.as_str()).filter(|domain| is_in_zone(domain, name));
        for other in parent.into_iter().chain(domain_below) {
            let is_wildcard = first_success(&servers.zone, async |server| {
                let (_, records) = server.records(other, &Family::ALL).await?;
                server.is_wildcard(other, &records).await
            });
            if is_wildcard.await.map_err(|why| UnusableName::Unknown(why.to_string()))? {
                return Err(UnusableName::HidesWildcard(other.to_owned()));
            }
        }
        Ok(now)
    }

    /// Whether `--dns-server` shows the name only to those who have the key.
    pub async fn is_only_in_view_of_key(&self) -> bool {
        let Some(primary) = &self.primary else { return false };
        let without_key = Server { key: None, ..primary.resolve().await };
        self.target.classify(&without_key.query_own(&self.target.name).await) == AnswerStatus::Old
    }

    /// Deletes the name. Fails if the records are managed by hand.
    pub async fn remove(&self) -> Result<(), DnsError> {
        match (&self.primary, &self.config.change) {
            (Some(primary), _) => primary.remove(&self.target).await,
            (None, DnsChange::Command { command, timeout }) => {
                command::run(command, *timeout, "remove", &self.target, None, &self.run).await
            }
            (None, _) => Err(DnsError::RemoveByHand { name: self.target.name.clone() }),
        }
    }
}

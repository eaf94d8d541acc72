//! Applies RFC 2136 updates. Each is sent once, and an unknown outcome is resolved by querying the record.

use std::collections::BTreeSet;
use std::time::{Duration, Instant};

use hickory_proto::op::Message;

use super::error::{DnsError, QueryError};
use super::servers::Server;
use super::switched::Switched;
use super::wire::{self, Sent, WireError};
use super::{POLL_INTERVAL, message, rejection};
use crate::plan::{
    Family, NameServer, Records, Rejected, ServerKind, Target, TsigKey, Update, is_in_zone, list, parents,
};

/// The zone's primary server, and the key that signs updates.
#[derive(Clone, Debug)]
pub struct Primary {
    pub server: NameServer,
    pub zone: String,
    pub key: Option<TsigKey>,
    /// How long an accepted update may take to appear. A secondary forwards it, and gets it with the next transfer.
    pub apply_timeout: Duration,
}

enum UpdateResult {
    Done,
    Rejected(Rejected),
    Unknown(QueryError),
}

impl Primary {
    pub async fn resolve(&self) -> Server {
        Server { key: self.key.clone(), ..Server::resolve(&self.server, ServerKind::Authoritative).await }
    }

    pub async fn current_records(&self, name: &str) -> Result<Records, DnsError> {
        self.read_first(&self.resolve().await, name).await
    }

    /// Gives the name the target's addresses and TTL, if it still has the records `now`.
    pub async fn set(&self, target: &Target, now: Records) -> Result<Switched, DnsError> {
        target.check_zone(&self.zone)?;
        let Some(update) = Update::to_target(&self.zone, target, &now)? else { return Ok(Switched::AlreadyAtTarget) };
        self.check_closest_zone(&target.name).await?;
        // A server may enforce its own TTL. That is no failure if the addresses were to change.
        let changes_addresses = now.addresses != target.addresses;
        let is_applied =
            |records: &Records| target.is_set(records) || (changes_addresses && records.addresses == target.addresses);
        let after = self.apply(&self.resolve().await, &update, &now, is_applied).await?;
        Ok(Switched::Updated { before: now, after })
    }

    /// Proves that the server would accept the update to the target's addresses, with one that changes nothing.
    pub async fn rehearse(&self, target: &Target) -> Result<(), DnsError> {
        let server = self.resolve().await;
        let now = self.read_first(&server, &target.name).await?;
        if now.addresses == target.addresses {
            return Ok(());
        }
        let Some(update) = Update::rehearsal(&self.zone, target, &now)? else { return Ok(()) };
        if self.probe(&server, &update).await? {
            return Ok(());
        }
        Err(self.failed_prerequisite(&target.name, &now, &self.read_first(&server, &target.name).await?))
    }

    pub async fn remove(&self, target: &Target) -> Result<(), DnsError> {
        target.check_zone(&self.zone)?;
        let server = self.resolve().await;
        let now = self.read_first(&server, &target.name).await?;
        if let Some(update) = Update::removal(&self.zone, target, &now)? {
            self.apply(&server, &update, &now, |records| records.without_wildcard().is_empty()).await?;
        }
        // A query can be answered from another zone or view than the one that is updated. A prerequisite cannot.
        if self.probe(&server, &Update::expecting(&self.zone, &target.name, &BTreeSet::new())).await? {
            return Ok(());
        }
        Err(DnsError::NotRemoved {
            server: self.server.to_string(),
            name: target.name.clone(),
            zone: self.zone.clone(),
        })
    }

    /// Sends an update that changes nothing, and returns whether its prerequisites hold.
    async fn probe(&self, server: &Server, update: &Update) -> Result<bool, DnsError> {
        match self.send(server, update).await? {
            UpdateResult::Done => Ok(true),
            UpdateResult::Rejected(Rejected::Changed { .. }) => Ok(false),
            UpdateResult::Rejected(rejected) => Err(DnsError::Rejected(rejected)),
            UpdateResult::Unknown(why) => Err(DnsError::Server { server: self.server.to_string(), why }),
        }
    }

    /// Fails if the server has `name` in a zone below `--dns-zone`. It would accept an update of the parent zone, and
    /// never return that record.
    pub async fn check_closest_zone(&self, name: &str) -> Result<(), DnsError> {
        let server = self.resolve().await;
        for child in parents(name).take_while(|parent| *parent != self.zone && is_in_zone(parent, &self.zone)) {
            // The update itself reports a server that does not answer.
            if matches!(server.has_zone(child).await, Ok(true)) {
                return Err(DnsError::CloserZone { name: name.to_owned(), zone: child.to_owned() });
            }
        }
        Ok(())
    }

    /// Sends the update once, and returns the records afterwards.
    async fn apply(
        &self,
        server: &Server,
        update: &Update,
        before: &Records,
        wanted: impl Fn(&Records) -> bool,
    ) -> Result<Records, DnsError> {
        let outcome = self.send(server, update).await?;
        let name = &update.name;
        let deadline = Instant::now() + self.apply_timeout;
        let mut after = self.query(server, name).await;
        let is_pending = |records: &Records| !wanted(records) && records.addresses == before.addresses;
        while matches!(outcome, UpdateResult::Done) && after.as_ref().is_ok_and(is_pending) && Instant::now() < deadline
        {
            tokio::time::sleep(POLL_INTERVAL).await;
            after = self.query(server, name).await;
        }
        let label = self.server.to_string();
        match (outcome, after) {
            (
                UpdateResult::Done | UpdateResult::Rejected(Rejected::Changed { .. }) | UpdateResult::Unknown(_),
                Ok(after),
            ) if wanted(&after) => Ok(after),
            (UpdateResult::Done, Ok(after)) => {
                let found = list(&after.addresses);
                Err(DnsError::Ignored { server: label, name: name.clone(), found, ttl_s: after.ttl_s() })
            }
            (UpdateResult::Rejected(Rejected::Changed { .. }), Ok(after)) => {
                Err(self.failed_prerequisite(name, before, &after))
            }
            (UpdateResult::Rejected(rejected), _) => Err(DnsError::Rejected(rejected)),
            (UpdateResult::Unknown(why), Ok(_)) => Err(DnsError::Lost { server: label, why }),
            (UpdateResult::Unknown(why), Err(again)) => {
                Err(DnsError::Unknown { server: label, why: why.to_string(), again })
            }
            (UpdateResult::Done, Err(again)) => {
                Err(DnsError::Unknown { server: label, why: "the server reported success".to_owned(), again })
            }
        }
    }

    fn failed_prerequisite(&self, name: &str, before: &Records, after: &Records) -> DnsError {
        let found = list(&after.addresses);
        if after.addresses == before.addresses && after.alias == before.alias {
            return DnsError::NoSuchRecord { server: self.server.to_string(), name: name.to_owned(), found };
        }
        DnsError::Changed { name: name.to_owned(), found }
    }

    async fn send(&self, server: &Server, update: &Update) -> Result<UpdateResult, DnsError> {
        let not_sent_error = |why: QueryError| DnsError::Server { server: self.server.to_string(), why };
        let mut message = message::update(update).map_err(not_sent_error)?;
        let mut verifier = None;
        if let Some(key) = &self.key {
            verifier = message::sign(&mut message, key, message::FUDGE_S).map_err(not_sent_error)?;
        }
        let addresses = server.addresses.as_ref().map_err(|why| not_sent_error(why.clone().into()))?;
        let bytes = match wire::update(addresses, &message).await.map_err(|error| not_sent_error(error.into()))? {
            Sent::Answered(bytes) => bytes,
            Sent::Unknown(error) => return Ok(UpdateResult::Unknown(error.into())),
        };
        let Ok(answer) = Message::from_vec(&bytes) else {
            return Ok(UpdateResult::Unknown(WireError::InvalidMessage.into()));
        };
        let (rcode, tsig) = message::codes(&answer);
        let key = self.key.as_ref().map(|key| key.name.as_str());
        if let Some(rejected) = Rejected::from_codes(&self.server.to_string(), &self.zone, key, rcode, tsig) {
            let cause = Box::pin(rejection::find_cause(server, &self.zone, &answer)).await;
            return Ok(UpdateResult::Rejected(cause.unwrap_or(rejected)));
        }
        // A response without a valid signature could be spoofed.
        match verifier.map(|mut verifier| verifier.verify(&bytes)) {
            None | Some(Ok(_)) => Ok(UpdateResult::Done),
            Some(Err(error)) => Ok(UpdateResult::Unknown(QueryError::Signature(error))),
        }
    }

    /// Reads the records before anything was changed.
    async fn read_first(&self, server: &Server, name: &str) -> Result<Records, DnsError> {
        self.query(server, name).await.map_err(|why| DnsError::Server { server: self.server.to_string(), why })
    }

    async fn query(&self, server: &Server, name: &str) -> Result<Records, QueryError> {
        let (_, mut records) = server.records(name, &Family::ALL).await?;
        let guess = server.is_wildcard(name, &records).await;
        if !matches!(guess, Ok(false)) {
            // Some servers apply a wildcard below existing names too. Prerequisites never match a wildcard.
            let is_absent = Update::expecting(&self.zone, name, &BTreeSet::new());
            records.is_wildcard = Box::pin(self.probe(server, &is_absent)).await.or(guess)?;
        }
        Ok(records)
    }
}

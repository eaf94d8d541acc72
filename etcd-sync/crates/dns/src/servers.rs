//! Queries one name server.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::{select_ok, try_join_all};
use hickory_proto::op::Message;
use hickory_proto::rr::RecordType;
use tokio::net::lookup_host;
use tokio::time::{sleep, timeout};

use super::{QueryError, message, wire};
use crate::plan::{Answer, Family, NameServer, Records, ServerKind, TsigKey};

/// The time limit for resolving a server's name. The C library waits 5 s before it asks its second resolver.
const LOOKUP_TIMEOUT: Duration = Duration::from_secs(7);

/// The head start of one address or server over the next.
const STAGGER: Duration = Duration::from_millis(400);

#[derive(Clone, Debug)]
pub struct Server {
    pub label: String,
    pub kind: ServerKind,
    /// The addresses to try in order, or the error of finding them.
    pub addresses: Result<Vec<SocketAddr>, Arc<QueryError>>,
    /// The key that signs queries. A server may choose the view by the key, so queries are signed like updates.
    pub key: Option<TsigKey>,
    /// See [`Answer::is_optional`].
    pub is_optional: bool,
}

impl Server {
    pub fn new(label: &str, kind: ServerKind, addresses: Result<Vec<SocketAddr>, QueryError>) -> Server {
        Server { label: label.to_owned(), kind, addresses: addresses.map_err(Arc::new), key: None, is_optional: false }
    }

    /// Resolves the addresses of a configured server.
    pub async fn resolve(server: &NameServer, kind: ServerKind) -> Server {
        let found = timeout(LOOKUP_TIMEOUT, lookup_host((server.host.as_str(), server.port))).await;
        let addresses = match found {
            Ok(Ok(addresses)) => Ok(addresses.collect()),
            Ok(Err(error)) => Err(QueryError::Lookup(error)),
            Err(_) => Err(QueryError::LookupTimeout),
        };
        Server::new(&server.to_string(), kind, addresses)
    }

    /// Asks for a name's addresses of these families.
    pub async fn query(&self, name: &str, families: &[Family]) -> Answer {
        self.to_answer(self.records(name, families).await)
    }

    /// Asks for the records under the name itself, without those of a wildcard.
    pub async fn query_own(&self, name: &str) -> Answer {
        let own_records = async {
            let (address, mut records) = self.records(name, &Family::ALL).await?;
            records.is_wildcard = self.is_wildcard(name, &records).await?;
            Ok((address, records.without_wildcard()))
        };
        self.to_answer(own_records.await)
    }

    /// Returns the server address that answered, and the records of `name`.
    pub async fn records(&self, name: &str, families: &[Family]) -> Result<(SocketAddr, Records), QueryError> {
        let name = message::fqdn(name)?;
        let recursive = self.kind == ServerKind::Resolver;
        let questions: Vec<Message> =
            families.iter().map(|family| message::query(&name, message::record_type(*family), recursive)).collect();
        let (address, answers) = first_success(self.addresses.clone()?, async |address| {
            let answers = try_join_all(questions.iter().map(|question| self.ask_at(address, question))).await?;
            Ok((address, answers))
        })
        .await?;
        let records = message::records(&name, families, &answers)?;
        match answers.iter().find_map(message::referral) {
            Some(_) if recursive => Err(QueryError::NotRecursive),
            Some(zone) => Err(QueryError::Referral { zone }),
            None if !recursive && !records.authoritative => Err(QueryError::NotAuthoritative),
            None => Ok((address, records)),
        }
    }

    /// Whether a wildcard gave these records of `name`. A wildcard covers `x.*.NAME` only if neither `NAME` nor
    /// `*.NAME` exists (RFC 4592, 3.3.1).
    pub async fn is_wildcard(&self, name: &str, records: &Records) -> Result<bool, QueryError> {
        if records.is_empty() {
            return Ok(false);
        }
        let (_, below) = self.records(&format!("x.*.{name}"), &Family::ALL).await?;
        Ok(below.alias == records.alias && below.addresses == records.addresses && below.ttl_s() == records.ttl_s())
    }

    /// Whether `name` is the top of a zone for which the server is authoritative.
    pub async fn has_zone(&self, name: &str) -> Result<bool, QueryError> {
        let answer = self.ask(&message::query(&message::fqdn(name)?, RecordType::SOA, false)).await?;
        Ok(answer.authoritative && answer.answers.first().is_some_and(|record| record.record_type() == RecordType::SOA))
    }

    /// Sends one query. Fails on any response code but NOERROR and NXDOMAIN.
    pub async fn ask(&self, question: &Message) -> Result<Message, QueryError> {
        first_success(self.addresses.clone()?, async |address| self.ask_at(address, question).await).await
    }

    fn to_answer(&self, result: Result<(SocketAddr, Records), QueryError>) -> Answer {
        let (server, result) = match result {
            Ok((address, records)) => (self.label_with(address), Ok(records)),
            Err(why) => (self.label.clone(), Err(why.to_string())),
        };
        Answer { server, kind: self.kind, result, is_optional: self.is_optional }
    }

    /// Repeats a rejected query without its signature, because a secondary may not know the key.
    async fn ask_at(&self, address: SocketAddr, question: &Message) -> Result<Message, QueryError> {
        let send = async |question: &Message| Box::pin(wire::query(address, question)).await;
        if let Some(key) = &self.key {
            let mut signed = question.clone();
            message::sign(&mut signed, key, message::FUDGE_S)?;
            let answer = send(&signed).await?;
            if message::check_code(&answer).is_ok() {
                return Ok(answer);
            }
        }
        let answer = send(question).await?;
        message::check_code(&answer).map(|()| answer)
    }

    /// Adds the address that answered, because a host name can have several.
    fn label_with(&self, address: SocketAddr) -> String {
        let known = address.to_string();
        if self.label == known { known } else { format!("{} ({known})", self.label) }
    }
}

/// Starts an attempt for each candidate, each a little later than the one before, so that a silent candidate costs
/// little time. Returns the first success, or else the last error.
pub async fn first_success<C, T>(
    candidates: impl IntoIterator<Item = C>,
    attempt: impl AsyncFn(C) -> Result<T, QueryError>,
) -> Result<T, QueryError> {
    let delayed = async |position: u32, candidate: C| {
        sleep(STAGGER * position).await;
        attempt(candidate).await
    };
    let attempts: Vec<_> =
        (0..).zip(candidates).map(|(position, candidate)| Box::pin(delayed(position, candidate))).collect();
    if attempts.is_empty() {
        return Err(QueryError::NoAddress);
    }
    select_ok(attempts).await.map(|(success, _)| success)
}

//! Plans and verifies the DNS change that points the platform's domain at another cluster.

mod change;
mod dns64;
mod key_file;
mod name;
mod propagation;
mod rejected;
mod report;
mod resolv_conf;
mod update;

use std::collections::BTreeSet;
use std::fmt;
use std::net::IpAddr;

use serde::Serialize;

pub use change::{Change, ChangeJson, DnsChange};
pub use dns64::without_synthesized;
pub use key_file::{KeyFileError, TsigKey};
pub use name::{BadName, is_in_zone, name, parents};
pub use propagation::{AnswerStatus, Propagation, families_in_zone};
pub use rejected::Rejected;
pub use report::{PropagationReport, ReportJson};
pub use resolv_conf::nameservers;
pub use update::{NotInZone, Prerequisite, RecordConflict, Update};

pub const PORT: u16 = 53;

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct NameServer {
    /// A name, or an address without brackets.
    pub host: String,
    pub port: u16,
}

/// The desired records of a domain.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Target {
    /// Normalized by [`name`].
    pub name: String,
    /// The complete set of addresses.
    pub addresses: BTreeSet<IpAddr>,
    pub ttl_s: u32,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Family {
    /// IPv4: `A`.
    V4,
    /// IPv6: `AAAA`.
    V6,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "lowercase")]
pub enum ServerKind {
    Authoritative,
    Resolver,
}

/// The result of querying one server.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Answer {
    /// The server's display name: host and port, or host and the address that answered.
    pub server: String,
    pub kind: ServerKind,
    /// The records, possibly without any address, or the reason why the query failed.
    pub result: Result<Records, String>,
    /// The server was found beside `--dns-server`, and need not be reachable from this host.
    pub is_optional: bool,
}

/// The state of a domain before a switch.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Survey {
    pub answers: Vec<Answer>,
    pub obstacles: Vec<Obstacle>,
}

/// A reason why a DNS step of a switch would fail.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Obstacle {
    /// The rehearsal of the update failed with this error.
    Update(String),
    /// No resolver answers, so the change cannot be verified.
    NoResolver,
}

/// The address records of a domain.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Records {
    /// Includes addresses reached through a CNAME.
    pub addresses: BTreeSet<IpAddr>,
    /// The TTL of each family, in the order of [`Family::ALL`]. A family without records has the negative-caching TTL.
    pub ttls_s: [u32; 2],
    /// The CNAME target, if the domain is an alias.
    pub alias: Option<String>,
    /// The answer is from an authoritative server, not from a cache.
    pub authoritative: bool,
    /// The answer is known to come from a wildcard, so the name has no records of its own.
    pub is_wildcard: bool,
}

impl fmt::Display for NameServer {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let NameServer { host, port } = self;
        if host.contains(':') { write!(f, "[{host}]:{port}") } else { write!(f, "{host}:{port}") }
    }
}

impl Family {
    pub const ALL: [Family; 2] = [Family::V4, Family::V6];

    pub fn record(self) -> &'static str {
        match self {
            Family::V4 => "A",
            Family::V6 => "AAAA",
        }
    }

    pub fn has(self, address: &IpAddr) -> bool {
        address.is_ipv4() == (self == Family::V4)
    }

    /// The families of these addresses.
    pub fn among(addresses: &BTreeSet<IpAddr>) -> Vec<Family> {
        Family::ALL.into_iter().filter(|family| addresses.iter().any(|address| family.has(address))).collect()
    }

    /// Selects the addresses of this family.
    pub fn of(self, addresses: &BTreeSet<IpAddr>) -> BTreeSet<IpAddr> {
        addresses.iter().filter(|address| self.has(address)).copied().collect()
    }
}

impl ServerKind {
    /// The name, as in JSON.
    pub fn name(self) -> &'static str {
        match self {
            ServerKind::Authoritative => "authoritative",
            ServerKind::Resolver => "resolver",
        }
    }
}

impl fmt::Display for Target {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} -> {}", self.name, list(&self.addresses))
    }
}

impl Target {
    /// Whether the zone has the target's addresses with the target's TTL. The TTL behind an alias is not ours to set.
    pub fn is_set(&self, records: &Records) -> bool {
        let has_ttl = records.families().into_iter().all(|family| records.ttl_of(family) == self.ttl_s);
        let is_ttl_known = records.authoritative && records.alias.is_none();
        records.addresses == self.addresses && !records.is_wildcard && (has_ttl || !is_ttl_known)
    }
}

impl Answer {
    /// The records, unless the query failed.
    pub fn records(&self) -> Option<&Records> {
        self.result.as_ref().ok()
    }
}

impl Records {
    /// Whether the name has neither an address nor an alias.
    pub fn is_empty(&self) -> bool {
        self.addresses.is_empty() && self.alias.is_none()
    }

    /// The records that are stored under the name itself.
    pub fn without_wildcard(&self) -> Records {
        if self.is_wildcard {
            Records { authoritative: self.authoritative, ..Records::default() }
        } else {
            self.clone()
        }
    }

    /// The families that have an address.
    pub fn families(&self) -> Vec<Family> {
        Family::among(&self.addresses)
    }

    pub fn ttl_of(&self, family: Family) -> u32 {
        self.ttls_s[family as usize]
    }

    /// The longest TTL of the addresses, or the negative-caching TTL if there are none.
    pub fn ttl_s(&self) -> u32 {
        let present = self.max_ttl_s(|family| !family.of(&self.addresses).is_empty());
        present.or_else(|| self.max_ttl_s(|_| true)).unwrap_or(0)
    }

    /// The longest TTL of the families that differ from the target.
    pub fn differing_ttl_s(&self, target: &Target) -> Option<u32> {
        self.max_ttl_s(|family| family.of(&self.addresses) != family.of(&target.addresses))
    }

    fn max_ttl_s(&self, wanted: impl Fn(Family) -> bool) -> Option<u32> {
        Family::ALL.into_iter().zip(self.ttls_s).filter(|(family, _)| wanted(*family)).map(|(_, ttl_s)| ttl_s).max()
    }
}

/// Joins addresses with commas, or returns `no address`.
pub fn list(addresses: &BTreeSet<IpAddr>) -> String {
    if addresses.is_empty() {
        return "no address".to_owned();
    }
    addresses.iter().map(IpAddr::to_string).collect::<Vec<_>>().join(", ")
}

/// Formats a duration, as in `4m 10s`.
pub fn seconds(seconds: u32) -> String {
    humantime::format_duration(std::time::Duration::from_secs(seconds.into())).to_string()
}

//! Describes a DNS change in enough detail to apply it by hand.

use std::collections::BTreeSet;
use std::fmt::Write;
use std::net::IpAddr;
use std::path::PathBuf;
use std::time::Duration;

use common_text::{quoted, wrap};
use etcd_sync_model::journal::redact::redacted_command;
use serde::Serialize;

use super::update::record;
use super::{Family, NameServer, Records, Target, Update, list, parents, seconds};

/// The method of changing the DNS records.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum DnsChange {
    /// By update messages (RFC 2136).
    Update {
        /// The zone's primary server.
        server: NameServer,
        zone: String,
        /// The TSIG key that signs the updates.
        key_file: Option<PathBuf>,
    },
    /// By `--dns-command`.
    Command { command: String, timeout: Duration },
    /// By the operator.
    Manual,
}

#[derive(Clone, Debug)]
pub struct Change<'a> {
    pub target: &'a Target,
    pub method: &'a DnsChange,
    /// The name of the TSIG key.
    pub key: Option<&'a str>,
    /// The zone's current records, if they were queried.
    pub current: Option<&'a Records>,
}

impl Change<'_> {
    /// Describes the change, with a command that applies it by hand.
    pub fn text(&self) -> String {
        let Target { name, addresses, ttl_s } = self.target;
        let mut text = labelled("Change: ", &format!("{name} must point at {} and nothing else.", list(addresses)));
        if let Some(now) = self.current {
            let source = if now.is_wildcard { ", from a wildcard, which stays" } else { "" };
            text.push_str(&labelled("Now:    ", &(describe_records(now) + source)));
        }
        text.push_str("Records afterwards:\n");
        for address in addresses {
            let _ = writeln!(text, "  {name}. {ttl_s} IN {} {address}", record(address));
        }
        for family in Family::ALL.into_iter().filter(|family| family.of(addresses).is_empty()) {
            let _ = writeln!(text, "  (no {} record)", family.record());
        }
        match self.method {
            DnsChange::Update { server, .. } => {
                let signed = self.key.map_or("not signed".to_owned(), |key| format!("signed with the TSIG key {key}"));
                let how = format!("one update message (RFC 2136) to {server}, {signed}; it is applied atomically.");
                text.push_str(&labelled("How:    ", &how));
            }
            DnsChange::Command { command, .. } => {
                text.push_str(&labelled(
                    "How:    ",
                    &format!("your command {} (--dns-command)", redacted_command(command)),
                ));
            }
            DnsChange::Manual => {
                let how = "manually, at your DNS provider (neither --dns-server nor --dns-command is set). This \
                    command changes nothing. It waits until the name servers return the new records.";
                text.push_str(&labelled("How:    ", how));
            }
        }
        text.push_str("To do it by hand, if the zone accepts dynamic updates:\n");
        // The script is not indented, because a here-document's delimiter must start its line.
        text + &self.script()
    }

    /// An `nsupdate` command that applies the change.
    pub fn script(&self) -> String {
        let (options, lines) = match self.method {
            DnsChange::Update { server, zone, key_file, .. } => {
                let options =
                    key_file.as_ref().map_or(String::new(), |file| format!(" -k {}", quoted(&file.to_string_lossy())));
                let update = self.current.and_then(|now| Update::to_target(zone, self.target, now).ok().flatten());
                let lines = update.map_or_else(
                    || format!("server {} {}\nzone {zone}.\n{}", server.host, server.port, self.replacing_update()),
                    |update| update.nsupdate(server),
                );
                (options, lines)
            }
            _ => (" -k KEYFILE".to_owned(), self.replacing_update()),
        };
        format!("nsupdate{options} <<'END'\n{lines}END\n")
    }

    /// `nsupdate` input that replaces any addresses, for when the current records are unknown. Servers report success
    /// for an address beside an alias or below a delegation, but never return it, so prerequisites exclude both.
    fn replacing_update(&self) -> String {
        let Target { name, addresses, ttl_s } = self.target;
        let mut text = format!("prereq nxrrset {name}. CNAME\n");
        if let DnsChange::Update { zone, .. } = self.method {
            for below_zone in parents(name).take_while(|parent| parent != zone) {
                let _ = writeln!(text, "prereq nxrrset {below_zone}. NS");
            }
        }
        for family in Family::ALL {
            let _ = writeln!(text, "update delete {name}. {}", family.record());
        }
        for address in addresses {
            let _ = writeln!(text, "update add {name}. {ttl_s} {} {address}", record(address));
        }
        text.push_str("send\n");
        text
    }

    pub fn json(&self) -> ChangeJson<'_> {
        let change_method = match self.method {
            DnsChange::Update { server, zone, .. } => {
                MethodJson::Update { server: server.to_string(), zone, tsig_key: self.key }
            }
            DnsChange::Command { command, .. } => MethodJson::Command { command: redacted_command(command) },
            DnsChange::Manual => MethodJson::Manual,
        };
        ChangeJson {
            name: &self.target.name,
            addresses: &self.target.addresses,
            ttl_seconds: self.target.ttl_s,
            way: change_method,
            now: self.current.map(RecordsJson::from),
            script: self.script(),
        }
    }
}

/// Wraps `text` after a label that is eight columns wide.
fn labelled(label: &str, text: &str) -> String {
    wrap(text, label, "        ")
}

pub(super) fn describe_records(records: &Records) -> String {
    let addresses = list(&records.addresses);
    match &records.alias {
        Some(alias) if records.addresses.is_empty() => {
            format!("an alias of {alias}, for which the server returned no addresses")
        }
        Some(alias) => format!("{addresses}, as an alias of {alias} (TTL {})", seconds(records.ttl_s())),
        None if records.addresses.is_empty() => addresses,
        None => format!("{addresses} (TTL {})", seconds(records.ttl_s())),
    }
}

/// A [`Change`] in a JSON document.
#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
pub struct ChangeJson<'a> {
    name: &'a str,
    addresses: &'a BTreeSet<IpAddr>,
    ttl_seconds: u32,
    way: MethodJson<'a>,
    now: Option<RecordsJson<'a>>,
    script: String,
}

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct RecordsJson<'a> {
    addresses: &'a BTreeSet<IpAddr>,
    ttl_seconds: u32,
    alias: Option<&'a str>,
}

#[derive(Serialize)]
#[serde(tag = "kind", rename_all = "camelCase", rename_all_fields = "camelCase")]
enum MethodJson<'a> {
    Update { server: String, zone: &'a str, tsig_key: Option<&'a str> },
    Command { command: String },
    Manual,
}

impl<'a> From<&'a Records> for RecordsJson<'a> {
    fn from(records: &'a Records) -> Self {
        RecordsJson { addresses: &records.addresses, ttl_seconds: records.ttl_s(), alias: records.alias.as_deref() }
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::super::propagation::tests::{addresses, target};
    use super::*;

    #[test]
    fn dynamic_update_is_described_with_an_nsupdate_script() {
        let target = target(&["10.0.0.2", "fd00::2"]);
        let change_method = DnsChange::Update {
            server: NameServer { host: "10.1.0.2".into(), port: 53 },
            zone: "example.com".into(),
            key_file: Some("/etc/etcd-sync/ddns.key".into()),
        };
        let now = Records {
            addresses: addresses(&["10.0.0.1"]),
            ttls_s: [300; 2],
            authoritative: true,
            ..Records::default()
        };
        let change = Change { target: &target, method: &change_method, key: Some("ddns"), current: Some(&now) };
        assert_eq!(
            change.text(),
            "\
Change: global.example.com must point at 10.0.0.2, fd00::2 and nothing else.
Now:    10.0.0.1 (TTL 5m)
Records afterwards:
  global.example.com. 60 IN A 10.0.0.2
  global.example.com. 60 IN AAAA fd00::2
How:    one update message (RFC 2136) to 10.1.0.2:53, signed with the TSIG key
        ddns; it is applied atomically.
To do it by hand, if the zone accepts dynamic updates:
nsupdate -k /etc/etcd-sync/ddns.key <<'END'
server 10.1.0.2 53
zone example.com.
prereq nxrrset global.example.com. CNAME
prereq yxrrset global.example.com. A 10.0.0.1
prereq nxrrset global.example.com. AAAA
update delete global.example.com. A
update add global.example.com. 60 A 10.0.0.2
update add global.example.com. 60 AAAA fd00::2
send
END
"
        );
    }

    #[test]
    fn manual_and_command_changes_are_described() {
        let target = target(&["10.0.0.2"]);
        let change = Change { target: &target, method: &DnsChange::Manual, key: None, current: None };
        assert_eq!(
            change.text(),
            "\
Change: global.example.com must point at 10.0.0.2 and nothing else.
Records afterwards:
  global.example.com. 60 IN A 10.0.0.2
  (no AAAA record)
How:    manually, at your DNS provider (neither --dns-server nor --dns-command
        is set). This command changes nothing. It waits until the name servers
        return the new records.
To do it by hand, if the zone accepts dynamic updates:
nsupdate -k KEYFILE <<'END'
prereq nxrrset global.example.com. CNAME
update delete global.example.com. A
update delete global.example.com. AAAA
update add global.example.com. 60 A 10.0.0.2
send
END
"
        );
        let command = DnsChange::Command { command: "/opt/dns.sh \"$@\"".into(), timeout: Duration::ZERO };
        let change = Change { method: &command, ..change };
        assert!(change.text().contains("How:    your command `/opt/dns.sh …` ("), "{}", change.text());
        assert_eq!(json!(change.json())["way"]["kind"], "command");
    }
}

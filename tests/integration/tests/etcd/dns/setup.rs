//! Zones as people have them, with their servers and with the flags that an operator would set.

use std::collections::BTreeSet;
use std::net::UdpSocket;

use anyhow::{Context, Result, ensure};
use etcd_sync_harness::bind::Key;
use etcd_sync_harness::compare::await_true;
use etcd_sync_harness::exact::WAIT_TIMEOUT;
use etcd_sync_harness::virtual_ip::VirtualIp;
use tempfile::TempDir;

use super::authoritative::{PrimaryZone, Vendor, start_secondary};
use super::program::{NOBODY, PATH, Program, dig};
use super::resolver::{Cache, RESOLVER, Resolver, UPSTREAM};

pub const ZONE: &str = "example.test";
pub const DOMAIN: &str = "global.example.test";
pub const OLD_ADDRESS: &str = "10.0.0.10";
pub const NEW_ADDRESS: &str = "10.1.0.10";
pub const PRIMARY: &str = "127.0.1.1";
pub const SECONDARY: &str = "127.0.1.2";
/// The server of the zone `global.example.test`.
const CHILD: &str = "127.0.1.3";
/// An address that drops datagrams.
pub const FILTERED: &str = "127.0.1.4";
/// A resolver that cannot reach the zone.
pub const BROKEN_RESOLVER: &str = "127.0.1.5";

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Method {
    Update,
    Command,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Layout {
    Plain,
    /// The standby has an IPv6 address too.
    NewFamily,
    /// The resolver has cached that the drill's name is missing.
    CachedNegativeAnswer,
    LaggingSecondary,
    /// A secondary no longer transfers the zone.
    StuckSecondary,
    UnreachableSecondary,
    HiddenPrimary,
    /// Updates are sent to a secondary, which answers from a wildcard until its next transfer.
    ForwardedUpdates,
    /// The key selects the resolver's view, and this host sees another one without it.
    Views,
    /// The key selects a view that the resolver does not see.
    OtherView,
    Signed,
    /// Only a wildcard answers for the domain.
    OnlyWildcard,
    WildcardAlias,
    /// The domain has its own record, beside a wildcard with the standby's address.
    WildcardAtStandby,
    Alias,
    /// The domain is a zone on another server.
    Delegation,
    /// The same, but the flags name the parent zone.
    DelegationIgnored,
    /// The key may change only the drill's name.
    RestrictedKey,
    SilentResolver,
    FailingResolver,
    /// The second resolver says that the zone does not exist.
    PublicResolver,
    NoResolver,
    Dns64,
    OnlyTcp,
    /// The operator's command ignores the action `remove`.
    IgnoredRemoval,
}

#[derive(Clone, Copy, Debug)]
pub struct Case {
    pub layout: Layout,
    pub vendor: Vendor,
    pub method: Method,
    pub cache: Cache,
}

/// The running servers of a case.
pub struct Setup {
    pub case: Case,
    pub folder: TempDir,
    programs: Vec<Program>,
    /// Forwards TCP from [`FILTERED`] to the primary.
    firewall: VirtualIp,
    _silent_socket: UdpSocket,
}

impl Case {
    pub fn with_bind(layout: Layout, method: Method) -> Case {
        Case { layout, vendor: Vendor::Bind, method, cache: Cache::Bind }
    }

    /// Whether the vendor and the method have the feature that the layout is about.
    pub fn is_possible(self) -> bool {
        match self.layout {
            Layout::Views | Layout::OtherView => self.vendor == Vendor::Bind,
            Layout::RestrictedKey => self.vendor != Vendor::PowerDns && self.method == Method::Update,
            Layout::DelegationIgnored | Layout::ForwardedUpdates => self.method == Method::Update,
            Layout::IgnoredRemoval => self.method == Method::Command,
            _ => true,
        }
    }

    pub fn drill_name(self) -> &'static str {
        if self.layout == Layout::Delegation { "drill.global.example.test" } else { "drill.example.test" }
    }

    pub fn new_addresses(self) -> Vec<&'static str> {
        if self.layout == Layout::NewFamily { vec![NEW_ADDRESS, "fd00:1::10"] } else { vec![NEW_ADDRESS] }
    }

    /// The server and the zone that the operator sends updates to.
    pub fn update_target(self) -> (&'static str, &'static str) {
        match self.layout {
            Layout::Delegation => (CHILD, DOMAIN),
            Layout::ForwardedUpdates => (SECONDARY, ZONE),
            Layout::OnlyTcp => (FILTERED, ZONE),
            _ => (PRIMARY, ZONE),
        }
    }

    fn records(self) -> String {
        let servers = match self.layout {
            Layout::LaggingSecondary | Layout::StuckSecondary | Layout::UnreachableSecondary => "@ NS ns1\n@ NS ns2",
            Layout::HiddenPrimary | Layout::ForwardedUpdates => "@ NS ns2",
            _ => "@ NS ns1",
        };
        let domain = match self.layout {
            Layout::OnlyWildcard | Layout::ForwardedUpdates => format!("* 1 A {OLD_ADDRESS}"),
            Layout::WildcardAlias => "* 1 CNAME lb".to_owned(),
            Layout::WildcardAtStandby => format!("* A {NEW_ADDRESS}\nglobal 1 A {OLD_ADDRESS}"),
            Layout::Alias => "global 1 CNAME lb".to_owned(),
            Layout::Delegation | Layout::DelegationIgnored => "global NS ns3".to_owned(),
            _ => format!("global 1 A {OLD_ADDRESS}"),
        };
        format!("{servers}\nns1 A {PRIMARY}\nns2 A {SECONDARY}\nns3 A {CHILD}\nlb 1 A {OLD_ADDRESS}\n{domain}")
    }

    fn has_child_zone(self) -> bool {
        matches!(self.layout, Layout::Delegation | Layout::DelegationIgnored)
    }

    fn has_lagging_secondary(self) -> bool {
        matches!(self.layout, Layout::LaggingSecondary | Layout::HiddenPrimary | Layout::ForwardedUpdates)
    }

    fn view_clients(self) -> Option<String> {
        match self.layout {
            Layout::Views => Some(format!("{RESOLVER}; {UPSTREAM};")),
            Layout::OtherView => Some(String::new()),
            _ => None,
        }
    }
}

impl Setup {
    pub async fn start(case: Case) -> Result<Setup> {
        let mut setup = Setup::start_zones(case).await?;
        let resolver = Resolver {
            zone: ZONE,
            server: if case.has_lagging_secondary() { SECONDARY } else { PRIMARY },
            trusted_key: if case.layout == Layout::Signed { Some(key_signing_key().await?) } else { None },
            has_dns64: case.layout == Layout::Dns64,
        };
        setup.programs.extend(resolver.start(case.cache).await?);
        match case.layout {
            Layout::CachedNegativeAnswer => drop(dig(RESOLVER, case.drill_name()).await?),
            Layout::FailingResolver => setup.programs.push(start_broken_resolver("localhost").await?),
            Layout::PublicResolver => setup.programs.push(start_broken_resolver("test").await?),
            _ => {}
        }
        Ok(setup)
    }

    /// Starts only the authoritative servers.
    pub async fn start_zones(case: Case) -> Result<Setup> {
        let key = Key::new("failover-key")?;
        let folder = tempfile::tempdir()?;
        // BIND's tools accept a space in the secret, so ours must too.
        let (first, rest) = key.secret.split_at(56);
        Key { secret: format!("{first} {rest}"), ..key.clone() }.write(&folder.path().join("spaced-key"))?;
        key.write(&folder.path().join("key"))?;
        let zone = PrimaryZone {
            name: ZONE,
            records: case.records(),
            key: &key,
            only_name: (case.layout == Layout::RestrictedKey).then_some(case.drill_name()),
            is_signed: case.layout == Layout::Signed,
            view_clients: case.view_clients(),
        };
        let mut programs = vec![zone.start(case.vendor, PRIMARY).await?];
        if case.has_child_zone() {
            let records = format!("@ NS ns3.{ZONE}.\n@ 1 A {OLD_ADDRESS}");
            programs.push(PrimaryZone { name: DOMAIN, records, ..zone }.start(case.vendor, CHILD).await?);
        }
        if case.has_lagging_secondary() || case.layout == Layout::StuckSecondary {
            let refresh_s = if case.has_lagging_secondary() { 3 } else { 86_400 };
            programs.push(start_secondary(SECONDARY, ZONE, PRIMARY, refresh_s).await?);
        }
        let mut firewall = VirtualIp::at(FILTERED.parse()?)?;
        if case.layout == Layout::OnlyTcp {
            firewall.open(53, format!("{PRIMARY}:53").parse()?).await?;
        }
        Ok(Setup { case, folder, programs, firewall, _silent_socket: UdpSocket::bind((FILTERED, 53))? })
    }

    /// Stops the servers, so that the next case can use their addresses.
    pub async fn stop(mut self) {
        self.firewall.close(53).await;
    }

    pub fn key_file(&self) -> String {
        self.folder.path().join("key").display().to_string()
    }

    /// The flags of the domain and the method, and `more`.
    pub fn flags(&self, more: &[&str]) -> Vec<String> {
        let resolvers = match self.case.layout {
            Layout::SilentResolver => format!("{FILTERED},{RESOLVER}"),
            Layout::FailingResolver => format!("{BROKEN_RESOLVER},{RESOLVER}"),
            Layout::PublicResolver => format!("{RESOLVER},{BROKEN_RESOLVER}"),
            Layout::NoResolver => NOBODY.to_owned(),
            _ => RESOLVER.to_owned(),
        };
        let mut flags = vec![
            format!("--domain={DOMAIN}"),
            format!("--dns-address={}", self.case.new_addresses().join(",")),
            format!("--dns-resolver={resolvers}"),
        ];
        let (server, zone) = self.case.update_target();
        match self.case.method {
            Method::Update => flags.extend([
                format!("--dns-server={server}"),
                format!("--dns-zone={zone}"),
                format!("--dns-tsig-key-file={}", self.key_file()),
            ]),
            Method::Command => flags.push(format!("--dns-command={}", self.command())),
        }
        if self.case.layout == Layout::OnlyTcp {
            flags.push(format!("--dns-authoritative={FILTERED}"));
        }
        for flag in more {
            let name = flag.split('=').next();
            flags.retain(|other| other.split('=').next() != name);
            flags.push((*flag).to_owned());
        }
        flags
    }

    /// Transfers the zones, and returns the records that the operator manages.
    pub async fn records(&self) -> Result<BTreeSet<String>> {
        let key = if self.case.view_clients().is_some() { format!("-k {}", self.key_file()) } else { String::new() };
        let mut records = dig(PRIMARY, &format!("{key} {ZONE} AXFR")).await?;
        if self.case.has_child_zone() {
            records.extend(dig(CHILD, &format!("{DOMAIN} AXFR")).await?);
        }
        let generated = ["SOA", "TSIG", "RRSIG", "NSEC", "DNSKEY", "CDS", "CDNSKEY", "TYPE65534"];
        records.retain(|record| record.split(' ').nth(3).is_none_or(|kind| !generated.contains(&kind)));
        ensure!(!records.is_empty(), "the transfer failed:\n{}", self.logs());
        Ok(records.into_iter().collect())
    }

    pub fn logs(&self) -> String {
        self.programs.iter().map(|program| format!("--- {}\n{}\n", program.address, program.log())).collect()
    }

    /// A command such as an operator would write.
    fn command(&self) -> String {
        let (server, zone) = self.case.update_target();
        let ignored = if self.case.layout == Layout::IgnoredRemoval { "remove" } else { "none" };
        format!(
            r#"PATH={PATH}
            action=$1 name=$2
            shift 2
            [ "$action" != {ignored} ] || exit 0
            [ "$action" = set ] || set --
            {{
              printf 'server {server}\nzone {zone}\n'
              for type in CNAME A AAAA; do echo "update delete $name $type"; done
              for address; do
                case $address in *:*) type=AAAA ;; *) type=A ;; esac
                echo "update add $name $ETCD_SYNC_DNS_TTL $type $address"
              done
              echo send
            }} | nsupdate -v -k {}"#,
            self.key_file()
        )
    }
}

/// Waits until the zone is signed, and returns its key in base64.
async fn key_signing_key() -> Result<String> {
    await_true("the zone is signed", WAIT_TIMEOUT, || async {
        let records = dig(PRIMARY, &format!("{ZONE} AXFR")).await?;
        let count = |text: &str| records.iter().filter(|record| record.contains(text)).count();
        Ok(count(" IN RRSIG NSEC ") > count(" IN A ") && count(" IN RRSIG A ") == count(" IN A "))
    })
    .await?;
    let keys = dig(PRIMARY, &format!("+short {ZONE} DNSKEY")).await?;
    Ok(keys.iter().find_map(|key| key.strip_prefix("257 3 13 ")).context("no key-signing key")?.replace(' ', ""))
}

/// Starts a resolver whose forwarder is gone, so that it answers SERVFAIL outside its own empty zone.
async fn start_broken_resolver(zone: &str) -> Result<Program> {
    let program = Program::new(BROKEN_RESOLVER)?;
    program.write("zone", "$TTL 60\n@ SOA @ admin 1 60 60 60 60\n@ NS @\n@ A 127.0.0.1\n")?;
    let options = format!("dnssec-validation no; forward only; forwarders {{ {NOBODY}; }};");
    program.start_bind(&options, &format!(r#"zone "{zone}" {{ type primary; file "zone"; }};"#), zone).await
}

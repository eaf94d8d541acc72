//! Authoritative servers from three vendors, with one zone each.

use anyhow::Result;
use etcd_sync_harness::bind::Key;

use super::program::{Program, shell};

const NO_RECURSION: &str = "recursion no; dnssec-validation no;";

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Vendor {
    Bind,
    Knot,
    PowerDns,
}

/// A zone on its primary server. Resolvers may cache its negative answers for an hour.
pub struct PrimaryZone<'a> {
    pub name: &'a str,
    /// All records but the SOA record, in zone file syntax.
    pub records: String,
    pub key: &'a Key,
    /// The only name that the key may change. Not for PowerDNS.
    pub only_name: Option<&'a str>,
    pub is_signed: bool,
    /// The zone has a second view that no update changes. These clients see the key's view. Only for BIND.
    pub view_clients: Option<String>,
}

impl PrimaryZone<'_> {
    pub async fn start(&self, vendor: Vendor, address: &'static str) -> Result<Program> {
        let program = Program::new(address)?;
        let text = format!("$ORIGIN {}.\n$TTL 3600\n@ SOA ns1 admin 1 3 1 86400 3600\n{}\n", self.name, self.records);
        program.write("zone", &text)?;
        program.write("other-view", &text)?;
        match vendor {
            Vendor::Bind => program.start_bind(NO_RECURSION, &self.bind_statements(), self.name).await,
            Vendor::Knot => self.start_knot(program).await,
            Vendor::PowerDns => self.start_powerdns(program).await,
        }
    }

    fn bind_statements(&self) -> String {
        let name = self.name;
        let key = &self.key.name;
        let names = self.only_name.map_or("zonesub ANY".to_owned(), |name| format!("name {name} A AAAA"));
        let signing = if self.is_signed { "dnssec-policy default;" } else { "" };
        let zone = format!(
            r#"zone "{name}" {{ type primary; file "zone"; update-policy {{ grant {key} {names}; }}; {signing} }};"#
        );
        let zones = match &self.view_clients {
            None => zone,
            Some(clients) => format!(
                r#"view updated {{ match-clients {{ key {key}; {clients} }}; {zone} }};
                view other {{ zone "{name}" {{ type primary; file "other-view"; }}; }};"#
            ),
        };
        self.key.text() + &zones
    }

    async fn start_knot(&self, program: Program) -> Result<Program> {
        let Key { name: key, algorithm, secret } = self.key;
        let PrimaryZone { name, is_signed, .. } = self;
        let address = program.address;
        let folder = program.folder();
        let names = self.only_name.map(|name| format!("update-owner: name\n    update-owner-name: {name}."));
        let names = names.unwrap_or_default();
        let config = format!(
            "
server:
  listen: {address}@53
  rundir: {folder}
  udp-workers: 1
  tcp-workers: 1
log:
  - target: stderr
    any: info
database:
  storage: {folder}
key:
  - id: {key}
    algorithm: {algorithm}
    secret: {secret}
acl:
  - id: update
    key: {key}
    action: update
    {names}
  - id: transfer
    action: transfer
zone:
  - domain: {name}
    file: {folder}/zone
    acl: [update, transfer]
    dnssec-signing: {is_signed}
"
        );
        program.write("knot.conf", &config)?;
        program.start("knotd -c knot.conf", name).await
    }

    async fn start_powerdns(&self, program: Program) -> Result<Program> {
        let Key { name: key, algorithm, secret } = self.key;
        let PrimaryZone { name, is_signed, .. } = self;
        let address = program.address;
        let folder = program.folder();
        let config = format!(
            "launch=gsqlite3
            gsqlite3-database={folder}/zones.db
            gsqlite3-dnssec=yes
            local-address={address}
            socket-dir={folder}
            dnsupdate=yes
            disable-syslog=yes
            security-poll-suffix="
        );
        program.write("pdns.conf", &config)?;
        shell(&format!(
            "cd {folder}
            sqlite3 -cmd 'PRAGMA synchronous=OFF' zones.db </usr/share/pdns-backend-sqlite3/schema/schema.sqlite3.sql
            pdnsutil --config-dir=. load-zone {name} zone
            pdnsutil --config-dir=. import-tsig-key {key} {algorithm} {secret}
            pdnsutil --config-dir=. set-meta {name} TSIG-ALLOW-DNSUPDATE {key}
            if {is_signed}; then pdnsutil --config-dir=. secure-zone {name}; fi
            pdnsutil --config-dir=. rectify-zone {name}"
        ))
        .await?;
        program.start("pdns_server --config-dir=.", name).await
    }
}

/// Starts a secondary that knows no key and forwards updates. It gets no notifications, so it lags by up to `refresh_s`.
pub async fn start_secondary(address: &'static str, zone: &str, primary: &str, refresh_s: u32) -> Result<Program> {
    let statement = format!(
        r#"zone "{zone}" {{
            type secondary; primaries {{ {primary}; }}; request-ixfr no; allow-update-forwarding {{ any; }};
            min-refresh-time {refresh_s}; min-retry-time 1;
        }};"#
    );
    Program::new(address)?.start_bind(NO_RECURSION, &statement, zone).await
}

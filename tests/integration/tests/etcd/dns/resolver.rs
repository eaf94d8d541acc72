//! Caching resolvers from three vendors, which know one zone.

use anyhow::Result;

use super::program::{NOBODY, Program};

pub const RESOLVER: &str = "127.0.1.10";
/// The recursive resolver to which dnsmasq forwards.
pub const UPSTREAM: &str = "127.0.1.11";

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Cache {
    Bind,
    Unbound,
    Dnsmasq,
}

pub struct Resolver<'a> {
    pub zone: &'a str,
    /// The server that is asked for the zone.
    pub server: &'a str,
    /// The zone's key-signing key in base64, if answers are validated.
    pub trusted_key: Option<String>,
    pub has_dns64: bool,
}

impl Resolver<'_> {
    /// Starts the resolver at [`RESOLVER`].
    pub async fn start(&self, cache: Cache) -> Result<Vec<Program>> {
        Ok(match cache {
            Cache::Bind => vec![self.start_bind(RESOLVER).await?],
            Cache::Unbound => vec![self.start_unbound().await?],
            Cache::Dnsmasq => {
                let line = format!(
                    "dnsmasq --no-daemon --conf-file=/dev/null --no-resolv --no-hosts --bind-interfaces \
                     --listen-address={RESOLVER} --server={UPSTREAM}"
                );
                vec![self.start_bind(UPSTREAM).await?, Program::new(RESOLVER)?.start(&line, self.zone).await?]
            }
        })
    }

    async fn start_bind(&self, address: &'static str) -> Result<Program> {
        let Resolver { zone, server, .. } = self;
        let program = Program::new(address)?;
        program.write("root.hints", &format!(". 3600 NS root.\nroot. 3600 A {NOBODY}\n"))?;
        let mut statements = format!(
            r#"zone "." {{ type hint; file "root.hints"; }};
            zone "{zone}" {{ type static-stub; server-addresses {{ {server}; }}; }};"#
        );
        if let Some(key) = &self.trusted_key {
            statements += &format!(r#"trust-anchors {{ {zone}. static-key 257 3 13 "{key}"; }};"#);
        }
        let dns64 = if self.has_dns64 { "dns64 64:ff9b::/96 { };" } else { "" };
        let options = format!("dnssec-validation {}; {dns64}", self.trusted_key.is_some());
        program.start_bind(&options, &statements, zone).await
    }

    async fn start_unbound(&self) -> Result<Program> {
        let Resolver { zone, server, .. } = self;
        let program = Program::new(RESOLVER)?;
        let anchor = self.trusted_key.as_ref().map(|key| format!(r#"trust-anchor: "{zone}. DNSKEY 257 3 13 {key}""#));
        let anchor = anchor.unwrap_or_default();
        let dns64 = if self.has_dns64 { "dns64 " } else { "" };
        let config = format!(
            r#"server:
                interface: {RESOLVER}
                outgoing-interface: {RESOLVER}
                username: ""
                chroot: ""
                directory: ""
                pidfile: ""
                use-syslog: no
                do-ip6: no
                do-not-query-localhost: no
                local-zone: "test." nodefault
                module-config: "{dns64}validator iterator"
                {anchor}
            stub-zone:
                name: "."
                stub-addr: {NOBODY}
            stub-zone:
                name: "{zone}"
                stub-addr: {server}
            "#
        );
        program.write("unbound.conf", &config)?;
        program.start("unbound -d -c unbound.conf", zone).await
    }
}

//! Explains the response codes of a rejected update (RFC 2136, 2.2; RFC 8945, 3 and 5.3).

/// The reason why a server rejected an update. `key` is the name of the TSIG key.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Rejected {
    /// TSIG error BADKEY.
    #[error(
        "{server} does not know the TSIG key {key} with that algorithm (BADKEY). Compare the name and algorithm in \
         --dns-tsig-key-file with the key statement in the server's configuration, and check --dns-server. Knot gives \
         this answer also if no ACL allows the key to change this name"
    )]
    UnknownKey { server: String, key: String },
    /// TSIG error BADSIG.
    #[error(
        "{server} has a different secret for the TSIG key {key} (BADSIG). Copy the key statement from the server's \
         configuration into --dns-tsig-key-file again"
    )]
    WrongSecret { server: String, key: String },
    /// TSIG error BADTIME.
    #[error(
        "the clocks of this machine and of {server} are more than five minutes apart (BADTIME). Correct the wrong \
         clock (timedatectl, chronyc tracking), then run the command again"
    )]
    Clock { server: String },
    /// The server rejects the key's signature on queries too, without a TSIG error.
    #[error(
        "{server} rejects the signature of the TSIG key {key}, and gives no reason. Compare the name, algorithm and \
         secret in --dns-tsig-key-file with the server's, and compare the clocks of both machines"
    )]
    Signature { server: String, key: String },
    /// NOTAUTH for an unsigned update, from a server that has the zone.
    #[error(
        "{server} has the zone {zone}, but rejects an update without a TSIG key (NOTAUTH). Set --dns-tsig-key-file to \
         a key that may update the zone"
    )]
    KeyRequired { server: String, zone: String },
    /// NOTAUTH without a TSIG error, or NOTZONE.
    #[error(
        "{server} is not authoritative for the zone {zone} ({code}). --dns-server must be the zone's primary server \
         (the first name in its SOA record), and --dns-zone must be the zone's exact name"
    )]
    NotAuthoritative {
        server: String,
        zone: String,
        /// NOTAUTH or NOTZONE.
        code: &'static str,
    },
    /// REFUSED.
    #[error(
        "{server} refused to update the zone {zone} {for_key} (REFUSED). Allow the update on the server (allow-update \
         or update-policy). If the zone is frozen, run `rndc thaw {zone}`"
    )]
    Refused {
        server: String,
        zone: String,
        /// A phrase that names the TSIG key, or says that there is none.
        for_key: String,
    },
    /// NXRRSET, YXRRSET, NXDOMAIN or YXDOMAIN: a prerequisite failed.
    #[error("another client changed the record at the same time ({code}), so the update was not applied")]
    Changed { code: &'static str },
    /// SERVFAIL.
    #[error(
        "{server} could not write the zone {zone} (SERVFAIL). See the server's log. Common causes are a full disk and \
         a zone directory that is not writable"
    )]
    Failed { server: String, zone: String },
    /// NOTIMP.
    #[error(
        "{server} does not support dynamic updates (NOTIMP). Change the record at your DNS provider, or use \
         --dns-command"
    )]
    NoUpdates { server: String },
    #[error("{server} rejected the update with code {code}. See the server's log")]
    Other { server: String, code: u16 },
}

impl Rejected {
    /// Interprets the codes of a response. Returns `None` if the update was applied.
    pub fn from_codes(server: &str, zone: &str, key: Option<&str>, rcode: u16, tsig: Option<u16>) -> Option<Rejected> {
        let server = server.to_owned();
        let zone = zone.to_owned();
        let key_name = key.unwrap_or("(none)").to_owned();
        // A TSIG error is more specific than the NOTAUTH code that accompanies it.
        Some(match (tsig.unwrap_or(0), rcode) {
            (17, _) | (0, 17) => Rejected::UnknownKey { server, key: key_name },
            (16, _) | (0, 16) => Rejected::WrongSecret { server, key: key_name },
            (18, _) | (0, 18) => Rejected::Clock { server },
            (_, 0) => return None,
            (_, 2) => Rejected::Failed { server, zone },
            (_, 3) => Rejected::Changed { code: "NXDOMAIN" },
            (_, 4) => Rejected::NoUpdates { server },
            (_, 5) => {
                let no_key_text = "without a TSIG key, because --dns-tsig-key-file is not set".to_owned();
                Rejected::Refused {
                    server,
                    zone,
                    for_key: key.map_or(no_key_text, |key| format!("with the TSIG key {key}")),
                }
            }
            (_, 6) => Rejected::Changed { code: "YXDOMAIN" },
            (_, 7) => Rejected::Changed { code: "YXRRSET" },
            (_, 8) => Rejected::Changed { code: "NXRRSET" },
            (_, 9) => Rejected::NotAuthoritative { server, zone, code: "NOTAUTH" },
            (_, 10) => Rejected::NotAuthoritative { server, zone, code: "NOTZONE" },
            (_, code) => Rejected::Other { server, code },
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_response_code_has_a_remedy() {
        let text =
            |rcode, tsig| Rejected::from_codes("ns1:53", "example.com", Some("k"), rcode, tsig).unwrap().to_string();
        for (rcode, tsig, part) in [
            (9, Some(17), "does not know the TSIG key k"),
            (9, Some(16), "a different secret"),
            (9, Some(18), "clock"),
            (9, None, "must be the zone's primary server"),
            (9, Some(0), "must be the zone's primary server"),
            (10, Some(0), "NOTZONE"),
            (5, None, "REFUSED"),
            (2, None, "See the server's log"),
            (4, None, "--dns-command"),
            (8, None, "NXRRSET"),
            (7, None, "another client"),
            (99, None, "code 99"),
        ] {
            assert!(text(rcode, tsig).contains(part), "{rcode} {tsig:?}: {}", text(rcode, tsig));
        }
        assert_eq!(Rejected::from_codes("s", "z", None, 0, None), None);
        let unsigned = Rejected::from_codes("s", "z", None, 5, None).unwrap().to_string();
        assert!(unsigned.contains("--dns-tsig-key-file is not set"), "{unsigned}");
    }
}

//! Parses the output of `nslookup`, in BIND's format and in both BusyBox formats.

use std::collections::BTreeSet;
use std::fmt;
use std::net::IpAddr;
use std::str::FromStr;

const KINDS: [&str; 4] = ["Pod", "Deployment", "StatefulSet", "DaemonSet"];

/// The parsed output of `nslookup NAME`.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Nslookup {
    pub addresses: BTreeSet<IpAddr>,
    /// The reported error. There may be addresses too, because most names lack either A or AAAA records.
    pub trouble: Option<LookupFailure>,
}

/// The pod in which to run the lookup, written `NAMESPACE/KIND/NAME`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PodRef {
    pub namespace: String,
    /// Such as `Deployment`.
    pub kind: &'static str,
    /// The name of the pod or of its owner. For an owner, one of its ready pods is used.
    pub name: String,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("expected NAMESPACE/KIND/NAME with the kind pods, deployments, statefulsets or daemonsets")]
pub struct InvalidPodRef;

impl FromStr for PodRef {
    type Err = InvalidPodRef;

    fn from_str(text: &str) -> Result<PodRef, InvalidPodRef> {
        let parts: Vec<&str> = text.split('/').collect();
        let [namespace, kind, name] = parts[..] else { return Err(InvalidPodRef) };
        let singular = kind.strip_suffix('s').unwrap_or(kind);
        let kind = KINDS.into_iter().find(|known| known.to_lowercase() == singular);
        let kind = kind.filter(|_| !namespace.is_empty() && !name.is_empty()).ok_or(InvalidPodRef)?;
        Ok(PodRef { namespace: namespace.to_owned(), kind, name: name.to_owned() })
    }
}

impl fmt::Display for PodRef {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}/{}s/{}", self.namespace, self.kind.to_lowercase(), self.name)
    }
}

/// Why a name has no address.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum LookupFailure {
    /// The name does not exist, or has no record of the type asked for.
    NoSuchName,
    /// No server answers, or one has failed or refused.
    ServerFailed,
}

/// Parses the combined stdout and stderr of `nslookup`. Unknown lines are ignored.
pub fn parse(text: &str) -> Nslookup {
    let mut found = Nslookup::default();
    // Addresses before the first `Name:` line belong to the name server.
    let mut has_seen_name = false;
    for line in text.lines().map(str::trim) {
        let (label, value) = line.split_once(':').map_or(("", line), |(label, value)| (label.trim(), value.trim()));
        if label.eq_ignore_ascii_case("name") {
            has_seen_name = true;
        } else if is_address(label) {
            found.addresses.extend(address(value).filter(|_| has_seen_name));
        } else if let Some(trouble) = parse_failure(line) {
            found.trouble = found.trouble.max(Some(trouble));
        }
    }
    found
}

/// Whether the label is `Address`, `Addresses` or BusyBox's `Address 1`.
fn is_address(label: &str) -> bool {
    let rest = label.strip_prefix("Address").map(|rest| rest.strip_prefix("es").unwrap_or(rest));
    rest.is_some_and(|rest| rest.trim().bytes().all(|byte| byte.is_ascii_digit()))
}

/// The first word of a value, without the zone of a link-local address, which is meaningful only on its host.
fn address(value: &str) -> Option<IpAddr> {
    value.split([' ', '\t', '%']).next()?.parse().ok()
}

fn parse_failure(line: &str) -> Option<LookupFailure> {
    use LookupFailure::{NoSuchName, ServerFailed};
    // The first match counts, because a general phrase such as "can't find" precedes the cause.
    const PHRASES: [(&[&str], LookupFailure); 5] = [
        (
            &["no servers could be reached", "no response from server", "temporary failure in name resolution"],
            ServerFailed,
        ),
        (&["nxdomain", "name does not resolve", "name or service not known", "no answer"], NoSuchName),
        (&["can't find", "servfail", "refused"], ServerFailed),
        (&["can't resolve"], NoSuchName),
        (&["timed out"], ServerFailed),
    ];
    let line = line.to_ascii_lowercase();
    let found = PHRASES.into_iter().find(|(phrases, _)| phrases.iter().any(|phrase| line.contains(phrase)));
    found.map(|(_, failure)| failure)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn addresses(found: &Nslookup) -> Vec<String> {
        found.addresses.iter().map(IpAddr::to_string).collect()
    }

    #[test]
    fn parses_bind_output() {
        let text = "Server:\t\t10.96.0.10\nAddress:\t10.96.0.10#53\n\nNon-authoritative answer:\nacp.example.com\tcanonical name = vip.example.com.\n\
                    Name:\tvip.example.com\nAddress: 192.0.2.10\nName:\tvip.example.com\nAddress: 2001:db8::10\n\n";
        let found = parse(text);
        assert_eq!(addresses(&found), ["192.0.2.10", "2001:db8::10"]);
        assert_eq!(found.trouble, None);
        let dual = parse("Server:\t\tfd00::10\nAddress:\tfd00::10#53\n\nName:\ta\nAddress: 2001:db8::1\n");
        assert_eq!(addresses(&dual), ["2001:db8::1"]);
    }

    #[test]
    fn parses_both_busybox_formats() {
        let old = "Server:    10.96.0.10\nAddress 1: 10.96.0.10 kube-dns.kube-system.svc.cluster.local\n\n\
                   Name:      acp.example.com\nAddress 1: 192.0.2.10 vip.example.com\nAddress 2: 2001:db8::10\n";
        assert_eq!(addresses(&parse(old)), ["192.0.2.10", "2001:db8::10"]);
        let new = "Server:\t\t10.96.0.10\nAddress:\t10.96.0.10:53\n\nName:\tacp.example.com\nAddress: 192.0.2.10\n\n\
                   *** Can't find acp.example.com: No answer\n\n";
        let found = parse(new);
        assert_eq!(
            (addresses(&found), found.trouble),
            (vec!["192.0.2.10".to_owned()], Some(LookupFailure::NoSuchName))
        );
        let bracketed = parse("Server:\t\t[fd00::10]:53\nAddress:\t[fd00::10]:53\n\nName:\ta\nAddress: 192.0.2.1\n");
        assert_eq!(addresses(&bracketed), ["192.0.2.1"]);
    }

    #[test]
    fn error_messages_are_classified() {
        for (text, expected) in [
            (
                "Server:\t\t10.0.0.1\nAddress:\t10.0.0.1#53\n\n** server can't find a.b: NXDOMAIN\n",
                LookupFailure::NoSuchName,
            ),
            ("** server can't find a.b: SERVFAIL\n", LookupFailure::ServerFailed),
            ("** server can't find a.b: REFUSED\n", LookupFailure::ServerFailed),
            ("*** Can't find a.b: No answer\n", LookupFailure::NoSuchName),
            (
                "nslookup: can't resolve '(null)': Name does not resolve\n\nnslookup: can't resolve 'a.b'\n",
                LookupFailure::NoSuchName,
            ),
            (";; connection timed out; no servers could be reached\n\n", LookupFailure::ServerFailed),
            (
                ";; communications error to 10.0.0.1#53: timed out\n;; no servers could be reached\n",
                LookupFailure::ServerFailed,
            ),
            (
                "nslookup: write to '10.0.0.1': Connection refused\n;; connection timed out; no servers could be reached\n",
                LookupFailure::ServerFailed,
            ),
        ] {
            let found = parse(text);
            assert_eq!((found.trouble, addresses(&found)), (Some(expected), vec![]), "{text}");
        }
    }

    #[test]
    fn pod_reference_needs_namespace_kind_and_name() {
        let sentry: PodRef = "cpaas-system/deployment/sentry".parse().unwrap();
        assert_eq!((sentry.kind, sentry.to_string().as_str()), ("Deployment", "cpaas-system/deployments/sentry"));
        for bad in ["", "sentry", "a/deployments", "a/jobs/b", "a/pods/b/c", "/pods/b", "a/pods/"] {
            assert!(bad.parse::<PodRef>().is_err(), "{bad}");
        }
    }

    #[test]
    fn malformed_output_yields_no_addresses() {
        for text in [
            "",
            "\n\n",
            "Address: 10.0.0.1",
            "Name: a\nAddress: what",
            "Name:\nAddress 1:",
            "Server: x\nAddress: [::1",
            "Address: a#b#c",
        ] {
            assert!(parse(text).addresses.is_empty(), "{text}");
        }
    }

    proptest::proptest! {
        #[test]
        fn arbitrary_output_never_panics(text in "(Name:|Address( 1)?:|Server:|[#%:\\[\\]0-9a-f. \n]|\\PC){0,40}") {
            parse(&text);
        }
    }
}

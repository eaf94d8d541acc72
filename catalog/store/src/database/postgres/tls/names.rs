//! Compares the names in a certificate with a host, and with the constraints of a CA.

use std::net::IpAddr;

use rustls::pki_types::{CertificateDer, DnsName, ServerName};
use webpki::EndEntityCert;
use x509_parser::certificate::X509Certificate;
use x509_parser::error::X509Error;
use x509_parser::extensions::{GeneralName, GeneralSubtree, NameConstraints};
use x509_parser::x509::X509Name;

/// Maximum number of names in an error.
const NAMES_SHOWN: usize = 5;

/// The reason why a certificate is not accepted for a host.
#[derive(Debug, thiserror::Error)]
pub(super) enum HostError {
    #[error("the server's certificate has damaged names")]
    DamagedNames,
    #[error(
        "the server's certificate is for {}, not for {host:?}: use a name that it has, or sslmode=verify-ca",
        list(names)
    )]
    Mismatch { names: Vec<String>, host: String },
}

/// Checks that a certificate is for this host. The CN counts only without an alternative name of the host's type.
pub(super) fn check_host(certificate: &X509Certificate<'_>, host: &str) -> Result<(), HostError> {
    let address = host.parse::<IpAddr>().ok();
    let mut texts = Vec::new();
    let mut addresses = Vec::new();
    let mut has_san_of_host_type = false;
    for name in alternative_names(certificate).map_err(|_| HostError::DamagedNames)? {
        match name {
            GeneralName::DNSName(text) => {
                texts.push(text);
                has_san_of_host_type |= address.is_none();
            }
            GeneralName::IPAddress(bytes) => {
                addresses.extend(ip_address(bytes));
                has_san_of_host_type |= address.is_some();
            }
            _ => {}
        }
    }
    let has_alternative_name = match webpki_accepts_host(certificate, host) {
        Some(true) => true,
        Some(false) => texts.iter().any(|pattern| !is_webpki_name(pattern) && matches(pattern, host)),
        None => {
            texts.iter().any(|pattern| matches(pattern, host)) || address.is_some_and(|own| addresses.contains(&own))
        }
    };
    let common_name = common_name(certificate).filter(|_| !has_san_of_host_type);
    if has_alternative_name || common_name.is_some_and(|pattern| matches(pattern, host)) {
        return Ok(());
    }
    texts.extend(common_name);
    let names: Vec<_> =
        texts.iter().map(|text| format!("{text:?}")).chain(addresses.iter().map(IpAddr::to_string)).collect();
    Err(HostError::Mismatch { names, host: host.to_owned() })
}

fn list(names: &[String]) -> String {
    if names.is_empty() { "no host".to_owned() } else { common_text::first(names, names.len() as u64, NAMES_SHOWN) }
}

/// Whether webpki finds the host among the alternative names; `None` if it cannot read the certificate or the host.
fn webpki_accepts_host(certificate: &X509Certificate<'_>, host: &str) -> Option<bool> {
    // Unlike libpq, webpki would ignore a final dot.
    let host = ServerName::try_from(host).ok().filter(|_| !host.ends_with('.'))?;
    let encoded = CertificateDer::from(certificate.as_raw());
    Some(EndEntityCert::try_from(&encoded).ok()?.verify_is_valid_for_subject_name(&host).is_ok())
}

/// Whether webpki can compare a DNS name. It cannot compare `*.svc` or `10.0.0.1`, for example.
fn is_webpki_name(pattern: &str) -> bool {
    let name = pattern.strip_prefix("*.").filter(|domain| domain.contains('.')).unwrap_or(pattern);
    DnsName::try_from(name).is_ok() && !name.ends_with('.')
}

/// Whether a CA has a constraint that webpki cannot apply to the server's certificate.
pub(super) fn has_constraint_beyond_webpki(ca: &X509Certificate<'_>, server: &X509Certificate<'_>) -> bool {
    let Ok(Some(constraints)) = ca.name_constraints() else { return false };
    let Ok(names) = alternative_names(server) else { return false };
    let NameConstraints { permitted_subtrees, excluded_subtrees } = constraints.value;
    permitted_subtrees.iter().chain(excluded_subtrees).flatten().any(|subtree| match subtree.base {
        GeneralName::DirectoryName(_) | GeneralName::RFC822Name(_) | GeneralName::URI(_) => true,
        GeneralName::DNSName(_) => {
            names.iter().any(|name| matches!(name, GeneralName::DNSName(name) if !is_webpki_name(name)))
        }
        _ => false,
    })
}

/// Whether a CA's constraints allow the alternative names and the subject of a certificate.
pub(super) fn are_permitted(
    certificate: &X509Certificate<'_>,
    is_server: bool,
    constraints: &NameConstraints<'_>,
) -> Result<bool, X509Error> {
    let mut names = alternative_names(certificate)?;
    if is_server && !names.iter().any(|name| matches!(name, GeneralName::DNSName(_))) {
        let is_host_name = |name: &&str| name.contains('.') && !name.contains(' ');
        names.extend(common_name(certificate).filter(is_host_name).map(GeneralName::DNSName));
    }
    if certificate.subject().iter().next().is_some() {
        names.push(GeneralName::DirectoryName(certificate.subject().clone()));
    }
    Ok(names.iter().all(|name| {
        let results = |subtrees: &Option<Vec<GeneralSubtree<'_>>>| -> Vec<bool> {
            subtrees.iter().flatten().filter_map(|subtree| is_within(name, &subtree.base)).collect()
        };
        let permitted = results(&constraints.permitted_subtrees);
        (permitted.is_empty() || permitted.contains(&true)) && !results(&constraints.excluded_subtrees).contains(&true)
    }))
}

/// Compares names without regard to the encoding and case of their texts.
pub(super) fn is_same_name(left: &X509Name<'_>, right: &X509Name<'_>) -> bool {
    left.iter_attributes().count() == right.iter_attributes().count() && starts_with(left, right)
}

pub(super) fn is_self_issued(certificate: &X509Certificate<'_>) -> bool {
    is_same_name(certificate.subject(), certificate.issuer())
}

/// Whether a name begins with all attributes of another.
fn starts_with(name: &X509Name<'_>, start: &X509Name<'_>) -> bool {
    let mut name_attributes = name.iter_attributes();
    start.iter_attributes().all(|wanted| {
        name_attributes.next().is_some_and(|own| {
            own.attr_type() == wanted.attr_type() && own.as_slice().eq_ignore_ascii_case(wanted.as_slice())
        })
    })
}

/// Whether a name is in a subtree; `None` if their types differ, or if the type never identifies a server.
fn is_within(name: &GeneralName<'_>, base: &GeneralName<'_>) -> Option<bool> {
    match (name, base) {
        (GeneralName::DNSName(name), GeneralName::DNSName(base)) => {
            let start = name.to_ascii_lowercase().strip_suffix(&base.to_ascii_lowercase()).map(str::to_owned);
            let is_label_boundary = |start: String| start.is_empty() || start.ends_with('.') || base.starts_with('.');
            Some(base.is_empty() || start.is_some_and(is_label_boundary))
        }
        (GeneralName::IPAddress(address), GeneralName::IPAddress(base)) => {
            let (network, mask) = base.split_at(base.len() / 2);
            let mut bytes = address.iter().zip(network).zip(mask);
            Some(address.len() == network.len() && bytes.all(|((own, network), mask)| own & mask == network & mask))
        }
        (GeneralName::DirectoryName(name), GeneralName::DirectoryName(base)) => Some(starts_with(name, base)),
        (GeneralName::RFC822Name(mailbox), GeneralName::RFC822Name(base)) => {
            Some(mailbox == base || mailbox.rsplit_once('@').is_some_and(|(_, host)| is_host_within(host, base)))
        }
        (GeneralName::URI(uri), GeneralName::URI(base)) => {
            let host = uri.split_once("://").and_then(|(_, rest)| rest.split([':', '/']).next());
            Some(host.is_some_and(|host| is_host_within(host, base)))
        }
        _ => None,
    }
}

/// Whether the host of a mailbox or a URI meets a constraint, in which a leading dot stands for any subdomain.
fn is_host_within(host: &str, base: &str) -> bool {
    if base.starts_with('.') {
        host.to_ascii_lowercase().ends_with(&base.to_ascii_lowercase())
    } else {
        host.eq_ignore_ascii_case(base)
    }
}

/// Compares a host with a name, in which a leading `*` matches one label.
fn matches(pattern: &str, host: &str) -> bool {
    let wildcard = pattern.strip_prefix("*.").zip(host.split_once('.'));
    pattern.eq_ignore_ascii_case(host)
        || wildcard.is_some_and(|(domain, (label, own))| {
            !label.is_empty() && !own.is_empty() && domain.eq_ignore_ascii_case(own)
        })
}

fn alternative_names<'a>(certificate: &'a X509Certificate<'a>) -> Result<Vec<GeneralName<'a>>, X509Error> {
    let names =
        certificate.subject_alternative_name()?.map(|names| names.value.general_names.clone()).unwrap_or_default();
    let is_damaged = names.iter().any(|name| matches!(name, GeneralName::Invalid(..)));
    if is_damaged { Err(X509Error::InvalidExtensions) } else { Ok(names) }
}

fn common_name<'a>(certificate: &'a X509Certificate<'a>) -> Option<&'a str> {
    std::str::from_utf8(certificate.subject().iter_common_name().next()?.as_slice()).ok()
}

fn ip_address(bytes: &[u8]) -> Option<IpAddr> {
    <[u8; 4]>::try_from(bytes).map(IpAddr::from).or_else(|_| <[u8; 16]>::try_from(bytes).map(IpAddr::from)).ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_wildcard_matches_exactly_the_first_label() {
        assert!(matches("*.Example.com", "db.example.COM") && matches("DB", "db"));
        for host in ["example.com", ".example.com", "a.db.example.com", "db.example.com.org"] {
            assert!(!matches("*.example.com", host), "{host}");
        }
        assert!(!matches("*", "db") && !matches("d*.example.com", "db.example.com") && !matches("*.", "db."));
    }

    #[test]
    fn name_constraints_match_whole_dns_labels_and_ip_subnets() {
        let name = |name, base| is_within(&GeneralName::DNSName(name), &GeneralName::DNSName(base));
        assert_eq!([name("a.b", "A.b"), name("c.a.b", "a.b"), name("c.a.b", ".a.b")], [Some(true); 3]);
        assert_eq!([name("ca.b", "a.b"), name("a.b", ".a.b")], [Some(false); 2]);
        let address =
            |bytes| is_within(&GeneralName::IPAddress(bytes), &GeneralName::IPAddress(&[10, 0, 0, 0, 255, 0, 0, 0]));
        assert_eq!(
            [address(&[10, 1, 2, 3]), address(&[11, 0, 0, 0]), address(&[10; 16])],
            [true, false, false].map(Some)
        );
    }
}

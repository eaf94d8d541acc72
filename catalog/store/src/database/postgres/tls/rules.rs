//! The rules of OpenSSL, which libpq uses, for a chain whose signatures are verified.
//!
//! They apply to every chain. webpki ignores `keyUsage` and `nsCertType`, applies no name constraints to a CN, and checks
//! neither the validity, the purpose nor the basic constraints of a root CA.

use x509_parser::certificate::X509Certificate;
use x509_parser::extensions::ParsedExtension;
use x509_parser::x509::X509Version;

use super::names::{self, is_self_issued};
use super::revocation;
use super::trust::{Context, Problem, require};

/// Checks a chain that leads from the server's certificate to a trusted one.
pub(super) fn check(chain: &[&X509Certificate<'_>], context: &Context<'_>) -> Result<(), Problem> {
    for (index, certificate) in chain.iter().enumerate() {
        let validity = certificate.validity();
        require(context.is_current(validity.not_before, Some(validity.not_after)), Problem::Expired)?;
        let mut critical = certificate.extensions().iter().filter(|extension| extension.critical);
        require(critical.all(|extension| is_supported_extension(extension.parsed_extension())), Problem::BadExtension)?;
        require(certificate.extended_key_usage()?.is_none_or(|usage| usage.value.server_auth), Problem::WrongPurpose)?;
        if index == 0 {
            let is_for_tls = certificate.key_usage()?.is_none_or(|usage| {
                usage.value.digital_signature() || usage.value.key_encipherment() || usage.value.key_agreement()
            });
            let excludes_server_use = certificate.extensions().iter().any(|extension| {
                    matches!(extension.parsed_extension(), ParsedExtension::NSCertType(types) if !types.ssl_server())
                });
            require(is_for_tls && !excludes_server_use, Problem::WrongPurpose)?;
        } else {
            check_authority(certificate, &chain[..index], index == chain.len() - 1 && is_self_issued(certificate))?;
        }
        revocation::check(certificate, chain.get(index + 1).unwrap_or(certificate), context)?;
    }
    Ok(())
}

/// Checks that a CA may have signed the certificates below it.
fn check_authority(ca: &X509Certificate<'_>, below: &[&X509Certificate<'_>], is_root: bool) -> Result<(), Problem> {
    let may_sign = ca.key_usage()?.map(|usage| usage.value.key_cert_sign());
    let authorities = below[1..].iter().filter(|certificate| !is_self_issued(certificate)).count();
    let is_authority = match ca.basic_constraints()? {
        Some(basic) => basic.value.ca && basic.value.path_len_constraint.is_none_or(|max| authorities <= max as usize),
        None => is_root && (ca.version() == X509Version::V1 || may_sign.is_some()),
    };
    require(is_authority && may_sign != Some(false), Problem::NoAuthority)?;
    let Some(constraints) = ca.name_constraints()? else { return Ok(()) };
    for (index, certificate) in below.iter().enumerate() {
        if index == 0 || !is_self_issued(certificate) {
            require(names::are_permitted(certificate, index == 0, constraints.value)?, Problem::ForbiddenName)?;
        }
    }
    Ok(())
}

/// Whether an extension may be critical.
fn is_supported_extension(extension: &ParsedExtension<'_>) -> bool {
    is_known_only_to_openssl(extension)
        || matches!(
            extension,
            ParsedExtension::BasicConstraints(_)
                | ParsedExtension::KeyUsage(_)
                | ParsedExtension::ExtendedKeyUsage(_)
                | ParsedExtension::SubjectAlternativeName(_)
                | ParsedExtension::NameConstraints(_)
                | ParsedExtension::CRLDistributionPoints(_)
        )
}

/// Whether an extension may be critical in OpenSSL, but not in webpki. As in libpq, policies are not evaluated.
pub(super) fn is_known_only_to_openssl(extension: &ParsedExtension<'_>) -> bool {
    matches!(
        extension,
        ParsedExtension::NSCertType(_)
            | ParsedExtension::CertificatePolicies(_)
            | ParsedExtension::PolicyConstraints(_)
            | ParsedExtension::PolicyMappings(_)
            | ParsedExtension::InhibitAnyPolicy(_)
    )
}

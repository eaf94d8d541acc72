//! The checks of revocation lists that webpki lacks.
//!
//! webpki reads only the first list with an issuer's name, and none for a root CA. It cannot parse lists of version 1, which
//! `openssl ca` writes unless it has a CRL number or extensions.

use common_http::signature::has_signed;
use rustls::pki_types::CertificateRevocationListDer;
use webpki::{CertRevocationList, OwnedCertRevocationList};
use x509_parser::certificate::X509Certificate;
use x509_parser::extensions::{DistributionPointName, IssuingDistributionPoint, ParsedExtension};
use x509_parser::revocation_list::CertificateRevocationList;

use super::names::is_same_name;
use super::trust::{Context, Problem, require};

/// Parses lists, and skips damaged ones.
pub(super) fn parse_lists<'a>(lists: &'a [CertificateRevocationListDer<'_>]) -> Vec<CertificateRevocationList<'a>> {
    lists.iter().filter_map(|list| x509_parser::parse_x509_crl(list).ok()).map(|(_, list)| list).collect()
}

/// Selects the current lists that webpki can parse, and cannot mistake for those of another CA with the same name.
pub(super) fn lists_for_webpki(context: &Context<'_>) -> Vec<CertRevocationList<'static>> {
    let unambiguous = context.revocations.iter().flatten().filter(|list| {
        context
            .issuers()
            .filter(|ca| is_same_name(ca.subject(), list.issuer()))
            .all(|ca| is_current_list_of(ca, list, context))
    });
    unambiguous.filter_map(|list| OwnedCertRevocationList::from_der(list.as_raw()).ok()).map(Into::into).collect()
}

/// Checks that a current list of the issuer covers a certificate, and that none revokes it.
pub(super) fn check(
    certificate: &X509Certificate<'_>,
    issuer: &X509Certificate<'_>,
    context: &Context<'_>,
) -> Result<(), Problem> {
    let Some(lists) = &context.revocations else { return Ok(()) };
    require(issuer.key_usage()?.is_none_or(|usage| usage.value.crl_sign()), Problem::NoRevocationList)?;
    let mut is_covered = false;
    for list in lists.iter().filter(|list| is_current_list_of(issuer, list, context)) {
        let is_listed = list.iter_revoked_certificates().any(|revoked| *revoked.serial() == certificate.serial);
        require(!is_listed, Problem::Revoked)?;
        is_covered |= covers(list, certificate);
    }
    require(is_covered, Problem::NoRevocationList)
}

fn is_current_list_of(ca: &X509Certificate<'_>, list: &CertificateRevocationList<'_>, context: &Context<'_>) -> bool {
    is_same_name(list.issuer(), ca.subject())
        && context.is_current(list.last_update(), list.next_update())
        && has_signed(ca, context.algorithms, list.tbs_cert_list.as_ref(), &list.signature_value.data)
}

/// Whether a CRL applies to the certificate. Delta CRLs do not, because they have a critical extension.
pub(super) fn covers(list: &CertificateRevocationList<'_>, certificate: &X509Certificate<'_>) -> bool {
    list.extensions().iter().all(|extension| match extension.parsed_extension() {
        ParsedExtension::IssuingDistributionPoint(scope) => is_in_scope(certificate, scope),
        _ => !extension.critical,
    })
}

fn is_in_scope(certificate: &X509Certificate<'_>, scope: &IssuingDistributionPoint<'_>) -> bool {
    let excludes_certificate_type =
        if certificate.is_ca() { scope.only_contains_user_certs } else { scope.only_contains_ca_certs };
    let is_partial = scope.only_contains_attribute_certs || scope.indirect_crl || scope.only_some_reasons.is_some();
    !excludes_certificate_type
        && !is_partial
        && scope.distribution_point.as_ref().is_none_or(|point| refers_to(certificate, point))
}

/// Whether the certificate lists this CRL distribution point.
fn refers_to(certificate: &X509Certificate<'_>, place: &DistributionPointName<'_>) -> bool {
    certificate.extensions().iter().any(|extension| {
        let ParsedExtension::CRLDistributionPoints(points) = extension.parsed_extension() else { return false };
        points.iter().filter_map(|point| point.distribution_point.as_ref()).any(|own| match (own, place) {
            (DistributionPointName::FullName(own), DistributionPointName::FullName(names)) => {
                own.iter().any(|name| names.contains(name))
            }
            _ => own == place,
        })
    })
}

//! Builds the chains that psql accepts and webpki does not support.

use x509_parser::certificate::X509Certificate;
use x509_parser::x509::X509Version;

use super::names::{self, is_same_name, is_self_issued};
use super::rules;
use super::trust::{Context, Problem};

/// Maximum number of candidates for an issuer that are examined. This also limits the length of a chain.
const ISSUERS_MAX: usize = 64;

/// Maximum number of intermediate CAs in a chain of webpki.
const WEBPKI_INTERMEDIATES_MAX: usize = 6;

/// The complete list of reasons to accept a chain without webpki.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Form {
    /// The server's certificate is self-signed, and is in the CA file.
    SelfSigned,
    /// The server's certificate has X.509 version 1.
    Version1,
    /// The server's certificate has `CA:true`.
    AuthorityAsServer,
    /// A policy extension or `nsCertType` is critical.
    CriticalExtension,
    /// A certificate has the unique identifiers of X.509 version 2.
    UniqueIdentifier,
    /// A certificate names its issuer in another letter case or string type.
    IssuerSpelling,
    /// A CA constrains names that webpki cannot compare.
    NameConstraint,
    /// The chain has more intermediate CAs than webpki follows.
    LongChain,
}

impl Form {
    /// Finds a form in a complete chain. Other certificates do not count, because a server can send any.
    pub fn of(chain: &[&X509Certificate<'_>]) -> Option<Form> {
        let [leaf, intermediates @ .., _] = chain else { return Some(Form::SelfSigned) };
        let mut extensions = chain[..chain.len() - 1].iter().flat_map(|certificate| certificate.extensions());
        if leaf.version() == X509Version::V1 {
            Some(Form::Version1)
        } else if leaf.is_ca() {
            Some(Form::AuthorityAsServer)
        } else if extensions.any(|it| it.critical && rules::is_known_only_to_openssl(it.parsed_extension())) {
            Some(Form::CriticalExtension)
        } else if chain.iter().any(|it| it.issuer_uid.is_some() || it.subject_uid.is_some()) {
            Some(Form::UniqueIdentifier)
        } else if chain.windows(2).any(|pair| pair[0].issuer().as_raw() != pair[1].subject().as_raw()) {
            Some(Form::IssuerSpelling)
        } else if chain[1..].iter().any(|ca| names::has_constraint_beyond_webpki(ca, leaf)) {
            Some(Form::NameConstraint)
        } else {
            (intermediates.len() > WEBPKI_INTERMEDIATES_MAX).then_some(Form::LongChain)
        }
    }
}

struct Search<'s, 'a> {
    context: &'s Context<'a>,
    webpki_problem: Problem,
    issuers_left: usize,
}

/// Looks for a valid chain that has a [`Form`]. For any other chain, webpki's refusal stands.
pub(super) fn verify<'a>(
    leaf: &'a X509Certificate<'a>,
    context: &Context<'a>,
    webpki_problem: Problem,
) -> Result<Form, Problem> {
    Search { context, webpki_problem, issuers_left: ISSUERS_MAX }.extend(&[leaf])
}

impl<'a> Search<'_, 'a> {
    /// Completes a chain that starts with the server's certificate.
    fn extend(&mut self, chain: &[&'a X509Certificate<'a>]) -> Result<Form, Problem> {
        let context = self.context;
        let last = chain[chain.len() - 1];
        let may_end = chain.len() > 1 || is_self_issued(last);
        if may_end && context.anchors.iter().any(|anchor| anchor.as_raw() == last.as_raw()) {
            rules::check(chain, context)?;
            return Form::of(chain).ok_or(self.webpki_problem);
        }
        let mut problem = Problem::Untrusted;
        for issuer in context.issuers().filter(|issuer| is_same_name(issuer.subject(), last.issuer())) {
            if chain.iter().any(|own| own.as_raw() == issuer.as_raw()) {
                continue;
            }
            self.issuers_left = self.issuers_left.checked_sub(1).ok_or(Problem::Unsupported)?;
            if context.has_issued(issuer, last) {
                match self.extend(&[chain, &[issuer]].concat()) {
                    Ok(form) => return Ok(form),
                    Err(Problem::Untrusted) => {}
                    Err(other) => problem = other,
                }
            }
        }
        Err(problem)
    }
}

//! The entry point of the fuzz target and of the mutation test.

use std::time::Duration;

use common_http::signature::parse;
use rustls::crypto::aws_lc_rs::default_provider;
use rustls::pki_types::{CertificateDer, CertificateRevocationListDer, UnixTime};

use super::chain::{self, VerifiedBy};
use super::fallback::Form;
use super::trust::{Context, Problem, Trust};
use super::{names, revocation, rules};

/// The time from the start of the server certificate's validity to the verification.
const AGE_SECONDS: u64 = 3_600;

/// The input of one verification.
#[derive(Clone)]
pub(super) struct Sample {
    /// The server's certificate, the intermediate CAs and the trusted certificate.
    pub certificates: Vec<CertificateDer<'static>>,
    pub lists: Vec<CertificateRevocationListDer<'static>>,
    pub now: UnixTime,
}

/// Runs all checks on a chain of certificates in DER, which revocation lists can follow.
///
/// # Panics
///
/// If a server certificate is accepted that is expired, or that is neither trusted nor signed by another one.
pub fn fuzz_certificates(input: &[u8]) {
    let _ = Sample::parse(input).verify();
}

impl Sample {
    pub fn parse(mut input: &[u8]) -> Sample {
        let mut certificates = Vec::new();
        while let Ok((rest, certificate)) = x509_parser::parse_x509_certificate(input) {
            certificates.push(CertificateDer::from(certificate.as_raw().to_vec()));
            input = rest;
        }
        let mut lists = Vec::new();
        while let Ok((rest, list)) = x509_parser::parse_x509_crl(input) {
            lists.push(list.as_raw().to_vec().into());
            input = rest;
        }
        let issued = certificates.first().and_then(parse).map_or(0, |leaf| leaf.validity().not_before.timestamp());
        let now = UnixTime::since_unix_epoch(Duration::from_secs(issued.unsigned_abs() + AGE_SECONDS));
        Sample { certificates, lists, now }
    }

    pub fn verify(&self) -> Result<VerifiedBy, Problem> {
        let [leaf, sent @ .., root] = self.certificates.as_slice() else { return Err(Problem::Untrusted) };
        let leaf = parse(leaf).ok_or(Problem::Unsupported)?;
        let parsed: Vec<_> = self.certificates.iter().filter_map(parse).collect();
        let chain: Vec<_> = parsed.iter().collect();
        let algorithms = default_provider().signature_verification_algorithms.all;
        let context =
            Context { anchors: Vec::new(), intermediates: Vec::new(), revocations: None, algorithms, now: self.now };

        // A mutation breaks a signature, so call the checks that come after the signatures directly.
        let _ = rules::check(&chain, &context);
        Form::of(&chain);
        for host in ["localhost", "db.example.com", "127.0.0.1", "::1"] {
            let _ = names::check_host(&leaf, host);
        }
        for list in revocation::parse_lists(&self.lists) {
            revocation::covers(&list, &leaf);
        }

        let revocations = Some(self.lists.clone()).filter(|lists| !lists.is_empty());
        let trust = Trust { certificates: vec![root.clone()], revocations, source: String::new() };
        let verified_by = chain::verify(&leaf, sent, &trust, algorithms, self.now)?;
        assert!(context.is_current(leaf.validity().not_before, Some(leaf.validity().not_after)));
        assert!(root.starts_with(leaf.as_raw()) || chain[1..].iter().any(|ca| context.has_issued(ca, &leaf)));
        Ok(verified_by)
    }
}

//! Checks the validity of the configured certificates, and of those that the servers present.

use std::path::Path;
use std::time::Duration;

use common_kube::{Access, ApiServer, Cluster, KubeconfigFile, ca_file};
use common_runtime::clock::now_ms;
use common_text::{age, date};
use etcd_sync_config::certificates::{Certificate, CertificateError, parse, parse_pem, read};
use etcd_sync_core::link::side::Side;
use etcd_sync_model::findings::{Check, Checked, Finding, Report, WarningId};

use super::SwitchObservation;
use super::context::SwitchContext;
use crate::checks::sources::connections::{CertificateFact, CertificateUse};

type Parsed = Result<Certificate, CertificateError>;

pub fn check(seen: &SwitchObservation, report: &mut Report) -> Checked {
    let certificates = Vec::from_iter(seen.certificates.iter().chain(&seen.connections.certificates));
    let now_s = i64::try_from(seen.now_ms.seconds()).unwrap_or(i64::MAX);
    let mut findings: Vec<Finding> = certificates.iter().filter_map(|fact| validate(seen, fact, now_s)).collect();
    // Failures come first, because they may cause the warnings.
    findings.sort_by_key(|finding| std::cmp::Reverse(finding.level));
    report.add(findings);
    let valid = certificates.iter().filter_map(|fact| Some((fact, fact.found.as_ref().ok()?)));
    let next = valid.min_by_key(|(_, certificate)| certificate.not_after_s);
    let valid = match certificates.len() {
        1 => "the only certificate is valid. It".to_owned(),
        all => format!("all {all} certificates are valid. The next one"),
    };
    let evidence = match next {
        None => "no TLS is in use".to_owned(),
        Some((fact, certificate)) => format!(
            "{valid} expires on {} (in {}): {}",
            date(certificate.not_after_s),
            age(time_left(certificate, now_s)),
            fact.origin
        ),
    };
    report.otherwise_pass(evidence);
    Ok(())
}

/// Returns a finding if the certificate is unreadable, invalid or about to expire.
fn validate(seen: &SwitchObservation, fact: &CertificateFact, now_s: i64) -> Option<Finding> {
    let check = Check::Certificates;
    let origin = &fact.origin;
    let certificate = match &fact.found {
        Ok(certificate) => certificate,
        Err(why) => {
            let fix = "check that it is a PEM file with certificates, or that the server uses TLS";
            let warning = WarningId::UnreadableCertificate.about(&[&origin, &why]);
            let evidence = format!("the certificate of {origin} cannot be read ({why})");
            return Some(Finding::warn(check, warning, evidence, fix));
        }
    };
    let subject = &certificate.subject;
    let renew = "renew it before you switch, and install the new certificate wherever it is used";
    let end = date(certificate.not_after_s);
    if certificate.not_after_s < now_s {
        let ago = age(Duration::from_secs((now_s - certificate.not_after_s).unsigned_abs()));
        let evidence = format!("{origin} expired on {end} ({ago} ago; {subject})");
        if fact.usage != (CertificateUse::Authority { others_valid: true }) {
            return Some(Finding::fail(check, evidence, renew));
        }
        let fix =
            "other certificates in that file are valid. Remove this one when no certificate in use is signed by it";
        return Some(Finding::warn(check, WarningId::ExpiredCa.about(&[origin, &end, &ago, subject]), evidence, fix));
    }
    if certificate.not_before_s > now_s {
        let evidence = format!("{origin} is not valid before {} ({subject})", date(certificate.not_before_s));
        let fix = "check the clocks of this machine and of the machine that signed the certificate";
        return Some(Finding::fail(check, evidence, fix));
    }
    let left = time_left(certificate, now_s);
    (left < seen.limits.certificate_warning).then(|| {
        let evidence = format!("{origin} expires on {end} (in {}; {subject})", age(left));
        Finding::warn(check, WarningId::ExpiresSoon.about(&[origin, &end, &age(left), subject]), evidence, renew)
    })
}

fn time_left(certificate: &Certificate, now_s: i64) -> Duration {
    Duration::from_secs(certificate.not_after_s.saturating_sub(now_s).max(0).unsigned_abs())
}

/// Reads all certificates in the configured TLS files.
pub fn read_files(SwitchContext { options, clusters, .. }: &SwitchContext<'_>) -> Vec<CertificateFact> {
    let config = options.config;
    let mut facts = Vec::new();
    for (side, connection) in [(Side::Primary, &config.primary), (Side::Standby, &config.standby)] {
        let files = connection.options().tls.unwrap_or_default();
        if let Some(file) = &files.ca {
            facts.extend(authorities(&config.direction.flag(side, "cacert"), file, read(file)));
        }
        if let Some(file) = &files.cert {
            facts.extend(describe(&config.direction.flag(side, "cert"), file, CertificateUse::Identity, read(file)));
        }
    }
    for (_, cluster) in clusters.each() {
        match cluster.as_ref().ok().and_then(Option::as_ref).map(Cluster::access) {
            Some(Access::Server(server)) => facts.extend(api_server_certificates(server)),
            Some(Access::Kubeconfig(kubeconfig)) => facts.extend(kubeconfig_certificates(kubeconfig)),
            None => {}
        }
    }
    facts
}

fn api_server_certificates(server: &ApiServer) -> Vec<CertificateFact> {
    let flag = match server.flag {
        Some("active-cluster-vip") => "--primary-api-cacert",
        Some(_) => "--standby-api-cacert",
        None => "the service account's",
    };
    ca_file(server).map(|file| authorities(flag, &file, read(&file))).unwrap_or_default()
}

fn kubeconfig_certificates(kubeconfig @ KubeconfigFile { file, .. }: &KubeconfigFile) -> Vec<CertificateFact> {
    let flag = "--standby-kubeconfig";
    let client = match &kubeconfig.client {
        Some(Ok(pem)) => parse_pem(pem),
        Some(Err(error)) => vec![Err(CertificateError::Encoding(error.to_string()))],
        None => Vec::new(),
    };
    let mut facts = authorities(flag, file, kubeconfig.authorities.iter().map(|der| parse(der)).collect());
    facts.extend(describe(flag, file, CertificateUse::Identity, client));
    facts
}

/// Describes a CA bundle, in which an expired certificate may be left over from a renewal.
fn authorities(flag: &str, file: &Path, found: Vec<Parsed>) -> Vec<CertificateFact> {
    let now_s = now_ms().seconds() as i64;
    let others_valid = found.iter().flatten().any(|one| (one.not_before_s..=one.not_after_s).contains(&now_s));
    describe(flag, file, CertificateUse::Authority { others_valid }, found)
}

fn describe(flag: &str, file: &Path, usage: CertificateUse, found: Vec<Parsed>) -> Vec<CertificateFact> {
    let origin = format!("{flag} {}", file.display());
    found.into_iter().map(|found| CertificateFact { origin: origin.clone(), usage, found }).collect()
}

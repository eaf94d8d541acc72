//! Signs client certificates for etcd.

use std::time::{Duration, SystemTime, UNIX_EPOCH};

use anyhow::{Context, Result};
use rcgen::{
    CertificateParams, DnType, ExtendedKeyUsagePurpose, Issuer, KeyPair, KeyUsagePurpose, SubjectPublicKeyInfo,
    date_time_ymd,
};

use crate::commands::bootstrap::manifests::CERTIFICATE_LIFETIME_S;

/// Certificates are backdated by this much, to allow for clock skew.
const CLOCK_SKEW: Duration = Duration::from_secs(3600);

/// Issues a client certificate for `public_key`. Inputs and output are PEM.
pub fn sign(public_key: &str, ca: &str, ca_key: &str, now: SystemTime) -> Result<String> {
    // Drop the parser's error, which could quote the key.
    let key =
        KeyPair::from_pem(ca_key).ok().context("the CA's key cannot be used: it is not a private key in PEM format")?;
    let issuer = Issuer::from_ca_cert_pem(ca, key).context("the CA's certificate cannot be used")?;
    let public_key = SubjectPublicKeyInfo::from_pem(public_key).context("the public key cannot be used")?;
    let mut params = CertificateParams::new(Vec::new())?;
    // With authentication enabled, etcd uses the common name as the user name.
    params.distinguished_name = Default::default();
    params.distinguished_name.push(DnType::CommonName, "etcd-sync");
    params.key_usages = vec![KeyUsagePurpose::DigitalSignature];
    params.extended_key_usages = vec![ExtendedKeyUsagePurpose::ClientAuth];
    params.use_authority_key_identifier_extension = true;
    let begin = date_time_ymd(1970, 1, 1) + (now.duration_since(UNIX_EPOCH)? - CLOCK_SKEW);
    params.not_before = begin;
    params.not_after = begin + CLOCK_SKEW + Duration::from_secs(CERTIFICATE_LIFETIME_S);
    Ok(params.signed_by(&public_key, &issuer).context("the CA's key cannot sign")?.pem())
}

#[cfg(test)]
mod tests {
    use std::process::Command;

    use etcd_sync_config::certificates;

    use super::*;

    /// kubeadm's CA has a PKCS#1 RSA key, and encodes names differently from rcgen.
    #[test]
    fn openssl_verifies_a_certificate_signed_by_a_kubeadm_ca() {
        verify_with_openssl("genrsa -traditional -out ca.key 2048", "BEGIN RSA PRIVATE KEY");
    }

    /// The CAs of k3s and RKE2 have SEC 1 keys.
    #[test]
    fn openssl_verifies_a_certificate_signed_by_a_k3s_ca() {
        verify_with_openssl("ecparam -name prime256v1 -genkey -noout -out ca.key", "BEGIN EC PRIVATE KEY");
    }

    fn verify_with_openssl(key_command: &str, key_header: &str) {
        let folder = tempfile::tempdir().unwrap();
        let openssl = |args: &str| {
            let run = Command::new("openssl").args(args.split(' ')).current_dir(folder.path()).output().unwrap();
            assert!(run.status.success(), "{args}: {}", String::from_utf8_lossy(&run.stderr));
        };
        openssl(key_command);
        let usage = "-addext keyUsage=critical,digitalSignature,keyEncipherment,keyCertSign";
        openssl(&format!("req -x509 -new -key ca.key -subj /CN=etcd-ca -days 3650 -out ca.crt {usage}"));
        let read = |name: &str| std::fs::read_to_string(folder.path().join(name)).unwrap();
        assert!(read("ca.key").contains(key_header));
        let client = KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256).unwrap();
        let now = SystemTime::now();
        let signed = sign(&client.public_key_pem(), &read("ca.crt"), &read("ca.key"), now).unwrap();
        std::fs::write(folder.path().join("client.crt"), &signed).unwrap();
        openssl("verify -x509_strict -purpose sslclient -CAfile ca.crt client.crt");
        let ends = now.duration_since(UNIX_EPOCH).unwrap().as_secs() + CERTIFICATE_LIFETIME_S;
        assert_eq!(certificates::first_expiry(signed.as_bytes()), i64::try_from(ends).ok());
    }

    #[test]
    fn error_for_an_invalid_key_does_not_quote_it() {
        let error = sign("", "", "-----BEGIN PRIVATE KEY-----\nczNjcjN0\n-----END PRIVATE KEY-----", SystemTime::now());
        let message = format!("{:?}", error.unwrap_err());
        assert!(message.contains("the CA's key cannot be used") && !message.contains("czNjcjN0"), "{message}");
    }
}

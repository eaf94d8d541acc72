//! A throw-away certificate authority for one etcd cluster or one control plane.

use std::net::{IpAddr, Ipv4Addr};
use std::path::{Path, PathBuf};
use std::sync::LazyLock;

use anyhow::{Context, Result};
use rcgen::{
    BasicConstraints, CertificateParams, DnType, ExtendedKeyUsagePurpose, IsCa, Issuer, KeyPair, KeyUsagePurpose,
    PublicKeyData, SanType, SigningKey, date_time_ymd,
};

/// PEM files of one cluster.
#[derive(Clone, Debug)]
pub struct Certs {
    pub ca: PathBuf,
    pub ca_key: PathBuf,
    /// The members' certificate, for clients and peers: names `localhost` and 127.0.0.1.
    pub server_cert: PathBuf,
    pub server_key: PathBuf,
    pub client_cert: PathBuf,
    pub client_key: PathBuf,
    /// A client's certificate that expired at the end of 2020.
    pub expired_cert: PathBuf,
    pub expired_key: PathBuf,
}

impl Certs {
    /// Creates a CA and its certificates in `folder`, which must exist.
    pub fn create(folder: &Path) -> Result<Certs> {
        Certs::create_at(folder, &[])
    }

    /// Like [`Certs::create`], with extra IP addresses in the members' certificate.
    pub fn create_at(folder: &Path, addresses: &[IpAddr]) -> Result<Certs> {
        let certs = Certs {
            ca: folder.join("ca.crt"),
            ca_key: folder.join("ca.key"),
            server_cert: folder.join("server.crt"),
            server_key: folder.join("server.key"),
            client_cert: folder.join("client.crt"),
            client_key: folder.join("client.key"),
            expired_cert: folder.join("expired.crt"),
            expired_key: folder.join("expired.key"),
        };
        let authority = Authority::create(&certs.ca)?;
        authority.write_key(&certs.ca_key)?;
        authority.issue_at(addresses, "etcd", None, &certs.server_cert, &certs.server_key)?;
        // The common name must not be an etcd user, or etcd would authenticate the client as that user.
        authority.issue("etcd-sync-client", None, &certs.client_cert, &certs.client_key)?;
        authority.issue_expired("etcd-sync-client", &certs.expired_cert, &certs.expired_key)?;
        Ok(certs)
    }
}

/// Runs openssl in a folder. The arguments are separated by spaces.
pub async fn openssl(folder: &Path, args: &str) -> Result<()> {
    let output = tokio::process::Command::new("openssl").current_dir(folder).args(args.split(' ')).output().await;
    let output = output.context("start openssl")?;
    anyhow::ensure!(output.status.success(), "openssl {args}: {}", String::from_utf8_lossy(&output.stderr));
    Ok(())
}

/// Writes `v1.crt` and `v1.key` into `folder`: an X.509 version 1 certificate, as `openssl x509 -req` made it before OpenSSL 3.2.
pub fn issue_version_1(folder: &Path, ca: &Path, ca_key: &Path, user: &str) -> Result<()> {
    let der = |tag: u8, parts: &[&[u8]]| {
        let body = parts.concat();
        let length = match body.len() {
            short @ ..0x80 => vec![short as u8],
            long @ ..0x100 => vec![0x81, long as u8],
            long => vec![0x82, (long >> 8) as u8, long as u8],
        };
        [&[tag], &length[..], &body].concat()
    };
    let key = KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256)?;
    let signer = KeyPair::from_pem(&std::fs::read_to_string(ca_key)?)?;
    let (_, authority) = x509_parser::pem::parse_x509_pem(&std::fs::read(ca)?)?;
    let ecdsa_with_sha256 = der(0x30, &[&der(6, &[&[0x2a, 0x86, 0x48, 0xce, 0x3d, 4, 3, 2]])]);
    let common_name = der(0x30, &[&der(6, &[&[0x55, 4, 3]]), &der(0x0c, &[user.as_bytes()])]);
    let signed = der(
        0x30,
        &[
            &der(2, &[&[1]]),
            &ecdsa_with_sha256,
            authority.parse_x509()?.subject().as_raw(),
            &der(0x30, &[&der(0x17, &[b"200101000000Z"]), &der(0x17, &[b"491231000000Z"])]),
            &der(0x30, &[&der(0x31, &[&common_name])]),
            &key.subject_public_key_info(),
        ],
    );
    let certificate = der(0x30, &[&signed, &ecdsa_with_sha256, &der(3, &[&[0], &signer.sign(&signed)?])]);
    let text = base64::Engine::encode(&base64::engine::general_purpose::STANDARD, certificate);
    write(&folder.join("v1.crt"), &format!("-----BEGIN CERTIFICATE-----\n{text}\n-----END CERTIFICATE-----\n"))?;
    write(&folder.join("v1.key"), &key.serialize_pem())
}

/// A certificate authority for tests.
#[derive(Debug)]
pub struct Authority {
    issuer: Issuer<'static, KeyPair>,
}

impl Authority {
    /// Writes the CA's private key as PEM.
    pub fn write_key(&self, file: &Path) -> Result<()> {
        write(file, &self.issuer.key().serialize_pem())
    }

    /// Creates a CA and writes its certificate as PEM.
    pub fn create(file: &Path) -> Result<Authority> {
        let mut params = CertificateParams::new(Vec::new())?;
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        params.distinguished_name.push(DnType::CommonName, "etcd-sync test CA");
        params.key_usages = vec![KeyUsagePurpose::KeyCertSign, KeyUsagePurpose::CrlSign];
        let key = KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256).context("make the authority's key")?;
        let certificate = params.self_signed(&key).context("sign the authority's certificate")?;
        write(file, &certificate.pem())?;
        Ok(Authority { issuer: Issuer::new(params, key) })
    }

    /// Writes a server and client certificate for `localhost` and 127.0.0.1, and its key. Kubernetes treats `name` as
    /// the user and `group` as the user's group.
    pub fn issue(&self, name: &str, group: Option<&str>, cert_file: &Path, key_file: &Path) -> Result<()> {
        self.issue_at(&[], name, group, cert_file, key_file)
    }

    /// Like [`Authority::issue`], with extra IP addresses as subject alternative names.
    pub fn issue_at(
        &self,
        addresses: &[IpAddr],
        name: &str,
        group: Option<&str>,
        cert_file: &Path,
        key_file: &Path,
    ) -> Result<()> {
        let mut params = CertificateParams::new(vec!["localhost".to_owned()])?;
        params.subject_alt_names.extend(addresses.iter().copied().map(SanType::IpAddress));
        self.sign(params, name, group, cert_file, key_file)
    }

    /// Like [`Authority::issue`], but the certificate expired at the end of 2020.
    pub fn issue_expired(&self, name: &str, cert_file: &Path, key_file: &Path) -> Result<()> {
        let mut params = CertificateParams::new(vec!["localhost".to_owned()])?;
        params.not_before = date_time_ymd(2020, 1, 1);
        params.not_after = date_time_ymd(2020, 12, 31);
        self.sign(params, name, None, cert_file, key_file)
    }

    fn sign(
        &self,
        mut params: CertificateParams,
        name: &str,
        group: Option<&str>,
        cert_file: &Path,
        key_file: &Path,
    ) -> Result<()> {
        params.subject_alt_names.push(SanType::IpAddress(IpAddr::V4(Ipv4Addr::LOCALHOST)));
        params.distinguished_name.push(DnType::CommonName, name);
        if let Some(group) = group {
            params.distinguished_name.push(DnType::OrganizationName, group);
        }
        params.use_authority_key_identifier_extension = true;
        params.key_usages = vec![KeyUsagePurpose::DigitalSignature];
        // Members also act as clients, of their gRPC gateway and of their peers.
        params.extended_key_usages = vec![ExtendedKeyUsagePurpose::ServerAuth, ExtendedKeyUsagePurpose::ClientAuth];
        let key =
            KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256).with_context(|| format!("make the key of {name}"))?;
        let certificate =
            params.signed_by(&key, &self.issuer).with_context(|| format!("sign the certificate of {name}"))?;
        write(cert_file, &certificate.pem())?;
        write(key_file, &key.serialize_pem())
    }
}

/// Writes a self-signed server and client certificate for `localhost` and 127.0.0.1, and its key. `authority` sets
/// CA:TRUE, as `openssl req -x509` does.
pub fn self_signed(name: &str, authority: bool, cert_file: &Path, key_file: &Path) -> Result<()> {
    let mut params = CertificateParams::new(vec!["localhost".to_owned()])?;
    params.is_ca = if authority { IsCa::Ca(BasicConstraints::Unconstrained) } else { IsCa::ExplicitNoCa };
    params.subject_alt_names.push(SanType::IpAddress(IpAddr::V4(Ipv4Addr::LOCALHOST)));
    params.distinguished_name.push(DnType::CommonName, name);
    let key =
        KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256).with_context(|| format!("make the key of {name}"))?;
    write(cert_file, &params.self_signed(&key).with_context(|| format!("sign {name}"))?.pem())?;
    write(key_file, &key.serialize_pem())
}

/// Writes the key pair for service account tokens as PEM.
pub fn signing_key(private_file: &Path, public_file: &Path) -> Result<()> {
    // All control planes share one key, as in a correctly configured pair.
    static KEY: LazyLock<KeyPair> =
        LazyLock::new(|| KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256).expect("the system has random numbers"));
    let key = &*KEY;
    write(private_file, &key.serialize_pem())?;
    write(public_file, &key.public_key_pem())
}

fn write(file: &Path, text: &str) -> Result<()> {
    std::fs::write(file, text).with_context(|| format!("write {file:?}"))
}

//! TLS with libpq's rules.
//!
//! webpki verifies the server's [`chain`] and its name. Only the forms that [`fallback`] lists can pass without it, such as
//! certificates of version 1. Every chain must also meet OpenSSL's [`rules`].

mod chain;
mod error;
mod fallback;
mod files;
mod fuzz;
mod names;
mod revocation;
mod rules;
mod trust;

use std::sync::Arc;

use aws_lc_rs::digest::{SHA224, SHA256, SHA384, SHA512, digest};
use common_http::signature::{self, Verified, parse};
use common_net::Io;
use rustls::client::danger::{ServerCertVerified, ServerCertVerifier};
use rustls::crypto::WebPkiSupportedAlgorithms;
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::version::{TLS12, TLS13};
use rustls::{CertificateError, ClientConfig, DigitallySignedStruct, SignatureScheme};
use tokio_rustls::TlsConnector;
use x509_parser::signature_algorithm::RsaSsaPssParams;

use self::error::SetupError;
pub use self::fuzz::fuzz_certificates;
use super::login_error::LoginError;
use super::socket::Stream;
use crate::config::{Host, SslMode, Tls};

/// The protocol's name in ALPN.
const PROTOCOL: &[u8] = b"postgresql";

/// Checks the server's certificate.
#[derive(Debug)]
struct Verifier {
    /// The trusted CAs. If `None`, every certificate is accepted.
    trust: Option<trust::Trust>,
    /// The name that the certificate must have.
    host: Option<String>,
    algorithms: WebPkiSupportedAlgorithms,
}

/// Starts TLS. The files are read each time, so that they can be replaced while the catalog runs.
pub(super) async fn handshake(io: Box<dyn Io>, tls: &Tls, host: &Host) -> Result<Stream, LoginError> {
    let settings = tls.clone();
    let name = host.name.clone();
    let config = tokio::task::spawn_blocking(move || client_config(&settings, name)).await;
    let config =
        config.unwrap_or_else(|error| Err(error.into())).map_err(|error| LoginError::Refused(error.to_string()))?;
    // rustls uses this name only for SNI, which it does not send for an address.
    let no_name = || ServerName::from(std::net::Ipv4Addr::UNSPECIFIED);
    let name = ServerName::try_from(host.name.clone()).unwrap_or_else(|_| no_name());
    let stream = TlsConnector::from(Arc::new(config))
        .connect(name, io)
        .await
        .map_err(|error| LoginError::Refused(LoginError::from(error).to_string()))?;
    let connection = stream.get_ref().1;
    if tls.is_direct && connection.alpn_protocol() != Some(PROTOCOL) {
        return Err(LoginError::Refused("sslnegotiation=direct needs PostgreSQL 17 or later: remove it".to_owned()));
    }
    let hash = connection.peer_certificates().and_then(|chain| certificate_hash(chain.first()?));
    Ok(Stream::new(Box::new(stream), hash))
}

fn client_config(tls: &Tls, host: String) -> Result<ClientConfig, SetupError> {
    let host = Some(host).filter(|_| tls.mode == SslMode::VerifyFull);
    if host.as_ref().is_some_and(String::is_empty) {
        return Err(SetupError::NoHostName);
    }
    let provider = Arc::new(rustls::crypto::aws_lc_rs::default_provider());
    let trust = files::trust(tls)?;
    let identity = files::identity(tls, trust.as_ref())?;
    let verifier = Verifier { trust, host, algorithms: provider.signature_verification_algorithms };
    let versions: Vec<_> =
        [tls.allows_1_3.then_some(&TLS13), tls.allows_1_2.then_some(&TLS12)].into_iter().flatten().collect();
    let builder = ClientConfig::builder_with_provider(provider).with_protocol_versions(&versions)?;
    let builder = builder.dangerous().with_custom_certificate_verifier(Arc::new(verifier));
    let mut config = match identity {
        Some(identity) => builder.with_client_cert_resolver(identity),
        None => builder.with_no_client_auth(),
    };
    config.enable_sni = tls.sends_sni;
    config.alpn_protocols = vec![PROTOCOL.to_vec()];
    Ok(config)
}

/// The channel binding `tls-server-end-point` of RFC 5929. It is undefined for signatures without a hash function.
fn certificate_hash(certificate: &CertificateDer<'_>) -> Option<Vec<u8>> {
    let signature = parse(certificate)?.signature_algorithm;
    let pss = signature.parameters.as_ref().and_then(|parameters| RsaSsaPssParams::try_from(parameters).ok());
    let is_pss = signature.algorithm.to_id_string() == "1.2.840.113549.1.1.10";
    let id = pss
        .filter(|_| is_pss)
        .map_or(signature.algorithm.to_id_string(), |pss| pss.hash_algorithm_oid().to_id_string());
    // Each line has the identifiers of RSA, of ECDSA and of the hash function itself. SHA-256 replaces SHA-1 and MD5.
    let algorithm = match id.as_str() {
        "1.2.840.113549.1.1.4" | "1.2.840.113549.1.1.5" | "1.2.840.10045.4.1" | "1.3.14.3.2.26" => &SHA256,
        "1.2.840.113549.1.1.14" | "1.2.840.10045.4.3.1" | "2.16.840.1.101.3.4.2.4" => &SHA224,
        "1.2.840.113549.1.1.11" | "1.2.840.10045.4.3.2" | "2.16.840.1.101.3.4.2.1" => &SHA256,
        "1.2.840.113549.1.1.12" | "1.2.840.10045.4.3.3" | "2.16.840.1.101.3.4.2.2" => &SHA384,
        "1.2.840.113549.1.1.13" | "1.2.840.10045.4.3.4" | "2.16.840.1.101.3.4.2.3" => &SHA512,
        _ => return None,
    };
    Some(digest(algorithm, certificate).as_ref().to_vec())
}

impl ServerCertVerifier for Verifier {
    fn verify_server_cert(
        &self,
        certificate: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        _: &ServerName<'_>,
        _: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, rustls::Error> {
        let Some(trust) = &self.trust else { return Ok(ServerCertVerified::assertion()) };
        let leaf = parse(certificate).ok_or(CertificateError::BadEncoding)?;
        let verified_by = chain::verify(&leaf, intermediates, trust, self.algorithms.all, now).map_err(|problem| {
            rustls::Error::General(format!("cannot verify the server's certificate with {}: {problem}", trust.source))
        })?;
        tracing::debug!(?verified_by, "verified the certificate chain of PostgreSQL");
        if let Some(host) = &self.host {
            names::check_host(&leaf, host).map_err(|error| rustls::Error::General(error.to_string()))?;
        }
        Ok(ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        leaf: &CertificateDer<'_>,
        dss: &DigitallySignedStruct,
    ) -> Verified {
        signature::verify_tls12(message, leaf, dss, &self.algorithms)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        leaf: &CertificateDer<'_>,
        dss: &DigitallySignedStruct,
    ) -> Verified {
        signature::verify_tls13(message, leaf, dss, &self.algorithms)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.algorithms.supported_schemes()
    }
}

#[cfg(test)]
mod tests;

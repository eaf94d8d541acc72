//! Certificates and private keys in PEM files. Errors say what to do, and never contain a file's content.

use std::io;
use std::path::Path;
use std::sync::Arc;

use aws_lc_rs::digest::{SHA256, digest};
use common_text::encoding;
use pem::{EncodeConfig, LineEnding, Pem};
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use rustls::sign::{CertifiedKey, SingleCertAndKey};
use x509_parser::parse_x509_certificate;
use x509_parser::x509::X509Version;

use crate::input::{BUNDLE_BYTES_MAX, read_bytes};

#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum PemError {
    #[error(
        "it is not PEM text: save a text file as UTF-8, or convert a binary one with `openssl x509 -inform der -in FILE` \
         (a key: `openssl pkey -inform der -in FILE`)"
    )]
    NotText,
    #[error("it holds no certificate; expected -----BEGIN CERTIFICATE-----")]
    NoCertificate,
    #[error("it holds no private key; expected an unencrypted PKCS#8, PKCS#1 or SEC1 key in PEM form")]
    NoKey,
    /// A block cannot be decoded.
    #[error("a PEM block is cut off or damaged: copy the file again, with its BEGIN and END lines")]
    Damaged,
    /// The key is encrypted.
    #[error("the key has a passphrase: write a copy without one with `openssl pkey -in FILE -out NEW_FILE`")]
    Passphrase,
    /// The key has a type or size that TLS cannot use.
    #[error("this type of key is not supported: use RSA with 2048 bits or more, ECDSA or Ed25519")]
    UnsupportedKey,
    /// The key is not that of the certificate.
    #[error("the key does not belong to the certificate: check that both files are from the same pair")]
    Mismatch,
}

/// Reads a PEM file, and converts it like [`text`].
///
/// # Errors
/// The file cannot be read, is larger than [`BUNDLE_BYTES_MAX`], or is not text.
pub fn read(path: &Path) -> io::Result<String> {
    text(&read_bytes(path, BUNDLE_BYTES_MAX)?).map_err(|error| io::Error::new(io::ErrorKind::InvalidData, error))
}

/// Decodes the content of a PEM file, and removes its indentation.
pub fn text(bytes: &[u8]) -> Result<String, PemError> {
    let text = encoding::decode(bytes).map_err(|_| PemError::NotText)?;
    Ok(text.lines().flat_map(|line| [line.trim(), "\n"]).collect())
}

/// Decodes all certificates.
///
/// # Errors
/// The text contains no certificate, or a damaged one.
pub fn certificates(pem: &str) -> Result<Vec<CertificateDer<'static>>, PemError> {
    let found: Result<Vec<_>, _> = CertificateDer::pem_slice_iter(pem.as_bytes()).collect();
    Some(found.map_err(|_| PemError::Damaged)?).filter(|found| !found.is_empty()).ok_or(PemError::NoCertificate)
}

/// Decodes the first block with this label.
pub fn block(text: &str, label: &str) -> Result<Vec<u8>, PemError> {
    let blocks = pem::parse_many(text).map_err(|_| PemError::Damaged)?;
    blocks.into_iter().find(|block| block.tag() == label).map(Pem::into_contents).ok_or(PemError::Damaged)
}

/// Encodes certificates that are given in DER.
pub fn encode(certificates: &[impl AsRef<[u8]>]) -> String {
    let config = EncodeConfig::new().set_line_ending(LineEnding::LF);
    certificates.iter().map(|der| pem::encode_config(&Pem::new("CERTIFICATE", der.as_ref()), config)).collect()
}

/// The hash of a certificate's public key as `sha256:HEX`, in the form that kubeadm prints. `None` if the DER is damaged.
pub fn public_key_hash(certificate: &[u8]) -> Option<String> {
    let hash = digest(&SHA256, parse_x509_certificate(certificate).ok()?.1.public_key().raw);
    Some(format!("sha256:{}", hex::encode(hash)))
}

/// The SHA-256 fingerprint of a certificate, in the form that `openssl x509 -fingerprint` prints.
pub fn fingerprint(certificate: &[u8]) -> String {
    Vec::from_iter(digest(&SHA256, certificate).as_ref().iter().map(|byte| format!("{byte:02X}"))).join(":")
}

/// Whether a certificate is X.509 version 1, as `openssl x509 -req` makes it without extensions.
pub fn is_version_1(certificate: &CertificateDer<'_>) -> bool {
    parse_x509_certificate(certificate).is_ok_and(|(_, parsed)| parsed.version() == X509Version::V1)
}

/// Combines a certificate chain with its private key. Unlike rustls itself, this accepts version 1 certificates, as Go does.
///
/// # Errors
/// The key is missing, damaged, encrypted or unsupported, or does not match the certificate.
pub fn identity(chain: Vec<CertificateDer<'static>>, key_pem: &str) -> Result<Arc<SingleCertAndKey>, PemError> {
    if key_pem.contains("ENCRYPTED PRIVATE KEY-----") || key_pem.contains("Proc-Type: 4,ENCRYPTED") {
        return Err(PemError::Passphrase);
    }
    let key = PrivateKeyDer::pem_slice_iter(key_pem.as_bytes()).next().ok_or(PemError::NoKey)?;
    let key = rustls::crypto::aws_lc_rs::sign::any_supported_type(&key.map_err(|_| PemError::Damaged)?);
    let key = key.map_err(|_| PemError::UnsupportedKey)?;
    let (_, leaf) =
        parse_x509_certificate(chain.first().ok_or(PemError::NoCertificate)?).map_err(|_| PemError::Damaged)?;
    if key.public_key().is_some_and(|public| public.as_ref() != leaf.public_key().raw) {
        return Err(PemError::Mismatch);
    }
    Ok(Arc::new(CertifiedKey::new(chain, key).into()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn indented_bundle_from_windows_is_read() {
        let block = "\u{feff}  -----BEGIN CERTIFICATE-----\r\n  AQID\r\n  -----END CERTIFICATE-----\r\n";
        let found = certificates(&text(block.repeat(2).as_bytes()).unwrap()).unwrap();
        assert_eq!(found, vec![CertificateDer::from(vec![1, 2, 3]); 2]);
    }

    #[test]
    fn encoded_blocks_have_lines_of_64_characters_and_no_gap() {
        let block = format!("-----BEGIN CERTIFICATE-----\n{}\nAA==\n-----END CERTIFICATE-----\n", "A".repeat(64));
        assert_eq!(encode(&[[0; 49]; 2]), block.repeat(2));
    }

    #[test]
    fn error_for_a_binary_file_names_the_conversion() {
        let error = text(b"\x30\x82\x03\x05").unwrap_err().to_string();
        assert!(error.contains("openssl x509 -inform der"), "{error}");
    }
}

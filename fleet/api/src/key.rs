//! The agent's key pair, and the encryption of tokens with HPKE (RFC 9180: X25519, HKDF-SHA256, AES-256-GCM).
//!
//! An encrypted token is the encapsulated key followed by the ciphertext. The cluster ID is the associated data.

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use etcd_sync_fleet_core::names;
use kube::ResourceExt;
use rustls::crypto::aws_lc_rs::hpke::DH_KEM_X25519_HKDF_SHA256_AES_256 as SUITE;
use rustls::crypto::hpke::{EncapsulatedSecret, Hpke, HpkePrivateKey, HpkePublicKey};

const KEY_BYTES: usize = 32;
const INFO: &[u8] = b"fleet.etcd-sync.io/token/v1";

/// A failed operation with a key.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum KeyError {
    /// The system has no source of randomness.
    #[error("cannot generate a key pair")]
    Generate,
    /// The key is malformed, or the halves of a pair do not match.
    #[error("the key is not a valid X25519 key")]
    Invalid,
    /// The token is damaged, or belongs to another key or cluster.
    #[error("the token was not encrypted to this cluster's key")]
    Decrypt,
}

/// The key that identifies an agent.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PublicKey(Vec<u8>);

/// An agent's public and private key.
pub struct KeyPair {
    public: PublicKey,
    private: HpkePrivateKey,
}

impl PublicKey {
    /// Reads the key from an object's annotation; `None` if it is absent or malformed.
    pub fn of(object: &impl ResourceExt) -> Option<PublicKey> {
        let bytes = STANDARD.decode(object.annotations().get(names::PUBLIC_KEY_ANNOTATION)?).ok()?;
        (bytes.len() == KEY_BYTES).then_some(PublicKey(bytes))
    }

    /// The name and the value of the annotation that [`PublicKey::of`] reads.
    pub fn annotation(&self) -> (String, String) {
        (names::PUBLIC_KEY_ANNOTATION.to_owned(), STANDARD.encode(&self.0))
    }

    /// The fingerprint that operators compare.
    pub fn fingerprint(&self) -> String {
        names::fingerprint(&self.0)
    }

    /// Encrypts a cluster's token.
    pub fn encrypt(&self, cluster_id: &str, token: &str) -> Result<Vec<u8>, KeyError> {
        let result = SUITE.seal(INFO, cluster_id.as_bytes(), token.as_bytes(), &HpkePublicKey(self.0.clone()));
        result.map(|(key, ciphertext)| [key.0, ciphertext].concat()).map_err(|_| KeyError::Invalid)
    }
}

impl KeyPair {
    /// Generates a random pair.
    pub fn generate() -> Result<KeyPair, KeyError> {
        let (public, private) = SUITE.generate_key_pair().map_err(|_| KeyError::Generate)?;
        Ok(KeyPair { public: PublicKey(public.0), private })
    }

    /// Loads a pair, and verifies that its halves belong together.
    pub fn from_bytes(public: &[u8], private: &[u8]) -> Result<KeyPair, KeyError> {
        let pair = KeyPair { public: PublicKey(public.to_vec()), private: private.to_vec().into() };
        pair.decrypt("", &pair.public.encrypt("", "")?).map_err(|_| KeyError::Invalid)?;
        Ok(pair)
    }

    /// The public and the private key, for storage.
    pub fn to_bytes(&self) -> (&[u8], &[u8]) {
        (&self.public.0, self.private.secret_bytes())
    }

    pub fn public(&self) -> &PublicKey {
        &self.public
    }

    /// Decrypts the result of [`PublicKey::encrypt`].
    pub fn decrypt(&self, cluster_id: &str, encrypted: &[u8]) -> Result<String, KeyError> {
        let (key, ciphertext) = encrypted.split_at_checked(KEY_BYTES).ok_or(KeyError::Decrypt)?;
        let key = EncapsulatedSecret(key.to_vec());
        let token = SUITE.open(&key, INFO, cluster_id.as_bytes(), ciphertext, &self.private);
        token.ok().and_then(|token| String::from_utf8(token).ok()).ok_or(KeyError::Decrypt)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn token_decryption_fails_with_wrong_key_wrong_cluster_or_truncated_input() {
        let own = KeyPair::generate().unwrap();
        let other = KeyPair::generate().unwrap();
        let encrypted = own.public().encrypt("a", "token").unwrap();
        assert_eq!(own.decrypt("a", &encrypted).as_deref(), Ok("token"));
        assert!(other.decrypt("a", &encrypted).is_err() && own.decrypt("b", &encrypted).is_err());
        assert!((0..encrypted.len()).all(|length| own.decrypt("a", &encrypted[..length]).is_err()));
    }

    #[test]
    fn loading_key_pair_rejects_mismatched_or_empty_keys() {
        let own = KeyPair::generate().unwrap();
        let other = KeyPair::generate().unwrap();
        let (public, private) = own.to_bytes();
        assert!(KeyPair::from_bytes(public, private).is_ok());
        for (public, private) in [(other.to_bytes().0, private), (public, &[]), (&[], private), (&[0; 32], private)] {
            assert_eq!(KeyPair::from_bytes(public, private).err(), Some(KeyError::Invalid));
        }
    }
}

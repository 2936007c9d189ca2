//! Encryption of secrets at rest with ChaCha20-Poly1305 (RFC 8439). The cluster's keys are stored in a file that only root can
//! read.

mod keys;
pub mod recovery;

pub use keys::Keys;

use base::env;
use model::{Error, Result};
use ring::{
    aead::{Aad, CHACHA20_POLY1305, LessSafeKey, NONCE_LEN, Nonce, UnboundKey},
    hmac,
};
use sha2::{Digest as _, Sha256};
use std::{fmt, sync::Arc};

/// The length of a key in bytes.
const KEY_LEN: usize = 32;

/// A key that encrypts secrets. Cheap to clone.
#[derive(Clone)]
pub struct SealKey {
    bytes: [u8; KEY_LEN],
    cipher: Arc<LessSafeKey>,
}

impl fmt::Debug for SealKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("SealKey")
    }
}

impl SealKey {
    pub fn random() -> Self {
        Self::from_bytes(env::random_bytes())
    }

    fn from_bytes(bytes: [u8; KEY_LEN]) -> Self {
        let Ok(key) = UnboundKey::new(&CHACHA20_POLY1305, &bytes) else {
            unreachable!("a key of this cipher has {KEY_LEN} bytes")
        };
        Self { bytes, cipher: Arc::new(LessSafeKey::new(key)) }
    }

    /// Returns an id that identifies the key without revealing it.
    pub fn id(&self) -> String {
        hex::encode(&Sha256::new_with_prefix("roost-key-id").chain_update(self.bytes).finalize()[..8])
    }

    /// Derives the key of the worker whose TLS key has this fingerprint. The result does not reveal this key.
    fn for_worker(&self, fingerprint: &str) -> Self {
        let tag =
            hmac::sign(&hmac::Key::new(hmac::HMAC_SHA256, &self.bytes), format!("roost-worker-key {fingerprint}").as_bytes());
        let mut bytes = [0; KEY_LEN];
        bytes.copy_from_slice(tag.as_ref());
        Self::from_bytes(bytes)
    }

    /// Returns the key itself in hex. The result is secret.
    pub fn to_hex(&self) -> String {
        hex::encode(self.bytes)
    }

    /// Parses the output of [`Self::to_hex`].
    pub fn from_hex(text: &str) -> Result<Self> {
        let mut bytes = [0; KEY_LEN];
        let read = hex::decode_to_slice(text.trim(), &mut bytes);
        read.map(|()| Self::from_bytes(bytes)).map_err(|_| Error::failed("the key of secrets is damaged"))
    }

    /// Encrypts a value, and returns a random nonce, the ciphertext and the tag in hex. Among four billion values, the
    /// probability of a repeated nonce is about one in a billion.
    pub fn seal(&self, value: &[u8]) -> String {
        self.seal_with(env::random_bytes(), value)
    }

    fn seal_with(&self, nonce: [u8; NONCE_LEN], value: &[u8]) -> String {
        let mut text = value.to_vec();
        let sealed = self.cipher.seal_in_place_append_tag(Nonce::assume_unique_for_key(nonce), Aad::empty(), &mut text);
        assert!(sealed.is_ok(), "only a value of more than 256 GB cannot be sealed");
        hex::encode([&nonce[..], &text].concat())
    }

    /// Decrypts the output of [`Self::seal`]. Fails if it is damaged or was encrypted with another key.
    pub fn open(&self, sealed: &str) -> Result<Vec<u8>> {
        let bytes = hex::decode(sealed).map_err(|_| damaged())?;
        let (nonce, text) = bytes.split_first_chunk::<NONCE_LEN>().ok_or_else(damaged)?;
        let mut text = text.to_vec();
        let opened = self.cipher.open_in_place(Nonce::assume_unique_for_key(*nonce), Aad::empty(), &mut text);
        opened.map(|value| value.to_vec()).map_err(|_| damaged())
    }
}

fn damaged() -> Error {
    Error::failed("a secret cannot be read: it is damaged, or was encrypted with another key").hint("see: roost secret key show")
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::{fs, os::unix::fs::PermissionsExt as _};

    #[test]
    fn a_sealed_value_opens_only_intact_and_with_its_key() {
        let key = SealKey::random();
        for value in [&b""[..], b"hunter2", &[7; 100_000]] {
            let sealed = key.seal(value);
            assert_ne!(sealed, key.seal(value), "two are never alike");
            assert_eq!(key.open(&sealed).unwrap(), value);
            assert!(SealKey::random().open(&sealed).is_err());
            assert!(key.open(&sealed[2..]).is_err() && key.open(&sealed[..sealed.len() - 2]).is_err());
        }
        assert!(key.open("").is_err() && key.open("zz").is_err());
    }

    #[test]
    fn a_key_round_trips_through_a_private_file() {
        let folder = tempfile::tempdir().unwrap();
        let file = folder.path().join("key");
        assert!(Keys::load(&file).unwrap().ids().is_empty());
        let key = SealKey::random();
        Keys::empty(&file).add(&key.to_hex()).unwrap();
        assert_eq!(fs::metadata(&file).unwrap().permissions().mode() & 0o777, 0o600);
        assert_eq!(Keys::load(&file).unwrap().open(&key.seal(b"a")).unwrap(), b"a");
        fs::write(&file, "abc").unwrap();
        assert!(Keys::load(&file).is_err());
        assert_eq!(format!("{key:?}"), "SealKey");
    }
}

//! Keys wrapped for a passphrase.
//!
//! Argon2id turns the passphrase into an X25519 private key, and only the public key is stored. So a rotation can wrap its new key without
//! the passphrase, and an old key does not help to unwrap a new one. The wrapping follows age's X25519 recipients: an ephemeral key
//! agreement, HKDF-SHA-256 over both public keys, ChaCha20-Poly1305.

use super::{KEY_LEN, SealKey};
use argon2::{Algorithm, Argon2, Params, Version};
use base::env;
use model::{Error, Result, cluster::keyring::Recovery, primitives::text::BOM};
use ring::hkdf::{HKDF_SHA256, Salt};
use x25519_dalek::{PublicKey, StaticSecret};

/// The Argon2 cost: memory in KiB, passes and lanes. This is the second recommendation of RFC 9106, section 4, and is part of the
/// stored format.
const COST: (u32, u32, u32) = (64 * 1024, 3, 4);

/// The passphrase without what an editor adds invisibly: a byte order mark, and white space at the end.
pub fn canonical(passphrase: &str) -> &str {
    passphrase.trim_start_matches(BOM).trim_end()
}

/// Returns the spellings with which a passphrase may have been set, most likely first.
///
/// A cluster's passphrase may have been set with a byte order mark or trailing spaces. Reading the original file reproduces that
/// spelling exactly. For a typed passphrase, up to two trailing spaces are tried.
fn stored_forms(passphrase: &str) -> Vec<String> {
    let (clean, mut forms) = (canonical(passphrase), Vec::new());
    let endings = [&passphrase.trim_start_matches(BOM)[clean.len()..], "", " ", "  "];
    let variants = endings.iter().flat_map(|ending| [format!("{clean}{ending}"), format!("{BOM}{clean}{ending}")]);
    for form in [clean.to_owned(), passphrase.to_owned()].into_iter().chain(variants) {
        if !forms.contains(&form) {
            forms.push(form);
        }
    }
    forms
}

/// Derives from the passphrase and a new salt the public key that the cluster's keys are encrypted to. Blocks for a fraction of a
/// second.
pub fn recipient(passphrase: &str) -> Result<Recovery> {
    let salt = hex::encode(env::random_bytes::<16>());
    Ok(Recovery { recipient: public_key_hex(&derive_private_key(canonical(passphrase), &salt)?), salt, ..Recovery::default() })
}

/// Wraps these keys for the passphrase of an existing recovery record.
pub fn wrap(recovery: &Recovery, keys: &str) -> Result<Recovery> {
    let once = StaticSecret::from(env::random_bytes::<KEY_LEN>());
    let mut fresh = Recovery { sender: public_key_hex(&once), ..recovery.clone() };
    fresh.wrapped = derive_wrapping_key(&once, &fresh.recipient, &fresh)?.seal(keys.as_bytes());
    Ok(fresh)
}

/// Unwraps the keys with the passphrase. Blocks for a fraction of a second for each form of the passphrase that it tries.
pub fn unwrap(recovery: &Recovery, passphrase: &str) -> Result<String> {
    let mut candidates = stored_forms(passphrase).into_iter().map(|form| derive_private_key(&form, &recovery.salt));
    let own = candidates.find(|key| !key.as_ref().is_ok_and(|key| public_key_hex(key) != recovery.recipient));
    let own = own.ok_or_else(|| Error::not_allowed("this is not the recovery passphrase of the cluster"))??;
    let keys = derive_wrapping_key(&own, &recovery.sender, recovery)?.open(&recovery.wrapped).map_err(damaged)?;
    String::from_utf8(keys).map_err(damaged)
}

fn derive_private_key(passphrase: &str, salt: &str) -> Result<StaticSecret> {
    let failed = |error: argon2::Error| Error::failed(format!("cannot derive a key from the passphrase: {error}"));
    let argon = Argon2::new(Algorithm::Argon2id, Version::V0x13, Params::new(COST.0, COST.1, COST.2, None).map_err(failed)?);
    let mut key = [0; KEY_LEN];
    argon.hash_password_into(passphrase.as_bytes(), salt.as_bytes(), &mut key).map_err(failed)?;
    Ok(key.into())
}

fn public_key_hex(private: &StaticSecret) -> String {
    hex::encode(PublicKey::from(private))
}

fn derive_wrapping_key(own: &StaticSecret, other: &str, both: &Recovery) -> Result<SealKey> {
    let (mut peer, mut key) = ([0; KEY_LEN], [0; KEY_LEN]);
    hex::decode_to_slice(other, &mut peer).map_err(damaged)?;
    let shared = own.diffie_hellman(&peer.into());
    if !shared.was_contributory() {
        return Err(damaged(()));
    }
    let extracted = Salt::new(HKDF_SHA256, format!("{}{}", both.sender, both.recipient).as_bytes()).extract(shared.as_bytes());
    extracted.expand(&[b"roost-recovery-1"], HKDF_SHA256).and_then(|expanded| expanded.fill(&mut key)).map_err(damaged)?;
    Ok(SealKey::from_bytes(key))
}

fn damaged<E>(_: E) -> Error {
    Error::failed("the recovery record in the store is damaged")
}

#[cfg(test)]
mod tests {
    use super::*;

    const CLEAN: &str = "correct horse battery";

    #[test]
    fn a_passphrase_that_was_stored_with_invisible_characters_still_opens_the_keys() {
        let salt = "00".repeat(16);
        for (stored, given) in [
            (format!("{BOM}{CLEAN}"), CLEAN.to_owned()),
            (format!("{CLEAN} "), CLEAN.to_owned()),
            (format!("{BOM}{CLEAN} \t  "), format!("{BOM}{CLEAN} \t  ")),
        ] {
            let recipient = public_key_hex(&derive_private_key(&stored, &salt).unwrap());
            let recovery = wrap(&Recovery { recipient, salt: salt.clone(), ..Recovery::default() }, "keys").unwrap();
            assert_eq!(unwrap(&recovery, &given).unwrap(), "keys", "{stored:?}");
        }
    }

    #[test]
    fn a_new_passphrase_is_stored_without_invisible_characters() {
        let recovery = recipient(&format!("{BOM}{CLEAN} \t\r\n")).unwrap();
        assert_eq!(recovery.recipient, public_key_hex(&derive_private_key(CLEAN, &recovery.salt).unwrap()));
    }
}

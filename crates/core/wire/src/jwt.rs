//! JSON Web Tokens signed with ES256. Only tokens of this key are ever verified, so their header is compared and never parsed.

use base64::{Engine as _, engine::general_purpose::URL_SAFE_NO_PAD as BASE64};
use model::{Error, Result};
use ring::{
    rand::SystemRandom,
    signature::{ECDSA_P256_SHA256_FIXED, ECDSA_P256_SHA256_FIXED_SIGNING, EcdsaKeyPair, KeyPair as _, UnparsedPublicKey},
};
use serde::{Serialize, de::DeserializeOwned};
use sha2::{Digest as _, Sha256};
use std::collections::BTreeMap;

/// The length of a coordinate on the curve P-256, in bytes.
const COORDINATE_BYTES: usize = 32;

/// A private key that signs tokens.
pub struct SigningKey {
    pair: EcdsaKeyPair,
    /// The encoded header of every token.
    header: String,
    /// The public key as a JSON Web Key.
    pub public: BTreeMap<String, String>,
}

/// Whether a credential has the form of a JWT, whose header starts with `{"`.
pub fn is_jwt(text: &str) -> bool {
    text.starts_with("eyJ") && text.contains('.')
}

fn failed(error: impl std::fmt::Display) -> Error {
    Error::failed(format!("cannot use the key that signs identities: {error}"))
}

impl SigningKey {
    /// Returns a new private key in PKCS #8 form.
    pub fn generate() -> Result<Vec<u8>> {
        let document = EcdsaKeyPair::generate_pkcs8(&ECDSA_P256_SHA256_FIXED_SIGNING, &SystemRandom::new()).map_err(failed)?;
        Ok(document.as_ref().to_vec())
    }

    pub fn from_pkcs8(der: &[u8]) -> Result<Self> {
        let pair = EcdsaKeyPair::from_pkcs8(&ECDSA_P256_SHA256_FIXED_SIGNING, der, &SystemRandom::new()).map_err(failed)?;
        // The first byte marks the point as uncompressed.
        let (x, y) = pair.public_key().as_ref()[1..].split_at(COORDINATE_BYTES);
        let (x, y) = (BASE64.encode(x), BASE64.encode(y));
        let id = BASE64.encode(Sha256::digest(format!(r#"{{"crv":"P-256","kty":"EC","x":"{x}","y":"{y}"}}"#)));
        let header = BASE64.encode(format!(r#"{{"alg":"ES256","kid":"{id}","typ":"JWT"}}"#));
        let fields = [("kty", "EC"), ("crv", "P-256"), ("alg", "ES256"), ("use", "sig"), ("kid", &*id), ("x", &*x), ("y", &*y)];
        Ok(Self { pair, header, public: fields.map(|(name, value)| (name.to_owned(), value.to_owned())).into() })
    }

    pub fn sign(&self, claims: &impl Serialize) -> Result<String> {
        let signed = format!("{}.{}", self.header, BASE64.encode(serde_json::to_vec(claims).map_err(failed)?));
        let signature = self.pair.sign(&SystemRandom::new(), signed.as_bytes()).map_err(failed)?;
        Ok(format!("{signed}.{}", BASE64.encode(signature)))
    }

    /// Returns the claims of a token that this key has signed. The caller checks their expiry and audience.
    pub fn verify<T: DeserializeOwned>(&self, token: &str) -> Option<T> {
        let (signed, signature) = token.rsplit_once('.')?;
        let claims = signed.strip_prefix(self.header.as_str())?.strip_prefix('.')?;
        let public = UnparsedPublicKey::new(&ECDSA_P256_SHA256_FIXED, self.pair.public_key());
        public.verify(signed.as_bytes(), &BASE64.decode(signature).ok()?).ok()?;
        serde_json::from_slice(&BASE64.decode(claims).ok()?).ok()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_an_unchanged_token_of_the_same_key_is_verified() {
        let key = || SigningKey::from_pkcs8(&SigningKey::generate().unwrap()).unwrap();
        let own = key();
        let token = own.sign(&1).unwrap();
        assert!(is_jwt(&token) && own.verify::<u8>(&token) == Some(1));
        for wrong in [key().sign(&1).unwrap(), token.replace(".MQ.", ".Mg."), format!("{}.MQ.", own.header), String::new()] {
            assert_eq!(own.verify::<u8>(&wrong), None, "{wrong}");
        }
    }
}

//! Sends one message to a webhook, signed according to Standard Webhooks 1.0. Errors never contain the URL or the response body.

use crate::{
    delivery::{Failure, HttpTarget},
    encryption::Keys,
};
use base64::{Engine as _, engine::general_purpose::STANDARD};
use model::{Error, Result, resource::Secret};
use ring::hmac;

/// A webhook with its URL and key decrypted.
pub struct Receiver {
    target: HttpTarget,
    key: hmac::Key,
}

impl Receiver {
    /// Decrypts and validates the webhook's URL and signing key.
    pub fn open(target: &Secret, secret: &Secret, keys: &Keys) -> Result<Self> {
        let open = |secret: &Secret| keys.open(secret.sealed.as_deref().unwrap_or_default());
        let target = HttpTarget::new(&String::from_utf8_lossy(&open(target)?))?;
        let key = STANDARD.decode(open(secret)?).ok().filter(|key| (24..=64).contains(&key.len()));
        let key = key.ok_or_else(|| Error::usage("a signing secret is whsec_ and 24 to 64 bytes in Base64"))?;
        Ok(Self { target, key: hmac::Key::new(hmac::HMAC_SHA256, &key) })
    }

    fn signature(&self, id: &str, seconds: u64, body: &str) -> String {
        format!("v1,{}", STANDARD.encode(hmac::sign(&self.key, format!("{id}.{seconds}.{body}").as_bytes())))
    }

    /// Makes one delivery attempt.
    pub async fn send(&self, id: &str, body: String) -> Result<(), Failure> {
        let seconds = base::env::now_millis() / 1000;
        let (timestamp, signature) = (seconds.to_string(), self.signature(id, seconds, &body));
        let headers = [
            ("content-type", "application/json"),
            ("webhook-id", id),
            ("webhook-timestamp", &timestamp),
            ("webhook-signature", &signature),
        ];
        self.target.post(&headers, body).await
    }
}

//! The format of a bundle: a config or secret whose content is a JSON object of keys and their values in Base64.

use base64::{Engine as _, engine::general_purpose::STANDARD};
use std::collections::BTreeMap;

/// The keys of a bundle and their values.
pub type Entries = BTreeMap<String, Vec<u8>>;

/// The maximum size of an encoded bundle, in bytes. It holds 1 MiB of values and 170 KiB of keys and punctuation.
pub const BYTES_MAX: usize = 3 << 19;
/// The maximum length of a key, which must fit into a file name.
const KEY_MAX: usize = 253;

/// Whether the text can be a key. Every key is a valid name for a file and for an environment variable.
pub fn is_key(text: &str) -> bool {
    let is_letter = |byte: u8| byte.is_ascii_alphanumeric() || b"._-".contains(&byte);
    (1..=KEY_MAX).contains(&text.len()) && text.bytes().all(is_letter) && text != "." && !text.starts_with("..")
}

/// Returns the text of a config with these entries. Equal entries give equal text.
pub fn encode(entries: &Entries) -> String {
    entries.iter().map(|(key, value)| (key.as_str(), STANDARD.encode(value))).collect::<serde_json::Value>().to_string()
}

/// Returns the `value` of a secret with these entries, which is the Base64 of [`encode`].
pub fn encode_secret(entries: &Entries) -> String {
    STANDARD.encode(encode(entries))
}

/// Reverses [`encode`], or returns `None` if the content is not a bundle. A parser's error could quote a secret.
pub fn decode(content: &[u8]) -> Option<Entries> {
    if content.len() > BYTES_MAX {
        return None;
    }
    let encoded: BTreeMap<String, String> = serde_json::from_slice(content).ok()?;
    encoded.into_iter().map(|(key, value)| is_key(&key).then_some(key).zip(STANDARD.decode(value).ok())).collect()
}

/// Reverses [`encode_secret`].
pub fn decode_secret(value: &[u8]) -> Option<Entries> {
    decode(&STANDARD.decode(value).ok()?)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_objects_of_keys_and_base64_are_bundles() {
        let entries = Entries::from([("a.conf".to_owned(), vec![0, 255]), ("b".to_owned(), Vec::new())]);
        assert_eq!(encode(&entries), r#"{"a.conf":"AP8=","b":""}"#);
        assert_eq!(decode_secret(encode_secret(&entries).as_bytes()), Some(entries));
        for bad in ["", "[]", r#"{"a":1}"#, r#"{"a":"?"}"#, r#"{"a/b":""}"#, r#"{"..data":""}"#, r#"{".":""}"#, r#"{"":""}"#] {
            assert_eq!(decode(bad.as_bytes()), None, "{bad}");
        }
    }
}

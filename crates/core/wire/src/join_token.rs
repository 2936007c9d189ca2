//! Join tokens: the string that a user copies from a manager to a new server.
//!
//! A token is `roost-1-` followed by these fields in base32: the address family (4 or 6), the address, the port, the length and
//! bytes of the CA's fingerprint, the secret, and a checksum. The checksum is the first four bytes of the SHA-256 of the other
//! fields. It distinguishes a damaged token from a rejected one.
//!
//! A token with further addresses or for a manager has these fields in front: the byte 1, a byte of flags, and the family, address
//! and port of each further manager, ended by the byte 0.

use base::env;
use model::{Error, Result};
use sha2::{Digest as _, Sha256};
use std::{
    fmt,
    net::{IpAddr, SocketAddr},
    str::FromStr,
};

const PREFIX: &str = "roost-1-";
/// The first byte of a token that has flags and further addresses. It is not an address family.
const EXTENDED: u8 = 1;
const END_OF_ADDRESSES: u8 = 0;
const MANAGER_FLAG: u8 = 1;
const CHECKSUM_LEN: usize = 4;
const FINGERPRINT_LEN: usize = 32;
/// The maximum length of a token's text. A real one has 130 to 350 characters.
const TEXT_MAX: usize = 1024;
/// The base32 alphabet of RFC 4648, section 6, in lower case. No two characters look alike, and a terminal selects the encoded
/// text as one word.
const ALPHABET: &[u8; 32] = b"abcdefghijklmnopqrstuvwxyz234567";

/// A join token: the manager's address, the CA to trust, and the secret that authorises the join.
#[derive(Clone, PartialEq, Eq)]
pub struct JoinToken {
    /// The address of the manager's API.
    pub address: SocketAddr,
    /// SHA-256 of the authority's certificate, hex: [`crate::identity::Authority::fingerprint`].
    pub authority: String,
    /// The secret that authorises the join. The manager stores only its hash.
    pub secret: String,
    /// The addresses of the other managers.
    pub others: Vec<SocketAddr>,
    /// Whether the server is to become a manager once it has joined. This grants nothing, as every server is an administrator.
    pub manager: bool,
}

/// Generates a token secret: 160 random bits in base32.
pub fn secret() -> String {
    encode(&env::random_bytes::<20>())
}

impl fmt::Debug for JoinToken {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("JoinToken").field("address", &self.address).field("authority", &self.authority).finish_non_exhaustive()
    }
}

impl fmt::Display for JoinToken {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut bytes = Vec::new();
        if self.manager || !self.others.is_empty() {
            bytes.extend([EXTENDED, if self.manager { MANAGER_FLAG } else { 0 }]);
            self.others.iter().for_each(|other| write_address(&mut bytes, *other));
            bytes.push(END_OF_ADDRESSES);
        }
        write_address(&mut bytes, self.address);
        let fingerprint = hex::decode(&self.authority).unwrap_or_default();
        bytes.push(u8::try_from(fingerprint.len()).unwrap_or(0));
        bytes.extend(fingerprint);
        bytes.extend(self.secret.as_bytes());
        bytes.extend(checksum(&bytes));
        write!(f, "{PREFIX}{}", encode(&bytes))
    }
}

impl FromStr for JoinToken {
    type Err = Error;

    fn from_str(text: &str) -> Result<Self> {
        let text = text.trim();
        let word = text.strip_prefix(PREFIX).ok_or_else(|| {
            Error::usage(format!("that is not a join token: one begins with {PREFIX}, as `roost token create` prints it"))
        })?;
        let damaged = || Error::usage("the join token is damaged: copy the whole word that `roost token create` printed");
        let bytes = Some(word).filter(|word| word.len() <= TEXT_MAX).and_then(decode).ok_or_else(damaged)?;
        let (payload, sum) = bytes.split_last_chunk::<CHECKSUM_LEN>().ok_or_else(damaged)?;
        if checksum(payload) != *sum {
            return Err(damaged());
        }
        parse(payload).ok_or_else(damaged)
    }
}

fn write_address(bytes: &mut Vec<u8>, address: SocketAddr) {
    match address.ip() {
        IpAddr::V4(ip) => {
            bytes.push(4);
            bytes.extend(ip.octets());
        }
        IpAddr::V6(ip) => {
            bytes.push(6);
            bytes.extend(ip.octets());
        }
    }
    bytes.extend(address.port().to_be_bytes());
}

/// Reads an address, and advances `bytes` past it.
fn take_address(bytes: &mut &[u8]) -> Option<SocketAddr> {
    let (family, rest) = bytes.split_first()?;
    let (ip, rest) = match family {
        4 => rest.split_first_chunk::<4>().map(|(ip, rest)| (IpAddr::from(*ip), rest))?,
        6 => rest.split_first_chunk::<16>().map(|(ip, rest)| (IpAddr::from(*ip), rest))?,
        _ => return None,
    };
    let (port, rest) = rest.split_first_chunk::<2>()?;
    *bytes = rest;
    Some(SocketAddr::new(ip, u16::from_be_bytes(*port)))
}

fn parse(mut payload: &[u8]) -> Option<JoinToken> {
    let (mut others, mut manager) = (Vec::new(), false);
    if let [EXTENDED, flags, rest @ ..] = payload {
        (manager, payload) = (flags & MANAGER_FLAG != 0, rest);
        others.extend(std::iter::from_fn(|| take_address(&mut payload)));
        payload = payload.strip_prefix(&[END_OF_ADDRESSES])?;
    }
    let address = take_address(&mut payload)?;
    let (length, rest) = payload.split_first()?;
    let (fingerprint, secret) =
        rest.split_first_chunk::<FINGERPRINT_LEN>().filter(|_| usize::from(*length) == FINGERPRINT_LEN)?;
    let secret = String::from_utf8(secret.to_vec()).ok().filter(|secret| !secret.is_empty())?;
    Some(JoinToken { address, authority: hex::encode(fingerprint), secret, others, manager })
}

fn checksum(bytes: &[u8]) -> [u8; CHECKSUM_LEN] {
    let digest = Sha256::digest(bytes);
    std::array::from_fn(|i| digest[i])
}

fn encode(bytes: &[u8]) -> String {
    let mut text = String::with_capacity(bytes.len().div_ceil(5) * 8);
    for chunk in bytes.chunks(5) {
        let bits = chunk.iter().fold(0u64, |bits, byte| bits << 8 | u64::from(*byte)) << (8 * (5 - chunk.len()));
        let signs = (chunk.len() * 8).div_ceil(5);
        text.extend((0..signs).map(|i| char::from(ALPHABET[(bits >> (35 - 5 * i) & 31) as usize])));
    }
    text
}

fn decode(text: &str) -> Option<Vec<u8>> {
    let mut bytes = Vec::with_capacity(text.len() * 5 / 8);
    for chunk in text.as_bytes().chunks(8) {
        let mut bits = 0u64;
        for sign in chunk {
            bits = bits << 5 | ALPHABET.iter().position(|known| *known == sign.to_ascii_lowercase())? as u64;
        }
        let whole = chunk.len() * 5 / 8;
        bits <<= 40 - 5 * chunk.len();
        bytes.extend((0..whole).map(|i| (bits >> (32 - 8 * i)) as u8));
    }
    Some(bytes)
}

#[cfg(test)]
mod tests {
    use super::*;
    use model::Kind;
    use proptest::prelude::*;

    fn token() -> JoinToken {
        JoinToken {
            address: ([10, 0, 0, 1], 7443).into(),
            authority: "ab".repeat(32),
            secret: secret(),
            others: Vec::new(),
            manager: false,
        }
    }

    #[test]
    fn is_one_word() {
        let text = token().to_string();
        assert!(text.starts_with("roost-1-") && text.len() < 140, "{text}");
        assert!(text.bytes().all(|b| b.is_ascii_lowercase() || b.is_ascii_digit() || b == b'-'), "{text}");
        assert_eq!(secret().len(), 32);
        assert_ne!(secret(), secret());
        assert!(!format!("{:?}", token()).contains(&token().secret));
    }

    #[test]
    fn a_token_with_one_address_has_the_released_format() {
        let bytes = decode(token().to_string().strip_prefix(PREFIX).unwrap()).unwrap();
        assert_eq!(bytes[..9], [4, 10, 0, 0, 1, 0x1d, 0x13, 32, 0xab]);
        assert_eq!(bytes.len(), 8 + FINGERPRINT_LEN + 32 + CHECKSUM_LEN);
    }

    #[test]
    fn base32_as_in_the_standard() {
        // The test vectors are from RFC 4648, section 10.
        for (plain, text) in
            [("", ""), ("f", "my"), ("fo", "mzxq"), ("foo", "mzxw6"), ("foob", "mzxw6yq"), ("foobar", "mzxw6ytboi")]
        {
            assert_eq!(encode(plain.as_bytes()), text);
            assert_eq!(decode(text).unwrap(), plain.as_bytes());
        }
    }

    #[test]
    fn wrong_text_is_refused_in_one_sentence() {
        let other = "roost-2-aaaa".parse::<JoinToken>().unwrap_err();
        assert_eq!(other.kind, Kind::Usage);
        assert_eq!(other.message, "that is not a join token: one begins with roost-1-, as `roost token create` prints it");
        let damaged = "the join token is damaged: copy the whole word that `roost token create` printed";
        let long = format!("roost-1-{}", "a".repeat(5000));
        for text in ["roost-1-", "roost-1-a", "roost-1-!!", "roost-1-é", &long] {
            let error = text.parse::<JoinToken>().unwrap_err();
            assert_eq!((error.kind, error.message.as_str()), (Kind::Usage, damaged));
        }
        let bad = JoinToken { authority: "short".to_owned(), ..token() };
        assert_eq!(bad.to_string().parse::<JoinToken>().unwrap_err().message, damaged);
    }

    proptest! {
        #[test]
        fn tokens_round_trip(ip: IpAddr, port: u16, authority: [u8; 32], secret in ".{1,100}") {
            let token = JoinToken { address: SocketAddr::new(ip, port), authority: hex::encode(authority), secret, ..token() };
            prop_assert_eq!(token.to_string().parse::<JoinToken>().unwrap(), token.clone());
            prop_assert_eq!(format!(" {token}\n").parse::<JoinToken>().unwrap(), token);
        }

        #[test]
        fn other_managers_and_the_role_round_trip(ips in prop::collection::vec(any::<IpAddr>(), 0..7), manager: bool) {
            let token = JoinToken { others: ips.into_iter().map(|ip| SocketAddr::new(ip, 7443)).collect(), manager, ..token() };
            prop_assert_eq!(token.to_string().parse::<JoinToken>().unwrap(), token);
        }

        #[test]
        fn a_wrong_or_missing_character_is_detected(at in 8usize..100, sign in 1usize..32) {
            let mut text = token().to_string().into_bytes();
            let old = ALPHABET.iter().position(|known| *known == text[at]).unwrap();
            let cut = String::from_utf8(text[..at].to_vec()).unwrap();
            text[at] = ALPHABET[(old + sign) % 32];
            prop_assert!(String::from_utf8(text).unwrap().parse::<JoinToken>().is_err());
            prop_assert!(cut.parse::<JoinToken>().is_err());
        }

        #[test]
        fn nothing_panics(text in "(roost-1-)?.{0,200}") {
            let _ = text.parse::<JoinToken>();
        }
    }
}

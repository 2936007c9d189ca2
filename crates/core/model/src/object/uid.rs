//! The unique ids of objects, in the text form of a UUID (RFC 9562).

use crate::Error;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use std::{fmt, str::FromStr};

/// The parameters of the 128-bit FNV-1a hash.
const FNV_OFFSET: u128 = 0x6c62_272e_07bb_0142_62b8_2175_6295_c58d;
const FNV_PRIME: u128 = 0x0000_0000_0100_0000_0000_0000_0000_013b;

/// The identity of one object for its whole life, such as `0b9f5c1e-7a34-4c6d-9e21-5d0c8a7f3b42`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize, JsonSchema)]
#[serde(try_from = "String", into = "String")]
pub struct Uid(u128);

impl Uid {
    /// Returns a version 4 UUID made of these random bytes.
    pub const fn random(bytes: [u8; 16]) -> Self {
        Self::with_version(u128::from_be_bytes(bytes), 4)
    }

    /// Returns a version 8 UUID that depends only on this one and the arguments. Lists compute one for each instance, so the hash
    /// is a cheap one and not a cryptographic one.
    #[must_use]
    pub fn derive(self, name: &str, incarnation: u64) -> Self {
        let input = name.bytes().chain(incarnation.to_be_bytes()).chain(self.0.to_be_bytes());
        Self::with_version(input.fold(FNV_OFFSET, |hash, byte| (hash ^ u128::from(byte)).wrapping_mul(FNV_PRIME)), 8)
    }

    const fn with_version(bits: u128, version: u128) -> Self {
        let cleared = bits & !(0xf << 76) & !(0b11 << 62);
        Self(cleared | (version << 76) | (0b10 << 62))
    }
}

impl fmt::Display for Uid {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let hex = format!("{:032x}", self.0);
        write!(f, "{}-{}-{}-{}-{}", &hex[..8], &hex[8..12], &hex[12..16], &hex[16..20], &hex[20..])
    }
}

impl FromStr for Uid {
    type Err = Error;

    fn from_str(text: &str) -> Result<Self, Error> {
        let parsed = u128::from_str_radix(&text.replace('-', ""), 16).ok().map(Self);
        parsed.filter(|uid| uid.to_string() == text).ok_or_else(|| Error::usage(format!("{text:?} is not a UID")))
    }
}

impl TryFrom<String> for Uid {
    type Error = Error;

    fn try_from(text: String) -> Result<Self, Error> {
        text.parse()
    }
}

impl From<Uid> for String {
    fn from(uid: Uid) -> Self {
        uid.to_string()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_uid_is_written_as_a_uuid_and_parses_again() {
        let uid = Uid::random([0xff; 16]);
        assert_eq!(uid.to_string(), "ffffffff-ffff-4fff-bfff-ffffffffffff");
        assert_eq!(Uid::random([0; 16]).to_string(), "00000000-0000-4000-8000-000000000000");
        assert_eq!(uid.to_string().parse(), Ok(uid));
        assert!("ffff".parse::<Uid>().is_err());
    }
}

//! The annotations with which a stack asks for secret values that its files do not contain.

use crate::{Error, Result};
use std::{fmt, str::FromStr};

/// The route that returns a generated value, for a secret that the client has to keep itself.
pub const PATH: &str = "/v1/secrets:generate";
/// On a secret, the [`Generator`] of its value. On a backup, any value makes the client provide the passphrase.
pub const GENERATE: &str = "roost/generate";
/// On a database, `USER:SECRET` gives that user the value of that secret as its password.
pub const PASSWORD_FROM: &str = "roost/password-from";
/// The allowed lengths of a generated value.
const LENGTHS: std::ops::RangeInclusive<usize> = 1..=4_096;

/// The form of a generated secret, written `24`, `hex:32` or `base64:32`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Generator {
    /// This many letters and digits.
    Characters(usize),
    /// This many bytes in hexadecimal.
    Hex(usize),
    /// This many bytes in Base64.
    Base64(usize),
}

impl FromStr for Generator {
    type Err = Error;

    fn from_str(text: &str) -> Result<Self> {
        let (form, length) = text.split_once(':').unwrap_or(("", text));
        match (form, length.parse().ok().filter(|length| LENGTHS.contains(length))) {
            ("", Some(length)) => Ok(Self::Characters(length)),
            ("hex", Some(length)) => Ok(Self::Hex(length)),
            ("base64", Some(length)) => Ok(Self::Base64(length)),
            _ => Err(Error::usage(format!(
                "{GENERATE} must be a length of at most {}, as in 24, hex:32 or base64:32",
                LENGTHS.end()
            ))),
        }
    }
}

impl fmt::Display for Generator {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Characters(length) => write!(f, "{length}"),
            Self::Hex(length) => write!(f, "hex:{length}"),
            Self::Base64(length) => write!(f, "base64:{length}"),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_generator_is_read_as_it_is_written() {
        for text in ["24", "hex:32", "base64:4096"] {
            assert_eq!(text.parse::<Generator>().unwrap().to_string(), text);
        }
        for text in ["", "0", "4097", "hex", "octal:8", "hex:-1"] {
            assert!(text.parse::<Generator>().is_err(), "{text}");
        }
    }
}

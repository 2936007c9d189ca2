//! Backends: the addresses behind a route, each with its share of the connections.

use serde::{Deserialize, Serialize};
use std::{fmt, net::SocketAddrV4, num::NonZeroU16, str::FromStr};

/// One address behind a route. As text it is `10.0.1.2:80`, or `10.0.1.2:80 weight=3` when the weight is not 1.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(into = "String", try_from = "String")]
pub struct Backend {
    /// The address that connections are forwarded to.
    pub address: SocketAddrV4,
    /// The backend's share of new connections, relative to the other backends of the route.
    pub weight: NonZeroU16,
}

impl From<SocketAddrV4> for Backend {
    fn from(address: SocketAddrV4) -> Self {
        Self { address, weight: NonZeroU16::MIN }
    }
}

impl fmt::Display for Backend {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.weight.get() {
            1 => write!(f, "{}", self.address),
            weight => write!(f, "{} weight={weight}", self.address),
        }
    }
}

impl fmt::Debug for Backend {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

impl FromStr for Backend {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let (address, weight) = text.split_once(" weight=").unwrap_or((text, "1"));
        match (address.parse(), weight.parse()) {
            (Ok(address), Ok(weight)) => Ok(Self { address, weight }),
            _ => Err(format!("{text:?} is not a backend: write it as 10.0.1.2:80 or 10.0.1.2:80 weight=3")),
        }
    }
}

impl From<Backend> for String {
    fn from(backend: Backend) -> Self {
        backend.to_string()
    }
}

impl TryFrom<String> for Backend {
    type Error = String;

    fn try_from(text: String) -> Result<Self, String> {
        text.parse()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_backend_without_a_weight_is_written_as_older_ledgers_have_it() {
        let json = r#"["10.0.1.2:80","10.0.1.3:80 weight=3"]"#;
        let backends: Vec<Backend> = crate::json::from_str(json).unwrap();
        assert_eq!((backends[0].weight.get(), backends[1].weight.get()), (1, 3));
        assert_eq!(serde_json::to_string(&backends).unwrap(), json);
        assert!("10.0.1.2:80 weight=0".parse::<Backend>().is_err());
    }
}

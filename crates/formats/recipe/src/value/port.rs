//! Parses the ports of `EXPOSE`: `80`, `53/udp`, `8000-8010/tcp`.

use crate::{error::Problem, suggest};
use model::primitives::port::{Dialect, PortError};
use std::ops::RangeInclusive;

/// A range of ports with one protocol.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Ports {
    pub numbers: RangeInclusive<u16>,
    /// The protocol in lower case: `tcp`, `udp` or `sctp`.
    pub protocol: String,
}

impl Ports {
    /// Returns each port of the range in the form `80/tcp`.
    pub fn config_keys(&self) -> impl Iterator<Item = String> {
        self.numbers.clone().map(|port| format!("{port}/{}", self.protocol))
    }
}

/// Parses one argument of `EXPOSE`. As in Docker, a host part before a colon (`8080:80`) is ignored, because an image cannot
/// publish ports.
pub fn parse_ports(word: &str) -> Result<Ports, Problem> {
    match Dialect::Docker.mapping(word.rsplit(':').next().unwrap_or(word)) {
        Ok(ports) => Ok(Ports { numbers: ports.container, protocol: ports.protocol.to_owned() }),
        Err(PortError::Protocol(name)) => {
            let hint = suggest::hint(&name.to_ascii_lowercase(), "there are", &["tcp", "udp", "sctp"]);
            Err(Problem::UnknownValue { what: "EXPOSE", value: word.to_owned(), hint })
        }
        Err(_) => Err(Problem::Port { word: word.to_owned() }),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ports_are_parsed() {
        let ports = |word: &str| parse_ports(word).unwrap().config_keys().collect::<Vec<_>>().join(" ");
        assert_eq!(ports("80"), "80/tcp");
        assert_eq!(ports("53/UDP"), "53/udp");
        assert_eq!(ports("8000-8002/sctp"), "8000/sctp 8001/sctp 8002/sctp");
        assert_eq!(ports("8080:80"), "80/tcp");
        assert_eq!(ports("80/"), "80/tcp");
    }

    #[test]
    fn invalid_ports_are_rejected() {
        let says = |word: &str| parse_ports(word).unwrap_err().to_string();
        assert_eq!(
            says("70000"),
            "70000 is not a port: write a number from 1 to 65535, as in 80 or 53/udp, or a range, as in 8000-8010"
        );
        for bad in ["0", "-1", "a", "", "9-8", "80-", "+80", "1-70000"] {
            assert!(says(bad).contains("is not a port"), "{bad}");
        }
        assert_eq!(says("80/tpc"), "EXPOSE 80/tpc is unknown: did you mean tcp?");
    }
}

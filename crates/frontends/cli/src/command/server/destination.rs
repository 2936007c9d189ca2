//! The SSH address and options of a machine, and the server labels in which the cluster stores them.

use api::{Error, Result};
use clap::Args;
use std::{collections::BTreeMap, fmt, path::PathBuf, str::FromStr};

/// The label that holds a server's SSH address. The next two hold its port and its pinned host key.
const ADDRESS_LABEL: &str = "roost.ssh";
const PORT_LABEL: &str = "roost.ssh-port";
const HOST_KEY_LABEL: &str = "roost.ssh-host-key";
/// The length of a SHA-256 digest in base64 without padding.
const FINGERPRINT_LENGTH: usize = 43;

/// An SSH address, `[user@]host`. It may come from a label and end up in a `ProxyCommand`, so parsing rejects options and shell
/// syntax.
#[derive(Clone, Debug)]
pub struct Destination(String);

impl FromStr for Destination {
    type Err = Error;

    fn from_str(text: &str) -> Result<Self> {
        let plain = |part: &str| {
            !part.is_empty() && !part.starts_with('-') && part.chars().all(|c| c.is_ascii_alphanumeric() || "._-:".contains(c))
        };
        if text.split('@').all(plain) && text.matches(':').count() != 1 {
            return Ok(Self(text.to_owned()));
        }
        Err(Error::usage(format!("{text:?} is not an SSH address: write [user@]host, and give a port with -p")))
    }
}

impl fmt::Display for Destination {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

// This struct has no doc comment, because one would replace the help of the commands that flatten it.
#[derive(Args, Clone)]
pub struct SshArgs {
    /// Private key to log in with
    #[arg(short, long, value_name = "FILE")]
    pub identity: Option<PathBuf>,
    /// SSH port
    #[arg(short, long, value_parser = clap::value_parser!(u16).range(1..))]
    pub port: Option<u16>,
    /// Use this file instead of ~/.ssh/config
    #[arg(short = 'F', long, value_name = "FILE")]
    pub ssh_config: Option<PathBuf>,
    /// Accept only the host key with this fingerprint, regardless of known_hosts
    #[arg(long, value_name = "SHA256:…", value_parser = parse_fingerprint)]
    pub host_key: Option<String>,
    /// Read the password for sudo from standard input
    #[arg(long)]
    pub sudo_password_stdin: bool,
}

fn parse_fingerprint(text: &str) -> Result<String> {
    let digest = text.strip_prefix("SHA256:").unwrap_or_default();
    if digest.len() == FINGERPRINT_LENGTH && digest.chars().all(|c| c.is_ascii_alphanumeric() || "+/".contains(c)) {
        return Ok(text.to_owned());
    }
    Err(Error::usage(format!("{text:?} is not a fingerprint: write SHA256:… as ssh-keygen -l prints it")))
}

/// An SSH destination with its connection options.
pub struct SshLogin {
    pub destination: Destination,
    pub options: SshArgs,
}

impl SshLogin {
    /// Uses the explicit address if there is one, or else the address in a server's labels. Explicit options override the labels.
    /// Returns `None` if no address is known.
    pub fn find(explicit: Option<Destination>, mut options: SshArgs, labels: &BTreeMap<String, String>) -> Result<Option<Self>> {
        if let Some(destination) = explicit {
            return Ok(Some(Self { destination, options }));
        }
        let Some(address) = labels.get(ADDRESS_LABEL) else { return Ok(None) };
        options.port = options.port.or_else(|| labels.get(PORT_LABEL)?.parse().ok());
        if options.host_key.is_none() {
            options.host_key = labels.get(HOST_KEY_LABEL).map(|text| parse_fingerprint(text)).transpose()?;
        }
        Ok(Some(Self { destination: address.parse()?, options }))
    }

    /// Returns the server labels that store this login. A label with the value `None` must be removed.
    pub fn labels(&self) -> BTreeMap<String, Option<String>> {
        BTreeMap::from([
            (ADDRESS_LABEL.to_owned(), Some(self.destination.to_string())),
            (PORT_LABEL.to_owned(), self.options.port.map(|port| port.to_string())),
            (HOST_KEY_LABEL.to_owned(), self.options.host_key.clone()),
        ])
    }

    /// Whether a server with these labels was added at this address.
    pub fn matches_labels(&self, labels: &BTreeMap<String, String>) -> bool {
        labels.get(ADDRESS_LABEL) == Some(&self.destination.0)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_destination_is_never_an_option_or_shell_syntax() {
        for good in ["web-1", "me@10.0.0.1", "me@corp@host.example", "root@fd00::1"] {
            assert!(good.parse::<Destination>().is_ok(), "{good}");
        }
        for bad in ["", "-oProxyCommand", "me@-x", "me@", "a b", "`id`", "a;b", "host:22"] {
            assert!(bad.parse::<Destination>().is_err(), "{bad}");
        }
    }
}

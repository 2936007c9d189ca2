//! TLS for the connections to a database instance.

use crate::{
    Name,
    resource::{Secret, Tls},
};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use std::{collections::BTreeSet, net::IpAddr};

/// The maximum number of additional names in a certificate.
const NAMES_MAX: usize = 32;
/// The longest host name, in bytes (RFC 1035).
const HOST_MAX: usize = 253;

/// Whether clients use TLS.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
#[schemars(rename = "DbTlsMode")]
pub enum TlsMode {
    /// Roost gives the engine no certificate.
    #[default]
    Off,
    /// Clients choose whether they use TLS.
    On,
    /// Connections without TLS are refused.
    Required,
}

impl TlsMode {
    /// Returns the mode's name, as used on the command line and in JSON.
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Off => "off",
            Self::On => "on",
            Self::Required => "required",
        }
    }
}

/// The TLS configuration of an instance. The primary and the replica serve the same certificate.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct DbTls {
    /// Whether clients use TLS.
    #[serde(default)]
    pub mode: TlsMode,
    /// Host names and IP addresses to include in the issued certificate, in addition to the instance's own names.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub names: BTreeSet<String>,
    /// The user's certificate, which is served instead of the issued one. Roost does not renew it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub custom: Option<Tls>,
    /// Set in an update to issue a new certificate immediately. It is not stored.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub renew: bool,
    /// The instance's certificate authority. The manager maintains it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub authority: Option<Tls>,
    /// The certificate issued by the instance's authority. The manager maintains and renews it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub issued: Option<Tls>,
}

impl DbTls {
    /// The certificate that the engine serves.
    pub fn active_certificate(&self) -> Option<&Tls> {
        self.custom.as_ref().or(self.issued.as_ref()).filter(|_| self.mode != TlsMode::Off)
    }

    /// Whether the engine serves a certificate of the instance's own authority.
    pub fn uses_authority(&self) -> bool {
        self.mode != TlsMode::Off && self.custom.is_none()
    }

    /// All names that the issued certificate of an instance needs, with the main name first.
    pub fn hosts(&self, instance: &Name, domain: &str) -> Vec<String> {
        let instance = instance.local();
        let own = [format!("{instance}.{domain}"), instance.to_string()];
        let replica = [format!("{instance}-replica.{domain}"), format!("{instance}-replica")];
        own.into_iter().chain(replica).chain(self.names.iter().cloned()).collect()
    }

    pub(super) fn secrets(&mut self) -> impl Iterator<Item = (String, &mut Secret)> {
        let all =
            [("certificate", &mut self.custom), ("authority", &mut self.authority), ("issued certificate", &mut self.issued)];
        all.into_iter().filter_map(|(what, pair)| Some((format!("the key of the {what}"), &mut pair.as_mut()?.key)))
    }

    pub(super) fn validate(&self) -> Vec<String> {
        let wrong = self.names.iter().filter(|name| !is_host(name));
        let mut out: Vec<String> = wrong.map(|name| format!("{name:?} is not a host name or an IP address")).collect();
        if self.names.len() > NAMES_MAX {
            out.push(format!("a certificate has at most {NAMES_MAX} additional names"));
        }
        if self.renew && !self.uses_authority() {
            out.push("a certificate is issued only while TLS is on and the instance has no certificate of yours".to_owned());
        }
        out
    }
}

fn is_host(name: &str) -> bool {
    let is_label = |label: &str| Name::parse("host", label).is_ok();
    let ends_in_word = name.rsplit('.').next().is_some_and(|last| !last.bytes().all(|b| b.is_ascii_digit()));
    name.parse::<IpAddr>().is_ok() || name.len() <= HOST_MAX && ends_in_word && name.split('.').all(is_label)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn additional_names_are_hosts_or_addresses() {
        for name in ["db.example.org", "localhost", "192.0.2.7", "2001:db8::1"] {
            assert!(is_host(name), "{name}");
        }
        for name in ["", "a..b", "a b", "192.0.2.300", "10.0.0.0/8", "db:5432"] {
            assert!(!is_host(name), "{name}");
        }
    }
}

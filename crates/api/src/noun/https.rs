//! Certificates of sites and load balancers: brought along, or issued by a CA that speaks ACME (RFC 8555).

use super::Secret;
use crate::{Name, Timestamp, validate};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use std::sync::Arc;

/// The directory of Let's Encrypt.
pub const LETS_ENCRYPT: &str = "https://acme-v02.api.letsencrypt.org/directory";

/// A certificate with its key.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct Tls {
    /// The certificate and its intermediates, PEM.
    pub certificate: Arc<str>,
    /// The key, PEM. Left out in a change, it stays as it was.
    pub key: Secret,
}

/// How a certificate is ordered and renewed.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct Acme {
    /// The contact of the account.
    pub email: String,
    /// The directory of the CA.
    pub url: String,
    /// The root that the directory's own HTTPS is verified with, PEM. Default: the roots of the manager's machine.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub ca: Option<Arc<str>>,
    /// Prove the name by DNS-01 instead of HTTP-01.
    #[serde(default)]
    pub dns: bool,
    /// A greater number repeats a failed order at once.
    #[serde(default)]
    pub attempt: u64,
}

/// A host name, and where its certificate comes from.
#[derive(Clone, Copy)]
pub struct Front<'a> {
    /// None: a load balancer that answers for any name.
    pub host: Option<&'a str>,
    /// A certificate that was brought along. With `acme` it is served until the CA has issued one.
    pub tls: Option<&'a Tls>,
    /// The CA that issues one.
    pub acme: Option<&'a Acme>,
}

impl Front<'_> {
    /// Everything that is wrong with it, a sentence each.
    pub fn complaints(&self) -> Vec<String> {
        let bare = self.host.map(|host| host.strip_prefix("*.").unwrap_or(host).to_owned());
        let mut out = validate::hosts(bare.as_slice(), "");
        if self.host.is_some_and(|host| host.len() > HOST_MAX) && out.is_empty() {
            out.push(format!("the host name of a site has at most {HOST_MAX} characters"));
        }
        out.extend(self.acme.and_then(|acme| acme.complaint(self.host)));
        out
    }

    /// Whether it answers for this host name.
    pub fn serves(&self, host: &str) -> bool {
        self.host.is_some_and(|own| own == host || own.strip_prefix('*').is_some_and(|rest| host.ends_with(rest)))
    }
}

/// A host name is a part of file names, and has to fit a hash bucket of Nginx.
const HOST_MAX: usize = 200;

impl Acme {
    fn complaint(&self, host: Option<&str>) -> Option<String> {
        let Self { email, url, .. } = self;
        let is_address = email.split_once('@').is_some_and(|(user, domain)| !user.is_empty() && domain.contains('.'));
        match host {
            _ if !is_address => Some(format!("{email:?} is not an e-mail address: the CA needs one for the account")),
            _ if !url.starts_with("https://") => Some(format!("{url:?} is not an ACME directory: it begins with https://")),
            None => Some("a certificate needs a host name: give the load balancer a URL".to_owned()),
            Some(host) if host.starts_with('*') && !self.dns => Some(format!("a CA issues {host} only by DNS: add --acme-dns")),
            Some(_) => None,
        }
    }
}

/// What the manager has ordered for one host name. Every site and load balancer of that name shares it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Issued {
    /// Thumbprint of the account's key: all that a web server needs to answer any HTTP-01 challenge (RFC 8555, 8.1).
    pub thumbprint: Option<String>,
    /// The latest certificate.
    pub tls: Option<Tls>,
    /// When that certificate expires.
    pub expires: Option<Timestamp>,
    /// The directory that was asked last.
    pub url: String,
    /// The [`Acme::attempt`] of the last order.
    pub attempt: u64,
    /// When the next order is due.
    pub due: Timestamp,
    /// Orders that failed in a row.
    pub failures: u32,
    /// Why the last order failed.
    pub error: Option<String>,
}

/// A certificate as people see it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct CertificateView {
    /// The host name; `*` for a load balancer without one.
    pub host: String,
    /// The web server or load balancer that serves it.
    pub served_by: Name,
    /// When it expires. None: no certificate has been issued yet.
    pub expires: Option<Timestamp>,
    /// When it is ordered next. None: it was brought along, or an order is under way.
    pub renews: Option<Timestamp>,
    /// Why the last order failed.
    pub error: Option<String>,
}

//! Certificates of sites and load balancers: supplied by the user, or issued by a CA through ACME (RFC 8555).

use crate::{Name, Timestamp, resource::Secret, spec::validate};
use base64::{
    Engine as _, alphabet,
    engine::{DecodePaddingMode, GeneralPurpose, GeneralPurposeConfig, general_purpose::STANDARD},
};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use std::sync::Arc;

/// The ACME directory URL of Let's Encrypt.
pub const LETS_ENCRYPT: &str = "https://acme-v02.api.letsencrypt.org/directory";

/// A certificate with its key.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct Tls {
    /// The certificate and its intermediates, PEM, in any order. The text may contain the key, which the manager moves to `key`.
    pub certificate: Arc<str>,
    /// The private key, PEM or DER. If an update omits it, the current one is kept.
    #[serde(default)]
    pub key: Secret,
}

/// The ACME settings with which a certificate is ordered and renewed.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct Acme {
    /// The contact address of the ACME account.
    pub email: String,
    /// The CA's ACME directory URL.
    pub url: String,
    /// The root certificate that verifies the directory's HTTPS connection, as PEM. Default: the trusted roots of the manager's
    /// machine.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub ca: Option<Arc<str>>,
    /// Use the DNS-01 challenge instead of HTTP-01.
    #[serde(default)]
    pub dns: bool,
    /// The provider that writes the record of a DNS-01 challenge: the `NAME` of a program `roost-provider-NAME` on the managers, or
    /// the absolute path of a program there. It implies `dns`. Default: the manager answers the challenge itself.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub dns_provider: Option<String>,
    /// A retry counter. Increasing it repeats a failed order immediately.
    #[serde(default)]
    pub attempt: u64,
    /// The external account binding, for a CA that requires one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub eab: Option<ExternalAccount>,
}

/// Credentials that bind a new ACME account to a customer's account at the CA (RFC 8555, 7.3.4).
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct ExternalAccount {
    /// The key identifier from the CA.
    pub key_id: String,
    /// The HMAC key as the CA provides it, which is Base64 or Base64url text. If an update omits it, the current one is kept.
    #[serde(default)]
    pub hmac_key: Secret,
}

/// Longest key identifier and longest text of an HMAC key, in bytes. CAs use fewer than 200.
const EAB_TEXT_MAX: usize = 1024;

impl ExternalAccount {
    /// Decodes the text of an HMAC key. CAs use both Base64 alphabets, with and without padding; white space is ignored.
    ///
    /// The error does not quote the text.
    pub fn decode_key(text: &str) -> crate::Result<Vec<u8>> {
        const CONFIG: GeneralPurposeConfig = GeneralPurposeConfig::new()
            .with_decode_padding_mode(DecodePaddingMode::Indifferent)
            .with_decode_allow_trailing_bits(true);
        let text = text.split_whitespace().collect::<String>().replace('+', "-").replace('/', "_");
        let problem = match GeneralPurpose::new(&alphabet::URL_SAFE, CONFIG).decode(&text) {
            _ if text.len() > EAB_TEXT_MAX => format!("has more than {EAB_TEXT_MAX} characters"),
            Ok(key) if key.is_empty() => "is empty".to_owned(),
            Ok(key) => return Ok(key),
            Err(_) => "is not in Base64: give only the key, as the CA shows it".to_owned(),
        };
        Err(crate::Error::usage(format!("the HMAC key of the external account {problem}")))
    }

    fn validate(&self) -> Option<String> {
        let id = &self.key_id;
        if id.is_empty() || id.len() > EAB_TEXT_MAX || !id.bytes().all(|byte| byte.is_ascii_graphic()) {
            return Some(format!(
                "the key identifier of an external account has 1 to {EAB_TEXT_MAX} ASCII characters and no spaces"
            ));
        }
        match STANDARD.decode(self.hmac_key.value.as_ref()?) {
            Ok(text) => Self::decode_key(&String::from_utf8_lossy(&text)).err().map(|error| error.message),
            Err(_) => Some("the value of the secret hmac_key is the key's text, encoded in Base64 once more".to_owned()),
        }
    }
}

/// A host name that a site or load balancer serves, and the source of its certificate.
#[derive(Clone, Copy)]
pub struct Frontend<'a> {
    /// The host name, or `None` for a load balancer that accepts any name.
    pub host: Option<&'a str>,
    /// A certificate that the user supplied. If `acme` is set, it is served until the CA has issued one.
    pub tls: Option<&'a Tls>,
    /// The ACME CA that issues the certificate.
    pub acme: Option<&'a Acme>,
}

impl Frontend<'_> {
    /// Returns all validation errors, one message each.
    pub fn validate(&self) -> Vec<String> {
        let named = self.host.filter(|host| *host != "localhost" && host.parse::<std::net::Ipv4Addr>().is_err());
        let bare = named.map(|host| host.strip_prefix("*.").unwrap_or(host).to_owned());
        let mut out = validate::hosts(bare.as_slice(), "");
        if self.host.is_some_and(|host| host.len() > HOST_MAX) && out.is_empty() {
            out.push(format!("the host name of a site has at most {HOST_MAX} characters"));
        }
        out.extend(self.acme.and_then(|acme| acme.validate(self.host)));
        out
    }

    /// Whether the certificate that a CA has issued for the host name is served, instead of the one in the spec.
    pub fn serves_issued(&self, issued: &Issued) -> bool {
        self.acme.is_some() && issued.tls.is_some() && !(issued.retired && self.tls.is_some())
    }

    /// Whether the frontend's host name, which may be a wildcard, matches `host`.
    pub fn matches_host(&self, host: &str) -> bool {
        self.host.is_some_and(|own| own == host || own.strip_prefix('*').is_some_and(|rest| host.ends_with(rest)))
    }
}

/// The maximum length of a site's host name. The name is used in file names and must fit in an Nginx hash bucket.
const HOST_MAX: usize = 200;

impl Acme {
    /// Whether the host name is validated by DNS-01.
    pub const fn uses_dns(&self) -> bool {
        self.dns || self.dns_provider.is_some()
    }

    /// The key identifier of the external account.
    pub fn key_id(&self) -> Option<&str> {
        self.eab.as_ref().map(|eab| eab.key_id.as_str())
    }

    /// Returns the external account's HMAC key for [`super::Resource::secrets`]. The secret's label contains the key identifier,
    /// so an update that changes the identifier cannot inherit the stored key.
    pub fn secret(&mut self, owner: &str) -> Option<(String, &mut Secret)> {
        self.eab.as_mut().map(|eab| (format!("the HMAC key of external account {} for {owner}", eab.key_id), &mut eab.hmac_key))
    }

    fn validate(&self, host: Option<&str>) -> Option<String> {
        let Self { email, url, .. } = self;
        let is_address = email.split_once('@').is_some_and(|(user, domain)| !user.is_empty() && domain.contains('.'));
        match host {
            _ if !is_address => Some(format!("{email:?} is not an e-mail address: the CA needs one for the account")),
            _ if !url.starts_with("https://") => Some(format!("{url:?} is not an ACME directory: it begins with https://")),
            None => Some("a certificate needs a host name: give the load balancer a URL".to_owned()),
            Some(host) if host.starts_with('*') && !self.uses_dns() => {
                Some(format!("a CA issues {host} only by DNS: add --acme-dns, or --acme-dns-provider NAME"))
            }
            Some(_) => {
                let provider = self.dns_provider.as_deref().and_then(validate::provider_program);
                provider.or_else(|| self.eab.as_ref().and_then(ExternalAccount::validate))
            }
        }
    }
}

/// The state of the ACME orders for one host name. All sites and load balancers with that name share it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Issued {
    /// The thumbprint of the account's key. A web server needs nothing else to answer any HTTP-01 challenge (RFC 8555, 8.1).
    pub thumbprint: Option<String>,
    /// The latest certificate.
    pub tls: Option<Tls>,
    /// When the latest certificate expires.
    pub expires: Option<Timestamp>,
    /// The ACME directory URL of the last order.
    pub url: String,
    /// The [`Acme::attempt`] of the last order.
    pub attempt: u64,
    /// When the next order is due.
    pub due: Timestamp,
    /// The number of consecutive failed orders.
    pub failures: u32,
    /// Why the last order failed.
    pub error: Option<String>,
    /// The [`Acme::key_id`] of the last order.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub key_id: Option<String>,
    /// When the manager received the certificate. Older releases did not store it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub received: Option<Timestamp>,
    /// The renewal period that the CA suggested, within which `due` was chosen. `None` if the CA suggested none.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub window: Option<RenewalWindow>,
    /// The number of consecutive certificates that were replaced within a day of being received.
    #[serde(default)]
    pub early_renewals: u32,
    /// Whether the host name has stopped using ACME since the certificate was issued. The certificate may have expired, or be
    /// from a CA that was only tried, so it does not replace a user's certificate when ACME is requested again.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub retired: bool,
}

/// The period in which the CA recommends renewing a certificate (RFC 9773).
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RenewalWindow {
    /// The earliest time.
    pub start: Timestamp,
    /// The latest time, which is after `start`.
    pub end: Timestamp,
}

/// A certificate, as shown in lists.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct CertificateView {
    /// The host name; `*` for a load balancer without one.
    pub host: String,
    /// The web server or load balancer that serves the certificate.
    pub served_by: Name,
    /// When the certificate expires. Absent if none has been issued yet.
    pub expires: Option<Timestamp>,
    /// When the next order is due. Absent if the user supplied the certificate, or an order is in progress.
    pub renews: Option<Timestamp>,
    /// Why the last order failed.
    pub error: Option<String>,
}

#[cfg(test)]
mod tests {
    use super::*;

    fn acme(key_id: &str, key: Option<&str>) -> Acme {
        let hmac_key = Secret { value: key.map(|key| STANDARD.encode(key)), sealed: None };
        let eab = Some(ExternalAccount { key_id: key_id.to_owned(), hmac_key });
        Acme { email: "a@b.example".into(), url: "https://ca".into(), ca: None, dns: false, dns_provider: None, attempt: 0, eab }
    }

    #[test]
    fn an_hmac_key_is_read_in_both_alphabets_with_or_without_padding() {
        for text in ["-_-_-w", "-_-_-w==", "+/+/+w==\r\n", " +/+/\n+w\n"] {
            assert_eq!(ExternalAccount::decode_key(text).unwrap(), [0xfb, 0xff, 0xbf, 0xfb], "{text:?}");
        }
    }

    #[test]
    fn a_provider_of_dns_allows_a_wildcard() {
        let with =
            |provider: &str| Acme { dns_provider: Some(provider.to_owned()), ..acme("kid", None) }.validate(Some("*.a.example"));
        assert_eq!((with("nsupdate"), with("/opt/dns")), (None, None));
        assert!(with("../dns").unwrap().contains("is not a provider"));
        assert!(acme("kid", None).validate(Some("*.a.example")).unwrap().contains("only by DNS"));
    }

    #[test]
    fn a_bad_binding_is_refused_without_quoting_its_key() {
        let long = "hunter22".repeat(200);
        for (key_id, key, says) in [
            ("kid", "key: hunter2", "not in Base64"),
            ("kid", "\n", "is empty"),
            ("kid", long.as_str(), "more than 1024"),
            ("", "hunter22", "key identifier"),
            ("a b", "hunter22", "key identifier"),
        ] {
            let complaint = acme(key_id, Some(key)).validate(Some("a.example")).unwrap();
            assert!(complaint.contains(says) && !complaint.contains("hunter2"), "{complaint}");
        }
        assert_eq!(acme("kid", Some("hunter22")).validate(Some("a.example")), None);
    }
}

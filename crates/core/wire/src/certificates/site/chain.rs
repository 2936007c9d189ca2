//! Sorts certificates into the order in which a server sends them, and detects problems that Nginx, HAProxy or clients would
//! reject.

use super::{
    CertificateFile, der,
    key::{PrivateKey, PublicKey, RSA_PSS},
};
use model::{Error, Result, Timestamp, error::sanitise_message};
use std::{cmp::Reverse, net::IpAddr};
use x509_parser::{
    certificate::X509Certificate,
    extensions::{GeneralName, ParsedExtension},
    signature_algorithm::RsaSsaPssParams,
    time::ASN1Time,
    x509::X509Name,
};

/// The maximum number of certificates in a chain. Public chains have up to five.
const CHAIN_MAX: usize = 16;
/// The maximum number of a certificate's host names that a message lists.
const NAMES_MAX: usize = 5;
/// Signature and digest algorithms that OpenSSL refuses in a chain, except in a self-signed certificate.
const WEAK_SIGNATURES: [(&str, &str); 6] = [
    ("1.2.840.113549.1.1.4", "MD5"),
    ("1.2.840.113549.1.1.5", "SHA-1"),
    ("1.2.840.10045.4.1", "SHA-1"),
    ("1.2.840.10040.4.3", "SHA-1"),
    ("1.3.14.3.2.29", "SHA-1"),
    ("1.3.14.3.2.26", "SHA-1"),
];

/// A parsed certificate.
pub struct Certificate<'a> {
    parsed: X509Certificate<'a>,
    key: PublicKey<'a>,
    /// The subject in lower case. Names are compared as text, because a CA may encode the same name with different string types.
    subject: String,
    issuer: String,
}

impl<'a> Certificate<'a> {
    pub fn parse(der: &'a [u8]) -> Option<Self> {
        let (_, parsed) = x509_parser::parse_x509_certificate(der).ok()?;
        let [subject, issuer] = [parsed.subject(), parsed.issuer()].map(|name| name.to_string().to_lowercase());
        Some(Self { key: PublicKey::parse(parsed.tbs_certificate.subject_pki.raw)?, parsed, subject, issuer })
    }

    pub fn expires(&self) -> Timestamp {
        timestamp(self.parsed.validity().not_after)
    }

    /// The common name, quoted for a message.
    fn title(&self) -> String {
        title(self.parsed.subject())
    }

    /// Whether this certificate is the issuer of `other`, judging by names and key identifiers. The signature is not verified.
    fn is_issuer_of(&self, other: &Self) -> bool {
        if self.subject != other.issuer {
            return false;
        }
        let own = self.parsed.extensions().iter().find_map(|extension| match extension.parsed_extension() {
            ParsedExtension::SubjectKeyIdentifier(id) => Some(id.0),
            _ => None,
        });
        let wanted = other.parsed.extensions().iter().find_map(|extension| match extension.parsed_extension() {
            ParsedExtension::AuthorityKeyIdentifier(id) => Some(id.key_identifier.as_ref()?.0),
            _ => None,
        });
        own.zip(wanted).is_none_or(|(own, wanted)| own == wanted)
    }

    fn is_self_signed(&self) -> bool {
        self.is_issuer_of(self)
    }

    /// Whether the two certificates have the same subject, issuer and key, as a certificate and its renewal do.
    fn is_version_of(&self, other: &Self) -> bool {
        self.subject == other.subject
            && self.issuer == other.issuer
            && self.parsed.public_key().raw == other.parsed.public_key().raw
    }

    /// The host names and IP addresses among the alternative names.
    fn names(&self) -> Vec<String> {
        let Ok(Some(names)) = self.parsed.subject_alternative_name() else { return Vec::new() };
        let text = |name: &GeneralName<'_>| match name {
            GeneralName::DNSName(name) => Some(name.to_ascii_lowercase()),
            GeneralName::IPAddress(bytes) => {
                let address = <[u8; 4]>::try_from(*bytes).map(IpAddr::from).or(<[u8; 16]>::try_from(*bytes).map(IpAddr::from));
                address.ok().map(|address| address.to_string())
            }
            _ => None,
        };
        names.value.general_names.iter().filter_map(text).collect()
    }

    /// Whether the certificate is valid for this host name. A wildcard matches exactly one label (RFC 9525, 6.3).
    pub fn covers(&self, host: &str) -> bool {
        let host = host.to_ascii_lowercase();
        let wildcard = host.split_once('.').map(|(_, parent)| format!("*.{parent}"));
        self.names().iter().any(|name| *name == host || Some(name) == wildcard.as_ref())
    }

    fn weak_signature(&self) -> Option<&'static str> {
        let algorithm = &self.parsed.signature_algorithm;
        let mut oid = algorithm.algorithm.to_id_string();
        if oid == RSA_PSS {
            oid = RsaSsaPssParams::try_from(algorithm.parameters.as_ref()?).ok()?.hash_algorithm_oid().to_id_string();
        }
        WEAK_SIGNATURES.iter().find(|(weak, _)| *weak == oid && !self.is_self_signed()).map(|(_, name)| *name)
    }

    fn validity_warning(&self, now: Timestamp) -> Option<String> {
        let (starts, expires) = (timestamp(self.parsed.validity().not_before), self.expires());
        let expired = (expires < now).then(|| format!("expired at {expires}"));
        expired.or_else(|| (starts > now).then(|| format!("is not valid before {starts}")))
    }
}

fn timestamp(time: ASN1Time) -> Timestamp {
    Timestamp(u64::try_from(time.timestamp()).unwrap_or_default() * 1_000)
}

fn title(name: &X509Name<'_>) -> String {
    let common = name.iter_common_name().find_map(|common| common.as_str().ok());
    sanitise_message(format!("\"{}\"", common.map_or_else(|| name.to_string(), str::to_owned)))
}

fn read(certificates: &str) -> Result<CertificateFile> {
    CertificateFile::read(certificates.as_bytes(), "the certificate")
}

fn read_key(key: &str) -> Result<PrivateKey> {
    CertificateFile::read(key.as_bytes(), "the key")?.private_key().cloned()
}

fn parse_all(contents: &CertificateFile) -> Result<Vec<Certificate<'_>>> {
    contents.require_certificates()?;
    let count = contents.certificates.len();
    let damaged =
        |number| Error::usage(format!("certificate {number} of {count} is damaged")).hint("copy the original file again");
    contents
        .certificates
        .iter()
        .zip(1_usize..)
        .map(|(der, number)| Certificate::parse(der).ok_or_else(|| damaged(number)))
        .collect()
}

/// Returns an error if the text has no certificate, or a damaged one.
pub fn check_certificates(certificates: &str) -> Result<()> {
    parse_all(&read(certificates)?).map(drop)
}

/// Whether the key belongs to one of the certificates.
pub fn has_certificate_for(certificates: &str, key: &str) -> bool {
    let (Ok(contents), Ok(key)) = (read(certificates), read_key(key)) else { return false };
    contents.certificates.iter().filter_map(|der| Certificate::parse(der)).any(|one| key.fits(&one.key))
}

/// Returns the PEM chain that a server sends with this key: the key's certificate, then each issuer. Other certificates are left
/// out.
///
/// Fails if Nginx and HAProxy would not load the chain, or could not complete a handshake with it.
pub fn chain_for(certificates: &str, key: &str) -> Result<String> {
    let contents = read(certificates)?;
    let (all, key) = (parse_all(&contents)?, read_key(key)?);
    // A file may have both the old and the renewed certificate of one key.
    let fitting = all.iter().filter(|one| key.fits(&one.key));
    let leaf = fitting.min_by_key(|one| (one.names().is_empty(), one.parsed.is_ca(), Reverse(one.expires())));
    let chain = with_issuers(leaf.ok_or_else(|| wrong_key(&all))?, &all);
    check_strength(&chain)?;
    Ok(chain.iter().map(|one| der::pem("CERTIFICATE", one.parsed.as_raw())).collect())
}

fn wrong_key(all: &[Certificate<'_>]) -> Error {
    let error = Error::usage("the key belongs to another certificate");
    match all.iter().find(|one| !one.parsed.is_ca() || !one.names().is_empty()) {
        Some(site) => error.hint(format!("use the key that the certificate {} was requested with", site.title())),
        None => error.detail("only CA certificates were given").hint("add the site's own certificate, or use the right key"),
    }
}

/// Returns the leaf and its issuers, nearest first. All cross-signed versions of an issuer are kept. If an issuer was renewed,
/// only the version that expires last is kept.
fn with_issuers<'c, 'a>(leaf: &'c Certificate<'a>, all: &'c [Certificate<'a>]) -> Vec<&'c Certificate<'a>> {
    let mut latest_first: Vec<_> = all.iter().collect();
    latest_first.sort_by_key(|one| Reverse(one.expires()));
    let (mut chain, mut next) = (vec![leaf], 0);
    while let Some(child) = chain.get(next).copied().filter(|_| chain.len() <= CHAIN_MAX) {
        next += 1;
        for issuer in latest_first.iter().copied().filter(|one| one.is_issuer_of(child) && !child.is_self_signed()) {
            if !chain.iter().any(|known| known.is_version_of(issuer)) {
                chain.push(issuer);
            }
        }
    }
    chain
}

fn check_strength(chain: &[&Certificate<'_>]) -> Result<()> {
    if chain.len() > CHAIN_MAX {
        return Err(Error::usage(format!("a chain has at most {CHAIN_MAX} certificates")));
    }
    if let Some(key) = chain.first().and_then(|leaf| leaf.key.unsupported()) {
        return Err(Error::usage(format!("the certificate has {key}"))
            .hint("get a certificate for a new key: RSA with 2048 to 16384 bits, or ECDSA on P-256, P-384 or P-521"));
    }
    for one in chain {
        let signature =
            one.weak_signature().map(|digest| format!("a {digest} signature, which is too weak for Nginx and HAProxy"));
        if let Some(weakness) = one.key.too_small().or(signature) {
            return Err(Error::usage(format!("the certificate {} has {weakness}", one.title()))
                .hint("get a new certificate and its current intermediates from the CA"));
        }
    }
    Ok(())
}

/// Returns one warning for each reason why clients may reject a chain from [`chain_for`]. `given` holds the certificates that the
/// chain was built from.
///
/// These are not errors, because a CDN in front may request another name, and clients of a private CA may already have the
/// issuer.
pub fn warnings(chain: &str, given: &str, host: Option<&str>, now: Timestamp) -> Vec<String> {
    let (Ok(contents), Ok(given)) = (read(chain), read(given)) else { return Vec::new() };
    let (chain, given) = (parse_all(&contents).unwrap_or_default(), parse_all(&given).unwrap_or_default());
    let Some((leaf, issuers)) = chain.split_first() else { return Vec::new() };
    let mut out =
        Vec::from_iter(leaf.validity_warning(now).map(|when| format!("the certificate {when}: clients will refuse it")));
    out.extend(issuers.iter().filter_map(|one| {
        Some(format!("the CA certificate {} {}: get the current chain from the CA", one.title(), one.validity_warning(now)?))
    }));
    out.extend(host.and_then(|host| host_mismatch_warning(leaf, host)));
    if leaf.parsed.extended_key_usage().is_ok_and(|usage| usage.is_some_and(|usage| !usage.value.server_auth && !usage.value.any))
    {
        out.push("the certificate's extended key usage lacks server authentication: clients will refuse it".to_owned());
    }
    out.extend(missing_issuer(&chain, &given));
    out
}

fn host_mismatch_warning(leaf: &Certificate<'_>, host: &str) -> Option<String> {
    let names = leaf.names();
    let listed = match names.len() {
        _ if leaf.covers(host) => return None,
        0 => "it has none".to_owned(),
        1..=NAMES_MAX => names.join(", "),
        count => format!("{} and {} more", names[..NAMES_MAX].join(", "), count - NAMES_MAX),
    };
    Some(sanitise_message(format!("{host} is not among the certificate's alternative names ({listed}): browsers will refuse it")))
}

/// Returns a warning if the chain is incomplete: it has no issuer at all, or does not reach the CA certificates that came with
/// it. A missing root is normal, because clients have it.
fn missing_issuer(chain: &[Certificate<'_>], given: &[Certificate<'_>]) -> Option<String> {
    let last = chain.last().filter(|_| !chain.iter().any(Certificate::is_self_signed))?;
    let has_gap = given.iter().any(|one| one.parsed.is_ca() && !chain.iter().any(|known| known.subject == one.subject));
    (chain.len() == 1 || has_gap).then(|| {
        format!(
            "the intermediate certificate {} is missing: clients that do not trust that issuer directly will refuse the site. \
             Add the CA's chain to the certificate's file",
            title(last.parsed.issuer())
        )
    })
}

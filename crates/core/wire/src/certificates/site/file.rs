//! Finds the certificates and the private key in a file. If there are none, the error identifies the file's actual type.

use super::{
    der::{self, BIT_STRING, Element, FIELD_0, INTEGER, OCTET_STRING, OID, SEQUENCE},
    key::PrivateKey,
};
use base64::{Engine as _, engine::general_purpose::STANDARD_NO_PAD};
use model::{Error, Result};
use x509_parser::{
    certification_request::X509CertificationRequest, prelude::FromDer as _, revocation_list::CertificateRevocationList,
};

/// The maximum number of certificates in one file. A bundle of all public roots has about 150.
const CERTIFICATES_MAX: usize = 500;

/// Something that users mistake for a certificate or a usable key.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Unusable {
    EncryptedKey,
    SshKey,
    Pkcs12,
    JavaKeystore,
    Archive,
    Request,
    PublicKey,
    RevocationList,
}

impl Unusable {
    /// Returns a description of the file, and a hint on how to get a usable one.
    const fn explain(self) -> (&'static str, &'static str) {
        match self {
            Self::EncryptedKey => {
                ("has a private key that is encrypted with a password", "decrypt it: openssl pkey -in FILE -out plain.key")
            }
            Self::SshKey => ("is an SSH key", "use the key that the certificate was requested with"),
            Self::Pkcs12 => (
                "is a PKCS#12 (.pfx, .p12) file",
                "convert it to PEM: openssl pkcs12 -in FILE -nodes -out site.pem; add -legacy for an old file",
            ),
            Self::JavaKeystore => {
                ("is a Java keystore", "convert it to PKCS#12 with keytool -importkeystore, and that to PEM with openssl pkcs12")
            }
            Self::Archive => ("is a compressed archive", "unpack it, and name the files in it"),
            Self::Request => (
                "is a certificate signing request (CSR)",
                "use the certificate that the CA sent, and the key that made the request",
            ),
            Self::PublicKey => ("is a public key", "use the certificate and its private key"),
            Self::RevocationList => ("is a certificate revocation list (CRL)", "use the certificate and its private key"),
        }
    }

    /// Recognises a format that is neither PEM nor DER by its first bytes.
    fn from_magic_bytes(bytes: &[u8]) -> Option<Self> {
        match bytes {
            [0xfe, 0xed, 0xfe, 0xed, ..] | [0xce, 0xce, 0xce, 0xce, ..] => Some(Self::JavaKeystore),
            [b'P', b'K', 3, 4, ..] | [0x1f, 0x8b, ..] => Some(Self::Archive),
            _ if bytes.starts_with(b"ssh-") || bytes.starts_with(b"PuTTY-User-Key-File") => Some(Self::SshKey),
            _ => None,
        }
    }
}

/// The certificates and private keys found in one file. Errors name the file, and never quote its content.
pub struct CertificateFile {
    name: String,
    /// The certificates in DER, each once. They are parsed when a chain is built.
    pub(super) certificates: Vec<Vec<u8>>,
    keys: Vec<PrivateKey>,
    unusable: Vec<Unusable>,
}

impl CertificateFile {
    /// Reads PEM in any encoding and with any text around it, DER, PKCS#7, or one of these in Base64. Errors call the file `name`.
    pub fn read(bytes: &[u8], name: &str) -> Result<Self> {
        if bytes.trim_ascii().is_empty() {
            return Err(Error::usage(format!("{name} is empty")));
        }
        let mut contents = Self { name: name.to_owned(), certificates: Vec::new(), keys: Vec::new(), unusable: Vec::new() };
        contents.unusable.extend(Unusable::from_magic_bytes(bytes));
        if contents.is_empty() {
            contents.add_file(bytes)?;
        }
        // Kubernetes secrets and some control panels show a whole file in Base64.
        if contents.is_empty()
            && let Some(decoded) = decode_base64(&ascii(bytes))
        {
            contents.add_file(&decoded)?;
        }
        Ok(contents)
    }

    /// Joins the contents of two files.
    pub fn join(mut self, other: Self) -> Result<Self> {
        self.name = format!("{},{}", self.name, other.name);
        self.unusable.extend(other.unusable);
        self.add(Value::Certificates(other.certificates.iter().map(Vec::as_slice).collect()))?;
        other.keys.into_iter().try_for_each(|key| self.add(Value::Key(key)))?;
        Ok(self)
    }

    fn is_empty(&self) -> bool {
        self.certificates.is_empty() && self.keys.is_empty() && self.unusable.is_empty()
    }

    fn add_file(&mut self, bytes: &[u8]) -> Result<()> {
        ascii(bytes).split("BEGIN ").skip(1).try_for_each(|block| self.add_block(block))?;
        if self.is_empty() {
            der::elements(bytes)
                .take_while(|value| value.tag == SEQUENCE)
                .try_for_each(|value| self.add(Value::classify(value)))?;
        }
        Ok(())
    }

    /// Adds a PEM block. `block` starts at the label, after `BEGIN `. Parameters and unknown blocks are skipped.
    fn add_block(&mut self, block: &str) -> Result<()> {
        let end = block.find(|c: char| !(c.is_ascii_uppercase() || c.is_ascii_digit() || c == ' ')).unwrap_or(block.len());
        let (label, rest) = (block[..end].trim_end(), &block[end..]);
        let is_certificate = label.ends_with("CERTIFICATE");
        if label.contains("SSH") {
            self.unusable.push(Unusable::SshKey);
            return Ok(());
        }
        if !(is_certificate || ["KEY", "REQUEST", "CRL", "PKCS7", "PKCS12", "CMS"].iter().any(|end| label.ends_with(end))) {
            return Ok(());
        }
        let what = if label.ends_with("KEY") { "a key" } else { "a certificate" };
        let message = |state: &str| format!("{what} in {} is {state}", self.name);
        let (cut, damaged) = (message("cut off: its END line is missing"), message("damaged"));
        let refused = |message: &str| Error::usage(message).hint("copy the original file again");
        let (body, _) = rest.split_once(&format!("END {label}")).ok_or_else(|| refused(&cut))?;
        if body.contains("4,ENCRYPTED") {
            self.unusable.push(Unusable::EncryptedKey);
            return Ok(());
        }
        let bytes = decode_base64(&body.replace('-', "")).ok_or_else(|| refused(&damaged))?;
        let value = Element::first(&bytes).filter(|value| value.tag == SEQUENCE);
        match value.map(Value::classify) {
            Some(Value::Unknown) | None if is_certificate => self.add_certificate(&bytes),
            Some(Value::Unknown) | None => Err(refused(&damaged)),
            Some(known) => self.add(known),
        }
    }

    fn add(&mut self, value: Value<'_>) -> Result<()> {
        match value {
            Value::Certificates(all) => all.into_iter().try_for_each(|one| self.add_certificate(one))?,
            Value::Key(key) if !self.keys.contains(&key) => self.keys.push(key),
            Value::Unusable(what) => self.unusable.push(what),
            Value::Key(_) | Value::Unknown => {}
        }
        if self.keys.len() > 1 {
            let error = Error::usage(format!("{} has more than one private key", self.name));
            return Err(error.hint("keep only the key of the site's certificate in it"));
        }
        Ok(())
    }

    fn add_certificate(&mut self, certificate: &[u8]) -> Result<()> {
        if !self.certificates.iter().any(|known| known == certificate) {
            self.certificates.push(certificate.to_vec());
        }
        if self.certificates.len() > CERTIFICATES_MAX {
            return Err(Error::usage(format!("{} has more than {CERTIFICATES_MAX} certificates", self.name)));
        }
        Ok(())
    }

    /// Whether the file has a private key, even an encrypted one.
    pub fn has_key(&self) -> bool {
        !self.keys.is_empty() || self.unusable.contains(&Unusable::EncryptedKey)
    }

    fn explain(&self, what: Unusable) -> Error {
        let (is, hint) = what.explain();
        Error::usage(format!("{} {is}", self.name)).hint(hint)
    }

    /// Returns an error if the file has no certificates.
    pub(super) fn require_certificates(&self) -> Result<()> {
        let name = &self.name;
        match self.unusable.iter().find(|what| **what != Unusable::EncryptedKey) {
            _ if !self.certificates.is_empty() => Ok(()),
            Some(what) => Err(self.explain(*what)),
            None if self.has_key() => Err(Error::usage(format!("{name} has a private key but no certificate"))
                .hint("name the file with the certificate that the CA sent")),
            None => Err(Error::usage(format!("{name} has no certificate in PEM or DER form"))
                .hint("a certificate in PEM form starts with the line -----BEGIN CERTIFICATE-----")),
        }
    }

    /// The certificates as PEM, in the order of the file.
    pub fn certificates(&self) -> Result<String> {
        self.require_certificates()?;
        Ok(self.certificates.iter().map(|one| der::pem("CERTIFICATE", one)).collect())
    }

    pub(super) fn private_key(&self) -> Result<&PrivateKey> {
        let name = &self.name;
        self.keys.first().ok_or_else(|| match self.unusable.first() {
            _ if self.has_key() => self.explain(Unusable::EncryptedKey),
            Some(what) => self.explain(*what),
            None if !self.certificates.is_empty() => Error::usage(format!("{name} has a certificate but no private key"))
                .hint("name the file with the key that the certificate was requested with"),
            None => Error::usage(format!("{name} has no private key in PEM or DER form"))
                .hint("a key in PEM form starts with a line that ends in PRIVATE KEY-----"),
        })
    }

    /// Returns the certificates and the private key as PEM. Fails if the file has neither.
    pub fn pem(&self) -> Result<String> {
        match self.unusable.first() {
            _ if self.has_key() => Ok(self.certificates().unwrap_or_default() + &self.key()?),
            _ if !self.certificates.is_empty() => self.certificates(),
            Some(what) => Err(self.explain(*what)),
            None => Err(Error::usage(format!("{} has no certificate and no private key in PEM or DER form", self.name))),
        }
    }

    /// The private key as PEM.
    pub fn key(&self) -> Result<String> {
        Ok(self.private_key()?.pem.clone())
    }
}

/// Returns the certificates of both files and the private key, all as PEM. Without a key file, the key comes from the certificate
/// file, if that has one.
pub fn split_certificates_and_key(
    certificate: &CertificateFile,
    key: Option<&CertificateFile>,
) -> Result<(String, Option<String>)> {
    let Some(key) = key else {
        return Ok((certificate.certificates()?, certificate.has_key().then(|| certificate.key()).transpose()?));
    };
    if certificate.certificates.is_empty() && certificate.has_key() && !key.certificates.is_empty() {
        let (first, second) = (&certificate.name, &key.name);
        let error = Error::usage(format!("the files are swapped: {first} has the private key, and {second} has the certificate"));
        return Err(error.hint("exchange the two files"));
    }
    Ok((certificate.certificates()? + &key.certificates().unwrap_or_default(), Some(key.key()?)))
}

/// A DER value, classified by its structure because PEM labels are not reliable.
enum Value<'a> {
    Certificates(Vec<&'a [u8]>),
    Key(PrivateKey),
    Unusable(Unusable),
    Unknown,
}

impl<'a> Value<'a> {
    fn classify(value: Element<'a>) -> Self {
        let fields = value.children();
        match fields.iter().map(|field| field.tag).collect::<Vec<_>>()[..] {
            [SEQUENCE, SEQUENCE, BIT_STRING] if X509CertificationRequest::from_der(value.raw).is_ok() => {
                Self::Unusable(Unusable::Request)
            }
            [SEQUENCE, SEQUENCE, BIT_STRING] if CertificateRevocationList::from_der(value.raw).is_ok() => {
                Self::Unusable(Unusable::RevocationList)
            }
            [SEQUENCE, SEQUENCE, BIT_STRING] => Self::Certificates(vec![value.raw]),
            [OID, FIELD_0] => pkcs7(fields[1]).map_or(Self::Unknown, Self::Certificates),
            [SEQUENCE, OCTET_STRING] => Self::Unusable(Unusable::EncryptedKey),
            [INTEGER, SEQUENCE] | [INTEGER, SEQUENCE, SEQUENCE] => Self::Unusable(Unusable::Pkcs12),
            [SEQUENCE, BIT_STRING] | [INTEGER, INTEGER] => Self::Unusable(Unusable::PublicKey),
            _ => PrivateKey::parse(value).map_or(Self::Unknown, Self::Key),
        }
    }
}

/// The certificates in the `SignedData` of a .p7b file (RFC 5652, 5.1).
fn pkcs7(content: Element<'_>) -> Option<Vec<&[u8]>> {
    let certificates = Element::first(content.content)?.children().into_iter().find(|field| field.tag == FIELD_0)?;
    Some(certificates.children().iter().map(|one| one.raw).collect())
}

/// Returns the ASCII text of a file. Commented-out lines are removed, and line ends that were escaped for a JSON string are
/// restored.
///
/// PEM is ASCII, so NUL and all non-ASCII bytes can be dropped. This reads UTF-16 and UTF-32, skips byte order marks anywhere in
/// concatenated files, and ignores the encoding of bag attributes and comments.
fn ascii(bytes: &[u8]) -> String {
    let text: String = bytes.iter().filter(|byte| (1..0x80).contains(*byte)).map(|byte| char::from(*byte)).collect();
    let text = text.replace("\\r", "\n").replace("\\n", "\n");
    text.split_inclusive(['\r', '\n']).filter(|line| !line.trim_start().starts_with('#')).collect()
}

fn decode_base64(text: &str) -> Option<Vec<u8>> {
    STANDARD_NO_PAD.decode(text.split_whitespace().collect::<String>().trim_end_matches('=')).ok()
}

//! Private keys, and the key types that Nginx and HAProxy support.
//!
//! Both use OpenSSL, which signs with more key types than `ring` does. Keys are therefore compared by their public parts.

use super::der::{self, BIT_STRING, Element, FIELD_1, INTEGER, OCTET_STRING, SEQUENCE};
use ring::signature::{
    ECDSA_P256_SHA256_ASN1_SIGNING, ECDSA_P384_SHA384_ASN1_SIGNING, EcdsaKeyPair, Ed25519KeyPair, KeyPair as _,
};
use x509_parser::num_bigint::BigUint;

const RSA: &str = "1.2.840.113549.1.1.1";
pub const RSA_PSS: &str = "1.2.840.113549.1.1.10";
const DSA: &str = "1.2.840.10040.4.1";
const EC: &str = "1.2.840.10045.2.1";
const ED25519: &str = "1.3.101.112";
const ED448: &str = "1.3.101.113";
const P256: &str = "1.2.840.10045.3.1.7";
const P384: &str = "1.3.132.0.34";
const P521: &str = "1.3.132.0.35";
/// Curves for which OpenSSL generates keys, but which it does not use in a TLS handshake by default.
const OTHER_CURVES: [(&str, &str); 6] = [
    ("1.2.840.10045.3.1.1", "P-192"),
    ("1.3.132.0.33", "P-224"),
    ("1.3.132.0.10", "secp256k1"),
    ("1.3.36.3.3.2.8.1.1.7", "brainpoolP256r1"),
    ("1.3.36.3.3.2.8.1.1.11", "brainpoolP384r1"),
    ("1.3.36.3.3.2.8.1.1.13", "brainpoolP512r1"),
];

/// The minimum RSA key size. OpenSSL's security level 2 requires 2048 bits, but accepts the slightly shorter moduli that some
/// generators produce.
const RSA_BITS_MIN: u64 = 2040;
/// The maximum RSA key size for which OpenSSL verifies signatures.
const RSA_BITS_MAX: u64 = 16_384;
/// The start of an Ed25519 key in version 1 of PKCS#8 (RFC 8410, 7). OpenSSL 3.0 cannot read version 2.
const ED25519_PREFIX: &[u8] = b"\x30\x2e\x02\x01\x00\x30\x05\x06\x03\x2b\x65\x70\x04\x22\x04\x20";

/// The public key of a certificate.
pub struct PublicKey<'a> {
    algorithm: String,
    /// The identifier of a named curve.
    curve: Option<String>,
    bytes: &'a [u8],
}

impl<'a> PublicKey<'a> {
    /// Parses a `SubjectPublicKeyInfo`.
    pub fn parse(info: &'a [u8]) -> Option<Self> {
        let [algorithm, key] = Element::first(info)?.children()[..] else { return None };
        let algorithm = algorithm.children();
        let curve = algorithm.get(1).and_then(|parameters| parameters.oid());
        Some(Self { algorithm: algorithm.first()?.oid()?, curve, bytes: key.content.get(1..)? })
    }

    fn modulus(&self) -> Option<BigUint> {
        let key = Element::first(self.bytes).filter(|_| matches!(self.algorithm.as_str(), RSA | RSA_PSS))?;
        Some(BigUint::from_bytes_be(key.children().first()?.content))
    }

    /// Returns a description of the key if it is an RSA key that is too small for Nginx and HAProxy. This applies to both site
    /// and CA keys.
    pub fn too_small(&self) -> Option<String> {
        let bits = self.modulus()?.bits();
        (bits < RSA_BITS_MIN).then(|| format!("an RSA key of {bits} bits, which is too small: Nginx and HAProxy need 2048"))
    }

    /// Returns a description of the key if Nginx and HAProxy cannot serve a site with it.
    pub fn unsupported(&self) -> Option<String> {
        let kind = match (self.algorithm.as_str(), self.curve.as_deref()) {
            (RSA | RSA_PSS, _) => match self.modulus()?.bits() {
                bits if bits > RSA_BITS_MAX => format!("an RSA key of {bits} bits"),
                _ => return self.too_small(),
            },
            (ED25519 | ED448, _) | (EC, Some(P256 | P384 | P521)) => return None,
            (EC, Some(curve)) => {
                let name = OTHER_CURVES.iter().find(|(oid, _)| *oid == curve).map_or(curve, |(_, name)| name);
                format!("an ECDSA key on the curve {name}")
            }
            (EC, None) => "an ECDSA key with explicit curve parameters instead of a named curve".to_owned(),
            (DSA, _) => "a DSA key".to_owned(),
            (other, _) => format!("a key of the algorithm {other}"),
        };
        Some(format!("{kind}, which TLS clients do not accept from Nginx or HAProxy"))
    }
}

/// An unencrypted private key in PKCS#1, SEC1 or PKCS#8 form.
#[derive(Clone, PartialEq, Eq)]
pub struct PrivateKey {
    /// The key in PEM, with the label that matches its form.
    pub pem: String,
    parts: Parts,
}

/// The parts of a private key that identify its certificate.
#[derive(Clone, PartialEq, Eq)]
enum Parts {
    /// The modulus.
    Rsa(BigUint),
    Ec {
        scalar: Vec<u8>,
        point: Option<Vec<u8>>,
    },
    /// The public key.
    Ed25519(Vec<u8>),
    /// Only the algorithm is known.
    Other(String),
}

impl PrivateKey {
    /// Parses a private key, and detects its format from its structure. Returns `None` if the value is not a private key, or is
    /// damaged.
    pub fn parse(key: Element<'_>) -> Option<Self> {
        let fields = key.children();
        let (label, parts) = match fields.iter().map(|field| field.tag).collect::<Vec<_>>()[..] {
            [INTEGER, SEQUENCE, OCTET_STRING, ..] => return Self::pkcs8(key),
            [INTEGER, OCTET_STRING, ..] => ("EC PRIVATE KEY", ec(key)?),
            [INTEGER, INTEGER, INTEGER, INTEGER, INTEGER, INTEGER] => ("DSA PRIVATE KEY", Parts::Other(DSA.to_owned())),
            _ => ("RSA PRIVATE KEY", rsa(key)?),
        };
        Some(Self { pem: der::pem(label, key.raw), parts })
    }

    fn pkcs8(key: Element<'_>) -> Option<Self> {
        let [_, algorithm, inner, ..] = key.children()[..] else { return None };
        let (algorithm, inner) = (algorithm.children().first()?.oid()?, Element::first(inner.content));
        let (encoded, parts) = match algorithm.as_str() {
            RSA | RSA_PSS => (key.raw.to_vec(), rsa(inner?)?),
            EC => (key.raw.to_vec(), ec(inner?)?),
            ED25519 => {
                let seed = inner?.content;
                let public = Ed25519KeyPair::from_seed_unchecked(seed).ok()?.public_key().as_ref().to_vec();
                ([ED25519_PREFIX, seed].concat(), Parts::Ed25519(public))
            }
            _ => (key.raw.to_vec(), Parts::Other(algorithm)),
        };
        Some(Self { pem: der::pem("PRIVATE KEY", &encoded), parts })
    }

    /// Whether this private key belongs to a public key.
    ///
    /// The public part of an Ed448 key, and of a P-521 key that omits it, cannot be computed here. Such a key matches every
    /// public key of its type, and Nginx or HAProxy makes the exact comparison when it checks its configuration.
    pub fn fits(&self, public: &PublicKey<'_>) -> bool {
        match &self.parts {
            Parts::Rsa(modulus) => public.modulus().as_ref() == Some(modulus),
            Parts::Ec { scalar, point } => public.algorithm == EC && ec_fits(scalar, point.as_deref(), public),
            Parts::Ed25519(own) => public.algorithm == ED25519 && own == public.bytes,
            Parts::Other(algorithm) => *algorithm == public.algorithm,
        }
    }
}

/// Parses an `RSAPrivateKey` (RFC 8017, A.1.2). Its primes must divide its modulus.
fn rsa(key: Element<'_>) -> Option<Parts> {
    let [_, modulus, _, _, p, q, _, _, _, ..] = key.children()[..] else { return None };
    // The size limit keeps the divisions fast.
    let number = |field: Element<'_>| {
        (field.tag == INTEGER && field.content.len() as u64 <= RSA_BITS_MAX).then(|| BigUint::from_bytes_be(field.content))
    };
    let modulus = number(modulus)?;
    let divides = |prime: BigUint| prime.bits() > 1 && (&modulus % prime).bits() == 0;
    (divides(number(p)?) && divides(number(q)?)).then_some(Parts::Rsa(modulus))
}

/// Parses an `ECPrivateKey` (RFC 5915, 3).
fn ec(key: Element<'_>) -> Option<Parts> {
    let fields = key.children();
    let scalar = fields.get(1).filter(|field| field.tag == OCTET_STRING)?.content.to_vec();
    let point = fields.iter().find(|field| field.tag == FIELD_1).and_then(|field| Element::first(field.content));
    let point = point.filter(|point| point.tag == BIT_STRING).and_then(|point| point.content.get(1..));
    Some(Parts::Ec { scalar, point: point.map(<[u8]>::to_vec) })
}

fn ec_fits(scalar: &[u8], point: Option<&[u8]>, public: &PublicKey<'_>) -> bool {
    let algorithm = match (public.curve.as_deref(), public.bytes.first()) {
        (Some(P256), Some(4)) => &ECDSA_P256_SHA256_ASN1_SIGNING,
        (Some(P384), Some(4)) => &ECDSA_P384_SHA384_ASN1_SIGNING,
        _ => {
            let theirs = compressed(public.bytes);
            return point.map_or_else(|| theirs.len().abs_diff(scalar.len() + 1) <= 1, |point| compressed(point) == theirs);
        }
    };
    // Some libraries write the scalar without its leading zeros, or with an extra one. `ring` requires exactly the size of a
    // coordinate.
    let digits = BigUint::from_bytes_be(scalar).to_bytes_be();
    let scalar = [vec![0; (public.bytes.len() / 2).saturating_sub(digits.len())], digits].concat();
    EcdsaKeyPair::from_private_key_and_public_key(algorithm, &scalar, public.bytes, &ring::rand::SystemRandom::new()).is_ok()
}

/// The compressed form of a point: the parity of y, and x (SEC 1, 2.3.3).
fn compressed(point: &[u8]) -> Vec<u8> {
    match point {
        [4 | 6 | 7, .., last] => [&[2 + last % 2][..], &point[1..=point.len() / 2]].concat(),
        _ => point.to_vec(),
    }
}

//! Minimal parsing of the structure of DER values, and their PEM encoding.

use base64::{Engine as _, engine::general_purpose::STANDARD};
use x509_parser::asn1_rs::{Any, FromBer as _, Oid};

pub const INTEGER: u8 = 0x02;
pub const BIT_STRING: u8 = 0x03;
pub const OCTET_STRING: u8 = 0x04;
pub const OID: u8 = 0x06;
pub const SEQUENCE: u8 = 0x30;
/// The tag of the context-specific field `[0]` in an ASN.1 structure.
pub const FIELD_0: u8 = 0xa0;
/// The tag of the context-specific field `[1]` in an ASN.1 structure.
pub const FIELD_1: u8 = 0xa1;

/// Characters in a line of PEM (RFC 7468, 2).
const PEM_LINE: usize = 64;

/// One encoded value.
#[derive(Clone, Copy)]
pub struct Element<'a> {
    /// The first byte: class, form and tag.
    pub tag: u8,
    /// The bytes after the tag and the length.
    pub content: &'a [u8],
    /// The whole encoding.
    pub raw: &'a [u8],
}

impl<'a> Element<'a> {
    /// Parses the value at the start of `bytes`. BER is accepted too, because Windows and Java write certificate container files
    /// in it.
    pub fn first(bytes: &'a [u8]) -> Option<Self> {
        let (rest, any) = Any::from_ber(bytes).ok()?;
        Some(Self { tag: *bytes.first()?, content: any.data, raw: bytes.get(..bytes.len() - rest.len())? })
    }

    /// The values inside a constructed value.
    pub fn children(self) -> Vec<Self> {
        elements(self.content).collect()
    }

    /// Returns the dotted form of an object identifier, or `None` if the value has another type.
    pub fn oid(self) -> Option<String> {
        (self.tag == OID).then(|| Oid::new(self.content.into()).to_id_string())
    }
}

/// The consecutive values in `bytes`, up to the first that cannot be decoded.
pub fn elements(mut bytes: &[u8]) -> impl Iterator<Item = Element<'_>> {
    std::iter::from_fn(move || {
        let element = Element::first(bytes)?;
        bytes = &bytes[element.raw.len()..];
        Some(element)
    })
}

/// One PEM block, with a final line end.
pub fn pem(label: &str, der: &[u8]) -> String {
    let lines: String = der.chunks(PEM_LINE / 4 * 3).map(|chunk| STANDARD.encode(chunk) + "\n").collect();
    format!("-----BEGIN {label}-----\n{lines}-----END {label}-----\n")
}

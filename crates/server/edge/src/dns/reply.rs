//! Encodes a DNS reply record by record. The question is copied from the query, and answers refer to its name with a compression
//! pointer. It performs no I/O.

use super::{
    TTL,
    question::{HEADER_LEN, Question, SAFE_UDP_LEN, Transport},
};
use std::net::IpAddr;

/// The numbers of DNS record types (RFC 1035, 3.2.2; RFC 3596; RFC 2782).
pub mod kind {
    /// The record type for an IPv4 address.
    pub const A: u16 = 1;
    /// The record type for an alias of another name.
    pub const CNAME: u16 = 5;
    /// The record type for the start of a zone of authority.
    pub const SOA: u16 = 6;
    /// The record type for the name of an address, used in reverse lookups.
    pub const PTR: u16 = 12;
    /// Text.
    pub const TXT: u16 = 16;
    /// The record type for an IPv6 address.
    pub const AAAA: u16 = 28;
    /// The record type for the host and port of a service.
    pub const SRV: u16 = 33;
    /// The query type that matches records of all types.
    pub const ANY: u16 = 255;
}

/// The response code for a name that does not exist.
pub const NXDOMAIN: u8 = 3;
/// The response code for a query that the server declines to answer.
const REFUSED: u8 = 5;
/// The size in bytes of the OPT record that ends a reply to an EDNS query.
const OPT_RECORD_LEN: usize = 11;
/// The initial capacity of a reply in bytes. Most replies fit, and the allocator has a per-thread cache for blocks this small.
const USUAL_LEN: usize = 512;
/// A compression pointer to the name in the question, which directly follows the header (RFC 1035, 4.1.4).
const QUESTION_POINTER: [u8; 2] = [0xc0, HEADER_LEN as u8];

/// The owner name of a DNS record, which is the name that the record belongs to.
pub enum Owner<'a> {
    /// The name in the question.
    Question,
    /// A name other than the one in the question.
    Name(&'a str),
}

/// The section of a DNS reply that a record is added to.
#[derive(Clone, Copy)]
pub enum Section {
    /// The records that answer the question.
    Answer,
    /// The SOA record that accompanies a negative answer.
    Authority,
    /// Related records that save the client another query.
    Additional,
}

/// A DNS reply that is being encoded.
pub struct Reply {
    bytes: Vec<u8>,
    limit: usize,
    counts: [u16; 3],
    /// The upper bits of the extended response code, or `None` if the client did not use EDNS.
    edns: Option<u8>,
}

impl Reply {
    /// Starts a reply to a query. If the query's EDNS version or class is not supported, `Err` holds the finished error reply to
    /// send instead.
    pub fn start(question: &Question<'_>, transport: Transport) -> Result<Self, Vec<u8>> {
        let asked = &question.bytes[..question.end];
        let mut bytes = Vec::with_capacity(USUAL_LEN);
        bytes.extend(asked);
        // Set the response and authoritative flags, copy "recursion desired" from the query, and set "recursion available".
        bytes[2] = 0x84 | (asked[2] & 0x01);
        bytes[3] = 0x80;
        bytes[6..HEADER_LEN].fill(0);
        let room = usize::from(question.max_reply_len(transport)).saturating_sub(if question.edns.is_some() {
            OPT_RECORD_LEN
        } else {
            0
        });
        let mut reply = Self { bytes, limit: room, counts: [0; 3], edns: question.edns.map(|_| 0) };
        match question.edns {
            // Only EDNS version 0 is supported, so reply with `BADVERS` (RFC 6891, 6.1.3).
            Some(edns) if edns.version > 0 => reply.edns = Some(1),
            _ if question.is_internet_class() => return Ok(reply),
            _ => reply.set_code(REFUSED),
        }
        Err(reply.finish())
    }

    /// Sets the reply's response code.
    pub fn set_code(&mut self, code: u8) {
        self.bytes[3] = 0x80 | code;
    }

    /// Whether the answer section has no records.
    pub const fn is_empty(&self) -> bool {
        self.counts[0] == 0
    }

    /// Whether a record of the answer section has been left out.
    pub fn is_truncated(&self) -> bool {
        self.bytes[2] & 0x02 != 0
    }

    /// Adds a record with a time to live of [`TTL`] seconds. A record that does not fit is left out. If it belongs to the answer
    /// section, the truncation flag is set.
    pub fn add(&mut self, section: Section, owner: Owner<'_>, kind: u16, data: &[u8]) {
        let begin = self.bytes.len();
        match owner {
            Owner::Question => self.bytes.extend(QUESTION_POINTER),
            Owner::Name(name) => append_name(&mut self.bytes, name),
        }
        self.bytes.extend(kind.to_be_bytes());
        self.bytes.extend([0, 1]);
        self.bytes.extend(TTL.to_be_bytes());
        self.bytes.extend((data.len() as u16).to_be_bytes());
        self.bytes.extend(data);
        if self.bytes.len() <= self.limit {
            self.counts[section as usize] += 1;
            return;
        }
        self.bytes.truncate(begin);
        if matches!(section, Section::Answer) {
            self.bytes[2] |= 0x02;
        }
    }

    /// Adds an A or AAAA record, depending on the address family.
    pub fn add_address(&mut self, section: Section, owner: Owner<'_>, address: IpAddr) {
        match address {
            IpAddr::V4(address) => self.add(section, owner, kind::A, &address.octets()),
            IpAddr::V6(address) => self.add(section, owner, kind::AAAA, &address.octets()),
        }
    }

    /// Adds the SOA record of a domain, either as the answer or in the authority section of a negative answer.
    pub fn add_authority(&mut self, section: Section, domain: &str) {
        self.add(section, Owner::Name(domain), kind::SOA, &soa_data(domain));
    }

    /// Appends the OPT record if needed, fills in the record counts, and returns the encoded message.
    pub fn finish(mut self) -> Vec<u8> {
        if let Some(high) = self.edns {
            let size = SAFE_UDP_LEN.to_be_bytes();
            self.bytes.extend([0, 0, 41, size[0], size[1], high, 0, 0, 0, 0, 0]);
            self.counts[2] += 1;
        }
        for (at, count) in self.counts.iter().enumerate() {
            self.bytes[6 + 2 * at..8 + 2 * at].copy_from_slice(&count.to_be_bytes());
        }
        self.bytes
    }
}

/// Encodes a name in DNS wire format, without compression. A label that is too long is truncated, which at worst yields a name
/// that does not exist.
pub fn encode_name(name: &str) -> Vec<u8> {
    let mut out = Vec::with_capacity(name.len() + 2);
    append_name(&mut out, name);
    out
}

fn append_name(out: &mut Vec<u8>, name: &str) {
    for label in name.trim_end_matches('.').split('.').filter(|label| !label.is_empty()) {
        let label = &label.as_bytes()[..label.len().min(63)];
        out.push(label.len() as u8);
        out.extend(label);
    }
    out.push(0);
}

/// Encodes the data of an SRV record: priority 1, then weight, port and host (RFC 2782).
pub fn srv_data(weight: u16, port: u16, host: &str) -> Vec<u8> {
    [1, weight, port].into_iter().flat_map(u16::to_be_bytes).chain(encode_name(host)).collect()
}

/// Encodes the data of a domain's SOA record. Its last field is the time for which negative answers may be cached (RFC 2308,
/// section 5).
fn soa_data(domain: &str) -> Vec<u8> {
    let mut data = Vec::with_capacity(USUAL_LEN);
    for label in ["ns", "hostmaster"] {
        data.push(label.len() as u8);
        data.extend(label.as_bytes());
        append_name(&mut data, domain);
    }
    data.extend([1, 60, 60, 60, TTL].map(u32::to_be_bytes).as_flattened());
    data
}

/// Whether a query for the type `wanted` is answered with records of the type `kind`.
pub const fn matches_type(wanted: u16, kind: u16) -> bool {
    wanted == kind || wanted == kind::ANY
}

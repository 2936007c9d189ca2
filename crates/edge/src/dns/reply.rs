//! Bytes of a reply, record by record: what was asked is copied, and names of the answer lead back to it. Pure.

use super::{
    TTL,
    question::{HEADER_LEN, Question, SAFE_UDP_LEN, Transport},
};
use std::net::IpAddr;

/// Kinds of records (RFC 1035, 3.2.2; RFC 3596; RFC 2782).
pub mod kind {
    /// An address of IPv4.
    pub const A: u16 = 1;
    /// Another name of the same.
    pub const CNAME: u16 = 5;
    /// Who speaks for a domain.
    pub const SOA: u16 = 6;
    /// The name of an address.
    pub const PTR: u16 = 12;
    /// An address of IPv6.
    pub const AAAA: u16 = 28;
    /// Where a service is.
    pub const SRV: u16 = 33;
    /// Whatever there is.
    pub const ANY: u16 = 255;
}

/// "There is no such name".
pub const NXDOMAIN: u8 = 3;
/// "Nobody here answers that".
const REFUSED: u8 = 5;
/// The record that says what we know of EDNS.
const OPT_RECORD_LEN: usize = 11;
/// The name that was asked for, as a pointer to where it stands (RFC 1035, 4.1.4).
const QUESTION_POINTER: [u8; 2] = [0xc0, HEADER_LEN as u8];

/// Whose record it is.
pub enum Owner<'a> {
    /// The name that was asked for.
    Question,
    /// Another.
    Name(&'a str),
}

/// Where in the reply a record stands.
#[derive(Clone, Copy)]
pub enum Section {
    /// What was asked for.
    Answer,
    /// Who says that there is nothing.
    Authority,
    /// What would be asked for next.
    Additional,
}

/// A reply that is being written.
pub struct Reply {
    bytes: Vec<u8>,
    limit: usize,
    counts: [u16; 3],
    /// The highest bits of the code, if the client speaks EDNS.
    edns: Option<u8>,
}

impl Reply {
    /// Begins to answer a question; or the whole answer, if there is nothing to be looked for.
    pub fn start(question: &Question<'_>, transport: Transport) -> Result<Self, Vec<u8>> {
        let asked = &question.bytes[..question.end];
        let mut bytes = Vec::with_capacity(SAFE_UDP_LEN.into());
        bytes.extend(asked);
        // An answer by the authority; "recursion desired" as it was asked; recursion is available.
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
            // A later version than ours (RFC 6891, 6.1.3).
            Some(edns) if edns.version > 0 => reply.edns = Some(1),
            _ if question.is_internet_class() => return Ok(reply),
            _ => reply.set_code(REFUSED),
        }
        Err(reply.finish())
    }

    /// Says with a code how it went.
    pub fn set_code(&mut self, code: u8) {
        self.bytes[3] = 0x80 | code;
    }

    /// Whether nothing was answered.
    pub const fn is_empty(&self) -> bool {
        self.counts[0] == 0
    }

    /// Adds a record that may be kept for [`TTL`] seconds. Answers that do not fit are left out, which the reply says.
    pub fn add(&mut self, section: Section, owner: Owner<'_>, kind: u16, data: &[u8]) {
        let begin = self.bytes.len();
        match owner {
            Owner::Question => self.bytes.extend(QUESTION_POINTER),
            Owner::Name(name) => self.bytes.extend(encode_name(name)),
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

    /// Adds an address.
    pub fn add_address(&mut self, section: Section, owner: Owner<'_>, address: IpAddr) {
        match address {
            IpAddr::V4(address) => self.add(section, owner, kind::A, &address.octets()),
            IpAddr::V6(address) => self.add(section, owner, kind::AAAA, &address.octets()),
        }
    }

    /// Says who speaks for a domain: in the answer, or instead of one.
    pub fn add_authority(&mut self, section: Section, domain: &str) {
        self.add(section, Owner::Name(domain), kind::SOA, &soa_data(domain));
    }

    /// The whole message.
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

/// A name as bytes, without pointers. Labels that are too long are cut, which only makes the name unknown.
pub fn encode_name(name: &str) -> Vec<u8> {
    let mut out = Vec::with_capacity(name.len() + 2);
    for label in name.trim_end_matches('.').split('.').filter(|label| !label.is_empty()) {
        let label = &label.as_bytes()[..label.len().min(63)];
        out.push(label.len() as u8);
        out.extend(label);
    }
    out.push(0);
    out
}

/// Where a service is: priority, weight, port, host (RFC 2782).
pub fn srv_data(weight: u16, port: u16, host: &str) -> Vec<u8> {
    [1, weight, port].into_iter().flat_map(u16::to_be_bytes).chain(encode_name(host)).collect()
}

/// Who speaks for a domain. Its last number is how long "does not exist" may be kept (RFC 2308, section 5).
fn soa_data(domain: &str) -> Vec<u8> {
    let names = [encode_name(&format!("ns.{domain}")), encode_name(&format!("hostmaster.{domain}"))].concat();
    let numbers = [1, 60, 60, 60, TTL].into_iter().flat_map(u32::to_be_bytes);
    names.into_iter().chain(numbers).collect()
}

/// Whether somebody who asks for this kind is told records of that.
pub const fn matches_type(wanted: u16, kind: u16) -> bool {
    wanted == kind || wanted == kind::ANY
}

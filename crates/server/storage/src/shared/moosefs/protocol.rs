//! Queries a MooseFS master through the port for clients, with the requests that MooseFS's own monitoring uses.
//!
//! A message is its type and the length of its body, and then the body. Numbers are big-endian, and a reply's type is one above
//! the request's.

use crate::shared::context::CONNECT_TIMEOUT;
use model::volume::shared_storage::ChunkCount;
use std::{
    io::{self, Read as _, Write as _},
    net::{Ipv4Addr, SocketAddrV4, TcpStream},
};

const CHUNK_SERVERS: u32 = 500;
const INFO: u32 = 510;
const CHUNK_MATRICES: u32 = 516;
const METALOGGERS: u32 = 522;
/// The maximum length of a reply, in bytes. It is enough for more than 10,000 chunk servers.
const MAX_REPLY_BYTES: u32 = 1 << 20;
/// The most keep-alive messages that are skipped before a reply. The master sends one a second.
const MAX_SKIPPED: usize = 4;
/// The number of rows and columns of a matrix of chunks.
const SIDE: usize = 11;

/// A connection to a master.
pub struct Connection(TcpStream);

/// A chunk server that is connected to the master.
#[derive(Debug, PartialEq, Eq)]
pub struct ChunkServer {
    pub address: SocketAddrV4,
    /// Whether it has a usable disk. It has none while it starts, and after it has given its disk up because of errors.
    pub has_disk: bool,
}

impl Connection {
    pub fn new(stream: TcpStream) -> io::Result<Self> {
        stream.set_read_timeout(Some(CONNECT_TIMEOUT)).map(|()| Self(stream))
    }

    fn ask(&mut self, request: u32) -> io::Result<Vec<u8>> {
        self.0.write_all([request.to_be_bytes(), [0; 4]].as_flattened())?;
        for _ in 0..=MAX_SKIPPED {
            let mut header = [[0; 4]; 2];
            self.0.read_exact(header.as_flattened_mut())?;
            let [kind, length] = header.map(u32::from_be_bytes);
            if length > MAX_REPLY_BYTES {
                break;
            }
            let mut body = vec![0; length as usize];
            self.0.read_exact(&mut body)?;
            if kind == request + 1 {
                return Ok(body);
            }
        }
        Err(io::ErrorKind::InvalidData.into())
    }

    pub fn chunk_servers(&mut self) -> io::Result<Vec<ChunkServer>> {
        let info = self.ask(INFO)?;
        let major = number(info.get(..2).ok_or(io::ErrorKind::InvalidData)?);
        parse_chunk_servers(&self.ask(CHUNK_SERVERS)?, major).ok_or_else(|| io::ErrorKind::InvalidData.into())
    }

    /// Counts the chunks that lack copies. The result does not say whose copies were counted.
    pub fn chunks(&mut self) -> io::Result<ChunkCount> {
        parse_chunks(&self.ask(CHUNK_MATRICES)?).ok_or_else(|| io::ErrorKind::InvalidData.into())
    }

    /// Returns the addresses of the connected metaloggers. The reply has a version and an address for each.
    pub fn metaloggers(&mut self) -> io::Result<Vec<Ipv4Addr>> {
        Ok(self.ask(METALOGGERS)?.chunks_exact(8).map(|entry| address(&entry[4..])).collect())
    }
}

fn number(bytes: &[u8]) -> u64 {
    bytes.iter().fold(0, |sum, byte| (sum << 8) | u64::from(*byte))
}

fn address(bytes: &[u8]) -> Ipv4Addr {
    Ipv4Addr::new(bytes[0], bytes[1], bytes[2], bytes[3])
}

/// Parses the list of chunk servers, and returns those that are connected. An entry starts with flags, a version and an address,
/// which MooseFS 4 gives twice. They are followed by a port, an id, the used space and the total space.
fn parse_chunk_servers(reply: &[u8], major: u64) -> Option<Vec<ChunkServer>> {
    const DISCONNECTED: u8 = 1;
    let (length, port) = if major >= 4 { (73, 12) } else { (69, 8) };
    let entries = reply.chunks_exact(length);
    let is_whole = entries.remainder().is_empty();
    let connected = entries.filter(|entry| entry[0] & DISCONNECTED == 0).map(|entry| ChunkServer {
        address: SocketAddrV4::new(address(&entry[4..]), u16::from_be_bytes([entry[port], entry[port + 1]])),
        has_disk: number(&entry[port + 12..port + 20]) > 0,
    });
    is_whole.then(|| connected.collect())
}

/// Parses a byte that is zero unless the master is still counting, and then a matrix of chunk counts, by desired and actual number
/// of copies. The first row has the chunks that are being deleted.
fn parse_chunks(reply: &[u8]) -> Option<ChunkCount> {
    let (progress, matrices) = reply.split_first()?;
    let matrix: Vec<u64> = matrices.get(..4 * SIDE * SIDE)?.chunks_exact(4).map(number).collect();
    let mut count = ChunkCount { is_provisional: *progress != 0, ..ChunkCount::default() };
    for (goal, by_copies) in matrix.chunks(SIDE).enumerate().skip(1) {
        count.missing += by_copies[0];
        count.single += by_copies[1];
        count.pending += by_copies[1..goal].iter().sum::<u64>();
    }
    Some(count)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn chunks_are_counted_by_their_copies() {
        let mut matrix = [[0_u32; SIDE]; SIDE];
        (matrix[0][0], matrix[2][0], matrix[2][1], matrix[2][2], matrix[3][2]) = (50, 1, 2, 70, 4);
        let reply = |progress: u8| -> Vec<u8> {
            std::iter::once(progress).chain(matrix.as_flattened().iter().flat_map(|count| count.to_be_bytes())).collect()
        };
        assert_eq!(parse_chunks(&reply(0)), Some(ChunkCount { pending: 6, single: 2, missing: 1, ..ChunkCount::default() }));
        assert!(parse_chunks(&reply(2)).unwrap().is_provisional);
        assert_eq!(parse_chunks(&reply(0)[..100]), None);
    }

    #[test]
    fn the_connected_chunk_servers_of_both_versions_are_found() {
        for (major, length, port) in [(3, 69, 8), (4, 73, 12)] {
            let entry = |flags: u8, total: u8| {
                let mut entry = vec![0_u8; length];
                entry[4..8].copy_from_slice(&[10, 0, 0, 2]);
                entry[port..port + 2].copy_from_slice(&7501_u16.to_be_bytes());
                (entry[0], entry[port + 19]) = (flags, total);
                entry
            };
            let (reply, address) = ([entry(0, 1), entry(1, 0), entry(2, 0)].concat(), "10.0.0.2:7501".parse().unwrap());
            let expected = [true, false].map(|has_disk| ChunkServer { address, has_disk });
            assert_eq!(parse_chunk_servers(&reply, major).unwrap(), expected);
            assert_eq!(parse_chunk_servers(&reply[1..], major), None);
        }
    }
}

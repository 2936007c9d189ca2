//! The frames of SPDY/3.1, as Kubernetes clients use them.
//!
//! Their library, moby/spdystream, neither sends nor obeys window updates. The only flow control is therefore that of TCP.

use bytes::{Buf as _, Bytes, BytesMut};
use flate2::{Decompress, FlushDecompress};
use std::{collections::BTreeMap, io};

/// The maximum size of a control frame, and of its decompressed headers, in bytes. Clients send about 100.
pub const MAX_CONTROL_BYTES: usize = 4096;
/// The zlib dictionary for headers that the SPDY/3 specification defines.
const DICTIONARY: &[u8] = include_bytes!("dictionary.bin");
/// The start of a zlib stream, with the Adler-32 checksum of the dictionary.
const ZLIB_HEADER: [u8; 6] = [0x78, 0xbb, 0xe3, 0xc6, 0xa7, 0xc2];
/// The first two bytes of a control frame: the control bit and version 3.
const CONTROL: u32 = 0x8003;
const ID_MASK: u32 = 0x7fff_ffff;
const LENGTH_MASK: u32 = 0x00ff_ffff;
/// The flag that ends the sender's half of a stream, in the word that it shares with the length.
const FIN: u32 = 1 << 24;
const SYN_STREAM: u32 = 1;
const SYN_REPLY: u32 = 2;
const RST_STREAM: u32 = 3;
const SETTINGS: u32 = 4;
const PING: u32 = 6;
const HEADERS: u32 = 8;
const REFUSED_STREAM: u32 = 3;

/// The headers of a stream, by their names in lower case.
pub type Headers = BTreeMap<String, String>;

/// What a client has sent. The number identifies the stream or the ping.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Event {
    Open(u32, Headers),
    /// At least one byte of a stream.
    Data(u32, Bytes),
    /// The client sends no more on this stream, but still reads it.
    Finish(u32),
    /// The client has abandoned the stream.
    Reset(u32),
    Ping(u32),
}

/// Decodes a client's bytes. Data is returned as it arrives, so a large data frame is never buffered.
pub struct Decoder {
    buffer: BytesMut,
    /// All header blocks of a connection form one zlib stream.
    inflater: Decompress,
    /// The stream of the current frame.
    stream: u32,
    /// The number of data bytes that the current frame still has.
    remaining: usize,
    /// Whether the stream ends after the current frame.
    finishes: bool,
    last_opened: u32,
}

impl Default for Decoder {
    fn default() -> Self {
        Self {
            buffer: BytesMut::new(),
            inflater: Decompress::new(true),
            stream: 0,
            remaining: 0,
            finishes: false,
            last_opened: 0,
        }
    }
}

impl Decoder {
    pub fn push(&mut self, bytes: &[u8]) {
        self.buffer.extend_from_slice(bytes);
    }

    /// Returns the next event, or `None` if more bytes are needed. An error ends the connection.
    pub fn next_event(&mut self) -> io::Result<Option<Event>> {
        loop {
            if self.remaining > 0 {
                let length = self.remaining.min(self.buffer.len());
                self.remaining -= length;
                return Ok((length > 0).then(|| Event::Data(self.stream, self.buffer.split_to(length).freeze())));
            }
            if std::mem::take(&mut self.finishes) {
                return Ok(Some(Event::Finish(self.stream)));
            }
            let Some(mut head) = self.buffer.get(..8) else { return Ok(None) };
            let (first, second) = (head.get_u32(), head.get_u32());
            let (length, finishes) = ((second & LENGTH_MASK) as usize, second & FIN != 0);
            if first <= ID_MASK {
                self.buffer.advance(8);
                (self.stream, self.remaining, self.finishes) = (first, length, finishes);
                continue;
            }
            if first >> 16 != CONTROL || length > MAX_CONTROL_BYTES {
                return Err(io::Error::other("a control frame is too large, or is not of version 3"));
            }
            if self.buffer.len() < 8 + length {
                return Ok(None);
            }
            let frame = self.buffer.split_to(8 + length);
            if let Some(event) = self.decode_control(first & 0xffff, finishes, &frame[8..])? {
                return Ok(Some(event));
            }
        }
    }

    fn decode_control(&mut self, kind: u32, finishes: bool, mut body: &[u8]) -> io::Result<Option<Event>> {
        match kind {
            SYN_STREAM => {
                let id = take_u32(&mut body)? & ID_MASK;
                if id <= self.last_opened || id & 1 == 0 {
                    return Err(io::Error::other("the ids of a client's streams must be odd and must increase"));
                }
                (self.last_opened, self.stream, self.finishes) = (id, id, finishes);
                // The associated stream and the priority are not used.
                take(&mut body, 6)?;
                Ok(Some(Event::Open(id, self.decode_headers(body)?)))
            }
            SYN_REPLY | HEADERS => {
                (self.stream, self.finishes) = (take_u32(&mut body)? & ID_MASK, finishes);
                self.decode_headers(body).map(|_| None)
            }
            RST_STREAM => Ok(Some(Event::Reset(take_u32(&mut body)? & ID_MASK))),
            PING => Ok(Some(Event::Ping(take_u32(&mut body)?))),
            _ => Ok(None),
        }
    }

    fn decode_headers(&mut self, block: &[u8]) -> io::Result<Headers> {
        let (mut plain, start) = (Vec::with_capacity(MAX_CONTROL_BYTES + 1), self.inflater.total_in());
        if let Err(error) = self.inflater.decompress_vec(block, &mut plain, FlushDecompress::Sync) {
            if error.needs_dictionary().is_none() {
                return Err(error.into());
            }
            let rest = block.get((self.inflater.total_in() - start) as usize..).unwrap_or_default();
            self.inflater.set_dictionary(DICTIONARY)?;
            self.inflater.decompress_vec(rest, &mut plain, FlushDecompress::Sync)?;
        }
        if plain.len() > MAX_CONTROL_BYTES {
            return Err(io::Error::other("the headers of a stream are too large"));
        }
        let (mut rest, mut headers) = (plain.as_slice(), Headers::new());
        for _ in 0..take_u32(&mut rest)? {
            headers.insert(take_text(&mut rest)?.to_ascii_lowercase(), take_text(&mut rest)?.to_owned());
        }
        Ok(headers)
    }
}

fn take<'a>(bytes: &mut &'a [u8], length: usize) -> io::Result<&'a [u8]> {
    let (taken, rest) = bytes.split_at_checked(length).ok_or_else(|| io::Error::other("a control frame is truncated"))?;
    *bytes = rest;
    Ok(taken)
}

fn take_u32(bytes: &mut &[u8]) -> io::Result<u32> {
    Ok(take(bytes, 4)?.get_u32())
}

fn take_text<'a>(bytes: &mut &'a [u8]) -> io::Result<&'a str> {
    let length = take_u32(bytes)? as usize;
    std::str::from_utf8(take(bytes, length)?).map_err(io::Error::other)
}

fn frame(first: u32, flags: u32, body: &[u8]) -> Bytes {
    [&first.to_be_bytes()[..], &(flags | body.len() as u32).to_be_bytes()[..], body].concat().into()
}

fn control(kind: u32, body: &[u8]) -> Bytes {
    frame((CONTROL << 16) | kind, 0, body)
}

/// Encodes headers as a stored block and a flush marker. That is valid zlib, and saves the memory of a compressor.
fn header_block(headers: &[[&str; 2]], is_first: bool) -> Vec<u8> {
    let mut plain = (headers.len() as u32).to_be_bytes().to_vec();
    for text in headers.iter().flatten() {
        plain.extend((text.len() as u32).to_be_bytes());
        plain.extend(text.as_bytes());
    }
    let mut block = if is_first { ZLIB_HEADER.to_vec() } else { Vec::new() };
    for content in [plain, Vec::new()] {
        let [low, high] = (content.len() as u16).to_le_bytes();
        block.extend([0, low, high, !low, !high]);
        block.extend(content);
    }
    block
}

/// Encodes the frame by which a client opens a stream, for tests. The first stream must have the id 1.
pub fn open(id: u32, headers: &[[&str; 2]]) -> Bytes {
    control(SYN_STREAM, &[id.to_be_bytes().to_vec(), vec![0; 6], header_block(headers, id == 1)].concat())
}

/// Encodes the acceptance of a stream. `is_first` is true for the first one on a connection.
pub(crate) fn reply(id: u32, is_first: bool) -> Bytes {
    control(SYN_REPLY, &[id.to_be_bytes().to_vec(), header_block(&[], is_first)].concat())
}

pub(crate) fn refuse(id: u32) -> Bytes {
    control(RST_STREAM, &[id.to_be_bytes(), REFUSED_STREAM.to_be_bytes()].concat())
}

/// Encodes less than 16 MiB of a stream.
pub fn data(id: u32, bytes: &[u8]) -> Bytes {
    frame(id, 0, bytes)
}

pub fn finish(id: u32) -> Bytes {
    frame(id, FIN, &[])
}

pub fn ping(id: u32) -> Bytes {
    control(PING, &id.to_be_bytes())
}

/// Encodes a frame without effect. A ping could cause a deadlock, because a client stops reading until it has sent the answer.
pub(crate) fn keepalive() -> Bytes {
    control(SETTINGS, &[0; 4])
}

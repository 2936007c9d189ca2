//! Serves GETSPEC, the glusterd call that returns a volfile and the only one that GlusterFS's programs need. It uses ONC RPC
//! (RFC 5531) on a socket that only root can reach.
//!
//! A program that reads its volfile from disk never reloads it. A program that uses GETSPEC fetches the volfile again on SIGHUP,
//! without closing its open files. While the agent is down, the program keeps its current volfile.

use crate::shared::context::remove;
use nix::sys::socket::{Shutdown, shutdown};
use std::{
    fs,
    io::{self, Read as _, Write as _},
    os::{
        fd::AsRawFd as _,
        unix::net::{UnixListener, UnixStream},
    },
    path::Path,
    thread::Builder,
    time::Duration,
};

/// The RPC program, version and procedure numbers of GETSPEC.
const GETSPEC: [u32; 3] = [14_398_633, 2, 2];
/// The bit in an RPC record mark that flags the last fragment.
const LAST_FRAGMENT: u32 = 1 << 31;
/// The maximum size of an RPC call, in bytes. A real call has about 200 bytes.
const CALL_MAX: u32 = 1 << 16;
/// The delay after accepting a connection has failed.
const ACCEPT_RETRY_DELAY: Duration = Duration::from_secs(1);

/// Serves the volfiles in its socket's directory until it is dropped.
pub struct Server(UnixListener);

impl Server {
    pub fn start(socket: &Path) -> io::Result<Self> {
        let listener = remove(socket).and_then(|()| UnixListener::bind(socket))?;
        let (own, socket) = (listener.try_clone()?, socket.to_owned());
        Builder::new().spawn(move || {
            for stream in own.incoming() {
                let socket = socket.clone();
                match stream.and_then(|stream| Builder::new().spawn(move || serve_connection(stream, &socket))) {
                    Ok(_) => {}
                    // The listener was shut down.
                    Err(error) if error.kind() == io::ErrorKind::InvalidInput => return,
                    Err(_) => std::thread::sleep(ACCEPT_RETRY_DELAY),
                }
            }
        })?;
        Ok(Self(listener))
    }
}

impl Drop for Server {
    fn drop(&mut self) {
        let _ = shutdown(self.0.as_raw_fd(), Shutdown::Both);
    }
}

fn serve_connection(mut stream: UnixStream, socket: &Path) -> io::Result<()> {
    loop {
        let mut mark = [0; 4];
        stream.read_exact(&mut mark)?;
        let mut call = vec![0; (u32::from_be_bytes(mark) & !LAST_FRAGMENT).min(CALL_MAX) as usize];
        stream.read_exact(&mut call)?;
        let reply =
            reply(&call, |key| fs::read(socket.with_file_name(format!("{key}.vol"))).ok()).ok_or(io::ErrorKind::InvalidData)?;
        stream.write_all(&[&(reply.len() as u32 | LAST_FRAGMENT).to_be_bytes(), &reply[..]].concat())?;
    }
}

fn reply(mut call: &[u8], volfile: impl FnOnce(&str) -> Option<Vec<u8>>) -> Option<Vec<u8>> {
    let call = &mut call;
    let (id, _call, _rpc_version) = (read_u32(call)?, read_u32(call)?, read_u32(call)?);
    // Builds the header of an accepted RPC reply with an empty verifier, followed by `rest`.
    let accepted = |rest: &[u32]| [id, 1, 0, 0, 0].iter().chain(rest).flat_map(|word| word.to_be_bytes()).collect::<Vec<_>>();
    if [read_u32(call)?, read_u32(call)?, read_u32(call)?] != GETSPEC {
        const PROC_UNAVAIL: u32 = 3;
        return Some(accepted(&[PROC_UNAVAIL]));
    }
    let (_credentials, _verifier, key) = (read_tagged_bytes(call)?, read_tagged_bytes(call)?, read_tagged_bytes(call)?);
    let text = volfile(str::from_utf8(key).ok().filter(|key| !key.contains('/'))?)?;
    // The body is the success status, `op_ret`, `op_errno`, the volfile and an empty `xdata`.
    let length = text.len() as u32;
    let mut reply = [accepted(&[0, length, 0, length]), text].concat();
    reply.resize(reply.len().next_multiple_of(4) + 4, 0);
    Some(reply)
}

fn read_u32(call: &mut &[u8]) -> Option<u32> {
    Some(u32::from_be_bytes(call.split_off(..4)?.try_into().ok()?))
}

/// Skips one 32-bit word, then reads a length-prefixed byte string that is padded to four bytes.
fn read_tagged_bytes<'a>(call: &mut &'a [u8]) -> Option<&'a [u8]> {
    let (_, length) = (read_u32(call)?, read_u32(call)? as usize);
    call.split_off(..length.next_multiple_of(4))?.get(..length)
}

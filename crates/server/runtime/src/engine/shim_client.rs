//! The agent's client for shims: reads the start message of a new shim, and sends requests on its control socket.

use crate::{
    Error, Result,
    paths::{SOCKET, socket_in},
    record::Started,
    shim::control::{LINE_MAX, Request, Response},
    sys,
};
use nix::sys::socket::{MsgFlags, getsockopt, recv, sockopt::PeerCredentials};
use std::{
    io::{Read as _, Write as _},
    os::{
        fd::{AsFd as _, AsRawFd as _, OwnedFd},
        unix::net::UnixStream,
    },
    path::Path,
    time::Duration,
};

/// The timeout for a shim to report whether its pod started, in milliseconds.
const START_TIMEOUT_MS: i32 = 90_000;
/// The timeout for a shim's response to a request.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(10);
/// A shim normally responds at once. After this many milliseconds without a response it is sent SIGCONT, in case SIGSTOP has
/// stopped it.
const SIGCONT_DELAY_MS: i32 = 500;
/// Maximum size in bytes of the message in which a new shim reports whether its pod started.
const MAX_START_MESSAGE_BYTES: usize = 64 << 10;

/// Connects to the shim's control socket in a pod's run directory.
pub fn connect(run: &Path) -> Result<UnixStream> {
    let directory = sys::open_directory(run)?;
    UnixStream::connect(socket_in(&directory)).map_err(|e| Error::io("reach the shim at", &run.join(SOCKET), e))
}

/// Sends one request, and wakes a shim that does not respond.
fn write_request(connection: &mut UnixStream, request: &Request) -> Result<()> {
    let mut line = serde_json::to_vec(request).map_err(|e| Error::text(e.to_string()))?;
    line.push(b'\n');
    let set = connection.set_read_timeout(Some(RESPONSE_TIMEOUT)).and_then(|()| connection.write_all(&line));
    set.map_err(|e| Error::call("send a request to the shim", e))?;
    if !sys::wait_readable(connection.as_fd(), SIGCONT_DELAY_MS)? {
        let shim = getsockopt(&connection, PeerCredentials).map_err(|e| Error::call("find the shim", e))?.pid();
        // If the shim has just exited, the read below reports that.
        let _ = sys::pidfd(shim).and_then(|shim| sys::pidfd_signal(shim.as_fd(), libc::SIGCONT));
    }
    Ok(())
}

/// Returns copies of the listening sockets that are mounted in the shim's pod.
pub fn request_listeners(mut connection: UnixStream) -> Result<Vec<OwnedFd>> {
    write_request(&mut connection, &Request::Listeners)?;
    Ok(sys::fd_passing::receive(connection.as_fd(), &mut [0])?.1)
}

/// Sends one request and reads the response. Returns the connection for further use.
pub fn send_request(mut connection: UnixStream, request: &Request) -> Result<(UnixStream, Response)> {
    write_request(&mut connection, request)?;
    let answer = read_line(&mut connection).map_err(|error| Error::call("read from the shim", error))?;
    connection.set_read_timeout(None).map_err(|e| Error::call("send a request to the shim", e))?;
    let response =
        serde_json::from_slice(&answer).map_err(|_| Error::call("read from the shim", std::io::ErrorKind::UnexpectedEof))?;
    Ok((connection, response))
}

/// Reads exactly one line. The bytes after it are container output, and stay in the socket.
fn read_line(connection: &mut UnixStream) -> std::io::Result<Vec<u8>> {
    let (mut line, mut buffer) = (Vec::new(), [0; 1024]);
    while line.len() < LINE_MAX {
        let seen = match recv(connection.as_raw_fd(), &mut buffer, MsgFlags::MSG_PEEK) {
            Ok(seen) => &mut buffer[..seen],
            // A read with a timeout is interrupted when the process is stopped and resumed (signal(7)).
            Err(nix::Error::EINTR) => continue,
            Err(error) => return Err(error.into()),
        };
        let end = seen.iter().position(|byte| *byte == b'\n');
        let taken = end.map_or(seen.len(), |end| end + 1);
        connection.read_exact(&mut seen[..taken])?;
        line.extend_from_slice(&seen[..end.unwrap_or(taken)]);
        if end.is_some() || taken == 0 {
            break;
        }
    }
    Ok(line)
}

/// Reads from a new shim's standard output whether its pod started.
pub fn read_start_message(out: &OwnedFd) -> Result<Started> {
    let mut text = Vec::new();
    let mut buffer = [0; 4096];
    while !text.ends_with(b"\n") && text.len() < MAX_START_MESSAGE_BYTES {
        if !sys::wait_readable(out.as_fd(), START_TIMEOUT_MS)? {
            return Err(Error::call("start the pod", std::io::ErrorKind::TimedOut));
        }
        match sys::read_some(out, &mut buffer).map_err(|e| Error::call("read from the shim", e))? {
            0 => break,
            length => text.extend_from_slice(&buffer[..length]),
        }
    }
    serde_json::from_slice(&text).map_err(|_| {
        Error::call("start the pod", std::io::Error::other("the shim exited without a message; is its executable complete?"))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn bytes_after_the_line_stay_in_the_socket() {
        let (mut ours, mut shim) = UnixStream::pair().unwrap();
        shim.write_all(b"\"done\"\noutput").unwrap();
        drop(shim);
        assert_eq!(read_line(&mut ours).unwrap(), b"\"done\"");
        let mut rest = String::new();
        ours.read_to_string(&mut rest).unwrap();
        assert_eq!((rest.as_str(), read_line(&mut ours).unwrap().len()), ("output", 0));
        let (mut ours, mut shim) = UnixStream::pair().unwrap();
        let long = [b'x'; 3000];
        std::thread::spawn(move || [&long[..1500], &long[1500..], b"\n"].iter().for_each(|part| shim.write_all(part).unwrap()));
        assert_eq!(read_line(&mut ours).unwrap(), long);
    }
}

//! Passes file descriptors to another process over a Unix socket (`SCM_RIGHTS`).

use crate::{Error, Result};
use nix::sys::socket::{ControlMessage, ControlMessageOwned, MsgFlags, recvmsg, sendmsg};
use serde::{Serialize, de::DeserializeOwned};
use std::{
    io::{IoSlice, IoSliceMut, Read as _},
    os::{
        fd::{AsFd as _, AsRawFd as _, BorrowedFd, FromRawFd as _, OwnedFd, RawFd},
        unix::net::UnixStream,
    },
};

/// Maximum number of descriptors in one message.
pub const MAX: usize = 3;
/// Maximum size of a JSON value, in bytes.
const VALUE_MAX: u32 = 8 << 20;

/// Sends bytes (at least one) with descriptors.
pub fn send(socket: BorrowedFd<'_>, bytes: &[u8], descriptors: &[RawFd]) -> Result<()> {
    let message = [ControlMessage::ScmRights(descriptors)];
    let messages: &[ControlMessage<'_>] = if descriptors.is_empty() { &[] } else { &message };
    let mut sent = sendmsg::<()>(socket.as_raw_fd(), &[IoSlice::new(bytes)], messages, MsgFlags::MSG_NOSIGNAL, None)
        .map_err(|e| Error::call("send descriptors", e))?;
    while sent < bytes.len() {
        sent += sendmsg::<()>(socket.as_raw_fd(), &[IoSlice::new(&bytes[sent..])], &[], MsgFlags::MSG_NOSIGNAL, None)
            .map_err(|e| Error::call("send", e))?;
    }
    Ok(())
}

/// Receives bytes and the descriptors that came with them.
pub fn receive(socket: BorrowedFd<'_>, buffer: &mut [u8]) -> Result<(usize, Vec<OwnedFd>)> {
    let mut space = nix::cmsg_space!([RawFd; MAX]);
    let mut slices = [IoSliceMut::new(buffer)];
    let message = loop {
        let flags = MsgFlags::MSG_CMSG_CLOEXEC;
        match recvmsg::<()>(socket.as_raw_fd(), &mut slices, Some(&mut space), flags) {
            Err(nix::Error::EINTR) => {}
            other => break other.map_err(|e| Error::call("receive descriptors", e))?,
        }
    };
    let mut all = Vec::new();
    for control in message.cmsgs().map_err(|e| Error::call("receive descriptors", e))? {
        if let ControlMessageOwned::ScmRights(descriptors) = control {
            // SAFETY: the kernel has just created these descriptors, so nothing else owns them.
            all.extend(descriptors.into_iter().map(|fd| unsafe { OwnedFd::from_raw_fd(fd) }));
        }
    }
    Ok((message.bytes, all))
}

/// Sends a value as length-prefixed JSON, together with descriptors.
pub fn send_value<T: Serialize>(socket: BorrowedFd<'_>, value: &T, descriptors: &[RawFd]) -> Result<()> {
    let text = serde_json::to_vec(value).map_err(|e| Error::text(e.to_string()))?;
    let length = u32::try_from(text.len()).ok().filter(|length| *length <= VALUE_MAX);
    let length = length.ok_or_else(|| Error::text("the command is too long"))?;
    send(socket, &length.to_be_bytes(), descriptors)?;
    send(socket, &text, &[])
}

/// Receives exactly one value from [`send_value`]. Returns `None` if the peer has closed the socket or sent invalid data.
pub fn receive_value<T: DeserializeOwned>(mut socket: &UnixStream) -> Result<Option<(T, Vec<OwnedFd>)>> {
    let mut length = [0; 4];
    let (got, descriptors) = receive(socket.as_fd(), &mut length)?;
    let length = u32::from_be_bytes(length);
    if got != 4 || length > VALUE_MAX {
        return Ok(None);
    }
    let mut text = Vec::new();
    let read = std::io::Read::by_ref(&mut socket).take(length.into()).read_to_end(&mut text);
    read.map_err(|e| Error::call("read from the socket", e))?;
    Ok(serde_json::from_slice(&text).ok().map(|value| (value, descriptors)))
}

//! Rounds that carry a file system's own stream of changes, such as that of `btrfs send`, in place of changes to single files.
//!
//! The receiver offers this as an extra label in its inventory. A sender ignores labels that are not its own, so one that knows no
//! streams sends ordinary rounds. A relay forwards both kinds alike.

use crate::{
    Sender,
    blocks::BLOCK,
    frame::{self, Frame, Signal},
    inventory::Item,
    receive::check_free_space,
};
use std::{
    fs::File,
    io::{self, Read, Write},
};

fn label(format: &str, parent: Option<u64>) -> String {
    parent.map_or_else(|| format!("stream {format}"), |parent| format!("stream {format} {parent}"))
}

/// Offers to receive the changes since the snapshot `parent`, or a whole snapshot. Call it before [`crate::Receiver::new`].
pub fn offer(format: &str, parent: Option<u64>, to: &mut dyn Write) -> io::Result<()> {
    frame::write_message(to, &Item::Other(label(format, parent).into_bytes()))
}

/// Whether the receiver has made this [`offer`].
pub fn is_offered(sender: &Sender, format: &str, parent: Option<u64>) -> bool {
    sender.known(&label(format, parent)).is_some()
}

/// Waits for the next round. Returns whether it is a stream, and a reader that is still at the round's start.
pub fn detect(from: &mut dyn Read) -> io::Result<(bool, impl Read)> {
    let mut kind = [0];
    from.read_exact(&mut kind)?;
    // An ordinary round opens a file before it sends data.
    Ok((kind == [frame::DATA], io::Cursor::new(kind).chain(from)))
}

/// Sends `stream` as data frames that carry the id of its snapshot. The caller ends the round once it knows that the stream was
/// complete.
pub fn send(snapshot: u64, stream: &mut dyn Read, to: &mut dyn Write) -> io::Result<()> {
    let mut chunk = Vec::new();
    while (&mut *stream).take(BLOCK).read_to_end(&mut chunk)? > 0 {
        frame::write_data(to, snapshot, &chunk)?;
        chunk.clear();
    }
    Ok(())
}

/// Copies one round to `stream`, and returns the id of its snapshot. Fails if the file system of `disk` gets nearly full.
pub fn receive(from: &mut dyn Read, stream: &mut dyn Write, disk: &File) -> io::Result<u64> {
    let mut snapshot = None;
    loop {
        match frame::read::<()>(from)? {
            Frame::Data(id, chunk) if *snapshot.get_or_insert(id) == id => {
                check_free_space(disk).and_then(|()| stream.write_all(&chunk))?
            }
            Frame::Signal(Signal::End { last: false }) => return snapshot.ok_or_else(frame::unexpected),
            _ => return Err(frame::unexpected()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Receiver, Trees};

    #[test]
    fn a_sender_may_ignore_an_offer() {
        let top = tempfile::tempdir_in("/dev/shm").unwrap();
        let (trees, mut inventory, mut round) =
            (|name| Trees::from([("tree".to_owned(), top.path().join(name))]), Vec::new(), Vec::new());
        std::fs::write(top.path().join("a"), "text").unwrap();
        offer("btrfs", Some(7), &mut inventory).unwrap();
        let mut receiver = Receiver::new(trees("b"), &mut inventory).unwrap();
        let mut sender = Sender::new(trees("a"), &mut &inventory[..]).unwrap();
        assert_eq!([Some(7), Some(8), None].map(|parent| is_offered(&sender, "btrfs", parent)), [true, false, false]);
        sender.round(&mut round, false).unwrap();
        let mut round = &round[..];
        let (is_stream, mut round) = detect(&mut round).unwrap();
        receiver.round(&mut round).unwrap();
        assert!(!is_stream && std::fs::read(top.path().join("b")).unwrap() == b"text");
    }

    #[test]
    fn a_stream_counts_only_once_its_round_has_ended() {
        let (content, disk) = (vec![1; BLOCK as usize + 1], File::open("/dev/shm").unwrap());
        let (mut round, mut received) = (Vec::new(), Vec::new());
        send(7, &mut &content[..], &mut round).unwrap();
        assert!(detect(&mut &round[..]).unwrap().0);
        receive(&mut &round[..], &mut io::sink(), &disk).unwrap_err();
        Signal::End { last: false }.write(&mut round).unwrap();
        assert!(receive(&mut &round[..], &mut received, &disk).unwrap() == 7 && received == content);
    }
}

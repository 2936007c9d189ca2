//! Replicates a volume with its driver's snapshot streams (`btrfs send`), whose cost depends only on what has changed. All
//! functions block.
//!
//! A stream is relative to a read-only snapshot that both servers have, its *parent*. Without one, the servers copy file by file,
//! because a whole stream would need room beside the existing copy and could not be resumed. A whole stream is therefore tried
//! only once, for an empty copy. A server on which a stream fails deletes its snapshots, so the next session finds no parent.

use super::store::{INCOMING, RECEIVED, SENT, VolumeStore};
use driver::volume::SnapshotStreams;
use model::Name;
use std::{
    fs::{self, File},
    io::{self, Read, Write},
    path::{Path, PathBuf},
};
use treesync::{Sender, frame::Signal, stream};

/// The metadata file with the id of the last snapshot that was received completely.
const PARENT_NOTE: &str = "parent";

/// One side's read-only snapshots for the replication of a volume to one server. Each is named by a random id.
pub struct Streams<'a> {
    disk: &'a VolumeStore,
    driver: &'a dyn SnapshotStreams,
    directory: PathBuf,
    parent: Option<u64>,
}

impl<'a> Streams<'a> {
    fn new(disks: &'a [VolumeStore], tree: &str) -> Option<Self> {
        let [disk] = disks else { return None };
        Some(Self { disk, driver: disk.driver.streams()?, directory: disk.tree(tree), parent: None })
    }

    /// Offers to receive streams, if the driver has them and the copy has a parent or is empty.
    pub fn offer(disks: &'a [VolumeStore], to: &mut dyn Write) -> io::Result<Option<Self>> {
        let Some(mut streams) = Self::new(disks, RECEIVED) else { return Ok(None) };
        streams.parent = streams.disk.note(PARENT_NOTE)?.filter(|id| streams.path(*id).exists());
        streams.keep_only(streams.parent)?;
        if streams.parent.is_none() && fs::read_dir(streams.disk.tree(INCOMING))?.next().is_some() {
            return Ok(None);
        }
        stream::offer(streams.format(), streams.parent, to).map(|()| Some(streams))
    }

    /// Accepts the offer of the server `to`, if it has made one that this server can serve.
    pub fn accept(disks: &'a [VolumeStore], to: &Name, sender: &Sender) -> io::Result<Option<Self>> {
        let Some(mut streams) = Self::new(disks, &format!("{SENT}{to}")) else { return Ok(None) };
        streams.parent = streams.ids().into_iter().find(|id| stream::is_offered(sender, streams.format(), Some(*id)));
        streams.keep_only(streams.parent)?;
        let is_first = stream::is_offered(sender, streams.format(), None) && !streams.directory.try_exists()?;
        Ok((is_first || streams.parent.is_some()).then_some(streams))
    }

    /// Sends the state of `tree` as one round. The old parent stays until the next round, because this one may not arrive.
    pub fn send(&mut self, tree: &Path, to: &mut dyn Write) -> io::Result<()> {
        self.keep_only(self.parent)?;
        self.advance(|own| {
            let (id, parent) = (base::env::seed(), own.parent.map(|id| own.path(id)));
            own.driver.snapshot_read_only(tree, &own.path(id))?;
            own.driver.send(&own.path(id), parent.as_deref(), &mut |output| stream::send(id, output, to)).map(|()| id)
        })?;
        Signal::End { last: false }.write(to)
    }

    /// Receives one round, and replaces the `incoming` directory with a writable snapshot of the result.
    pub fn receive(&mut self, from: &mut dyn Read) -> io::Result<()> {
        self.advance(|own| {
            let (mut id, space) = (0, File::open(&own.directory)?);
            own.driver.receive(&own.directory, &mut |input| stream::receive(from, input, &space).map(|sent| id = sent))?;
            own.disk.copy(&own.path(id), &own.disk.tree(INCOMING))?;
            own.disk.set_note(PARENT_NOTE, &id).map(|()| id)
        })?;
        self.keep_only(self.parent)
    }

    /// Runs a round, whose snapshot becomes the parent. Of all errors, only a broken connection leaves the old parent in place.
    fn advance(&mut self, round: impl FnOnce(&Self) -> io::Result<u64>) -> io::Result<()> {
        let result = fs::create_dir_all(&self.directory).and_then(|()| round(self));
        match &result {
            Ok(id) => self.parent = Some(*id),
            Err(error) if matches!(error.kind(), io::ErrorKind::ConnectionAborted | io::ErrorKind::UnexpectedEof) => {
                self.keep_only(self.parent)?;
            }
            Err(error) => {
                tracing::warn!(%error, volume = self.disk.location.name, "the copy continues file by file");
                self.keep_only(None)?;
            }
        }
        result.map(drop)
    }

    /// Deletes all snapshots except `kept`.
    pub fn keep_only(&self, kept: Option<u64>) -> io::Result<()> {
        self.ids().into_iter().filter(|id| Some(*id) != kept).try_for_each(|id| self.disk.driver.remove_tree(&self.path(id)))
    }

    fn ids(&self) -> Vec<u64> {
        super::names(&self.directory).iter().filter_map(|name| name.parse().ok()).collect()
    }

    fn path(&self, id: u64) -> PathBuf {
        self.directory.join(id.to_string())
    }

    fn format(&self) -> &'static str {
        self.disk.location.storage.driver.as_str()
    }
}

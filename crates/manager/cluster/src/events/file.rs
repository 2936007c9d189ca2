//! The event log on disk: one JSON object per line, in a current file and one rotated file. The log survives a crash of the
//! manager, but a power cut may lose recent events.

use api::cluster::event::Event;
use std::{
    collections::VecDeque,
    fs::{self, File},
    io::{self, BufRead as _, BufReader, Write as _},
    os::unix::fs::OpenOptionsExt as _,
    path::{Path, PathBuf},
};

/// The size in bytes at which the file is rotated. One file holds the 10,000 retained events, at about 300 bytes each.
const ROTATE_AT_BYTES: u64 = 4 << 20;

/// Reads the last `limit` events from both files. Skips invalid lines, because a process may have died while writing one.
pub fn read(path: &Path, limit: usize) -> VecDeque<Event> {
    let mut events = VecDeque::new();
    let files = [rotated_path(path), path.to_owned()].into_iter().filter_map(|file| File::open(file).ok());
    for line in files.flat_map(|file| BufReader::new(file).split(b'\n').map_while(Result::ok)) {
        let Ok(event) = serde_json::from_slice::<Event>(&line) else { continue };
        if events.len() == limit {
            events.pop_front();
        }
        events.push_back(event);
    }
    events
}

/// Deletes both files.
pub fn remove(path: &Path) -> io::Result<()> {
    [rotated_path(path), path.to_owned()].into_iter().filter(|file| file.exists()).try_for_each(fs::remove_file)
}

/// Flushes both files to the disk.
pub fn sync(path: &Path) -> io::Result<()> {
    [rotated_path(path), path.to_owned()]
        .into_iter()
        .filter(|file| file.exists())
        .try_for_each(|file| File::open(file)?.sync_all())
}

fn rotated_path(path: &Path) -> PathBuf {
    path.with_extension("1")
}

/// Appends events to the file and rotates it.
pub struct Writer {
    path: PathBuf,
    file: Option<File>,
    limit: u64,
}

impl Writer {
    /// Creates a writer. The file is opened on the first append.
    pub const fn new(path: PathBuf) -> Self {
        Self { path, file: None, limit: ROTATE_AT_BYTES }
    }

    /// Appends these events, either all or none.
    pub fn append(&mut self, events: &[Event]) -> io::Result<()> {
        // Terminate any line that a previous process left unfinished.
        let mut text = if self.file.is_none() { b"\n".to_vec() } else { Vec::new() };
        for event in events {
            serde_json::to_writer(&mut text, event)?;
            text.push(b'\n');
        }
        let mut file = match self.file.take() {
            Some(file) => file,
            None => File::options().create(true).append(true).mode(0o600).open(&self.path)?,
        };
        let before = file.metadata()?.len();
        if let Err(error) = file.write_all(&text) {
            file.set_len(before)?;
            return Err(error);
        }
        if before + text.len() as u64 >= self.limit {
            return fs::rename(&self.path, rotated_path(&self.path));
        }
        self.file = Some(file);
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use api::{Timestamp, cluster::event::ObjectKind};

    fn event(sequence: u64) -> Event {
        let (noun, name, message) = (ObjectKind::Job, "web".to_owned(), "scaled".to_owned());
        Event {
            sequence,
            at: Timestamp(sequence),
            noun,
            name,
            message,
            reason: Default::default(),
            object: None,
            actor: None,
            instance: None,
        }
    }

    #[test]
    fn the_files_stay_small_and_hold_the_latest_without_gaps() {
        let top = tempfile::tempdir().unwrap();
        let path = top.path().join("events");
        let mut writer = Writer { limit: 4000, ..Writer::new(path.clone()) };
        for sequence in 1..=200 {
            writer.append(&[event(sequence)]).unwrap();
        }
        let size: u64 = fs::read_dir(top.path()).unwrap().map(|file| file.unwrap().metadata().unwrap().len()).sum();
        assert!(size <= 8200, "{size}");
        let found = read(&path, 1000);
        assert!(found.len() > 20 && found.back() == Some(&event(200)), "{found:?}");
        assert!(found.iter().zip(found.iter().skip(1)).all(|(one, next)| one.sequence + 1 == next.sequence));
        assert_eq!(read(&path, 3).front(), Some(&event(198)));
    }

    #[test]
    fn a_truncated_line_does_not_affect_other_lines() {
        let top = tempfile::tempdir().unwrap();
        let path = top.path().join("events");
        Writer::new(path.clone()).append(&[event(1)]).unwrap();
        File::options().append(true).open(&path).unwrap().write_all(b"{\"sequence\":2,").unwrap();
        Writer::new(path.clone()).append(&[event(3)]).unwrap();
        assert_eq!(read(&path, 10), [event(1), event(3)]);
    }
}

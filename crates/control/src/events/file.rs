//! Events on disk: an object of JSON a line, in a file and its predecessor. Safe against the death of the manager; what a power cut takes
//! is lost.

use api::cluster::event::Event;
use std::{
    collections::VecDeque,
    fs::{self, File},
    io::{self, BufRead as _, BufReader, Write as _},
    os::unix::fs::OpenOptionsExt as _,
    path::{Path, PathBuf},
};

/// A file of this size becomes the predecessor: both together hold more than is kept in memory.
const ROTATE_AT_BYTES: u64 = 2 << 20;

/// The latest events of both files, at most so many. Lines that are no events are left out: a process may have died while it wrote.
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

fn rotated_path(path: &Path) -> PathBuf {
    path.with_extension("1")
}

/// Adds to the file.
pub struct Writer {
    path: PathBuf,
    file: Option<File>,
    limit: u64,
}

impl Writer {
    /// Opens nothing yet.
    pub const fn new(path: PathBuf) -> Self {
        Self { path, file: None, limit: ROTATE_AT_BYTES }
    }

    /// Adds these events, all or none.
    pub fn append(&mut self, events: &[Event]) -> io::Result<()> {
        // A line that a former process did not finish ends here.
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
        Event { sequence, at: Timestamp(sequence), noun: ObjectKind::Job, name: "web".to_owned(), message: "scaled".to_owned() }
    }

    #[test]
    fn the_files_stay_small_and_hold_the_latest_without_gaps() {
        let top = tempfile::tempdir().unwrap();
        let path = top.path().join("events");
        let mut writer = Writer { limit: 2000, ..Writer::new(path.clone()) };
        for sequence in 1..=200 {
            writer.append(&[event(sequence)]).unwrap();
        }
        let size: u64 = fs::read_dir(top.path()).unwrap().map(|file| file.unwrap().metadata().unwrap().len()).sum();
        assert!(size <= 4200, "{size}");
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

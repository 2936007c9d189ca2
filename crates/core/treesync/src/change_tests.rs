//! Tests that every kind of copy finds the changes that are easy to miss, although it skips what seems unchanged.

use crate::{
    LocalCopy, Manifest, Mirror,
    blocks::BLOCK,
    tests::{describe, identity, mutate_tree, overwrite, source, wait_for_tick},
};
use proptest::prelude::*;
use std::{
    fs::{self, File},
    io,
    os::{fd::AsRawFd as _, unix::fs::symlink},
    path::{Path, PathBuf},
};

/// Runs a round as if all changes were old enough for their fingerprints to count.
fn round(copy: &mut LocalCopy) {
    copy.sender.set_snapshot_time(u64::MAX);
    copy.round().unwrap();
}

fn digest(tree: &Path) -> Vec<u8> {
    Manifest::from_path(tree).unwrap().digest
}

/// The copies of `top/a`: a lasting session, a copy of its target, a mirror, and snapshots. The last two keep nothing in memory.
struct Copies {
    top: tempfile::TempDir,
    sessions: [LocalCopy; 2],
    /// The digest of each snapshot when it was taken.
    snapshots: Vec<(PathBuf, Vec<u8>)>,
}

impl Copies {
    fn new(files: &[&str]) -> Self {
        let top = source();
        let at = |name: &str| top.path().join(name);
        for file in files {
            fs::create_dir_all(at(file).parent().unwrap()).and_then(|()| fs::write(at(file), file)).unwrap();
            File::open(at(file)).unwrap().set_modified(std::time::UNIX_EPOCH).unwrap();
        }
        let mut sessions = [("a", "b"), ("b", "c")].map(|(from, to)| LocalCopy::new(&at(from), &at(to)).unwrap());
        sessions[1].mark_source_as_received();
        let mut copies = Self { top, sessions, snapshots: Vec::new() };
        copies.check_after(|_| Ok(()));
        copies
    }

    fn at(&self, name: &str) -> PathBuf {
        self.top.path().join(name)
    }

    fn start_snapshot(&self) -> LocalCopy {
        let mut snapshot = LocalCopy::new(&self.at("a"), &self.at(&self.snapshots.len().to_string())).unwrap();
        snapshot.mark_as_snapshot(self.snapshots.last().map(|(path, _)| path.as_path()));
        snapshot
    }

    /// Makes a change, updates all copies, and compares them with the source.
    #[track_caller]
    fn check_after(&mut self, change: impl FnOnce(&dyn Fn(&str) -> PathBuf) -> io::Result<()>) {
        change(&|name| self.at(name)).unwrap();
        self.check_with(self.start_snapshot());
    }

    #[track_caller]
    fn check_with(&mut self, mut snapshot: LocalCopy) {
        let mut mirror = Mirror::open(&self.at("a"), &self.at("mirror"), &self.at("index")).unwrap();
        self.sessions.iter_mut().chain([&mut mirror.copy, &mut snapshot]).for_each(round);
        // This avoids a flush of the whole file system, which would wait for other tests.
        snapshot.receiver.assume_flushed();
        mirror.copy.receiver.assume_flushed();
        snapshot.flush().unwrap();
        let (expected, source) = (digest(&self.at("a")), describe(&self.at("a")));
        for tree in ["b", "c", "mirror"] {
            assert!(describe(&self.at(tree)) == source && digest(&self.at(tree)) == expected, "{tree} differs");
        }
        assert_eq!(mirror.finish().unwrap().digest, expected);
        self.snapshots.push((snapshot.to, expected));
        for (path, taken) in &self.snapshots {
            assert!(digest(path) == *taken, "{path:?} differs");
        }
        wait_for_tick(self.top.path());
    }

    fn is_shared(&self, one: &str, other: &str) -> bool {
        identity(&self.at(one)) == identity(&self.at(other))
    }
}

#[test]
fn writes_through_a_lasting_mapping_are_found() {
    let mut copies = Copies::new(&["a/d/e/file"]);
    let file = File::options().read(true).write(true).open(copies.at("a/d/e/file")).unwrap();
    // SAFETY: this creates a new mapping of an open file, and affects no existing memory.
    let page = unsafe { libc::mmap(std::ptr::null_mut(), 1, libc::PROT_WRITE, libc::MAP_SHARED, file.as_raw_fd(), 0) };
    assert_ne!(page, libc::MAP_FAILED);
    drop(file);
    for byte in 1..4 {
        // SAFETY: the mapping is writable and one byte long.
        unsafe { page.cast::<u8>().write_volatile(byte) };
        copies.check_after(|_| Ok(()));
    }
}

#[test]
fn changes_that_keep_modification_times_are_found() {
    let mut copies = Copies::new(&["a/d/e/file"]);
    copies.check_after(|at| overwrite(&at("a/d/e/file"), 1));
    copies.check_after(|at| xattr::set(at("a/d/e/file"), "user.test", b"1"));
    copies.check_after(|at| {
        let modified = at("a/d/e").metadata()?.modified()?;
        fs::write(at("a/d/e/new"), "1").and(File::open(at("a/d/e"))?.set_modified(modified))
    });
}

#[test]
fn changes_through_other_hard_links_are_found() {
    let mut copies = Copies::new(&["a/d/file", "a/e/other", "outside/other"]);
    let link = copies.at("a/e/link");
    copies.check_after(|at| fs::hard_link(at("a/d/file"), &link).and(overwrite(&link, 1)).and(fs::remove_file(&link)));
    copies.check_after(|at| fs::hard_link(at("a/d/file"), at("outside/link")));
    copies.check_after(|at| overwrite(&at("outside/link"), 2));
    // The tree gets a second link, and loses it again, without any change to the file or its first directory.
    for place in ["a/e/inside", "a/before"] {
        copies.check_after(|at| fs::rename(at("outside"), at(place)));
        copies.check_after(|at| fs::rename(at(place), at("outside")));
    }
    // Another file takes the place of the first link, again without a change to the linked file.
    copies.check_after(|at| fs::rename(at("outside"), at("a/e/inside")));
    copies.check_after(|_| Ok(()));
    copies.check_after(|at| {
        fs::rename(at("a/d"), at("outside")).and(fs::create_dir(at("a/d"))).and(fs::write(at("a/d/file"), "new"))
    });
}

#[test]
fn a_hard_link_outlasts_a_change_in_another_directory() {
    let mut copies = Copies::new(&["a/d/file", "a/e/other"]);
    copies.check_after(|at| fs::hard_link(at("a/d/file"), at("a/link")));
    copies.check_after(|at| fs::remove_file(at("a/e/other")));
}

#[test]
fn renamed_directories_with_similar_files_are_found() {
    let mut copies = Copies::new(&["a/d/1/e/file", "a/d/2/e/file"]);
    let swap = [("a/d/1", "away"), ("a/d/2", "a/d/1"), ("away", "a/d/2")];
    copies.check_after(|at| swap.iter().try_for_each(|(from, to)| fs::rename(at(from), at(to))));
    copies.check_after(|at| fs::rename(at("a/d"), at("away")).and(symlink("../away", at("a/d"))));
    copies.check_after(|at| fs::remove_file(at("a/d")).and(fs::rename(at("away"), at("a/d"))));
}

#[test]
fn changes_are_found_in_every_batch_of_a_scan() {
    let names: Vec<_> = (0..1030).map(|number| format!("a/d/{number:04}")).collect();
    let mut copies = Copies::new(&[]);
    fs::create_dir(copies.at("a/d")).unwrap();
    names.iter().for_each(|name| drop(File::create(copies.at(name)).unwrap()));
    round(&mut copies.sessions[0]);
    wait_for_tick(copies.top.path());
    [0, 511, 512, 1023, 1024, 1029].into_iter().for_each(|number| overwrite(&copies.at(&names[number]), 1).unwrap());
    round(&mut copies.sessions[0]);
    assert_eq!(digest(&copies.at("a")), digest(&copies.at("b")));
}

#[test]
fn a_directory_that_the_scan_cannot_open_is_visited() {
    let mut copies = Copies::new(&[]);
    let mut directory = crate::entry::Directory::open(&copies.at("a"), 0).unwrap();
    for _ in 0..20 {
        let path = directory.entry_path(&[b'x'; 250]).unwrap();
        directory = fs::create_dir(&path).and_then(|()| crate::entry::Directory::open(&path, 0)).unwrap();
    }
    for text in ["1", "2"] {
        fs::write(directory.entry_path(b"file").unwrap(), text).unwrap();
        copies.sessions.iter_mut().for_each(round);
        assert_eq!(digest(&copies.at("a")), digest(&copies.at("c")));
        wait_for_tick(copies.top.path());
    }
}

#[test]
fn a_snapshot_shares_unchanged_files_and_never_writes_to_them() {
    let mut copies = Copies::new(&["a/d/same", "a/d/late"]);
    let mut snapshot = copies.start_snapshot();
    round(&mut snapshot);
    assert!(copies.is_shared("0/d/late", "1/d/late"));
    overwrite(&copies.at("a/d/late"), 1).unwrap();
    copies.check_with(snapshot);
    fs::remove_dir_all(copies.at("0")).unwrap();
    copies.snapshots[0] = copies.snapshots[1].clone();
    copies.check_after(|_| Ok(()));
    assert!(copies.is_shared("1/d/same", "2/d/same") && copies.is_shared("1/d/late", "2/d/late"));
}

#[test]
fn a_snapshot_shares_nothing_that_is_in_doubt() {
    let doubts: [fn(&Path) -> io::Result<()>; 5] = [
        // The earlier snapshot was interrupted.
        |top| fs::remove_file(top.join("0.receipts")),
        |top| fs::write(top.join("0.receipts"), [7; 21]),
        |top| fs::write(top.join("0/d/file"), "12345678"),
        |top| replace_top(&top.join("0")),
        |top| replace_top(&top.join("a")),
    ];
    for doubt in doubts {
        let copies = Copies::new(&["a/d/file"]);
        doubt(copies.top.path()).unwrap();
        round(&mut copies.start_snapshot());
        assert!(!copies.is_shared("0/d/file", "1/d/file"));
        assert_eq!(digest(&copies.at("1")), digest(&copies.at("a")));
    }
}

fn replace_top(tree: &Path) -> io::Result<()> {
    let old = tree.with_extension("old");
    fs::rename(tree, &old).and(fs::create_dir(tree)).and(fs::rename(old.join("d"), tree.join("d")))
}

#[test]
fn unchanged_directories_of_a_received_tree_are_not_scanned() {
    let mut copies = Copies::new(&["a/d/file", "a/e/file"]);
    ["b/d/file", "a/e/file"].into_iter().for_each(|name| overwrite(&copies.at(name), b'!').unwrap());
    copies.sessions.iter_mut().for_each(round);
    assert_eq!(digest(&copies.at("c")), digest(&copies.at("a")));
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(std::env::var("PROPTEST_CASES").map_or(12, |text| text.parse().unwrap())))]
    #[test]
    fn all_copies_always_equal_their_source(
        history in prop::collection::vec((prop::collection::vec((0..10u8, 0..5usize, 0..5usize, 0..2 * BLOCK), 0..8), any::<bool>()), 2..7)
    ) {
        let mut copies = Copies::new(&["a/x/x", "a/y/x"]);
        for (changes, starts_early) in history {
            let mut snapshot = copies.start_snapshot();
            if starts_early {
                round(&mut snapshot);
            }
            changes.into_iter().for_each(|change| drop(mutate_tree(copies.top.path(), change)));
            copies.check_with(snapshot);
        }
    }
}

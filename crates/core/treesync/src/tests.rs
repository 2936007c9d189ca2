//! Tests of sync sessions between two temporary directories.

use crate::{
    Receiver, Sender, Trees,
    blocks::BLOCK,
    entry::Meta,
    frame::{self, Change, Signal},
};
use proptest::prelude::*;
use std::{
    collections::{BTreeMap, HashMap},
    fs::{self, File},
    io,
    os::{
        fd::AsRawFd as _,
        unix::fs::{FileExt as _, MetadataExt as _, symlink},
    },
    path::{Path, PathBuf},
};

struct Session {
    sender: Sender,
    receiver: Receiver,
}

impl Session {
    /// Starts a session that copies `top/a` to `top/b`.
    fn new(top: &Path) -> Self {
        let trees = |name| Trees::from([("tree".to_owned(), top.join(name))]);
        fs::create_dir_all(top.join("a")).unwrap();
        let mut inventory = Vec::new();
        let receiver = Receiver::new(trees("b"), &mut inventory).unwrap();
        Self { sender: Sender::new(trees("a"), &mut &inventory[..]).unwrap(), receiver }
    }

    /// Runs a round, but delivers only the first `percent` of its bytes. Returns the full round's size in whole blocks.
    fn round(&mut self, percent: usize) -> u64 {
        let mut stream = Vec::new();
        self.sender.round(&mut stream, false).unwrap();
        match self.receiver.round(&mut &stream[..stream.len() * percent / 100]) {
            Ok(_) => assert_eq!(percent, 100),
            Err(error) => assert!(percent < 100 && error.kind() == io::ErrorKind::UnexpectedEof, "{error}"),
        }
        stream.len() as u64 / BLOCK
    }
}

/// Returns the metadata and content of every entry in a tree, by path.
pub fn describe(top: &Path) -> BTreeMap<PathBuf, (String, Vec<u8>)> {
    let (mut all, mut first, mut open) = (BTreeMap::new(), HashMap::new(), vec![PathBuf::new()]);
    while let Some(name) = open.pop() {
        let path = top.join(&name);
        let stat = path.symlink_metadata().unwrap();
        if stat.is_dir() {
            open.extend(fs::read_dir(&path).unwrap().map(|entry| name.join(entry.unwrap().file_name())));
            open.sort();
        }
        let first = first.entry(stat.ino()).or_insert(name.clone());
        let facts = format!("{:?}", (stat.mode(), stat.modified().unwrap(), first, path.read_link().ok()));
        all.insert(name, (facts, if stat.is_file() { fs::read(&path).unwrap() } else { Vec::new() }));
    }
    all
}

#[track_caller]
pub fn assert_equal(top: &Path) {
    assert!(describe(&top.join("a")) == describe(&top.join("b")), "the trees differ");
}

/// Creates a temporary directory in memory, so that rounds do not wait for a disk.
fn memory_tempdir() -> tempfile::TempDir {
    tempfile::tempdir_in("/dev/shm").unwrap()
}

/// Creates a temporary directory with an empty source tree. It is on a disk, because fingerprints are not used on tmpfs.
pub fn source() -> tempfile::TempDir {
    let top = tempfile::tempdir_in("/var/tmp").unwrap();
    fs::create_dir(top.path().join("a")).unwrap();
    top
}

pub fn identity(path: &Path) -> (i64, i64, u64) {
    path.symlink_metadata().map(|stat| (stat.ctime(), stat.ctime_nsec(), stat.ino())).unwrap()
}

/// Waits until a change gets a later ctime than all changes so far.
pub fn wait_for_tick(top: &Path) {
    let touch = || fs::write(top.join("clock"), "1").map(|()| identity(&top.join("clock"))).unwrap();
    let before = touch();
    while touch() == before {}
}

/// Changes a file's first byte, and keeps its modification time.
pub fn overwrite(path: &Path, byte: u8) -> io::Result<()> {
    let file = File::options().write(true).open(path)?;
    let modified = file.metadata()?.modified()?;
    file.write_all_at(&[byte], 0).and_then(|()| file.set_modified(modified))
}

/// Applies one of several file operations to the source tree. Many calls fail, for example when the entry has the wrong type.
pub fn mutate_tree(top: &Path, (what, one, other, number): (u8, usize, usize, u64)) -> io::Result<()> {
    let [one, other] = [one, other].map(|index| top.join(["a/x", "a/y", "a/z", "a/x/x", "a/y/x"][index]));
    let open = || File::options().write(true).create(true).truncate(false).open(&one);
    match what {
        0 | 1 => open()?.write_all_at(&number.to_le_bytes(), number),
        2 => open()?.write_all_at(&vec![0; 2 * BLOCK as usize], number / 2),
        3 => open()?.set_len(number),
        4 | 5 => fs::hard_link(one, other),
        6 => fs::rename(one, other),
        7 => fs::create_dir(one),
        8 => symlink("nowhere/else", one),
        _ => fs::remove_file(&one).or_else(|_| fs::remove_dir_all(&one)),
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(100))]
    #[test]
    fn a_whole_round_always_makes_the_trees_equal(
        history in prop::collection::vec((prop::collection::vec((0..10u8, 0..5usize, 0..5usize, 0..3 * BLOCK), 0..10), 0..300usize), 1..8)
    ) {
        let top = memory_tempdir();
        let mut session = Session::new(top.path());
        for (changes, percent) in history {
            changes.into_iter().for_each(|change| drop(mutate_tree(top.path(), change)));
            if percent < 100 {
                session.round(percent);
                session = Session::new(top.path());
            } else {
                session.round(100);
                assert_equal(top.path());
            }
        }
    }
}

#[test]
fn entries_may_change_and_vanish_during_a_round() {
    let top = memory_tempdir();
    let mut session = Session::new(top.path());
    let change = |n: usize| drop(mutate_tree(top.path(), ((n % 11) as u8, n % 13 % 5, n % 17 % 5, n as u64 * 997 % (3 * BLOCK))));
    std::thread::scope(|scope| {
        let writer = scope.spawn(|| (0..20_000).for_each(change));
        while !writer.is_finished() {
            session.round(100);
        }
    });
    session.round(100);
    assert_equal(top.path());
}

#[test]
fn only_missing_blocks_are_sent() {
    let top = memory_tempdir();
    let mut session = Session::new(top.path());
    let file = File::create(top.path().join("a/file")).unwrap();
    file.write_all_at(&vec![7; 100 * BLOCK as usize], 20 * BLOCK).unwrap();
    assert_eq!(session.round(75), 100);
    session = Session::new(top.path());
    assert!((25..=26).contains(&session.round(100)));
    file.write_all_at(b"changed", 50 * BLOCK).unwrap();
    assert_eq!([session.round(100), session.round(100)], [1, 0]);
    assert_equal(top.path());
}

#[test]
fn changes_that_keep_size_and_modification_time_are_found() {
    let top = tempfile::tempdir().unwrap();
    let mut session = Session::new(top.path());
    let [mapped, backdated] = ["a/mapped", "a/backdated"].map(|name| File::create_new(top.path().join(name)).unwrap());
    mapped.set_len(1).unwrap();
    // SAFETY: this creates a new mapping of an open file, and affects no existing memory.
    let page = unsafe { libc::mmap(std::ptr::null_mut(), 1, libc::PROT_WRITE, libc::MAP_SHARED, mapped.as_raw_fd(), 0) };
    assert_ne!(page, libc::MAP_FAILED);
    session.round(100);
    // Recently changed files are always read again, so wait until the first change is no longer recent.
    for (byte, seconds) in [(1, 2), (2, 0)] {
        // SAFETY: the mapping is writable and one byte long.
        unsafe { page.cast::<u8>().write_volatile(byte) };
        backdated.write_all_at(&[byte], 0).unwrap();
        backdated.set_modified(std::time::UNIX_EPOCH).unwrap();
        std::thread::sleep(std::time::Duration::from_secs(seconds));
        session.round(100);
        assert_equal(top.path());
    }
}

#[test]
fn a_sender_cannot_reach_outside_the_tree() {
    let name = |text: &str| text.as_bytes().to_vec();
    for (target, attack) in [
        ("..", Change::Enter(name("link"))),
        ("../outside", Change::Open { name: name("link"), size: 0 }),
        ("..", Change::Link { name: name("stolen"), to: vec![name("tree"), name("link"), name("outside")] }),
        ("..", Change::Remove(name("../outside"))),
        ("..", Change::Enter(name(".."))),
    ] {
        let top = memory_tempdir();
        fs::write(top.path().join("outside"), "kept").unwrap();
        let meta = Meta::read(top.path(), &top.path().metadata().unwrap()).unwrap();
        let mut stream = Vec::new();
        for change in [Change::Enter(name("tree")), Change::Symlink { name: name("link"), to: name(target), meta }, attack] {
            frame::write_message(&mut stream, &change).unwrap();
        }
        Signal::End { last: true }.write(&mut stream).unwrap();
        Session::new(top.path()).receiver.round(&mut &stream[..]).unwrap_err();
        assert!(top.path().join("b/link").is_symlink());
        assert_eq!(fs::read(top.path().join("outside")).unwrap(), b"kept");
    }
}

#[test]
fn each_entry_of_a_large_directory_gets_its_own_metadata() {
    let top = tempfile::tempdir().unwrap();
    (0..601).for_each(|size| fs::write(top.path().join(format!("{size:03}")), vec![1; size]).unwrap());
    let directory = crate::entry::Directory::open(top.path(), 0).unwrap();
    let listed = directory.entries().unwrap();
    fs::remove_file(top.path().join("400")).unwrap();
    let sizes: Vec<_> = crate::entry::stat_all(&listed).into_iter().map(|stat| stat.ok().map(|stat| stat.len())).collect();
    assert_eq!(sizes, (0..601).map(|size| (size != 400).then_some(size)).collect::<Vec<_>>());
}

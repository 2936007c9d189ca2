//! Tests of mirrors. They run on a disk, because fingerprints are not used on tmpfs.

use super::*;
use crate::{
    blocks::BLOCK,
    tests::{assert_equal, identity, mutate_tree, overwrite, source, wait_for_tick},
};
use proptest::prelude::*;
use std::{fs::Permissions, os::unix::fs::PermissionsExt as _};

fn open(top: &Path) -> Mirror {
    Mirror::open(&top.join("a"), &top.join("b"), &top.join("index")).unwrap()
}

/// Runs a round as if all changes were old enough for their fingerprints to count.
fn update(top: &Path) -> Mirror {
    let mut mirror = open(top);
    mirror.copy.sender.set_snapshot_time(u64::MAX);
    mirror.round().unwrap();
    wait_for_tick(top);
    mirror
}

fn mutate(top: &Path, change @ (what, one, _, number): (u8, usize, usize, u64)) -> io::Result<()> {
    let [source, copy] = ["a", "b"].map(|tree| top.join(tree).join(["x", "y", "z", "x/x", "y/x"][one]));
    match what {
        10 | 11 => overwrite(&source, number as u8),
        12 => xattr::set(source, "user.test", &number.to_le_bytes()),
        13 => xattr::remove(source, "user.test"),
        14 => fs::set_permissions(source, Permissions::from_mode(0o700 | (number as u32 & 0o77))),
        15 => overwrite(&copy, number as u8),
        16 => fs::remove_file(copy),
        _ => mutate_tree(top, change),
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(std::env::var("PROPTEST_CASES").map_or(40, |text| text.parse().unwrap())))]
    #[test]
    fn an_updated_mirror_always_equals_a_fresh_copy(
        history in prop::collection::vec((prop::collection::vec((0..17u8, 0..5usize, 0..5usize, 0..3 * BLOCK), 0..16), 0..10u8), 2..7)
    ) {
        let directory = source();
        let (top, at) = (directory.path(), |name| directory.path().join(name));
        for (changes, event) in history {
            changes.into_iter().for_each(|change| drop(mutate(top, change)));
            match event {
                // An update is interrupted.
                0 => drop(update(top)),
                // The removal of the index is lost as well.
                1 => {
                    let old = fs::read(at("index")).unwrap_or_default();
                    drop(update(top));
                    fs::write(at("index"), old).unwrap();
                }
                // The source is restored from an earlier copy.
                2 if at("fresh").exists() => fs::remove_dir_all(at("a")).and_then(|()| fs::rename(at("fresh"), at("a"))).unwrap(),
                _ => {
                    let manifest = update(top).finish().unwrap();
                    assert_equal(top);
                    unless_gone(fs::remove_dir_all(at("fresh"))).unwrap();
                    LocalCopy::new(&at("a"), &at("fresh")).unwrap().round().unwrap();
                    for tree in ["b", "fresh"] {
                        let read = Manifest::from_path(&at(tree)).unwrap();
                        prop_assert_eq!((&manifest.digest, manifest.bytes, manifest.files), (&read.digest, read.bytes, read.files));
                    }
                }
            }
        }
    }
}

#[test]
fn only_changed_entries_get_a_new_inode_or_ctime() {
    let top = source();
    let at = |name| top.path().join(name);
    fs::create_dir(at("a/d")).and(fs::write(at("a/d/same"), "1")).and(fs::write(at("a/changed"), "1")).unwrap();
    fs::hard_link(at("a/d/same"), at("a/link")).and(std::os::unix::fs::symlink("d", at("a/symlink"))).unwrap();
    let run = || {
        assert_eq!(update(top.path()).finish().unwrap().files, 4);
        ["b/changed", "b/d", "b/d/same", "b/link", "b/symlink"].map(|name| identity(&at(name)))
    };
    let before = run();
    overwrite(&at("a/changed"), b'2').unwrap();
    let after = run();
    assert!(before[0] != after[0] && before[1..] == after[1..]);
    assert_eq!(run(), after);
    assert_equal(top.path());
}

#[test]
fn a_file_that_had_just_changed_is_compared_again() {
    let top = source();
    let (started, copy) = (base::env::now_millis(), top.path().join("b/file"));
    fs::write(top.path().join("a/file"), "1").unwrap();
    let mut mirror = open(top.path());
    mirror.copy.sender.set_snapshot_time(started);
    mirror.round().and_then(|()| mirror.finish()).unwrap();
    let before = identity(&copy);
    wait_for_tick(top.path());
    update(top.path());
    assert_ne!(identity(&copy), before);
}

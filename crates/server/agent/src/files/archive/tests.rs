//! Tests for packing and unpacking, including that no path escapes the container's root.

use super::*;
use std::{
    fs,
    io::Cursor,
    os::unix::fs::{MetadataExt, PermissionsExt, symlink},
    path::PathBuf,
};
use tar::{Builder, EntryType, Header};

struct Fixture(tempfile::TempDir);

impl Fixture {
    fn new() -> Self {
        let own = Self(tempfile::tempdir().unwrap());
        fs::create_dir_all(own.path("root/etc")).unwrap();
        fs::write(own.path("secret"), "host").unwrap();
        own
    }
    fn path(&self, below: &str) -> PathBuf {
        self.0.path().join(below)
    }
    fn root(&self) -> Root {
        Root::open(&self.path("root")).unwrap()
    }
    fn pack(&self, path: &str) -> Result<Vec<u8>> {
        let mut out = Vec::new();
        pack(&Source::find(&self.root(), path)?, false, &mut out).map_err(|error| Error::failed(error.to_string()))?;
        Ok(out)
    }
    fn unpack(&self, path: &str, archive: &[u8]) -> Result<()> {
        unpack(&self.root(), path, Cursor::new(archive))
    }
}

/// Builds an archive with one entry. The name is written as raw bytes, because the `tar` crate rejects `..` in names.
fn single_entry_archive(name: &str, kind: EntryType, content: &str) -> Vec<u8> {
    let mut header = Header::new_gnu();
    header.as_mut_bytes()[..name.len()].copy_from_slice(name.as_bytes());
    header.set_entry_type(kind);
    header.set_mode(0o640);
    header.set_uid(0);
    header.set_gid(0);
    header.set_mtime(1_000);
    if matches!(kind, EntryType::Symlink | EntryType::Link) {
        header.as_mut_bytes()[157..157 + content.len()].copy_from_slice(content.as_bytes());
        header.set_size(0);
    } else {
        header.set_size(content.len() as u64);
    }
    header.set_cksum();
    let mut builder = Builder::new(Vec::new());
    builder.append(&header, if header.size().unwrap() == 0 { &b""[..] } else { content.as_bytes() }).unwrap();
    builder.into_inner().unwrap()
}

fn names(archive: &[u8]) -> Vec<String> {
    let mut archive = tar::Archive::new(archive);
    archive.entries().unwrap().map(|entry| entry.unwrap().path().unwrap().display().to_string()).collect()
}

#[test]
fn a_tree_round_trips_with_modes_links_and_times() {
    let here = Fixture::new();
    fs::create_dir_all(here.path("root/srv/web/deep")).unwrap();
    fs::write(here.path("root/srv/web/index.html"), "hello").unwrap();
    fs::set_permissions(here.path("root/srv/web/index.html"), fs::Permissions::from_mode(0o4751)).unwrap();
    symlink("/etc/passwd", here.path("root/srv/web/link")).unwrap();
    let packed = here.pack("/srv/web").unwrap();
    assert_eq!(names(&packed), ["web/", "web/deep/", "web/index.html", "web/link"]);
    here.unpack("/etc", &packed).unwrap();
    let copy = fs::metadata(here.path("root/etc/web/index.html")).unwrap();
    assert_eq!(fs::read_to_string(here.path("root/etc/web/index.html")).unwrap(), "hello");
    assert_eq!(copy.mode() & 0o7777, 0o4751);
    assert_eq!(copy.mtime(), fs::metadata(here.path("root/srv/web/index.html")).unwrap().mtime());
    assert_eq!(fs::read_link(here.path("root/etc/web/link")).unwrap(), Path::new("/etc/passwd"));
}

#[test]
fn a_single_file_and_the_whole_root() {
    let here = Fixture::new();
    fs::write(here.path("root/etc/hosts"), "x").unwrap();
    assert_eq!(names(&here.pack("etc/../etc/./hosts").unwrap()), ["hosts"]);
    assert_eq!(names(&here.pack("/").unwrap()), ["./", "etc/", "etc/hosts"]);
}

#[test]
fn a_trailing_slash_follows_a_symlink() {
    let here = Fixture::new();
    fs::write(here.path("root/etc/hosts"), "x").unwrap();
    symlink("/etc", here.path("root/link")).unwrap();
    assert_eq!(names(&here.pack("/link").unwrap()), ["link"]);
    assert_eq!(names(&here.pack("/link/").unwrap()), ["link/", "link/hosts"]);
    assert_eq!(names(&here.pack("/link/.").unwrap()), ["link/", "link/hosts"]);
    assert_eq!(here.pack("/etc/hosts/").unwrap_err().kind, model::Kind::Usage);
}

#[test]
fn symlinks_are_resolved_inside_the_root_as_root() {
    let here = Fixture::new();
    symlink(here.path("secret"), here.path("root/leak")).unwrap();
    symlink("../../..", here.path("root/etc/up")).unwrap();
    // The link itself is packed, never the host file that it points to.
    let packed = here.pack("/leak").unwrap();
    assert!(!String::from_utf8_lossy(&packed).contains("host\0"));
    let error = here.pack(&format!("/etc/up{}", here.path("secret").display())).unwrap_err();
    assert_eq!(error.kind, model::Kind::NotFound);
    // Files written through the link end up inside the root.
    here.unpack("/etc/up", &single_entry_archive("planted", EntryType::Regular, "x")).unwrap();
    assert!(here.path("root/planted").exists() && !here.path("planted").exists());
}

#[test]
fn a_parent_entry_is_rejected_and_an_absolute_one_stays_inside_as_root() {
    let here = Fixture::new();
    let error = here.unpack("/etc", &single_entry_archive("../../secret", EntryType::Regular, "owned")).unwrap_err();
    assert_eq!((error.kind, error.message.contains("leads out")), (model::Kind::Usage, true));
    here.unpack("/etc", &single_entry_archive("/abs", EntryType::Regular, "x")).unwrap();
    assert!(here.path("root/etc/abs").exists());
    assert_eq!(fs::read_to_string(here.path("secret")).unwrap(), "host");
}

#[test]
fn an_entry_through_a_link_of_the_same_archive_stays_inside_as_root() {
    let here = Fixture::new();
    here.unpack("/", &single_entry_archive("out", EntryType::Symlink, here.0.path().to_str().unwrap())).unwrap();
    let _ = here.unpack("/", &single_entry_archive("out/secret", EntryType::Regular, "owned"));
    assert_eq!(fs::read_to_string(here.path("secret")).unwrap(), "host");
    let error = here.unpack("/", &single_entry_archive("hard", EntryType::Link, "../secret")).unwrap_err();
    assert!(error.message.contains("leads out"), "{error}");
}

#[test]
fn an_existing_file_or_link_is_replaced_not_written_through_as_root() {
    let here = Fixture::new();
    symlink(here.path("secret"), here.path("root/etc/conf")).unwrap();
    here.unpack("/etc", &single_entry_archive("conf", EntryType::Regular, "mine")).unwrap();
    assert!(fs::symlink_metadata(here.path("root/etc/conf")).unwrap().is_file());
    assert_eq!(fs::read_to_string(here.path("secret")).unwrap(), "host");
}

#[test]
fn bad_paths_and_broken_archives_give_clear_errors() {
    let here = Fixture::new();
    fs::write(here.path("root/etc/file"), "x").unwrap();
    insta::assert_snapshot!(here.pack("/nowhere").unwrap_err(), @"/nowhere does not exist in the container");
    insta::assert_snapshot!(here.unpack("/nowhere", b"").unwrap_err(), @"/nowhere does not exist in the container");
    insta::assert_snapshot!(here.unpack("/etc/file", b"").unwrap_err(), @"/etc/file is not a directory in the container");
    let whole = single_entry_archive("big", EntryType::Regular, &"x".repeat(2000));
    assert!(here.unpack("/etc", &whole[..1000]).is_err());
    assert!(here.unpack("/etc", &[b'j'; 700]).unwrap_err().message.contains("cannot be read"));
    let device = single_entry_archive("sda", EntryType::Block, "");
    assert!(here.unpack("/etc", &device).unwrap_err().message.contains("device"));
}

#[test]
fn owners_are_mapped_in_a_user_namespace_as_root() {
    assert!(nix::unistd::geteuid().is_root(), "this test changes the owners of files, so it needs root");
    let place = Fixture::new();
    let mapped = || place.root().with_root_id(100_000);
    unpack(&mapped(), "/new/etc", Cursor::new(single_entry_archive("file", EntryType::Regular, "x"))).unwrap_err();
    unpack(&mapped(), "/etc", Cursor::new(single_entry_archive("new/file", EntryType::Regular, "x"))).unwrap();
    let owner = |path: &str| fs::metadata(place.path(path)).unwrap().uid();
    assert_eq!((owner("root/etc/new"), owner("root/etc/new/file")), (100_000, 100_000));
    let mut out = Vec::new();
    pack(&Source::find(&mapped(), "/etc/new").unwrap(), false, &mut out).unwrap();
    let mut archive = tar::Archive::new(&out[..]);
    assert!(archive.entries().unwrap().all(|entry| entry.unwrap().header().uid().unwrap() == 0));
    // An id outside the mapped range maps to the overflow id.
    assert_eq!(mapped().host_id(70_000), 100_000 + OVERFLOW_ID);
}

#[test]
fn only_cp_sets_the_owner_and_mode_of_existing_directories_and_never_of_a_links_target_as_root() {
    let here = Fixture::new();
    let directories = ["root/etc", "data", "unseen", "fixed", "root/data"];
    for directory in directories {
        fs::create_dir_all(here.path(directory)).unwrap();
        fs::set_permissions(here.path(directory), fs::Permissions::from_mode(0o755)).unwrap();
        std::os::unix::fs::chown(here.path(directory), Some(7), Some(7)).unwrap();
    }
    symlink("/etc", here.path("root/to-etc")).unwrap();
    symlink("/data", here.path("root/to-data")).unwrap();
    // The mount points of the last two do not exist yet.
    let mounts = ["data", "unseen", "fixed"].map(|name| driver::runtime::MountRun {
        subpath: None,
        source: here.path(name),
        target: format!("/{name}"),
        read_only: name == "fixed",
    });
    let root = here.root().with_root_id(100_000);
    let archive = |name: &str| single_entry_archive(name, EntryType::Directory, "");
    let cp = |name: &str| super::unpack::unpack_with(&root, Some(mounts.as_slice()), "/", Cursor::new(archive(name))).unwrap();
    let found =
        || directories.map(|path| fs::metadata(here.path(path)).unwrap()).map(|own| (own.uid(), own.gid(), own.mode() & 0o7777));
    let unchanged = (7, 7, 0o755);

    here.unpack("/", &archive("etc/")).unwrap();
    cp("to-etc/");
    cp("to-data/");
    assert_eq!(found(), [unchanged; 5]);
    for name in ["etc/", "data/", "unseen/", "fixed/"] {
        cp(name);
    }
    assert_eq!(found(), [(100_000, 100_000, 0o640), (0, 0, 0o640), (0, 0, 0o640), unchanged, unchanged]);
}

#[test]
fn cp_writes_nothing_into_a_read_only_mount_of_a_stopped_container() {
    let here = Fixture::new();
    fs::create_dir(here.path("fixed")).unwrap();
    let mounts =
        [driver::runtime::MountRun { subpath: None, source: here.path("fixed"), target: "/fixed".to_owned(), read_only: true }];
    for (path, name) in [("/", "fixed/new/"), ("/fixed", "new/")] {
        let archive = Cursor::new(single_entry_archive(name, EntryType::Directory, ""));
        let error = super::unpack::unpack_with(&here.root(), Some(&mounts), path, archive).unwrap_err();
        assert!(error.message.contains("Read-only file system"), "{error}");
    }
    assert_eq!(fs::read_dir(here.path("fixed")).unwrap().count(), 0);
}

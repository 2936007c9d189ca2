//! Tests that `roost cp` resolves sources and destinations like cp(1) and Docker.

use super::*;
use api::Kind;
use std::{fs, os::unix::fs::symlink};

#[test]
fn local_and_container_paths_are_told_apart() {
    let there = |target: &str, path: &str| Location::Container { target: target.to_owned(), path: path.to_owned() };
    let end = |text: &str| parse_location(OsStr::new(text)).unwrap();
    assert_eq!(end("s2:c1:/etc/x"), there("s2:c1", "/etc/x"));
    assert_eq!(end("web/1:/x"), there("web/1", "/x"));
    assert_eq!(end("./a:/b"), Location::Local("./a:/b".into()));
    assert_eq!(end("/a"), Location::Local("/a".into()));
    assert_eq!(end("a"), Location::Local("a".into()));
    let latin = |text: &[u8]| super::parse_location(OsStr::from_bytes(text));
    assert!(matches!(latin(b"caf\xe9"), Ok(Location::Local(_))));
    assert!(latin(b"c1:/caf\xe9").unwrap_err().message.contains("copy its parent directory"));
}

#[test]
fn a_dot_at_the_end_means_the_contents() {
    for (path, contents) in [
        (".", true),
        ("a/.", true),
        ("a/./", true),
        ("./", true),
        ("a", false),
        ("a/", false),
        ("..", false),
        ("a.", false),
        ("/", false),
    ] {
        assert_eq!(means_contents(OsStr::new(path)), contents, "{path}");
    }
}

/// Each case has the local source, the destination in the container and the kind of file there, followed by the expected
/// directory and name of the copy.
#[test]
fn destination_in_a_container_follows_cp_rules() {
    let top = tempfile::tempdir().unwrap();
    fs::create_dir(top.path().join("dist")).unwrap();
    fs::write(top.path().join("file"), "x").unwrap();
    symlink("dist", top.path().join("link")).unwrap();
    let lands = |from: &str, inside: &str, there: PathKind| {
        let (folder, name) = LocalSource::resolve(&top.path().join(from))?.destination(inside, there)?;
        Ok::<_, Error>(format!("{folder} {}", name.display()))
    };
    for (from, inside, there, goes) in [
        ("dist", "/srv", PathKind::Directory, "/srv dist"),
        ("dist", "/srv/new", PathKind::Missing, "/srv new"),
        ("dist/", "/srv/new/", PathKind::Missing, "/srv new"),
        ("dist/.", "/srv", PathKind::Directory, "/srv "),
        ("dist/.", "/srv/new", PathKind::Missing, "/srv new"),
        ("file", "/srv", PathKind::Directory, "/srv file"),
        ("file", "/srv/a", PathKind::Missing, "/srv a"),
        ("file", "/srv/a", PathKind::File, "/srv a"),
        ("link", "/srv", PathKind::Directory, "/srv link"),
        ("link/", "/srv", PathKind::Directory, "/srv dist"),
    ] {
        assert_eq!(lands(from, inside, there).unwrap(), goes, "{from} to {inside}");
    }
    assert_eq!(lands("dist", "/etc/passwd", PathKind::File).unwrap_err().kind, Kind::Usage);
    assert_eq!(lands("file", "/srv/new/", PathKind::Missing).unwrap_err().kind, Kind::NotFound);
    assert_eq!(lands("file/.", "/srv", PathKind::Directory).unwrap_err().kind, Kind::Usage);
    assert_eq!(lands("none", "/srv", PathKind::Directory).unwrap_err().kind, Kind::NotFound);
}

#[test]
fn local_destination_follows_cp_rules() {
    let top = tempfile::tempdir().unwrap();
    fs::create_dir(top.path().join("here")).unwrap();
    let goes = |inside: &str, to: &str, entry: &str| {
        let here = LocalDestination::new(inside, &top.path().join(to)).unwrap();
        here.map_path(entry.into()).map(|place| here.dir.join(place).strip_prefix(top.path()).unwrap().display().to_string())
    };
    for (inside, to, entry, place) in [
        ("/out", "here", "out/f", Some("here/out/f")),
        ("/out/.", "here", "out/f", Some("here/f")),
        ("/out/.", "new", "out/f", Some("new/f")),
        ("/out", "new", "out", Some("new")),
        ("/", "new", "bin/sh", Some("new/bin/sh")),
        ("/", "here", "bin/sh", Some("here/bin/sh")),
        ("/out", "here", "other/f", None),
    ] {
        assert_eq!(goes(inside, to, entry).as_deref(), place, "{inside} to {to}");
    }
}

#[test]
fn local_files_survive_packing_and_unpacking() {
    let top = tempfile::tempdir().unwrap();
    fs::create_dir_all(top.path().join("in/sub")).unwrap();
    fs::write(top.path().join("in/sub/f"), "x").unwrap();
    let tar = top.path().join("t.tar");
    LocalSource::resolve(&top.path().join("in")).unwrap().pack(Path::new("top"), File::create(&tar).unwrap()).unwrap();
    unpack(&LocalDestination::new("/top", &top.path().join("out")).unwrap(), File::open(&tar).unwrap()).unwrap();
    assert_eq!(fs::read_to_string(top.path().join("out/sub/f")).unwrap(), "x");
}

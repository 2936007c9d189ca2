//! Tests copying and hashing real file trees.

use super::*;
use std::{
    fs,
    os::unix::fs::{MetadataExt as _, PermissionsExt as _, symlink},
};

struct Fixture {
    top: tempfile::TempDir,
}

impl Fixture {
    fn new() -> Self {
        let fixture = Self { top: tempfile::tempdir().unwrap() };
        fs::create_dir_all(fixture.from("dir/deep")).unwrap();
        fs::create_dir_all(fixture.to("")).unwrap();
        fixture
    }

    fn from(&self, path: &str) -> PathBuf {
        self.top.path().join("from").join(path)
    }

    fn to(&self, path: &str) -> PathBuf {
        self.top.path().join("to").join(path)
    }

    fn file(&self, path: &str, content: &str, mode: u32) {
        fs::write(self.from(path), content).unwrap();
        fs::set_permissions(self.from(path), fs::Permissions::from_mode(mode)).unwrap();
    }

    /// Copies the whole source directory to the path `to` in the target root.
    fn copy(&self, to: &str, ignore: &Ignore, mode: Option<&recipe::Mode>) -> Result<()> {
        let (from, root) = (Root::open(&self.from("")).unwrap(), Root::open(&self.to("")).unwrap());
        let directory = from.directory(Path::new("")).unwrap();
        Copier::new(&root, CopyOptions { ignore, owner: None, mode }).copy_contents(directory.as_fd(), Path::new(to))
    }

    fn digest(&self, path: &str) -> String {
        let (ignore, root) = (Ignore::default(), Root::open(&self.from("")).unwrap());
        let mut hash = TreeHasher::new(&ignore, false);
        hash.add(&root, Path::new(path)).unwrap();
        hash.finish()
    }
}

fn mode(path: &Path) -> u32 {
    fs::symlink_metadata(path).unwrap().mode() & 0o7777
}

#[test]
fn metadata_links_and_holes_are_copied_as_root() {
    let fixture = Fixture::new();
    fixture.file("dir/a", "content", 0o4751);
    fs::hard_link(fixture.from("dir/a"), fixture.from("dir/deep/same")).unwrap();
    symlink("/etc/passwd", fixture.from("link")).unwrap();
    let sparse = File::create(fixture.from("sparse")).unwrap();
    sparse.set_len(64 << 20).unwrap();
    std::os::unix::fs::FileExt::write_at(&sparse, b"end", (64 << 20) - 3).unwrap();
    let then = std::time::UNIX_EPOCH + std::time::Duration::new(1_000_000_000, 123_456_789);
    File::options().write(true).open(fixture.from("dir/a")).unwrap().set_modified(then).unwrap();
    fs::set_permissions(fixture.from("dir/deep"), fs::Permissions::from_mode(0o1710)).unwrap();
    File::open(fixture.from("dir")).unwrap().set_modified(then).unwrap();
    fixture.copy("x", &Ignore::default(), None).unwrap();
    let a = fs::metadata(fixture.to("x/dir/a")).unwrap();
    assert_eq!((a.mode() & 0o7777, a.modified().unwrap()), (0o4751, then));
    assert_eq!(a.ino(), fs::metadata(fixture.to("x/dir/deep/same")).unwrap().ino(), "one file with two names");
    assert_eq!(fs::read_link(fixture.to("x/link")).unwrap(), Path::new("/etc/passwd"));
    assert_eq!((mode(&fixture.to("x/dir/deep")), fs::metadata(fixture.to("x/dir")).unwrap().modified().unwrap()), (0o1710, then));
    let copied = fs::metadata(fixture.to("x/sparse")).unwrap();
    assert_eq!(copied.len(), 64 << 20);
    assert!(copied.blocks() * 512 < 1 << 20, "holes stay holes");
    assert!(fs::read(fixture.to("x/sparse")).unwrap().ends_with(b"\0end"));
}

#[test]
fn existing_files_are_replaced_but_file_types_must_match() {
    let fixture = Fixture::new();
    fixture.file("dir/a", "new", 0o600);
    fs::create_dir_all(fixture.to("dir")).unwrap();
    symlink("/elsewhere", fixture.to("dir/a")).unwrap();
    fixture.copy("", &Ignore::default(), Some(&recipe::Mode::parse("u=rwX,go=rX").unwrap())).unwrap();
    assert_eq!((fs::read_to_string(fixture.to("dir/a")).unwrap().as_str(), mode(&fixture.to("dir/a"))), ("new", 0o644));
    fs::remove_file(fixture.to("dir/a")).unwrap();
    fs::create_dir(fixture.to("dir/a")).unwrap();
    let error = fixture.copy("", &Ignore::default(), None).unwrap_err().to_string();
    assert_eq!(error, "/dir/a is a directory, so a file cannot be copied over it");
    fs::remove_dir_all(fixture.to("dir")).unwrap();
    fs::write(fixture.to("dir"), "").unwrap();
    let error = fixture.copy("", &Ignore::default(), None).unwrap_err().to_string();
    assert_eq!(error, "/dir is a file, so a directory cannot be copied over it");
}

#[test]
fn links_in_the_target_resolve_inside_the_root() {
    let fixture = Fixture::new();
    fixture.file("dir/a", "x", 0o644);
    fs::create_dir_all(fixture.to("real")).unwrap();
    symlink("/real", fixture.to("dir")).unwrap();
    fixture.copy("", &Ignore::default(), None).unwrap();
    assert!(
        fixture.to("real/a").is_file() && fixture.to("dir").is_symlink(),
        "a link to a directory is followed within the root"
    );
}

#[test]
fn excluded_files_are_not_copied_as_root() {
    let fixture = Fixture::new();
    fs::create_dir_all(fixture.from("dir/deep/er")).unwrap();
    fs::create_dir_all(fixture.from("off/empty")).unwrap();
    for file in ["a.md", "keep.md", "dir/b.md", "dir/deep/c", "dir/deep/er/kept"] {
        fixture.file(file, "", 0o644);
    }
    let ignore =
        Ignore::from_patterns(&["**/*.md", "!keep.md", "dir/deep", "off", "!dir/deep/er/kept"].map(str::to_owned)).unwrap();
    fixture.copy("", &ignore, None).unwrap();
    let there = ["a.md", "keep.md", "dir/b.md", "dir/deep/c", "off", "dir/deep/er/kept"].map(|path| fixture.to(path).exists());
    assert_eq!(there, [false, true, false, false, false, true]);
}

#[test]
fn digests_are_of_content_and_not_of_times() {
    let fixture = Fixture::new();
    fixture.file("dir/a", "one", 0o644);
    let first = fixture.digest("dir");
    File::options().write(true).open(fixture.from("dir/a")).unwrap().set_modified(std::time::UNIX_EPOCH).unwrap();
    assert_eq!(fixture.digest("dir"), first);
    fixture.file("dir/a", "two", 0o644);
    let second = fixture.digest("dir");
    fixture.file("dir/a", "two", 0o755);
    let third = fixture.digest("dir");
    fs::rename(fixture.from("dir/a"), fixture.from("dir/b")).unwrap();
    let all = [first, second, third, fixture.digest("dir")];
    assert_eq!(all.iter().collect::<std::collections::BTreeSet<_>>().len(), 4);
}

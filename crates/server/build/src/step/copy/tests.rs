//! Tests copying a directory out of real layers. The tests mount overlays, so they need root.

use super::*;
use crate::filesystem::work_dir::WorkRoot;
use nix::sys::stat::{SFlag, makedev, mknod};
use std::os::unix::fs::{MetadataExt as _, chown, symlink};

struct Fixture {
    top: tempfile::TempDir,
    area: WorkRoot,
}

impl Fixture {
    /// Creates two layers. The upper one changes a file, deletes a file and replaces a directory.
    fn new() -> Self {
        let top = tempfile::tempdir().unwrap();
        let area = WorkRoot::open(&top.path().join("state")).unwrap();
        let fixture = Self { top, area };
        for (path, text) in
            [("low/data/kept", "low"), ("low/data/changed", "low"), ("low/data/gone", "low"), ("low/data/sub/old", "low")]
        {
            fixture.file(path, text);
        }
        for (path, text) in [("high/data/changed", "high"), ("high/data/sub/new", "high"), ("high/etc/hosts", "high")] {
            fixture.file(path, text);
        }
        mknod(&fixture.path("high/data/gone"), SFlag::S_IFCHR, nix::sys::stat::Mode::empty(), makedev(0, 0)).unwrap();
        let opaque = Path::new("trusted.overlay.opaque");
        let place = std::ffi::CString::new(fixture.path("high/data/sub").into_os_string().into_encoded_bytes()).unwrap();
        let name = std::ffi::CString::new(opaque.as_os_str().as_encoded_bytes()).unwrap();
        // SAFETY: both strings are NUL-terminated and outlive the call, as does the one-byte value.
        assert_eq!(unsafe { libc::lsetxattr(place.as_ptr(), name.as_ptr(), b"y".as_ptr().cast(), 1, 0) }, 0);
        symlink("/data", fixture.path("high/link")).unwrap();
        symlink("../../../etc", fixture.path("high/climbing")).unwrap();
        fixture
    }

    fn path(&self, path: &str) -> PathBuf {
        self.top.path().join(path)
    }

    fn file(&self, path: &str, text: &str) {
        fs::create_dir_all(self.path(path).parent().unwrap()).unwrap();
        fs::write(self.path(path), text).unwrap();
    }

    /// Copies `path` out of the layers. Returns the target directory, and the sorted names and contents of its files.
    fn copy_and_list(&self, path: &str) -> (PathBuf, Vec<String>) {
        let work = self.area.create_work_dir().unwrap();
        let into = self.path(&format!("out-{}", path.replace('/', "-")));
        fs::create_dir(&into).unwrap();
        copy_out(&[self.path("low"), self.path("high")], path, &into, &work).unwrap();
        let mut found = Vec::new();
        for folder in [into.clone(), into.join("sub")] {
            for entry in fs::read_dir(folder).into_iter().flatten().flatten().filter(|entry| entry.path().is_file()) {
                let name = entry.path().strip_prefix(&into).unwrap().display().to_string();
                found.push(format!("{name}: {}", fs::read_to_string(entry.path()).unwrap()));
            }
        }
        found.sort();
        (into, found)
    }
}

#[test]
fn a_directory_is_copied_as_its_layers_show_it_as_root() {
    let fixture = Fixture::new();
    chown(fixture.path("high/data"), Some(472), Some(33)).unwrap();
    fs::set_permissions(fixture.path("high/data"), fs::Permissions::from_mode(0o2750)).unwrap();
    let expected = ["changed: high", "kept: low", "sub/new: high"];
    let (into, found) = fixture.copy_and_list("/data");
    assert_eq!(found, expected);
    let (made, like) = (fs::metadata(into).unwrap(), fs::metadata(fixture.path("high/data")).unwrap());
    assert_eq!((made.uid(), made.gid(), made.mode() & 0o7777), (472, 33, 0o2750));
    assert_eq!(made.mtime(), like.mtime());
    assert_eq!(fixture.copy_and_list("/link").1, expected, "a link resolves within the image");
    assert_eq!(fixture.copy_and_list("/climbing").1, ["hosts: high"], "so does one that would leave it");
    for path in ["/none", "/data/kept", "/none/at/all"] {
        assert_eq!(fixture.copy_and_list(path).1, [""; 0], "{path}");
    }
}

//! Tests what the backup of a share says about the file systems that are mounted inside it.

use super::{assert_prints, file, repository, sh};
use lab::Lab;

#[test]
fn a_backup_names_the_file_systems_that_a_share_does_not_export() {
    let lab = &Lab::up(1);
    let (to, media) = (repository(lab), file(lab, "media"));
    let warning = |inner: &str| format!("the file system at s1:{media}/{inner} is not saved");
    sh(lab, "s1", "mkdir -p media/photos 'media/old films'; echo top > media/index; mount -t tmpfs inner media/photos");
    assert_prints(lab, &format!("share add media s1 {media}"), &[&format!("not export the file system at s1:{media}/photos")]);
    assert_prints(lab, &format!("backup add volume/media --to {to}"), &[&warning("photos"), "proved"]);
    assert_prints(lab, "backup list", &[&warning("photos")]);

    // The NFS server may keep the file systems below its export open.
    sh(lab, "s1", "umount --lazy media/photos; mount -t tmpfs later 'media/old films'");
    let said = assert_prints(lab, "backup run media", &[&warning("old films")]);
    assert!(!said.contains("photos"), "{said}");
    assert_prints(lab, &format!("backup add cluster --to {to}"), &[&warning("old films")]);
}

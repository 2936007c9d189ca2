//! Tests restoring single files and directories into a volume that is in use.

use super::{assert_no_leftovers, assert_prints, file, repository, run_idle, sh, wait_for_content, wait_for_volumes};
use crate::{fails, ok, script, volume_dir};
use lab::Lab;
use std::{fs, os::unix::fs::MetadataExt as _};

#[test]
fn single_files_are_restored_and_overwrite_only_on_request() {
    let lab = &Lab::with_tiny(1);
    let fill = "cd /srv; mkdir -p docs/old; echo one > 'docs/old/[a]*'; echo two > docs/old/ab; echo three > docs/kept";
    run_idle(lab, "site", "-v pages:/srv", fill);
    sh(lab, "s1", "chown -R 7:8 /var/lib/roost/agent/volumes/pages/docs/old");
    wait_for_volumes(lab, 1);
    ok(lab, &format!("backup add site --to {}", repository(lab)));
    script(lab, "exec site", "rm -r /srv/docs/old; echo edited > /srv/docs/kept; echo new > /srv/docs/new");

    // The path is not a glob pattern, so `ab` is not restored.
    ok(lab, "backup restore site --path /srv/docs/old/[a]*");
    let old = volume_dir(lab, "s1", "pages").join("docs/old");
    assert_eq!(script(lab, "exec site", "cat /srv/docs/old/*"), "one\n");
    assert_eq!([old.clone(), old.join("[a]*")].map(|path| fs::metadata(path).unwrap().uid()), [7, 7]);
    fails(lab, "backup restore site --path /srv/docs/kept", 4, "--replace");
    assert_prints(lab, "backup restore site --only volume/pages --path docs", &["left as they are (2)"]);
    // From here on, the scratch directory and the volume are on different file systems.
    sh(lab, "s1", "mount -t tmpfs -o size=64m other /var/lib/roost/agent/backups");
    ok(lab, "backup restore site --path /srv/docs/kept --to /srv/docs/earlier");
    wait_for_content(lab, "site", "/srv/docs/old/ab /srv/docs/kept /srv/docs/earlier", "two\nedited\nthree\n");
    ok(lab, "backup restore site --path /srv/docs --replace");
    wait_for_content(lab, "site", "/srv/docs/kept /srv/docs/new", "three\nnew\n");

    let outside = file(lab, "outside");
    sh(lab, "s1", &format!("mkdir outside; ln -s {outside} /var/lib/roost/agent/volumes/pages/link"));
    fails(lab, "backup restore site --path /srv/docs/kept --to /srv/link/file", 1, "is a file or a link");
    fails(lab, "backup restore site --path /srv/docs/kept --to /srv/docs --replace", 4, "never replace each other");
    fails(lab, "backup restore site --path /srv/docs/never", 3, "has no \"docs/never\"");
    fails(lab, "backup restore site --path /etc/passwd", 2, "in no volume");
    assert_eq!(fs::read_dir(outside).unwrap().count(), 0);
    assert_eq!(sh(lab, "s1", "find /var/lib/roost/agent/volumes/pages/ -name '.roost*'").stdout, "");
    sh(lab, "s1", "umount -l /var/lib/roost/agent/backups");
    assert_no_leftovers(lab, "s1");
}

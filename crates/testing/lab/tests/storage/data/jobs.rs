//! Tests that a job's instances keep their data through upgrades, replacements, scaling and deletion.

use super::{IDLE, assert_prints, build, read_marks, write_marks};
use crate::{TIMEOUT, ok, script};
use lab::{Lab, command_line::words, eventually};

#[test]
fn an_instance_keeps_every_kind_of_data() {
    let lab = Lab::with_tiny(3);
    let all = "/srv/state /anonymous /host";
    build(&lab, "db", "VOLUME /srv/state/ /tmp");
    let add = format!("job add db 2 --per-server 1 -v /anonymous -v /run/db:/host {IDLE}");
    assert_prints(&lab, &add, "temporary files in /tmp are not kept");
    write_marks(&lab, "db/1", all, "one");
    write_marks(&lab, "db/2", all, "two");
    let is_kept = |after: &str| {
        assert_eq!(
            [read_marks(&lab, "db/1", all), read_marks(&lab, "db/2", all)],
            ["one one one", "two two two"],
            "after {after}"
        );
    };
    // Move the tag to an image that declares the parent directory as its volume. This leaves the old image untagged.
    build(&lab, "db", "VOLUME /srv");
    for line in ["job upgrade db --monitor 0 --parallel 2", "job rollback db"] {
        ok(&lab, line);
        is_kept(line);
    }
    lab.fails(&words("job upgrade db --monitor 1s -- /bin/missing"), 7);
    ok(&lab, "job scale db 2");
    is_kept("an upgrade that failed");
    ok(&lab, "job scale db 0");
    eventually(TIMEOUT, "the instances are gone", || lab.containers().is_empty());
    assert_eq!(ok(&lab, "volume prune --all --force").stdout, "");
    ok(&lab, "job scale db 2");
    is_kept("scaling to 0 and pruning");
    build(&lab, "db", "VOLUME /srv/state");
    assert_prints(&lab, "job delete db", "stays in the volumes db.*");
    assert_prints(&lab, &add, "does not mount volume db.1.srv.");
    is_kept("adding it again");
    other_containers_reach_an_instances_volumes(&lab);
    ok(&lab, "job delete db");
    assert!(ok(&lab, "volume prune --all --force").stdout.contains("db.1.srv-state."));
}

fn other_containers_reach_an_instances_volumes(lab: &Lab) {
    assert_eq!(script(lab, "run --rm --volumes-from db/2 tiny", "cat /anonymous/mark; echo shared >/srv/state/mark"), "two\n");
    assert_eq!(read_marks(lab, "db/2", "/srv/state"), "shared");
    assert_prints(lab, "clone db/1 twin --start", "writes to the original's directory");
    assert_eq!(read_marks(lab, "twin", "/srv/state /anonymous"), "one one");
    write_marks(lab, "twin", "/srv/state /anonymous", "twin");
    assert_eq!(read_marks(lab, "db/1", "/srv/state /anonymous"), "one one");
}

#[test]
fn data_in_the_writable_layer_of_an_older_instance_is_saved() {
    let lab = Lab::with_tiny(1);
    ok(&lab, &format!("job add tiny 1 --name db --userns {IDLE}"));
    script(&lab, "exec db/1", "echo old >/srv/mark; ln /srv/mark /srv/link; chmod 750 /srv; busybox chown -R 1000:1000 /srv");
    // Edit `pod.json` into the format of earlier versions, which recorded an anonymous volume but mounted nothing at its path.
    let edit = r#"sed -i -E 's|"volumes": ?\[\],?||; s|"workdir"|"volumes":["/srv"],&|' $(find /var/lib/roost -name pod.json)"#;
    lab.exec_on("s1", &["sh", "-c", edit]).run().assert_code(0);
    ok(&lab, "job delete db");
    ok(&lab, &format!("job add tiny 1 --name db --userns -u 1000 -v /srv -v /fresh {IDLE}"));
    let check = "cat /srv/mark; busybox stat -c '%u %a' /srv; busybox stat -c '%u %h' /srv/link; touch /fresh/writable";
    assert_eq!(script(&lab, "exec db/1", check), "old\n1000 750\n1000 2\n");
}

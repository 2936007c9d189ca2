//! Tests Docker's volume commands, mounts, invalid input, snapshot schedules, and snapshots of containers with their volumes.

use crate::{TIMEOUT, details, drivers::IDLE, fails, ok, script, snapshots, volume_dir};
use lab::{Lab, eventually, eventually_some};

#[test]
fn volumes_are_created_mounted_scheduled_and_pruned() {
    let lab = Lab::with_tiny(2);
    a_new_volume_is_placed_with_its_first_container(&lab);
    wrong_input_is_refused(&lab);
    subpaths_stay_inside(&lab);
    a_container_is_restored_with_its_volumes(&lab);
    scheduled_snapshots_are_taken_and_expire(&lab);
    prune_keeps_volumes_in_use(&lab);
}

fn a_new_volume_is_placed_with_its_first_container(lab: &Lab) {
    assert_eq!(ok(lab, "volume create -d local --label team=a data").text(), "data");
    ok(lab, "volume create data");
    assert_eq!(script(lab, "run --rm --server s2 -v data:/www:Z,nocopy tiny", "ls /www; echo kept >/www/f"), "");
    assert_eq!(script(lab, "run --rm -v data:/d:ro tiny", "touch /d/g || cat /d/f"), "kept\n");
    fails(lab, "create --server s1 -v data:/d tiny", 6, "volume data is on s2");
    eventually(TIMEOUT, "the containers are gone", || lab.containers().is_empty());
    fails(lab, "server delete s2", 4, "has the data of volume data");
    assert_eq!(ok(lab, "volume inspect -f {{.Driver}}:{{.Mountpoint}} data").text(), "local:/var/lib/roost/agent/volumes/data");
    assert_eq!(ok(lab, "volume ls -f label=team=a --format {{.Name}}").text(), "data");
    assert!(ok(lab, "volume show data").stdout.contains("this driver cannot enforce one"));
}

fn wrong_input_is_refused(lab: &Lab) {
    let before = details(lab, "data").view.record;
    for (line, code, says) in [
        ("add ../x", 2, "is not a volume's name"),
        ("add x --driver zfs", 2, "use dir, btrfs"),
        ("add x --driver dir --size 1G", 2, "cannot limit"),
        ("add x --size 1M", 2, "at least 32M"),
        ("add x --server s9", 3, "no server s9"),
        ("add x --owner www", 2, "use numbers"),
        ("add x --copies 3", 6, "need 3 servers"),
        ("add data --size 1G", 4, "exists already"),
        ("grow data 1G", 2, "has no size limit"),
        ("set data --rpo 60s", 2, "need copies"),
        ("set data --copies 2 --rpo 1s", 2, "twice the lease"),
        ("set data --snapshot-every 1s --snapshot-expire 1d", 2, "86400 snapshots"),
        ("snapshot data ../x", 2, "is not a snapshot's name"),
        ("restore data never", 3, "has no snapshot never"),
        ("rm data@", 2, "name is missing"),
        ("move nothing s1", 3, "no volume nothing"),
        ("move data --cancel", 4, "is not being moved"),
        ("failover data", 4, "has no copies"),
    ] {
        fails(lab, &format!("volume {line}"), code, says);
    }
    for line in ["add x", "move data s1", "set data --copies 2", "snapshot data", "clone data x"] {
        assert!(!lab.roost(&crate::words(&format!("volume {line} --dry-run"))).assert_code(2).stdout.is_empty());
    }
    assert_eq!(
        (ok(lab, "volume ls -q").text(), details(lab, "data").view.record, snapshots(lab, "data")),
        ("data", before, vec![])
    );
}

fn subpaths_stay_inside(lab: &Lab) {
    let line = "run --rm --mount type=volume,src=data,dst=/d,volume-subpath=new/dir -v data:/www/index.html:subpath=f tiny";
    script(lab, line, "cat /www/index.html >/d/copy; ln -s /etc /d/out");
    assert_eq!(std::fs::read_to_string(volume_dir(lab, "s2", "data").join("new/dir/copy")).unwrap(), "kept\n");
    for (subpath, says) in [("new/dir/out", "inside the volume"), ("../other", "relative path inside")] {
        let out = lab.roost(&["run", "--rm", "-v", &format!("data:/d:subpath={subpath}"), "tiny", "ls", "/d"]);
        assert!(out.code != 0 && out.stdout.is_empty() && out.stderr.contains(says), "{out}");
    }
}

fn a_container_is_restored_with_its_volumes(lab: &Lab) {
    // The script appends to three files in turn, so their sizes differ by at most one at any moment.
    let writer =
        "trap exit TERM; [ -e /n ] || while :; do echo >>/a/n; echo >>/b/n; echo >>/n; sleep 0.002; done; sleep 9999 & wait";
    script(lab, "run -d -v a:/a -v b:/b s1:app tiny", writer);
    script(lab, "exec app", "until [ -e /n ]; do sleep 0.1; done");
    ok(lab, "snapshot app all --volumes");
    script(lab, "exec app", "seq 99 >>/a/n; seq 999 >>/n");
    ok(lab, "move app s2");
    assert_eq!(snapshots(lab, "a"), ["s2:app.all"]);
    ok(lab, "snapshot restore app all");
    let sizes: Vec<u64> =
        script(lab, "exec app", "for f in /n /b/n /a/n; do wc -c <$f; done").lines().flat_map(str::parse).collect();
    assert!(sizes.is_sorted() && sizes[2] <= sizes[0] + 1, "{sizes:?}");
    ok(lab, "snapshot delete app all");
    assert!(!snapshots(lab, "b").contains(&"s2:app.all".to_owned()));
}

fn scheduled_snapshots_are_taken_and_expire(lab: &Lab) {
    // This command must return even though it changes nothing: there is no schedule to remove, and the cluster is otherwise idle.
    ok(lab, "snapshot schedule app --every 0");
    ok(lab, "volume snapshot data mine");
    ok(lab, "volume set data --snapshot-every 1s --snapshot-expire 1s");
    ok(lab, "snapshot schedule app --every 1s --expire 1s --volumes");
    let scheduled = |name| snapshots(lab, name).into_iter().find(|one| one.contains("auto-"));
    for (name, first) in ["data", "a"].map(|name| (name, eventually_some(TIMEOUT, "a snapshot is taken", || scheduled(name)))) {
        eventually(TIMEOUT, "the snapshot is replaced", || scheduled(name).is_some_and(|oldest| oldest != first));
    }
    // Each snapshot freezes the container briefly, and `exec` must wait for that instead of failing.
    let snapshotting = lab.command(&crate::words("snapshot app during --volumes")).start();
    (0..20).for_each(|_| drop(ok(lab, "exec app true")));
    snapshotting.wait(TIMEOUT).assert_code(0);
    ok(lab, "snapshot delete app during");
    ok(lab, "volume set data --snapshot-every 0");
    ok(lab, "rename app renamed");
    eventually(TIMEOUT, "the schedule follows", || !ok(lab, "snapshot list renamed -q").stdout.is_empty());
    ok(lab, "snapshot schedule renamed --every 0");
    ok(lab, "rename renamed app");
    eventually(TIMEOUT, "all have expired", || {
        snapshots(lab, "data") == ["s2:mine"] && ok(lab, "snapshot list app -q").stdout.is_empty()
    });
}

fn prune_keeps_volumes_in_use(lab: &Lab) {
    ok(lab, "prune --force");
    ok(lab, "stop app");
    script(lab, "addjob tiny 1 --name idle -v j:/j", IDLE);
    ok(lab, "scalejob idle 0");
    assert_eq!(ok(lab, "volume prune -f").stdout, "");
    fails(lab, "volume prune -a", 2, "this deletes data with");
    assert_eq!(ok(lab, "volume prune -af").text(), "data");
    assert_eq!(ok(lab, "volume ls -q").text(), "a\nb\nj");
}

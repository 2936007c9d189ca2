//! Tests what the manager decides about the trash: names, copies, projects, passwords and expiry.

use super::{
    databases::{ADD, with_image},
    harness::{Lab, TIMEOUT, advance, eventually, fails, ok, with_tiny, words},
};
use api::trash::{TrashEntry, TrashKind};
use std::{fs, path::PathBuf, time::Duration};

fn entries(lab: &Lab, project: &str) -> Vec<TrashEntry> {
    lab.get(&["trash", "list", "--project", project])
}

fn mark(lab: &Lab, server: &str, volume: &str) -> PathBuf {
    lab.server(server).layout.agent().join("volumes").join(volume).join("mark")
}

fn read(lab: &Lab, server: &str, volume: &str) -> String {
    fs::read_to_string(mark(lab, server, volume)).unwrap()
}

#[test]
fn a_restore_never_guesses_or_replaces() {
    with_tiny(2, |lab| {
        for server in ["s1", "s2"] {
            ok(lab, &format!("volume add data --server {server}"));
            fs::write(mark(lab, server, "data"), server).unwrap();
            ok(lab, "volume delete data");
        }
        fails(lab, "trash restore data", 2, "several entries");
        let ids = Vec::from_iter(entries(lab, "default").into_iter().map(|entry| entry.id));
        lab.roost(&["trash", "restore", &ids[1], "--dry-run"]).assert_code(2);
        ok(lab, &format!("trash restore {}", ids[1]));
        fails(lab, "trash restore data", 4, "exists already");
        fails(lab, "trash restore data --as ../x", 2, "name");
        lab.server("s2").power_off();
        advance(TIMEOUT * 2);
        for line in ["trash restore data --as other", "trash empty --yes"] {
            let out = lab.roost(&words(line));
            assert!(out.code != 0 && out.stderr.contains("s2 does not answer"), "{out}");
        }
        lab.server("s2").power_on();
        eventually(TIMEOUT, "s2 answers", || lab.roost(&words("trash restore data --as other")).code == 0);
        assert_eq!([read(lab, "s1", "data"), read(lab, "s2", "other")], ["s1", "s2"]);
    });
}

#[test]
fn a_replicated_volume_gets_its_copy_again_and_a_copy_can_stand_in() {
    with_tiny(2, |lab| {
        ok(lab, "volume add data --server s1");
        fs::write(mark(lab, "s1", "data"), "rows").unwrap();
        ok(lab, "volume set data --copies 2");
        let is_copied = |name: &str, to: &str| {
            let all: Vec<api::view::VolumeView> = lab.get(&["volume", "list"]);
            all.into_iter().find(|one| one.name == name).unwrap().record.unwrap().copies[to].is_some()
        };
        eventually(TIMEOUT * 6, "s2 has a copy", || is_copied("data", "s2"));
        ok(lab, "volume delete data");
        ok(lab, "trash restore data");
        eventually(TIMEOUT * 6, "s2 has a copy again", || is_copied("data", "s2"));
        fails(lab, "trash restore data --as second", 2, "only a copy");
        let restored = ok(lab, &format!("trash restore {} --as second", entries(lab, "default")[0].id));
        assert!(restored.stderr.contains("may lack the last writes"), "{restored}");
        assert_eq!([read(lab, "s1", "data"), read(lab, "s2", "second")], ["rows", "rows"]);
    });
}

#[test]
fn a_stopped_container_keeps_its_files_when_its_volume_moves() {
    with_tiny(2, |lab| {
        ok(lab, "run -d --name app --server s1 -v data:/data tiny");
        let layer = lab.server("s1").layout.state().join(format!("pods/{}/upper", lab.pods("s1")[0].id));
        fs::create_dir_all(&layer).unwrap();
        fs::write(layer.join("mark"), "rows").unwrap();
        ok(lab, "stop app");
        // The target takes over the volume and the files in either order.
        for server in ["s2", "s1"].repeat(4) {
            ok(lab, &format!("volume move data {server}"));
            advance(Duration::from_secs(2));
            assert_eq!(lab.server(server).fakes.runtime.pods().len(), 1);
        }
        let earlier = Vec::from_iter(entries(lab, "default").into_iter().map(|entry| entry.id));
        ok(lab, "rm app");
        advance(Duration::from_secs(2));
        ok(lab, &format!("trash empty {} --yes", earlier.join(" ")));
        ok(lab, "trash restore app --path / --as saved");
        ok(lab, "trash restore app");
        assert_eq!(read(lab, "s1", "saved"), "rows");
    });
}

#[test]
fn replaced_data_is_an_entry_and_entries_expire() {
    with_tiny(1, |lab| {
        ok(lab, "volume add data --server s1");
        ok(lab, "volume snapshot data");
        fs::write(mark(lab, "s1", "data"), "later").unwrap();
        ok(lab, "volume restore data snap0");
        let entry = entries(lab, "default").remove(0);
        assert_eq!((entry.kind, entry.expires.since(entry.deleted)), (TrashKind::Replaced, api::trash::DEFAULT_RETENTION));
        ok(lab, &format!("trash restore {}", entry.id));
        assert_eq!(read(lab, "s1", "data"), "later");
        ok(lab, "trash empty --yes");
        let shown = ok(lab, "volume snapshots data").stdout;
        assert!(shown.contains("snap0") && !shown.contains("before-restore"), "{shown}");
        ok(lab, "volume delete data");
        ok(lab, "trash settings --keep 1m");
        advance(Duration::from_secs(50));
        assert_eq!(entries(lab, "default").len(), 1);
        advance(Duration::from_secs(15));
        assert_eq!(entries(lab, "default"), []);
    });
}

#[test]
fn a_deleted_projects_entries_are_for_administrators_alone() {
    with_tiny(1, |lab| {
        for line in
            ["project add shop", "project add blog", "--project shop volume add data --server s1", "project delete shop --force"]
        {
            ok(lab, line);
        }
        for line in ["project add shop", "user add alice", "user grant alice owner --project shop"] {
            ok(lab, line);
        }
        lab.laptop("context add --project shop").stdin(ok(lab, "token create --user alice --link").stdout).run().assert_code(0);
        let entry = entries(lab, "shop").remove(0);
        assert_eq!((entry.name.as_str(), entry.deleted_project.as_deref()), ("data", Some("shop")));
        assert_eq!(entries(lab, "blog"), []);
        lab.laptop(&format!("trash restore {}", entry.id)).run().assert_code(3);
        ok(lab, "--project shop trash restore data");
        lab.laptop("volume delete data").run().assert_code(0);
        ok(lab, "trash empty --yes");
        assert_eq!(entries(lab, "shop").len(), 1);
        ok(lab, "project delete shop --force --no-trash");
        assert_eq!(entries(lab, "default"), []);
    });
}

#[test]
fn a_database_comes_back_with_its_replica_after_a_rotation_of_the_key() {
    with_image(2, |lab| {
        ok(lab, &format!("{ADD} --replica s2"));
        fs::write(mark(lab, "s1", "db.db"), "rows").unwrap();
        for line in ["db delete db", "volume delete db.db --server s1", "volume delete db.db --server s2", "secret key rotate"] {
            ok(lab, line);
        }
        let restored = ok(lab, "trash restore db");
        assert!(restored.to_string().contains("its earlier users and passwords"), "{restored}");
        eventually(TIMEOUT * 3, "both run", || lab.pods("s1").len() == 1 && lab.pods("s2").len() == 1);
        assert_eq!(read(lab, "s1", "db.db"), "rows");
        assert!(ok(lab, "db show db").stdout.contains("ann"));
    });
}

#[test]
fn a_database_comes_back_beside_its_successor() {
    with_image(1, |lab| {
        ok(lab, ADD);
        fs::write(mark(lab, "s1", "db.db"), "rows").unwrap();
        for line in ["db delete db", "volume delete db.db", ADD] {
            ok(lab, line);
        }
        fails(lab, "trash restore db", 4, "--as NAME");
        ok(lab, "trash restore db --as earlier");
        eventually(TIMEOUT * 3, "both run", || lab.pods("s1").len() == 2);
        assert_eq!(read(lab, "s1", "earlier.db"), "rows");
        assert!(ok(lab, "db show earlier").stdout.contains("ann"));
    });
}

#[test]
fn a_restore_fails_if_the_database_cannot_be_created_and_keeps_its_volume() {
    with_image(1, |lab| {
        ok(lab, ADD);
        fs::write(mark(lab, "s1", "db.db"), "rows").unwrap();
        for line in ["db delete db", "volume delete db.db", "create --name db mariadb"] {
            ok(lab, line);
        }
        fails(lab, "trash restore db", 1, "volume db.db is restored, but db db must be added again on s1");
        assert_eq!(read(lab, "s1", "db.db"), "rows");
    });
}

#[test]
fn a_volume_with_a_new_name_leaves_its_compose_project() {
    with_tiny(1, |lab| {
        ok(lab, "volume add shop_data --server s1 --label com.docker.compose.project=shop --label team=a");
        ok(lab, "volume delete shop_data");
        ok(lab, "trash restore shop_data --as rescued");
        let listed = ok(lab, "volume list -o json").stdout;
        assert!(listed.contains("team") && !listed.contains("com.docker.compose"), "{listed}");
    });
}

#[test]
fn the_volume_of_a_claim_bypasses_the_trash_on_request() {
    const MANIFESTS: &str = "--- {apiVersion: v1, kind: PersistentVolumeClaim, metadata: {name: data},
  spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 64Mi}}}}
--- {apiVersion: v1, kind: Pod, metadata: {name: web}, spec: {volumes: [{name: data, persistentVolumeClaim: {claimName: data}}],
  containers: [{name: web, image: tiny, command: [sleep, '600'], volumeMounts: [{name: data, mountPath: /data}]}]}}\n";
    with_tiny(1, |lab| {
        for (flag, kept) in [(" --no-trash", 0), ("", 1)] {
            lab.command(&words("apply --stack shop -f -")).stdin(MANIFESTS.to_owned()).run().assert_code(0);
            eventually(TIMEOUT, "the pod runs", || !lab.pods("s1").is_empty());
            fs::write(mark(lab, "s1", ok(lab, "volume list -q").stdout.trim()), "orders").unwrap();
            ok(lab, &format!("stack delete shop --remove-data -y{flag}"));
            eventually(TIMEOUT, "the volume is deleted", || ok(lab, "volume list -q").stdout.is_empty());
            assert_eq!(entries(lab, "default").iter().filter(|entry| entry.kind == TrashKind::Volume).count(), kept);
        }
    });
}

#[test]
fn an_instance_that_has_not_stopped_yet_is_named() {
    with_tiny(2, |lab| {
        ok(lab, "job add tiny 1 --name web --on s2 -- /bin/sleep 600");
        lab.server("s2").power_off();
        ok(lab, "job scale web 0 --detach");
        advance(Duration::from_secs(1));
        fails(lab, "trash restore web/1 --as saved", 4, "still stopping");
    });
}

#[test]
fn a_stack_that_is_partly_deleted_does_not_exit_as_if_it_was_refused() {
    with_tiny(2, |lab| {
        let file = "stack: shop\nvolumes: {near: {server: s1}, far: {server: s2}}\n";
        lab.command(&words("apply -f -")).stdin(file.to_owned()).run().assert_code(0);
        lab.server("s2").power_off();
        advance(TIMEOUT * 2);
        fails(lab, "stack delete shop --remove-data -y", 1, "still has objects");
        assert_eq!(Vec::from_iter(entries(lab, "default").into_iter().map(|entry| entry.name)), ["near"]);
    });
}

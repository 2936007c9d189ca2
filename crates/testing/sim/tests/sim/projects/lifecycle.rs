//! Tests how projects are selected, who may change them, and their deletion.

use crate::commands::harness::{Lab, TIMEOUT, advance, block_on, eventually, fails, ok, run_with_stdin, with_tiny, words};
use api::{project::ProjectView, user::User};
use sim::cluster::KillPoint;
use std::{fs, time::Duration};

fn show(lab: &Lab, name: &str) -> ProjectView {
    lab.get(&["project", "show", name])
}

/// Creates the projects `shop` and `blog` with the same objects. `alice` owns `shop`.
fn fill(lab: &Lab) {
    ok(lab, "image share tiny");
    let file = lab.files().join("roost.yaml");
    fs::write(&file, "stack: app\nvolumes:\n  files: {}\n").unwrap();
    for project in ["shop", "blog"] {
        ok(lab, &format!("project add {project}"));
        run_with_stdin(lab, &format!("--project {project} secret add key"), "text").assert_code(0);
        ok(lab, &format!("--project {project} job add tiny 1 --name web --secret key -v data:/data -- /bin/sleep 600"));
        ok(lab, &format!("--project {project} run -d --name {project} tiny /bin/sleep 600"));
        ok(lab, &format!("--project {project} volume add kept --server s1"));
        ok(lab, &format!("--project {project} apply -f {}", file.display()));
    }
    ok(lab, "project set blog --allow-from shop:80");
    ok(lab, "user add alice");
    ok(lab, "user grant alice owner --project shop");
}

#[test]
fn an_owner_sees_and_changes_only_what_is_theirs() {
    with_tiny(1, |lab| {
        fill(lab);
        let (link, alice) = (ok(lab, "token create --user alice --link").stdout, |line: &str| lab.laptop(line).run());
        lab.laptop("context add --project shop").stdin(link).run().assert_code(0);
        assert_eq!(alice("project list -q").stdout, "shop\n");
        assert!(alice("ls -q").stdout.contains("shop"));
        lab.laptop("ls").env("ROOST_PROJECT", "blog").run().assert_code(3);
        lab.laptop("ls --project shop").env("ROOST_PROJECT", "blog").run().assert_code(0);
        alice("project set shop --default-memory 64M --allow-from blog:53/udp").assert_code(0);
        assert_eq!(show(lab, "shop").allow_from[0].to_string(), "blog:53/udp");
        for line in ["set shop --instances 9", "set shop --allow-root", "add blog", "add new", "delete shop --force"] {
            alice(&format!("project {line}")).assert_code(5);
        }
        for line in ["show blog", "set blog --default-cpu 1", "delete blog"] {
            alice(&format!("project {line}")).assert_code(3);
        }
        assert!(ok(lab, "create c1 tiny --project shop").stderr.contains("passed to the container's program"));
    });
}

/// Deletes `shop`, and kills the manager at this commit.
fn check_deletion(lab: &Lab, commit: u64) {
    fill(lab);
    let (prefix, others) = (show(lab, "shop").id.prefix(), show(lab, "blog").usage);
    fails(lab, "project delete shop", 4, "is not empty");
    fails(lab, "project delete default --force", 2, "cannot be deleted");
    lab.cluster.store.kill_manager_at(commit, KillPoint::After);
    // The manager may die before it has answered.
    let _ = lab.roost(&words("project delete shop --force --detach"));
    eventually(TIMEOUT * 10, "the project is gone", || lab.cluster.store.keys("project/shop").is_empty());
    lab.cluster.store.cancel_kill();
    advance(Duration::from_secs(10));
    for entry in block_on(lab.cluster.store.dump()).unwrap() {
        assert!(!entry.key.contains(&prefix), "{} is left", entry.key);
    }
    let layout = &lab.server("s1").layout;
    for file in [layout.volumes(), layout.state().join("former")].iter().flat_map(fs::read_dir).flatten().flatten() {
        assert!(!file.file_name().to_string_lossy().contains(&prefix), "{file:?} is left");
    }
    assert!(lab.cluster.store.get::<User>("access/user/alice").unwrap().roles.is_empty());
    let blog = show(lab, "blog");
    assert_eq!((blog.usage, blog.settings.inbound.len(), lab.pods("s1").len()), (others, 0, 2));
    assert!(ok(lab, "--project blog volume list -q").stdout.contains("data"));
}

#[test]
fn a_deletion_leaves_nothing_even_if_the_manager_dies() {
    for commit in [1, 3, 6, 9, 12, 1_000] {
        with_tiny(1, move |lab| check_deletion(lab, commit));
    }
}

//! Tests `roost restore` of a whole cluster onto empty servers.

use super::{add_twin_volume, backup_view, file, repository, restore_points, run_idle, sh, wait_for_volumes};
use crate::{TIMEOUT, fails, ok, tree, volume_dir, words};
use lab::{Lab, Output, eventually};

fn run_on(lab: &Lab, server: &str, line: &str) -> Output {
    lab.command_on(server, &words(line)).run()
}

#[track_caller]
fn wait_for_content(lab: &Lab, server: &str, container: &str, files: &str, text: &str) {
    eventually(TIMEOUT, &format!("{container} has {text}"), || {
        run_on(lab, server, &format!("exec {container} cat {files}")).stdout == text
    });
}

#[track_caller]
fn assert_all_restored(lab: &Lab, server: &str) {
    wait_for_content(lab, server, "one", "/own /same/file", "1\none\n");
    wait_for_content(lab, server, "two", "/own /same/file", "2\ntwo\n");
    wait_for_content(lab, server, "web/1", "/run/secrets/word /web/file", "sesame-web\n");
}

const WIDGETS: &str = "example.com/v1/widgets";

fn kubernetes(lab: &Lab, server: &str, path: &str, options: &str) -> String {
    let curl = "curl -sS --fail-with-body --noproxy '*' --unix-socket /run/roost/api.sock -H content-type:application/yaml";
    sh(lab, server, &format!("{curl} http://localhost/apis/{path} {options}")).stdout
}

/// Creates a custom resource, and returns its UID.
fn add_widget(lab: &Lab) -> String {
    let version = "{name: v1, served: true, storage: true, schema: {openAPIV3Schema: {type: object}}}";
    let spec = format!("group: example.com, scope: Cluster, names: {{kind: Widget, plural: widgets}}, versions: [{version}]");
    let definition = format!("-d 'metadata: {{name: widgets.example.com}}\nspec: {{{spec}}}'");
    kubernetes(lab, "s1", "apiextensions.k8s.io/v1/customresourcedefinitions", &definition);
    let widget = kubernetes(lab, "s1", WIDGETS, "-d 'apiVersion: example.com/v1\nkind: Widget\nmetadata: {name: a}'");
    serde_json::from_str::<serde_json::Value>(&widget).unwrap()["metadata"]["uid"].as_str().unwrap().to_owned()
}

#[test]
fn a_cluster_is_restored_with_only_the_passphrase() {
    let lab = &Lab::with_tiny(2);
    let from = repository(lab);
    lab.command(&words("secret add word -")).stdin("sesame-").run().assert_code(0);
    ok(lab, "volume add tree --driver btrfs --size 256M --server s2");
    run_idle(lab, "s1:one", "-v same:/same -p 8080:80", "echo 1 > /own; echo one > /same/file");
    add_twin_volume(lab, "s2", "same");
    run_idle(
        lab,
        "s2:two",
        "-v same:/same -v tree:/tree -p 8080:80 -l roost.backup.check=true",
        "echo 2 > /own; echo two > /same/file",
    );
    ok(lab, "addjob tiny 1 --name web --on s2 --stop-timeout 0 --secret word -v web:/web -- /bin/sleep 3000");
    crate::script(lab, "exec web/1", "echo web > /web/file");
    tree::fill(&volume_dir(lab, "s2", "tree"));
    let fixture = tree::describe(&volume_dir(lab, "s2", "tree"));
    let widget = add_widget(lab);
    wait_for_volumes(lab, 4);
    assert!(ok(lab, &format!("backup add cluster --to {from}")).stderr.contains("checked two"));
    fails(lab, "backup restore cluster --only volume/same --as x", 2, "--from");
    assert!(run_on(lab, "s1", &format!("restore {from}")).assert_code(4).stderr.contains("a machine that is not a server"));
    for line in ["exec two rm /tree/program", "stop two", "backup restore cluster --only volume/tree --replace", "start two"] {
        ok(lab, line);
    }
    assert_eq!(tree::describe(&volume_dir(lab, "s2", "tree")), fixture);
    restore_lost_manager(lab, &from);
    let from = restore_lost_server(lab, &from);

    // Lose every server, and restore onto one machine that does not have the old manager's address.
    lab.sandbox(&["kill", "s1"]).run().assert_code(0);
    run_on(lab, "s2", "down -y").assert_code(0);
    let out = run_on(lab, "s2", &format!("restore {from} --advertise 10.200.0.2")).assert_code(0);
    let began = base::env::instant();
    assert_all_restored(lab, "s2");
    eprintln!("{out}everything ran {:?} later", began.elapsed());
    assert!(out.stderr.contains("is now same.s2") && out.stderr.contains("two no longer publishes port 8080"));
    assert_eq!(tree::describe(&volume_dir(lab, "s2", "tree")), fixture);
    assert_eq!(run_on(lab, "s2", "server list -q").text(), "s1");
    assert!(kubernetes(lab, "s2", WIDGETS, "").contains(&widget));
}

fn restore_lost_manager(lab: &Lab, from: &str) {
    let survivor = || ok(lab, "inspect two --format {{.State.Pid}}").stdout;
    let before = survivor();
    run_on(lab, "s1", "down -y").assert_code(0);
    let wrong = lab.command_on("s1", &["restore", &file(lab, "repository"), "--passphrase-file", "-"]).stdin("wrong").run();
    assert!(wrong.assert_code(1).stderr.contains("wrong password"));
    assert!(run_on(lab, "s1", &format!("restore {from}")).assert_code(4).stderr.contains("s2 still answers"));
    run_on(lab, "s1", &format!("restore {from} --server s1 --dry-run")).assert_code(2);
    assert_eq!(sh(lab, "s1", "ls -A /var/lib/roost").stdout, "");
    // Create the leftovers of a restore that was killed.
    sh(lab, "s1", "mkdir -p /var/lib/roost/restoring /var/lib/roost/agent/volumes/same");
    run_on(lab, "s1", &format!("restore {from} --server s1")).assert_code(0);
    assert_all_restored(lab, "s1");
    eventually(TIMEOUT, "the survivor's container still runs", || survivor() == before);
    assert_eq!(backup_view(lab, "cluster").next, None, "a restored backup is paused");
    run_idle(lab, "s2:later", "--rm", "true");
}

/// Takes s2 down and restores it from a backup. Returns the `restore` arguments that select the last complete restore point.
fn restore_lost_server(lab: &Lab, from: &str) -> String {
    run_on(lab, "s2", "down -y").assert_code(0);
    fails(lab, "backup run cluster", 1, "is incomplete");
    assert!(run_on(lab, "s2", &format!("restore {from} --server s2")).assert_code(2).stderr.contains("--point"));
    let from = format!("{from} --point {}", restore_points(lab, "cluster")[0].id);
    run_on(lab, "s2", &format!("restore {from} --server s2")).assert_code(0);
    assert_all_restored(lab, "s1");
    from
}

#[test]
fn volumes_that_moved_after_the_backup_are_never_replaced_by_empty_ones() {
    let lab = &Lab::with_tiny(3);
    let from = repository(lab);
    ok(lab, "volume add copied --server s2 --copies 2 --copy-on s3 --lease 5s");
    fails(lab, "create box tiny --type system -v copied:/v -- /bin/sleep 9", 2, "would lose its own files");
    let names = ["plain", "copied"];
    for name in names {
        run_idle(lab, &format!("s2:{name}"), &format!("-v {name}:/v"), "true");
    }
    wait_for_volumes(lab, 2);
    ok(lab, &format!("backup add cluster --to {from}"));
    fails(lab, "volume move copied s3 --adopt", 4, "its holder has none");
    for name in names {
        ok(lab, &format!("move {name} s3"));
        crate::script(lab, &format!("exec {name}"), "echo newer > /v/file");
    }
    run_on(lab, "s1", "down -y").assert_code(0);
    run_on(lab, "s1", &format!("restore {from} --server s1")).assert_code(0);
    for name in names {
        let repair = format!("volume move {name} s3 --adopt");
        eventually(TIMEOUT, "the repair is named", || lab.roost(&["why", name]).stdout.contains(&repair));
        ok(lab, "volume prune --all --force");
        ok(lab, &repair);
        wait_for_content(lab, "s1", name, "/v/file", "newer\n");
    }
}

#[test]
fn a_volume_with_copies_is_restored_into_the_job_that_waits_for_it() {
    let lab = &Lab::with_tiny(2);
    let from = repository(lab);
    ok(lab, "volume add data --server s2 --copies 2");
    ok(lab, "job add tiny 1 --name app --stop-timeout 0 -v data:/data -- /bin/sleep 3000");
    crate::script(lab, "exec app/1", "echo precious > /data/file");
    ok(lab, &format!("backup add cluster --to {from}"));
    ["s2", "s1"].into_iter().for_each(|server| drop(run_on(lab, server, "down -y").assert_code(0)));
    for server in ["s1", "s2"] {
        run_on(lab, server, &format!("restore {from} --server {server}")).assert_code(0);
    }
    ok(lab, "backup restore cluster --only volume/data --replace");
    wait_for_content(lab, "s1", "app/1", "/data/file", "precious\n");
}

//! Tests shares (NFS) and pools (distributed storage) on the real nfs-ganesha, GlusterFS and MooseFS. s1 is the manager and a
//! client, and the data is on s2 to s4.

mod faults;
mod invalid_input;
mod kernel_nfs;
mod pools;

use crate::{TIMEOUT, fails, ok, script, tree, volume_dir, words};
use api::{
    resource::RecordView,
    trash::TrashEntry,
    volume::shared_health::{StorageHealth, StorageState},
};
use lab::{Lab, OUTSIDE, Output, eventually};
use std::{fs, time::Duration};

const POOLS: [&str; 2] = ["gl", "moo"];

/// Returns `server:path` for the directory that a server contributes to a storage pool. All servers of a sandbox see the same
/// disk, so each needs its own directory.
fn part(lab: &Lab, server: &str, name: &str) -> String {
    format!("{server}:{}/{name}-{server}", lab.files().display())
}

fn parts(lab: &Lab, servers: &str, name: &str) -> String {
    servers.split(' ').map(|server| part(lab, server, name)).collect::<Vec<_>>().join(" ")
}

fn health(lab: &Lab, name: &str) -> StorageHealth {
    lab.get::<RecordView>(&[if POOLS.contains(&name) { "pool" } else { "share" }, "show", name]).health.unwrap()
}

#[track_caller]
fn wait_for_health(lab: &Lab, name: &str, predicate: impl Fn(&StorageHealth) -> bool) {
    let begun = base::env::instant();
    while !predicate(&health(lab, name)) {
        assert!(begun.elapsed() < TIMEOUT * 2, "{name}: {:?}{}", health(lab, name), unhealed_files(lab, name));
        std::thread::sleep(Duration::from_millis(250));
    }
}

/// Describes each file that waits for healing on a brick of a GlusterFS pool, with GlusterFS's counters of missed changes.
fn unhealed_files(lab: &Lab, name: &str) -> String {
    let mut lines = Vec::new();
    for part in health(lab, name).parts {
        let state = std::path::Path::new(&part.path).join("brick/.glusterfs");
        let index = fs::read_dir(state.join("indices/xattrop")).into_iter().flatten().flatten();
        for id in index.filter_map(|entry| entry.file_name().into_string().ok()).filter(|id| !id.starts_with("xattrop")) {
            let Ok(file) = state.join(&id[..2]).join(&id[2..4]).join(&id).canonicalize() else {
                lines.push(format!("\n{}: {id} is gone", part.server));
                continue;
            };
            let describe = |key: String| {
                let value = xattr::get(&file, &key).ok()??;
                let text = if key.contains("gfid2path") { String::from_utf8_lossy(&value).into() } else { hex::encode(value) };
                (key.contains("afr") || key.contains("gfid2path")).then(|| format!("{}={text}", key.rsplit('.').next().unwrap()))
            };
            let keys = xattr::list(&file).into_iter().flatten().filter_map(|key| key.into_string().ok());
            lines.push(format!(
                "\n{}: {:?} {}",
                part.server,
                file.file_name(),
                Vec::from_iter(keys.filter_map(describe)).join(" ")
            ));
        }
    }
    lines.concat()
}

fn is_healthy(health: &StorageHealth) -> bool {
    health.settled && health.state == StorageState::Healthy
}

fn run_on(lab: &Lab, server: &str, line: &str) -> Output {
    lab.exec_on(server, &words(line)).run()
}

fn cluster(replicas: u8) -> Lab {
    let lab = Lab::with_tiny(4);
    let lines = [
        format!("pool add gl gluster {} --replicas {replicas}", parts(&lab, "s2 s3 s4", "gl")),
        format!("pool add moo moosefs {}", parts(&lab, "s2 s3 s4", "moo")),
        format!("addshare media s3 {}/media", lab.files().display()),
    ];
    for adding in lines.map(|line| lab.command(&words(&line)).start()) {
        adding.wait(TIMEOUT * 2).assert_code(0);
    }
    lab
}

#[test]
fn shares_and_pools_serve_volumes_and_survive_a_server() {
    let lab = &cluster(2);
    invalid_input::check_invalid_input(lab);
    for (source, servers) in [("gl", ["s1", "s4"]), ("moo", ["s1", "s4"]), ("media", ["s3", "s3"])] {
        check_driver(lab, source, servers);
    }
    check_sharing(lab);
    invalid_input::check_planted_links(lab);
    check_firewall(lab);
    faults::check_server_loss(lab);
    check_restoration(lab);
    ok(lab, "pool delete --force gl moo");
    ok(lab, "delshare media");
    for server in ["s1", "s3", "s4"] {
        eventually(TIMEOUT, "nothing is left", || !run_on(lab, server, "nft list tables").stdout.contains("roost-shared"));
        assert!(daemons(lab, server).is_empty() && !run_on(lab, server, "cat /proc/mounts").stdout.contains("roost/mounts"));
    }
    assert!(lab.files().join("media/song").exists());
    fails(lab, &format!("pool add gl gluster {}", parts(lab, "s1 s3 s4", "gl")), 4, "is not empty");
    ok(lab, &format!("trash empty --yes {}", entry_id(lab, "moo")));
    assert!(lab.files().join("moo-s3/chunks").read_dir().unwrap().count() > 0);
}

/// Returns the id of an entry of the trash. A name selects none while a server does not answer.
fn entry_id(lab: &Lab, name: &str) -> String {
    lab.get::<Vec<TrashEntry>>(&["trash", "list"]).into_iter().find(|entry| entry.name == name).unwrap().id
}

/// Deletes both pools, and checks that they return from the trash with their volumes and the entries of those.
fn check_restoration(lab: &Lab) {
    for pool in POOLS {
        ok(lab, &format!("volume add {pool}-old --source {pool}"));
        script(
            lab,
            &format!("run --rm --server s1 -v {pool}-log:/v -v {pool}-old:/old tiny"),
            "echo a >/v/kept; echo b >/old/kept",
        );
    }
    eventually(TIMEOUT, "the containers are gone", || lab.containers().is_empty());
    ok(lab, "volume delete gl-old moo-old");
    ok(lab, "pool delete --force gl moo");
    let has_only_shares = |server: &str| daemons(lab, server).iter().all(|daemon| daemon.argv[0].starts_with("ganesha"));
    eventually(TIMEOUT, "the pools have stopped", || ["s1", "s3", "s4"].into_iter().all(has_only_shares));
    let move_parts = |from: &str, to: &str| {
        for server in ["s1", "s3", "s4"] {
            fs::rename(lab.files().join(format!("{from}-{server}")), lab.files().join(format!("{to}-{server}"))).unwrap();
        }
    };
    move_parts("moo", "away");
    fails(lab, &format!("trash restore {}", entry_id(lab, "moo")), 4, "no part of pool moo is available");
    move_parts("away", "moo");
    ok(lab, &format!("trash restore {} {}", entry_id(lab, "gl"), entry_id(lab, "moo")));
    for pool in POOLS {
        wait_for_health(lab, pool, |health| health.settled && health.problems.is_empty() && health.mounted.len() == 3);
        ok(lab, &format!("trash restore {}", entry_id(lab, &format!("{pool}-old"))));
        let line = format!("run --rm --server s4 -v {pool}-log:/v -v {pool}-old:/old tiny");
        assert_eq!(script(lab, &line, "cat /v/kept /old/kept"), "a\nb\n");
    }
    eventually(TIMEOUT, "the containers are gone", || lab.containers().is_empty());
}

fn daemons(lab: &Lab, server: &str) -> Vec<lab::Process> {
    let is_ours = |program: &String| ["gluster", "mfs", "ganesha"].iter().any(|start| program.starts_with(start));
    lab.processes(server).into_iter().filter(|process| process.argv.first().is_some_and(is_ours)).collect()
}

/// Returns the host path of a shared volume's data on a server. The volume's usual path is an absolute symbolic link, which would
/// resolve against the host's root instead of the server's.
fn data_dir(lab: &Lab, server: &str, name: &str) -> std::path::PathBuf {
    let target = volume_dir(lab, server, name).components().as_path().read_link().unwrap();
    format!("/proc/{}/root{}", lab.init_pid(server), target.display()).into()
}

/// Checks the behaviour that all shared drivers have in common, writing on one server and reading on another.
fn check_driver(lab: &Lab, source: &str, [first, second]: [&str; 2]) {
    let size = if source == "moo" { " --size 256M" } else { "" };
    ok(lab, &format!("volume add v --source {source} --owner 1000:1000 --mode 0750{size}"));
    let run = |server: &str, flags: &str, text: &str| script(lab, &format!("run --rm --server {server} {flags} tiny"), text);
    assert_eq!(run(first, "-u 1000 -v v:/v", "echo one >/v/file && busybox stat -c '%u %a' /v"), "1000 750\n");
    assert_eq!(run(second, "-v v:/v:ro", "cat /v/file; echo two >/v/file || echo refused"), "one\nrefused\n");
    assert_eq!(run(second, "-u 1001 -v v:/v", "cat /v/file || echo refused"), "refused\n");
    // NFS 4 carries neither POSIX ACLs nor file capabilities.
    if first == second || POOLS.contains(&source) {
        let (here, there, local) = (
            data_dir(lab, first, "v").join("tree"),
            data_dir(lab, second, "v").join("tree"),
            lab.files().join(format!("tree-{source}")),
        );
        [&here, &local].into_iter().for_each(|top| tree::fill(top));
        assert_eq!(comparable_tree(&there), comparable_tree(&local), "{source}");
    }
    if source == "moo" {
        let grow = || fs::File::create(data_dir(lab, first, "v").join("large")).unwrap().set_len(300 << 20);
        assert_eq!(grow().unwrap_err().kind(), std::io::ErrorKind::QuotaExceeded);
        ok(lab, "volume grow v 1G");
        grow().unwrap();
    }
    fails(lab, "volume snapshot v", 2, "takes no snapshots");
    fails(lab, "volume move v s2", 2, "is shared");
    eventually(TIMEOUT, "the containers are gone", || lab.containers().is_empty());
    ok(lab, "volume delete v");
    ok(lab, "trash restore v");
    assert_eq!(run(second, "-v v:/v", "cat /v/file"), "one\n");
    eventually(TIMEOUT, "the container is gone", || lab.containers().is_empty());
    ok(lab, "volume delete v");
    ok(lab, "trash empty --yes");
    assert_eq!(run_on(lab, second, &format!("ls -A /run/roost/mounts/{source}/.volumes")).assert_code(0).stdout, "");
    eventually(TIMEOUT, "no server has it", || !ok(lab, "volume list -q").stdout.lines().any(|name| name == "v"));
}

/// Describes a tree for comparison. Omits times, because the trees were created at different moments, and sparseness, because
/// MooseFS derives block counts from the file's length.
fn comparable_tree(top: &std::path::Path) -> Vec<String> {
    let cut = |line: &String| {
        let (before, rest) = line.split_once("SystemTime").unwrap();
        format!("{before}{}", rest.split_once('}').unwrap().1.replace("true))", "false))"))
    };
    // MooseFS supports ACLs, but does not list them among the extended attributes.
    let acls = [("sparse", "access"), ("shared", "default")].map(|(file, kind)| {
        let (path, key) = (top.join(file), format!("system.posix_acl_{kind}"));
        let acl = hex::encode(xattr::get(&path, &key).unwrap().unwrap());
        let mode = path.metadata().unwrap().permissions();
        xattr::remove(&path, &key).and_then(|()| fs::set_permissions(&path, mode)).unwrap();
        acl
    });
    tree::describe(top).iter().map(cut).chain(acls).collect()
}

fn check_sharing(lab: &Lab) {
    script(lab, "run --rm -v media:/m tiny", "echo la >/m/song");
    let reads = |server| run_on(lab, server, "nfs-cat nfs://10.200.0.3/media/song?version=4&nfsport=7449").stdout == "la\n";
    assert!(reads("s3") && !reads("s1"));
    ok(lab, "share media s1 s4 --allow-only");
    eventually(TIMEOUT, "both read", || reads("s1") && reads("s4"));
    ok(lab, "unshare media s1");
    eventually(TIMEOUT, "one reads", || !reads("s1") && reads("s4"));
    assert!(ok(lab, "listshares").stdout.contains("healthy"));
    fails(lab, "run --rm --server s1 -v media:/m tiny -- /bin/true", 6, "volume media is on s3");
    fails(lab, "volume delete media", 4, "roost share delete media");
    ok(lab, "volume prune --all --force");
    assert!(reads("s4"));
}

/// Checks that only root on a cluster server can reach the storage daemons, even after the firewall has been flushed.
fn check_firewall(lab: &Lab) {
    let master = lab.json(&words("pool show moo"))["spec"]["master"]["clients"].clone();
    let on_s3 = ["gl", "moo", "media"]
        .map(|name| health(lab, name).parts.into_iter().find(|part| part.server.as_str() == "s3").unwrap().port);
    let targets = on_s3.iter().map(|port| format!("10.200.0.3 {port}")).chain([format!("10.200.0.2 {master}")]);
    let knock: String =
        targets.map(|target| format!("busybox nc -w 5 {target} -e /bin/true && echo -n open, || echo -n shut,; ")).collect();
    let by = |server, user| lab.exec_on(server, &["setpriv", "--reuid", user, "sh", "-c", &knock]).run().stdout;
    let shut = "shut,".repeat(4);
    assert_eq!([by("s4", "0"), by("s4", "1000"), by(OUTSIDE, "0")], ["open,".repeat(4), shut.clone(), shut.clone()]);
    for server in ["s1", "s3"] {
        assert_eq!(script(lab, &format!("run --rm --server {server} tiny"), &knock), shut);
    }
    run_on(lab, "s3", "nft flush ruleset").assert_code(0);
    eventually(TIMEOUT, "the firewall rules are restored", || by(OUTSIDE, "0") == shut);
}

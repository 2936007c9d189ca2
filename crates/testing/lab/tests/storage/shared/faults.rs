//! Injects server, daemon and mount failures while a writer logs each acknowledged write.

use super::{POOLS, cluster, daemons, health, is_healthy, part, parts, run_on, wait_for_health};
use crate::{TIMEOUT, fails, ok, script, words};
use api::volume::shared_health::StorageState;
use lab::{Lab, eventually};
use nix::sys::signal::Signal;
use std::{collections::BTreeSet, fs, time::Duration};

const WRITER: &str = "trap exit TERM; while :; do read id </proc/sys/kernel/random/uuid
echo $id | busybox dd of=/v/$id conv=fsync 2>/dev/null && echo $id; sleep 0.3; done";

pub fn start_writer(lab: &Lab, source: &str) {
    ok(lab, &format!("volume add {source}-log --source {source}"));
    script(lab, &format!("run -d --name {source}-writer --server s1 -v {source}-log:/v tiny"), WRITER);
    wait_for_writes(lab, source);
}

/// Waits until the directories of `gl` use a new part on `s3`. Until then it prints each new error of the worker that changes them.
fn wait_for_layout(lab: &Lab, directory: &str) {
    let mut printed = BTreeSet::new();
    eventually(TIMEOUT, "the layout includes the new bricks", || {
        let files = fs::read_dir(lab.server_dir("s3").join("run/roost/shared/gl")).unwrap().flatten();
        let logs = files.filter(|file| file.file_name().to_string_lossy().starts_with("layout-")).map(|file| file.path());
        for text in logs.filter(|path| path.extension().is_some_and(|one| one == "log")).flat_map(fs::read_to_string) {
            text.lines().filter(|line| printed.insert((*line).to_owned())).for_each(|line| eprintln!("layout worker: {line}"));
        }
        lab.files().join(directory).join("laid-out").exists()
    });
}

/// Waits until a new brick of `gl` has every file that has been acknowledged. The deadline applies to each next file, because a
/// loaded machine has more files by now and heals only about two in a second.
fn wait_until_filled(lab: &Lab, directory: &str) {
    let (brick, mut missing) = (lab.files().join(directory).join("brick/.volumes/gl-log"), acknowledged(lab, "gl"));
    while !missing.is_empty() {
        let before = missing.len();
        eventually(TIMEOUT, &format!("the new brick gets one of the {before} files that it lacks"), || {
            missing.retain(|id| !fs::read_to_string(brick.join(id)).is_ok_and(|text| text.trim() == id));
            missing.len() < before
        });
    }
}

fn acknowledged(lab: &Lab, source: &str) -> BTreeSet<String> {
    ok(lab, &format!("logs {source}-writer")).stdout.lines().map(str::to_owned).collect()
}

#[track_caller]
pub fn wait_for_writes(lab: &Lab, source: &str) {
    let before = acknowledged(lab, source).len();
    wait_for_health(lab, source, |_| acknowledged(lab, source).len() > before + 1);
}

/// Asserts that every acknowledged write exists. It reads on `server`, not on the writer's server, to bypass the writer's caches.
#[track_caller]
pub fn assert_nothing_lost(lab: &Lab, source: &str, server: &str) {
    let all = acknowledged(lab, source);
    let paths: String = all.iter().map(|id| format!("/run/roost/mounts/{source}/.volumes/{source}-log/{id}\n")).collect();
    // Each file costs several round trips, which are slow on a loaded machine, so sixteen readers share the files.
    let read = lab.exec_on(server, &words("xargs -P 16 -n 4 cat")).stdin(paths).timeout(TIMEOUT).run().assert_code(0);
    assert_eq!(BTreeSet::from_iter(read.stdout.lines().map(str::to_owned)), all);
    eprintln!("{source}: {} acknowledged writes are there", all.len());
}

pub fn fault(lab: &Lab, verb: &str, server: &str) {
    lab.sandbox(&[verb, server]).run().assert_code(0);
}

/// Starts and removes an unrelated container. This shows that the agent still responds, because both commands wait for its
/// report.
pub fn assert_agent_responds(lab: &Lab) {
    let took = ["run -d --name other --server s1 tiny -- /bin/sleep 600", "rm -f other"].map(|line| ok(lab, line).elapsed);
    eprintln!("another container was started and removed in {took:?}");
}

fn metric(lab: &Lab, series: &str) -> f64 {
    let page = run_on(lab, "s1", "curl -sf --unix-socket /run/roost/api.sock http://roost/metrics").assert_code(0).stdout;
    page.lines().find_map(|line| line.strip_prefix(series)?.trim().parse().ok()).unwrap()
}

fn assert_no_split_brain(lab: &Lab) {
    let program = format!("/usr/lib/{}-linux-gnu/glusterfs/glfsheal", std::env::consts::ARCH);
    let info = run_on(lab, "s1", &format!("{program} pool info-summary volfile-path /run/roost/shared/gl/mount.vol"));
    assert_eq!(info.stdout.matches("in split-brain: 0\n").count(), health(lab, "gl").parts.len(), "{info}");
}

/// Kills one pool's FUSE client and unmounts the other pool. The restarted agent must mount both again and restart the writers.
fn check_lost_mounts(lab: &Lab) {
    let pids = |server| daemons(lab, server).iter().map(|daemon| daemon.pid).collect::<BTreeSet<_>>();
    let before = pids("s3");
    daemons(lab, "s1").iter().find(|daemon| daemon.argv[0] == "glusterfs").unwrap().signal(Signal::SIGKILL);
    run_on(lab, "s1", "umount -l /run/roost/mounts/moo").assert_code(0);
    ["s1", "s3"].into_iter().for_each(|server| lab.roost_process(server, "agent").unwrap().signal(Signal::SIGKILL));
    for pool in POOLS {
        wait_for_health(lab, pool, |health| is_healthy(health) && lab.container(&format!("{pool}-writer")).restarts == 1);
        wait_for_writes(lab, pool);
    }
    assert_eq!(pids("s3"), before, "daemons outlive their agent");
}

/// Checks that `cp` on a shared volume uses a worker process, which is killed when the client disconnects, even if it hangs.
fn copies_go_through_a_worker(lab: &Lab) {
    let back = lab.files().join("back");
    ok(lab, "cp /bin/busybox moo-writer:/v/program");
    ok(lab, &format!("cp moo-writer:/v/program {}", back.display()));
    assert!(fs::read(back).unwrap() == fs::read("/bin/busybox").unwrap());
    fails(lab, "cp moo-writer:/v/nothing -", 3, "does not exist");
    ok(lab, "exec moo-writer busybox truncate -s 1G /v/program");
    let mut unread = std::process::Command::new("sh");
    unread.args(["-c", "mkfifo pipe; exec $0 cp moo-writer:/v/program - 1<>pipe"]).arg(lab::binary()).current_dir(lab.files());
    let copy = lab::TestCommand::new(unread).env("ROOST_SOCKET", &lab.socket("s1").display().to_string()).start();
    // Stop the worker to simulate a hung pool.
    lab::eventually_some(TIMEOUT, "a worker copies", || lab.roost_process("s1", "cp-worker")).signal(Signal::SIGSTOP);
    drop(copy);
    eventually(TIMEOUT, "the worker is gone", || lab.roost_process("s1", "cp-worker").is_none());
    ok(lab, "exec moo-writer rm /v/program");
}

/// Checks the loss of s2, which has a GlusterFS brick and the MooseFS master.
pub fn check_server_loss(lab: &Lab) {
    POOLS.into_iter().for_each(|pool| start_writer(lab, pool));
    copies_go_through_a_worker(lab);
    check_lost_mounts(lab);
    fault(lab, "cut", "s2");
    wait_for_health(lab, "moo", |health| health.state == StorageState::Down && health.mounted.is_empty());
    assert_agent_responds(lab);
    assert!(ok(lab, "why moo-writer").stdout.contains("pool moo is down"));
    assert!(
        ok(lab, "why gl").stdout.contains("roost pool replace gl s2")
            && ok(lab, "pool show gl").stdout.contains("its server is down")
    );
    assert_eq!(metric(lab, r#"roost_storage_parts_down{name="gl",driver="gluster"}"#), 1.0);
    fails(lab, "cp moo-writer:/v -", 6, "waits for moo");
    fails(lab, "pool promote moo", 4, "--i-have-stopped s2");
    fails(lab, &format!("pool replace gl s3 {}", part(lab, "s1", "gl")), 4, "is down");
    wait_for_writes(lab, "gl");
    fault(lab, "kill", "s2");
    wait_for_health(lab, "moo", |health| health.parts.iter().all(|part| part.fault.is_some()));
    let repairs = ["pool promote moo --i-have-stopped s2".to_owned(), format!("pool replace gl s2 {}", part(lab, "s1", "gl"))];
    for repair in repairs.map(|line| lab.command(&words(&line)).start()) {
        repair.wait(TIMEOUT * 2).assert_code(0);
    }
    wait_until_filled(lab, "gl-s1");
    ok(lab, &format!("pool grow gl {}", parts(lab, "s3 s4 s1", "more")));
    ok(lab, &format!("pool grow moo {}", part(lab, "s1", "moo")));
    wait_for_layout(lab, "more-s3");
    wait_for_writes(lab, "gl");
    eventually(TIMEOUT * 2, "new files go to the new bricks", || {
        fs::read_dir(lab.files().join("more-s3/brick/.volumes/gl-log")).is_ok_and(|files| files.count() > 0)
    });
    for pool in POOLS {
        wait_for_writes(lab, pool);
        assert_nothing_lost(lab, pool, "s4");
        // The volume still works on a server that had mounted it before the pool changed.
        ok(lab, &format!("run --rm --server s1 -v {pool}-log:/v tiny -- /bin/true"));
    }
    assert_no_split_brain(lab);
    assert_eq!(lab.container("gl-writer").restarts, 1, "a GlusterFS mount follows its pool");
    ok(lab, "rm -f gl-writer moo-writer");
}

#[test]
#[ignore = "long: waits for pools to heal after each fault"]
fn every_server_is_killed_and_cut_in_turn() {
    let lab = &cluster(3);
    POOLS.into_iter().for_each(|pool| start_writer(lab, pool));
    for (server, (harm, cure)) in
        ["s2", "s3", "s4"].into_iter().flat_map(|server| [("kill", "start"), ("cut", "heal")].map(|way| (server, way)))
    {
        let (begun, mut silence) = (base::env::instant(), 0.0_f64);
        fault(lab, harm, server);
        while begun.elapsed() < Duration::from_secs(12) {
            silence = silence.max(metric(lab, r#"roost_server_silence_seconds{name="s1"}"#));
            std::thread::sleep(Duration::from_millis(500));
        }
        assert!(silence < 2.0, "{silence}");
        assert_agent_responds(lab);
        POOLS.into_iter().filter(|pool| (*pool, server) != ("moo", "s2")).for_each(|pool| wait_for_writes(lab, pool));
        eprintln!("{harm} {server}: s1 was silent for {silence} s at most; writes went on within {:?}", begun.elapsed());
        fault(lab, cure, server);
        for pool in POOLS {
            wait_for_writes(lab, pool);
            wait_for_health(lab, pool, is_healthy);
            assert_nothing_lost(lab, pool, server);
        }
        wait_for_health(lab, "media", is_healthy);
        assert_no_split_brain(lab);
    }
}

#[test]
#[ignore = "long: waits for pools to heal after each fault"]
fn missing_disks_split_brain_and_a_former_master_are_handled() {
    let lab = &cluster(3);
    POOLS.into_iter().for_each(|pool| start_writer(lab, pool));
    disks_are_missing_after_a_reboot(lab);
    forge_split_brain(lab);
    fault(lab, "cut", "s2");
    wait_for_health(lab, "moo", |health| health.mounted.is_empty() && health.parts.iter().all(|part| part.fault.is_some()));
    eprintln!("a hung writer was stopped in {:?}", ok(lab, "stop moo-writer").elapsed);
    ok(lab, "pool promote moo --i-have-stopped s2");
    fault(lab, "heal", "s2");
    eventually(TIMEOUT, "the former master ends", || {
        daemons(lab, "s2").iter().all(|daemon| !daemon.argv[0].starts_with("mfsmaster"))
    });
    wait_for_health(lab, "moo", is_healthy);
    assert_nothing_lost(lab, "moo", "s2");
    wait_for_health(lab, "gl", |health| health.damaged == 1);
    lab.command_on("s3", &["down", "--yes"]).timeout(TIMEOUT).run().assert_code(0);
    assert!(daemons(lab, "s3").is_empty());
    wait_for_writes(lab, "gl");
}

fn disks_are_missing_after_a_reboot(lab: &Lab) {
    fault(lab, "kill", "s4");
    let path = |pool| lab.files().join(format!("{pool}-s4"));
    POOLS
        .map(path)
        .iter()
        .for_each(|path| fs::rename(path, path.with_extension("away")).and_then(|()| fs::create_dir(path)).unwrap());
    fault(lab, "start", "s4");
    for pool in POOLS {
        wait_for_health(lab, pool, |health| health.problems.iter().any(|problem| problem.contains("its data is missing")));
        assert_eq!(fs::read_dir(path(pool)).unwrap().count(), 0);
        ok(lab, &format!("pool replace {pool} s4 {}", part(lab, "s4", pool)));
        wait_for_health(lab, pool, is_healthy);
        assert_nothing_lost(lab, pool, "s4");
    }
}

/// Forges a GlusterFS split brain by making each brick mark the others as outdated, because quorum prevents a real one.
fn forge_split_brain(lab: &Lab) {
    run_on(lab, "s1", "cp /etc/passwd /run/roost/mounts/gl/split").assert_code(0);
    let bricks = ["s2", "s3", "s4"].map(|server| lab.files().join(format!("gl-{server}/brick")));
    for (brick, blamed) in (0..3).flat_map(|own| [1, 2].map(|step| (&bricks[own], (own + step) % 3))) {
        xattr::set(brick.join("split"), format!("trusted.afr.pool-client-{blamed}"), &[0, 0, 0, 1, 0, 0, 0, 0, 0, 0, 0, 0])
            .unwrap();
    }
    let id = hex::encode(xattr::get(bricks[1].join("split"), "trusted.gfid").unwrap().unwrap());
    fs::write(
        bricks[1]
            .join(".glusterfs/indices/xattrop")
            .join([0..8, 8..12, 12..16, 16..20, 20..32].map(|range| &id[range]).join("-")),
        "",
    )
    .unwrap();
}

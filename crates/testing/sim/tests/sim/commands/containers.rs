//! Tests the lifecycle and placement of containers, their usage samples, and copies of them.

use super::harness::{Lab, TIMEOUT, advance, eventually, ok, with_tiny, words};
use api::{cluster::server::Liveness, image::ImageRecord, view::InstanceState};
use std::time::Duration;

/// Pairs of the server that runs the commands and the server that hosts the container.
const PAIRS: [(&str, &str); 3] = [("s1", "s3"), ("s2", "s1"), ("s3", "s2")];

#[test]
fn the_whole_lifecycle_works_from_any_other_server() {
    with_tiny(3, |lab| {
        for (here, there) in PAIRS {
            let target = format!("{there}:c-{there}");
            let typed = |args: &[&str]| lab.command_on(here, args).run().assert_code(0);
            let state = || lab.container(&format!("c-{there}")).state;
            typed(&["create", "--stop-timeout", "300ms", &target, "tiny", "--", "/bin/sleep", "600"]);
            assert_eq!(lab.container(&format!("c-{there}")).server.unwrap().as_str(), there);
            assert_eq!(state(), InstanceState::Stopped);
            typed(&["start", &target]);
            let first = lab.container(&format!("c-{there}"));
            assert_eq!(first.state, InstanceState::Running);
            typed(&["restart", &target]);
            let second = lab.container(&format!("c-{there}"));
            assert!(second.started > first.started && second.state == InstanceState::Running, "{first:?} {second:?}");
            typed(&["freeze", &target]);
            assert_eq!(state(), InstanceState::Frozen);
            let refused = lab.command_on(here, &["exec", &target, "--", "/bin/true"]).run().assert_code(4);
            let sentence = format!("error: container {target} is frozen\n  unfreeze it: roost unfreeze {target}\n");
            assert_eq!(refused.stderr, sentence);
            typed(&["unfreeze", &target]);
            assert_eq!(state(), InstanceState::Running);
            typed(&["kill", "-s", "sigkill", &target]);
            eventually(TIMEOUT, "killed", || lab.container(&format!("c-{there}")).exit_code == Some(137));
            typed(&["start", &target]);
            assert_eq!(state(), InstanceState::Running);
            typed(&["stop", &target]);
            assert_eq!(state(), InstanceState::Stopped);
            typed(&["rename", &target, "other"]);
            assert!(typed(&["ls"]).stdout.contains("other"));
            assert_eq!(lab.command_on(here, &["show", &target]).run().code, 3);
            assert!(typed(&["show", "other"]).stdout.contains("tiny"));
            typed(&["rm", "other"]);
            assert!(lab.containers().is_empty());
        }
    });
}

#[test]
fn commands_on_a_stopped_container_report_that_it_is_stopped() {
    with_tiny(2, |lab| {
        lab.ok(&["create", "s2:made", "tiny", "--", "/bin/true"]);
        lab.ok(&["run", "-d", "s2:ended", "tiny", "--", "/bin/true"]);
        lab.exit("ended", 0);
        for name in ["made", "ended"] {
            for verb in [&["exec", name, "--", "/bin/true"][..], &["kill", name], &["freeze", name], &["unfreeze", name]] {
                let out = lab.roost(verb).assert_code(4);
                let word = if verb[0] == "exec" && name == "made" { "is stopped" } else { "does not run" };
                assert_eq!(out.stderr, format!("error: container {name} {word}\n  start it: roost start {name}\n"), "{verb:?}");
            }
        }
        assert_eq!(lab.container("made").state, InstanceState::Stopped);
    });
}

#[test]
fn stats_show_past_samples() {
    with_tiny(2, |lab| {
        lab.ok(&["run", "-d", "s1:busy", "tiny", "--", "/bin/sh", "-c", "while :; do :; done"]);
        lab.ok(&["run", "-d", "s2:idle", "tiny", "--", "/bin/sleep", "600"]);
        let since = |names: &[&str]| -> Vec<api::view::StatsView> { lab.get(&[&["stats", "--since", "1h"], names].concat()) };
        let count = |name: &str| since(&[name]).first().map_or(0, |one| one.samples.len());
        // An agent takes a sample every 15 s.
        advance(Duration::from_secs(50));
        assert!(count("busy") >= 2 && count("idle") >= 2);
        let all = since(&[]);
        assert_eq!(all.iter().map(|one| one.name.as_str()).collect::<Vec<_>>(), ["busy", "idle"]);
        let last = |index: usize| all[index].samples.last().unwrap();
        assert!(last(1).cpu_milli < 50 && last(1).memory.0 > 0, "{all:?}");
        let out = lab.ok(&["stats", "--since", "1h"]);
        assert!(out.stdout.starts_with("NAME") && out.stdout.lines().count() == 3, "{out}");
        // Samples of a stopped container are kept until the container is removed.
        lab.ok(&["stop", "--time", "0", "busy"]);
        let out = lab.ok(&["stats", "busy", "--since", "1h"]);
        assert!(out.stdout.starts_with("FROM") && out.stdout.lines().count() >= 2, "{out}");
        lab.fails(&["stats", "nobody", "--since", "1h"], 3);
    });
}

#[test]
fn ports_and_bind_mounts_place_a_container_on_the_local_server() {
    with_tiny(3, |lab| {
        let home = |server: &str, name: &str, flags: &[&str]| {
            let run = [&["run", "-d", "--stop-timeout", "300ms", name, "tiny"], flags, &["--", "/bin/sleep", "600"]].concat();
            lab.command_on(server, &run).run().assert_code(0);
            lab.container(name).server.unwrap().to_string()
        };
        let bind = format!("{}:/srv", lab.files().display());
        for server in ["s2", "s3"] {
            assert_eq!(home(server, &format!("{server}-port"), &["-p", "8080:80"]), server);
            assert_eq!(home(server, &format!("{server}-own"), &["-p", "127.0.0.1:8081:80"]), server);
            assert_eq!(home(server, &format!("{server}-files"), &["-v", &bind]), server);
        }
        // If the port is taken on the server where the command runs, the container is placed on another. That is not possible
        // for a port that is bound to one of this server's addresses.
        assert_ne!(home("s2", "other", &["-p", "8080:80"]), "s2");
        lab.command_on("s2", &["run", "-d", "none", "tiny", "-p", "127.0.0.1:8081:80", "--", "/bin/sleep", "600"])
            .run()
            .assert_code(4);
    });
}

#[test]
fn flags_change_the_settings_of_a_base_container_or_are_refused() {
    with_tiny(1, |lab| {
        lab.ok(&words("network add back"));
        lab.ok(&words("run -d --name c1 -e A=1 -e B=1 --cpus 0.1 --stop-timeout 0 tiny /bin/sleep 3600"));
        assert!(lab.fails(&words("addjob c1 1 --read-only"), 2).stderr.contains("can change only"));
        lab.ok(&words("addjob c1 1 --name web -n back --network default -p 8080:80 -e B=2 --memory 32M"));
        let mut variables = lab.pod("web/1").unwrap().containers.remove(0).env;
        variables.retain(|variable| variable.starts_with("A=") || variable.starts_with("B="));
        assert_eq!(variables, ["A=1", "B=2"]);
        let template = lab.job("web").spec.template;
        assert_eq!((template.publish.len(), template.attachments.len(), template.memory().0), (1, 1, 32 << 20));
        assert!(template.containers[0].limits.cpu.is_some());
    });
}

fn images(lab: &Lab, args: &[&str]) -> Vec<ImageRecord> {
    lab.get(&[&["image", "list"], args].concat())
}

#[test]
fn each_rejection_is_one_sentence_and_changes_nothing() {
    with_tiny(3, |lab| {
        ok(lab, "run -d c1 tiny --server s2 --stop-timeout 0 -- /bin/sleep 3600");
        lab.ok(&["snapshot", "c1", "before"]);
        let records = images(lab, &["-a"]).len();
        let says = |line: &str, code: i32, sentence: &str| {
            let words: Vec<&str> = line.split(' ').collect();
            let out = lab.fails(&words, code);
            assert!(out.stderr.starts_with(&format!("error: {sentence}")), "{sentence}\n{out}");
        };
        says("commit c9 web", 3, "no container c9");
        says("commit s1:c1 web", 3, "container c1 is on s2, not on s1");
        says("commit s9:c1 web", 3, "no server s9 (did you mean s1, s2, s3?)");
        says("commit c1 no//name", 2, "\"no//name\" is not an image name");
        says("clone c9 c2", 3, "no container c9");
        says("clone c1 c1", 4, "there is a container c1 already");
        says("clone c1 s9:c2", 3, "no server s9");
        says("clone c1 c!2", 2, "\"c!2\" is not a container name");
        says("snapshot c9", 3, "no container c9");
        says("snapshot c1 before", 4, "c1 has a snapshot before already");
        says("snapshot c1 a/b", 2, "\"a/b\" is not a snapshot name");
        says("snapshot list c9", 3, "no container c9");
        says("snapshot restore c1 befor", 3, "c1 has no snapshot befor (did you mean before?)");
        says("snapshot delete c1 x", 3, "c1 has no snapshot x\n  these exist: before");
        says("snapshot restore c9 before", 3, "no container c9");
        for line in
            ["commit c1 web --dry-run", "clone c1 c2 --dry-run", "snapshot c1 --dry-run", "snapshot restore c1 before --dry-run"]
        {
            lab.roost(&line.split(' ').collect::<Vec<_>>()).assert_code(2);
        }
        lab.server("s2").power_off();
        eventually(TIMEOUT, "s2 is lost", || lab.server_views().iter().any(|view| view.liveness == Liveness::Lost));
        says("commit c1 web", 8, "server s2 does not answer, and c1 is on it");
        says("clone c1 s1:c2", 8, "server s2 does not answer, and c1 is on it");
        says("snapshot c1 later", 8, "server s2 does not answer, and c1 is on it");
        says("snapshot restore c1 before", 6, "server s2 is down");
        says("addjob c1 2 --name web", 8, "server s2 does not answer, and c1 is on it");
        assert_eq!(images(lab, &["-a"]).len(), records);
        assert_eq!(lab.containers().len(), 1);
    });
}

//! Tests the placement of jobs, their completion, their upgrades and their logs.

use super::harness::{TIMEOUT, advance, eventually, ok, with_tiny};
use api::{operation::OperationView, view::JobView};
use std::{collections::BTreeMap, time::Duration};

fn instances_per_server(job: &JobView) -> BTreeMap<String, usize> {
    let servers = job.instances.iter().filter_map(|one| one.server.as_ref()).map(ToString::to_string);
    servers.fold(BTreeMap::new(), |mut all, server| {
        *all.entry(server).or_default() += 1;
        all
    })
}

#[test]
fn instances_are_placed_as_requested() {
    with_tiny(3, |lab| {
        let add = |name: &str, count: &str, more: &[&str]| {
            let sleep = ["--", "/bin/sh", "-c", "trap 'exit 0' TERM; sleep 600 & wait"];
            lab.ok(&[&["addjob", "tiny", count, "--name", name, "--memory", "16M"], more, &sleep].concat());
            let found = instances_per_server(&lab.job(name));
            assert_eq!(found.values().sum::<usize>().to_string(), count);
            found
        };
        assert!(add("spread", "6", &["-s", "spread"]).values().all(|count| *count == 2));
        let packed = add("packed", "4", &["-s", "binpack"]);
        assert_eq!(packed.len(), 1, "{packed:?}");
        let resource = add("resource", "6", &[]);
        assert!(resource.len() >= 2, "{resource:?}");
        // With at most one instance per server, a fourth cannot be placed, and the error gives the reason.
        assert!(add("limited", "3", &["-r", "1"]).values().all(|count| *count == 1));
        let out = lab.fails(&["scalejob", "limited", "4"], 6);
        assert!(out.stderr.contains("1 per server") || out.stderr.contains("per server"), "{out}");
        // Jobs in the same group are placed on the same server.
        let (first, second) = (add("db", "1", &["-g", "pair"]), add("cache", "2", &["-g", "pair"]));
        assert!(first.len() == 1 && second.keys().eq(first.keys()), "{first:?} {second:?}");
        // `--require` places instances only on servers with the label.
        lab.ok(&["server", "set", "s3", "disk=ssd"]);
        assert_eq!(add("labelled", "3", &["--require", "disk=ssd"]).into_keys().collect::<Vec<_>>(), ["s3"]);
        let out =
            lab.fails(&["addjob", "tiny", "1", "--name", "nowhere", "--require", "disk=tape", "--", "/bin/sleep", "600"], 6);
        assert!(out.stderr.contains("3 servers") && out.stderr.contains("disk"), "{out}");
        // `--avoid` never places instances next to the named job.
        let apart = add("apart", "2", &["--avoid", "labelled"]);
        assert!(!apart.contains_key("s3"), "{apart:?}");
        assert_eq!(add("on", "2", &["--on", "s2"]).into_keys().collect::<Vec<_>>(), ["s2"]);
    });
}

fn revisions(job: &JobView) -> Vec<u32> {
    job.instances.iter().map(|one| one.revision).collect()
}

#[test]
fn cancelling_a_rollout_rolls_the_job_back_and_fails_the_waiting_command() {
    with_tiny(1, |lab| {
        lab.ok(&["addjob", "tiny", "2", "--name", "web", "--", "/bin/sleep", "600"]);
        let waiting = lab.command(&["upgradejob", "web", "-e", "V=2", "--monitor", "10m"]).start();
        eventually(TIMEOUT, "a new instance is placed", || revisions(&lab.job("web")).contains(&2));
        let operations: Vec<OperationView> = lab.get(&["operation", "list"]);
        lab.ok(&["operation", "cancel", &operations[0].id]);
        let out = waiting.wait(TIMEOUT).assert_code(7);
        assert!(out.stderr.contains("cancelled") && out.stderr.contains("job web runs revision 3"), "{out}");
        assert!(lab.job("web").spec.template.containers[0].env.is_empty());
    });
}

#[test]
fn placement_uses_reservations_instead_of_limits() {
    with_tiny(3, |lab| {
        let most = lab.server_views()[0].spec.facts.memory.0 * 3 / 4;
        let limit = most.to_string();
        let add = |name: &str, flags: &[&str]| {
            lab.roost(&[&["addjob", "tiny", "6", "--name", name], flags, &["--", "/bin/sleep", "600"]].concat())
        };
        // Without a reservation the limit is used for placement, so each server fits only one instance.
        let refused = add("large", &["--memory", &limit]).assert_code(6);
        assert!(refused.stderr.contains("not enough memory"), "{refused}");
        add("large", &["--memory", &limit, "--memory-reservation", "16M"]).assert_code(0);
        assert!(["s1", "s2", "s3"].iter().all(|server| lab.instances_on("large", server).len() == 2));
        lab.ok(&["deljob", "large"]);
    });
}

#[test]
fn a_job_runs_to_completion_and_does_nothing_twice() {
    with_tiny(3, |lab| {
        ok(lab, "addjob tiny 6 --name sum --strategy spread --restart on-failure --detach -- /bin/true");
        eventually(TIMEOUT, "all six work", || lab.job("sum").running == 6);
        let finish = |slots: &[u32]| {
            for name in slots.iter().map(|slot| format!("sum/{slot}")) {
                lab.print(&name, "worked");
                lab.exit(&name, 0);
            }
        };
        let on = |server: &str| -> Vec<u32> { lab.instances_on("sum", server).iter().map(|one| one.slot).collect() };
        let (second, third) = (on("s2"), on("s3"));
        finish(&[second[0], third[0]]);
        eventually(TIMEOUT, "two have done their work", || lab.job("sum").completed == 2);
        advance(Duration::from_secs(60));
        assert_eq!(
            (lab.pods("s2").len(), lab.pods("s3").len()),
            (second.len() - 1, third.len() - 1),
            "they are not started again"
        );
        let logs = lab.ok(&["logs", &format!("sum/{}", third[0])]).stdout;
        assert_eq!(logs, "worked\n", "its logs are there");
        // When a server is lost, only its replicas that have not completed are started elsewhere.
        lab.server("s2").power_off();
        eventually(TIMEOUT, "four are running", || {
            // Read the instances on s2 first. Until the server is declared lost, its instances count as running.
            let left = lab.instances_on("sum", "s2");
            let job = lab.job("sum");
            left.iter().all(|one| one.slot == second[0]) && (job.running, job.completed) == (4, 2)
        });
        let rest: Vec<u32> = (1..=6).filter(|slot| ![second[0], third[0]].contains(slot)).collect();
        finish(&rest);
        eventually(TIMEOUT, "all have done their work", || lab.job("sum").completed == 6);
        assert!(lab.ok(&["job", "ls"]).stdout.contains("completed"));
        let why = lab.ok(&["why", &format!("sum/{}", rest[0])]).stdout;
        assert!(why.contains("has ended with exit code 0"), "{why}");
    });
}

#[test]
fn following_a_job_includes_later_instances() {
    with_tiny(1, |lab| {
        ok(lab, "addjob tiny 1 --name web -- /bin/sleep 600");
        lab.print("web/1", "on web-1");
        let following = lab.command(&["logs", "-f", "web"]).start();
        eventually(TIMEOUT, "the first", || following.stdout() == "on web-1\n");
        lab.ok(&["scalejob", "web", "2"]);
        lab.print("web/2", "on web-2");
        eventually(TIMEOUT, "the second", || following.stdout().contains("web/2 | on web-2\n"));
        ok(lab, "upgradejob web --monitor 1s -- /bin/sleep 601");
        ["web/1", "web/2"].into_iter().for_each(|name| lab.print(name, "again"));
        eventually(TIMEOUT, "both again", || following.stdout().matches("| again\n").count() == 2);
        lab.ok(&["job", "delete", "web"]);
        following.wait(TIMEOUT).assert_code(0);
    });
}

#[test]
fn many_unfinished_upgrades_keep_the_old_instances_and_their_revision() {
    with_tiny(1, |lab| {
        ok(lab, "job add tiny 16 --name web -- /bin/sleep 600");
        let newest = lab.pods("s1").iter().map(|pod| pod.id).max();
        for number in 2..=13 {
            ok(lab, &format!("job upgrade web -e V={number} --parallel 1 --monitor 10m --detach"));
            advance(Duration::from_secs(30));
        }
        assert!(lab.pods("s1").iter().filter(|pod| Some(pod.id) <= newest).count() >= 4);
        assert_eq!(lab.job("web").spec.history.len(), 10);
        ok(lab, "job rollback web 1");
        assert_eq!(lab.job("web").healthy, 16);
    });
}

//! Tests of changing a job: any setting, its state, and global jobs.

use crate::commands::harness::{TIMEOUT, advance, eventually, fails, ok, with_tiny, words};
use std::time::Duration;

#[test]
fn any_setting_changes_as_one_revision_that_a_rollback_restores() {
    with_tiny(2, |lab| {
        ok(lab, "job add tiny 2 --name web -e A=1 -p 8080:80 --health-cmd true -- /bin/sleep 600");
        let first = lab.job("web").spec.definition();
        ok(lab, "job upgrade web --health-cmd ls --env-rm A --publish-rm 8080 -p 9090:80 --on s2 --vip auto --monitor 0");
        let job = lab.job("web");
        assert!(job.spec.revision == 2 && job.spec.vip.is_some() && job.spec.template.publish[0].host == 9090);
        assert!(!lab.pod("web/1").unwrap().containers[0].env.contains(&"A=1".to_owned()));
        assert!(ok(lab, "job history web").stdout.contains("env, health, placement, publish, vip"));
        ok(lab, "job rollback web");
        let mut back = lab.job("web").spec.definition();
        back.update.monitor = None;
        assert_eq!(back, first);
        // A rollback by the planner restores the settings outside the template too.
        fails(lab, "job upgrade web --require disk=none", 7, "no room for revision 4");
        eventually(TIMEOUT, "the placement is restored", || lab.job("web").spec.placement == first.placement);
        ok(lab, "job upgrade web -v data:/data --monitor 0");
        lab.write("web/1", "/data/file", "kept");
        fails(lab, "job upgrade web --global", 4, "have data");
        fails(lab, "job upgrade web --on s9", 3, "no server s9");
        fails(lab, "job upgrade web --after web", 2, "has a cycle");
    });
}

#[test]
fn concurrent_upgrades_keep_each_others_changes() {
    with_tiny(1, |lab| {
        ok(lab, "job add tiny 1 --name web -- /bin/sleep 600");
        let start = |flag: &str| lab.command(&words(&format!("job upgrade web {flag} --detach"))).start();
        let all = ["--label a=1", "--label b=1", "--user me", "-e A=1", "--per-server 3"].map(start);
        all.into_iter().for_each(|upgrade| drop(upgrade.wait(TIMEOUT).assert_code(0)));
        let spec = lab.job("web").spec;
        let main = &spec.template.containers[0];
        assert_eq!((spec.revision, spec.template.labels.len(), main.env.len()), (6, 2, 1));
        assert_eq!((main.user.as_deref(), spec.placement.per_server), (Some("me"), Some(3)));
    });
}

#[test]
fn a_deploy_token_gains_no_rights() {
    with_tiny(1, |lab| {
        ok(lab, "job add tiny 1 --name web -e PASSWORD=hunter2 -- /bin/sleep 600");
        let link = ok(lab, "token create --role deploy:web --repository tiny --link").stdout;
        lab.laptop("context add --name ci").stdin(link).run().assert_code(0);
        let deploy = |line: &str| lab.laptop(&format!("--context ci job {line}")).run();
        deploy("upgrade web -e A=1 --monitor 0").assert_code(0);
        for line in [
            "upgrade web --user root",
            "upgrade web -v /:/host",
            "upgrade web --restart no",
            "run web",
            "stop web",
            "restart web",
        ] {
            deploy(line).assert_code(5);
        }
        assert!(!deploy("history web -o json").assert_code(0).stdout.contains("hunter2"));
        assert_eq!(lab.job("web").spec.template.containers[0].env["PASSWORD"], "hunter2");
    });
}

#[test]
fn a_job_is_stopped_started_restarted_paused_and_resumed() {
    with_tiny(1, |lab| {
        ok(lab, "job add tiny 4 --name web -- /bin/sleep 600");
        ok(lab, "job stop web");
        assert!(lab.pods("s1").is_empty() && ok(lab, "job list").stdout.contains("stopped"));
        ok(lab, "job start web");
        let newest = lab.pods("s1").iter().map(|pod| pod.id).max();
        ok(lab, "job restart web");
        eventually(TIMEOUT, "every instance is new", || lab.pods("s1").iter().all(|pod| Some(pod.id) > newest));
        fails(lab, "job pause web", 4, "no rollout in progress");
        ok(lab, "job upgrade web -e V=3 --monitor 5s --detach");
        advance(Duration::from_secs(2));
        ok(lab, "job pause web");
        advance(Duration::from_secs(600));
        assert!(lab.job("web").healthy == 1 && ok(lab, "job list").stdout.contains("paused"));
        ok(lab, "job resume web");
        assert_eq!(lab.job("web").healthy, 4);
    });
}

#[test]
fn a_global_job_follows_servers_that_join_drain_and_leave() {
    with_tiny(2, |lab| {
        assert!(ok(lab, "job add tiny --name log --global -- /bin/sleep 600").stderr.contains("2/2 healthy"));
        fails(lab, "job scale log 3", 2, "is global");
        ok(lab, "server drain s2");
        eventually(TIMEOUT, "s2 is empty", || lab.pods("s2").is_empty() && lab.job("log").spec.count == 1);
        ok(lab, "server undrain s2");
        eventually(TIMEOUT, "s2 has its instance again", || lab.job("log").healthy == 2);
        ok(lab, "job upgrade log -e V=2 --monitor 0");
        ok(lab, "job upgrade log --reset global --monitor 0");
        eventually(TIMEOUT, "one instance is left", || lab.job("log").instances.len() == 1);
        ok(lab, "job upgrade log --global --monitor 0");
        lab.server("s2").power_off();
        eventually(TIMEOUT, "the lost server is left out", || lab.job("log").spec.count == 1);
        assert_eq!(lab.pods("s1").len(), 1);
    });
}

#[test]
fn a_pod_of_several_containers_comes_from_a_file() {
    with_tiny(1, |lab| {
        let file = lab.files().join("pod.yaml");
        let write = |seconds: u32| {
            let container = |name: &str| format!("  - {{name: {name}, image: tiny, command: [/bin/sleep, \"{seconds}\"]}}\n");
            std::fs::write(&file, format!("containers:\n{}{}", container("app"), container("side"))).unwrap();
        };
        write(600);
        ok(lab, &format!("job add --file {} 2 --name web -e A=1", file.display()));
        let pod = lab.pod("web/2").unwrap();
        assert!(pod.containers.len() == 2 && pod.containers[0].env.contains(&"A=1".to_owned()));
        write(700);
        ok(lab, &format!("job upgrade web --file {} --monitor 0", file.display()));
        assert_eq!(lab.pod("web/2").unwrap().containers[1].argv, ["/bin/sleep", "700"]);
    });
}

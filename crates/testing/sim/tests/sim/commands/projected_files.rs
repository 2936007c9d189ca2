//! Tests what happens to containers when their configs and secrets change, and which changes are refused.

use super::harness::{Lab, TIMEOUT, advance, eventually, fails, host_path, ok, run_with_stdin, with_tiny, words};
use serde_json::Value;
use std::{fs, sync::Arc, time::Duration};

/// Makes a pod's health check pass only while its file `/app` contains "good". The check makes the pod exit if that file contains
/// "fatal".
fn follow_config(lab: &Lab) {
    for server in &lab.cluster.servers {
        let runtime = Arc::downgrade(&server.fakes.runtime);
        server.fakes.runtime.set_script(Box::new(move |id, _| {
            let runtime = runtime.upgrade().unwrap();
            let text = fs::read_to_string(host_path(&runtime.pods()[&id].0, "/app").unwrap()).unwrap();
            if text.contains("fatal") {
                runtime.simulate_exit(id, Some(1));
            }
            (i32::from(!text.contains("good")), Vec::new())
        }));
    }
}

#[test]
fn instances_restart_one_by_one_and_a_bad_config_stops_the_rollout() {
    with_tiny(2, |lab| {
        run_with_stdin(lab, "config add app", "good one\n").assert_code(0);
        follow_config(lab);
        let flags = "addjob tiny 3 --name web --config app --on-change restart --stop-timeout 100ms --health-interval 200ms";
        let check = ["--health-cmd", "grep -q good /app", "--", "/bin/sh", "-c", "! grep -q fatal /app && exec sleep 600"];
        lab.ok(&[&words(flags)[..], &check].concat());
        let saying = |text: &str| {
            (1..=3).filter(|slot| lab.read(&format!("web/{slot}"), "/app").is_some_and(|read| read.trim() == text)).count()
        };
        run_with_stdin(lab, "config set app", "bad\n").assert_code(0);
        eventually(TIMEOUT, "one has it", || saying("bad") == 1);
        advance(Duration::from_secs(10));
        assert_eq!(saying("good one"), 2);
        assert_eq!(
            lab.containers().iter().filter(|one| one.message.as_ref().is_some_and(|why| why.contains("old files"))).count(),
            2
        );
        run_with_stdin(lab, "config set app", "good two\n").assert_code(0);
        eventually(TIMEOUT * 2, "all have the next", || saying("good two") == 3 && lab.job("web").healthy == 3);
        run_with_stdin(lab, "config set app", "fatal\n").assert_code(0);
        eventually(TIMEOUT * 2, "the first is given up", || lab.ok(&["events"]).stdout.contains("given up"));
        advance(Duration::from_secs(10));
        assert_eq!(saying("good two"), 2, "a slot that waits for its replacement keeps its turn");
    });
}

#[test]
fn wrong_input_is_one_sentence_and_changes_nothing() {
    with_tiny(1, |lab| {
        run_with_stdin(lab, "config add app", "one\n").assert_code(0);
        run_with_stdin(lab, "secret add db", "x").assert_code(0);
        lab.ok(&["run", "-d", "--name", "c1", "--config", "app", "--secret", "db", "tiny", "sleep", "600"]);
        let sentence = |words: &[&str], code: i32| lab.command(words).stdin("two\n").run().assert_code(code).stderr;
        for (words, code, said) in [
            (&["config", "add", "app"][..], 4, "there is a config app already"),
            (&["config", "set", "other"], 3, "no config other"),
            (&["config", "show", "other"], 3, "these exist: app"),
            (&["config", "delete", "app"], 4, "config app is used by c1"),
            (&["secret", "delete", "db", "none"], 4, "secret db is used by c1"),
            (&["config", "add", "Nginx!"], 2, "Nginx!"),
            (&["config", "add", "x", "/nowhere"], 3, "there is no /nowhere on this machine"),
            (&["run", "-d", "--name", "c2", "--config", "none", "tiny"], 3, "no config none"),
            (&["run", "-d", "--name", "c2", "--config", "app:/a/../b", "tiny", "sleep", "1"], 2, "is not a valid file path"),
            (&["run", "-d", "--name", "c2", "--config", "app:/a", "--secret", "db:/a", "tiny", "sleep", "1"], 2, "/a"),
            (
                &["run", "-d", "--name", "c2", "--config", "app:/a", "--on-change", "signal:NO", "tiny"],
                2,
                "is not an action for --on-change",
            ),
            (&["run", "-d", "--name", "c2", "--on-change", "restart", "tiny", "sleep", "1"], 2, "none of its files can change"),
        ] {
            let stderr = sentence(words, code);
            assert!(stderr.contains(said), "{words:?}: {stderr}");
        }
        assert_eq!(lab.containers().len(), 1);
        let app: Value = lab.json(&["config", "show", "app"]);
        assert_eq!((&app["generation"], &app["spec"]["text"]), (&1.into(), &"one\n".into()));
        let tried = lab.command(&["config", "set", "app", "--dry-run"]).stdin("two\n").run().assert_code(2);
        assert_eq!(tried.text(), "change config app", "{tried}");
        lab.ok(&["rm", "-f", "c1"]);
        lab.ok(&["config", "delete", "app"]);
        lab.ok(&["secret", "delete", "db"]);
        assert_eq!(lab.ok(&["listconfigs", "-q"]).stdout, "");
    });
}

#[test]
fn an_upgrade_changes_the_files_and_limits_that_it_names_and_keeps_the_others() {
    with_tiny(1, |lab| {
        for name in ["old", "new", "kept"] {
            run_with_stdin(lab, &format!("secret add {name}"), name).assert_code(0);
        }
        ok(
            lab,
            "addjob tiny 1 --name web --secret old --secret kept --cpu 0.5 --cpu-shares 77 --stop-timeout 0 -- /bin/sleep 600",
        );
        fails(lab, "upgradejob web --secret-add none", 3, "no secret none");
        fails(lab, "upgradejob web --config-rm old", 3, "job web has no config old");
        ok(lab, "upgradejob web --secret-rm old --secret-add new --memory 64M --monitor 0");
        let secrets = ["kept", "new", "old"].map(|name| lab.read("web/1", &format!("/run/secrets/{name}")));
        assert_eq!(secrets, [Some("kept".to_owned()), Some("new".to_owned()), None]);
        let limits = "inspect -f {{.HostConfig.Memory}},{{.HostConfig.NanoCpus}},{{.HostConfig.CpuShares}} web/1";
        assert_eq!(ok(lab, limits).text(), "67108864,500000000,77");
    });
}

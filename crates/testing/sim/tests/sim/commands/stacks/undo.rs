//! Tests an undo after the cluster has changed around the stack.

use super::files::{run, write};
use crate::commands::harness::{ok, with_tiny, words};
use serde_json::Value;

#[test]
fn an_undo_needs_no_server_that_has_left() {
    with_tiny(2, |lab| {
        for (server, version) in [("s2", "old"), ("s1", "new")] {
            let job = format!("{{image: tiny, env: {{VERSION: {version}}}, placement: {{servers: [{server}]}}}}");
            run(lab, "apply", &format!("stack: shop\njobs:\n  web: {job}\n")).assert_code(0);
        }
        ok(lab, "server delete s2 --force");
        let out = ok(lab, "rollback shop");
        assert!(out.stderr.contains("job web keeps its servers, because s2 has left the cluster"), "{out}");
        let spec = lab.job("web").spec;
        assert_eq!(spec.placement.servers, ["s1".parse::<api::Name>().unwrap()]);
        assert!(serde_json::to_string(&spec.template).unwrap().contains(r#""VERSION":"old""#));
    });
}

#[test]
fn an_undo_neither_pauses_nor_resumes_a_backup() {
    with_tiny(1, |lab| {
        write(lab, "key", "correct horse battery");
        let apply = |paused: bool, every: &str| {
            let backup =
                format!("subject: volume/data, to: /backups, passphrase: {{file: key}}, every: {every}, paused: {paused}");
            run(lab, "apply", &format!("stack: shop\nvolumes: {{data: {{server: s1}}}}\nbackups: {{data: {{{backup}}}}}\n"))
                .assert_code(0);
        };
        for (paused, warning) in [(false, "backup data is not paused again"), (true, "backup data stays paused")] {
            apply(!paused, "1h");
            apply(paused, "2h");
            let out = ok(lab, "rollback shop");
            assert!(out.stderr.contains(warning), "{out}");
            let spec = &lab.get::<Value>(&words("backup show data"))["spec"];
            assert_eq!((spec["paused"] == true, spec["every"].as_u64()), (paused, Some(3_600_000)), "{spec}");
        }
    });
}

//! Tests channels. The tests in this file use the command line and real alerts. Those in the modules publish alerts themselves.

mod bed;
mod delivery;
mod services;

use super::{
    harness::{advance, eventually, fails, ok, run_with_stdin, up},
    webhooks::Receiver,
};
use std::time::Duration;

const MINUTE: Duration = Duration::from_secs(60);

#[test]
fn invalid_channels_are_rejected() {
    up(1, |lab| {
        run_with_stdin(lab, "channel add ops telegram http://127.0.0.1:9 --chat -100 --token-file -", "1:a").assert_code(0);
        for (line, code, said) in [
            ("add x slack smtp://a.example", 2, "http:// or https://"),
            ("add x slack http://a.example:99999/a", 2, "invalid port"),
            ("add x slack http://a.example/a --to a@a.example", 2, "has no setting \"to\""),
            ("add x slack http://a.example/a --remind 5s", 2, "between reminders"),
            ("add x slack https://a.example/a --ca -", 2, "not a certificate"),
            ("add x ntfy http://a.example/", 2, "topic"),
            ("add x ntfy - --token-file -", 2, "only one value"),
            ("add x telegram http://a.example --chat 1", 2, "needs the setting \"token\""),
            ("add x heartbeat http://a.example --every 1s", 2, "interval"),
            ("add x email smtp://me:hunter2@a.example MAIL", 2, "without a login"),
            ("add x email smtp://a.example:465 MAIL", 2, "use smtps://"),
            ("add x email smtp://a.example MAIL --to b@a.example,c@a.example", 2, "not one e-mail address"),
            ("add x email smtp://a.example MAIL --user me", 2, "both a user and a password"),
            ("add x email smtp+plain://a.example MAIL --user me --password-file -", 2, "never sent without encryption"),
            ("set ops --url http://other.example", 2, "the token for http://other.example is missing"),
            ("set ops --reset token", 2, "needs the setting"),
            ("add ops slack http://a.example/a", 4, "already"),
        ] {
            let line = format!("channel {}", line.replace("MAIL", "--from a@a.example --to a@a.example"));
            let out = run_with_stdin(lab, &line, "hunter2").assert_code(code);
            assert!(out.stderr.contains(said) && !out.stderr.contains("hunter2"), "{out}");
        }
        ok(lab, "project add shop");
        let out = run_with_stdin(lab, "--project shop channel add x slack - --projects all", "http://127.0.0.1:9/a");
        assert!(out.stderr.contains("belongs in the project default"), "{out}");
        assert_eq!(ok(lab, "--all-projects channel list -q").text(), "ops");
    });
}

#[test]
fn a_deployer_cannot_add_redirect_or_delete_a_channel() {
    up(1, |lab| {
        for line in ["project add shop", "user add alice", "user grant alice deployer --project shop"] {
            ok(lab, line);
        }
        lab.laptop("context add --name alice").stdin(ok(lab, "token create --user alice --link").stdout).run().assert_code(0);
        let chat = Receiver::start();
        ok(lab, &format!("--project shop channel add ops slack {}", chat.url));
        let deployer = |line: &str| lab.laptop(&format!("--context alice --project shop channel {line}")).run();
        for line in ["add x slack http://127.0.0.1:9/a", "set ops --url http://127.0.0.1:9/a", "set ops --logs", "delete ops"] {
            let out = deployer(line);
            assert!(out.code != 0 && out.stderr.contains("the manager calls the URL"), "{out}");
        }
        deployer("test ops").assert_code(0);
        assert!(chat.requests()[0].body.contains("/shop] TEST: channel ops receives"), "{:?}", chat.requests());
    });
}

#[test]
fn credentials_from_a_stack_file_are_used_and_never_shown() {
    up(1, |lab| {
        let (service, file) = (Receiver::start(), lab.files().join("stack.yaml"));
        std::fs::write(lab.files().join("token"), "hunter2\r\n").unwrap();
        let channel = format!("{{type: ntfy, url: '{}/hunter2', token: {{file: token}}}}", service.url);
        std::fs::write(&file, format!("stack: ops\nchannels:\n  phone: {channel}\n")).unwrap();
        let (apply, plan) = (format!("apply -f {}", file.display()), format!("plan -f {}", file.display()));
        let changes = [&apply, &plan, "channel set phone --remind 0 --logs", "secret key rotate", "channel test phone"];
        for line in changes.into_iter().chain(["channel list", "channel show phone -o json", "stack export --all", "events"]) {
            let out = ok(lab, line).to_string();
            assert!(!out.contains("hunter2") && !out.contains("aHVudGVyMg"), "{out}");
        }
        let [request] = service.requests().try_into().unwrap();
        assert!(request.line.contains("/in/hunter2?") && request.headers["authorization"] == "Bearer hunter2", "{request:?}");
        let stored = lab.cluster.store.get::<serde_json::Value>("noun/channel/phone").unwrap().to_string();
        assert!(!stored.contains("hunter2") && !stored.contains("aHVudGVyMg"), "{stored}");
        ok(lab, "channel set phone --url http://127.0.0.1:9/topic --reset token");
        fails(lab, "channel test phone", 1, "did not accept");
        assert!(ok(lab, "channel status").stdout.contains("failing"));
    });
}

#[test]
fn a_lost_server_is_announced_once_across_a_restart_and_deletion_leaves_nothing() {
    up(2, |lab| {
        let chat = Receiver::start();
        ok(lab, &format!("channel add ops slack {}", chat.url));
        lab.server("s2").power_off();
        eventually(3 * MINUTE, "the alert fires", || chat.requests().len() == 1);
        advance(Duration::from_secs(1));
        lab.cluster.manager.crash();
        advance(MINUTE);
        lab.server("s2").power_on();
        eventually(4 * MINUTE, "the alert resolves", || chat.requests().len() > 1);
        let [fired, resolved] = chat.requests().try_into().unwrap();
        assert!(
            fired.body.contains("FIRING: server s2") && resolved.body.contains("RESOLVED: server s2"),
            "{fired:?} {resolved:?}"
        );
        eventually(MINUTE, "the message is counted", || lab.json(&["channel", "status"])[0]["delivered"] == 1);
        ok(lab, "channel delete ops");
        eventually(MINUTE, "the ledger is deleted", || lab.cluster.store.keys("webhook/").is_empty());
    });
}

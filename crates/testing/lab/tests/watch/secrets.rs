//! Tests secret versions, key rotations that are killed midway, and key recovery. At the end, a search for a canary value checks
//! that nothing leaked.

use crate::{TIMEOUT, base64, host_command, kill, ok, put, restart_manager, run_with_stdin, words};
use api::cluster::keyring::KeyringView;
use lab::{Lab, eventually, eventually_some, is_long};
use nix::sys::signal::Signal;
use serde_json::json;
use std::{fs, time::Duration};

/// A secret value that must never appear in plain text. Its length is a multiple of 3, so its Base64 form stays the same when
/// more text follows it.
const CANARY: &str = "canary-51c7e0a94d3b86";
const PASSPHRASE: &str = "canary-51c7e0a94d3b86 horse battery";
const KEY_FILES: [(&str, &str); 3] =
    [("s1", "lib/secrets.key"), ("s1", "lib/agent/secrets.key"), ("s2", "lib/agent/secrets.key")];

fn key_files(lab: &Lab) -> [String; 3] {
    KEY_FILES.map(|(server, file)| fs::read_to_string(lab.server_dir(server).join(file)).unwrap_or_default())
}

/// Waits until the key rotation has finished on all servers, asserting that all secrets stay readable. Returns the one remaining
/// key.
#[track_caller]
fn wait_for_rotation(lab: &Lab) -> String {
    let view = || serde_json::from_str::<KeyringView>(&lab.roost(&words("secret key show -o json")).stdout).ok();
    let readable = |view: &KeyringView| assert!(!view.locked && view.unreadable.is_empty(), "{view:?}");
    eventually(TIMEOUT, "the end of the rotation", || {
        view().inspect(readable).is_some_and(|view| !view.rotating && view.pending == 0)
    });
    eventually_some(TIMEOUT, "one key on all servers", || {
        let [manager, s1, s2] = key_files(lab);
        (manager.lines().count() == 1 && manager == s1 && manager == s2).then(|| manager.trim().to_owned())
    })
}

#[track_caller]
fn wait_for_value(lab: &Lab, value: &str) {
    eventually(TIMEOUT, "the container has the value", || lab.roost(&words("exec app cat /run/secrets/db")).stdout == value);
}

#[test]
fn secrets_survive_killed_rotations_and_a_lost_key_without_leaking() {
    let lab = &Lab::with_tiny(2);
    check_versions(lab);
    run_with_stdin(lab, "webhook add ops - --event cluster", &format!("http://me:{CANARY}@127.0.0.1:9/{CANARY}?t={CANARY}"))
        .assert_code(0);
    run_with_stdin(lab, "secret key recover", PASSPHRASE).assert_code(3);
    run_with_stdin(lab, "secret key passphrase", "short").assert_code(2);
    run_with_stdin(lab, "secret key passphrase", &format!("{PASSPHRASE}\n")).assert_code(0);
    let mut gone = interrupt_rotations(lab);
    gone.push(wait_for_rotation(lab));
    a_server_misses_a_rotation(lab);
    gone.push(wait_for_rotation(lab));
    check_recovery(lab);
    gone.extend([CANARY.to_owned(), base64(CANARY), hex::encode(CANARY), hex::encode(base64(CANARY))]);
    assert_eq!(find_leaks(lab, &gone), "");
    assert_eq!(
        find_leaks(lab, &[wait_for_rotation(lab)]).lines().count(),
        KEY_FILES.len(),
        "the search finds the current key in its files only"
    );
}

fn check_versions(lab: &Lab) {
    run_with_stdin(lab, "secret add db", "first").assert_code(0);
    lab.fails(&words("secret rollback db"), 3);
    for value in [CANARY, "3", "4", "5", "6"] {
        run_with_stdin(lab, "secret set db", value).assert_code(0);
    }
    ok(lab, "run -d --name s2:app --restart always --stop-timeout 0 --secret db --on-change restart tiny /bin/sleep 600");
    let history = lab.json(&words("secret history db"));
    assert_eq!(
        history.as_array().unwrap().iter().map(|one| one["generation"].as_u64().unwrap()).collect::<Vec<_>>(),
        [2, 3, 4, 5, 6]
    );
    let shown = lab.json(&words("secret show db"));
    assert!(shown["used_by"] == json!(["app"]) && !format!("{shown}{history}").contains("sealed"));
    lab.fails(&words("secret rollback db 1"), 3);
    run_with_stdin(lab, "config add site", "one").assert_code(0);
    run_with_stdin(lab, "config set site", "two").assert_code(0);
    ok(lab, "config rollback site");
    assert_eq!(lab.json(&words("config show site"))["spec"]["text"], "one");
}

/// Starts key rotations and kills the manager, and sometimes an agent, during each. Returns the keys that were replaced.
fn interrupt_rotations(lab: &Lab) -> Vec<String> {
    let (rounds, secrets) = if is_long() { (40, 400) } else { (3, 60) };
    put(lab, &format!("secrets/bulk[1-{secrets}]"), &json!({"value": base64(CANARY)}));
    let (pid, mut old, mut midway) = (lab.container("app").pid, vec![wait_for_rotation(lab)], 0);
    ok(lab, "secret key rotate --detach");
    let begun = base::env::instant();
    eventually(TIMEOUT, "a whole rotation", || !key_files(lab)[0].contains(&old[0]));
    let whole = begun.elapsed().min(Duration::from_secs(2));
    for round in 0..rounds {
        let key = wait_for_rotation(lab);
        assert!(!old.contains(&key));
        let parts = [("s1", "manager"), ("s2", "agent")]
            .map(|(server, part)| eventually_some(TIMEOUT, part, || lab.roost_process(server, part)));
        ok(lab, "secret key rotate --detach");
        std::thread::sleep(whole * round / rounds);
        parts.iter().take(if round % 4 == 1 { 2 } else { 1 }).for_each(|part| part.signal(Signal::SIGKILL));
        midway += u32::from(key_files(lab)[0].contains(&key));
        old.push(key);
    }
    eprintln!("a rotation took {whole:?}; {midway} of {rounds} kills came before its end");
    wait_for_rotation(lab);
    eventually(TIMEOUT, "the container was never restarted", || lab.container("app").pid == pid);
    old
}

fn a_server_misses_a_rotation(lab: &Lab) {
    lab.sandbox(&["kill", "s2"]).run().assert_code(0);
    ok(lab, "secret key rotate");
    lab.sandbox(&["start", "s2"]).run().assert_code(0);
    wait_for_value(lab, "6");
}

fn lose_keys(lab: &Lab) {
    for (server, file) in KEY_FILES.iter().filter(|(server, _)| lab.servers().iter().any(|own| own == server)) {
        fs::remove_file(lab.server_dir(server).join(file)).unwrap();
    }
    restart_manager(lab);
    lab.servers().iter().for_each(|server| kill(lab, server, "agent"));
    assert!(lab.fails(&words("secret key show"), 1).stdout.contains("missing"));
}

fn check_recovery(lab: &Lab) {
    lose_keys(lab);
    assert!(run_with_stdin(lab, "secret set db", "x").assert_code(4).stderr.contains("roost secret key recover"));
    lab.fails(&words("secret key rotate"), 4);
    run_with_stdin(lab, "config set site", "needs no key").assert_code(0);
    run_with_stdin(lab, "secret key recover", "another passphrase").assert_code(5);
    run_with_stdin(lab, "secret key recover", PASSPHRASE).assert_code(0);
    wait_for_rotation(lab);
    ok(lab, "secret rollback db 2");
    wait_for_value(lab, CANARY);
}

/// Searches for `texts` in the servers' files, in their processes' arguments and environments, and in command output. Returns the
/// matching paths, one per line.
fn find_leaks(lab: &Lab, texts: &[String]) -> String {
    let lines = "secret list -o json;secret history db -o json;webhook show ops;webhook status;webhook test ops;inspect app;events;metrics;metrics s2";
    let answers: String = lines.split(';').map(|line| lab.roost(&words(line)).to_string()).collect();
    fs::write(lab.files().join("answers"), answers).unwrap();
    let mut all = vec![lab.files().join("answers").display().to_string()];
    for server in lab.servers() {
        all.push(lab.server_dir(&server).display().to_string());
        all.extend(
            lab.processes(&server).iter().flat_map(|one| ["environ", "cmdline"].map(|file| format!("/proc/{}/{file}", one.pid))),
        );
    }
    let argv: Vec<&str> = words("grep -rlsF -f -").into_iter().chain(all.iter().map(String::as_str)).collect();
    host_command(&argv).stdin(texts.join("\n")).run().stdout
}

#[test]
fn without_a_passphrase_a_lost_key_is_restored_from_the_agent_or_replaced() {
    let lab = &Lab::up(1);
    run_with_stdin(lab, "secret add db", "x").assert_code(0);
    eventually(TIMEOUT, "the agent's copy", || !key_files(lab)[1].is_empty());
    fs::remove_file(lab.server_dir("s1").join(KEY_FILES[0].1)).unwrap();
    restart_manager(lab);
    ok(lab, "secret key show");
    lose_keys(lab);
    assert!(ok(lab, "secret key rotate --force").stderr.contains("need new values: secret/db"));
    lab.fails(&words("secret key show"), 1);
    ok(lab, "secret show db");
    run_with_stdin(lab, "secret set db", "y").assert_code(0);
    ok(lab, "secret key show");
}

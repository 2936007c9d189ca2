//! Versions of secrets, rotations of their key that are killed, and recovery. A canary is searched for at the end.

use crate::{SOON, base64, fed, kill, ok, put, restart_manager, tool, words};
use api::keyring::KeyringView;
use lab::{Lab, eventually, eventually_some, is_long};
use nix::sys::signal::Signal;
use serde_json::json;
use std::{fs, time::Duration};

/// Its length is a multiple of 3, so its Base64 begins that of every text that it begins.
const CANARY: &str = "canary-51c7e0a94d3b86";
const PASSPHRASE: &str = "canary-51c7e0a94d3b86 horse battery";
const KEY_FILES: [(&str, &str); 3] =
    [("s1", "lib/secrets.key"), ("s1", "lib/agent/secrets.key"), ("s2", "lib/agent/secrets.key")];

fn key_files(lab: &Lab) -> [String; 3] {
    KEY_FILES.map(|(server, file)| fs::read_to_string(lab.server_dir(server).join(file)).unwrap_or_default())
}

/// Waits until a rotation has ended everywhere, with everything readable. Gives the one key.
#[track_caller]
fn settled(lab: &Lab) -> String {
    let view = || serde_json::from_str::<KeyringView>(&lab.roost(&words("secret key show -o json")).stdout).ok();
    let readable = |view: &KeyringView| assert!(!view.locked && view.unreadable.is_empty(), "{view:?}");
    eventually(SOON, "the end of the rotation", || {
        view().inspect(readable).is_some_and(|view| !view.rotating && view.pending == 0)
    });
    eventually_some(SOON, "one key on all servers", || {
        let [manager, s1, s2] = key_files(lab);
        (manager.lines().count() == 1 && manager == s1 && manager == s2).then(|| manager.trim().to_owned())
    })
}

#[track_caller]
fn reads(lab: &Lab, value: &str) {
    eventually(SOON, "the container has the value", || lab.roost(&words("exec app cat /run/secrets/db")).stdout == value);
}

#[test]
fn secrets_outlive_killed_rotations_and_a_lost_key_and_are_found_nowhere() {
    let lab = &Lab::with_tiny(2);
    versions(lab);
    fed(lab, "webhook add ops - --event cluster", &format!("http://me:{CANARY}@127.0.0.1:9/{CANARY}?t={CANARY}")).must(0);
    fed(lab, "secret key recover", PASSPHRASE).must(3);
    fed(lab, "secret key passphrase", "short").must(2);
    fed(lab, "secret key passphrase", &format!("{PASSPHRASE}\n")).must(0);
    let mut gone = killed_rotations(lab);
    gone.push(settled(lab));
    a_server_misses_a_rotation(lab);
    gone.push(settled(lab));
    recovery(lab);
    gone.extend([CANARY.to_owned(), base64(CANARY), hex::encode(CANARY), hex::encode(base64(CANARY))]);
    assert_eq!(places(lab, &gone), "");
    assert_eq!(
        places(lab, &[settled(lab)]).lines().count(),
        KEY_FILES.len(),
        "the search finds the current key in its files only"
    );
}

fn versions(lab: &Lab) {
    fed(lab, "secret add db", "first").must(0);
    lab.refused(&words("secret rollback db"), 3);
    for value in [CANARY, "3", "4", "5", "6"] {
        fed(lab, "secret set db", value).must(0);
    }
    ok(lab, "run -d --name s2:app --restart always --stop-timeout 0 --secret db --on-change restart tiny /bin/sleep 600");
    let history = lab.json(&words("secret history db"));
    assert_eq!(
        history.as_array().unwrap().iter().map(|one| one["generation"].as_u64().unwrap()).collect::<Vec<_>>(),
        [2, 3, 4, 5, 6]
    );
    let shown = lab.json(&words("secret show db"));
    assert!(shown["used_by"] == json!(["app"]) && !format!("{shown}{history}").contains("sealed"));
    lab.refused(&words("secret rollback db 1"), 3);
    fed(lab, "config add site", "one").must(0);
    fed(lab, "config set site", "two").must(0);
    ok(lab, "config rollback site");
    assert_eq!(lab.json(&words("config show site"))["spec"]["text"], "one");
}

/// Gives the keys that were replaced.
fn killed_rotations(lab: &Lab) -> Vec<String> {
    let (rounds, secrets) = if is_long() { (40, 400) } else { (3, 60) };
    put(lab, &format!("secrets/bulk[1-{secrets}]"), &json!({"value": base64(CANARY)}));
    let (pid, mut old, mut midway) = (lab.container("app").pid, vec![settled(lab)], 0);
    ok(lab, "secret key rotate --detach");
    let begun = base::env::instant();
    eventually(SOON, "a whole rotation", || !key_files(lab)[0].contains(&old[0]));
    let whole = begun.elapsed().min(Duration::from_secs(2));
    for round in 0..rounds {
        let key = settled(lab);
        assert!(!old.contains(&key));
        let parts =
            [("s1", "manager"), ("s2", "agent")].map(|(server, part)| eventually_some(SOON, part, || lab.own(server, part)));
        ok(lab, "secret key rotate --detach");
        std::thread::sleep(whole * round / rounds);
        parts.iter().take(if round % 4 == 1 { 2 } else { 1 }).for_each(|part| part.signal(Signal::SIGKILL));
        midway += u32::from(key_files(lab)[0].contains(&key));
        old.push(key);
    }
    eprintln!("a rotation took {whole:?}; {midway} of {rounds} kills came before its end");
    settled(lab);
    eventually(SOON, "the container was never restarted", || lab.container("app").pid == pid);
    old
}

fn a_server_misses_a_rotation(lab: &Lab) {
    lab.sandbox(&["kill", "s2"]).run().must(0);
    ok(lab, "secret key rotate");
    lab.sandbox(&["start", "s2"]).run().must(0);
    reads(lab, "6");
}

fn lose_keys(lab: &Lab) {
    for (server, file) in KEY_FILES.iter().filter(|(server, _)| lab.servers().iter().any(|own| own == server)) {
        fs::remove_file(lab.server_dir(server).join(file)).unwrap();
    }
    restart_manager(lab);
    lab.servers().iter().for_each(|server| kill(lab, server, "agent"));
    assert!(lab.refused(&words("secret key show"), 1).stdout.contains("missing"));
}

fn recovery(lab: &Lab) {
    lose_keys(lab);
    assert!(fed(lab, "secret set db", "x").must(4).stderr.contains("roost secret key recover"));
    lab.refused(&words("secret key rotate"), 4);
    fed(lab, "config set site", "needs no key").must(0);
    fed(lab, "secret key recover", "another passphrase").must(5);
    fed(lab, "secret key recover", PASSPHRASE).must(0);
    settled(lab);
    ok(lab, "secret rollback db 2");
    reads(lab, CANARY);
}

/// Files of the servers, arguments and environments of their processes, and answers of commands that contain one of these texts.
fn places(lab: &Lab, texts: &[String]) -> String {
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
    tool(&argv).stdin(texts.join("\n")).run().stdout
}

#[test]
fn a_key_without_a_passphrase_comes_from_the_agents_copy_or_is_given_up() {
    let lab = &Lab::up(1);
    fed(lab, "secret add db", "x").must(0);
    eventually(SOON, "the agent's copy", || !key_files(lab)[1].is_empty());
    fs::remove_file(lab.server_dir("s1").join(KEY_FILES[0].1)).unwrap();
    restart_manager(lab);
    ok(lab, "secret key show");
    lose_keys(lab);
    assert!(ok(lab, "secret key rotate --force").stderr.contains("need new values: secret/db"));
    lab.refused(&words("secret key show"), 1);
    ok(lab, "secret show db");
    fed(lab, "secret set db", "y").must(0);
    ok(lab, "secret key show");
}

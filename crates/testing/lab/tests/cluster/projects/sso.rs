//! Single sign-on with Glewlwyd, a real OpenID provider, on the manager's loopback.

use lab::{
    Background, Lab, OUTSIDE,
    command_line::{fails, ok, words},
    eventually_some, unpack_debs,
};
use nix::sys::signal::Signal;
use std::time::Duration;

const TIMEOUT: Duration = Duration::from_secs(60);

/// Returns the link that a sign-in asks the person to open.
fn page(login: &Background) -> String {
    eventually_some(TIMEOUT, "the provider's page", || {
        Some(login.stderr().split_once("open ")?.1.split_once(" in a browser")?.0.to_owned())
    })
}

#[test]
#[ignore = "long: downloads Glewlwyd"]
fn a_newcomer_signs_in_and_gets_rights_from_a_group() {
    let root = unpack_debs("host", &["dbconfig-no-thanks", "glewlwyd"]).display().to_string();
    let lab = Lab::up(1);
    let folder = lab.files().display().to_string();
    let script = ["bash", "-c", include_str!("glewlwyd.sh"), "glewlwyd.sh", &root, &folder];
    let provider = |args: &[&str]| lab.exec_on("s1", &[&script[..], args].concat());
    let laptop = |line: &str| lab.command_on(OUTSIDE, &words(line)).env("ROOST_CONTEXT", "").env("XDG_CONFIG_HOME", &folder);
    let _server = provider(&["serve"]).start();
    provider(&["configure"]).run().assert_code(0);

    let set = "sso set --issuer https://127.0.0.1:4593/api/oidc --client-id roost --name-claim preferred_username";
    fails(&lab, set, 1, "certificate");
    let set = format!("{set} --ca {folder}/ca.crt --secret-file -");
    assert!(lab.command(&words(&set)).stdin("wrong").run().assert_code(1).stderr.contains("unauthorized_client"));
    lab.command(&words(&set)).stdin("hunter2\n").run().assert_code(0);
    let shown = lab.json(&["sso", "show"]);
    assert!(!shown.to_string().contains("hunter2"));

    let first = format!("context login {} --fingerprint", lab.address("s1"));
    assert_ne!(laptop(&format!("{first} {}", "0".repeat(64))).run().code, 0);
    let login = laptop(&format!("{first} {}", shown["fingerprint"].as_str().unwrap())).start();
    let link = page(&login);
    ok(&lab, "secret key rotate");
    lab.roost_process("s1", "manager").unwrap().signal(Signal::SIGKILL);
    provider(&["approve", "alice", &link]).run().assert_code(0);
    login.wait(TIMEOUT).assert_code(0);
    laptop("job list").run().assert_code(3);
    ok(&lab, "user grant group:dev viewer");
    laptop("job list").run().assert_code(0);
    laptop("sso delete").run().assert_code(5);

    ok(&lab, "user add bob");
    for (user, code) in [("bob", 5), ("alice", 0)] {
        let login = laptop("context login").start();
        provider(&["approve", user, &page(&login)]).run().assert_code(0);
        login.wait(TIMEOUT).assert_code(code);
        assert!(laptop("whoami").run().assert_code(0).stdout.contains("alice"));
    }
    ok(&lab, "sso delete");
    laptop("context login").run().assert_code(3);
}

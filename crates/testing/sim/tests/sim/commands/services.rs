//! Tests the services that containers and jobs register.

use super::harness::{Lab, TIMEOUT, eventually, with_tiny};
use serde_json::Value;

/// Runs a list command and returns `name@container` and the state of each row.
fn states(lab: &Lab, line: &str) -> Vec<(String, String)> {
    let words: Vec<&str> = line.split(' ').chain(["-o", "json"]).collect();
    let rows: Vec<Value> = api::json::from_str(&lab.ok(&words).stdout).unwrap();
    let word = |value: &Value| value.as_str().unwrap_or("-").to_owned();
    rows.iter().map(|row| (format!("{}@{}", word(&row["name"]), word(&row["container"])), word(&row["state"]))).collect()
}

fn has_states(lab: &Lab, line: &str, expected: &[(&str, &str)]) -> bool {
    states(lab, line).iter().map(|(name, state)| (name.as_str(), state.as_str())).eq(expected.iter().copied())
}

#[test]
fn every_instance_of_a_job_offers_its_services() {
    with_tiny(2, |lab| {
        lab.ok(&["addjob", "tiny", "2", "--name", "web", "--stop-timeout", "1", "--", "/bin/sleep", "600"]);
        lab.ok(&["addservice", "web", "site", "80", "--tag", "blue"]);
        assert!(has_states(lab, "listservice web", &[("site@web/1", "passing"), ("site@web/2", "passing")]));
        lab.ok(&["scalejob", "web", "0"]);
        eventually(TIMEOUT, "the service has no instance", || has_states(lab, "services", &[("site@web", "-")]));
    });
}

#[test]
fn invalid_input_gives_one_error_and_changes_nothing() {
    with_tiny(1, |lab| {
        lab.ok(&["run", "-d", "--name", "c1", "tiny", "/bin/sleep", "600"]);
        for (line, code, why) in [
            ("addservice c2 web 80", 3, "no container c2"),
            ("addservice c1 web 0", 2, "\"0\" is not a port"),
            ("addservice c1 web 80.", 2, "leave out the full stop, as in 80"),
            ("addservice c1 my_web 80", 2, "my_web"),
            ("addcheck c1 up udp 80", 2, "udp"),
            ("addcheck c1 up tcp 80 --interval 1ms", 2, "the shortest interval is 100"),
            ("addcheck c1 up tcp 80 --body a", 2, "for checks of the kind http"),
            ("addcheck c1 up http / --status 99", 2, "99 is not an HTTP status"),
            ("addcheck c1 up http / -H Accept", 2, "is not a header"),
            ("delservice c1 web", 3, "container c1 offers no service web"),
            ("delcheck c1 up", 3, "container c1 has no check up"),
        ] {
            let out = lab.fails(&line.split(' ').collect::<Vec<_>>(), code);
            assert!(out.stderr.contains(why), "{line}: {out}");
        }
        assert!(has_states(lab, "services", &[]));
    });
}

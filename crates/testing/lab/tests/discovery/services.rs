//! Tests the services that containers and jobs register, and their health checks.

use lab::{Lab, eventually};
use serde_json::Value;
use std::time::Duration;

/// A generous timeout for any step on a loaded machine.
const TIMEOUT: Duration = Duration::from_secs(30);

/// Runs a list command and returns `name@container` and the state of each row.
fn states(lab: &Lab, line: &str) -> Vec<(String, String)> {
    let words: Vec<&str> = line.split(' ').chain(["-o", "json"]).collect();
    let rows: Vec<Value> = serde_json::from_str(&lab.ok(&words).stdout).unwrap();
    let word = |value: &Value| value.as_str().unwrap_or("-").to_owned();
    rows.iter().map(|row| (format!("{}@{}", word(&row["name"]), word(&row["container"])), word(&row["state"]))).collect()
}

fn has_states(lab: &Lab, line: &str, expected: &[(&str, &str)]) -> bool {
    states(lab, line).iter().map(|(name, state)| (name.as_str(), state.as_str())).eq(expected.iter().copied())
}

#[test]
fn a_service_passes_while_its_container_runs_and_is_healthy() {
    let lab = Lab::with_tiny(2);
    let serve = "while ! test -e /srv/go; do sleep 0.1; done; exec httpd -f -p 80 -h /srv";
    lab.ok(&["run", "-d", "--name", "c1", "--stop-timeout", "1", "tiny", "/bin/sh", "-c", serve]);
    lab.ok(&["addservice", "c1", "wordpress", "80"]);
    assert!(has_states(&lab, "listservice c1", &[("wordpress@c1", "passing")]));
    lab.ok(&["addcheck", "c1", "mycheck", "tcp", "80", "--interval", "500ms"]);
    lab.ok(&["addcheck", "c1", "page", "http", "/", "--interval", "500ms"]);
    eventually(TIMEOUT, "the checks fail", || {
        has_states(&lab, "services", &[("wordpress@c1", "critical"), ("mycheck@c1", "critical"), ("page@c1", "critical")])
            && lab.ok(&["listchecks"]).stdout.contains("refused")
    });
    lab.ok(&["exec", "c1", "/bin/sh", "-c", "echo hello > /srv/index.html; touch /srv/go"]);
    eventually(TIMEOUT, "all checks pass", || {
        has_states(&lab, "services", &[("wordpress@c1", "passing"), ("mycheck@c1", "passing"), ("page@c1", "passing")])
    });
    lab.ok(&["stop", "c1"]);
    eventually(TIMEOUT, "the service is withdrawn", || has_states(&lab, "listservice c1", &[("wordpress@c1", "-")]));
    lab.ok(&["start", "c1"]);
    eventually(TIMEOUT, "it is back", || has_states(&lab, "listservice c1", &[("wordpress@c1", "passing")]));
    lab.ok(&["delcheck", "c1", "mycheck"]);
    lab.ok(&["delservice", "c1"]);
    assert!(has_states(&lab, "services", &[("page@c1", "passing")]));
    lab.ok(&["rm", "-f", "c1"]);
    assert!(has_states(&lab, "services", &[]));
}

#[test]
fn checks_support_status_body_headers_tls_and_commands() {
    let lab = Lab::with_tiny(1);
    let serve = "echo hello > /srv/index.html; echo /:a:b > /httpd.conf; exec httpd -f -p 8000 -h /srv -c /httpd.conf";
    // Use host networking, so that the host's `openssl` can serve the container's TLS port.
    lab.ok(&["run", "-d", "--name", "c1", "--network", "host", "tiny", "/bin/sh", "-c", serve]);
    let tls =
        "cd $0; openssl req -x509 -newkey ed25519 -nodes -subj /CN=a -keyout k -out c; exec openssl s_server -www -key k -cert c";
    let _tls = lab.exec_on("s1", &["sh", "-c", tls, &lab.files().display().to_string()]).start();
    let login = "Authorization: Basic YTpi";
    let table: [(&str, &[&str], &str); 9] = [
        ("a", &["http", ":8000/"], "critical"),
        ("b", &["http", ":8000/", "--status", "401"], "passing"),
        ("c", &["http", ":8000/", "-H", login, "--body", "hello"], "passing"),
        ("d", &["http", ":8000/", "-H", login, "--body", "bye"], "critical"),
        ("e", &["http", "https://a.example:4433/"], "passing"),
        ("f", &["http", "https://:8000/", "--status", "401"], "critical"),
        ("g", &["command", "grep -q 'hello' /srv/index.html"], "passing"),
        ("h", &["command", "grep -q bye /srv/index.html"], "critical"),
        ("shell", &["command", "echo fine; false"], "critical"),
    ];
    for (name, words, _) in table {
        lab.ok(&[&["addcheck", "c1", name], words].concat());
    }
    let expected = table.map(|(name, _, state)| (format!("{name}@c1"), state.to_owned()));
    eventually(TIMEOUT, "each check has its expected state", || states(&lab, "listchecks") == expected);
    eventually(TIMEOUT, "the reason is shown", || lab.ok(&["listchecks"]).stdout.contains("does not contain"));
}

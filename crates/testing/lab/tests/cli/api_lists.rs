//! Tests the API's list endpoints: pagination, filters, total counts and watching for changes.

use lab::{Lab, OUTSIDE, eventually};
use serde_json::Value;
use std::time::Duration;

/// A generous timeout for any step on a loaded machine.
const TIMEOUT: Duration = Duration::from_secs(30);

fn curl(lab: &Lab, more: &[&str], query: &str) -> lab::TestCommand {
    let (socket, url) = (lab.socket("s1").display().to_string(), format!("http://roost/v1/containers?{query}"));
    let words = ["curl", "-sS", "--no-buffer", "--unix-socket", &socket, &url];
    lab.exec_on(OUTSIDE, &[&words[..], more].concat())
}

/// Fetches one page of containers. Returns their names and the total count.
fn page(lab: &Lab, query: &str) -> (Vec<String>, usize) {
    let out = curl(lab, &["-D", "-"], query).run().assert_code(0).stdout;
    let (head, body) = out.split_once("\r\n\r\n").unwrap();
    let total = head.lines().find_map(|line| line.strip_prefix("x-total-count: ")).unwrap();
    let rows: Vec<Value> = serde_json::from_str(body).unwrap();
    (rows.iter().map(|row| row["name"].as_str().unwrap().to_owned()).collect(), total.trim().parse().unwrap())
}

#[test]
fn a_program_reads_pages_and_changes() {
    let lab = Lab::with_tiny(2);
    lab.ok(&["run", "-d", "--name", "alone", "tiny", "/bin/sleep", "600"]);
    lab.ok(&["addjob", "tiny", "12", "--name", "web", "-s", "spread", "--", "/bin/sleep", "600"]);
    let (mut all, mut after) = (Vec::new(), String::new());
    loop {
        let (names, _) = page(&lab, &format!("limit=5&after={}", after.replace('/', "%2F")));
        let Some(last) = names.last() else { break };
        after.clone_from(last);
        all.extend(names);
    }
    let expected: Vec<String> = std::iter::once("alone".to_owned()).chain((1..=12).map(|slot| format!("web/{slot}"))).collect();
    assert_eq!((all, page(&lab, "limit=1").1), (expected, 13));
    assert_eq!(page(&lab, "q=web&state=running&server=s2&limit=2").1, lab.instances_on("web", "s2").len());
    assert_eq!(page(&lab, "names=web%2F1,alone,web%2F99").0, ["alone", "web/1"]);
    assert_eq!(page(&lab, "state=frozen"), (Vec::new(), 0));
    let refused = curl(&lab, &[], "state=nothing").run().assert_code(0).stdout;
    assert!(refused.contains("usage") && refused.contains("nothing") && refused.contains("frozen"), "{refused}");
    assert_eq!(page(&lab, "sort=-name&limit=1").0, ["web/12"]);
    // The first line lists all containers. Later lines list only the changes.
    let watching = curl(&lab, &[], "watch=true&changes=true").start();
    let lines = || -> Vec<Value> { watching.stdout().lines().filter_map(|line| serde_json::from_str(line).ok()).collect() };
    eventually(TIMEOUT, "the full list", || lines().first().is_some_and(|line| line["changed"].as_object().unwrap().len() == 13));
    let alone = lab.container("alone").id.unwrap().to_string();
    lab.ok(&["freeze", "alone"]);
    eventually(TIMEOUT, "a change", || lines().iter().skip(1).any(|line| line["changed"][&alone]["state"] == "frozen"));
    assert!(lines().iter().skip(1).all(|line| line["changed"].as_object().unwrap().len() <= 1), "{:?}", lines());
    lab.ok(&["rm", "-f", "alone"]);
    eventually(TIMEOUT, "the removal", || lines().iter().any(|line| line["gone"] == serde_json::json!([alone])));
}

#[test]
#[ignore = "long: watches an idle cluster for a minute"]
fn an_idle_cluster_plans_nothing_and_commits_nothing() {
    let lab = Lab::with_tiny(2);
    lab.ok(&["addjob", "tiny", "4", "--", "/bin/sleep", "600"]);
    let counters = || -> Vec<String> {
        let is_counter = |line: &&str| line.starts_with("roost_plans_total") || line.starts_with("roost_store_revision");
        lab.ok(&["metrics"]).stdout.lines().filter(is_counter).map(str::to_owned).collect()
    };
    assert_eq!(counters().len(), 2);
    let quiet = Duration::from_secs(60);
    eventually(quiet * 8, "the counters stop changing", || {
        let before = counters();
        std::thread::sleep(quiet);
        before == counters()
    });
}

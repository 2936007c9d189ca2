//! Runs Debian's Prometheus against a cluster, and tests the dashboard and alert rules that ship with Roost.

use crate::{TIMEOUT, base64, host_command, kill, ok, put, words};
use lab::{Background, Lab, OUTSIDE, eventually, is_long};
use serde_json::{Value, json};
use std::{collections::BTreeSet, fs};

const REPOSITORY: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../../..");

fn read_repo_file(path: &str) -> String {
    fs::read_to_string(format!("{REPOSITORY}/{path}")).unwrap()
}

pub fn write_file(lab: &Lab, name: &str, text: &str) -> String {
    fs::write(lab.files().join(name), text).unwrap();
    lab.files().join(name).display().to_string()
}

/// Returns the Prometheus authentication settings for both target discovery and scrapes.
fn credentials(lab: &Lab) -> Value {
    let token = lab.ok(&words("token create --role metrics"));
    let (ca, token) = (write_file(lab, "ca", lab.ok(&words("context ca")).text()), write_file(lab, "token", token.text()));
    json!({"tls_config": {"ca_file": ca}, "authorization": {"credentials_file": token}})
}

fn start_prometheus(lab: &Lab) -> Background {
    let mut job = credentials(lab);
    let mut discovery = job.clone();
    discovery["url"] = format!("https://{}:7443/v1/metrics/targets", lab.address("s1")).into();
    (job["job_name"], job["scheme"], job["http_sd_configs"]) = ("roost".into(), "https".into(), json!([discovery]));
    let config = json!({"global": {"scrape_interval": "1s"}, "scrape_configs": [job]});
    let (config, data) = (write_file(lab, "prometheus.yml", &config.to_string()), lab.files().join("data").display().to_string());
    lab.exec_on(
        OUTSIDE,
        &["prometheus", "--config.file", &config, "--storage.tsdb.path", &data, "--web.listen-address=127.0.0.1:9090"],
    )
    .start()
}

/// Returns the value of each series that a query yields, or `None` if Prometheus gives no valid response.
fn query(lab: &Lab, expression: &str) -> Option<Vec<f64>> {
    let url = format!("http://127.0.0.1:9090/api/v1/query?query={}", api::path::segment(expression));
    let answer: Value =
        serde_json::from_str(&lab.netns(OUTSIDE).run(|| host_command(&["curl", "-s", "--noproxy", "*", &url]).run()).stdout)
            .ok()?;
    answer["data"]["result"].as_array()?.iter().map(|series| series["value"][1].as_str()?.parse().ok()).collect()
}

#[track_caller]
fn wait_for_series(lab: &Lab, expression: &str) {
    eventually(TIMEOUT, expression, || query(lab, expression).is_some_and(|all| !all.is_empty()));
}

fn start_workloads(lab: &Lab) {
    ok(lab, "addjob tiny 2 --name web -r 1 -- /bin/sleep 600");
    ok(lab, "run -d --name s1:whole --type system tiny /bin/sleep 600");
    let busy =
        format!("dd if=/dev/zero of=/dev/shm/x bs=1M count=20; ping -c 1 -s 1000 {}; while :; do :; done", lab.resolver("s2"));
    lab.ok(&[&words("run -d --name s2:busy --cpus 0.05 --memory 64M tiny /bin/sh -c")[..], &[&busy]].concat());
    ok(lab, "webhook add ops http://127.0.0.1:9/ --event image");
    ok(lab, "channel add ops slack http://127.0.0.1:9/in");
    // Only this web server's certificate matters, so its image does not need Nginx.
    let (certificate, key) = wire::certificates::site::self_signed("a.example").unwrap();
    let site = json!({"backend": "job:web:80", "tls": {"certificate": certificate, "key": {"value": base64(&key)}}});
    put(lab, "webservers/front", &json!({"server": "s1", "image": {"name": "tiny"}, "sites": {"a.example": site}}));
}

#[test]
fn prometheus_finds_the_cluster_and_every_panel_has_data() {
    let lab = &Lab::with_tiny(2);
    let (begun, _prometheus) = (base::env::instant(), start_prometheus(lab));
    start_workloads(lab);
    wait_for_series(lab, "sum(up) == 3 and count(up) == 3");
    eprintln!("all targets were up after {:?}", begun.elapsed());
    assert!(!is_long() || begun.elapsed().as_secs() < 15);
    let (repository, passphrase) = (lab.files().join("backups"), write_file(lab, "passphrase", "a long passphrase"));
    ok(lab, &format!("backup add cluster --paused --to {} --passphrase-file {passphrase}", repository.display()));
    names_are_clean_and_documented(lab);
    values_are_correct(lab);
    let dashboard: Value = serde_json::from_str(&read_repo_file("dist/grafana/roost.json")).unwrap();
    let cluster = lab.json(&["version"])["cluster"]["cluster"].as_str().unwrap().to_owned();
    for panel in dashboard["panels"].as_array().unwrap().iter().filter(|panel| panel["type"] != "row") {
        for target in panel["targets"].as_array().unwrap() {
            wait_for_series(
                lab,
                &target["expr"].as_str().unwrap().replace("$cluster", &cluster).replace("$__rate_interval", "1m"),
            );
        }
    }
    series_track_removed_containers_and_lost_servers(lab);
}

#[test]
#[ignore = "long: needs a quiet machine"]
fn prometheus_finds_the_cluster_in_time() {
    lab::long_form(prometheus_finds_the_cluster_and_every_panel_has_data);
}

fn metric_names(text: &str) -> BTreeSet<&str> {
    let all = text.split(|c: char| c != '_' && !c.is_ascii_alphanumeric());
    all.filter(|word| (word.starts_with("roost_") || word.starts_with("container_")) && *word != "roost_job").collect()
}

fn names_are_clean_and_documented(lab: &Lab) {
    ok(lab, "project set default --instances 1000");
    let pages = ["metrics", "metrics s1", "metrics s2"].map(|line| ok(lab, line).stdout);
    for page in &pages {
        let checked = host_command(&["promtool", "check", "metrics"]).stdin(page.as_str()).run().assert_code(0);
        assert_eq!(checked.stdout + &checked.stderr, "");
    }
    let served: BTreeSet<_> =
        pages.iter().flat_map(|page| page.lines()).filter_map(|line| line.strip_prefix("# TYPE ")?.split(' ').next()).collect();
    let (guide, alerts) = (read_repo_file("docs/reference/monitoring.md"), read_repo_file("dist/prometheus/alerts.yml"));
    assert_eq!(metric_names(&guide).symmetric_difference(&served).next(), None);
    assert_eq!(metric_names(&alerts).difference(&served).next(), None);
    lab.fails(&["metrics", "s9"], 3);
}

fn values_are_correct(lab: &Lab) {
    for expression in [
        "20 * 2^20 < container_memory_usage_bytes{name='busy',instance='s2'} < container_spec_memory_limit_bytes",
        "0.005 < rate(container_cpu_usage_seconds_total{name='busy'}[3s]) < 0.1",
        "container_spec_cpu_quota / container_spec_cpu_period == 0.05",
        "container_cpu_cfs_throttled_periods_total{name='busy'} > 0",
        "container_network_transmit_bytes_total{name='busy'} > 1000",
        "container_memory_rss{name='whole'} > 0",
        "sum(container_threads{roost_job='web'}) == 2",
        "roost_job_instances{name='web',state='running'} == 2",
        "count(roost_job_instances{name='web'} == 0) == 17",
        "roost_api_requests_total{operation='server_metrics',code='404'} == 1",
        "800 < (roost_certificate_expiry_timestamp_seconds{host='a.example'} - time()) / 86400 < 826",
    ] {
        wait_for_series(lab, expression);
    }
}

fn series_track_removed_containers_and_lost_servers(lab: &Lab) {
    kill(lab, "s2", "agent");
    ok(lab, "rm -f busy");
    assert!(!ok(lab, "metrics s2").stdout.contains("\"busy\""));
    wait_for_series(lab, &format!("min(timestamp(up)) > {} and sum(up) == 3", base::env::now_millis() as f64 / 1e3));
    assert_eq!(query(lab, "{name='busy'}"), Some(Vec::new()), "gone at the next scrape");
    // The restarted agent still reports its containers' original start times.
    assert_eq!(query(lab, "changes(container_start_time_seconds{roost_job='web'}[10m])"), Some(vec![0.0; 2]));
    lab.sandbox(&["kill", "s2"]).run().assert_code(0);
    wait_for_series(lab, "roost_server_up{name='s2'} == 0 and on () up{instance='s2'} == 0");
    wait_for_series(lab, "roost_job_instances{name='web',state='waiting'} == 1 and on () roost_placements_waiting == 1");
}

#[test]
fn every_alert_rule_passes_its_test() {
    let tests = read_repo_file("dist/prometheus/alerts.test.yml");
    for alert in read_repo_file("dist/prometheus/alerts.yml").lines().filter_map(|line| line.trim().strip_prefix("- alert: ")) {
        assert!(tests.contains(&format!("alertname: {alert}\n")), "{alert} has no test");
    }
    host_command(&["promtool", "test", "rules", &format!("{REPOSITORY}/dist/prometheus/alerts.test.yml")]).run().assert_code(0);
}

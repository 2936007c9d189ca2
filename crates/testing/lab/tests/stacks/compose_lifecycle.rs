//! Stops and starts the services of a Compose project with real processes.

use lab::{Lab, command_line::words};
use std::fs;

/// The worker takes longer to stop than the database, on which it depends only through a task.
const FILE: &str = r#"name: shop
x-service: &service
  image: tiny
  volumes: ["log:/log"]
  command: [sh, -c, 'trap "rm /up; sleep $$DELAY; echo $$NAME >>/log/order; exit" TERM; touch /up; sleep 600 & wait']
  healthcheck: {test: "test -e /up"}
services:
  db: {<<: *service, environment: [NAME=db, DELAY=0]}
  migrate: {image: tiny, command: echo, depends_on: [db]}
  worker: {<<: *service, environment: [NAME=worker, DELAY=1], depends_on: {migrate: {condition: service_completed_successfully}}}
  sick: {<<: *service, profiles: [sick], healthcheck: {test: "echo no tables >&2; exit 1", interval: 200ms, retries: 1}}
volumes: {log: }
"#;

#[test]
fn services_stop_in_order_keep_their_files_and_show_failed_checks() {
    let lab = Lab::with_tiny(1);
    let file = lab.files().join("compose.yaml");
    fs::write(&file, FILE).unwrap();
    let compose = |line: &str| lab.roost(&[&["compose", "-f", file.to_str().unwrap()], &words(line)[..]].concat());
    for line in ["up -d", "exec -T db touch /kept", "stop", "start", "exec -T db ls /kept", "down", "up -d"] {
        compose(line).assert_code(0);
    }
    assert_eq!(compose("exec -T db cat /log/order").text(), "worker\ndb\nworker\ndb");
    let failed = compose("up --wait sick").assert_code(6);
    assert!(failed.stderr.contains("health check: no tables"), "{failed}");
}

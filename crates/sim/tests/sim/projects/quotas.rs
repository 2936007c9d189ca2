//! Tests quotas, default limits and port ranges.

use super::situations::{usage, with_shop};
use crate::commands::harness::{advance, block_on, fails, ok, words};
use api::{Bytes, Kind, spec::JobSpec};
use futures_util::{StreamExt as _, stream};
use http::Method;
use serde_json::{Value, json};
use std::time::Duration;

fn add(flags: &str) -> String {
    format!("--project shop job add tiny {flags} -- /bin/sleep 600")
}

#[test]
fn a_thousand_racing_requests_never_exceed_a_quota() {
    with_shop("--instances 20", |lab| {
        for job in 0..4 {
            ok(lab, &add(&format!("1 --name j{job}")));
        }
        lab.cluster.store.observe(Box::new(|store, _| {
            assert!(store.keys("job/").iter().map(|key| store.get::<JobSpec>(key).unwrap().count).sum::<u32>() <= 20);
        }));
        let client = &lab.cluster.root.in_project(Some(&"shop".parse().unwrap()));
        let requests = stream::iter(0..1_000).map(|number| async move {
            let path = format!("/v1/jobs/j{}/scale", number % 4);
            client.send::<_, Value>(Method::POST, &path, &json!({"count": 1, "relative": true})).await
        });
        let outcomes: Vec<_> = block_on(requests.buffer_unordered(1_000).collect());
        let refusals: Vec<_> = outcomes.into_iter().filter_map(Result::err).collect();
        assert_eq!(refusals.iter().find(|error| error.kind != Kind::Conflict || !error.message.contains("quota")), None);
        assert_eq!((refusals.len(), usage(lab).instances), (984, 20));
    });
}

#[test]
fn a_quota_needs_limits_and_lets_a_project_shrink() {
    with_shop("--memory 200M --storage 1G", |lab| {
        fails(lab, &add("3 --name web"), 4, "every instance needs a limit");
        ok(lab, "project set shop --default-memory 64M");
        fails(lab, &add("3 --name web -v data:/data"), 4, "volume data needs a size");
        ok(lab, &add("3 --name web"));
        assert_eq!(usage(lab).memory, Bytes(192 << 20));
        fails(lab, "--project shop create c1 tiny", 4, "quota of project shop for memory");
        ok(lab, "project set shop --memory 64M");
        ok(lab, "--project shop job scale web 2");
        fails(lab, "--project shop job scale web 3", 4, "quota");
        ok(lab, "project set shop --memory none");
        ok(lab, "--project shop job scale web 3");
    });
}

#[test]
fn cpu_limits_and_the_sizes_of_volumes_count() {
    with_shop("--cpu 1 --storage 1G", |lab| {
        fails(lab, &add("2 --name web"), 4, "every instance needs a limit");
        ok(lab, "project set shop --default-cpu 0.5");
        ok(lab, &add("2 --name web"));
        fails(lab, "--project shop job scale web 3", 4, "quota of project shop for CPU");
        fails(lab, "--project shop volume add data --server s1 --driver btrfs --size 2G", 4, "quota of project shop for storage");
    });
}

#[test]
fn global_jobs_managed_services_and_runs_count() {
    with_shop("--instances 1 --port-range 8000", |lab| {
        fails(lab, &add("--global --name each"), 4, "is 1, and this needs 2");
        ok(lab, &add("1 --name web"));
        fails(lab, "--project shop job run web", 4, "quota");
        let client = lab.cluster.root.in_project(Some(&"shop".parse().unwrap()));
        let front = json!({"server": "s1", "image": {"name": "tiny"}, "publish": [{"host": 8000, "container": 80}]});
        let error = block_on(client.send::<_, Value>(Method::PUT, "/v1/webservers/front", &front)).unwrap_err();
        assert!(error.message.contains("quota"), "{error}");
        lab.ok(&[&words("--project shop job add tiny 1 --name tick --schedule")[..], &["* * * * *", "--", "/bin/true"]].concat());
        advance(Duration::from_secs(90));
        assert!(lab.json(&words("--project shop job runs tick")).to_string().contains("quota of project shop"));
        assert_eq!(usage(lab).instances, 1);
    });
}

#[test]
fn only_a_project_publishes_the_ports_of_its_ranges() {
    with_shop("--port-range 8000-8009 --ports 1", |lab| {
        fails(lab, &add("1 --name web -p 9000:80"), 4, "outside the port ranges of this project (8000-8009)");
        fails(lab, "job add tiny 1 --name web -p 8005:80 -- /bin/sleep 600", 4, "reserved for another project");
        fails(lab, "project add blog --port-range 8009-8020", 4, "project shop has the ports");
        fails(lab, "project add blog --port-range 90-80", 2, "not a range of ports");
        ok(lab, &add("1 --name web -p 0.0.0.0::80"));
        fails(lab, "project set shop --remove-port-range 8000-8009", 4, "web in project shop publishes port 8000");
        fails(lab, &add("1 --name api -p 8001:80"), 4, "quota of project shop for ports");
    });
}

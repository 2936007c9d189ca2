//! Compares drills with real losses. Each test builds random clusters, predicts the loss of a server, and then cuts its power.

use api::{cluster::store_key, drill::DrillReport, path, plan::ContainerPlan};
use http::Method;
use serde_json::{Value, json};
use sim::{Cluster, IMAGE, random::Random};
use std::{collections::BTreeMap, sync::OnceLock, time::Duration};

/// The number of tests among which the clusters are divided.
const PARTS: u64 = 4;
/// The simulated time in which instances start and volumes get their copies.
const START_TIME: Duration = Duration::from_secs(6);
/// The simulated time in which the loss is noticed, leases expire and replacements start.
const RECOVERY_TIME: Duration = Duration::from_secs(15);

/// Fills a cluster with random objects. Requests that the manager refuses, for example for lack of room, are left out.
struct Builder<'a> {
    cluster: &'a Cluster,
    random: &'a Random,
    workloads: Vec<String>,
}

impl Builder<'_> {
    fn server(&self) -> String {
        format!("s{}", self.random.within(1..=self.cluster.servers.len() as u64))
    }

    fn earlier(&self, percent: u64) -> Option<&String> {
        self.random.pick(&self.workloads).filter(|_| self.random.chance(percent))
    }

    async fn fill(&mut self) {
        for server in self.cluster.servers.iter().filter(|_| self.random.chance(60)) {
            let labels = json!({ "labels": { "disk": "ssd" } });
            self.cluster.send(Method::PATCH, &format!("{}/{}", path::SERVERS, server.name), labels).await.unwrap();
        }
        for number in 0..self.random.within(4..=8) {
            let name = format!("w{number}");
            let volume = if self.random.chance(35) { Some(self.volume(number).await) } else { None };
            let (target, body) = match self.random.chance(30) {
                true => (path::CONTAINERS, self.container(&name, volume)),
                false => (path::JOBS, self.job(&name, volume)),
            };
            if self.cluster.send(Method::POST, target, body).await.is_ok() {
                self.workloads.push(name);
                self.cluster.advance(Duration::from_millis(200)).await;
            }
        }
    }

    /// Returns the name of a replicated volume, a volume with one copy, or one that each instance creates by mounting it.
    async fn volume(&self, number: u64) -> String {
        let settings = match self.random.within(0..=3) {
            0 => return format!("own{number}"),
            1 => json!({}),
            _ => json!({ "copies": 2, "lease": self.random.within(3..=5) * 1_000 }),
        };
        let name = format!("v{number}");
        let body = json!({ "name": name, "server": self.server(), "settings": settings });
        self.cluster.send(Method::POST, path::VOLUMES, body).await.unwrap();
        name
    }

    fn template(&self, volume: Option<String>) -> Value {
        let memory = self.random.chance(70).then(|| self.random.within(1..=7) << 32);
        let cpu = self.random.chance(30).then(|| self.random.within(1..=6) * 1_000);
        let mounts = Vec::from_iter(volume.map(|name| json!({ "source": name, "target": "/data" })));
        let limits = json!({ "memory": memory, "cpu": cpu });
        let main = json!({ "name": "main", "image": { "name": IMAGE }, "restart": "always", "limits": limits, "mounts": mounts });
        let after = Vec::from_iter(self.earlier(20).map(|name| json!({ "name": name, "is": "healthy" })));
        json!({ "containers": [main], "after": after })
    }

    fn container(&self, name: &str, volume: Option<String>) -> Value {
        let server = volume.is_none().then(|| self.server());
        let mut template = self.template(volume);
        if self.random.chance(50) {
            template["publish"] = json!([{ "host": 8000, "container": 80 }]);
        }
        json!({ "spec": { "name": name, "server": server, "template": template, "power": "on", "created": 0 } })
    }

    fn job(&self, name: &str, volume: Option<String>) -> Value {
        let count = if volume.as_ref().is_some_and(|name| name.starts_with('v')) { 1 } else { self.random.within(1..=4) };
        let mut placement = match self.random.within(0..=11) {
            0 => json!({ "per_server": self.random.within(1..=2) }),
            1 => json!({ "require": { "disk": "ssd" } }),
            2 => json!({ "servers": [self.server(), "s1"] }),
            3 => json!({ "avoid": Vec::from_iter(self.earlier(100)) }),
            4 => json!({ "group": "together" }),
            5 => json!({ "global": true }),
            _ => json!({}),
        };
        placement["strategy"] = json!(self.random.pick(["resource", "resource", "spread", "binpack"]));
        let (task, mut template) =
            (self.random.chance(10).then(|| json!({ "retries": self.random.within(0..=1) })), self.template(volume));
        if task.is_some() {
            template["containers"][0]["restart"] = json!("no");
        }
        json!({ "base": IMAGE, "name": name, "count": count, "template": template, "placement": placement, "task": task })
    }
}

/// Returns the server of each instance whose program runs. The runtimes say what runs, and the store only gives it a name.
fn running(cluster: &Cluster) -> BTreeMap<String, String> {
    let mut names = BTreeMap::new();
    for key in cluster.store.keys(store_key::JOB_PLANS) {
        let job = &key[store_key::JOB_PLANS.len()..];
        let plan = cluster.store.job_plan(job).unwrap();
        names.extend(plan.placements.iter().map(|one| (one.id, format!("{job}/{}", one.slot))));
    }
    for key in cluster.store.keys(store_key::CONTAINER_PLANS) {
        let placement = cluster.store.get::<ContainerPlan>(&key).unwrap().placement;
        names.extend(placement.map(|one| (one.id, key[store_key::CONTAINER_PLANS.len()..].to_owned())));
    }
    let mut all = BTreeMap::new();
    for server in &cluster.servers {
        let pods = server.fakes.runtime.pods().into_iter().filter(|(_, (_, status))| status.pid.is_some());
        all.extend(pods.map(|(id, _)| (names[&id].clone(), server.name.to_string())));
    }
    all
}

/// Checks the drill of one random cluster against the real loss, and returns it.
fn check(seed: u64) -> DrillReport {
    let (servers, predicted) = (2 + (seed / PARTS % 3) as u8, OnceLock::new());
    sim::test(servers, async |cluster| {
        let random = Random::new(seed);
        Builder { cluster, random: &random, workloads: Vec::new() }.fill().await;
        cluster.advance(START_TIME).await;
        // The manager's server is chosen rarely, because nothing returns without it.
        let victim = cluster.server(if random.chance(15) { 1 } else { random.within(2..=servers.into()) as usize });
        let before = running(cluster);
        let report: DrillReport = cluster.root.get(&format!("{}/{}", api::drill::PATH, victim.name)).await.unwrap();
        victim.power_off();
        cluster.advance(RECOVERY_TIME).await;

        let mut expected = before.clone();
        report.lost.iter().for_each(|one| assert!(expected.remove(&one.name).is_some(), "seed {seed}: {one:?} did not run"));
        expected.extend(report.returning.iter().map(|one| (one.name.clone(), one.to.to_string())));
        let mut after = running(cluster);
        // An instance that was waiting may get its turn, which the drill does not report.
        after.retain(|name, _| before.contains_key(name));
        assert_eq!(after, expected, "seed {seed}, before: {before:?}\n{report:#?}");
        predicted.get_or_init(|| report);
    });
    predicted.into_inner().unwrap()
}

fn check_part(part: u64) {
    let clusters = if lab::is_long() { 200 } else { 32 };
    let reports: Vec<DrillReport> = (0..clusters).filter(|seed| seed % PARTS == part).map(check).collect();
    let mut outcomes: BTreeMap<String, usize> = BTreeMap::new();
    for report in &reports {
        *outcomes.entry("Returning".to_owned()).or_default() += report.returning.len();
        report.lost.iter().for_each(|one| *outcomes.entry(format!("{:?}", one.cause)).or_default() += 1);
    }
    base::stdio::note(&format!("{} clusters: {outcomes:?}", reports.len()));
    assert!(outcomes["Returning"] > 0 && outcomes.len() > 3, "the clusters are too alike: {outcomes:?}");
}

#[test]
fn drills_predict_real_losses_1() {
    check_part(0);
}

#[test]
fn drills_predict_real_losses_2() {
    check_part(1);
}

#[test]
fn drills_predict_real_losses_3() {
    check_part(2);
}

#[test]
fn drills_predict_real_losses_4() {
    check_part(3);
}

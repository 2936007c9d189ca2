//! Sends the workload's requests concurrently, through the sockets of all servers.

use super::{
    expectations::{Expectations, Outcome},
    requests::{Chooser, Focus, Request},
};
use crate::{
    cluster::{BROKEN_VARIABLE, Cluster},
    os,
    random::Random,
};
use api::{Kind, cluster::store_key, spec::JobSpec};
use futures_util::future::join_all;
use http::Method;
use serde_json::{Value, json};
use std::{cell::RefCell, rc::Rc, time::Duration};
use wire::client::Client;

/// How long a client waits for an answer.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(8);
/// The percentage of requests that are sent together with the previous one.
const SIMULTANEOUS_PERCENT: u64 = 30;
/// The percentage of requests that are sent twice, as by a client that retries.
const REPEATED_PERCENT: u64 = 10;

/// Sends `count` requests within about `period`, and waits for their answers. The acknowledged changes are checked for as long as
/// the cluster exists.
pub async fn run(cluster: &Cluster, random: &Random, count: u64, period: Duration) {
    let known = Rc::new(RefCell::new(Expectations::default()));
    let observed = Rc::clone(&known);
    cluster.store.observe(Box::new(move |store, keys| keys.iter().for_each(|key| observed.borrow().check(store, key))));
    let clients = cluster.servers.iter().map(|server| Client::unix(server.layout.socket()).with_timeout(REQUEST_TIMEOUT));
    let focus = random.pick([Focus::Volumes, Focus::Jobs, Focus::Everything]).unwrap_or(Focus::Everything);
    let workload = Workload { cluster, random, focus, known: &known, clients: clients.collect() };
    let mut delay = Duration::ZERO;
    let delays = (0..count).map(|_| {
        if !random.chance(SIMULTANEOUS_PERCENT) {
            delay += random.millis(0..=period.as_millis() as u64 * 200 / (count * (100 - SIMULTANEOUS_PERCENT)));
        }
        delay
    });
    join_all(delays.zip(1..).map(|(delay, serial)| workload.send_after(delay, serial))).await;
}

/// Upgrades the jobs that are left with a broken version, as their owner would. Such a version takes effect without a rollback if
/// the job has no instances at that moment.
pub async fn repair_broken_jobs(cluster: &Cluster) -> api::Result<()> {
    for key in cluster.store.keys(store_key::JOBS) {
        let Some(job) = cluster.store.get::<JobSpec>(&key) else { continue };
        if job.template.containers.iter().any(|container| container.env.get(BROKEN_VARIABLE).is_some_and(|value| value == "1")) {
            os::note(format_args!("job {} is repaired", job.name));
            let body = json!({ "env": { BROKEN_VARIABLE: "0" }, "interval": 0, "monitor": 1_000 });
            cluster.send(Method::POST, &format!("{}/{}/upgrade", api::path::JOBS, job.name), body).await?;
        }
    }
    Ok(())
}

struct Workload<'a> {
    cluster: &'a Cluster,
    random: &'a Random,
    focus: Focus,
    known: &'a RefCell<Expectations>,
    clients: Vec<Client>,
}

impl Workload<'_> {
    async fn send_after(&self, delay: Duration, serial: u64) {
        tokio::time::sleep(delay).await;
        let Some(request) = self.choose(serial).filter(|_| !os::has_failed()) else { return };
        for _ in 0..1 + u8::from(self.random.chance(REPEATED_PERCENT)) {
            if request.effect.as_ref().is_some_and(|effect| !self.known.borrow_mut().begin(effect)) {
                return;
            }
            let outcome = self.send(&request, serial).await;
            if let Some(effect) = &request.effect {
                self.known.borrow_mut().end(&effect.key, outcome);
                self.known.borrow().check(&self.cluster.store, &effect.key);
            }
        }
    }

    fn choose(&self, serial: u64) -> Option<Request> {
        const ATTEMPTS: usize = 4;
        let chooser =
            Chooser { random: self.random, known: &self.known.borrow(), focus: self.focus, servers: self.clients.len(), serial };
        (0..ATTEMPTS).find_map(|_| chooser.choose())
    }

    async fn send(&self, Request { method, path, body, .. }: &Request, serial: u64) -> Outcome {
        let via = if self.random.chance(70) { 0 } else { self.random.within(0..=self.clients.len() as u64 - 1) as usize };
        os::note(format_args!("request {serial} on s{}: {method} {path} {body}", via + 1));
        let error = match self.clients[via].send::<_, Value>(method.clone(), path, body).await {
            Ok(answer) => {
                os::note(format_args!("request {serial} is acknowledged"));
                // A failed creation can leave a plain volume without a record, and a second attempt then finds that it exists.
                let may_lack_record = path == api::path::VOLUMES && answer["unchanged"] == true;
                return if may_lack_record { Outcome::Unknown } else { Outcome::Acknowledged };
            }
            Err(error) => error,
        };
        os::note(format_args!("request {serial} fails: {:?}: {} {:?}", error.kind, error.message, error.details));
        match error.kind {
            Kind::Usage | Kind::NotFound | Kind::Conflict | Kind::NotPlaced => Outcome::Refused,
            _ => Outcome::Unknown,
        }
    }
}

//! Counts what one small change costs the manager in a small and in a large cluster.

#![allow(clippy::unwrap_used, reason = "a test")]

mod manager;

use admit::Actor;
use manager::{Cost, Manager, parse, template};
use serde_json::json;

/// Returns the costs of running a container, removing it, adding an instance to the small job, and adding one to the large job.
async fn costs(instances: u32) -> [Cost; 4] {
    let manager = Manager::start(instances).await;
    let (containers, jobs, actor) = (&manager.services.containers, &manager.services.jobs, &Actor::ROOT);
    let request = parse(json!({"spec": {"name": "c1", "template": template(), "power": "on", "created": 0}}));
    let grow =
        async |job: &str| jobs.scale(actor, &parse(json!(job)), &parse(json!({"count": 1, "relative": true}))).await.unwrap();
    let remove = |txn: &mut cluster::Transaction| service::containers::stage_remove(txn, &"c1".parse().unwrap(), true);
    let costs = [
        manager.cost_of(async { containers.create(actor, &request).await.unwrap() }, instances + 1).await,
        manager.cost_of(async { manager.services.cluster.transact(actor, false, remove).await.unwrap() }, instances).await,
        manager.cost_of(grow("small"), instances + 1).await,
        manager.cost_of(grow("large"), instances + 2).await,
    ];
    manager.services.scope.stop();
    println!("{instances} instances: {costs:#?}");
    costs
}

/// Runs a cluster on a runtime of its own, so that none of its tasks counts towards the next one.
fn measure(instances: u32) -> [Cost; 4] {
    tokio::runtime::Builder::new_current_thread().enable_time().start_paused(true).build().unwrap().block_on(costs(instances))
}

#[test]
fn a_small_change_costs_at_most_twice_as_much_beside_100_000_instances_as_beside_1_000() {
    let ([few @ .., few_in_job], [many @ .., many_in_job]) = (measure(1_000), measure(100_000));
    for (few, many) in few.iter().zip(many) {
        for (small, large) in [(few.stored, many.stored), (few.sent, many.sent), (few.visited, many.visited)] {
            assert!((1..=2 * small).contains(&large), "{few:?} beside 1,000 instances, and {many:?} beside 100,000");
        }
    }
    // A job is planned as a whole, so a change to it visits all its instances. It stores and sends only what differs.
    assert!((1..=64 << 10).contains(&many_in_job.stored), "{many_in_job:?}");
    assert!((1..=2 * few_in_job.sent).contains(&many_in_job.sent), "{few_in_job:?}, and {many_in_job:?}");
}

//! Counts what a change costs the manager in a small and in a large cluster. Small changes are here, and [`whole_job`] has the
//! large ones.

#![allow(clippy::unwrap_used, reason = "a test")]

mod gradual_agents;
mod manager;
mod propagation;
mod whole_job;

use admit::Actor;
use manager::{Cost, Manager, parse, template};
use serde_json::json;

/// Makes small changes in a cluster of this size, and returns the name and the cost of each.
async fn costs(instances: u32) -> Vec<(&'static str, Cost)> {
    let manager = Manager::start(instances).await;
    let (containers, jobs, actor) = (&manager.services.containers, &manager.services.jobs, &Actor::ROOT);
    let cluster = &manager.services.cluster;
    let request = parse(json!({"spec": {"name": "c1", "template": template(), "power": "on", "created": 0}}));
    let grow = async |job: &str| {
        jobs.scale(actor, &parse(json!(job)), &parse(json!({"count": 1, "relative": true}))).await.unwrap();
        service::state::view::brief_job(&cluster.state(), &parse(json!(job))).unwrap()
    };
    let report = async || manager.ready_below.send_modify(|id| *id += 1);
    let remove = |txn: &mut cluster::Transaction| service::workloads::containers::stage_remove(txn, &"c1".parse().unwrap(), true);
    let mut costs = vec![("a report while the large job starts", manager.cost_of(report(), instances).await)];
    manager.cost_of(async { manager.ready_below.send_replace(u64::MAX) }, instances).await;
    costs.extend([
        ("run", manager.cost_of(async { containers.create(actor, &request).await.unwrap() }, instances + 1).await),
        ("rm", manager.cost_of(async { cluster.transact(actor, false, remove).await.unwrap() }, instances).await),
        ("scale the small job", manager.cost_of(grow("small"), instances + 1).await),
        ("scale the large job", manager.cost_of(grow("large"), instances + 2).await),
    ]);
    let (first, upgrade) = (cluster.state().next_instance, parse(json!({"env": {"A": "1"}, "parallel": 1, "monitor": 0})));
    manager.ready_below.send_replace(first);
    manager.cost_of(async { jobs.upgrade(actor, &parse(json!("large")), upgrade).await.unwrap() }, instances + 3).await;
    costs.push(("a report while the large job upgrades", manager.cost_of(report(), instances + 3).await));
    assert_eq!(cluster.state().next_instance, first + 2, "the report has ended one batch and begun the next");
    manager.services.scope.stop();
    costs.iter().for_each(|(change, cost)| println!("{instances} instances, {change}: {cost:?}"));
    costs
}

/// Runs a cluster on a runtime of its own, so that none of its tasks counts towards the next one.
fn on_own_runtime<T>(work: impl Future<Output = T>) -> T {
    tokio::runtime::Builder::new_current_thread().enable_time().start_paused(true).build().unwrap().block_on(work)
}

#[test]
fn a_small_change_costs_at_most_twice_as_much_beside_100_000_instances_as_beside_1_000() {
    for ((change, few), (_, many)) in on_own_runtime(costs(1_000)).into_iter().zip(on_own_runtime(costs(100_000))) {
        assert!(many.sent > 0 && many.visited > 0 && (many.stored > 0 || change.ends_with("starts")), "{change}: {many:?}");
        for (small, large) in [(few.stored, many.stored), (few.sent, many.sent), (few.visited, many.visited)] {
            assert!(large <= 2 * small, "{change}: {few:?} beside 1,000 instances, and {many:?} beside 100,000");
        }
    }
}

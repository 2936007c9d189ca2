//! Runs the shop on servers that are slow and often stand still. Nothing may be replaced until one really loses power.

use super::{
    super::seconds,
    shop::{Shop, run},
    verdict::{Period, Record, acknowledged},
};
use crate::managers::fixture::{Cluster, MANAGERS};
use base::env::{instant, now_millis};
use lab::{
    Lab, Rng, eventually,
    faults::{freeze, sandbox, slow_down},
};
use std::{
    collections::BTreeSet,
    sync::atomic::{AtomicBool, Ordering},
    thread::sleep,
    time::Duration,
};

const OVERLOAD_SECONDS: u64 = 20 * 60;
const REPAIR_MILLIS: u64 = 45_000;

/// Stops all processes of a random server for up to 3 s, every few seconds, until `is_over` is set.
fn stall_at_random(lab: &Lab, servers: &[&str], rng: &mut Rng, is_over: impl Fn() -> bool) {
    while !is_over() {
        let stalled = freeze(lab, &[*rng.choose(servers)], "");
        sleep(Duration::from_millis(rng.next_below(3_001)));
        drop(stalled);
        sleep(Duration::from_millis(1_000 + rng.next_below(5_000)));
    }
}

/// Returns each running instance with the time of its start.
fn instances(lab: &Lab) -> BTreeSet<String> {
    let all = lab.json(&["ls"]);
    let running = all.as_array().unwrap().iter().filter(|one| one["pid"].is_number());
    running.map(|one| format!("{} {} on {} since {}", one["name"], one["id"], one["server"], one["started"])).collect()
}

/// Cuts the power of the primary's server while the others keep stalling, and returns when an order is stored again.
fn cut_power_of_primary(shop: &Shop<'_>, primary: &str, rng: &mut Rng) -> u64 {
    let others = Vec::from_iter(MANAGERS.into_iter().filter(|server| *server != primary));
    let (_off, cut, is_over) = (sandbox(shop.lab, primary, ["kill", "start"]), now_millis(), AtomicBool::new(false));
    let repaired = || acknowledged(&shop.orders.visits()).find(|visit| visit.began > cut).map(|visit| visit.ended - cut);
    std::thread::scope(|scope| {
        scope.spawn(|| stall_at_random(shop.lab, &others, rng, || is_over.load(Ordering::Relaxed)));
        while repaired().is_none() && now_millis() < cut + 4 * REPAIR_MILLIS {
            sleep(Duration::from_millis(200));
        }
        is_over.store(true, Ordering::Relaxed);
    });
    repaired().unwrap_or(u64::MAX)
}

#[test]
#[ignore = "long: runs for over 20 minutes"]
fn an_overloaded_shop_keeps_its_instances_and_survives_a_power_cut() {
    let (cluster, mut rng) = (&Cluster::up(3), Rng(lab::seed()));
    let (lab, mut shop) = (&cluster.lab, Shop::open(cluster));
    shop.wait_until_recovered();
    let (before, primary) = (instances(lab), shop.server_of("shop-db"));

    let (slow, began) = (MANAGERS.map(|server| slow_down(lab, server, 20)), instant());
    stall_at_random(lab, &MANAGERS, &mut rng, || began.elapsed().as_secs() >= seconds().min(OVERLOAD_SECONDS));
    let (after, why, events) = (instances(lab), run(lab, &format!("why {primary}")).stdout, run(lab, "events").stdout);
    assert!(after.is_superset(&before), "{before:#?}\n{after:#?}\n{events}");
    assert!(why.contains("overloaded"), "{why}");

    eventually(Duration::from_secs(60), "the replica is synchronous", || run(lab, "db switch shop-db --dry-run").code == 2);
    let cut = now_millis();
    let repair = cut_power_of_primary(&shop, &primary, &mut rng);
    drop(slow);
    shop.wait_until_recovered();
    shop.orders.stop();
    shop.uploads.stop();

    // The copy of the uploads is asynchronous, so the power cut may lose the latest ones.
    let periods = vec![Period { event: "power", began: cut, ended: now_millis(), has_failed_over: shop.volume().failed_over }];
    let record = Record { orders: shop.orders.visits(), uploads: shop.uploads.visits(), periods, alerts: Vec::new() };
    eprintln!("overload: the power cut was repaired after {repair} ms; {}", record.figures(0));
    assert_eq!(record.losses(&shop.stored()), [""; 0]);
    assert!(repair <= REPAIR_MILLIS, "the repair took {repair} ms\n{}", run(lab, "events"));
}

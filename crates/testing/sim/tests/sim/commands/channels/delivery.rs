//! Tests which messages a receiver gets, and when.

use super::{
    MINUTE, Receiver,
    bed::{Bed, SHOP, with_bed},
};
use api::{Timestamp, project::ProjectScope, resource::Kind};
use cluster::clock;
use serde_json::{Value, json};
use std::{cell::Cell, rc::Rc};
use tokio::{sync::watch, time::sleep};

const HOUR: u64 = 3_600;
const UNAVAILABLE: Option<&str> = Some("503 Service Unavailable\r\n\r\n");

fn webhook(receiver: &Receiver, filter: &str) -> Value {
    json!({"url": receiver.url, "secret": {"value": "A".repeat(32)}, "events": [filter]})
}

/// Adds the webhook `ops`. Returns its receiver, and the refusal with which that answers.
async fn add_webhook(bed: &Bed) -> (Receiver, Rc<Cell<Option<&'static str>>>) {
    let refusal = Rc::new(Cell::new(None));
    let current = Rc::clone(&refusal);
    let receiver = Receiver::refusing(move |_| current.get());
    bed.put("ops", webhook(&receiver, "alert")).await;
    (receiver, refusal)
}

/// Returns the type and the object of each message, as in `firing web, resolved web`.
fn told(receiver: &Receiver) -> String {
    let one = |body: &Value| format!("{} {}", body["type"], body["data"]["name"]).replace('"', "").replace("alert.", "");
    receiver.messages().iter().map(one).collect::<Vec<_>>().join(", ")
}

#[test]
fn an_alert_fires_reminds_and_resolves_once_across_leaders_and_nothing_else_is_written() {
    with_bed(async |bed| {
        let (ops, _) = add_webhook(bed).await;
        bed.run(30).await;
        let commits = bed.cluster.commits();
        bed.fire("web");
        bed.run(4 * HOUR - 60).await;
        assert_eq!((told(&ops).as_str(), bed.cluster.commits()), ("firing web", commits + 1));
        bed.restart();
        bed.run(120).await;
        bed.resolve_all();
        for seconds in [30, 2 * HOUR] {
            bed.restart();
            bed.run(seconds).await;
        }
        bed.fire("web");
        bed.run(60).await;
        assert_eq!(told(&ops), "firing web, reminder web, resolved web, firing web");
        let ledger = bed.cluster.get("webhook/alerts/webhook/ops").await.unwrap().unwrap();
        assert_eq!(serde_json::from_slice::<Value>(&ledger.value).unwrap()["told"].as_object().unwrap().len(), 1);
    });
}

#[test]
fn a_silenced_alert_fires_only_after_its_silence_and_resolves_only_where_it_fired() {
    with_bed(async |bed| {
        let ((ops, _), until) = (add_webhook(bed).await, Some(Timestamp(u64::MAX)));
        bed.fire("early");
        bed.fire("long").silenced_until = until;
        bed.fire("short").silenced_until = until;
        bed.run(30).await;
        bed.alerts[0].silenced_until = until;
        bed.run(5 * HOUR).await;
        assert_eq!(told(&ops), "firing early");
        bed.alerts[1].silenced_until = None;
        bed.run(30).await;
        bed.resolve_all();
        bed.run(30).await;
        assert_eq!(told(&ops), "firing early, firing long, resolved early, resolved long");
    });
}

#[test]
fn a_new_receiver_gets_no_past_and_an_unreachable_one_misses_nothing() {
    with_bed(async |bed| {
        let widened = Receiver::start();
        bed.put("widened", webhook(&widened, "alert=other")).await;
        bed.fire("past");
        bed.resolve_all();
        bed.fire("web");
        bed.run(30).await;
        bed.put("widened", webhook(&widened, "alert")).await;
        let (ops, refusal) = add_webhook(bed).await;
        bed.run(30).await;
        refusal.set(UNAVAILABLE);
        bed.fire("brief");
        bed.run(30).await;
        bed.resolve_all();
        bed.run(2 * HOUR).await;
        bed.restart();
        refusal.set(None);
        bed.run(30).await;
        assert_eq!([told(&ops), told(&widened)], ["firing web, firing brief, resolved web, resolved brief"; 2]);
    });
}

#[test]
fn a_rejected_alert_and_a_disabled_receiver_wait_for_a_change() {
    for (answer, expected) in [("400 Bad Request\r\n\r\n", (3, 1, false)), ("410 Gone\r\n\r\n", (1, 0, true))] {
        with_bed(async |bed| {
            let (ops, refusal) = add_webhook(bed).await;
            refusal.set(Some(answer));
            bed.fire("web");
            bed.run(60).await;
            let seen = bed.webhooks.status(Kind::Webhook, ProjectScope::All).remove(0).deliveries;
            assert_eq!((seen.failed, seen.dropped, seen.disabled), expected);
            refusal.set(None);
            bed.restart();
            bed.run(60).await;
            assert_eq!(told(&ops), "");
            bed.put("ops", webhook(&ops, "alert")).await;
            bed.run(30).await;
            assert_eq!(told(&ops), "firing web");
        });
    }
}

#[test]
fn a_channel_sees_only_its_project_and_output_only_on_request() {
    with_bed(async |bed| {
        let [own, shop, all] = [(); 3].map(|()| Receiver::start());
        bed.put("own", json!({"type": "ntfy", "url": own.url})).await;
        bed.put(&format!("{SHOP}own"), json!({"type": "ntfy", "url": shop.url, "logs": true})).await;
        bed.put("all", json!({"type": "ntfy", "url": all.url, "all_projects": true})).await;
        bed.fire("web").consequences = vec![format!("job {SHOP}cart is down")];
        bed.fire(&format!("{SHOP}cart"));
        bed.run(30).await;
        let words = ["job web", "cart", "/shop] FIRING: job cart keeps", "job shop/cart is down", "no such table", SHOP];
        let found = |receiver: &Receiver| words.map(|word| receiver.requests().iter().any(|one| one.body.contains(word)));
        assert_eq!(found(&own), [true, false, false, false, false, false]);
        assert_eq!(found(&shop), [false, true, true, false, true, false]);
        assert_eq!(found(&all), [true, true, true, true, false, false]);
    });
}

#[test]
fn a_heartbeat_is_called_only_while_alerts_are_evaluated() {
    with_bed(async |bed| {
        let monitor = Receiver::start();
        bed.put("alive", json!({"type": "heartbeat", "url": monitor.url})).await;
        bed.fire("web");
        sleep(10 * MINUTE).await;
        assert!(monitor.requests().is_empty());
        bed.run(300).await;
        sleep(10 * MINUTE).await;
        assert_eq!(monitor.requests().iter().map(|one| &one.line[..3]).collect::<Vec<_>>(), ["GET"; 5]);
    });
}

#[test]
fn a_manager_without_a_store_retries_reminds_and_ends_after_the_resolution() {
    with_bed(async |bed| {
        let (ops, refusal) = add_webhook(bed).await;
        bed.run(30).await;
        let (alert, published) = watch::channel(bed.fire("web").clone());
        let (state, commits) = (bed.cluster.state(), bed.cluster.commits());
        let outage = async {
            sleep(250 * MINUTE).await;
            refusal.set(UNAVAILABLE);
            alert.send_modify(|alert| alert.resolved = Some(clock::now()));
            drop(alert);
            sleep(MINUTE).await;
            refusal.set(None);
        };
        tokio::join!(service::monitoring::webhooks::send_without_store(&state, bed.cluster.keys(), published), outage);
        assert_eq!((told(&ops).as_str(), bed.cluster.commits()), ("firing web, reminder web, resolved web", commits));
    });
}

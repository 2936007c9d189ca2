//! Many clients that write at the same time, and therefore share commits.

use super::fixtures::*;
use api::{
    Result,
    cluster::audit::{AuditEntry, AuditResult, PATH},
};
use futures_util::future::{join, join_all};
use http::Method;
use serde_json::{Value, json};
use sim::{Cluster, IMAGE, KillPoint};

async fn create_job(cluster: &Cluster, name: String) -> Result<Value> {
    let template = json!({ "containers": [{ "name": "main", "image": { "name": IMAGE } }] });
    cluster.send(Method::POST, "/v1/jobs", json!({ "base": IMAGE, "name": name, "count": 1, "template": template })).await
}

#[test]
fn concurrent_requests_fill_a_quota_exactly_and_get_no_conflicts() {
    sim::test(1, async |cluster| {
        cluster.send(Method::PUT, "/v1/projects/default", json!({"settings": {"quota": {"instances": 10}}})).await.unwrap();
        let results = join_all((0..24).map(|number| create_job(cluster, format!("j{number}")))).await;
        let errors = Vec::from_iter(results.into_iter().filter_map(Result::err));
        assert!(errors.len() == 14 && errors.iter().all(|error| error.message.contains("quota")), "{errors:?}");
        assert_eq!(cluster.store.keys("job/").len(), 10);
    });
}

#[test]
fn a_job_that_changes_in_every_commit_is_still_planned() {
    sim::test(1, async |cluster| {
        create_job(cluster, "web".to_owned()).await.unwrap();
        let add = || cluster.send(Method::POST, "/v1/jobs/web/scale", json!({"count": 1, "relative": true}));
        let halfway = async {
            loop {
                let job = cluster.get("/v1/jobs/web").await.unwrap();
                if job["count"].as_u64().unwrap() >= 30 {
                    break job["instances"].as_array().unwrap().iter().filter(|one| one["server"] == "s1").count();
                }
                cluster.advance(SECOND / 500).await;
            }
        };
        let client = async |_| {
            for _ in 0..15 {
                add().await.unwrap();
            }
        };
        let (_, placed) = join(join_all((0..4).map(client)), halfway).await;
        assert!(placed >= 15, "{placed}");
        assert_eq!(cluster.get("/v1/jobs/web").await.unwrap()["count"], 61);
    });
}

#[test]
fn shared_commits_and_their_audit_entries_survive_the_leader() {
    for point in [KillPoint::Before, KillPoint::After] {
        sim::test_with_managers(3, 3, async |cluster| {
            let (leader, before) = (cluster.leader(), cluster.store.commits());
            let put = async |number: usize| write(cluster, leader, &format!("c{number}"), "text").await.is_ok();
            let mut acknowledged = join_all((0..32).map(&put)).await;
            assert!(!acknowledged.contains(&false) && cluster.store.commits() < before + 16);
            cluster.advance(SECOND).await;
            cluster.store.kill_manager_at(1, point);
            acknowledged.extend(join_all((32..64).map(&put)).await);
            cluster.server(leader).power_off();
            let client = cluster.client(wait_for_takeover(cluster, leader).await);
            let mut entries: Vec<AuditEntry> = client.get(&format!("{PATH}?tail=500")).await.unwrap();
            entries.retain(|entry| entry.record.result == AuditResult::Committed);
            let stored = cluster.store.keys("noun/config/");
            for (number, is_acknowledged) in acknowledged.into_iter().enumerate() {
                let is_stored = stored.contains(&format!("noun/config/c{number}"));
                let recorded = entries.iter().filter(|entry| entry.record.path == format!("/v1/configs/c{number}")).count();
                assert!((is_stored || !is_acknowledged) && recorded == usize::from(is_stored), "c{number}: {recorded}");
            }
        });
    }
}

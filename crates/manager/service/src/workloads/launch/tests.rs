//! Tests of launches on the sample cluster. No agent runs, so the tests store the image that a pull would bring.

use crate::Services;
use admit::Actor;
use api::{
    Reason,
    image::ImageRecord,
    operation::OperationState,
    view::{LaunchRequest, LaunchResult, PullPolicy},
};
use base::supervise::Scope;
use operation::Runner;
use serde_json::json;

const PASSWORD: &str = "correct horse";

fn job(image: &str, dry_run: bool) -> LaunchRequest {
    let template = json!({"containers": [{"name": "main", "image": {"name": image}, "restart": "always"}]});
    let job = json!({"base": image, "name": "api", "count": 0, "template": template, "dry_run": dry_run});
    api::json::from_value(json!({"workload": {"job": job}, "login": {"user": "me", "password": PASSWORD}})).unwrap()
}

async fn store_image(services: &Services, name: &str) {
    let image = ImageRecord { name: name.to_owned(), ..services.cluster.state().images["web:latest"].as_ref().clone() };
    services.cluster.transact(&Actor::ROOT, false, |txn| txn.put(&image)).await.unwrap();
}

fn runner(services: &Services) -> Runner {
    Runner::new(&services.operations).with(services.launch())
}

#[tokio::test(start_paused = true)]
async fn a_launch_whose_image_exists_starts_no_operation() {
    let services = Services::sample().await;
    let response = services.launch().launch(&Actor::ROOT, job("web:latest", false)).await.unwrap();
    assert!(response.fetching.is_empty() && services.operations.list().is_empty());
    assert!(services.cluster.state().jobs.contains_key("api"));
}

#[tokio::test(start_paused = true)]
async fn a_dry_run_and_the_policy_never_fetch_nothing() {
    let services = Services::sample().await;
    for (image, line) in [("new:1", "pull image new:1"), ("debian/bookworm", "build image debian/bookworm from packages")] {
        let changed = services.launch().launch(&Actor::ROOT, job(image, true)).await.unwrap().changed;
        assert_eq!(changed.summary, [line, "create a job of 0 instances"]);
        assert!(!changed.unchanged);
    }
    let never = LaunchRequest { pull: PullPolicy::Never, ..job("new:1", false) };
    assert_eq!(services.launch().launch(&Actor::ROOT, never).await.unwrap_err().reason, Some(Reason::NoImage));
    assert!(services.operations.list().is_empty());
}

#[tokio::test(start_paused = true)]
async fn the_job_is_created_once_its_image_has_arrived_and_the_login_is_never_stored_in_clear() {
    let services = Services::sample().await;
    let response = services.launch().launch(&Actor::ROOT, job("new:1", false)).await.unwrap();
    let id = response.changed.operation.unwrap();
    assert_eq!(response.fetching, ["new:1"]);
    let stored = services.cluster.cached().operations[&id].clone();
    assert!(stored.secret.is_some() && !serde_json::to_string(&stored).unwrap().contains(PASSWORD));
    assert!(!services.cluster.state().jobs.contains_key("api"));

    store_image(&services, "new:1").await;
    runner(&services).start(&Scope::new());
    let result = services.operations.outcome(&id).await.unwrap();
    assert_eq!(result.summary, ["make job api of 0 instances"]);
    let value: LaunchResult = api::json::from_value(result.value.unwrap()).unwrap();
    assert_eq!((value.applied, value.images[0].name.as_str()), (true, "new:1"));
    assert!(services.cluster.state().jobs.contains_key("api"));
}

#[tokio::test(start_paused = true)]
async fn a_cancelled_launch_creates_nothing() {
    let services = Services::sample().await;
    let id = services.launch().launch(&Actor::ROOT, job("new:1", false)).await.unwrap().changed.operation.unwrap();
    store_image(&services, "new:1").await;
    let runner = runner(&services);
    runner.cancel(&Actor::ROOT, &id, false).await.unwrap();
    runner.start(&Scope::new());
    assert_eq!(services.operations.wait(&id).await.unwrap().state, OperationState::Cancelled);
    assert!(!services.cluster.state().jobs.contains_key("api"));
}

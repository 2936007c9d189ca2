//! Tests prunes on the sample cluster, in which `c2` is the only stopped container.

use super::*;
use crate::Services;
use api::{
    image::TRANSFERS_IN_PROGRESS,
    operation::{OperationState, StepState},
    spec::ContainerSpec,
    volume::Volume,
};
use base::supervise::Scope;
use operation::Runner;

const ROOT: &Actor = &Actor::ROOT;

fn containers(force: bool) -> PruneRequest {
    PruneRequest { containers: true, force, ..PruneRequest::default() }
}

async fn start(prune: &Prune, request: &PruneRequest) -> String {
    prune.start(ROOT, request, false).await.unwrap().change.operation.unwrap()
}

/// Starts running the stored operations, as a new manager would.
fn run(prune: &Prune, scope: &Scope) -> Runner {
    let runner = Runner::new(&prune.operations).with(prune.clone());
    runner.start(scope);
    runner
}

async fn report(prune: &Prune, id: &str) -> PruneReport {
    let scope = Scope::new();
    run(prune, &scope);
    PruneReport::of_result(prune.operations.outcome(id).await.unwrap()).unwrap()
}

fn has_c2(prune: &Prune) -> bool {
    prune.cluster.state().containers.contains_key("c2")
}

#[tokio::test(start_paused = true)]
async fn data_is_removed_only_with_force() {
    let prune = Services::sample().await.prune();
    let error = prune.start(ROOT, &containers(false), false).await.unwrap_err();
    assert_eq!(error.message, "this removes c2 with their files");
    let expected = prune.start(ROOT, &containers(false), true).await.unwrap().expected.unwrap();
    assert_eq!(expected.containers[0].summary[0], "remove container c2");
    assert!(has_c2(&prune) && prune.operations.list().is_empty());

    let id = start(&prune, &containers(true)).await;
    assert_eq!(report(&prune, &id).await, expected);
    assert!(!has_c2(&prune) && prune.cluster.state().containers.contains_key("c1"));
}

#[tokio::test(start_paused = true)]
async fn no_operation_is_started_if_the_labels_select_nothing() {
    let prune = Services::sample().await.prune();
    let labelled = |label: &str| PruneRequest { labels: vec![label.to_owned()], ..containers(true) };
    let change = prune.start(ROOT, &labelled("team=b"), false).await.unwrap().change;
    assert!(change.unchanged && change.operation.is_none());
    assert!(!prune.start(ROOT, &labelled("team=a"), true).await.unwrap().change.unchanged);
    assert_eq!(prune.start(ROOT, &PruneRequest::default(), false).await.unwrap_err().kind, api::Kind::Usage);
}

#[tokio::test(start_paused = true)]
async fn a_step_that_runs_again_counts_a_missing_container_as_removed() {
    let prune = Services::sample().await.prune();
    let id = start(&prune, &containers(true)).await;
    prune.cluster.transact(ROOT, false, |txn| containers::stage_remove(txn, &"c2".parse()?, false)).await.unwrap();
    let report = report(&prune, &id).await;
    assert_eq!((report.containers.len(), &report.containers[0].error), (1, &None));
}

#[tokio::test(start_paused = true)]
async fn a_new_container_of_a_selected_name_is_kept() {
    let prune = Services::sample().await.prune();
    let id = start(&prune, &containers(true)).await;
    let spec = ContainerSpec::clone(prune.cluster.state().containers.get("c2").unwrap());
    prune.cluster.transact(ROOT, false, |txn| txn.remove(&spec)).await.unwrap();
    prune.cluster.transact(ROOT, false, |txn| txn.put(&spec)).await.unwrap();
    let error = report(&prune, &id).await.containers.remove(0).error.unwrap();
    assert!(error.message.contains("created again") && has_c2(&prune), "{error}");
}

/// Removes the selected object of this name while a transaction that replaces it is under way, and checks that it is kept.
async fn assert_kept_during(prune: &Prune, name: &str, replace: impl Fn(&mut cluster::Transaction) -> Result<()> + Send + Sync) {
    let before = prune.cluster.state();
    let selected = selection::select(
        &prune.cluster.cached(),
        api::project::ProjectScope::All,
        &PruneRequest { volumes: true, ..containers(true) },
    );
    let candidate = selected.iter().find(|candidate| candidate.name == name).unwrap();
    let removal = async {
        assert_eq!(prune.cluster.state().revision, before.revision, "the removal must begin before the change is visible");
        prune.remove(ROOT, candidate, false).await
    };
    let (replaced, outcome) = futures_util::future::join(prune.cluster.transact(ROOT, false, replace), removal).await;
    assert!(outcome.error.as_ref().is_some_and(|error| error.message.contains("after the prune had started")), "{outcome:?}");
    assert_eq!(prune.cluster.state().revision, replaced.unwrap().revision);
}

#[tokio::test(start_paused = true)]
async fn an_object_that_is_replaced_just_before_its_removal_is_kept() {
    let prune = Services::sample().await.prune();
    let spec = ContainerSpec::clone(prune.cluster.state().containers.get("c2").unwrap());
    assert_kept_during(&prune, "c2", |txn| txn.remove(&spec).and_then(|()| txn.put(&spec))).await;
    let volume = Volume { name: "spare".to_owned(), ..Volume::default() };
    prune.cluster.transact(ROOT, false, |txn| txn.put(&volume)).await.unwrap();
    assert_kept_during(&prune, "spare", |txn| txn.remove(&volume).and_then(|()| txn.put(&volume))).await;
}

#[tokio::test(start_paused = true)]
async fn a_prune_that_waits_for_images_can_be_cancelled() {
    let (prune, scope) = (Services::sample().await.prune(), Scope::new());
    let _blocker = prune.images.block_pruning().await;
    let id = start(&prune, &PruneRequest { images: Some(ImagePrune::All), ..containers(true) }).await;
    let runner = run(&prune, &scope);
    tokio::time::sleep(Duration::from_secs(120)).await;
    let progress = prune.operations.get(&id).unwrap().progress.unwrap();
    assert_eq!((progress.blocked, progress.message.as_str()), (true, "waiting for image transfers to finish"));

    runner.cancel(ROOT, &id, false).await.unwrap();
    let ended = prune.operations.wait(&id).await.unwrap();
    assert_eq!(ended.state, OperationState::Cancelled);
    assert_eq!(ended.steps.iter().map(|step| step.state).collect::<Vec<_>>(), [StepState::Done, StepState::Undone]);
    assert_eq!(ended.result.unwrap().summary[0], "remove container c2");
}

#[tokio::test(start_paused = true)]
async fn the_image_route_fails_while_images_keep_arriving() {
    let (prune, scope) = (Services::sample().await.prune(), Scope::new());
    let _blocker = prune.images.block_pruning().await;
    run(&prune, &scope);
    assert_eq!(prune.prune_images(ROOT, true, false).await.unwrap_err().message, TRANSFERS_IN_PROGRESS);
}

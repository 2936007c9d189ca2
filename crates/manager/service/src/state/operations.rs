//! Shows, follows and cancels operations on behalf of a caller. An operation is as visible as the object that it works on.

use crate::state::objects::visibility::{is_per_project, may_see_operation};
use admit::{Actor, access::Verb};
use api::{
    Error, Result,
    backup::Outcome,
    collections::Order as _,
    operation::{OperationKind, OperationState, OperationView},
    project::{ProjectId, ProjectScope, local_name},
    reader::Reader,
    resource::db::Upgrade,
    view::{ChangeSummary, LaunchResult},
};
use cluster::{Cluster, operation_record::StoredOperation};
use futures_util::{Stream, StreamExt as _};
use operation::{Operations, Runner};
use serde::{Serialize, de::DeserializeOwned};
use serde_json::Value;

/// The conditions that listed operations must meet. An absent one holds for all.
#[derive(Clone, Debug, Default)]
pub struct OperationFilter {
    pub kind: Option<OperationKind>,
    pub state: Option<OperationState>,
    /// The target's name, or its kind and name as in `job/web`.
    pub target: Option<String>,
}

impl OperationFilter {
    fn matches(&self, view: &OperationView) -> bool {
        let (kind, names) = (view.target.kind, [view.target.name.as_str(), local_name(&view.target.name)]);
        self.kind.is_none_or(|kind| kind == view.kind)
            && self.state.is_none_or(|state| state == view.state)
            && self
                .target
                .as_deref()
                .is_none_or(|target| names.into_iter().any(|name| target == name || target == format!("{kind}/{name}")))
    }
}

/// Whether an actor may read an operation. The errors and notes of a dump or restore can quote a database's rows,
/// and a build's error quotes a command.
fn may_read(actor: &Actor, operation: &StoredOperation) -> bool {
    let quotes_data = matches!(operation.view.kind, OperationKind::DbDump | OperationKind::DbRestore | OperationKind::Build);
    may_see_operation(actor, operation) && (!quotes_data || actor.may(Verb::Secrets).is_ok())
}

/// Hides what a reader may not see in an operation's result. The result's value is stored as plain JSON, so the declarations of its
/// fields apply only after it has been decoded to its type.
fn redacted(reader: Reader, mut view: OperationView) -> OperationView {
    let encode: fn(Reader, Value) -> Option<Value> = match view.kind {
        _ if reader.values && reader.logs => return view,
        OperationKind::Launch => encode_as::<LaunchResult>,
        OperationKind::DbUpgrade => encode_as::<Upgrade>,
        kind if OperationKind::OF_BACKUPS.contains(&kind) => encode_as::<Vec<Outcome>>,
        _ => return view,
    };
    // The names stay in their stored form, because the response's encoder translates them.
    let reader = Reader { project: ProjectId::DEFAULT, other_projects: true, ..reader };
    if let Some(result) = &mut view.result {
        result.value = result.value.take().and_then(|value| encode(reader, value));
    }
    view
}

/// Encodes a stored `T` for a reader. Returns `None` if the value is not a `T`.
fn encode_as<T: Serialize + DeserializeOwned>(reader: Reader, stored: Value) -> Option<Value> {
    reader.to_value(&api::json::from_value::<T>(stored).ok()?).ok()
}

/// The callers' access to operations of all kinds. Wherever a method takes an id, a unique prefix is enough. Cheap to clone.
#[derive(Clone)]
pub struct OperationAccess {
    cluster: Cluster,
    operations: Operations,
    runner: Runner,
}

impl OperationAccess {
    /// `runner` must have the procedures of all kinds, because each procedure takes part in cancellation.
    pub fn new(cluster: &Cluster, operations: &Operations, runner: &Runner) -> Self {
        Self { cluster: cluster.clone(), operations: operations.clone(), runner: runner.clone() }
    }

    /// Lists the retained operations that match a filter and that the actor may see, oldest first.
    pub fn list(&self, actor: &Actor, filter: &OperationFilter) -> Result<Vec<OperationView>> {
        if filter.kind == Some(OperationKind::Unknown) {
            let known: Vec<_> = OperationKind::ALL.iter().map(|kind| kind.as_str()).collect();
            return Err(Error::usage(format!("there is no such kind of operation: use one of {}", known.join(", "))));
        }
        let all = self.cluster.cached().operations;
        let selected = all.values().filter(|one| filter.matches(&one.view) && may_read(actor, one));
        let mut views: Vec<_> = selected
            .filter_map(|one| self.operations.get(&one.view.id).ok())
            .map(|view| redacted(actor.reader(), view))
            .collect();
        views.order_by_key(|view| view.started);
        Ok(views)
    }

    pub fn get(&self, actor: &Actor, id: &str) -> Result<OperationView> {
        Ok(redacted(actor.reader(), self.operations.get(&self.full_id(actor, id)?)?))
    }

    /// Waits until an operation has ended, and returns it.
    pub async fn wait(&self, actor: &Actor, id: &str) -> Result<OperationView> {
        let view = self.operations.wait(&self.full_id(actor, id)?).await?;
        Ok(redacted(actor.reader(), view))
    }

    /// Streams an operation now and after each change, until it has ended.
    pub fn follow(&self, actor: &Actor, id: &str) -> Result<impl Stream<Item = OperationView> + Send + use<>> {
        let reader = actor.reader();
        Ok(self.operations.follow(&self.full_id(actor, id)?).map(move |view| redacted(reader, view)))
    }

    /// Cancels an operation, which is then undone in the background.
    pub async fn cancel(&self, actor: &Actor, id: &str, dry_run: bool) -> Result<ChangeSummary> {
        actor.may(Verb::Deploy)?;
        let id = self.full_id(actor, id)?;
        let is_cluster_wide =
            |one: &StoredOperation| one.actor.scope == ProjectScope::All && !is_per_project(one.view.target.kind);
        let is_backup = |kind: OperationKind| OperationKind::OF_BACKUPS.contains(&kind);
        if self.cluster.cached().operations.get(&id).is_some_and(|one| is_cluster_wide(one) || is_backup(one.view.kind)) {
            actor.may(Verb::Administer)?;
        }
        let changed = self.runner.cancel(actor, &id, dry_run).await?;
        Ok(ChangeSummary { operation: Some(id), ..changed })
    }

    /// Returns the id of the one operation that starts with `prefix` and that the actor may see.
    fn full_id(&self, actor: &Actor, prefix: &str) -> Result<String> {
        let all = self.cluster.cached().operations;
        let found = all.iter().filter(|(id, one)| !prefix.is_empty() && id.starts_with(prefix) && may_read(actor, one));
        let ids: Vec<&String> = found.map(|(id, _)| id).collect();
        match ids[..] {
            [id] => Ok(id.clone()),
            [] => Err(Error::not_found(format!("no operation {prefix}")).hint("see: roost operation list")),
            _ => Err(Error::usage(format!("the ids of {} operations start with {prefix}: give more characters", ids.len()))
                .hint("see: roost operation list")),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::state::objects::{Objects, tests::token};
    use api::{
        Kind,
        object::{ObjectKind, ObjectRef, Selector},
        operation::OperationResult,
    };
    use base::supervise::Scope;
    use operation::{Context, Procedure, Start};
    use serde::Deserialize;
    use serde_json::json;
    use std::time::Duration;

    #[derive(Clone, Copy, Serialize, Deserialize)]
    #[serde(rename_all = "snake_case")]
    enum Step {
        Sleep,
    }

    /// An operation that sleeps for as many seconds as its data says.
    struct Sleeper;

    impl Procedure for Sleeper {
        const KIND: OperationKind = OperationKind::Prune;
        type Step = Step;
        type Data = u64;

        async fn run(&self, _: Step, ctx: &Context<u64>) -> Result<()> {
            let seconds = ctx.data()?;
            tokio::time::sleep(Duration::from_secs(seconds)).await;
            Ok(())
        }

        fn result(_: &u64) -> OperationResult {
            OperationResult::default()
        }
    }

    async fn access(scope: &Scope) -> OperationAccess {
        let cluster = cluster::sample::cluster().await;
        let operations = Operations::new(&cluster);
        let runner = Runner::new(&operations).with(Sleeper);
        runner.start(scope);
        OperationAccess::new(&cluster, &operations, &runner)
    }

    async fn start(access: &OperationAccess, target: &str) -> String {
        let root = Actor::ROOT;
        let started = access.cluster.transact(&root, false, |txn| {
            let (target, description) = (ObjectRef::of_path(target).unwrap(), "sleep".to_owned());
            operation::start(txn, Start::<Sleeper> { target, description, steps: vec![Step::Sleep], data: 60, secret: None })
                .map(drop)
        });
        started.await.unwrap().operation.unwrap()
    }

    fn targets(access: &OperationAccess, actor: &Actor, filter: &OperationFilter) -> Vec<String> {
        let mut all: Vec<_> = access.list(actor, filter).unwrap().iter().map(|view| view.target.path()).collect();
        all.sort();
        all
    }

    #[tokio::test(start_paused = true)]
    async fn a_role_sees_the_operations_on_the_objects_that_it_may_see() {
        let scope = Scope::new();
        let (access, all) = (access(&scope).await, OperationFilter::default());
        let (own, hidden) = (start(&access, "job/web").await, start(&access, "backup/nightly").await);
        start(&access, "job/other").await;
        start(&access, "container/web").await;
        assert_eq!(targets(&access, &Actor::ROOT, &all).len(), 4);
        assert_eq!(targets(&access, &token("read"), &all), ["container/web", "job/other", "job/web"]);
        assert_eq!(targets(&access, &token("deploy:web"), &all), ["job/web"]);
        assert!(targets(&access, &token("metrics"), &all).is_empty());
        assert_eq!(access.get(&token("read"), &hidden).unwrap_err().kind, Kind::NotFound);
        assert!(access.follow(&token("deploy:web"), &hidden).is_err());
        assert_eq!(access.cancel(&token("deploy:web"), &own, false).await.unwrap_err().kind, Kind::NotAllowed);
        let objects = Objects::new(&access.cluster);
        assert_eq!(objects.list(&token("read"), &[ObjectKind::Operation], &Selector::default()).unwrap().objects.len(), 3);
        assert_eq!(objects.get(&token("read"), &ObjectRef::new(ObjectKind::Operation, hidden)).unwrap_err().kind, Kind::NotFound);
    }

    #[tokio::test(start_paused = true)]
    async fn the_restore_of_a_database_is_hidden_from_a_role_without_secrets() {
        let scope = Scope::new();
        let access = access(&scope).await;
        let id = start(&access, "container/web").await;
        let other = StoredOperation::clone(&access.cluster.cached().operations[&id]);
        let mut restore = other.clone();
        restore.view.kind = OperationKind::DbRestore;
        assert!(may_read(&token("read"), &other) && may_read(&Actor::ROOT, &restore));
        assert!(!may_read(&token("read"), &restore));
    }

    #[tokio::test(start_paused = true)]
    async fn a_result_hides_what_its_type_declares() {
        let scope = Scope::new();
        let access = access(&scope).await;
        let view = access.get(&Actor::ROOT, &start(&access, "container/web").await).unwrap();
        let config = api::image::ImageConfig { env: vec!["KEY=hunter2".to_owned()], ..Default::default() };
        let image = json!({"name": "kept", "digest": "sha256:aa", "size": 1, "config": config, "created": 1});
        let upgrade = json!({"started": 1, "image": {"name": "db"}, "phase": "failed", "message": "kept\nhunter2"});
        let outcome = Outcome { error: Some(Error::failed("kept").detail("hunter2")), ..Outcome::default() };
        for (kind, value) in [
            (OperationKind::Launch, json!({"images": [image]})),
            (OperationKind::DbUpgrade, upgrade),
            (OperationKind::Restore, json!([outcome])),
        ] {
            let result = Some(OperationResult { value: Some(value), ..OperationResult::default() });
            let stored = OperationView { kind, result, ..view.clone() };
            let shown = json!(redacted(Reader::RESTRICTED, stored.clone())).to_string();
            assert!(shown.contains("kept") && !shown.contains("hunter2"), "{shown}");
            assert_eq!(redacted(Actor::ROOT.reader(), stored.clone()), stored);
        }
    }

    #[tokio::test(start_paused = true)]
    async fn operations_are_filtered_followed_and_cancelled() {
        let scope = Scope::new();
        let (access, root) = (access(&scope).await, Actor::ROOT);
        let (first, second) = (start(&access, "job/web").await, start(&access, "container/web").await);
        assert_eq!(access.cancel(&root, &first[..10], true).await.unwrap().operation, Some(first.clone()));
        assert_eq!(access.get(&root, &first).unwrap().state, OperationState::Running);
        access.cancel(&root, &first[..10], false).await.unwrap();
        assert_eq!(access.wait(&root, &first).await.unwrap().state, OperationState::Cancelled);
        let matching = |kind, state, target: Option<&str>| {
            targets(&access, &root, &OperationFilter { kind, state, target: target.map(str::to_owned) })
        };
        assert_eq!(matching(Some(OperationKind::Prune), None, Some("web")), ["container/web", "job/web"]);
        assert_eq!(matching(None, None, Some("job/web")), ["job/web"]);
        assert_eq!(matching(None, Some(OperationState::Running), None), ["container/web"]);
        assert!(matching(Some(OperationKind::Backup), None, None).is_empty());
        let unknown = OperationFilter { kind: Some(OperationKind::Unknown), ..OperationFilter::default() };
        assert_eq!(access.list(&root, &unknown).unwrap_err().kind, Kind::Usage);
        let states: Vec<_> = access.follow(&root, &second).unwrap().map(|view| view.state).collect().await;
        assert_eq!(states, [OperationState::Running, OperationState::Succeeded]);
    }

    #[tokio::test(start_paused = true)]
    async fn a_prefix_must_be_unique() {
        let scope = Scope::new();
        let (access, mut ids) = (access(&scope).await, Vec::new());
        // Two of 17 hexadecimal ids start with the same digit.
        for _ in 0..17 {
            ids.push(start(&access, "job/web").await);
        }
        let shared = ids.iter().map(|id| &id[..1]).find(|digit| ids.iter().filter(|id| id.starts_with(*digit)).count() > 1);
        assert_eq!(access.get(&Actor::ROOT, shared.unwrap()).unwrap_err().kind, Kind::Usage);
        assert_eq!(access.get(&Actor::ROOT, "").unwrap_err().kind, Kind::NotFound);
        assert_eq!(access.get(&Actor::ROOT, &ids[0][..11]).unwrap().id, ids[0]);
    }
}

//! The section for this server's role for each volume, such as holding the live data or keeping a copy.
//!
//! Its observed value maps the name of each volume on the server to its creation time. The manager derives the UID of a volume
//! without a record from that time.

use crate::{
    engine::{
        context::AgentContext,
        section::{Change, Progress, Section, Status, Task},
        state::State,
    },
    volumes::{self, roles},
};
use base::supervise::Scope;
use futures_util::{FutureExt as _, future::BoxFuture};
use model::{
    assignment::{Assignment, sections::VOLUMES},
    object::{ObjectKind, ObjectRef},
    problem::{Problem, ProblemCode},
    report::Report,
};
use serde_json::{Value, json};
use std::sync::Arc;
use tokio::time::Instant;

pub struct Volumes;

impl Section for Volumes {
    fn name(&self) -> &'static str {
        VOLUMES
    }

    fn recover<'a>(&'a self, ctx: &'a AgentContext) -> BoxFuture<'a, Result<(), String>> {
        remove_incomplete(ctx).boxed()
    }

    fn start(&self, ctx: &Arc<AgentContext>) -> Vec<Task> {
        vec![Task::new("volumes", roles::run(Arc::clone(ctx)))]
    }

    fn changed(&self, ctx: &AgentContext, _state: &mut State, _change: Change<'_>) {
        ctx.storage.wake();
    }

    fn clear(&self, assignment: &mut Assignment) {
        assignment.volumes.clear();
        assignment.sections.remove(model::volume::database_lease::SECTION);
    }

    fn report(&self, state: &State, _now: Instant, report: &mut Report) -> Status {
        let known = &state.gate.volumes;
        for (name, failure) in known.iter().filter_map(|(name, volume)| Some((name, volume.failure.as_ref()?))) {
            let problem = Problem::new(ProblemCode::VolumeFailed).with_object(ObjectRef::new(ObjectKind::Volume, name));
            report.add_problem(problem.with_detail(failure).with_remedy(format!("roost volume show {name}")));
        }
        let mut assigned = state.assignment.iter().flat_map(|assignment| &assignment.volumes);
        let is_applied = assigned.all(|(name, told)| known.get(name).is_some_and(|volume| volume.applied.as_ref() == Some(told)));
        let mut observed = if state.volumes_created.is_empty() { Value::Null } else { json!(state.volumes_created) };
        if !state.slot_volume_sizes.is_empty() {
            observed[model::assignment::sections::SLOT_VOLUME_SIZES] = json!(state.slot_volume_sizes);
        }
        Status { progress: if is_applied { Progress::Applied } else { Progress::Pending }, observed }
    }
}

async fn remove_incomplete(ctx: &AgentContext) -> Result<(), String> {
    let directory = ctx.volumes.clone();
    if let Err(error) = Scope::blocking(move || volumes::remove_incomplete(&directory)).await? {
        tracing::warn!(%error, "cannot remove the remains of unfinished volumes");
    }
    Ok(())
}

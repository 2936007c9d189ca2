//! The default names of managed services.

use api::{
    Error, Name, Result,
    operation::OperationKind,
    primitives::name::database_volume,
    project::{ProjectId, ProjectScope},
    resource::{Spec, lb::Engine},
};
use cluster::CachedState;

/// The highest number in a default name.
const NUMBER_MAX: u32 = 10_000;

/// Returns the first free name such as `mysql1` or `mysql2`. It skips the name of a deleted database whose volume is left, because
/// a new instance would take that data over.
pub(super) fn choose(cached: &CachedState, project: ProjectId, spec: &Spec) -> Result<Name> {
    let stem = match spec {
        Spec::Db(db) => db.engine.as_str().to_owned(),
        Spec::Lb(lb) if lb.engine == Engine::Haproxy => "haproxy".to_owned(),
        Spec::Lb(lb) => format!("{}lb", lb.engine.as_str()),
        Spec::Webserver(_) => "nginx".to_owned(),
        other => other.kind().as_str().to_owned(),
    };
    let state = &cached.state;
    let is_taken = |name: &Name| {
        state.records.managed(&admit::sites::resolve(state, ProjectScope::One(project), name.clone())).is_some()
            || state.containers.contains_key(name)
            || state.jobs.contains_key(name)
            || [name.to_string(), database_volume(name)].iter().any(|one| !admit::volume::views_named(state, one).is_empty())
            || operation::in_progress(cached, OperationKind::Provision).any(|one| one.view.target.name == name.as_str())
    };
    let mut names = (1..=NUMBER_MAX).filter_map(|number| format!("{stem}{number}").parse::<api::project::LocalName>().ok());
    let free = names
        .find(|name| name.stored(project).is_ok_and(|stored| !is_taken(&stored)))
        .map(api::project::LocalName::into_unqualified);
    free.ok_or_else(|| Error::conflict(format!("all names up to {stem}{NUMBER_MAX} are in use")).hint("choose a name"))
}

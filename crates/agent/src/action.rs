//! Steps with everything needed to take them: collected under the lock, taken without it.

use crate::{
    dataplane,
    deliver::{self, Delivery},
    former,
    given::{self, Versions},
    inner::Inner,
    ledger::{Failure, Record},
    pod::Pod,
    pull::pull,
    resolve::{self, Place},
    state::State,
    steps::Step,
    told::is_job,
    volumes,
};
use api::{
    dataplane::FurtherLink,
    image::LocalImage,
    name::InstanceId,
    quantity::Span,
    spec::{ContainerKind, Limits, NetworkMode, PodTemplate},
};
use base::supervise::Scope;
use driver::{
    DriverError, Network,
    image::BlobSource,
    runtime::{PodRun, PodState, PodStatus, Runtime},
};
use std::{path::PathBuf, sync::Arc};

/// A step with everything needed to take it.
pub enum Action {
    Pull(Vec<String>, Arc<dyn BlobSource>),
    Link(api::dataplane::PodLink),
    Run(Box<PodRun>, Arc<dyn Runtime>, Record, Delivery),
    Stop(Arc<dyn Runtime>, Span),
    Revive(Arc<dyn Runtime>, Span, Record),
    Freeze(Arc<dyn Runtime>, bool),
    Proceed(Arc<dyn Runtime>, api::Name),
    Limit(Arc<dyn Runtime>, Vec<(api::Name, Limits)>),
    Deliver(Delivery),
    Note,
    Fail(Option<api::Name>, String),
    Look,
    /// Counts the connections of a pod in the server's network, by its main process.
    LookOnHost(Option<u32>),
    Remove(Option<Arc<dyn Runtime>>, String),
    Unlink,
}

/// What came of it.
pub enum Done {
    Pulled(Vec<LocalImage>),
    Linked(PathBuf, std::net::Ipv4Addr, Vec<FurtherLink>),
    Status(PodStatus),
    Frozen(bool),
    Limited(Vec<Limits>),
    Given(Versions),
    Connections(Option<u32>),
    Noted,
    Failed(Failure),
    Removed,
    Unlinked,
}

impl Action {
    /// Everything the step needs, taken under the lock.
    pub fn of(inner: &Inner, state: &State, id: InstanceId, step: &Step) -> Result<Self, DriverError> {
        let pod = state.pods.get(&id).ok_or_else(|| DriverError::fatal("the pod is forgotten"))?;
        let runtime = |kind| inner.runtime(kind).ok_or_else(|| unavailable(inner, kind));
        let told = || state.told(id).zip(state.told.as_ref()).ok_or_else(untold);
        Ok(match step {
            Step::Pull(digests) => Self::Pull(digests.clone(), (inner.sources)(told()?.1)),
            Step::Link => {
                let (pod, told) = told()?;
                Self::Link(dataplane::pod_link(id, &pod, told))
            }
            Step::Run => Self::run(inner, state, id, pod)?,
            Step::Stop(grace) => Self::Stop(runtime(pod.record.kind)?, *grace),
            Step::Revive(grace) => {
                let record = Record { revived: true, ..pod.record.clone() };
                Self::Revive(runtime(pod.record.kind)?, *grace, record)
            }
            Step::Freeze(frozen) => Self::Freeze(runtime(pod.record.kind)?, *frozen),
            Step::Proceed(healthy) => Self::Proceed(runtime(pod.record.kind)?, healthy.clone()),
            Step::Limit => {
                let containers = told()?.0.template.containers.iter();
                Self::Limit(runtime(pod.record.kind)?, containers.map(|c| (c.name.clone(), c.limits.clone())).collect())
            }
            Step::Deliver => Self::Deliver(Delivery::of(told()?.0, pod.record.given.as_ref(), &inner.given.join(id.to_string()))),
            Step::Fail(why) => Self::Fail(told()?.0.template.containers.first().map(|c| c.name.clone()), why.clone()),
            Step::Look if told()?.0.template.network == NetworkMode::Host => {
                Self::LookOnHost(pod.seen.as_ref().and_then(|status| status.pid))
            }
            Step::Look => Self::Look,
            // What cannot run here has left nothing here.
            Step::Remove if pod.seen.is_none() => Self::Remove(inner.runtime(pod.record.kind), pod.record.display.clone()),
            Step::Remove => Self::Remove(Some(runtime(pod.record.kind)?), pod.record.display.clone()),
            Step::Unlink => Self::Unlink,
            Step::Halt | Step::Rest | Step::Forget | Step::Wait(_) | Step::AwaitNetwork => Self::Note,
        })
    }

    fn run(inner: &Inner, state: &State, id: InstanceId, pod: &Pod) -> Result<Self, DriverError> {
        let netns = pod.netns.clone().ok_or_else(untold)?;
        let told = state.told(id).ok_or_else(untold)?;
        let (mut run, runtime) = pod_run(inner, state, id, netns)?;
        let leases = state.leases(id);
        run.leases = leases.iter().map(|lease| volumes::leases::directory(inner).join(lease)).collect();
        let asked = pod.record.halted || pod.record.asked.is_none_or(|asked| told.pod.restarts > asked);
        let record = Record {
            display: told.pod.display.clone(),
            kind: one_kind(told.template)?,
            grace: told.grace(),
            asked: Some(told.pod.restarts),
            starts: pod.record.starts,
            asked_at: if asked { pod.record.starts } else { pod.record.asked_at },
            revived: false,
            healthy: false,
            halted: false,
            starting: true,
            failed: None,
            limits: Some(resolve::limits(told.template)),
            given: Some(given::versions(told.template, told.given)),
            volumes: volumes::mounted_by(state, id, told.template),
            leases,
        };
        // The files and the record come from one assignment, so the record names the versions that are written.
        Ok(Self::Run(Box::new(run), runtime, record, Delivery::of(told, None, &inner.given.join(id.to_string()))))
    }

    /// Takes the step.
    pub async fn perform(self, inner: &Arc<Inner>, id: InstanceId) -> Result<Done, DriverError> {
        let action = match self {
            Self::Deliver(delivery) => return deliver::deliver(inner, id, delivery).await.map(Done::Given),
            other => other,
        };
        let content = match action {
            Self::Pull(..) => Some(Arc::clone(&inner.content).read_owned().await),
            _ => None,
        };
        let inner = Arc::clone(inner);
        let result = Scope::blocking(move || {
            let _content = content;
            action.act(&inner, id)
        });
        result.await.unwrap_or_else(|crashed| Err(DriverError::retryable(crashed)))
    }

    fn act(self, inner: &Inner, id: InstanceId) -> Result<Done, DriverError> {
        let network: &dyn Network = inner.drivers.network.as_ref();
        Ok(match self {
            Self::Pull(digests, source) => Done::Pulled(pull(inner, &digests, source.as_ref())?),
            Self::Link(link) => Done::Linked(network.ensure_pod(&link)?, link.address, link.further),
            Self::Run(run, runtime, record, delivery) => {
                inner.ledger.write_record(id, &record).map_err(|error| DriverError::retryable(error.to_string()))?;
                let asked = volumes::directories(inner.lock().told(id).ok_or_else(untold)?.template);
                delivery.write(&inner.secrets)?;
                volumes::make_directories(&asked, &run, inner.drivers.inspect.as_ref())?;
                volumes::make(inner, &run)?;
                reset_delegated_network(inner, id, runtime.as_ref())?;
                Done::Status(runtime.ensure(&run)?)
            }
            Self::Stop(runtime, grace) => Done::Status(runtime.stop(id, grace)?),
            Self::Revive(runtime, grace, record) => {
                // First, so that whoever comes after us knows that it is to be started again.
                inner.ledger.write_record(id, &record).map_err(|error| DriverError::retryable(error.to_string()))?;
                Done::Status(runtime.stop(id, grace)?)
            }
            Self::Freeze(runtime, frozen) => runtime.freeze(id, frozen).map(|()| Done::Frozen(frozen))?,
            Self::Proceed(runtime, healthy) => Done::Status(runtime.proceed(id, &healthy)?),
            Self::Limit(runtime, limits) => {
                runtime.limit(id, &limits)?;
                Done::Limited(limits.into_iter().map(|(_, limits)| limits).collect())
            }
            Self::Note | Self::Deliver(_) => Done::Noted,
            Self::Fail(container, message) => {
                let last_lines = container.map(|name| inner.last_lines(id, &name)).unwrap_or_default();
                Done::Failed(Failure { message, last_lines, exit_code: None })
            }
            Self::LookOnHost(pid) => Done::Connections(Some(pid.map_or(0, |pid| inner.drivers.ports.connections(pid)))),
            Self::Look => Done::Connections(count(network, id)),
            Self::Remove(runtime, name) => {
                if is_job(&name) {
                    let logs = inner.drivers.inspect.log_directory(id);
                    // One that never ran has none. Without room for them they go.
                    let _ = former::keep(&inner.state_dir.join(former::DIRECTORY), id, &name, &logs);
                }
                runtime.map_or(Ok(()), |runtime| volumes::remove_pod(inner, runtime.as_ref(), id, &name))?;
                deliver::remove(&inner.given, id);
                Done::Removed
            }
            Self::Unlink => network.remove_pod(id).map(|()| Done::Unlinked)?,
        })
    }
}

/// Replaces the network namespace of a stopped system container, so that it boots without the firewall rules, routes and interfaces
/// of its last run. The new namespace has the same path.
fn reset_delegated_network(inner: &Inner, id: InstanceId, runtime: &dyn Runtime) -> Result<(), DriverError> {
    let link = {
        let state = inner.lock();
        let (pod, assignment) = state.told(id).zip(state.told.as_ref()).ok_or_else(untold)?;
        dataplane::pod_link(id, &pod, assignment)
    };
    if link.delegated && runtime.observe()?.iter().all(|status| status.id != id || status.state == PodState::Stopped) {
        inner.drivers.network.remove_pod(id)?;
        inner.drivers.network.ensure_pod(&link)?;
    }
    Ok(())
}

/// Why containers of this kind cannot run here.
pub fn unavailable(inner: &Inner, kind: ContainerKind) -> DriverError {
    let infos = inner.drivers.runtimes.iter().map(|runtime| runtime.info());
    let why = infos.filter(|info| info.kind == kind).find_map(|info| info.unavailable);
    let what = match kind {
        ContainerKind::App => "application containers",
        ContainerKind::System => "system containers",
    };
    DriverError::fatal(match why {
        Some(why) => format!("{what} cannot run on this server: {why}"),
        None => format!("{what} cannot run on this server: it has no runtime for them"),
    })
}

fn untold() -> DriverError {
    DriverError::retryable("nothing is told of it any more")
}

/// A pod as it would be run now, in this namespace, and what would run it.
pub fn pod_run(inner: &Inner, state: &State, id: InstanceId, netns: PathBuf) -> Result<(PodRun, Arc<dyn Runtime>), DriverError> {
    let (told, assignment) = state.told(id).zip(state.told.as_ref()).ok_or_else(untold)?;
    let kind = one_kind(told.template)?;
    let runtime = inner.runtime(kind).ok_or_else(|| unavailable(inner, kind))?;
    let first = state.pods.get(&id).is_none_or(|pod| pod.record.starts == 0);
    let machine = nix::unistd::gethostname().unwrap_or_default().to_string_lossy().into_owned();
    let given = inner.given.join(id.to_string());
    let place = Place {
        id,
        pod: told.pod,
        network: &assignment.network,
        machine: &machine,
        netns,
        volumes: &inner.volumes,
        given: &given,
        first,
    };
    let mut run = resolve::pod_run(told.template, &state.images, &place).map_err(DriverError::fatal)?;
    for (container, template) in run.containers.iter_mut().zip(&told.template.containers) {
        container.mounts.splice(..0, volumes::implied_mounts(inner, state, id, template));
    }
    Ok((run, runtime))
}

fn one_kind(template: &PodTemplate) -> Result<ContainerKind, DriverError> {
    let mut kinds = template.containers.iter().map(|container| container.kind);
    let first = kinds.next().ok_or_else(|| DriverError::fatal("the pod has no containers"))?;
    if kinds.all(|kind| kind == first) {
        Ok(first)
    } else {
        Err(DriverError::fatal("the pod mixes application and system containers: use one kind in a pod"))
    }
}

/// A drain that cannot count waits for its time-out.
fn count(network: &dyn Network, id: InstanceId) -> Option<u32> {
    network.connections(id).inspect_err(|error| tracing::warn!(%id, %error, "connections cannot be counted")).ok()
}

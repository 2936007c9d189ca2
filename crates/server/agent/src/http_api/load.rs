//! The API handler from which the manager samples the load of autoscaled instances. Nothing is measured unless it is called.

use super::AppState;
use crate::engine::context::AgentContext;
use axum::extract::State;
use base::supervise::Scope;
use model::{
    Error, InstanceId,
    collections::CollectMap as _,
    report::load::{LoadQuery, LoadReading},
    spec::NetworkMode,
};
use std::collections::BTreeMap;
use wire::server::{ApiError, Body, Json};

/// Handles `POST /v1/load`: returns the counters of the requested instances. Omits those that do not run or cannot be read.
pub async fn read(
    State(ctx): AppState,
    Body(queries): Body<Vec<LoadQuery>>,
) -> Result<Json<BTreeMap<InstanceId, LoadReading>>, ApiError> {
    let read_all = move || queries.into_iter().filter_map(|query| Some((query.id, read_one(&ctx, query)?))).collect_map();
    Ok(Json(Scope::blocking(read_all).await.map_err(Error::failed)?))
}

fn read_one(ctx: &AgentContext, LoadQuery { id, connections }: LoadQuery) -> Option<LoadReading> {
    let (pid, network) = {
        let state = ctx.lock();
        let pod = state.pods.get(&id).filter(|pod| pod.is_up())?;
        (pod.status.as_ref()?.pid, state.desired(id)?.template.network)
    };
    let (usage, uptime) = (ctx.drivers.inspect.usage(id).ok()?, base::env::boot_millis());
    let connections = match (connections, network) {
        (false, _) => None,
        (true, NetworkMode::Host) => pid.map(|pid| ctx.drivers.ports.connections(pid)),
        (true, _) => ctx.drivers.network.connections(id).ok(),
    };
    Some(LoadReading { uptime, cpu_micros: usage.cpu_micros, memory: usage.memory, connections })
}

//! Metrics of this server's containers under cAdvisor's names. They are read from the kernel at each scrape.

use super::AppState;
use crate::{engine::context::AgentContext, pod::Pod};
use axum::{Extension, extract::State};
use base::supervise::Scope;
use driver::counters::Reading;
use model::{
    Error, InstanceId, Timestamp,
    assignment::Assignment,
    spec::{Limits, NetworkMode},
};
use wire::{
    identity::LiveIdentity,
    metrics::{LabelledSeries, Page, seconds},
    server::ApiError,
};

/// The period of CPU quotas, in microseconds.
const PERIOD_MICROS: f64 = 100_000.0;

struct RunningPod {
    id: InstanceId,
    started: Option<Timestamp>,
}

/// Handles `GET /v1/metrics`.
pub async fn scrape(State(ctx): AppState, own: Option<Extension<LiveIdentity>>) -> Result<Page, ApiError> {
    let mut page = Scope::blocking(move || collect(&ctx)).await.map_err(Error::failed)?;
    if let Some(at) = own.and_then(|Extension(own)| own.current().expires().ok()) {
        page.with_labels(&[]).gauge(
            "roost_server_certificate_expiry_timestamp_seconds",
            "When the server's certificate expires",
            seconds(at),
        );
    }
    Ok(page)
}

fn collect(ctx: &AgentContext) -> Page {
    let up = |(id, pod): (&InstanceId, &Pod)| {
        pod.is_up().then(|| RunningPod { id: *id, started: pod.status.as_ref().and_then(|seen| seen.started) })
    };
    let state = ctx.lock();
    let (assignment, all): (_, Vec<RunningPod>) = (state.assignment.clone(), state.pods.iter().filter_map(up).collect());
    drop(state);
    let mut page = Page::default();
    if let Some(assignment) = assignment {
        all.iter().for_each(|up| add_pod_metrics(&mut page, ctx, &assignment, up));
    }
    page
}

/// Adds the metrics of a pod's containers. There is no series for the pod as a whole, so summing the series counts nothing twice.
fn add_pod_metrics(page: &mut Page, ctx: &AgentContext, assignment: &Assignment, up: &RunningPod) {
    let Some((pod, template)) = assignment.pods.get(&up.id).and_then(|pod| Some((pod, assignment.templates.get(&pod.template)?)))
    else {
        return;
    };
    let (id, job) = (up.id.to_string(), pod.display.split_once('/').map_or("", |(job, _)| job));
    let mut traffic = (template.network != NetworkMode::Host).then(|| ctx.drivers.network.traffic(up.id).ok()).flatten();
    for container in &template.containers {
        let Ok(reading) = ctx.drivers.inspect.reading(up.id, &container.name) else { continue };
        let (name, image) = (container.name.as_str(), container.image.name.as_str());
        let own = &mut page.with_labels(&[
            ("id", &id),
            ("name", &pod.display),
            ("container", name),
            ("image", image),
            ("roost_job", job),
        ]);
        add_cpu_metrics(own, &reading);
        add_memory_and_io_metrics(own, &reading);
        add_limit_metrics(own, &container.limits);
        own.gauge("container_last_seen", "Time of this scrape", seconds(Timestamp(base::env::now_millis())));
        if let Some(at) = up.started {
            own.gauge("container_start_time_seconds", "When the instance started", seconds(at));
        }
        if let Some((received, sent)) = traffic.take() {
            own.counter("container_network_receive_bytes_total", "Bytes that the pod received", received as f64);
            own.counter("container_network_transmit_bytes_total", "Bytes that the pod sent", sent as f64);
        }
    }
}

fn add_cpu_metrics(own: &mut LabelledSeries<'_>, read: &Reading) {
    own.counter("container_cpu_usage_seconds_total", "CPU time", read.cpu.as_secs_f64());
    own.counter("container_cpu_user_seconds_total", "CPU time in user mode", read.user.as_secs_f64());
    own.counter("container_cpu_system_seconds_total", "CPU time in the kernel", read.system.as_secs_f64());
    own.counter("container_cpu_cfs_periods_total", "Periods of the CPU quota", read.periods as f64);
    own.counter("container_cpu_cfs_throttled_periods_total", "Periods in which the quota ran out", read.throttled_periods as f64);
    own.counter("container_cpu_cfs_throttled_seconds_total", "Time held back by the quota", read.throttled.as_secs_f64());
    own.gauge("container_threads", "Threads of all processes", read.threads as f64);
}

fn add_memory_and_io_metrics(own: &mut LabelledSeries<'_>, read: &Reading) {
    own.gauge("container_memory_usage_bytes", "Memory with all page cache", read.memory as f64);
    own.gauge("container_memory_working_set_bytes", "Memory without inactive page cache", read.working_set as f64);
    own.gauge("container_memory_rss", "Anonymous memory in bytes", read.rss as f64);
    own.gauge("container_memory_cache", "Page cache in bytes", read.cache as f64);
    own.counter("container_oom_events_total", "Processes killed for lack of memory", read.oom_kills as f64);
    own.counter("container_fs_reads_bytes_total", "Bytes read from all block devices", read.read as f64);
    own.counter("container_fs_writes_bytes_total", "Bytes written to all block devices", read.written as f64);
}

fn add_limit_metrics(own: &mut LabelledSeries<'_>, limits: &Limits) {
    own.gauge("container_spec_memory_limit_bytes", "Memory limit, or 0", limits.memory.unwrap_or_default().0 as f64);
    own.gauge("container_spec_cpu_period", "Period of the CPU quota in microseconds", PERIOD_MICROS);
    if let Some(cpu) = limits.cpu {
        own.gauge("container_spec_cpu_quota", "CPU microseconds in a period, if limited", f64::from(cpu.0) * PERIOD_MICROS / 1e3);
    }
}

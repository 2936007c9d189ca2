//! A fake that inspects pods: their usage, logs and files.

use super::{Faults, lock};
use crate::{
    DriverError, Result,
    counters::{Meter, Reading, Waits},
    image::Upper,
    runtime::{Console, Inspect, Listeners, PodUsage},
};
use model::{Bytes, Cpu, InstanceId, Name, report::InstanceStats};
use std::{
    collections::BTreeMap,
    fs::File,
    io::Write,
    path::{Path, PathBuf},
    sync::Mutex,
    time::{Duration, Instant},
};

/// A fake [`Inspect`] that uses subdirectories of a directory created by the test.
pub struct FakeInspect {
    /// The call log and injected faults, keyed by trait method name.
    pub faults: Faults,
    directory: PathBuf,
    console: Mutex<Option<Console>>,
    loads: Mutex<BTreeMap<InstanceId, Load>>,
    /// Since when each throttled pod has been held back.
    throttled: Mutex<BTreeMap<InstanceId, Instant>>,
}

/// The load that a test has given a pod.
struct Load {
    cpu: Cpu,
    since: Instant,
    /// The pod's usage at the time `since`.
    usage: PodUsage,
}

impl Load {
    fn usage_at(&self, now: Instant) -> PodUsage {
        let used = now.saturating_duration_since(self.since).as_micros() * u128::from(self.cpu.0) / 1_000;
        PodUsage { cpu_micros: self.usage.cpu_micros.saturating_add(u64::try_from(used).unwrap_or(u64::MAX)), ..self.usage }
    }
}

/// The usage of a pod without a load.
const IDLE: PodUsage = PodUsage { memory: Bytes(4096), cpu_micros: 7 };

impl FakeInspect {
    /// Creates the fake. A pod's logs are in `<directory>/<id>/logs`, its root file system in `<directory>/<id>/root`, and its
    /// writable layer, if any, in `<directory>/<id>/upper`.
    pub fn new(directory: &Path) -> Self {
        let (console, loads, throttled) = Default::default();
        Self { faults: Faults::default(), directory: directory.to_owned(), console, loads, throttled }
    }

    /// Makes a pod use up its CPU quota in every period from now on, or ends that.
    pub fn set_throttled(&self, id: InstanceId, is_throttled: bool) {
        let mut all = lock(&self.throttled);
        all.remove(&id);
        all.extend(is_throttled.then(|| (id, base::env::timer().into_std())));
    }

    fn throttled_for(&self, id: InstanceId) -> Duration {
        lock(&self.throttled).get(&id).map_or(Duration::ZERO, |since| base::env::timer().into_std() - *since)
    }

    /// Makes a pod use this much CPU and memory from now on.
    pub fn set_load(&self, id: InstanceId, cpu: Cpu, memory: Bytes) {
        let (mut loads, since) = (lock(&self.loads), base::env::timer().into_std());
        let before = loads.get(&id).map_or(IDLE, |load| load.usage_at(since));
        loads.insert(id, Load { cpu, since, usage: PodUsage { memory, ..before } });
    }

    /// Sets the console that the next `attach` returns. Without one, `attach` fails.
    pub fn set_console(&self, console: Console) {
        *lock(&self.console) = Some(console);
    }

    /// Makes a web server's pod log `count` responses of a site, each of which took 20 ms. `site` is its stored name.
    pub fn respond(&self, id: InstanceId, site: &str, status: u16, count: usize) -> std::io::Result<()> {
        let log = self.directory.join(format!("{id}/root{}", model::report::history::RESPONSE_LOG));
        log.parent().map_or(Ok(()), std::fs::create_dir_all)?;
        let lines = format!("{site} {status} 0.020 0.020\n").repeat(count);
        File::options().create(true).append(true).open(log)?.write_all(lines.as_bytes())
    }

    /// Appends a line to a container's log.
    pub fn log(&self, id: InstanceId, container: &str, line: &model::stream::LogLine) -> std::io::Result<()> {
        let directory = self.log_directory(id);
        std::fs::create_dir_all(&directory)?;
        let mut file = File::options().create(true).append(true).open(directory.join(format!("{container}.log")))?;
        let mut json = serde_json::to_vec(line)?;
        json.push(b'\n');
        file.write_all(&json)
    }
}

impl Meter for FakeInspect {
    fn oom_kills(&self, id: InstanceId) -> Result<u64> {
        self.faults.enter("starved", id).map(|()| 0)
    }

    fn disk_io(&self, _: InstanceId) -> u64 {
        0
    }

    fn reading(&self, id: InstanceId, _: &Name) -> Result<Reading> {
        self.faults.enter("reading", id)?;
        let periods = u64::try_from(self.throttled_for(id).as_millis() / 100).unwrap_or(u64::MAX);
        Ok(Reading { working_set: 4096, threads: 1, periods, throttled_periods: periods, ..Reading::default() })
    }

    fn waits(&self, pod: Option<InstanceId>) -> Waits {
        Waits { cpu: pod.map_or(Duration::ZERO, |id| self.throttled_for(id)), ..Waits::default() }
    }

    fn processes(&self, _: InstanceId, container: &Name) -> Vec<model::stream::ContainerProcess> {
        vec![model::stream::ContainerProcess { pid: 2, parent: 1, command: format!("/bin/{container}"), ..Default::default() }]
    }
}

impl Listeners for FakeInspect {}

impl Inspect for FakeInspect {
    fn stats(&self, id: InstanceId) -> Result<InstanceStats> {
        self.faults.enter("stats", id)?;
        Ok(InstanceStats { memory: Bytes(4096), cpu_micros: 7, pids: 1, ..InstanceStats::default() })
    }

    fn usage(&self, id: InstanceId) -> Result<PodUsage> {
        self.faults.enter("used", id)?;
        Ok(lock(&self.loads).get(&id).map_or(IDLE, |load| load.usage_at(base::env::timer().into_std())))
    }

    fn log_directory(&self, id: InstanceId) -> PathBuf {
        self.directory.join(id.to_string()).join("logs")
    }

    fn root_directory(&self, id: InstanceId, _: Option<&Name>) -> Result<PathBuf> {
        self.faults.enter("root_directory", id)?;
        let root = self.directory.join(id.to_string()).join("root");
        std::fs::create_dir_all(&root).map_err(|e| DriverError::fatal(format!("{}: {e}", root.display())))?;
        Ok(root)
    }

    fn attach(&self, id: InstanceId, _: Option<&Name>, whole: bool) -> Result<Console> {
        self.faults.enter("attach", format!("{id} {whole}"))?;
        lock(&self.console).take().ok_or_else(|| DriverError::retryable(format!("pod {id} has no console")))
    }

    fn writable_layer(&self, id: InstanceId, _: Option<&Name>) -> Result<Option<Upper>> {
        self.faults.enter("writable_layer", id)?;
        let path = self.directory.join(id.to_string()).join("upper");
        Ok(path.is_dir().then_some(Upper { path, ids: None }))
    }

    fn root_host_id(&self, _: InstanceId, _: Option<&Name>) -> Result<u32> {
        Ok(0)
    }
}

//! The test bed: a server with fake drivers, on which tests start and stop agents.

use crate::{
    Drivers,
    engine::{Engine, context::EngineConfig, runtime_events::change_channel, section::Section},
    files::keyring,
    sections, testing,
};
use base::supervise::Scope;
use driver::{
    DriverError, Images,
    fake::{FakeBuilder, FakeImages, FakeInspect, FakeNetwork, FakePorts, FakeRuntime},
    image::BlobSource,
};
use model::{
    assignment::{Assignment, NameTable},
    image::ImageConfig,
    primitives::name::InstanceId,
    report::{InstanceReport, Phase},
    spec::ContainerKind,
};
use std::{
    io::Read,
    sync::{Arc, Mutex},
    time::Duration,
};

/// The id of the pod that most tests use.
pub const POD_ID: InstanceId = InstanceId(1);

/// A fake server. Its drivers and state directory outlive the agents that run on it.
pub struct TestBed {
    pub runtime: Arc<FakeRuntime>,
    pub network: Arc<FakeNetwork>,
    pub ports: Arc<FakePorts>,
    pub images: Arc<FakeImages>,
    pub builder: Arc<FakeBuilder>,
    pub peer_images: Arc<FakeImages>,
    pub inspect: Arc<FakeInspect>,
    pub names: Arc<Mutex<Vec<Arc<NameTable>>>>,
    pub directory: tempfile::TempDir,
}

/// A blob source that simulates other servers by reading from a second fake image store.
struct PeerSource(Arc<FakeImages>);

impl BlobSource for PeerSource {
    fn open(&self, _image: &str, digest: &str) -> driver::Result<Box<dyn Read + Send>> {
        let file = self.0.blob(digest).map_err(|error| DriverError::retryable(error.message))?;
        Ok(Box::new(file))
    }
}

/// An agent that runs on the test bed until it is dropped.
pub struct Agent {
    pub engine: Engine,
    pub scope: Scope,
}

impl Drop for Agent {
    fn drop(&mut self) {
        self.scope.stop();
    }
}

impl Drop for TestBed {
    /// Removes the directory with retries, because an agent that has just been stopped may still be writing to it.
    fn drop(&mut self) {
        let path = self.directory.path();
        for _ in 0..100 {
            std::thread::sleep(Duration::from_millis(5));
            if std::fs::remove_dir_all(path).is_ok() || !path.exists() {
                return;
            }
        }
    }
}

impl TestBed {
    pub fn new() -> Self {
        let directory = tempfile::tempdir().unwrap();
        let bed = Self {
            runtime: Arc::new(FakeRuntime::new(ContainerKind::App)),
            network: Arc::default(),
            ports: Arc::default(),
            images: Arc::default(),
            builder: Arc::default(),
            peer_images: Arc::default(),
            inspect: Arc::new(FakeInspect::new(&directory.path().join("pods"))),
            names: Arc::default(),
            directory,
        };
        bed.images.add(testing::DIGEST, config());
        bed
    }

    /// Returns the fake drivers for an agent on this server.
    pub fn drivers(&self) -> Drivers {
        let names = Arc::clone(&self.names);
        Drivers {
            shared: None,
            volumes: Vec::new(),
            runtimes: vec![self.runtime.clone()],
            inspect: self.inspect.clone(),
            network: self.network.clone(),
            reach: self.network.clone(),
            keys: self.network.clone(),
            ports: self.ports.clone(),
            images: self.images.clone(),
            content: self.images.clone(),
            builder: self.builder.clone(),
            in_background: |work| work(),
            backup_worker: |_| Err(model::Error::failed("the test bed has no backup worker")),
            name_demand: Arc::default(),
            write_tests: crate::WriteTests::OwnData,
            names: Arc::new(move |assignment| names.lock().unwrap().push(Arc::clone(&assignment.names))),
        }
    }

    /// Starts a new agent on this server.
    pub async fn agent(&self) -> Agent {
        self.agent_with(sections::built_in()).await
    }

    /// Starts a new agent with the given sections on this server.
    pub async fn agent_with(&self, sections: Vec<Box<dyn Section>>) -> Agent {
        let (callback, changed) = change_channel();
        self.runtime.set_changed(callback);
        let (drivers, elsewhere, scope) = (self.drivers(), Arc::clone(&self.peer_images), Scope::new());
        let setup = EngineConfig {
            server: testing::name("s1"),
            state_dir: self.directory.path().to_owned(),
            projected_dir: self.directory.path().join("given"),
            pod_work: tokio::sync::Semaphore::new(4).into(),
            drivers,
            sources: Arc::new(move |_| Arc::new(PeerSource(Arc::clone(&elsewhere)))),
            secrets: keyring::load(self.directory.path()),
            scope: scope.clone(),
        };
        Agent { engine: Engine::start(setup, sections, changed).await.unwrap(), scope }
    }
}

/// Returns the configuration of the image that all tests use.
pub fn config() -> ImageConfig {
    ImageConfig { command: vec!["serve".to_owned()], ..ImageConfig::default() }
}

impl Agent {
    /// Waits until the instance's report satisfies `wanted`. After a simulated minute, it panics and prints the full report.
    pub async fn wait_until(&self, id: InstanceId, what: &str, wanted: impl Fn(&InstanceReport) -> bool) -> InstanceReport {
        let mut wakes = self.engine.reports();
        let search = async {
            loop {
                if let Some(report) = self.instance(id).filter(|report| wanted(report)) {
                    return report;
                }
                wakes.changed().await.unwrap();
            }
        };
        let found = tokio::time::timeout(Duration::from_secs(60), search).await;
        found.unwrap_or_else(|_| panic!("{what}: {:#?}", self.engine.report()))
    }

    pub async fn wait_for_phase(&self, id: InstanceId, phase: Phase) -> InstanceReport {
        self.wait_until(id, &format!("phase {phase:?}"), |report| report.phase == phase).await
    }

    pub async fn wait_until_gone(&self, id: InstanceId) {
        let mut wakes = self.engine.reports();
        let search = async {
            while self.engine.0.lock().pods.contains_key(&id) {
                wakes.changed().await.unwrap();
            }
        };
        let found = tokio::time::timeout(Duration::from_secs(60), search).await;
        found.unwrap_or_else(|_| panic!("gone: {:#?}", self.engine.report()));
    }

    pub fn instance(&self, id: InstanceId) -> Option<InstanceReport> {
        self.engine.report().instances.remove(&id)
    }

    pub async fn assign(&self, generation: u64, change: impl FnOnce(&mut Assignment)) {
        self.engine.assign(assignment_with(generation, change)).await.unwrap();
    }
}

/// Returns an assignment with one container, `c1`, after applying `change` to it.
pub fn assignment_with(generation: u64, change: impl FnOnce(&mut Assignment)) -> Assignment {
    let mut assignment = testing::assignment(generation);
    assignment.pods.insert(POD_ID, testing::pod("c1", 5));
    change(&mut assignment);
    assignment
}

//! The helpers of the crate `lab`, for a simulated cluster.
//!
//! A test's body is ordinary blocking code. It runs as blocking work of the simulation, so the cluster runs and time passes only
//! while the body waits, for example for a command.

mod command;
mod streams;
mod wait;

pub use command::TestCommand;
pub use lab::{Output, command_line::words};
pub use wait::{advance, block_on, eventually};

use api::{
    Timestamp,
    image::ImageProgress,
    stream::LogLine,
    view::{ContainerView, JobView, ServerView},
};
use base::supervise::Scope;
use driver::{DriverError, runtime::PodRun};
use http::Method;
use serde::de::DeserializeOwned;
use sim::{Cluster, cluster::Server, os};
use std::{
    fs,
    path::{Path, PathBuf},
    time::Duration,
};

/// The simulated time that any step may take.
pub const TIMEOUT: Duration = Duration::from_secs(20);

/// Runs a test on a cluster with the servers `s1`, `s2` and so on. It has no image, and no registry answers.
pub fn up(servers: u8, body: impl FnOnce(&Lab) + Send + 'static) {
    let test = move || body(&Lab::start(servers));
    let (ended, trace) = os::simulate(0, async || Scope::blocking(test).await).unwrap();
    assert!(ended.is_ok() && trace.failures.is_empty(), "{}\n\n{}", trace.tail(), trace.failures.join("\n"));
}

/// Runs a test like [`up`], with the image `tiny`.
pub fn with_tiny(servers: u8, body: impl FnOnce(&Lab) + Send + 'static) {
    up(servers, |lab| {
        lab.import("tiny");
        body(lab);
    });
}

/// A test's simulated cluster.
pub struct Lab {
    pub cluster: Cluster,
    files: PathBuf,
}

impl Lab {
    /// Starts a cluster. Call it in blocking work of a simulation, as [`up`] does.
    pub fn start(servers: u8) -> Self {
        let lab = Self { cluster: block_on(Box::pin(Cluster::start(servers))).unwrap(), files: os::directory().join("files") };
        fs::create_dir(&lab.files).unwrap();
        for server in &lab.cluster.servers {
            server.fakes.images.faults.fail("pull", u32::MAX, DriverError::fatal("no registry answers"));
        }
        lab.ok(&["image", "delete", sim::IMAGE]);
        lab
    }

    /// Imports an image. The fake image store accepts any archive.
    pub fn import(&self, name: &str) {
        let (target, archive) = (format!("/v1/images:import?name={name}"), std::io::Cursor::new(name.to_owned()));
        let mut lines = block_on(self.cluster.root.upload::<ImageProgress>(Method::POST, &target, archive)).unwrap();
        while !matches!(block_on(lines.next()).unwrap().unwrap(), ImageProgress::Done { .. }) {}
    }

    /// Returns a temporary directory that the commands and the servers can see.
    pub fn files(&self) -> &Path {
        &self.files
    }

    #[track_caller]
    pub fn server(&self, name: &str) -> &Server {
        self.cluster.servers.iter().find(|server| server.name.as_str() == name).unwrap()
    }

    /// Builds a `roost` command that root runs on `s1`.
    pub fn command(&self, args: &[&str]) -> TestCommand {
        self.command_on("s1", args)
    }

    /// Builds a `roost` command that root runs on a server.
    pub fn command_on(&self, server: &str, args: &[&str]) -> TestCommand {
        let server = self.server(server);
        let command = TestCommand::new(&server.machine, args).env("HOME", server.layout.state().to_str().unwrap());
        command.env("ROOST_SOCKET", server.layout.socket().to_str().unwrap())
    }

    /// Builds a `roost` command for a machine outside the cluster, which reaches it only through saved contexts and their tokens.
    pub fn laptop(&self, line: &str) -> TestCommand {
        TestCommand::new(&os::current().machine, &words(line)).env("HOME", self.files.to_str().unwrap())
    }

    /// Runs a `roost` command without checking its exit code.
    #[track_caller]
    pub fn roost(&self, args: &[&str]) -> Output {
        self.command(args).run()
    }

    /// Runs a `roost` command and asserts that it exits with 0.
    #[track_caller]
    pub fn ok(&self, args: &[&str]) -> Output {
        self.roost(args).assert_code(0)
    }

    /// Runs a `roost` command and asserts that it exits with `code` and prints a line that starts with `error: `.
    #[track_caller]
    pub fn fails(&self, args: &[&str], code: i32) -> Output {
        let out = self.roost(args).assert_code(code);
        assert!(out.stderr.lines().any(|line| line.starts_with("error: ") && line.len() > 12), "no error message\n{out}");
        out
    }

    /// Runs a `roost` command with `-o json` and deserialises its output.
    #[track_caller]
    pub fn get<T: DeserializeOwned>(&self, args: &[&str]) -> T {
        let out = self.ok(&[args, &["-o", "json"]].concat());
        api::json::from_str(&out.stdout).unwrap_or_else(|error| panic!("{error}\n{out}"))
    }

    /// Runs a `roost` command with `-o json` and returns its output as untyped JSON.
    #[track_caller]
    pub fn json(&self, args: &[&str]) -> serde_json::Value {
        self.get(args)
    }

    /// Returns every container and job instance, as listed by `roost ls`.
    #[track_caller]
    pub fn containers(&self) -> Vec<ContainerView> {
        self.get(&["ls"])
    }

    /// Returns the container or instance with this name. Panics if it does not exist.
    #[track_caller]
    pub fn container(&self, name: &str) -> ContainerView {
        let found = self.containers().into_iter().find(|container| container.name == name);
        found.unwrap_or_else(|| panic!("no container {name} in `roost ls`"))
    }

    /// Returns the job with this name. Panics if it does not exist.
    #[track_caller]
    pub fn job(&self, name: &str) -> JobView {
        self.get(&["showjob", name])
    }

    /// Returns the instances of a job that are placed on `server`.
    #[track_caller]
    pub fn instances_on(&self, job: &str, server: &str) -> Vec<ContainerView> {
        let mut all = self.job(job).instances;
        all.retain(|one| one.server.as_ref().is_some_and(|at| at.as_str() == server));
        all
    }

    /// Returns the servers as listed by `roost server list`.
    #[track_caller]
    pub fn server_views(&self) -> Vec<ServerView> {
        self.get(&["server", "list"])
    }

    /// Returns the pods that a server's runtime runs.
    pub fn pods(&self, server: &str) -> Vec<PodRun> {
        let all = self.server(server).fakes.runtime.pods().into_values();
        all.filter(|(_, status)| status.pid.is_some()).map(|(pod, _)| pod).collect()
    }

    /// Returns the pod of a container or instance as its runtime got it, if it runs. During an upgrade it is the newer pod.
    #[track_caller]
    pub fn pod(&self, name: &str) -> Option<PodRun> {
        let view = self.containers().into_iter().filter(|container| container.name == name).max_by_key(|view| view.id)?;
        self.pods(view.server?.as_str()).into_iter().find(|pod| Some(pod.id) == view.id)
    }

    /// Reads a file below one of the mounts of a running container.
    #[track_caller]
    pub fn read(&self, name: &str, path: &str) -> Option<String> {
        fs::read_to_string(host_path(&self.pod(name)?, path)?).ok()
    }

    /// Writes a file below one of the mounts of a running container.
    #[track_caller]
    pub fn write(&self, name: &str, path: &str, text: &str) {
        fs::write(host_path(&self.pod(name).unwrap(), path).unwrap(), text).unwrap();
    }

    /// Makes the program of a running container print a line.
    #[track_caller]
    pub fn print(&self, name: &str, message: &str) {
        let (id, at) = (self.pod(name).unwrap().id, Timestamp(base::env::now_millis()));
        let server = self.cluster.servers.iter().find(|server| server.fakes.runtime.pid(id).is_some()).unwrap();
        server
            .fakes
            .inspect
            .log(id, "main", &LogLine { at, stderr: false, message: message.to_owned(), partial: false })
            .unwrap();
    }

    /// Makes the program of a running container exit, and waits until the manager knows that.
    #[track_caller]
    pub fn exit(&self, name: &str, code: i32) {
        let view = self.container(name);
        self.server(view.server.unwrap().as_str()).fakes.runtime.simulate_exit(view.id.unwrap(), Some(code));
        eventually(TIMEOUT, "the exit is reported", || self.container(name).exit_code == Some(code));
    }
}

/// Returns the file that the main container of a pod sees at `path`, if that is below one of its mounts.
pub fn host_path(pod: &PodRun, path: &str) -> Option<PathBuf> {
    pod.containers[0].mounts.iter().rev().find_map(|mount| {
        let inside = Path::new(path).strip_prefix(&mount.target).ok()?;
        Some(mount.source.iter().chain(mount.subpath.iter().flatten()).chain(inside).collect())
    })
}

/// Runs a `roost` command line and asserts that it exits with 0.
#[track_caller]
pub fn ok(lab: &Lab, line: &str) -> Output {
    lab.ok(&words(line))
}

/// Runs a `roost` command line and asserts that it exits with `code` and that standard error contains `message`.
#[track_caller]
pub fn fails(lab: &Lab, line: &str, code: i32, message: &str) {
    let out = lab.fails(&words(line), code);
    assert!(out.stderr.contains(message), "{out}");
}

/// Runs a `roost` command line with `input` on its standard input.
#[track_caller]
pub fn run_with_stdin(lab: &Lab, line: &str, input: &str) -> Output {
    lab.command(&words(line)).stdin(input).run()
}

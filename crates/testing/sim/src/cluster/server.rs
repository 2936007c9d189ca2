//! A simulated server: a machine with fake drivers, the real `dir` volume driver and a real agent.

use super::{
    binaries::Binaries,
    daemon::{Daemon, Main},
    handle::Handle,
    host::{RoleHost, Settings},
    layout::Layout,
    programs::Host,
    reboots::Reboots,
};
use crate::{
    os::{self, Machine, Process, network},
    stand_ins::{backup_worker, btrfs, database::DatabaseRuntime, shared_storage::UnmountedStorage},
};
use api::{
    Bytes, Cpu, Name,
    assignment::NameTable,
    cluster::server::ServerFacts,
    network::connectivity::{ConnectivityProbe, Outcome, ProbeKind},
    path::{AGENT_PORT, MANAGER_PORT},
    spec::ContainerKind,
};
use control::provider::Providers;
use driver::{
    Network as _,
    fake::{FakeBuilder, FakeImages, FakeInspect, FakeNetwork, FakePorts, FakeRuntime},
};
use http::Method;
use std::{
    cell::OnceCell,
    fs,
    net::{Ipv4Addr, SocketAddr},
    path::{Path, PathBuf},
    rc::Rc,
    sync::Arc,
    time::Duration,
};
use tokio::sync::watch;
use wire::{
    client::{Client, outage},
    identity::Identity,
};

/// The number of the server that runs the first manager.
pub const MANAGER_NUMBER: u8 = 1;

/// How often a server that shuts down asks its agent for the progress, and how long it waits for an answer.
const SHUTDOWN_POLL_INTERVAL: Duration = Duration::from_millis(200);
const SHUTDOWN_REQUEST_TIMEOUT: Duration = Duration::from_secs(15);

/// Returns the address of the server with this number, from the range for documentation.
pub const fn address(number: u8) -> Ipv4Addr {
    Ipv4Addr::new(192, 0, 2, number)
}

/// Returns the resources and capabilities that every server has.
pub fn facts() -> ServerFacts {
    ServerFacts {
        cpu: Cpu(16_000),
        memory: Bytes(64 << 30),
        arch: std::env::consts::ARCH.to_owned(),
        cgroups: "v2".to_owned(),
        version: env!("CARGO_PKG_VERSION").to_owned(),
        format: Some(api::FORMAT_VERSION),
        features: [
            "overlay",
            "nftables",
            "lxc",
            "bootstrap",
            "user namespaces",
            "projects",
            "policies",
            api::spec::EXTENDED_PODS,
            api::volume::external::EXTERNAL_VOLUMES,
            api::spec::ImageMount::FEATURE,
            api::spec::AppArmor::FEATURE,
            api::spec::HookCommand::FEATURE,
            api::primitives::gpu::FEATURE,
            api::network::switch::FEATURE,
        ]
        .map(str::to_owned)
        .into(),
        ..ServerFacts::default()
    }
}

/// Leaves the connection tests to the fake network. No machine answers for another address of the LAN, so every floating IP is
/// free.
struct EmptyLan(Arc<FakeNetwork>);

impl driver::Reach for EmptyLan {
    fn attempt(&self, probe: &ConnectivityProbe) -> Outcome {
        if matches!(probe.what, ProbeKind::Neighbour(_)) { Outcome::Silent } else { self.0.attempt(probe) }
    }

    fn ping(&self, all: &[driver::network::Pings]) -> Vec<Option<driver::network::Replies>> {
        self.0.ping(all)
    }

    fn host_routes(&self) -> driver::Result<api::network::paths::HostRoutes> {
        self.0.host_routes()
    }
}

/// A server's fake drivers. They keep what the kernel would keep, so they outlive the agent.
#[derive(Clone)]
pub struct Fakes {
    pub runtime: Arc<FakeRuntime>,
    pub network: Arc<FakeNetwork>,
    pub ports: Arc<FakePorts>,
    pub images: Arc<FakeImages>,
    pub inspect: Arc<FakeInspect>,
    pub builder: Arc<FakeBuilder>,
    /// The cards that the agent finds.
    pub gpus: Arc<watch::Sender<Vec<api::primitives::gpu::Gpu>>>,
    names: Arc<watch::Sender<Arc<NameTable>>>,
    pods_dir: PathBuf,
}

impl Fakes {
    fn new(directory: &Path) -> Self {
        let (network, ports, images, builder, gpus, names) = Default::default();
        let (runtime, pods_dir) = (Arc::new(FakeRuntime::new(ContainerKind::App)), directory.join("pods"));
        let inspect = Arc::new(FakeInspect::new(&pods_dir));
        Self { runtime, network, ports, images, inspect, builder, gpus, names, pods_dir }
    }

    /// Returns the names that the agent last gave to its DNS server.
    pub fn names(&self) -> Arc<NameTable> {
        Arc::clone(&self.names.borrow())
    }

    fn drivers(&self) -> agent::Drivers {
        let names = Arc::clone(&self.names);
        agent::Drivers {
            runtimes: vec![Arc::new(DatabaseRuntime::new(&self.runtime, self.pods_dir.clone()))],
            shared: Some(Arc::new(UnmountedStorage::default())),
            inspect: self.inspect.clone(),
            network: self.network.clone(),
            reach: Arc::new(EmptyLan(Arc::clone(&self.network))),
            keys: self.network.clone(),
            ports: self.ports.clone(),
            images: self.images.clone(),
            content: self.images.clone(),
            volumes: btrfs::local_drivers(),
            builder: self.builder.clone(),
            in_background: |work| work(),
            backup_worker: backup_worker::start,
            names: Arc::new(move |assignment| drop(names.send_replace(Arc::clone(&assignment.names)))),
            name_demand: Arc::default(),
            write_tests: agent::WriteTests::OwnData,
        }
    }
}

/// What a server is before it joins.
pub(super) struct Hardware {
    pub name: Name,
    /// The last byte of the server's address.
    pub number: u8,
    pub facts: ServerFacts,
    /// The providers of fleets, for a manager on this server.
    pub providers: Arc<dyn Providers>,
}

/// One server of the cluster.
#[derive(Clone)]
pub struct Server {
    pub name: Name,
    pub machine: Rc<Machine>,
    pub fakes: Fakes,
    pub layout: Layout,
    pub agent: Rc<Daemon>,
    /// The manager, which runs only while the server has that role.
    pub manager: Rc<Daemon>,
    pub binaries: Rc<Binaries>,
    pub role: Rc<RoleHost>,
    pub reboots: Rc<Reboots>,
}

impl Server {
    /// Creates an ordinary server that is switched off. Its agent first tries the manager at `manager`.
    pub(super) fn new(hardware: Hardware, identity: Identity, manager: SocketAddr) -> Self {
        let layout = Layout::of(&hardware.name);
        Self::with_layout(hardware, identity, manager, layout)
    }

    /// Like [`Self::new`], with directories that need not be named after the server.
    pub(super) fn with_layout(hardware: Hardware, identity: Identity, manager: SocketAddr, layout: Layout) -> Self {
        let Hardware { name, number, facts, providers } = hardware;
        let machine = Machine::new(address(number));
        let fakes = Fakes::new(&layout.state());
        let process = if number == MANAGER_NUMBER { "manager".to_owned() } else { format!("{name} manager") };
        let settings =
            Settings { name: name.clone(), machine: Rc::clone(&machine), identity: identity.clone().into(), providers };
        let role = RoleHost::new(settings, process, manager);
        let host = Handle::new(Rc::downgrade(&role));
        let saved = role.identity().clone();
        let binaries = Binaries::new(&name, &facts.arch, &machine, &role);
        let (gpus, reboots) = (Arc::clone(&fakes.gpus), Rc::<Reboots>::default());
        let options = agent::Options {
            server: name.clone(),
            manager,
            address: Some(machine.address.into()),
            follow: Arc::new(move |address| {
                host.get().into_iter().for_each(|host| host.followed.set(address));
                Ok(())
            }),
            renewed: Arc::new(move |identity| {
                saved.replace(identity.clone());
                Ok(())
            }),
            identity,
            state_dir: layout.agent(),
            run_dir: layout.run(),
            listen: (Ipv4Addr::UNSPECIFIED, AGENT_PORT).into(),
            pod_work: tokio::sync::Semaphore::new(4).into(),
            facts,
            find_gpus: Some(Arc::new(move || gpus.borrow().clone())),
            tunnel_socket: Some(layout.socket()),
            discovery_socket: None,
            forget_on_refusal: true,
            binary_host: Some(Arc::new(Handle::new(Rc::downgrade(&binaries)))),
            reboot_host: Some(Arc::new(Handle::new(Rc::downgrade(&reboots)))),
            member_host: Some(Arc::new(Handle::new(Rc::downgrade(&role)))),
        };
        let agent = Daemon::new(format!("{name} agent"), &machine, agent_main(options, fakes.clone(), Rc::clone(&role)));
        binaries.agent.get_or_init(|| Rc::clone(&agent));
        Self { name, machine, binaries, fakes, layout, agent, manager: Rc::clone(&role.manager), role, reboots }.with_restart()
    }

    /// Lets the server's agent reboot it.
    fn with_restart(self) -> Self {
        // The copy must not own the value that owns it.
        let (copy, reboots) = (Self { reboots: Rc::default(), ..self.clone() }, Rc::downgrade(&self.reboots));
        let init = OnceCell::new();
        let restart = move |downtime: Duration| {
            let (server, reboots) = (copy.clone(), reboots.upgrade().unwrap_or_default());
            let init: &Rc<Process> = init.get_or_init(|| Process::new(&format!("{} init", copy.name), &copy.machine));
            init.spawn(async move {
                tokio::time::sleep(SHUTDOWN_POLL_INTERVAL).await;
                server.shut_down().await;
                tokio::time::sleep(downtime).await;
                Self { reboots, ..server }.power_on();
            });
        };
        self.reboots.restart.get_or_init(|| Box::new(restart));
        self
    }

    /// Returns the server as a host of pods, whose addresses begin with `subnet`.
    pub(super) fn host(&self, subnet: [u8; 3]) -> Host {
        Host { machine: Rc::clone(&self.machine), runtime: self.fakes.runtime.clone(), volumes: self.layout.volumes(), subnet }
    }

    /// Gives the server the address that ends in `number`, as a DHCP server may.
    pub fn change_address(&self, number: u8) {
        os::note(format_args!("{} has the address {} now", self.name, address(number)));
        network::set_address(self.machine.address, address(number));
    }

    /// Cuts the power. Processes, pods and connections end without notice, and the ledger may lose what was not flushed.
    pub fn power_off(&self) {
        os::note(format_args!("{} loses power", self.name));
        network::set_powered(self.machine.address, false);
        self.role.stop();
        self.agent.stop();
        let runtime = &self.fakes.runtime;
        runtime.pods().into_keys().filter(|id| runtime.pid(*id).is_some()).for_each(|id| runtime.simulate_exit(id, None));
        self.fakes.network.clear().ok();
        fs::remove_dir_all(self.layout.run()).ok();
        if let Err(error) = self.machine.lose_unsynced_writes(&self.layout.agent().join("ledger")) {
            os::fail(format!("the power cut cannot be applied to the ledger: {error}"));
        }
    }

    /// Shuts the server down in order, as its daemon does: the agent stops the pods, and the power goes off. Returns false if the
    /// agent stopped answering before it had finished.
    pub async fn shut_down(&self) -> bool {
        os::note(format_args!("{} shuts down", self.name));
        let agent = Client::unix(self.layout.run().join(outage::SOCKET)).with_timeout(SHUTDOWN_REQUEST_TIMEOUT);
        let is_complete = loop {
            match agent.send::<(), usize>(Method::POST, agent::SHUTDOWN_PATH, &()).await {
                Ok(1..) => tokio::time::sleep(SHUTDOWN_POLL_INTERVAL).await,
                answer => break answer.is_ok(),
            }
        };
        let runtime = &self.fakes.runtime;
        if let Some(id) = runtime.pods().into_keys().find(|id| is_complete && runtime.pid(*id).is_some()) {
            os::fail(format!("pod {id} still runs, although {} has finished its shutdown", self.name));
        }
        // The host flushes its disks at the end of a shutdown.
        if is_complete {
            self.machine.record_sync_below(&self.layout.agent().join("ledger"));
        }
        self.power_off();
        is_complete
    }

    /// Boots the server if it is off, and starts any of its programs that have been stopped.
    pub fn power_on(&self) {
        if !network::is_powered(self.machine.address) {
            os::note(format_args!("{} boots", self.name));
            self.machine.boot();
            self.reboots.boots.set(self.reboots.boots.get() + 1);
            network::set_powered(self.machine.address, true);
        }
        self.role.start();
        self.agent.start();
    }
}

fn agent_main(options: agent::Options, fakes: Fakes, role: Rc<RoleHost>) -> Main {
    Box::new(move |scope| {
        let options = match role.runs_manager() {
            true => {
                agent::Options { manager: (Ipv4Addr::LOCALHOST, MANAGER_PORT).into(), tunnel_socket: None, ..options.clone() }
            }
            false => agent::Options { manager: role.followed.get(), ..options.clone() },
        };
        let options = agent::Options { identity: Identity::clone(&role.identity().current()), ..options };
        let (callback, changed) = agent::change_channel();
        fakes.runtime.set_changed(callback);
        let running = agent::run(options, fakes.drivers(), changed, scope);
        Box::pin(async move { running.await.map_err(|error| error.to_string()) })
    })
}

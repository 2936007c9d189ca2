//! The `roost agent` process: assembles the real drivers and runs the agent with them.

use crate::{
    binaries::{host::Binaries, selection::Directory},
    config::{self, Config, Locked},
    machine,
    member::host::{self, Host},
    processes::{daemon, dns_server},
};
use agent::Drivers;
use api::{
    Error, Kind, Result, cluster::server::ServerFacts, network::dataplane::WIREGUARD_INTERFACE, path, spec::ContainerKind,
};
use base::{supervise::Scope, sync::IgnorePoison as _};
use driver::{
    BuildNetworkDriver, DriverError, Network, Runtime,
    runtime::{Inspect, PodChanged},
};
use std::{
    ffi::OsString,
    net::{Ipv4Addr, SocketAddr},
    path::{Path, PathBuf},
    sync::Arc,
};
use wire::identity::Identity;

/// The parent cgroup of all pods.
const CGROUP: &str = "roost";
/// Returns how many pods may be started or stopped concurrently: twice the number of processors, because half of that work waits
/// for disks.
fn parallel() -> usize {
    std::thread::available_parallelism().map_or(2, std::num::NonZero::get) * 2
}

fn own_program() -> PathBuf {
    std::env::current_exe().unwrap_or_else(|_| PathBuf::from("/proc/self/exe"))
}

fn self_command(subcommand: &str) -> Vec<OsString> {
    vec![own_program().into_os_string(), OsString::from(subcommand)]
}

fn runtime_options() -> runtime::Options {
    runtime::Options {
        run_dir: config::run_path("pods"),
        state_dir: config::state_path("pods"),
        log_dir: config::state_path("pod-logs"),
        cgroup_parent: CGROUP.to_owned(),
        volatile: false,
        shim: self_command("shim"),
    }
}

fn unusable(what: &'static str) -> impl Fn(DriverError) -> Error {
    move |error| Error::new(Kind::Failed, format!("{what} cannot be used")).detail(error.message)
}

/// The parent cgroup of the commands that image builds run.
const BUILDS_CGROUP: &str = "roost-builds";

/// Returns the runtime options for build commands, which have their own directories and cgroup, apart from the cluster's pods.
fn build_options() -> runtime::Options {
    runtime::Options {
        run_dir: config::run_path("builds"),
        state_dir: config::state_path("builds/pods"),
        log_dir: config::state_path("builds/pod-logs"),
        cgroup_parent: BUILDS_CGROUP.to_owned(),
        volatile: true,
        shim: self_command("shim"),
    }
}

/// Creates the image builder from the agent's image store and build network driver.
fn builder(
    images: &Arc<image::ContentStore>,
    build_network: Arc<dyn BuildNetworkDriver>,
    outer: Option<PathBuf>,
) -> Result<Arc<dyn driver::Builder>> {
    let broken = |error: runtime::Error| unusable("the runtime of builds")(error.into());
    let store = Arc::clone(images);
    let tools = build::Drivers {
        apt_settings: Arc::new(move |dir: &Path, target: &Path| store.share_apt_settings(dir, target)),
        runtime: Arc::new(runtime::Oci::new(build_options(), Box::new(|_| {})).map_err(broken)?),
        inspect: Arc::new(runtime::Inspector::new(build_options()).map_err(broken)?),
        budget: Arc::new(runtime::BuildCgroup::new(BUILDS_CGROUP).map_err(broken)?),
        networks: build_network,
        images: Arc::clone(images) as Arc<dyn driver::Images>,
        layers: Arc::clone(images) as Arc<dyn driver::Layers>,
    };
    let options = build::Options { state_dir: config::state_path("builds"), network: outer };
    let builder = build::Builder::new(options, tools).map_err(|error| unusable("builds")(error.into()))?;
    Ok(Arc::new(builder))
}

/// Creates the OCI runtime, and the runtime for system containers if LXC is installed.
fn create_runtimes(changed: PodChanged) -> Result<Vec<Arc<dyn Runtime>>> {
    let changed: Arc<PodChanged> = Arc::new(changed);
    let callback = |changed: &Arc<PodChanged>| -> PodChanged {
        let changed = Arc::clone(changed);
        Box::new(move |id| changed(id))
    };
    let start = |error: runtime::Error| unusable("the container runtime")(error.into());
    let mut runtimes: Vec<Arc<dyn Runtime>> =
        vec![Arc::new(runtime::Oci::new(runtime_options(), callback(&changed)).map_err(start)?)];
    if machine::has_program("lxc-start") {
        runtimes.push(Arc::new(runtime::Lxc::new(runtime_options(), callback(&changed)).map_err(start)?));
    }
    Ok(runtimes)
}

/// Creates the container runtimes without a change callback, for cleaning up.
pub fn runtimes() -> Result<Vec<Arc<dyn Runtime>>> {
    create_runtimes(Box::new(|_| {}))
}

/// Creates the runtime of image builds on its own, for cleaning up.
pub fn build_runtime() -> Result<Arc<dyn Runtime>> {
    let start = |error: runtime::Error| unusable("the runtime of builds")(error.into());
    Ok(Arc::new(runtime::Oci::new(build_options(), Box::new(|_| {})).map_err(start)?))
}

/// Removes the cgroups that held pods and Roost's own processes, and the AppArmor policy of the pods.
pub fn remove_cgroups() -> std::result::Result<(), String> {
    runtime::remove_apparmor();
    let removed = [CGROUP, BUILDS_CGROUP].map(runtime::remove_cgroup_parent);
    removed.into_iter().chain([runtime::remove_reserve()]).collect::<runtime::Result<()>>().map_err(|error| error.to_string())
}

/// Creates the driver for shares and storage pools.
pub fn shared() -> storage::shared::SharedDriver {
    storage::shared::SharedDriver::new(storage::shared::Layout { run: path::RUN_DIR.into(), state: config::state_path("agent") })
}

/// Creates the network driver.
pub fn network() -> Result<Arc<dyn Network>> {
    kernel_network().map(|network| network as Arc<dyn Network>)
}

fn kernel_network() -> Result<Arc<net::KernelNetwork>> {
    let wireguard = net::wireguard::Options {
        keys: config::state_path("wireguard"),
        sockets: config::run_path("wireguard"),
        program: self_command("wireguard"),
        kernel: true,
    };
    let relay_program = self_command(net::relay::SUBCOMMAND);
    let network =
        net::KernelNetwork::new(net::Options { relay_program, ..net::Options::new(Path::new(path::RUN_DIR), wireguard) });
    network.map(Arc::new).map_err(|error| unusable("the network")(error.into()))
}

/// Returns the resources and capabilities that this server reports to the cluster, and its public WireGuard key.
fn facts(network: &net::KernelNetwork) -> ServerFacts {
    let key = network.keys().public(WIREGUARD_INTERFACE);
    let wireguard = key.inspect_err(|error| tracing::warn!(%error, "this server cannot provide encrypted networks")).ok();
    let mut facts = ServerFacts { wireguard, ..machine::facts() };
    facts.features.extend([api::spec::EXTENDED_PODS, api::volume::external::EXTERNAL_VOLUMES].map(str::to_owned));
    facts.features.push(api::spec::ImageMount::FEATURE.to_owned());
    facts.features.extend(apparmor_features());
    facts.features.push(api::spec::HookCommand::FEATURE.to_owned());
    facts.features.push(api::primitives::gpu::FEATURE.to_owned());
    if network.can_isolate_projects() {
        facts.features.extend([api::network::isolation::FEATURE, api::network::policies::FEATURE].map(str::to_owned));
    }
    facts
}

/// Loads the AppArmor profile of containers, and returns the features that tell the cluster whether it applies.
fn apparmor_features() -> Vec<String> {
    let mut features = vec![api::spec::AppArmor::FEATURE.to_owned()];
    match runtime::install_apparmor() {
        Ok(()) => features.push(api::spec::AppArmor::ENFORCED.to_owned()),
        Err(runtime::AppArmorGap::Off) => {}
        Err(gap) => tracing::warn!(%gap, "containers run without Roost's AppArmor profile"),
    }
    features
}

fn options(config: &Config, identity: Identity, facts: ServerFacts) -> agent::Options {
    let gpus = std::sync::Mutex::new(runtime::GpuInventory::default());
    agent::Options {
        server: config.name.clone(),
        // Reach a local manager over loopback, which works whatever happens to the network.
        manager: if config.manager { (Ipv4Addr::LOCALHOST, config.control.port()).into() } else { config.control },
        address: (!config.translated).then_some(config.address),
        follow: Arc::new(|manager| Locked::open(Path::new(path::STATE_DIR))?.update(|config| config.control = manager)),
        identity,
        renewed: Arc::new(|identity| identity.save(&config::identity_path())),
        state_dir: config::state_path("agent"),
        run_dir: PathBuf::from(path::RUN_DIR),
        listen: SocketAddr::from((Ipv4Addr::UNSPECIFIED, path::AGENT_PORT)),
        pod_work: tokio::sync::Semaphore::new(parallel()).into(),
        facts,
        find_gpus: Some(Arc::new(move || gpus.lock().ignore_poison().current())),
        tunnel_socket: (!config.manager).then(|| PathBuf::from(path::SOCKET)),
        discovery_socket: Some(PathBuf::from(path::DISCOVERY_DIR).join(path::DISCOVERY_SOCKET)),
        forget_on_refusal: true,
        binary_host: Some(Arc::new(Binaries::new(Directory::default(), own_program(), daemon::reload))),
        reboot_host: Some(Arc::new(crate::reboot::Host::detect())),
        member_host: Some(Arc::new(Host { was_manager: config.manager, run: base::env::seed() })),
    }
}

/// Runs the agent until it receives SIGTERM or SIGINT.
pub fn run() -> Result<()> {
    let config = config::require()?;
    let identity = Identity::load(&config::identity_path())?;
    config::create_private_dir(&PathBuf::from(path::RUN_DIR))?;
    agent::release_reserve_if_full(&config::state_path("agent"));
    let (changed, receiver) = agent::change_channel();
    let runtimes = create_runtimes(changed)?;
    let inspect: Arc<dyn Inspect> =
        Arc::new(runtime::Inspector::new(runtime_options()).map_err(|error| unusable("the runtime")(error.into()))?);
    let outer = Some(PathBuf::from(path::OUTER_NETWORK)).filter(|path| path.exists());
    let images = image::ContentStore::open(image::Options {
        network: outer.clone(),
        pace: || runtime::pace_background(CGROUP),
        // Use `/proc/self/exe`, so that the unpacker is the same build as this process even if the binary has been replaced on
        // disk.
        ..image::Options::new(config::state_path("images"), vec!["/proc/self/exe".into(), "unpack".into()])
    });
    let images = Arc::new(images.map_err(unusable("the image store"))?);
    let network = kernel_network()?;
    let builder = builder(&images, Arc::clone(&network) as Arc<dyn BuildNetworkDriver>, outer)?;
    debug_assert!(runtimes.iter().any(|runtime| runtime.info().kind == ContainerKind::App));
    let run_dir = Path::new(path::RUN_DIR);
    agent::mount_projected_tmpfs(run_dir).map_err(|error| Error::failed(format!("cannot mount a tmpfs for secrets: {error}")))?;
    let options = options(&config, identity, facts(&network));
    daemon::serve("agent", |scope: Scope| async move {
        scope.job(host::keep_cleaning_up());
        scope.job(crate::member::comparison::keep_checking());
        let name_demand = Arc::<driver::NameDemand>::default();
        let names = dns_server::start(config.domain, Arc::clone(&name_demand), &scope);
        let content = Arc::clone(&images) as Arc<dyn driver::Content>;
        let ports = Arc::new(net::ServerPorts::default());
        let reach = Arc::clone(&network) as Arc<dyn driver::Reach>;
        let keys = Arc::new(network.keys().clone());
        let shared = shared();
        let (volumes, shared) = (storage::local().into_iter().chain(shared.drivers()).collect(), Some(Arc::new(shared) as _));
        let drivers = Drivers {
            runtimes,
            volumes,
            shared,
            inspect,
            network,
            reach,
            keys,
            ports,
            images,
            content,
            builder,
            names,
            name_demand,
            write_tests: agent::WriteTests::All,
            in_background: runtime::run_in_background,
            backup_worker: agent::BackupWorker::spawn,
        };
        let ended = agent::run(options, drivers, receiver, scope).await;
        ended.map_err(|error| Error::from_chain(Kind::Failed, "the agent ended", &error))
    })
}

//! Assembles and runs the agents of hollow servers.

use crate::{
    Result,
    census::Census,
    network::HollowNetwork,
    runtime::HollowRuntime,
    server::{self, MANAGER, Server},
};
use api::{Error, assignment::Assignment, path::AGENT_PORT};
use base::supervise::Scope;
use driver::{
    Archives as _, NameDemand,
    fake::{FakeBuilder, FakeImages, FakeInspect, FakeNetwork, FakePorts},
};
use futures_util::{StreamExt as _, TryStreamExt as _, stream};
use std::{
    fs,
    path::PathBuf,
    sync::{Arc, LazyLock, Once},
};
use tokio::sync::Semaphore;
use wire::identity::Identity;

/// The maximum number of agents that wait for their first assignment at once. Each assignment lists all servers, and one thread
/// decodes them, so with more the agents' own requests would time out.
const STARTS_MAX: usize = 100;
/// The name of the first instance of the benchmark's first job. Every hundredth server looks it up.
const NAME: &str = "job1-1.job1";

/// The agents share one queue of starts, as they share the processors. Each then starts its pods in one short burst, as it would on
/// a machine of its own.
static POD_WORK: LazyLock<Arc<Semaphore>> = LazyLock::new(|| Semaphore::new(32).into());

/// Runs the agents until one of them fails. `image` is the archive of the image that all servers have.
pub async fn run(servers: Vec<Server>, image: Vec<u8>, census_file: PathBuf) -> Result<()> {
    let (process, census) = (Scope::new(), Census::default());
    process.component("census", census.clone().publish(census_file));
    let starts =
        stream::iter(&servers).map(Ok).try_for_each_concurrent(STARTS_MAX, |server| start(server, &image, &census, &process));
    tokio::select! {
        started = starts => started?,
        () = process.stopping() => {}
    }
    Ok(process.join().await?)
}

/// Starts a server's agent, and waits until it has applied its first assignment.
async fn start(server: &Server, image: &[u8], census: &Census, process: &Scope) -> Result<()> {
    let (options, network, scope) = (options(server)?, Arc::new(HollowNetwork::default()), Scope::new());
    // The agent takes an existing directory for its disk reserve, and does not allocate the 32 MiB.
    fs::create_dir_all(options.state_dir.join("kept"))?;
    let (callback, changed) = agent::change_channel();
    let mut drivers = drivers(server, image, HollowRuntime::new(census, callback), &network)?;
    if server.number % 100 == 1 {
        drivers.names = Arc::new(look_up(Arc::clone(&drivers.name_demand), census.clone()));
    }
    let running = agent::run(options, drivers, changed, scope.clone());
    scope.component("agent", async move { running.await.map_err(|error| error.to_string()) });
    let name = server.name.clone();
    process.component("server", async move { scope.join().await.map_err(|why| format!("{name}: {why}")) });
    network.applied.notified().await;
    census.add("servers", 1);
    Ok(())
}

/// Returns a fake DNS server that asks the manager for [`NAME`]. When the name arrives, it adds 1 to `resolving` in the census.
fn look_up(demand: Arc<NameDemand>, census: Census) -> impl Fn(&Assignment) {
    let counted = Once::new();
    move |assignment| {
        let exists = assignment.names.names.contains_key(NAME);
        if assignment.names.covered.is_some() {
            demand.record_use(NAME, exists);
        }
        if exists {
            counted.call_once(|| census.add("resolving", 1));
        }
    }
}

fn options(server: &Server) -> Result<agent::Options> {
    Ok(agent::Options {
        server: server.name.clone(),
        manager: MANAGER,
        address: Some(server.address),
        // The manager never moves, and no run lasts as long as a certificate.
        follow: Arc::new(|_| Ok(())),
        renewed: Arc::new(|_| Ok(())),
        identity: Identity::load(&server.identity_dir())?,
        state_dir: server.directory.join("lib"),
        run_dir: server.directory.join("run"),
        listen: (server.address, AGENT_PORT).into(),
        pod_work: Arc::clone(&POD_WORK),
        facts: server::facts(),
        tunnel_socket: None,
        discovery_socket: None,
        forget_on_refusal: true,
        binary_host: None,
        reboot_host: None,
        find_gpus: None,
        member_host: None,
    })
}

fn drivers(server: &Server, mut image: &[u8], runtime: HollowRuntime, network: &Arc<HollowNetwork>) -> Result<agent::Drivers> {
    let (images, inspect) = (Arc::new(FakeImages::new()), Arc::new(FakeInspect::new(&server.directory.join("pods"))));
    images.faults.stop_recording();
    inspect.faults.stop_recording();
    // A fetch from another server of this process could wait for a blocking thread while it occupies the last one.
    images.import(&mut image, "image", &|_| {})?;
    Ok(agent::Drivers {
        runtimes: vec![Arc::new(runtime)],
        shared: None,
        inspect,
        network: network.clone(),
        reach: Arc::new(FakeNetwork::new()),
        keys: Arc::new(FakeNetwork::new()),
        ports: Arc::new(FakePorts::default()),
        images: images.clone(),
        content: images,
        volumes: Vec::new(),
        builder: Arc::new(FakeBuilder::default()),
        in_background: |work| work(),
        backup_worker: |_| Err(Error::failed("a hollow server makes no backups")),
        names: Arc::new(|_| {}),
        name_demand: Arc::default(),
        // All agents share one disk and one pool of threads, so their tests would delay each other and seem to hang.
        write_tests: agent::WriteTests::Off,
    })
}

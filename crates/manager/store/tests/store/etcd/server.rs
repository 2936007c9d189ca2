//! Runs members of etcd on loopback addresses.

use std::{
    collections::BTreeMap,
    fs,
    net::IpAddr,
    path::{Path, PathBuf},
    process::{Child, Command},
    time::Duration,
};
use store::{
    Event, Replica as _, Watch,
    etcd::{Etcd, QUOTA, Settings, Start, TlsFiles, Version, environment},
};

pub const PEER_PORT: u16 = 17447;
pub const TIMEOUT: Duration = Duration::from_secs(30);

/// One test's version of etcd, directory, certificate and three addresses.
pub struct Setup {
    program: PathBuf,
    version: Version,
    directory: tempfile::TempDir,
    pub addresses: [IpAddr; 3],
}

fn run(command: &mut Command) -> String {
    let output = command.output().unwrap();
    assert!(output.status.success(), "{command:?}: {}", String::from_utf8_lossy(&output.stderr));
    String::from_utf8(output.stdout).unwrap()
}

/// Returns the etcd of a Debian release. That of another release than the machine's is unpacked into the user's cache.
fn program(release: &str) -> PathBuf {
    if fs::read_to_string("/etc/os-release").unwrap().contains(&format!("VERSION_CODENAME={release}")) {
        return "/usr/bin/etcd".into();
    }
    let unpacked =
        run(Command::new(concat!(env!("CARGO_MANIFEST_DIR"), "/../../../.ci/cached")).args(["debs", release, "etcd-server"]));
    Path::new(unpacked.trim()).join("root/usr/bin/etcd")
}

impl Setup {
    pub fn new(release: &str) -> Self {
        let program = program(release);
        let version = Version::parse(&run(Command::new(&program).arg("--version").envs(environment()))).unwrap();
        let directory = tempfile::tempdir().unwrap();
        let [a, b] = base::env::random_bytes::<2>();
        let addresses = [1u8, 2, 3].map(|n| IpAddr::from([127, a, b, n]));
        let names = addresses.map(|address| format!("IP:{address}")).join(",");
        let request = "req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN=store -keyout key -out certificate";
        let arguments = format!("{request} -addext subjectAltName={names}");
        run(Command::new("openssl").args(arguments.split(' ')).current_dir(directory.path()));
        Self { program, version, directory, addresses }
    }

    /// Returns the settings of a new cluster at one of the addresses, in a new directory.
    pub fn settings(&self, index: usize) -> Settings {
        let root = self.directory.path();
        let directory = tempfile::tempdir_in(root).unwrap().keep();
        Settings {
            name: format!("m{index}"),
            data_dir: directory.join("data"),
            socket_dir: directory,
            listen: self.addresses[index],
            advertise: self.addresses[index],
            peer_port: PEER_PORT,
            peers: BTreeMap::new(),
            token: "test".to_owned(),
            start: Start::New,
            tls: TlsFiles { certificate: root.join("certificate"), key: root.join("key"), trusted: root.join("certificate") },
            quota: QUOTA,
            // A single member starts sooner with a short timeout.
            election_timeout: Duration::from_millis(70),
        }
    }

    pub async fn start(&self, settings: Settings) -> Server {
        let store = Etcd::connect(&settings.socket(), PEER_PORT).await.unwrap();
        let server = Server { process: self.spawn(&settings), settings, store };
        eventually(|| server.store.status()).await;
        server
    }

    pub async fn restart(&self, server: &mut Server) {
        server.kill();
        server.process = self.spawn(&server.settings);
        let store = &server.store;
        eventually(|| store.status()).await;
    }

    fn spawn(&self, settings: &Settings) -> Child {
        let _ = fs::remove_file(settings.socket());
        let start = settings.invocation(self.version);
        Command::new(&self.program).args(start.args).current_dir(start.directory).env_clear().envs(start.env).spawn().unwrap()
    }
}

/// A running member with a client. Dropping it kills the member and deletes its data.
pub struct Server {
    pub process: Child,
    pub settings: Settings,
    pub store: Etcd,
}

impl Server {
    pub async fn connect(&self) -> Etcd {
        Etcd::connect(&self.settings.socket(), PEER_PORT).await.unwrap()
    }

    pub fn kill(&mut self) {
        let _ = self.process.kill();
        let _ = self.process.wait();
    }
}

impl Drop for Server {
    fn drop(&mut self) {
        self.kill();
        let _ = fs::remove_dir_all(&self.settings.data_dir);
    }
}

/// Repeats a call until it succeeds.
pub async fn eventually<T, F: Future<Output = store::Result<T>>>(call: impl Fn() -> F) -> T {
    let deadline = base::env::instant() + TIMEOUT;
    loop {
        match call().await {
            Ok(value) => return value,
            Err(error) => assert!(base::env::instant() < deadline, "{error}"),
        }
        tokio::time::sleep(Duration::from_millis(30)).await;
    }
}

pub async fn next_event(watch: &mut Watch) -> Event {
    tokio::time::timeout(TIMEOUT, watch.next()).await.unwrap().unwrap()
}

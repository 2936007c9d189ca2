//! `roost restore`: turns this empty machine into one of the servers in a cluster's backup, with that server's name and key.
//!
//! The configuration file, which makes the machine a server, is written last. A failed restore removes what it has written. If a
//! restore is killed, the next one cleans up after it.

mod data;

use crate::{
    commands::{down, up},
    config::{self, Config},
    machine,
    member::files::Files,
    print_output, print_progress,
};
use api::{
    ClusterState, Error, Name, Result, Timestamp,
    backup::{Point, Recovery, ResticSnapshot, Subject, contents},
    cluster::server::ServerSpec,
    collections::CollectMap as _,
    path,
};
use backup::{Index, Scratch, error_context};
use control::recover::{
    RecoveredStore, ServerContents,
    advice::{Advice, quoted},
    choice::Request,
};
use std::{
    collections::BTreeMap,
    fs::{self, File},
    net::{IpAddr, SocketAddr, TcpStream},
    path::Path,
    time::Duration,
};
use wire::{
    encryption::Keys,
    identity::{self, Identity},
};

/// The directory for a restore's temporary files. While it exists, everything in the state directory belongs to an unfinished
/// restore.
const SCRATCH_DIR: &str = "restoring";
/// The connection timeout when checking whether a server from the backup is still running.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(1);
/// The exit code of a dry run that would change something.
const WOULD_CHANGE: u8 = 2;

/// Restores the server, starts the daemon and waits until the server is alive. A dry run only prints the plan.
pub fn run(request: &Recovery) -> Result<u8> {
    let lock = lock_empty_machine()?;
    let restored = Restoration::read(request).and_then(Restoration::execute);
    let Ok(Some((config, notes))) = restored else {
        down::remove_dir(Path::new(path::STATE_DIR)).map_err(error_context("remove the unfinished restore"))?;
        return restored.map(|_| WOULD_CHANGE);
    };
    fs::remove_dir_all(config::state_path(SCRATCH_DIR)).map_err(error_context("remove the scratch directory"))?;
    drop(lock);
    notes.iter().for_each(|note| base::stdio::note(&format!("note: {note}")));
    up::start_daemon()?;
    up::block_on(up::wait_until_alive(&config))?;
    print_progress(&format!("server {} is restored at {}, and starts its containers", config.name, config.address));
    Ok(0)
}

/// Checks that this machine has no Roost state to lose, and takes the lock that excludes other restores.
fn lock_empty_machine() -> Result<File> {
    let (state, hint) = (Path::new(path::STATE_DIR), "to delete all of Roost on this machine: roost down");
    if let Some(config) = config::load()? {
        let error = Error::conflict(format!(
            "this machine is server {}, but a cluster can be restored only on a machine that is not a server",
            config.name
        ));
        return Err(error.hint("for a volume, container or database: roost backup restore <name>"));
    }
    config::create_private_dir(state)?;
    // Lock the run directory, because the store takes its own lock on the state directory.
    config::create_private_dir(Path::new(path::RUN_DIR))?;
    let lock = File::open(path::RUN_DIR).map_err(error_context("open the run directory"))?;
    lock.try_lock().map_err(|_| Error::conflict("another restore is running on this machine"))?;
    if config::state_path(SCRATCH_DIR).exists() {
        down::unmount_below(state);
        down::empty_dir(state).map_err(error_context("remove the unfinished restore"))?;
    }
    let mut entries = fs::read_dir(state).map_err(error_context("read the state directory"))?.flatten();
    if entries.any(|entry| entry.file_name() != "lost+found" && entry.file_name() != "log") {
        return Err(Error::conflict(format!("{} is not empty", path::STATE_DIR)).hint(hint));
    }
    Ok(lock)
}

fn scratch(request: &Recovery, name: &str) -> Result<Scratch> {
    Scratch::new(request.access.clone(), &config::state_path(SCRATCH_DIR).join(name))
}

/// Returns the command line of a restore, without its `--point` and its keys.
fn command_line(request: &Recovery) -> String {
    let mut words = vec![format!("roost restore {}", quoted(&request.access.repository))];
    words.extend(request.server.iter().map(|server| format!("--server {server}")));
    words.extend(request.all.then(|| "--all".to_owned()));
    words.extend(request.advertise.map(|address| format!("--advertise {address}")));
    words.extend(request.manager.map(|address| format!("--manager {address}")));
    words.join(" ")
}

struct Restoration<'a> {
    request: &'a Recovery,
    point: Point,
    /// All snapshots of the repository.
    snapshots: Vec<ResticSnapshot>,
    indexes: BTreeMap<Name, Index>,
    state: RecoveredStore,
    keys: String,
}

impl<'a> Restoration<'a> {
    fn read(request: &'a Recovery) -> Result<Self> {
        let scratch = scratch(request, ".state")?;
        let (snapshots, subject) = (scratch.repository.list()?, Subject::Cluster.to_string());
        let mut points = Point::from_snapshots(&snapshots);
        points.retain(|point| point.series.subject == subject);
        if points.is_empty() {
            return Err(Error::not_found(format!("{} holds no backup of a cluster", request.access.repository)));
        }
        if request.dry_run {
            points.iter().for_each(|point| base::stdio::note(&point.summary()));
        }
        let (id, now, command) = (request.point.as_deref(), Timestamp(base::env::now_millis()), command_line(request));
        let point = Request { snapshots: &snapshots, subject: &subject, id, backup: None, now, command: &command }.choose()?;
        let indexes = point.parts.iter().map(|(server, id)| Ok((server.clone(), scratch.open(id)?)));
        let indexes = indexes.collect::<Result<BTreeMap<_, _>>>()?;
        scratch.fetch(&indexes[&point.lead], Some(&[contents::STATE.to_owned()]), &drop)?;
        let state = scratch.state()?;
        Ok(Self { request, point, snapshots, indexes, state: RecoveredStore::read(&state)?, keys: state.keys })
    }

    /// Performs the restore, and returns the server's configuration with notes for the user. Returns `None` after a dry run.
    fn execute(mut self) -> Result<Option<(Config, Vec<String>)>> {
        let (server, gathers) = (self.server()?, self.request.server.is_none());
        if gathers && !self.request.all {
            require_no_survivor(&self.state.state)?;
        }
        let config = self.config(&server)?;
        let mut parts: ServerContents =
            self.indexes.iter().map(|(name, index)| (name.clone(), index.contents.clone())).collect_map();
        let had_others = self.state.state.servers.values().any(|other| other.manager && other.name != server.name);
        let mut notes = if config.manager { self.state.adapt(&server, &parts, gathers)? } else { Vec::new() };
        if config.manager && had_others && !gathers {
            let (name, address) = (&server.name, server.address);
            notes.push(format!("{name} is the only manager: restore the others with --manager {address}, then promote them"));
        }
        parts.retain(|name, _| gathers || *name == server.name);
        for (name, own) in &parts {
            notes
                .extend(own.skipped.iter().map(|item| format!("the restore point lacks {} of {name}", contents::describe(item))));
        }
        let (state, repository) = (&self.state.state, self.request.access.repository.as_str());
        let advice = Advice { state, repository, snapshots: &self.snapshots, point: &self.point };
        notes.extend(advice.for_cluster((!gathers).then_some(&parts)));
        let names = parts.keys().map(Name::as_str).collect::<Vec<_>>().join(", ");
        let plan = format!("restore {names} from {} of {} as server {}", self.point.id, self.point.time, server.name);
        if self.request.dry_run {
            return print_output(&([vec![plan], notes].concat().join("\n") + "\n")).map(|()| None);
        }
        base::stdio::note(&plan);
        self.fetch(&server, &parts)?;
        if config.manager {
            self.write_store()?;
        }
        config::save(&config).map(|()| Some((config, notes)))
    }

    /// Returns the spec of the server that this machine becomes, with its new address.
    fn server(&self) -> Result<ServerSpec> {
        let name = self.request.server.as_ref().unwrap_or(&self.point.lead);
        let saved = self.state.state.servers.get(name).filter(|_| self.indexes.contains_key(name));
        let saved = saved.ok_or_else(|| Error::not_found(format!("restore point {} has no server {name}", self.point.id)))?;
        let old = Some(saved.address).filter(|address| ::agent::is_local_address(*address));
        Ok(ServerSpec {
            address: self.request.advertise.or(old).unwrap_or_else(machine::own_address),
            ..ServerSpec::clone(saved)
        })
    }

    fn config(&self, server: &ServerSpec) -> Result<Config> {
        let ClusterState { cluster, servers, .. } = &self.state.state;
        let found = cluster.as_ref().zip(servers.get(&self.point.lead));
        let (cluster, lead) = found.ok_or_else(|| Error::failed("the saved state has no cluster"))?;
        let was_manager = |one: &ServerSpec| one.manager || one.name == lead.name;
        // A restore of all servers makes a cluster of its own.
        let others = servers.values().filter(|one| self.request.server.is_some() && was_manager(one) && one.name != server.name);
        let others = others.map(|one| one.address).collect();
        let search = ManagerSearch { was_manager: was_manager(server), others, given: self.request.manager };
        let api = |address| SocketAddr::new(address, path::MANAGER_PORT);
        let found =
            search.run(|address| TcpStream::connect_timeout(&api(address), CONNECT_TIMEOUT).is_ok()).map_err(|address| {
                Error::unreachable(format!("no manager answers at {address}: restore {} first, or give --manager", lead.name))
            })?;
        if let Some(address) = found.filter(|_| search.was_manager) {
            base::stdio::note(&format!("note: the manager at {address} keeps the cluster's state, which is not restored"));
        }
        let (manager, control) = (found.is_none(), api(found.unwrap_or(server.address)));
        let (name, address, domain) = (server.name.clone(), server.address, cluster.domain.clone());
        Ok(Config {
            format: api::FORMAT_VERSION,
            name,
            address,
            translated: !::agent::is_local_address(address),
            manager,
            control,
            domain,
            member: None,
        })
    }

    fn fetch(&self, server: &ServerSpec, parts: &ServerContents) -> Result<()> {
        for (name, contents) in parts {
            let scratch = scratch(self.request, name.as_str())?;
            scratch.fetch(&self.indexes[name], None, &|text| base::stdio::note(&format!("{name}: {text}")))?;
            data::volumes(&scratch, name, parts, &self.state.state)?;
            data::containers(&scratch, contents)?;
            data::images(&scratch, contents)?;
            if *name == server.name {
                self.renew(Identity::load(&scratch.item_path(contents::IDENTITY)?)?, server)?;
            }
        }
        Ok(())
    }

    /// Issues a new certificate, because the saved one may have expired. The key is kept, because the other servers identify this
    /// server by its key.
    fn renew(&self, saved: Identity, server: &ServerSpec) -> Result<()> {
        let (request, subject) =
            (wire::authority::signing_request_for(&saved.key)?, identity::Subject::Server(server.name.clone()));
        let certificate = self.state.authority.sign(&request, &subject, up::CERTIFICATE_LIFETIME, &[server.address])?;
        Identity { certificate, authority: self.state.authority.certificate_pem().to_owned(), ..saved }
            .save(&config::identity_path())
    }

    fn write_store(self) -> Result<()> {
        let files = Files::default();
        files.save_cluster_authority(&self.state.authority)?;
        Keys::empty(&files.secret_keys()).add(&self.keys)?;
        up::block_on(self.state.write(&files.embedded(), Timestamp(base::env::now_millis()).since(self.point.time)))
    }
}

/// Where a restored server may find a running manager.
struct ManagerSearch {
    /// Whether the server was a manager at the time of the backup.
    was_manager: bool,
    /// The addresses of the other managers at that time.
    others: Vec<IpAddr>,
    /// The address from `--manager`.
    given: Option<IpAddr>,
}

impl ManagerSearch {
    /// Returns the manager that the server follows, or `None` if the server restores the store. One of several managers does that
    /// only if no other answers, because there would be two clusters. The error is an address that should have answered.
    fn run(&self, answers: impl Fn(IpAddr) -> bool) -> Result<Option<IpAddr>, IpAddr> {
        let Some(first) = self.others.first() else { return Ok(None) };
        if let Some(given) = self.given {
            return if answers(given) { Ok(Some(given)) } else { Err(given) };
        }
        let running = self.others.iter().copied().find(|address| answers(*address));
        if running.is_some() || self.was_manager { Ok(running) } else { Err(*first) }
    }
}

/// Fails if any server from the backup still accepts connections. Restoring all data onto one machine removes the other servers
/// from the cluster, and a server that still runs has newer data than the backup.
fn require_no_survivor(state: &ClusterState) -> Result<()> {
    let answers = |server: &ServerSpec| {
        TcpStream::connect_timeout(&SocketAddr::new(server.address, path::AGENT_PORT), CONNECT_TIMEOUT).is_ok()
    };
    let survivor = std::thread::scope(|scope| {
        let probes: Vec<_> = state.servers.values().map(|one| scope.spawn(move || answers(one).then_some(&one.name))).collect();
        probes.into_iter().find_map(|probe| probe.join().ok()?)
    });
    let refusal =
        |name| format!("server {name} still answers: name the lost server with --server, or restore a copy of all with --all");
    survivor.map_or(Ok(()), |name| Err(Error::conflict(refusal(name))))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_former_manager_restores_the_store_only_if_no_other_runs() {
        let [dead, running] = [1, 2].map(|n| IpAddr::from([192, 0, 2, n]));
        let run = |was_manager, others, given| ManagerSearch { was_manager, others, given }.run(|address| address == running);
        assert_eq!(run(true, vec![], Some(running)), Ok(None));
        assert_eq!(run(true, vec![dead], None), Ok(None));
        assert_eq!(run(true, vec![dead, running], None), Ok(Some(running)));
        assert_eq!(run(true, vec![dead], Some(running)), Ok(Some(running)));
        assert_eq!(run(true, vec![dead], Some(dead)), Err(dead));
        assert_eq!(run(false, vec![dead, running], None), Ok(Some(running)));
        assert_eq!(run(false, vec![dead], None), Err(dead));
    }
}

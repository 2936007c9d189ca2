//! The files of a manager and of a member of the store, and the removal of those that the server's role no longer needs.

use crate::config::{self, Config, Locked, Member, cannot};
use api::{Error, Kind, Name, Result, Span, Timestamp, cluster::managers::history::History, collections::CollectMap as _, path};
use std::{
    fs,
    io::ErrorKind,
    net::Ipv4Addr,
    path::{Path, PathBuf},
};
use store::{
    StoreError,
    etcd::{ELECTION_TIMEOUT, Etcd, QUOTA, SOCKET_NAME, Settings, Start, TlsFiles},
};
use wire::{
    encryption::Keys,
    identity::{self, Authority, AuthorityKeys, Identity},
};

/// The file name of an embedded store.
pub const EMBEDDED: &str = "store.redb";
/// The path of etcd's write-ahead log in its data directory.
pub const WAL: &str = "member/wal";
/// The file that allows etcd to start without a log. It is among the data, so that it is lost together with the data.
const NEW_MARKER: &str = "member/new";
/// The file in a copy of the store that says since when it has been unused, in milliseconds since the Unix epoch.
const RETIRED_MARKER: &str = "retired";
/// How long an unused copy of the store is kept.
pub const RETENTION: Span = Span::seconds(7 * 24 * 3600);
/// The file with the member's [`History`]. It is among the data, so that it goes back in time together with the data.
const HISTORY: &str = "member/history";
/// The file in the copy of a replaced member that identifies its store, by the certificate of that store's CA.
const STORE_MARKER: &str = "store.pem";

/// The locations of a server's stores and keys.
#[derive(Clone)]
pub struct Files {
    pub state: PathBuf,
    pub run: PathBuf,
}

impl Default for Files {
    fn default() -> Self {
        Self { state: path::STATE_DIR.into(), run: path::RUN_DIR.into() }
    }
}

impl Files {
    pub fn embedded(&self) -> PathBuf {
        self.state.join(EMBEDDED)
    }

    /// Returns the directory that has a subdirectory for each copy of the store: the member's, retired ones and scratch copies.
    pub fn copies(&self) -> PathBuf {
        self.state.join("store")
    }

    /// Returns etcd's data directory.
    pub fn data(&self, member: &Member) -> PathBuf {
        self.copies().join(&member.directory)
    }

    /// Returns the directory of the member's keys and mirror.
    fn home(&self, member: &Member) -> PathBuf {
        self.state.join("member").join(&member.directory)
    }

    pub fn reserve(&self, member: &Member) -> PathBuf {
        self.home(member).join("reserve")
    }

    pub fn mirror(&self, member: &Member) -> PathBuf {
        self.home(member).join("mirror")
    }

    /// Returns the directory of etcd's socket. Each member has its own, so that no client reaches a predecessor that is stopping.
    fn socket_dir(&self, member: &Member) -> PathBuf {
        self.run.join("store").join(&member.directory)
    }

    pub fn secret_keys(&self) -> PathBuf {
        self.state.join("secrets.key")
    }

    /// Loads the key ring for secrets. If the manager has no keys of its own, it imports the agent's copy.
    pub fn load_secret_keys(&self) -> Result<Keys> {
        let keys =
            Keys::load(&self.secret_keys()).map_err(|error| error.hint("move the file away, and see: roost secret key show"))?;
        if keys.newest().is_none() {
            let copy = Keys::load(&self.state.join("agent/secrets.key"))?;
            keys.add(&copy.export(&copy.ids()))?;
        }
        Ok(keys)
    }

    pub fn cluster_authority(&self) -> Result<Authority> {
        load_authority(&self.state)
    }

    pub fn save_cluster_authority(&self, authority: &Authority) -> Result<()> {
        self.save_authority(&self.state, authority)
    }

    /// Loads the cluster's CA, and the new CA of the latest rotation.
    pub fn authority_keys(&self) -> Result<AuthorityKeys> {
        let next = match load_authority(&self.next_authority()) {
            Err(error) if error.kind == api::Kind::NotFound => None,
            loaded => Some(loaded?),
        };
        Ok(AuthorityKeys { issuer: self.cluster_authority()?, next })
    }

    pub fn save_authority_keys(&self, keys: &AuthorityKeys) -> Result<()> {
        self.save_cluster_authority(&keys.issuer)?;
        keys.next.as_ref().map_or(Ok(()), |next| self.save_authority(&self.next_authority(), next))
    }

    /// The directory is inside the CA's, so that a demotion deletes both keys.
    fn next_authority(&self) -> PathBuf {
        authority_dir(&self.state).join("next")
    }

    pub fn store_authority(&self, member: &Member) -> Result<Authority> {
        load_authority(&self.home(member))
    }

    pub fn save_store_authority(&self, member: &Member, authority: &Authority) -> Result<()> {
        self.save_authority(&self.home(member), authority)
    }

    fn save_authority(&self, parent: &Path, authority: &Authority) -> Result<()> {
        let (dir, certificate) = (authority_dir(parent), authority.certificate_pem().to_owned());
        self.create_dir(&dir)?;
        Identity { certificate: certificate.clone(), key: authority.key_pem(), authority: certificate }.save(&dir)
    }

    /// Saves the member's certificate for connections to other members.
    pub fn save_identity(&self, member: &Member, identity: &Identity) -> Result<()> {
        self.create_dir(&self.home(member))?;
        identity.save(&self.home(member))?;
        config::write_private(&self.tls(member).trusted, &identity.authority)
    }

    fn tls(&self, member: &Member) -> TlsFiles {
        let home = self.home(member);
        TlsFiles { certificate: home.join(identity::FILE), key: home.join(identity::FILE), trusted: home.join("trusted.pem") }
    }

    /// Creates a private directory below the state directory, durably.
    pub fn create_dir(&self, dir: &Path) -> Result<()> {
        config::create_private_dir(dir)?;
        let mut parents = dir.ancestors().skip(1).take_while(|parent| parent.starts_with(&self.state));
        parents.try_for_each(base::disk::sync).map_err(cannot("flush", dir))
    }

    /// Returns the settings of the member's etcd. They never create a cluster.
    pub fn settings(&self, server: &Name, member: &Member) -> Settings {
        Settings {
            name: server.to_string(),
            data_dir: self.data(member),
            socket_dir: self.socket_dir(member),
            listen: Ipv4Addr::UNSPECIFIED.into(),
            advertise: member.address,
            peer_port: path::STORE_PORT,
            peers: member.peers.iter().map(|(name, address)| (name.to_string(), *address)).collect_map(),
            token: member.directory.clone(),
            start: Start::Existing,
            tls: self.tls(member),
            quota: QUOTA,
            election_timeout: ELECTION_TIMEOUT,
        }
    }

    /// Creates a client for the member's etcd, which need not be running.
    pub async fn connect(&self, member: &Member) -> Result<Etcd> {
        Etcd::connect(&self.socket_dir(member).join(SOCKET_NAME), path::STORE_PORT).await.map_err(store_error("opened"))
    }

    /// Creates the data directory of a member that has never run.
    pub fn create_data(&self, member: &Member) -> Result<()> {
        self.create_dir(&self.data(member).join("member"))?;
        config::write_private(&self.data(member).join(NEW_MARKER), "")
    }

    /// Whether the member has its log or has never run. A member without its log has forgotten what it acknowledged, and its vote
    /// could undo committed writes. Once this has found a log, the member no longer counts as new.
    pub fn may_start(&self, member: &Member) -> Result<bool> {
        let data = self.data(member);
        // The marker is checked first, because another process may remove it as soon as the log exists.
        let is_new = data.join(NEW_MARKER).try_exists().map_err(cannot("read", &data))?;
        let has_log = list(&data.join(WAL))?.iter().any(|file| file.extension().is_some_and(|extension| extension == "wal"));
        if is_new && has_log {
            remove(&data.join(NEW_MARKER))?;
        }
        Ok(is_new || has_log)
    }

    /// Returns the member's history. A missing or damaged file counts as an empty history.
    pub fn history(&self, member: &Member) -> History {
        fs::read(self.data(member).join(HISTORY)).ok().and_then(|text| serde_json::from_slice(&text).ok()).unwrap_or_default()
    }

    pub fn save_history(&self, member: &Member, history: &History) -> Result<()> {
        let text = serde_json::to_string(history).map_err(|error| Error::failed(error.to_string()))?;
        config::write_private(&self.data(member).join(HISTORY), &text)
    }

    /// Whether the member has received the whole store. Its history is written only while its etcd answers, and a new etcd answers
    /// only once it has caught up.
    pub fn is_complete(&self, member: &Member) -> bool {
        self.data(member).join(HISTORY).exists()
    }

    /// Keeps the copy and the mirror of a member usable for its `successor` in the same store, which starts without data.
    pub fn hand_over(&self, former: &Member, successor: &Member) -> Result<()> {
        if self.data(former).is_dir() {
            config::write_private(&self.data(former).join(STORE_MARKER), &former.trusted)?;
        }
        self.create_dir(&self.home(successor))?;
        match fs::hard_link(self.mirror(former), self.mirror(successor)) {
            Err(error) if error.kind() == ErrorKind::NotFound => Ok(()),
            linked => linked.map_err(cannot("keep", &self.mirror(former))),
        }
    }

    /// Returns the data directories of this server's earlier members of the same store.
    pub fn former_copies(&self, member: &Member) -> Result<Vec<PathBuf>> {
        let is_same_store = |copy: &PathBuf| fs::read_to_string(copy.join(STORE_MARKER)).is_ok_and(|pem| pem == member.trusted);
        Ok(list(&self.copies())?.into_iter().filter(|copy| *copy != self.data(member)).filter(is_same_store).collect())
    }

    /// Whether the member's certificate is intact, and on a manager also the keys of the CAs.
    pub fn has_intact_keys(&self, member: &Member, is_manager: bool) -> bool {
        let is_intact = |dir: &Path| Identity::load(dir).is_ok_and(|identity| identity.is_issued_by(&member.trusted));
        is_intact(&self.home(member))
            && fs::read_to_string(self.tls(member).trusted).is_ok_and(|pem| pem == member.trusted)
            && (!is_manager || is_intact(&authority_dir(&self.home(member))) && self.authority_keys().is_ok())
    }

    /// Deletes the new CA of a rotation if it cannot be loaded. The manager then fetches it from the leader.
    pub fn discard_damaged_next_authority(&self) -> Result<()> {
        if load_authority(&self.next_authority()).is_ok() { Ok(()) } else { remove(&self.next_authority()) }
    }

    /// Changes the configuration, which is the point of no return, and then clears the old role's files away.
    pub fn switch(&self, mut locked: Locked, change: impl FnOnce(&mut Config)) -> Result<()> {
        self.create_dir(&self.copies())?;
        locked.update(change)?;
        if let Err(error) = self.clean_up(&locked, Timestamp(base::env::now_millis())) {
            tracing::warn!(%error, "the files of the former role remain until the next clean-up");
        }
        Ok(())
    }

    /// Deletes the keys that the role does not need, sets unused copies of the store aside, and deletes those after [`RETENTION`].
    /// That time does not run for the copy of a replaced member until its successor is complete.
    pub fn clean_up(&self, locked: &Locked, now: Timestamp) -> Result<()> {
        // A server without this directory has never changed its role.
        if !self.copies().exists() {
            return Ok(());
        }
        let (is_manager, member) = (locked.config.manager, locked.config.member.as_ref());
        let is_unused = |dir: &PathBuf| member.is_none_or(|member| !dir.ends_with(&member.directory));
        if !is_manager {
            remove(&authority_dir(&self.state))?;
            remove(&self.secret_keys())?;
            member.map_or(Ok(()), |witness| remove(&authority_dir(&self.home(witness))))?;
        }
        list(&self.state.join("member"))?.into_iter().filter(is_unused).try_for_each(|home| remove(&home))?;
        if (member.is_some() || !is_manager) && self.embedded().exists() {
            let aside = self.copies().join(new_directory_name());
            self.create_dir(&aside)?;
            config::rename(&self.embedded(), &aside.join(EMBEDDED))?;
        }
        let incomplete = member.filter(|member| !self.is_complete(member));
        let needed = incomplete.map(|member| self.former_copies(member)).transpose()?.unwrap_or_default();
        // The data of etcd stays where it is, because that process may still be stopping.
        let mut unused =
            list(&self.copies())?.into_iter().filter(is_unused).filter(|copy| copy.is_dir() && !needed.contains(copy));
        unused.try_for_each(|copy| expire(&copy, now))
    }
}

fn expire(copy: &Path, now: Timestamp) -> Result<()> {
    let marker = copy.join(RETIRED_MARKER);
    match fs::read_to_string(&marker).ok().and_then(|text| text.parse::<u64>().ok()) {
        Some(since) if now >= Timestamp(since).after(RETENTION) => remove(copy),
        Some(_) => Ok(()),
        None => config::write_private(&marker, &now.0.to_string()),
    }
}

fn authority_dir(parent: &Path) -> PathBuf {
    parent.join("authority")
}

fn load_authority(parent: &Path) -> Result<Authority> {
    let identity = Identity::load(&authority_dir(parent))?;
    Authority::from_pem(&identity.certificate, &identity.key)
}

pub fn new_directory_name() -> String {
    format!("{:016x}", base::env::seed())
}

/// Lists a directory. A missing one is empty.
pub fn list(dir: &Path) -> Result<Vec<PathBuf>> {
    let paths = fs::read_dir(dir).and_then(|entries| entries.map(|entry| entry.map(|entry| entry.path())).collect());
    match paths {
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(Vec::new()),
        other => other.map_err(cannot("read", dir)),
    }
}

/// Removes a file or a directory durably, if it exists.
pub fn remove(path: &Path) -> Result<()> {
    let removed = if path.is_dir() { fs::remove_dir_all(path) } else { fs::remove_file(path) };
    match removed {
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(()),
        other => other.and_then(|()| path.parent().map_or(Ok(()), base::disk::sync)).map_err(cannot("remove", path)),
    }
}

/// Returns a function that says what could not be done with the store, such as `opened`.
pub fn store_error(done: &'static str) -> impl Fn(StoreError) -> Error {
    move |error| Error::from_chain(Kind::Failed, format!("the cluster's store cannot be {done}"), &error)
}

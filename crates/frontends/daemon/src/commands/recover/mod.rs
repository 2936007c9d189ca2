//! `roost cluster recover`: turns this manager's copy of a store without a quorum into the embedded store of a single manager.
//!
//! The new store is built in a scratch directory, and one write of the configuration puts it into use. A recovery that is
//! interrupted before that write starts again, and one that is interrupted after it is finished by the next.

mod survey;

use crate::{
    Recover,
    commands::{WOULD_CHANGE, up},
    config::{self, Config, Member, cannot},
    member::{
        convert,
        files::{Files, store_error},
        host, salvage,
        scratch::{RECOVERING, Scratch},
    },
    print_output, print_progress,
    processes::daemon,
};
use api::{
    Error, Name, Result, Timestamp,
    cluster::{
        managers::status::{ClusterStatus, StoreKind},
        server::Liveness,
        store_key,
    },
    path,
    view::ServerView,
};
use std::{fs::File, io::IsTerminal as _, time::Duration};
use store::{Store as _, dump::Dump, embedded::Embedded};
use survey::{Position, Survey};
use wire::{client::Client, identity::Identity};

/// How long to wait for the new manager, and for the agents to report to it.
const START_TIMEOUT: Duration = Duration::from_secs(35);
/// How long the new manager may take to answer one request.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(5);
const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// Recovers the cluster, and waits for its agents. A dry run only describes the recovery.
pub fn run(request: &Recover) -> Result<u8> {
    let (config, files) = (config::require()?, Files::default());
    if !config.manager {
        return Err(Error::conflict(format!("{} is not a manager", config.name)).hint("run this on a manager that has survived"));
    }
    config::create_private_dir(&files.run)?;
    let lock = File::open(&files.run).map_err(cannot("open", &files.run))?;
    lock.try_lock().map_err(|_| Error::conflict("another recovery is running on this machine"))?;
    if config.member.is_none() && (request.dry_run || !files.copies().join(RECOVERING).exists()) {
        return Err(Error::conflict(format!("{} is the cluster's only manager, so there is nothing to recover", config.name))
            .hint("if it is not running: roost up -d"));
    }
    let scratch = Scratch::create(&files, RECOVERING)?;
    let mut unreachable = Vec::new();
    if let Some(member) = &config.member {
        let survivor = Survivor { files: &files, config: &config, member, scratch: &scratch };
        let Some(survey) = survivor.confirmed_survey(request)? else { return Ok(WOULD_CHANGE) };
        unreachable.extend(survey.peers.into_iter().filter(|peer| !peer.is_reachable).map(|peer| peer.name));
        up::block_on(survivor.replace_store(survey.data.dump))?;
    }
    match daemon::running_pid() {
        Some(_) => daemon::reload(),
        None => up::start_daemon()?,
    }
    let missing = up::block_on(wait_for_agents(&unreachable))?;
    print_progress(&format!("the cluster is recovered, and {} is its only manager", config.name));
    if !missing.is_empty() {
        let names: Vec<&str> = missing.iter().map(|server| server.spec.name.as_str()).collect();
        base::stdio::note(&format!("  these servers have not reported: {}", names.join(", ")));
    }
    base::stdio::note("  to list the containers that the lost changes created: roost cluster strays");
    base::stdio::note("  to add managers again: roost server promote <name>");
    Ok(0)
}

struct Survivor<'a> {
    files: &'a Files,
    config: &'a Config,
    member: &'a Member,
    scratch: &'a Scratch,
}

impl Survivor<'_> {
    /// Describes the recovery, and requires the cluster's name. Returns `None` after a dry run.
    fn confirmed_survey(&self, request: &Recover) -> Result<Option<Survey>> {
        let survey = up::block_on(self.survey())?;
        let position = up::block_on(async { Ok(host::health(self.files, self.member).await.map(Position::from)) })?;
        print_output(&survey.describe(&self.config.name, position, Timestamp(base::env::now_millis())))?;
        if let Some(fault) = self.member.rejected.as_ref().filter(|fault| fault.needs_new_copy()) {
            base::stdio::note(&format!("warning: {}; prefer another manager", fault.describe(&self.config.name)));
        }
        if daemon::running_pid().is_none() {
            base::stdio::note("note: Roost is stopped on this server, and starting it may restore the quorum: roost up -d");
        }
        if request.dry_run {
            return Ok(None);
        }
        let answer = request.confirm.clone().map_or_else(|| ask_for_name(&survey.cluster), Ok)?;
        if answer.trim() != survey.cluster.as_str() {
            return Err(Error::usage(format!("the cluster's name is {}, so nothing was changed", survey.cluster)));
        }
        // The other members may have returned while the question was open.
        if request.confirm.is_some() { Ok(Some(survey)) } else { up::block_on(self.survey()).map(Some) }
    }

    async fn survey(&self) -> Result<Survey> {
        self.require_no_quorum().await?;
        let data = salvage::newest(self.files, &self.config.name, self.member, self.scratch).await?;
        survey::require_current_authority(&data, &self.files.authority_keys()?)?;
        let survey = Survey::take(data, &self.config.name, &Identity::load(&config::identity_path())?).await?;
        // The first check may have fallen into an election.
        self.require_no_quorum().await.map(|()| survey)
    }

    async fn require_no_quorum(&self) -> Result<()> {
        let etcd = self.files.connect(self.member).await?;
        if etcd.get(store_key::CLUSTER).await.is_ok() {
            return Err(Error::conflict("the cluster has a quorum, and needs no recovery").hint("roost cluster status"));
        }
        Ok(())
    }

    async fn replace_store(&self, dump: Dump) -> Result<()> {
        if let Err(error) = convert::import_keys(self.files, self.config, &dump.entries) {
            base::stdio::note(&format!("warning: the latest keys of secrets may be missing: {}", error.message));
        }
        // Clients may have seen revisions that this server has not.
        let revision = dump.revision.max(base::env::now_millis());
        let target = Embedded::open_after(&self.scratch.files.embedded(), revision).map_err(store_error("made"))?;
        control::recover::from_survivor(dump.entries, &self.config.name, &target).await?;
        drop(target);
        convert::adopt_embedded(self.files, self.config, self.scratch)
    }
}

fn ask_for_name(cluster: &Name) -> Result<String> {
    if !std::io::stdin().is_terminal() {
        return Err(Error::usage("a recovery must be confirmed with the cluster's name")
            .hint(format!("roost cluster recover --confirm {cluster}")));
    }
    base::stdio::note("Type the cluster's name to recover it:");
    let mut answer = String::new();
    std::io::stdin().read_line(&mut answer).map_err(|error| Error::failed(format!("cannot read the answer: {error}")))?;
    Ok(answer)
}

/// Waits until every server has reported, is lost or is known to be `unreachable`. Returns those that have not reported.
async fn wait_for_agents(unreachable: &[Name]) -> Result<Vec<ServerView>> {
    let (client, started) = (Client::unix(path::SOCKET).with_timeout(REQUEST_TIMEOUT), base::env::instant());
    let is_lost = |server: &ServerView| server.liveness == Liveness::Lost || unreachable.contains(&server.spec.name);
    loop {
        let missing = missing_servers(&client).await;
        if started.elapsed() > START_TIMEOUT || missing.as_ref().is_ok_and(|servers| servers.iter().all(is_lost)) {
            let failure = Error::unreachable("the store is recovered, but its manager has not started");
            return missing.map_err(|cause| failure.detail(cause.message).hint(format!("logs are in {}/log", path::STATE_DIR)));
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

async fn missing_servers(client: &Client) -> Result<Vec<ServerView>> {
    if client.get::<ClusterStatus>(path::CLUSTER_STATUS).await?.store != StoreKind::Embedded {
        return Err(Error::unreachable("the former manager is still running"));
    }
    let servers: Vec<ServerView> = client.get(path::SERVERS).await?;
    Ok(servers.into_iter().filter(|server| server.liveness != Liveness::Alive).collect())
}

//! Asks the servers and the running program of a managed service whether they would accept a change.

use super::{CHECK_TIMEOUT, EXIT_BAD_CONFIG, ManagedServices};
use crate::state::view;
use api::{
    ClusterState, Error, Name, Result,
    assignment::ProjectedText,
    cluster::server::Liveness,
    network::connectivity::{ConnectivityProbe, Outcome, ProbeKind},
    resource::{Record, ResourceContainer, Spec, Vip},
    spec::{Protocol, PublishedPort},
};
use cluster::CachedState;
use futures_util::future::try_join_all;
use plan::ChainBuilder;
use std::path::Path;
use tarball::pack::{Options, Packer};
use tokio::time::timeout;
use wire::framing::exec::CommandExit;

impl ManagedServices {
    /// Rejects a change to a managed service that its servers or its program would not accept, before anything is written.
    pub async fn check_with_servers(&self, state: &ClusterState, record: &Record) -> Result<()> {
        let before = state.records.get(record.spec.kind(), &record.name);
        let earlier = before.map(|before| named_servers(&before.spec)).unwrap_or_default();
        for server in named_servers(&record.spec) {
            if !earlier.contains(&server) && !state.servers.contains_key(&server) {
                return Err(admit::container::no_server(state, &server));
            }
        }
        let same_servers = before.filter(|before| before.spec.instance_servers() == record.spec.instance_servers());
        let known = same_servers.map(|before| wanted_ports(&before.spec)).unwrap_or_default();
        let new: Vec<_> = wanted_ports(&record.spec).into_iter().filter(|port| !known.contains(port)).collect();
        self.agents.refresh_ports(&new, None).await;
        self.programs.check(&record.spec, before.map(|before| &before.spec)).await?;
        if let Some(vip) = record.spec.floating_ip().filter(|vip| vip.provider.is_none()) {
            let known = before.and_then(|before| before.spec.floating_ip());
            let new = vip.servers.iter().filter(|server| known.is_none_or(|known| !known.servers.contains(server)));
            try_join_all(new.map(|server| self.check_floating_ip(vip, server, known.is_some()))).await?;
        }
        self.check_configuration(state, record).await
    }

    /// Rejects a floating IP outside the server's subnets. Unless `is_ours`, also rejects one that another machine already
    /// answers for.
    async fn check_floating_ip(&self, vip: &Vip, server: &Name, is_ours: bool) -> Result<()> {
        let address = vip.address;
        match self.run_probes(server, vec![ConnectivityProbe { from: None, what: ProbeKind::Neighbour(address) }]).await?.pop() {
            Some(Outcome::Fine) if !is_ours => {
                Err(Error::conflict(format!("a machine has {address} already: choose a free address")))
            }
            Some(Outcome::Refused(why)) => Err(Error::usage(format!("{address} is outside the subnets of {server}: {why}"))),
            Some(Outcome::Fine | Outcome::Silent) | None => Ok(()),
        }
    }

    /// Asks a managed service's running program to validate its new configuration. The check is skipped if no container is
    /// running, because there is then no working configuration to break.
    async fn check_configuration(&self, state: &ClusterState, record: &Record) -> Result<()> {
        let (runs, files, name) =
            (view::record_containers(state, record), plan::expand_record(state, record).checked, &record.name);
        let picture = ChainBuilder { state, record, runs: &runs, host: None, now: cluster::clock::now() };
        let running: Vec<_> = picture.main_containers().filter(|runs| runs.serves && !files.is_empty()).collect();
        let unchecked = || Error::failed(format!("{name} cannot check its new configuration, so nothing was changed"));
        let Some(checked) = self.check_on_any(&running, &self.archive(files)?).await else { return Ok(()) };
        match checked.map_err(|error| unchecked().detail(error.message))? {
            ended if ended.code == EXIT_BAD_CONFIG => {
                ended.success_or(Error::usage(format!("{name} refuses this configuration, so nothing was changed")))
            }
            ended => ended.success_or(unchecked()),
        }
    }

    /// Packs files, with their secrets decrypted, as input for the `check` subcommand of a container's script.
    pub fn archive(&self, files: Vec<(String, ProjectedText)>) -> Result<Vec<u8>> {
        let failed = |error| Error::failed(format!("cannot pack a configuration: {error}"));
        let mut bytes = Vec::new();
        let mut out = Packer::new(&mut bytes, Options::default());
        for (name, text) in files {
            let text = match text {
                ProjectedText::Plain(text) => text,
                ProjectedText::Sealed(sealed) => admit::secret_values::decrypt_text(&sealed, self.cluster.keys())?.into(),
            };
            out.add_bytes(Path::new(&name), text.as_bytes()).map_err(failed)?;
        }
        out.finish().map_err(failed)?;
        Ok(bytes)
    }

    /// Runs the configuration check on `files` in the first of these containers that can be reached. Returns `None` if there is
    /// no container.
    async fn check_on_any(&self, running: &[&ResourceContainer], files: &[u8]) -> Option<Result<CommandExit>> {
        let mut outcome = None;
        for runs in running {
            // A server that has just failed still counts as alive, and the call to it would hang.
            let is_gone = |cached: &CachedState| {
                running.len() > 1 && runs.server.as_ref().is_some_and(|server| cached.state.liveness(server) != Liveness::Alive)
            };
            let mut updates = self.cluster.subscribe();
            let gone = async { updates.wait_for(is_gone).await.is_ok() };
            let silent = || Error::unreachable(format!("{} does not answer", runs.name));
            let checked = tokio::select! {
                biased;
                true = gone => Err(silent()),
                checked = timeout(CHECK_TIMEOUT, self.run(&runs.name, "check", files)) => {
                    checked.unwrap_or_else(|_| Err(silent()))
                }
            };
            match checked {
                Ok((ended, _)) => return Some(Ok(ended)),
                Err(error) => outcome = Some(Err(error)),
            }
        }
        outcome
    }
}

fn named_servers(spec: &Spec) -> Vec<Name> {
    match spec {
        Spec::Lb(lb) => lb.servers.clone(),
        Spec::Db(db) => std::iter::once(db.server.clone()).chain(db.replica.clone()).collect(),
        other => other.instance_servers().to_vec(),
    }
}

fn wanted_ports(spec: &Spec) -> Vec<PublishedPort> {
    match spec {
        Spec::Lb(lb) if lb.image.is_none() => {
            vec![PublishedPort { host: lb.port, container: lb.port, count: 1, protocol: Protocol::Tcp, address: None }]
        }
        other => other.clone().ports().cloned().unwrap_or_default(),
    }
}

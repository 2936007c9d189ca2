//! Changes to the published ports, the networks and the address of a running container or job. None causes a restart.

use super::{Containers, find_standalone, whole_job};
use crate::state::records;
use admit::{Actor, access::Protected, address, network_attach, published_ports};
use api::{ClusterState, Error, Name, Result, Target, resource::Record, view::ChangeSummary};
use cluster::{Stored, Transaction};
use std::net::Ipv4Addr;

impl Containers {
    /// Publishes or unpublishes a port of a container, a job or a managed service.
    pub async fn publish(
        &self,
        actor: &Actor,
        target: &Target,
        request: published_ports::Request,
        dry_run: bool,
    ) -> Result<ChangeSummary> {
        if request.port.count == 0 {
            return Err(Error::usage("a port range has a count of at least 1"));
        }
        if !request.remove {
            self.agents.refresh_ports(&[request.port], None).await;
        }
        self.cluster.transact(actor, dry_run, |txn| self.stage_publish(txn, target, request)).await
    }

    fn stage_publish(&self, txn: &mut Transaction, target: &Target, request: published_ports::Request) -> Result<()> {
        let cached = txn.cached();
        let state = &cached.state;
        let (kind, is_changed) = match (state.records.managed(&target.name), whole_job(&cached, target)) {
            (Some(record), _) => {
                let fresh = apply_to_managed(state, record, target, request)?;
                let is_changed = fresh != **record;
                if is_changed {
                    records::stage_upsert(txn, &self.cluster, &fresh.name, fresh.spec)?;
                }
                (record.spec.kind().as_str(), is_changed)
            }
            (None, Some(spec)) => ("job", stage_if_changed(txn, &**spec, &published_ports::job(state, spec, request)?)?),
            (None, None) => {
                let spec = find_standalone(&cached, target)?;
                ("container", stage_if_changed(txn, &*spec, &published_ports::container(state, &spec, request)?)?)
            }
        };
        txn.note(match (is_changed, request.remove) {
            (false, _) => format!("{kind} {target} needs no change"),
            (true, true) => format!("unpublish a port of {kind} {target}"),
            (true, false) => format!("publish a port of {kind} {target}"),
        });
        Ok(())
    }

    /// Attaches a container or job to a network, or detaches it.
    pub async fn attach_network(
        &self,
        actor: &Actor,
        target: &Target,
        request: &network_attach::Request,
        dry_run: bool,
    ) -> Result<ChangeSummary> {
        let changed = self.cluster.transact(actor, dry_run, |txn| {
            let cached = txn.cached();
            let is_changed = match whole_job(&cached, target) {
                Some(spec) => stage_if_changed(txn, &**spec, &network_attach::job(&cached.state, spec, request)?)?,
                None => {
                    let spec = find_standalone(&cached, target)?;
                    let mut fresh = network_attach::container(&cached.state, &spec, request)?;
                    if let Some(asked) = network_attach::default_address(request) {
                        Protected::from_actor(&cached.state, actor, spec.name.project()).check_workload(&spec.name)?;
                        let default = Name::parse("network", api::resource::network::DEFAULT)?;
                        fresh = address::set(&cached.state, &fresh, asked, Some(&default))?;
                    }
                    stage_if_changed(txn, &*spec, &fresh)?
                }
            };
            txn.note(match (is_changed, request.leave) {
                (false, _) => format!("{target} needs no change"),
                (true, true) => format!("{target}: leave network {}", request.attachment.network),
                (true, false) => format!("{target}: join network {}", request.attachment.network),
            });
            Ok(())
        });
        let summary = changed.await?;
        // The next request may inspect the container's addresses.
        self.cluster.wait_for_planner().await;
        Ok(summary)
    }

    /// Gives a container a static address.
    pub async fn set_address(
        &self,
        actor: &Actor,
        target: &Target,
        request: &StaticAddress,
        dry_run: bool,
    ) -> Result<ChangeSummary> {
        let changed = self.cluster.transact(actor, dry_run, |txn| {
            let cached = txn.cached();
            let spec = find_standalone(&cached, target)?;
            Protected::from_actor(&cached.state, actor, spec.name.project()).check_workload(&spec.name)?;
            let fresh = address::set(&cached.state, &spec, request.address, request.network.as_ref())?;
            let line = match stage_if_changed(txn, &*spec, &fresh)? {
                true => format!("{target}: set address {}", request.address),
                false => format!("{target} needs no change"),
            };
            txn.note(line);
            Ok(())
        });
        changed.await
    }
}

/// A static address for a container.
pub struct StaticAddress {
    pub address: Ipv4Addr,
    /// The network to set the address in. Default: the one whose subnet contains the address.
    pub network: Option<Name>,
}

/// Stages `after` if it differs from `before`, and returns whether it does.
fn stage_if_changed<T: Stored + PartialEq>(txn: &mut Transaction, before: &T, after: &T) -> Result<bool> {
    if after == before { Ok(false) } else { txn.put(after).map(|()| true) }
}

/// Returns a managed service's record with the port published or unpublished.
fn apply_to_managed(state: &ClusterState, record: &Record, target: &Target, request: published_ports::Request) -> Result<Record> {
    if target.server.is_some() || target.slot.is_some() {
        admit::target::resolve(state, target)?;
    }
    let mut fresh = record.clone();
    let ports = fresh.spec.ports().ok_or_else(|| {
        Error::usage(format!("{target} has no ports of its own: it reaches every port of the server that holds it"))
    })?;
    request.apply(ports);
    if request.remove && fresh == *record {
        return Err(Error::not_found(format!("{} is not published for {target}", request.port.host_ports().describe())));
    }
    Ok(fresh)
}

//! The driver through which a server's agent sets up and retires its member.

use super::{Member, RoleHost, Settings, Storage, resolve};
use crate::{
    cluster::{
        etcd::{Etcd, Node},
        handle::Handle,
    },
    os,
};
use api::{
    Bytes, Error, Result, Span,
    cluster::managers::{
        MemberRole,
        host::{CertifiedKey, HostCheck, HostMember, MemberSetup, Redirects, Retirement, StoreHealth},
    },
};
use driver::{MemberHost, member_host::Answer};
use store::ReplicaStatus;
use wire::identity::Authority;

fn answer<T: Send + 'static>(host: &Handle<RoleHost>, call: impl FnOnce(&RoleHost) -> Result<T>) -> Answer<'static, T> {
    Box::pin(std::future::ready(resolve(host).and_then(|host| call(&host))))
}

impl MemberHost for Handle<RoleHost> {
    fn check(&self, _: bool) -> Answer<'_, HostCheck> {
        answer(self, |host| {
            let flush_time = Span::millis(host.settings.machine.flush_time().as_millis() as u64);
            Ok(HostCheck { etcd_version: Some(host.etcd_version.get().to_owned()), flush_time })
        })
    }

    fn member(&self) -> Answer<'_, Option<HostMember>> {
        answer(self, |host| {
            let role = if host.runs_manager() { MemberRole::Manager } else { MemberRole::Witness };
            let Some(Member { etcd, node, has_data: true, .. }) = host.member() else { return Ok(None) };
            Ok(Some(HostMember { id: node.id, role, address: node.address.get(), store: etcd.status(&node).map(health) }))
        })
    }

    fn set_up(&self, setup: MemberSetup) -> Answer<'_, ()> {
        answer(self, |host| set_up(host, &setup))
    }

    fn retire(&self, retirement: Retirement) -> Answer<'_, ()> {
        answer(self, |host| {
            os::note("retires the server's member");
            host.stop();
            host.storage.replace(None);
            host.authority.replace(None);
            host.next_authority.replace(None);
            host.followed.set(retirement.leader);
            Ok(())
        })
    }

    fn repair(&self) -> Answer<'_, ()> {
        answer(self, |host| {
            let member = host.member().filter(|member| member.etcd.status(&member.node).is_some());
            member.ok_or_else(|| Error::failed("the server has no member that answers"))?.node.is_full.set(false);
            Ok(())
        })
    }

    fn redirect(&self, _: Redirects) -> Answer<'_, ()> {
        Box::pin(std::future::ready(Err(Error::failed("the simulated network translates no addresses"))))
    }

    fn runs_manager(&self) -> bool {
        self.get().is_some_and(|host| host.runs_manager())
    }
}

fn health(status: ReplicaStatus) -> StoreHealth {
    let ReplicaStatus { leader, version, term, index, size, in_use, quota, alarms, .. } = status;
    let [size, in_use, quota] = [size, in_use, quota].map(Bytes);
    StoreHealth { version, has_quorum: leader.is_some(), term, index, size, in_use, quota, alarms }
}

fn set_up(host: &RoleHost, setup: &MemberSetup) -> Result<()> {
    let Settings { name, machine, .. } = &host.settings;
    if machine.is_disk_full() {
        return Err(Error::failed("the member's settings cannot be written: no space left on device"));
    }
    if setup.authorities.is_some() != (setup.role == MemberRole::Manager) {
        os::fail(format!("the keys that {name} gets are not those of a {}", setup.role));
    }
    let etcd = Etcd::find(&setup.trusted).ok_or_else(|| Error::failed("no store has this CA"))?;
    let address = *setup.peers.get(name).ok_or_else(|| Error::failed("the server is not among the members"))?;
    let read = |pair: &CertifiedKey| Authority::from_pem(&pair.certificate, &pair.key);
    let cluster_authority = setup.authorities.as_ref().map(|both| read(&both.cluster)).transpose()?;
    let authority = setup.authorities.as_ref().map(|both| read(&both.store)).transpose()?;
    os::note(format_args!("sets the server up as a {} at {address}", setup.role));
    let node = match host.member().filter(|member| member.has_data && member.node.id == setup.id) {
        Some(member) => member.node,
        None => {
            host.stop();
            let node = Node::new(setup.id, name, machine);
            etcd.add_node(&node);
            node
        }
    };
    node.peers.replace(setup.peers.values().copied().collect());
    if node.address.replace(address) != address {
        node.stop();
    }
    if cluster_authority.is_none() {
        host.manager.stop();
    }
    host.authority.replace(cluster_authority);
    host.storage.replace(Some(Storage::Replicated(Member { etcd, node, authority, has_data: true })));
    host.start();
    Ok(())
}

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
    Error, Result, Span,
    cluster::managers::{
        MemberRole,
        history::{HistoryUpdate, MemberRecord},
        host::{CertifiedKey, HostCheck, HostMember, MemberFault, MemberSetup, Redirects, Retirement},
    },
};
use driver::{MemberHost, member_host::Answer};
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
            Ok(Some(etcd.report(&node, role)))
        })
    }

    fn set_up(&self, setup: MemberSetup) -> Answer<'_, ()> {
        answer(self, |host| set_up(host, &setup))
    }

    fn update_history(&self, update: HistoryUpdate) -> Answer<'_, MemberRecord> {
        answer(self, |host| {
            let member = host.member().filter(|member| member.etcd.status(&member.node).is_some());
            let node = member.ok_or_else(|| Error::failed("the server has no member that answers"))?.node;
            if node.history.borrow().has_forgotten(node.id, update.records.get(&node.name)) {
                node.reject(MemberFault::Reverted { noticed_by: update.leader.clone() });
                return Err(Error::conflict("the disk has gone back in time"));
            }
            let generation = node.history.borrow_mut().apply(&update, u64::from(node.is_reverted.get()));
            Ok(MemberRecord { id: node.id, address: node.address.get(), generation })
        })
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

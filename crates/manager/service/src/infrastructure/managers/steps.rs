//! Carries out the steps that [`plan::managers::next_step`] chooses.

use super::{Managers, stage_manager_flag};
use crate::infrastructure::agents::manager_address;
use admit::Actor;
use api::{
    Error, Name, Result,
    cluster::{
        event::EventReason,
        managers::{
            MemberRole, Membership, StoreMember,
            host::{Authorities, CertifiedKey, MemberSetup, Retirement},
        },
    },
    object::{ObjectKind, ObjectRef},
    path,
};
use base::sync::IgnorePoison as _;
use cluster::{MemberChange, Transaction, replication::Replication};
use plan::managers::{Observed, Step};
use std::{sync::atomic::Ordering, time::Duration};
use wire::identity::{Authority, Subject};

static ACTOR: Actor = Actor::system("managers");
/// How long an agent may take to set up or retire its member.
const AGENT_TIMEOUT: Duration = Duration::from_secs(30);

impl Managers {
    /// Takes the next step towards the requested members, and returns it.
    pub async fn advance(&self) -> Result<Option<Step>> {
        let observed = self.observe().await?;
        let Some(step) = plan::managers::next_step(&self.cluster.state(), &observed) else { return Ok(None) };
        // etcd's membership has no guard on the leader key.
        self.cluster.confirm_leadership().await?;
        let taken = self.take(&step, &observed).await;
        self.failures.lock().ignore_poison().step = taken.clone().err().map(|error| (step.to_string(), error));
        taken?;
        self.steps.fetch_add(u64::from(!matches!(step, Step::WaitFor(_))), Ordering::Relaxed);
        self.record_repair(&step, &observed);
        Ok(Some(step))
    }

    /// Records an event if a step repairs a member, because the status then no longer shows the fault.
    fn record_repair(&self, step: &Step, observed: &Observed) {
        let (name, id, done) = match step {
            Step::Remove(StoreMember { name: Some(name), id, .. }) => (name, *id, "is removed from the store"),
            Step::SetUp(name, id) => (name, *id, "gets a new certificate"),
            _ => return,
        };
        if let Some(fault) = observed.fault(name, id) {
            let message = format!("{done}: {}", fault.describe(name));
            self.cluster.record(&ACTOR, ObjectRef::new(ObjectKind::Server, name), EventReason::Changed, message);
        }
    }

    async fn take(&self, step: &Step, observed: &Observed) -> Result<()> {
        let change = match step {
            Step::AddLearner(_, address) => MemberChange::AddLearner(*address),
            Step::SetAddress(id, address) => MemberChange::SetAddress(*id, *address),
            Step::Promote(_, id) => MemberChange::Promote(*id),
            Step::Remove(member) => MemberChange::Remove(member.id),
            Step::SetUp(name, id) => {
                let setup = self.setup(name, *id, observed)?;
                return self.agent(name)?.with_timeout(AGENT_TIMEOUT).put(path::MEMBER, &setup).await;
            }
            Step::MoveToEtcd | Step::MoveToEmbedded | Step::StepDown => return self.restart_for(step).await,
            Step::Unlist(name) => return self.edit(|txn, _| stage_manager_flag(txn, name, false)).await,
            Step::Retire(name) => return self.retire(name).await,
            Step::Defragment(name) => return self.defragment(name).await,
            Step::WaitFor(_) => return Ok(()),
        };
        self.replication()?.change(change).await
    }

    fn replication(&self) -> Result<&Replication> {
        self.cluster.replication().ok_or_else(|| Error::failed("the store is not replicated"))
    }

    async fn restart_for(&self, step: &Step) -> Result<()> {
        let failure = self.failures.lock().ignore_poison().conversion.clone();
        match (step, failure) {
            (Step::MoveToEtcd, Some(why)) => self.withdraw_promotions(&why).await.map(|()| self.set_conversion_error(None)),
            (Step::MoveToEmbedded, Some(why)) => Err(Error::failed(format!("{why}; the next start of the manager tries again"))),
            _ => {
                self.cluster.hand_over();
                Ok(())
            }
        }
    }

    async fn withdraw_promotions(&self, why: &str) -> Result<()> {
        let own = self.cluster.server();
        let edited = self.edit(|txn, membership| {
            membership.failure = Some(format!("the store could not be moved to etcd: {why}"));
            let before = std::mem::replace(&mut membership.members, [(own.clone(), MemberRole::Manager)].into());
            before.keys().try_for_each(|name| stage_manager_flag(txn, name, name == own))
        });
        edited.await
    }

    async fn retire(&self, name: &Name) -> Result<()> {
        let retirement = Retirement { epoch: self.cluster.leader().epoch(), leader: manager_address(&self.cluster, self.port)? };
        self.agent(name)?.with_timeout(AGENT_TIMEOUT).delete::<_, ()>(path::MEMBER, &retirement).await?;
        let edited = self.edit(|_, membership| {
            membership.retiring.remove(name);
            Ok(())
        });
        edited.await
    }

    async fn edit(&self, change: impl Fn(&mut Transaction, &mut Membership) -> Result<()> + Send + Sync) -> Result<()> {
        let edited = self.cluster.transact_now(&ACTOR, false, |txn| {
            let mut membership = Membership::clone(&txn.state().membership);
            change(txn, &mut membership)?;
            txn.put(&membership)
        });
        edited.await.map(drop)
    }

    fn setup(&self, name: &Name, id: u64, observed: &Observed) -> Result<MemberSetup> {
        let (state, authority) = (self.cluster.state(), &self.replication()?.authority);
        let requested = state.membership.members.get(name).copied().zip(observed.member_of(&state, name));
        let (role, own) = requested.ok_or_else(|| Error::conflict(format!("server {name} has been demoted")))?;
        let started = observed.members().iter().filter_map(|member| Some((member.name.clone()?, member.address)));
        let issued = authority.issue(&Subject::Server(name.clone()), wire::authority::AUTHORITY_VALIDITY, &[own.address])?;
        let export = |one: &Authority| CertifiedKey { certificate: one.certificate_pem().to_owned(), key: one.key_pem() };
        Ok(MemberSetup {
            epoch: self.cluster.leader().epoch(),
            id,
            role,
            peers: started.chain([(name.clone(), own.address)]).collect(),
            identity: CertifiedKey { certificate: issued.certificate, key: issued.key },
            trusted: issued.authority,
            authorities: (role == MemberRole::Manager)
                .then(|| Authorities { cluster: export(&self.authority.issuer()), store: export(authority) }),
        })
    }
}

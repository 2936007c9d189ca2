//! Creates or updates a resource, in two halves. [`Resources::prepare`] does what takes time or contacts servers, and
//! [`Resources::stage`] adds the resource to a transaction, which may hold other objects too.

use super::{Hooks, PUT_MESSAGE, Prepared, PutRequest, ResourceId, Resources};
use crate::{
    images::own_binary,
    managed::databases::Restart,
    state::records::{
        self, next_version,
        promotion::{self, Promotion},
    },
};
use admit::Actor;
use api::{
    ClusterState, Error, Result,
    cluster::{event::EventReason, store_key},
    project::ProjectId,
    resource::{Kind, Record, Spec, is_roost_image},
    spec::validate,
    view::{ChangeSummary, SummaryLine},
};
use cluster::{Transaction, clock, keyring};

/// Parses, normalises and validates a requested spec.
fn parse(id: &ResourceId, tenant: ProjectId, body: serde_json::Value, stored: Option<&Record>) -> Result<Spec> {
    let spec = api::json::from_value::<Spec>(serde_json::json!({"kind": id.kind, "spec": body}));
    let mut spec = spec.map_err(|error| Error::usage(format!("this is no {}: {error}", id.kind.as_str())))?;
    let hooks = Hooks::of(id.kind);
    (hooks.qualify)(&mut spec, id.name.project(), tenant)?;
    let spec = admit::https::normalise(spec, &id.name, stored)?;
    validate::check(spec.validate())?;
    (hooks.validate)(&spec)?;
    Ok(spec)
}

impl Resources {
    /// Creates or updates one resource.
    pub async fn put(&self, actor: &Actor, request: PutRequest) -> Result<ChangeSummary> {
        if Kind::SHARED.contains(&request.id.kind) {
            return self.put_storage(actor, request).await;
        }
        let prepared = Box::pin(self.prepare(actor, request, None)).await?;
        self.manifests
            .with_webhooks(|| self.cluster.transact(actor, prepared.options.dry_run, |txn| self.stage(txn, &prepared)))
            .await
    }

    async fn put_storage(&self, actor: &Actor, PutRequest { id, spec, options }: PutRequest) -> Result<ChangeSummary> {
        let state = self.cluster.state();
        let spec = parse(&id, ProjectId::DEFAULT, spec, id.stored(&state))?;
        admit::resource_rights::check(&state, actor, &id.name, &spec)?;
        let next = |now: &ClusterState| next_version(id.stored(now), &id.name, spec.clone(), options.generation);
        let changed = self.storage.put(actor, options.dry_run, next).await?;
        if changed.revision > 0 {
            self.cluster.record(actor, id.object(), put_reason(&state, &id), PUT_MESSAGE);
        }
        Ok(changed)
    }

    /// Parses a request, encrypts its secrets, and runs the checks that contact servers. Refuses a share or pool, because its
    /// servers claim their directories before the commit.
    ///
    /// The checks use the current cluster state, or else `staged`. That is the state of a dry run of the objects that will be
    /// staged before this one, so that this one may refer to them.
    pub async fn prepare(&self, actor: &Actor, request: PutRequest, staged: Option<&ClusterState>) -> Result<Prepared> {
        let (PutRequest { id, spec, options }, state) = (request, self.cluster.state());
        if Kind::SHARED.contains(&id.kind) {
            let error = Error::usage(format!("{} {} cannot be stored together with other objects", id.kind.as_str(), id.name));
            return Err(error.hint("create it in a request of its own"));
        }
        let stored = id.stored(staged.unwrap_or(&state));
        let tenant = admit::sites::tenant(&id.name, actor.scope.project());
        let spec = parse(&id, tenant, spec, stored)?;
        admit::secret_values::check_supplied(actor, &spec, stored)?;
        let mut spec = keyring::encrypt_secrets(&self.cluster, spec)?;
        // The transaction checks this again, but the checks below already make servers act on the spec.
        admit::resource_rights::check(
            staged.unwrap_or(&state),
            actor,
            &id.name,
            &admit::sites::merged(tenant, spec.clone(), stored)?,
        )?;
        let own_image = spec.images().into_iter().map(|image| image.name.clone()).find(|name| is_roost_image(name));
        let mut prepared = Prepared {
            notes: admit::secret_values::warnings(&spec, stored, self.cluster.keys(), clock::now()),
            fleet: None,
            own_image,
            id,
            tenant,
            spec,
            options,
            promotion: None,
            restart: Restart::default(),
        };
        if let Some(image) = prepared.own_image.as_deref().filter(|_| !options.dry_run) {
            self.images.ensure_own_image(actor, image).await?;
        }
        (Hooks::of(prepared.id.kind).check)(self, actor, &mut prepared, staged).await?;
        Ok(prepared)
    }

    /// Returns the spec that a request would store, without contacting any server.
    pub fn preview(&self, actor: &Actor, state: &ClusterState, PutRequest { id, spec, .. }: &PutRequest) -> Result<Spec> {
        let stored = id.stored(state);
        let spec = parse(id, ProjectId::DEFAULT, spec.clone(), stored)?;
        admit::secret_values::check_supplied(actor, &spec, stored)?;
        let spec = keyring::encrypt_secrets(&self.cluster, spec)?;
        let spec = admit::sites::merged(ProjectId::DEFAULT, spec, stored)?;
        let next = next_version(stored, &id.name, records::with_digests(state, spec, stored)?, None)?;
        Ok(records::admit_content(&self.cluster, state, next)?.spec)
    }

    /// Returns the state to check a resource against, and the record that would be stored in it.
    pub(super) async fn admitted(
        &self,
        actor: &Actor,
        prepared: &Prepared,
        staged: Option<&ClusterState>,
    ) -> Result<(ClusterState, Record)> {
        let mut current = self.cluster.state_with_liveness().await;
        if let Some(image) = prepared.own_image.as_deref().filter(|_| prepared.options.dry_run) {
            let assumed =
                self.cluster.transact_with(actor, true, |txn| own_binary::stage_placeholder(txn, image).map(|()| txn.state()));
            current = assumed.await?.0;
        }
        let mut state = staged.unwrap_or(&current).clone();
        // The image of Roost's own binary may be newer than `staged`.
        if let Some(image) = prepared.own_image.as_deref().and_then(|name| current.images.get(name)) {
            state.images.insert(image.name.clone(), image.clone());
        }
        let record = records::admit_record(&self.cluster, &state, prepared.next(&state)?)?;
        Ok((state, record))
    }

    /// Admits a prepared resource against what the transaction has staged so far, and stages it with its event and its lines of
    /// the summary. The resource's new containers and jobs join the transaction's trial placement.
    pub fn stage(&self, txn: &mut Transaction, prepared: &Prepared) -> Result<()> {
        if let Some(image) = &prepared.own_image {
            own_binary::stage_placeholder(txn, image)?;
        }
        (Hooks::of(prepared.id.kind).stage)(self, txn, prepared)?;
        txn.notes(prepared.promotion.iter().filter_map(Promotion::warning).chain(prepared.notes.iter().cloned()));
        Ok(())
    }

    /// Stages the next version of a resource's record, with its event.
    pub(super) fn stage_record(&self, txn: &mut Transaction, prepared: &Prepared) -> Result<()> {
        let (id, name, word) = (&prepared.id, &prepared.id.name, prepared.id.kind.as_str());
        let state = txn.state();
        admit::manifests::check_not_owned(&state, &id.object())?;
        let next = prepared.next(&state)?;
        admit::resource_rights::check(&state, txn.actor(), name, &next.spec)?;
        let fresh = records::admit_content(&self.cluster, &state, next)?;
        let workloads = admit::resource::check_without_trial(&state, &fresh, txn.now())?;
        let fresh = prepared.restart.applied_to(fresh);
        if Kind::MANAGED.contains(&id.kind) && id.stored(&state).is_some_and(|before| before.spec == fresh.spec) {
            txn.note(format!("{word} {name} needs no change"));
            return Ok(());
        }
        promotion::require_checked(&state, &fresh, prepared.promotion.as_ref())?;
        txn.note(format!("{} {word} {name}", if fresh.generation == 1 { "make" } else { "change" }));
        let is_closed = state.cluster.as_ref().is_some_and(|cluster| !cluster.public_ipv6);
        if is_closed && id.stored(&state).and_then(|before| before.spec.floating_ip()).is_none() {
            txn.notes(fresh.spec.floating_ip().and_then(plan::closed_ipv6_warning).map(SummaryLine::warning));
        }
        stage_renames(txn, &state, &fresh)?;
        txn.put(&fresh)?;
        workloads.iter().for_each(|workload| txn.require_placement(workload));
        txn.event(id.object(), put_reason(&state, id), PUT_MESSAGE);
        Ok(())
    }
}

/// Returns the reason of the event for storing a resource, given the state before.
fn put_reason(before: &ClusterState, id: &ResourceId) -> EventReason {
    if records::find(before, id.kind, &id.name).is_ok() { EventReason::Changed } else { EventReason::Created }
}

/// Changing the servers of a managed service may rename its containers. This moves their plans to the new names, so that the
/// containers keep running.
pub fn stage_renames(txn: &mut Transaction, state: &ClusterState, record: &Record) -> Result<()> {
    for (from, to) in plan::renames(state, record)? {
        txn.delete(store_key::for_name(store_key::CONTAINER_PLANS, &from))?;
        if let Some(plan) = state.container_plans.get(&from) {
            txn.put_at(store_key::for_name(store_key::CONTAINER_PLANS, &to), plan.as_ref())?;
        }
    }
    Ok(())
}

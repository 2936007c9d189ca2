//! The table of what each kind of resource adds to the generic code.

use super::{PUT_MESSAGE, Prepared, ResourceId, Resources, remove_record};
use crate::{
    infrastructure::fleets::admission::check_deletion,
    managed::databases::{check_existing_data, stage_change_operation, stage_upgrade_operation},
    state::records::{self, promotion::Promotion},
    storage::{database_volumes, volumes::shared_storage::stage_delete_volume_records},
    workloads::jobs::scaling,
};
use admit::Actor;
use api::{
    ClusterState, Error, Result,
    cluster::event::EventReason,
    project::{NameAction, ObjectNames as _, ProjectId},
    resource::{Kind, Record, Secret, Spec, network},
};
use base64::{Engine as _, engine::general_purpose::STANDARD};
use cluster::Transaction;
use futures_util::future::BoxFuture;
use std::sync::Arc;

type Check = for<'a> fn(&'a Resources, &'a Actor, &'a mut Prepared, Option<&'a ClusterState>) -> BoxFuture<'a, Result<()>>;

/// The behaviour of one kind of resource.
pub(super) struct Hooks {
    /// The name of the built-in resource, which means the same in every project.
    pub builtin: Option<&'static str>,
    /// Whether the resource's content is delivered to the containers that use it.
    pub is_delivered: bool,
    /// Returns the resources of the default project that another project can name.
    pub shared: fn(&ClusterState, ProjectId) -> Vec<Arc<Record>>,
    /// Converts the names in a requested spec to stored ones, given the resource's project and the request's tenant.
    pub qualify: fn(&mut Spec, ProjectId, ProjectId) -> Result<()>,
    /// Validates what only a request must satisfy. A record that is restored from a backup need not.
    pub validate: fn(&Spec) -> Result<()>,
    /// Runs the checks of [`Resources::prepare`], which may contact servers.
    pub check: Check,
    /// Stages the resource, and whatever changes with it.
    pub stage: fn(&Resources, &mut Transaction, &Prepared) -> Result<()>,
    /// Stages the resource's deletion. The flag is the request's `force`.
    pub remove: fn(&Resources, &mut Transaction, &ResourceId, bool) -> Result<()>,
    /// Releases what the resource holds, just before the default `remove` deletes its record.
    pub release: fn(&mut Transaction, &ResourceId, bool) -> Result<()>,
}

const PLAIN: Hooks = Hooks {
    builtin: None,
    is_delivered: false,
    shared: |_, _| Vec::new(),
    qualify: |spec, project, _| spec.visit_names(NameAction::Qualify(project)),
    validate: |_| Ok(()),
    check: |_, _, _, _| Box::pin(async { Ok(()) }),
    stage: Resources::stage_record,
    remove: |_, txn, id, force| remove_record(txn, id, force),
    release: |_, _, _| Ok(()),
};
const MANAGED: Hooks = Hooks { check: |all, actor, one, staged| Box::pin(all.check_managed(actor, one, staged)), ..PLAIN };

impl Hooks {
    pub fn of(kind: Kind) -> Self {
        match kind {
            Kind::Autoscaler => Self {
                stage: |all, txn, one| all.stage_record(txn, one).and_then(|()| scaling::stage_limits(txn, &one.id.name)),
                release: |txn, id, _| scaling::stage_release(txn, &id.name),
                ..PLAIN
            },
            Kind::Backup => Self { check: |all, actor, one, staged| Box::pin(all.check_backup(actor, one, staged)), ..PLAIN },
            Kind::Config => Self { is_delivered: true, ..PLAIN },
            Kind::Db => Self {
                stage: Resources::stage_db,
                release: |txn, id, _| database_volumes::stage_deleted(txn, &id.name),
                ..MANAGED
            },
            Kind::Channel | Kind::Endpoint | Kind::Rule | Kind::Vservice | Kind::Webhook => PLAIN,
            Kind::Fleet => Self {
                check: |all, _, one, _| Box::pin(all.check_fleet(one)),
                stage: Resources::stage_fleet,
                release: |txn, id, _| check_deletion(txn, &id.name),
                ..PLAIN
            },
            Kind::Lb | Kind::Vip => MANAGED,
            Kind::Manifest => Self {
                stage: Resources::stage_manifest,
                remove: |all, txn, id, _| all.manifests.stage_reviewed_removal(txn, &id.name),
                ..PLAIN
            },
            Kind::Network => Self {
                builtin: Some(network::DEFAULT),
                check: |all, _, one, _| Box::pin(all.check_network(one)),
                stage: Resources::stage_network,
                ..PLAIN
            },
            Kind::Policy => Self { stage: Resources::stage_policy, ..PLAIN },
            Kind::Pool | Kind::Share => {
                Self { release: |txn, id, force| stage_delete_volume_records(txn, id.kind, &id.name, force), ..PLAIN }
            }
            Kind::Secret => Self { is_delivered: true, validate: validate_secret, ..PLAIN },
            Kind::Webserver => Self { shared: shared_webservers, qualify: qualify_webserver, ..MANAGED },
        }
    }
}

fn validate_secret(spec: &Spec) -> Result<()> {
    if matches!(spec, Spec::Secret(Secret { value: Some(value), .. }) if STANDARD.decode(value).is_err()) {
        return Err(Error::usage("the value is not in Base64").hint("encode it on one line, for example with base64 -w0"));
    }
    Ok(())
}

/// Qualifies a web server's names. In a tenant's request, only the names in the sites belong to the tenant.
fn qualify_webserver(spec: &mut Spec, project: ProjectId, tenant: ProjectId) -> Result<()> {
    match spec {
        Spec::Webserver(shared) if !tenant.is_default() => shared.visit_names(NameAction::Qualify(tenant)),
        own => own.visit_names(NameAction::Qualify(project)),
    }
}

/// Returns the web servers that are shared with a project, except those whose name one of its own services has.
fn shared_webservers(state: &ClusterState, project: ProjectId) -> Vec<Arc<Record>> {
    let is_hidden = |record: &Record| {
        record
            .name
            .clone()
            .qualified(api::project::ProjectScope::One(project))
            .is_ok_and(|own| state.records.managed(&own).is_some())
    };
    admit::sites::shared_with(state, project).filter(|record| !is_hidden(record)).cloned().collect()
}

impl Resources {
    async fn check_backup(&self, actor: &Actor, prepared: &Prepared, staged: Option<&ClusterState>) -> Result<()> {
        let (state, record) = self.admitted(actor, prepared, staged).await?;
        Box::pin(self.backups.check_and_init(&state, &record, prepared.options.dry_run)).await
    }

    /// Brings the servers' routes up to date, if admission will choose a subnet.
    async fn check_network(&self, prepared: &Prepared) -> Result<()> {
        let is_new = prepared.id.stored(&self.cluster.state()).is_none();
        if is_new && matches!(&prepared.spec, Spec::Network(network) if network.subnet.is_none()) {
            self.managed.agents.refresh_routes().await;
        }
        Ok(())
    }

    async fn check_fleet(&self, prepared: &mut Prepared) -> Result<()> {
        prepared.fleet = Box::pin(self.fleets.check(&prepared.id.name, &prepared.spec)).await?;
        Ok(())
    }

    /// Asks the servers and the running program of a managed service whether they accept the change.
    async fn check_managed(&self, actor: &Actor, prepared: &mut Prepared, staged: Option<&ClusterState>) -> Result<()> {
        let (name, options) = (prepared.id.name.clone(), prepared.options);
        self.cluster.wait_until_name_free(&name).await;
        let (state, record) = self.admitted(actor, prepared, staged).await?;
        // The backends are checked here and not in admission, because an app's site and its container are stored in one commit.
        if !options.allow_missing {
            admit::backends::check(&state, &self.discovery.current(name.project()), &name, &record.spec)?;
        }
        if let Some(db) = records::db_spec(&record) {
            let before = records::stored_db(&state, &name);
            if before.is_none() {
                // The servers' reports list the volumes.
                self.cluster.wait_for_reports().await;
            }
            prepared.notes.extend(check_existing_data(&self.cluster.cached(), &name, before, db)?);
        }
        self.managed.check_with_servers(&state, &record).await?;
        prepared.promotion = Promotion::detect(&state, &record);
        if let Some(promotion) = prepared.promotion.as_ref().filter(|_| !options.force) {
            self.databases.check_promotion(&name, promotion).await?;
        }
        prepared.restart = self.databases.check_settings(&state, &record).await?;
        Ok(())
    }

    fn stage_db(&self, txn: &mut Transaction, prepared: &Prepared) -> Result<()> {
        let (state, name) = (txn.state(), &prepared.id.name);
        if let (Spec::Db(db), None) = (&prepared.spec, records::stored_db(&state, name)) {
            // The database may have been deleted since the request was prepared.
            check_existing_data(&txn.cached(), name, None, db)?;
            database_volumes::stage_forget(txn, name)?;
        }
        self.stage_record(txn, prepared)?;
        stage_upgrade_operation(txn, name, records::stored_db(&state, name))?;
        stage_change_operation(txn, name, records::stored_db(&state, name))
    }

    fn stage_fleet(&self, txn: &mut Transaction, prepared: &Prepared) -> Result<()> {
        self.stage_record(txn, prepared)?;
        prepared.fleet.iter().try_for_each(|fleet| fleet.stage(txn, &prepared.id.name))
    }

    fn stage_manifest(&self, txn: &mut Transaction, prepared: &Prepared) -> Result<()> {
        let Spec::Manifest(manifest) = &prepared.spec else { return Err(Error::usage("the spec is not a manifest")) };
        // This checks the generation that the request expects.
        prepared.next(&txn.state())?;
        self.manifests.stage_document(txn, &prepared.id.name, manifest).map(drop)
    }

    /// Stages a network. The settings of the default one are part of the cluster's own spec.
    fn stage_network(&self, txn: &mut Transaction, prepared: &Prepared) -> Result<()> {
        let is_default = prepared.id.name.as_str() == network::DEFAULT && prepared.options.generation != Some(0);
        let (Spec::Network(settings), true) = (&prepared.spec, is_default) else { return self.stage_record(txn, prepared) };
        txn.note(format!("change {}", prepared.id.object()));
        txn.event(prepared.id.object(), EventReason::Changed, PUT_MESSAGE);
        txn.put(&plan::set_default_network(&txn.state(), settings)?)
    }

    fn stage_policy(&self, txn: &mut Transaction, prepared: &Prepared) -> Result<()> {
        let warnings = plan::network::policies::warnings(&txn.state(), &prepared.id.name, &prepared.spec);
        self.stage_record(txn, prepared).map(|()| txn.notes(warnings))
    }
}

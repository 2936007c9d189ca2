//! The router's state, from which each handler extracts the one subject that it calls.

use admit::Actor;
use api::Error;
use axum::{
    extract::{FromRef, FromRequestParts},
    http::request::Parts,
};
use service::Services;
use std::{ops::Deref, sync::Arc};
use wire::server::ApiError;

/// The subjects of the service layer. Cheap to clone.
#[derive(Clone)]
pub struct ApiState(Arc<Services>);

impl ApiState {
    pub fn new(services: &Services) -> Self {
        Self(Arc::new(services.clone()))
    }

    #[cfg(test)]
    pub async fn sample() -> Self {
        Self::new(&Services::sample().await)
    }
}

impl Deref for ApiState {
    type Target = Services;

    fn deref(&self) -> &Services {
        &self.0
    }
}

macro_rules! subjects {
    ($($type:ty: |$services:ident| $subject:expr;)*) => {$(
        impl FromRef<ApiState> for $type {
            fn from_ref($services: &ApiState) -> Self {
                $subject
            }
        }
    )*};
}

subjects! {
    base::supervise::Scope: |all| all.scope.clone();
    cluster::Cluster: |all| all.cluster.clone();
    operation::Operations: |all| all.operations.clone();
    service::agents::Agents: |all| all.agents.clone();
    service::alerts::Alerts: |all| all.alerts.clone();
    service::applications::Applications: |all| all.applications();
    service::apps::Apps: |all| all.apps();
    service::autoscale::Autoscalers: |all| all.autoscalers.clone();
    service::backups::Backups: |all| all.backups.clone();
    service::commits::Commits: |all| all.commits.clone();
    service::containers::Containers: |all| all.containers.clone();
    service::databases::Databases: |all| all.databases.clone();
    service::drill::Drill: |all| service::drill::Drill::new(&all.cluster);
    service::explain::Explainer: |all| all.explainer();
    service::fleets::Fleets: |all| all.fleets.clone();
    service::image_updates::ImageUpdates: |all| all.image_updates();
    service::images::Images: |all| all.images.clone();
    service::instances::Instances: |all| all.instances();
    service::jobs::Jobs: |all| all.jobs.clone();
    service::launch::Launch: |all| all.launch();
    service::managed_services::ManagedServices: |all| all.managed_services();
    service::cluster_upgrade::ClusterUpgrades: |all| Self::new(&all.cluster, &all.agents, &all.managers);
    service::managers::Managers: |all| all.managers.clone();
    service::metrics::Metrics: |all| all.metrics();
    service::objects::Objects: |all| all.objects();
    service::operations::OperationAccess: |all| all.operation_access();
    service::projects::Projects: |all| all.projects();
    service::provision::Provisioner: |all| all.provisioner();
    service::prune::Prune: |all| all.prune();
    service::rebalance::Rebalance: |all| service::rebalance::Rebalance::new(&all.cluster);
    service::registry::Registry: |all| all.registry();
    service::resources::Resources: |all| all.resources();
    service::secret_keys::SecretKeys: |all| all.secret_keys.clone();
    service::servers::Servers: |all| all.servers.clone();
    service::servers::Sessions: |all| all.sessions();
    service::service_catalogue::ServiceCatalogue: |all| all.service_catalogue();
    service::sso::Sso: |all| all.sso.clone();
    service::sites::Sites: |all| all.sites();
    service::stacks::Stacks: |all| all.stacks();
    service::tokens::Tokens: |all| all.tokens.clone();
    service::transfers::Transfers: |all| all.transfers.clone();
    service::users::Users: |all| Self::new(&all.cluster);
    service::volumes::SharedStorage: |all| all.shared_storage.clone();
    service::data_conflicts::DataConflicts: |all| service::data_conflicts::DataConflicts::new(&all.cluster, &all.volumes);
    service::volumes::Volumes: |all| all.volumes.clone();
    service::webhooks::Webhooks: |all| all.webhooks.clone();
}

impl FromRequestParts<ApiState> for service::scoped::ScopedCluster {
    type Rejection = ApiError;

    async fn from_request_parts(parts: &mut Parts, state: &ApiState) -> Result<Self, ApiError> {
        let Acting { subject: cluster, actor } = Acting::<cluster::Cluster>::from_request_parts(parts, state).await?;
        Ok(Self::new(&cluster, actor))
    }
}

/// Extracts a subject together with the caller on whose behalf it acts.
pub struct Acting<T> {
    pub subject: T,
    pub actor: Actor,
}

impl<T: FromRef<ApiState>> FromRequestParts<ApiState> for Acting<T> {
    type Rejection = ApiError;

    async fn from_request_parts(parts: &mut Parts, state: &ApiState) -> Result<Self, ApiError> {
        let actor = parts.extensions.get::<Actor>().cloned().ok_or_else(|| Error::not_allowed("the caller is not known"))?;
        Ok(Self { subject: T::from_ref(state), actor })
    }
}

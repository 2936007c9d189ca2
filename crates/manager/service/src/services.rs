//! Assembles the subjects, and gives each the handles that it needs.

use crate::{
    access::{projects::Projects, secret_keys::SecretKeys, sso::Sso, tokens::Tokens},
    deployments::{
        app_store::{self, AppStore},
        autopilot::{Autopilot, GitWork},
        stacks::Stacks,
    },
    discovery::{Discovery, service_catalogue::ServiceCatalogue},
    images::{Build, Images, creation::Creation, patches::Patches, registry::Registry, updates::ImageUpdates},
    infrastructure::{
        agents::Agents,
        fleets::Fleets,
        managers::Managers,
        provider::{NoProviders, ProviderPrograms, Providers},
        reboots::Reboots,
        servers::{Assignments, Heartbeats, Monitor, NetworkSwitch, ReportBases, Servers, Sessions},
    },
    kubernetes::manifests::Manifests,
    managed::{
        databases::Databases,
        managed_services::ManagedServices,
        provision::{Provisioner, ProxyMove},
        site_checks::SiteChecks,
        sites::Sites,
    },
    monitoring::{
        alerts::Alerts,
        explain::Explainer,
        metrics::{Meters, Metrics},
        webhooks::Webhooks,
    },
    state::{objects::Objects, operations::OperationAccess, resources::Resources},
    storage::{
        backups::Backups,
        trash::Trash,
        volumes::{SharedStorage, VolumeMove, Volumes},
    },
    updating::Updater,
    workloads::{
        autoscale::Autoscalers,
        commits::Commits,
        containers::Containers,
        instances::Instances,
        jobs::{Jobs, Rollout},
        launch::Launch,
        prune::Prune,
        rebalance::Rebalance,
        traffic::Traffic,
        transfers::Transfers,
    },
};
use api::Result;
use base::supervise::Scope;
use cluster::Cluster;
use operation::{Operations, Runner};
use std::{sync::Arc, time::Duration};
use wire::identity::{Authority, ClusterAuthority, Subject};

/// What the subjects are built from.
pub struct Assembly {
    pub cluster: Cluster,
    /// Signs the certificates of servers.
    pub authority: Arc<ClusterAuthority>,
    /// The port of the manager's API.
    pub port: u16,
    pub meters: Arc<Meters>,
    /// Creates and deletes the machines of fleets, routes floating IPs and writes DNS challenges.
    pub providers: Arc<dyn Providers>,
    /// The directory for the copies of git repositories. It holds only what the next push or poll brings again.
    pub repositories: std::path::PathBuf,
    /// The scope of the manager's tasks.
    pub scope: Scope,
}

/// The subjects of one manager. Only the code that assembles a manager uses this struct: a subject, handler or reconciler gets
/// just the subjects that it calls.
///
/// The subjects that keep state in memory, or that many others use, exist once and are fields. The methods build the others from
/// them.
#[derive(Clone)]
pub struct Services {
    pub cluster: Cluster,
    pub scope: Scope,
    pub authority: Arc<ClusterAuthority>,
    pub meters: Arc<Meters>,
    pub agents: Agents,
    pub alerts: Alerts,
    pub assignments: Assignments,
    pub heartbeats: Heartbeats,
    pub report_bases: ReportBases,
    pub operations: Operations,
    pub runner: Runner,
    pub servers: Servers,
    pub managers: Managers,
    pub sso: Sso,
    pub tokens: Tokens,
    pub traffic: Traffic,
    managed: ManagedServices,
    pub discovery: Discovery,
    pub images: Images,
    pub volumes: Volumes,
    pub shared_storage: SharedStorage,
    pub containers: Containers,
    pub transfers: Transfers,
    pub commits: Commits,
    pub jobs: Jobs,
    instances: Instances,
    pub autoscalers: Autoscalers,
    pub backups: Backups,
    pub webhooks: Webhooks,
    pub fleets: Fleets,
    pub secret_keys: SecretKeys,
    pub databases: Databases,
    app_memory: Arc<app_store::Local>,
    git_work: Arc<GitWork>,
    pub manifests: Manifests,
}

impl Services {
    /// Builds the subjects. Nothing runs before [`Self::start`].
    pub fn new(Assembly { cluster, authority, port, meters, providers, repositories, scope }: Assembly) -> Self {
        let (agents, operations) = (Agents::new(&cluster, authority.identity().clone()), Operations::new(&cluster));
        let images = Images::new(&cluster, &agents, &scope);
        let volumes = Volumes::new(&cluster, &agents, &images, &scope);
        let (containers, tokens) = (Containers::new(&cluster, &agents), Tokens::new(&cluster, &authority, port));
        let transfers = Transfers::new(&cluster, &agents, &images);
        let commits = Commits {
            cluster: cluster.clone(),
            agents: agents.clone(),
            images: images.clone(),
            volumes: volumes.clone(),
            transfers: transfers.clone(),
        };
        let traffic = Traffic::new(&agents);
        let managed = ManagedServices::new(&cluster, &agents, ProviderPrograms::new(&cluster, &authority, &providers));
        let services = Self {
            alerts: Alerts::new(&cluster),
            app_memory: Arc::default(),
            git_work: Arc::new(GitWork::new(repositories)),
            assignments: Assignments::new(&cluster, &agents),
            heartbeats: Heartbeats::new(&agents),
            report_bases: ReportBases::default(),
            runner: Runner::new(&operations),
            manifests: Manifests::new(&cluster, &agents, &images, &volumes),
            servers: Servers::new(&cluster, &authority, port),
            managers: Managers::new(&cluster, &agents, &authority, port),
            sso: Sso::new(&cluster, &tokens, &authority, port),
            fleets: Fleets::new(&cluster, tokens.clone(), providers, &scope),
            tokens,
            autoscalers: Autoscalers::new(&cluster, &agents, &traffic),
            traffic,
            instances: Instances::new(&cluster, &agents),
            discovery: Discovery::default(),
            shared_storage: SharedStorage::new(&cluster, &agents),
            jobs: Jobs::new(&cluster, &agents, &images, &commits),
            backups: Backups::new(&cluster, &agents, &operations, &authority),
            webhooks: Webhooks::new(&cluster),
            secret_keys: SecretKeys::new(&cluster),
            databases: Databases::new(&cluster, &agents, &operations, &managed),
            managed,
            cluster,
            scope,
            authority,
            meters,
            agents,
            operations,
            images,
            volumes,
            containers,
            transfers,
            commits,
        };
        Self { runner: services.procedures(), ..services }
    }

    /// Returns a runner that knows every kind of operation.
    fn procedures(&self) -> Runner {
        let runner = Runner::new(&self.operations)
            .with(self.app_store())
            .with(app_store::AppChange(self.app_store()))
            .with(self.transfers.clone())
            .with(VolumeMove::new(&self.volumes))
            .with(self.launch())
            .with(self.provisioner())
            .with(ProxyMove(self.provisioner()))
            .with(self.updater())
            .with(self.prune())
            .with(Creation::<Build>(self.images.clone()))
            .with(Rebalance::new(&self.cluster))
            .with(self.reboots())
            .with(NetworkSwitch::new(&self.cluster, &self.agents))
            .with(self.stacks())
            .with(self.projects())
            .with(Rollout::new(&self.cluster));
        self.databases.add_procedures(self.backups.register(self.commits.add_procedures(runner)))
    }

    /// Starts the subjects' own tasks and the operations. Work that a manager of format 1 left unfinished gets an operation first.
    pub async fn start(&self) -> Result<()> {
        self.assignments.start(&self.scope);
        self.agents.extensions.start(&self.cluster, &self.scope).await?;
        cluster::keyring::ensure_initialised(&self.cluster).await?;
        self.discovery.start(&self.cluster, &self.scope).await?;
        self.transfers.adopt().await?;
        self.app_store().adopt().await?;
        Rollout::adopt(&self.cluster).await?;
        self.reboots().end_orphaned().await?;
        self.runner.start(&self.scope);
        self.webhooks.start(&self.scope);
        Ok(())
    }

    pub fn monitor(&self) -> Monitor {
        let Self { cluster, agents, heartbeats, scope, .. } = self;
        Monitor { cluster: cluster.clone(), agents: agents.clone(), heartbeats: heartbeats.clone(), scope: scope.clone() }
    }

    pub fn sessions(&self) -> Sessions {
        Sessions {
            cluster: self.cluster.clone(),
            agents: self.agents.clone(),
            heartbeats: self.heartbeats.clone(),
            assignments: self.assignments.clone(),
            report_bases: self.report_bases.clone(),
            authority: Arc::clone(&self.authority),
        }
    }

    pub fn instances(&self) -> Instances {
        self.instances.clone()
    }

    pub fn explainer(&self) -> Explainer {
        Explainer::new(&self.cluster, &self.volumes, &self.autoscalers, &self.agents).with_measured(&self.alerts.measured)
    }

    pub fn service_catalogue(&self) -> ServiceCatalogue {
        ServiceCatalogue::new(&self.cluster, &self.discovery)
    }

    pub fn managed_services(&self) -> ManagedServices {
        self.managed.clone()
    }

    pub fn patches(&self) -> Patches {
        Patches::new(&self.images)
    }

    pub fn image_updates(&self) -> ImageUpdates {
        ImageUpdates::new(&self.cluster, &self.agents, &self.images)
    }

    pub fn sites(&self) -> Sites {
        Sites { cluster: self.cluster.clone(), managed: self.managed.clone(), discovery: self.discovery.clone() }
    }

    pub fn objects(&self) -> Objects {
        Objects::new(&self.cluster)
    }

    pub fn operation_access(&self) -> OperationAccess {
        OperationAccess::new(&self.cluster, &self.operations, &self.runner)
    }

    pub fn launch(&self) -> Launch {
        Launch {
            cluster: self.cluster.clone(),
            operations: self.operations.clone(),
            images: self.images.clone(),
            containers: self.containers.clone(),
            jobs: self.jobs.clone(),
        }
    }

    pub fn projects(&self) -> Projects {
        Projects {
            trash: self.trash(),
            cluster: self.cluster.clone(),
            agents: self.agents.clone(),
            images: self.images.clone(),
            volumes: self.volumes.clone(),
            discovery: self.discovery.clone(),
        }
    }

    pub fn provisioner(&self) -> Provisioner {
        Provisioner {
            cluster: self.cluster.clone(),
            operations: self.operations.clone(),
            agents: self.agents.clone(),
            resources: self.resources(),
        }
    }

    pub fn prune(&self) -> Prune {
        Prune {
            cluster: self.cluster.clone(),
            operations: self.operations.clone(),
            images: self.images.clone(),
            volumes: self.volumes.clone(),
        }
    }

    pub fn updater(&self) -> Updater {
        Updater {
            cluster: self.cluster.clone(),
            operations: self.operations.clone(),
            agents: self.agents.clone(),
            images: self.images.clone(),
            managed: self.managed_services(),
            databases: self.databases.clone(),
            site_checks: SiteChecks::new(&self.cluster, &self.agents, &self.traffic),
            apps: self.app_store(),
            autopilot: self.autopilot(),
            reboots: self.reboots(),
        }
    }

    pub fn trash(&self) -> Trash {
        Trash {
            cluster: self.cluster.clone(),
            agents: self.agents.clone(),
            volumes: self.volumes.clone(),
            databases: self.databases.clone(),
            shared_storage: self.shared_storage.clone(),
        }
    }

    pub fn reboots(&self) -> Reboots {
        let (cluster, agents, managers) = (self.cluster.clone(), self.agents.clone(), self.managers.clone());
        Reboots {
            cluster,
            agents,
            managers,
            managed: self.managed_services(),
            databases: self.databases.clone(),
            volumes: self.volumes.clone(),
            operations: self.operations.clone(),
        }
    }

    pub fn registry(&self) -> Registry {
        Registry {
            cluster: self.cluster.clone(),
            agents: self.agents.clone(),
            images: self.images.clone(),
            servers: self.servers.clone(),
            tokens: self.tokens.clone(),
            authority: Arc::clone(&self.authority),
        }
    }

    pub fn resources(&self) -> Resources {
        Resources {
            cluster: self.cluster.clone(),
            managed: self.managed_services(),
            manifests: self.manifests.clone(),
            databases: self.databases.clone(),
            storage: self.shared_storage.clone(),
            fleets: self.fleets.clone(),
            images: self.images.clone(),
            backups: self.backups.clone(),
            discovery: self.discovery.clone(),
        }
    }

    pub fn app_store(&self) -> AppStore {
        AppStore {
            cluster: self.cluster.clone(),
            operations: self.operations.clone(),
            stacks: self.stacks(),
            scope: self.scope.clone(),
            trash: self.trash(),
            local: Arc::clone(&self.app_memory),
        }
    }

    pub fn autopilot(&self) -> Autopilot {
        Autopilot {
            cluster: self.cluster.clone(),
            operations: self.operations.clone(),
            images: self.images.clone(),
            stacks: self.stacks(),
            backups: self.backups.clone(),
            scope: self.scope.clone(),
            work: Arc::clone(&self.git_work),
        }
    }

    pub fn stacks(&self) -> Stacks {
        Stacks {
            cluster: self.cluster.clone(),
            operations: self.operations.clone(),
            agents: self.agents.clone(),
            images: self.images.clone(),
            containers: self.containers.clone(),
            resources: self.resources(),
            sites: self.sites(),
            volumes: self.volumes.clone(),
        }
    }

    pub fn metrics(&self) -> Metrics {
        Metrics {
            cluster: self.cluster.clone(),
            agents: self.agents.clone(),
            servers: self.servers.clone(),
            heartbeats: self.heartbeats.clone(),
            authority: Arc::clone(&self.authority),
            meters: Arc::clone(&self.meters),
            backups: self.backups.clone(),
            webhooks: self.webhooks.clone(),
            fleets: self.fleets.clone(),
            autoscalers: self.autoscalers.clone(),
            patches: self.patches(),
        }
    }

    /// A test fixture: the subjects on [`cluster::sample`]. Nothing runs, and no agent answers.
    #[allow(clippy::unwrap_used, reason = "a test fixture")]
    pub async fn sample() -> Self {
        let (scope, authority) = (Scope::new(), Authority::create("home").unwrap());
        let cluster = cluster::sample::open(cluster::sample::store().await, &scope).await;
        let identity = authority.issue(&Subject::Server(cluster.server().clone()), Duration::from_secs(60), &[]).unwrap();
        let meters = Arc::new(Meters::new("none".into()));
        let (authority, port) = (Arc::new(ClusterAuthority::in_memory(&identity, authority).unwrap()), api::path::MANAGER_PORT);
        Self::new(Assembly {
            cluster,
            authority,
            port,
            meters,
            providers: Arc::new(NoProviders),
            // Nothing can be created below this path.
            repositories: "/dev/null/git".into(),
            scope,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use api::operation::OperationKind;

    #[tokio::test]
    async fn every_kind_of_operation_has_a_procedure() {
        assert_eq!(Services::sample().await.runner.kinds().collect::<Vec<_>>(), OperationKind::ALL);
    }
}

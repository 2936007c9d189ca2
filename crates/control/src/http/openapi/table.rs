//! The table of API operations and path parameters. Several subjects have tables of their own beside their handlers.

use super::operation::{Operation, PathParameter, delete, get, patch, post, put};
use crate::http::{
    agent::AddressQuery,
    apps::DeleteAppQuery,
    containers::{RenameContainerRequest, StopQuery, WorkloadQuery},
    diagnostics::StatsQuery,
    discovery::FollowDiscoveryQuery,
    events::EventsQuery,
    images::{BuildQuery, ExportQuery, ImportQuery, PruneQuery, ShareImageRequest, TagImageRequest},
    jobs::InstancesQuery,
    keyring::RotateKeyringQuery,
    network_attach::{NetworkAttachRequest, SetAddressRequest},
    published_ports::PublishPortRequest,
    query::{DryRun, RemoveQuery},
    servers::SettingsQuery,
    services::WithdrawQuery,
    streams::KillQuery,
    versions::RollbackQuery,
};
use api::{
    Name, Target,
    assignment::{Assignment, delta::AssignmentUpdate},
    cluster::{
        app::{AppImageRequest, AppRecord, GetProgress, GetRequest},
        event::Event,
        keyring::{KeyringView, Passphrase},
        server::ServerFacts,
        transfer::{TransferAccepted, TransferRequest, TransferView},
    },
    image::{
        HistoryEntry, ImageProgress, ImageRecord,
        registry::RegistryView,
        updates::{FollowRequest, ImageUse, OutdatedRequest},
    },
    network::{
        connectivity::{PathCheckQuery, PathCheckView},
        mesh::RotateRequest,
        request_chain::{Chain, ChainQuery},
    },
    object::WithMetadata,
    report::{
        Report,
        delta::{ReportReceipt, ReportUpdate},
    },
    resource::{
        frontend::https::CertificateView,
        webhook::{WebhookStatus, WebhookTest},
    },
    spec::OfferChange,
    stream::{ArchiveQuery, AttachRequest, ContainerQuery, ExecRequest, FileChange, LogLine, LogQuery},
    view::{
        BootstrapRequest, ChangeSummary, CloneRequest, CommitRequest, ContainerDetail, ContainerRequest, ContainerView,
        Explanation, HelloResponse, JobCreated, JobRequest, JobView, JoinRequest, JoinResponse, LimitsRequest, LoginRequest,
        PropagationStatus, Pruned, PublishRequest, PullRequest, PushRequest, RunRequest, RunView, ScaleRequest, ServerView,
        ServiceView, SizeView, SnapshotRequest, StatsView, Token, UpgradeRequest, Version,
    },
    volume::request::ContainerSchedule,
};
use discovery::{Batch, Command, Outcome};
use serde_json::{Map, Value};
use service::{metrics::TargetGroup, registry::RegistryChange, servers::ServerSettingsRequest, tokens::Grant};

/// The table of operations. Each has a method, a path, an id for generated clients, a summary, and its request and response
/// types.
pub const OPERATIONS: &[Operation] = &[
    get("/v1/version", "version", "Show the manager's version and the cluster's name").json_response::<Version>(),
    get("/v1/whoami", "whoami", "Show the caller's role and the CA certificate").json_response::<api::view::Whoami>(),
    get("/v1/openapi.json", "describe", "Get this OpenAPI description").json_response::<Map<String, Value>>(),
    get("/metrics", "metrics", "Prometheus metrics").answers_text(),
    post("/v1/join", "join", "Join the cluster with a token").request_body::<JoinRequest>().json_response::<JoinResponse>(),
    get(
        "/v1/join/binary",
        "download_binary",
        "Download the manager's binary; needs credentials, or the header Roost-Join-Secret",
    )
    .answers_bytes(),
    get("/v1/installer", "show_installer", "Show the version and settings that a new server must match")
        .json_response::<api::cluster::install::Installer>(),
    get("/v1/tokens", "list_tokens", "List tokens").json_response::<Vec<Token>>(),
    post("/v1/tokens", "create_token", "Create a token").request_body::<Grant>().json_response::<Token>(),
    delete("/v1/tokens/{id}", "revoke_token", "Revoke a token").query::<DryRun>().json_response::<ChangeSummary>(),
    get("/v1/servers", "list_servers", "List servers").watch_response::<Vec<ServerView>>(),
    get("/v1/servers/{name}", "show_server", "Show a server").json_response::<ServerView>(),
    patch("/v1/servers/{name}", "set_server", "Set labels or subnet of a server")
        .query::<SettingsQuery>()
        .request_body::<ServerSettingsRequest>()
        .json_response::<ChangeSummary>(),
    delete("/v1/servers/{name}", "remove_server", "Remove a server").query::<RemoveQuery>().json_response::<ChangeSummary>(),
    post("/v1/servers/{name}/cordon", "cordon_server", "Cordon a server").query::<DryRun>().json_response::<ChangeSummary>(),
    post("/v1/servers/{name}/uncordon", "uncordon_server", "End a cordon").query::<DryRun>().json_response::<ChangeSummary>(),
    post("/v1/servers/{name}/drain", "drain_server", "Move a server's instances to other servers")
        .query::<DryRun>()
        .json_response::<ChangeSummary>(),
    post("/v1/servers/{name}/undrain", "undrain_server", "Let a drained server accept instances again")
        .query::<DryRun>()
        .json_response::<ChangeSummary>(),
    get("/v1/containers", "list_containers", "List containers and instances")
        .list_response::<ContainerView>()
        .more_query::<WorkloadQuery>(),
    post("/v1/containers", "create_container", "Create a container")
        .request_body::<ContainerRequest>()
        .json_response::<ChangeSummary>(),
    get("/v1/containers/{target}", "show_container", "Show a container").watch_response::<ContainerView>(),
    get("/v1/containers/{target}/detail", "inspect_container", "Show a container with its full configuration")
        .json_response::<ContainerDetail>(),
    delete("/v1/containers/{target}", "remove_container", "Remove a container")
        .query::<RemoveQuery>()
        .json_response::<ChangeSummary>(),
    post("/v1/containers/{target}/start", "start_container", "Start a container")
        .query::<DryRun>()
        .json_response::<ChangeSummary>(),
    post("/v1/containers/{target}/stop", "stop_container", "Stop a container")
        .query::<StopQuery>()
        .json_response::<ChangeSummary>(),
    post("/v1/containers/{target}/restart", "restart_container", "Restart a container")
        .query::<StopQuery>()
        .json_response::<ChangeSummary>(),
    post("/v1/containers/{target}/freeze", "freeze_container", "Freeze a container's processes")
        .query::<DryRun>()
        .json_response::<ChangeSummary>(),
    post("/v1/containers/{target}/unfreeze", "unfreeze_container", "Resume a frozen container")
        .query::<DryRun>()
        .json_response::<ChangeSummary>(),
    post("/v1/containers/{target}/rename", "rename_container", "Rename a container")
        .query::<DryRun>()
        .request_body::<RenameContainerRequest>()
        .json_response::<ChangeSummary>(),
    post("/v1/containers/{target}/publish", "publish_port", "Publish or unpublish a port of a container or job")
        .query::<DryRun>()
        .request_body::<PublishPortRequest>()
        .json_response::<ChangeSummary>(),
    post("/v1/containers/{target}/offers", "offer", "Add or remove a service or check of a container or job")
        .query::<DryRun>()
        .request_body::<OfferChange>()
        .json_response::<ChangeSummary>(),
    get("/v1/services", "list_services", "List services and checks").json_response::<Vec<ServiceView>>(),
    post("/v1/services", "publish_service", "Register an external service or check")
        .request_body::<PublishRequest>()
        .json_response::<ChangeSummary>(),
    delete("/v1/services/{name}", "withdraw_service", "Deregister an external service or check")
        .query::<WithdrawQuery>()
        .json_response::<ChangeSummary>(),
    post("/v1/containers/{target}/networks", "join_network", "Attach a running container or job to a network, or detach it")
        .query::<DryRun>()
        .request_body::<NetworkAttachRequest>()
        .json_response::<ChangeSummary>(),
    post("/v1/containers/{target}/address", "set_address", "Give a container a static address")
        .query::<DryRun>()
        .request_body::<SetAddressRequest>()
        .json_response::<ChangeSummary>(),
    post("/v1/containers/{target}/limits", "limit_container", "Change a container's resource limits without a restart")
        .query::<DryRun>()
        .request_body::<LimitsRequest>()
        .json_response::<ChangeSummary>(),
    post("/v1/containers/{target}/kill", "kill_container", "Send a signal").query::<KillQuery>().json_response::<()>(),
    post("/v1/containers/{target}/exec", "exec", "Run a command").request_body::<ExecRequest>().upgrades(),
    post("/v1/containers/{target}/attach", "attach", "Attach to a container's main process")
        .may_take::<AttachRequest>()
        .upgrades(),
    get("/v1/containers/{target}/logs", "logs", "Read a container's logs").query::<LogQuery>().lines::<LogLine>(),
    get("/v1/containers/{target}/archive", "download", "Download a path from a container as a tar archive")
        .query::<ArchiveQuery>()
        .answers_tar(),
    put("/v1/containers/{target}/archive", "upload", "Unpack a tar archive into a container")
        .query::<ArchiveQuery>()
        .takes_tar()
        .json_response::<()>(),
    get("/v1/containers/{target}/size", "size", "Measure a container's disk usage").json_response::<SizeView>(),
    get("/v1/containers/{target}/diff", "diff", "List the files that a container has changed relative to its image")
        .query::<ContainerQuery>()
        .json_response::<Vec<FileChange>>(),
    post("/v1/containers/{target}/commit", "commit_container", "Create an image from a container's current files")
        .request_body::<CommitRequest>()
        .json_response::<ChangeSummary>()
        .lines::<ImageProgress>(),
    post("/v1/containers/{target}/clone", "clone_container", "Clone a container with its current files")
        .request_body::<CloneRequest>()
        .json_response::<ChangeSummary>()
        .lines::<ImageProgress>(),
    get("/v1/containers/{target}/schedule", "show_schedule", "Show a container's snapshot schedule")
        .json_response::<ContainerSchedule>(),
    put("/v1/containers/{target}/schedule", "set_schedule", "Set a container's snapshot schedule")
        .query::<DryRun>()
        .request_body::<ContainerSchedule>()
        .json_response::<ChangeSummary>(),
    get("/v1/containers/{target}/snapshots", "list_snapshots", "List a container's snapshots")
        .json_response::<Vec<WithMetadata<ImageRecord>>>(),
    post("/v1/containers/{target}/snapshots", "take_snapshot", "Take a snapshot of a container")
        .request_body::<SnapshotRequest>()
        .json_response::<ChangeSummary>()
        .lines::<ImageProgress>(),
    delete("/v1/containers/{target}/snapshots/{name}", "delete_snapshot", "Delete a snapshot")
        .query::<DryRun>()
        .json_response::<ChangeSummary>(),
    post("/v1/containers/{target}/snapshots/{name}/restore", "restore_snapshot", "Restore a container from a snapshot")
        .query::<DryRun>()
        .json_response::<ChangeSummary>(),
    post("/v1/containers/{target}/transfer", "transfer_container", "Start moving or copying a container to a server")
        .request_body::<TransferRequest>()
        .json_response::<TransferAccepted>(),
    get("/v1/transfers", "list_transfers", "List moves and copies of containers").watch_response::<Vec<TransferView>>(),
    get("/v1/transfers/{id}", "show_transfer", "Show a move or copy").watch_response::<TransferView>(),
    delete("/v1/transfers/{id}", "cancel_transfer", "Cancel a move or copy").query::<DryRun>().json_response::<ChangeSummary>(),
    get("/v1/stats", "stats", "Show the current and recent resource usage of every instance")
        .query::<StatsQuery>()
        .json_response::<Vec<StatsView>>(),
    get("/v1/jobs", "list_jobs", "List jobs, without their runs").list_response::<JobView>().more_query::<InstancesQuery>(),
    post("/v1/jobs", "create_job", "Create a job").request_body::<JobRequest>().json_response::<JobCreated>(),
    get("/v1/jobs/{name}", "show_job", "Show a job").watch_response::<JobView>().more_query::<InstancesQuery>(),
    delete("/v1/jobs/{name}", "delete_job", "Delete a job").query::<DryRun>().json_response::<ChangeSummary>(),
    post("/v1/jobs/{name}/scale", "scale_job", "Scale a job").request_body::<ScaleRequest>().json_response::<ChangeSummary>(),
    post("/v1/jobs/{name}/upgrade", "upgrade_job", "Upgrade or roll back a job")
        .request_body::<UpgradeRequest>()
        .json_response::<ChangeSummary>(),
    post("/v1/jobs/{name}/stop", "stop_job", "Stop a job's instances and its schedule")
        .query::<DryRun>()
        .json_response::<ChangeSummary>(),
    post("/v1/jobs/{name}/start", "start_job", "Start a stopped job").query::<DryRun>().json_response::<ChangeSummary>(),
    post("/v1/jobs/{name}/restart", "restart_job", "Replace a job's instances, or run a task again")
        .query::<DryRun>()
        .json_response::<ChangeSummary>(),
    post("/v1/jobs/{name}/pause", "pause_job", "Pause a job's rollout").query::<DryRun>().json_response::<ChangeSummary>(),
    post("/v1/jobs/{name}/resume", "resume_job", "Resume a job's rollout").query::<DryRun>().json_response::<ChangeSummary>(),
    get("/v1/jobs/{name}/runs", "list_job_runs", "List a job's runs").json_response::<Vec<RunView>>(),
    post("/v1/jobs/{name}/runs", "run_job", "Run one task with a job's settings")
        .request_body::<RunRequest>()
        .json_response::<JobCreated>(),
    post("/v1/jobs/{name}/start-empty/{slot}", "start_empty", "Let an instance start on another server with empty volumes")
        .query::<DryRun>()
        .json_response::<ChangeSummary>(),
    post("/v1/jobs/{name}/follow", "follow_image", "Turn automatic upgrades to a job's image tag on or off")
        .query::<DryRun>()
        .request_body::<FollowRequest>()
        .json_response::<ChangeSummary>(),
    post("/v1/images:outdated", "outdated_images", "Compare the images in use with their tags")
        .request_body::<OutdatedRequest>()
        .json_response::<Vec<ImageUse>>(),
    get("/v1/images", "list_images", "List images").json_response::<Vec<WithMetadata<ImageRecord>>>(),
    get("/v1/images/{name}", "show_image", "Show an image").json_response::<WithMetadata<ImageRecord>>(),
    delete("/v1/images/{name}", "delete_image", "Delete an image").query::<DryRun>().json_response::<ChangeSummary>(),
    post("/v1/images/{name}/tag", "tag_image", "Give an image another name")
        .query::<DryRun>()
        .request_body::<TagImageRequest>()
        .json_response::<ChangeSummary>(),
    post("/v1/images/{name}/share", "share_image", "Set whether all projects may use an image")
        .query::<DryRun>()
        .request_body::<ShareImageRequest>()
        .json_response::<ChangeSummary>(),
    post("/v1/images:import", "import_image", "Import an image from an archive")
        .query::<ImportQuery>()
        .takes_tar()
        .lines::<ImageProgress>(),
    post("/v1/images:load", "load_images", "Load every image in an archive")
        .query::<ImportQuery>()
        .takes_tar()
        .lines::<ImageProgress>(),
    post("/v1/images:build", "build_image", "Build an image: build.json, then the context below context/")
        .query::<BuildQuery>()
        .takes_tar()
        .lines::<ImageProgress>(),
    post("/v1/images:pull", "pull_image", "Pull from a registry").request_body::<PullRequest>().lines::<ImageProgress>(),
    post("/v1/images:tags", "list_tags", "List an image's tags in its registry")
        .request_body::<PullRequest>()
        .json_response::<Vec<String>>(),
    post("/v1/images:bootstrap", "bootstrap_image", "Create a base image from a distribution's packages")
        .request_body::<BootstrapRequest>()
        .lines::<ImageProgress>(),
    post("/v1/images:push", "push_image", "Push to a registry").request_body::<PushRequest>().lines::<ImageProgress>(),
    post("/v1/images:prune", "prune_images", "Remove unused image content").query::<PruneQuery>().json_response::<Pruned>(),
    get("/v1/images/{name}/history", "image_history", "Show the steps that built an image").json_response::<Vec<HistoryEntry>>(),
    get("/v1/images/{name}/export", "export_image", "Export an image as an archive").query::<ExportQuery>().answers_tar(),
    get("/v1/apps", "list_apps", "List installed apps, without their secrets").json_response::<Vec<WithMetadata<AppRecord>>>(),
    get("/v1/apps/{name}", "show_app", "Show an installed app, with its secrets").json_response::<WithMetadata<AppRecord>>(),
    post("/v1/images:app", "get_app_image", "Pull an app's image, or build it from packages")
        .request_body::<AppImageRequest>()
        .lines::<GetProgress>(),
    post("/v1/apps/{name}/get", "get_app", "Install an app from the app store, with all its parts")
        .request_body::<GetRequest>()
        .lines::<GetProgress>(),
    delete("/v1/apps/{name}/get", "give_up_app", "Cancel an app's installation and wait for its rollback").json_response::<()>(),
    put("/v1/apps/{name}", "put_app", "Store an app's record; use get_app instead")
        .query::<DryRun>()
        .request_body::<AppRecord>()
        .json_response::<ChangeSummary>()
        .deprecated(),
    delete("/v1/apps/{name}", "delete_app", "Delete an app's record and its volumes")
        .query::<DeleteAppQuery>()
        .json_response::<ChangeSummary>(),
    get("/v1/registry", "show_registry", "Show the registry's addresses and settings").json_response::<RegistryView>(),
    patch("/v1/registry", "set_registry", "Configure anonymous pulls and access to external registries")
        .query::<DryRun>()
        .request_body::<RegistryChange>()
        .json_response::<ChangeSummary>(),
    post("/v1/registry/login", "try_login", "Test a login at an external registry")
        .request_body::<LoginRequest>()
        .json_response::<()>(),
    post("/v1/discovery", "change_discovery", "Register services, write keys and acquire locks, in the given order")
        .request_body::<Vec<Command>>()
        .json_response::<Vec<Outcome>>(),
    get("/v1/discovery", "follow_discovery", "Stream the full discovery state, then each change")
        .query::<FollowDiscoveryQuery>()
        .lines::<Batch>(),
    get("/v1/events", "events", "List or follow events").query::<EventsQuery>().json_response::<Vec<Event>>().lines::<Event>(),
    get("/v1/why/{target}", "why", "Explain the state of a container, instance or job").json_response::<Explanation>(),
    get("/v1/networks:check", "check_network", "Find the broken hop between servers or containers")
        .query::<PathCheckQuery>()
        .json_response::<Vec<PathCheckView>>(),
    post("/v1/networks:rotate", "rotate_keys", "Rotate WireGuard keys, or set their rotation interval")
        .query::<DryRun>()
        .request_body::<RotateRequest>()
        .json_response::<ChangeSummary>(),
    get("/v1/keyring", "show_keyring", "Show the state of the keys that encrypt secrets").json_response::<KeyringView>(),
    post("/v1/keyring/rotate", "rotate_keyring", "Encrypt all secrets with a new key")
        .query::<RotateKeyringQuery>()
        .json_response::<ChangeSummary>(),
    post("/v1/keyring/passphrase", "set_passphrase", "Set the recovery passphrase")
        .query::<DryRun>()
        .request_body::<Passphrase>()
        .json_response::<ChangeSummary>(),
    post("/v1/keyring/recover", "recover_keyring", "Recover lost keys with the passphrase")
        .query::<DryRun>()
        .request_body::<Passphrase>()
        .json_response::<ChangeSummary>(),
    get("/v1/configs/{name}/versions", "config_versions", "List the stored versions of a config")
        .json_response::<Vec<api::resource::Record>>(),
    post("/v1/configs/{name}/rollback", "rollback_config", "Restore an earlier text")
        .query::<RollbackQuery>()
        .json_response::<ChangeSummary>(),
    get("/v1/secrets/{name}/versions", "secret_versions", "List the stored versions of a secret")
        .json_response::<Vec<api::resource::Record>>(),
    post("/v1/secrets/{name}/rollback", "rollback_secret", "Restore an earlier value")
        .query::<RollbackQuery>()
        .json_response::<ChangeSummary>(),
    post("/v1/pools/{name}/promote", "promote_pool", "Make a metalogger the master")
        .query::<DryRun>()
        .request_body::<api::resource::pool::Promotion>()
        .json_response::<ChangeSummary>(),
    get("/v1/autoscalers:status", "autoscaler_status", "List the autoscaling rules with their load and decisions")
        .json_response::<Vec<api::resource::autoscaler::AutoscalerView>>(),
    get("/v1/webhooks:status", "webhook_status", "Show the delivery status of each webhook")
        .json_response::<Vec<WebhookStatus>>(),
    post("/v1/webhooks/{name}/test", "test_webhook", "Send a test message").json_response::<WebhookTest>(),
    get("/v1/fleets:status", "fleet_status", "Show the servers of each fleet, and why they stay")
        .json_response::<Vec<api::resource::fleet::FleetStatus>>(),
    post("/v1/fleets/{name}/release", "release_fleet", "Delete a fleet and keep its machines")
        .query::<DryRun>()
        .json_response::<ChangeSummary>(),
    get("/v1/metrics/targets", "metrics_targets", "Targets for the HTTP service discovery of Prometheus")
        .json_response::<Vec<TargetGroup>>(),
    get("/v1/metrics/cluster", "cluster_metrics", "Prometheus metrics of the cluster").answers_text(),
    get("/v1/metrics/servers/{name}", "server_metrics", "Prometheus metrics of a server's containers").answers_text(),
    get("/v1/chains/{name}", "show_chain", "Probe a managed service, from its address to its backends")
        .query::<ChainQuery>()
        .json_response::<Chain>(),
    get("/v1/certificates", "list_certificates", "List the certificates of sites and load balancers")
        .json_response::<Vec<CertificateView>>(),
    post("/v1/dbs/{name}/passwords", "take_passwords", "Show generated passwords, each once")
        .query::<crate::http::managed_services::PasswordsQuery>()
        .json_response::<std::collections::BTreeMap<String, String>>(),
    get("/v1/settled", "settled", "Wait until all servers have the current DNS names and routes")
        .json_response::<PropagationStatus>(),
    post("/v1/agent/hello", "agent_hello", "Report the calling server's facts and address")
        .query::<AddressQuery>()
        .request_body::<ServerFacts>()
        .json_response::<HelloResponse>(),
    get("/v1/agent/assignment", "agent_assignment", "Stream the calling server's full assignment on every change")
        .lines::<Assignment>(),
    get("/v1/agent/assignment/updates", "agent_assignment_updates", "Stream the calling server's assignment, then its deltas")
        .lines::<AssignmentUpdate>(),
    get("/v1/agent/calls", "agent_calls", "Stream callback requests for a server that accepts no inbound connection")
        .lines::<u64>(),
    post("/v1/agent/calls/{call}", "agent_answer", "Answer a callback request; the connection then carries the agent's API")
        .upgrades(),
    post("/v1/agent/relay/{name}", "agent_relay", "Connect to an agent that accepts no inbound connection").upgrades(),
    get("/v1/agent/holders/{digest}", "agent_holders", "List the servers that can send an image to the caller")
        .json_response::<Vec<Name>>(),
    get("/v1/agent/images/{name}", "agent_images", "List the images that a worker may fetch").json_response::<Vec<String>>(),
    get("/v1/agent/key", "agent_key", "Get the keys that decrypt secrets").json_response::<String>(),
    post("/v1/agent/renew", "agent_renew", "Renew the calling server's certificate from a signing request")
        .request_body::<String>()
        .json_response::<String>(),
    post("/v1/agent/report", "agent_report", "Report the calling server's state").request_body::<Report>().json_response::<()>(),
    post("/v1/agent/report/updates", "agent_report_update", "Report the calling server's state, or a delta of it")
        .request_body::<ReportUpdate>()
        .json_response::<ReportReceipt>(),
];

/// The path parameters, each identified by the path prefix that ends with it.
pub const PATH_PARAMETERS: &[PathParameter] = &[
    PathParameter::new::<String>("/v1/tokens/{id}", "The token's id, or its first characters."),
    PathParameter::new::<Name>("/v1/servers/{name}", "The server."),
    PathParameter::new::<Target>(
        "/v1/containers/{target}",
        "The container or instance. Its `/` and `:` are written `%2F` and `%3A`.",
    ),
    PathParameter::new::<String>("/v1/containers/{target}/snapshots/{name}", "The snapshot."),
    PathParameter::new::<Name>("/v1/chains/{name}", "The load balancer, web server, database or floating IP."),
    PathParameter::new::<Name>("/v1/metrics/servers/{name}", "The server."),
    PathParameter::new::<Name>("/v1/projects/{name}", "The project."),
    PathParameter::new::<Name>("/v1/jobs/{name}", "The job."),
    PathParameter::new::<api::InstanceId>("/v1/transfers/{id}", "The transfer."),
    PathParameter::new::<String>("/v1/volumes/{volume}", "The volume."),
    PathParameter::new::<String>("/v1/volumes/{volume}/snapshots/{name}", "The snapshot."),
    PathParameter::new::<Name>("/v1/services/{name}", "The service or check."),
    PathParameter::new::<String>(
        "/v1/images/{name}",
        "The image, with its tag or without. `/` and `:` are written `%2F` and `%3A`.",
    ),
    PathParameter::new::<String>("/v1/cluster/binaries/{digest}", "The SHA-256 of the file, in hex."),
    PathParameter::new::<Name>("/v1/agent/images/{name}", "The worker."),
    PathParameter::new::<String>("/v1/agent/holders/{digest}", "The image's manifest. Its `:` is written `%3A`."),
    PathParameter::new::<u64>("/v1/agent/calls/{call}", "The call's number."),
    PathParameter::new::<Name>("/v1/agent/relay/{name}", "The server."),
    PathParameter::new::<Name>("/v1/apps/{name}", "The name of the installed app, or the name to install it under."),
    PathParameter::new::<Target>(
        "/v1/why/{target}",
        "The container, instance or job. Its `/` and `:` are written `%2F` and `%3A`.",
    ),
    PathParameter::new::<u32>("/v1/jobs/{name}/start-empty/{slot}", "Number of the instance, from 1"),
];

/// The old paths that [`super::deprecated`] rewrites before routing.
pub const OLD_PATHS: &[Operation] = &[
    post("/v1/images/bootstrap", "bootstrap_image_deprecated", "Use POST /v1/images:bootstrap")
        .request_body::<BootstrapRequest>()
        .lines::<ImageProgress>()
        .deprecated(),
    post("/v1/images/build", "build_image_deprecated", "Use POST /v1/images:build")
        .query::<BuildQuery>()
        .takes_tar()
        .lines::<ImageProgress>()
        .deprecated(),
    post("/v1/images/import", "import_image_deprecated", "Use POST /v1/images:import")
        .query::<ImportQuery>()
        .takes_tar()
        .lines::<ImageProgress>()
        .deprecated(),
    post("/v1/images/prune", "prune_images_deprecated", "Use POST /v1/images:prune")
        .query::<PruneQuery>()
        .json_response::<Pruned>()
        .deprecated(),
    post("/v1/images/pull", "pull_image_deprecated", "Use POST /v1/images:pull")
        .request_body::<PullRequest>()
        .lines::<ImageProgress>()
        .deprecated(),
    post("/v1/images/push", "push_image_deprecated", "Use POST /v1/images:push")
        .request_body::<PushRequest>()
        .lines::<ImageProgress>()
        .deprecated(),
];

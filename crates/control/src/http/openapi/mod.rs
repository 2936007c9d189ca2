//! The OpenAPI 3.1 description of the API, built from one table of operations. Request and response schemas are derived from the
//! Rust types, so a type without a schema does not compile and none is described twice.

pub(super) mod operation;
mod schemas;
#[cfg(test)]
pub(super) mod tests;

use super::{
    agent::AddressQuery,
    apps::DeleteAppQuery,
    containers::{RenameContainerRequest, StopQuery},
    discovery::FollowDiscoveryQuery,
    events::EventsQuery,
    images::{ImportQuery, build::BuildQuery, export::ExportQuery, prune::PruneQuery, tag::TagImageRequest},
    keyring::RotateKeyringQuery,
    metrics::TargetGroup,
    network_attach::{NetworkAttachRequest, SetAddressRequest},
    published_ports::PublishPortRequest,
    registry::RegistryChange,
    resources,
    servers::{ServerSettingsRequest, SettingsQuery},
    services::WithdrawQuery,
    stats::StatsQuery,
    streams::KillQuery,
    versions::RollbackQuery,
    volumes,
    write::{DryRun, RemoveQuery},
};
use crate::tokens::Grant;
use api::{
    Name, Target,
    assignment::Assignment,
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
    path,
    report::Report,
    resource::{
        frontend::https::CertificateView,
        webhook::{WebhookStatus, WebhookTest},
    },
    spec::OfferChange,
    stream::{ArchiveQuery, AttachRequest, ContainerQuery, ExecRequest, FileChange, LogLine, LogQuery},
    view::{
        BootstrapRequest, ChangeSummary, CloneRequest, CommitRequest, ContainerDetail, ContainerRequest, ContainerView,
        Explanation, JobCreated, JobRequest, JobView, JoinRequest, JoinResponse, LimitsRequest, LoginRequest, PropagationStatus,
        Pruned, PublishRequest, PullRequest, PushRequest, ScaleRequest, ServerView, ServiceView, SizeView, SnapshotRequest,
        StatsView, Token, UpgradeRequest, Version,
    },
    volume::request::ContainerSchedule,
};
use axum::Json;
use discovery::{Batch, Command, Outcome};
use operation::{Operation, PathParameter, delete, get, patch, post, put};
use serde_json::{Map, Value, json};

/// The table of operations. Each has a method, a path, an id for generated clients, a summary, and its request and response
/// types.
const OPERATIONS: &[Operation] = &[
    get("/v1/version", "version", "Show the manager's version and the cluster's name").answers::<Version>(),
    get("/v1/whoami", "whoami", "Show the caller's role and the CA certificate").answers::<api::view::Whoami>(),
    get("/v1/openapi.json", "describe", "Get this OpenAPI description").answers::<Map<String, Value>>(),
    get("/metrics", "metrics", "Prometheus metrics").answers_text(),
    post("/v1/join", "join", "Join the cluster with a token").takes::<JoinRequest>().answers::<JoinResponse>(),
    get("/v1/join/binary", "download_binary", "Download the manager's binary; needs credentials, or the header Roost-Join-Secret")
        .answers_bytes(),
    get("/v1/installer", "show_installer", "Show the version and settings that a new server must match").answers::<api::cluster::install::Installer>(),
    get("/v1/tokens", "list_tokens", "List tokens").answers::<Vec<Token>>(),
    post("/v1/tokens", "create_token", "Create a token").takes::<Grant>().answers::<Token>(),
    delete("/v1/tokens/{id}", "revoke_token", "Revoke a token").query::<DryRun>().answers::<ChangeSummary>(),
    get("/v1/servers", "list_servers", "List servers").watched::<Vec<ServerView>>(),
    get("/v1/servers/{name}", "show_server", "Show a server").answers::<ServerView>(),
    patch("/v1/servers/{name}", "set_server", "Set labels or subnet of a server")
        .query::<SettingsQuery>()
        .takes::<ServerSettingsRequest>()
        .answers::<ChangeSummary>(),
    delete("/v1/servers/{name}", "remove_server", "Remove a server").query::<RemoveQuery>().answers::<ChangeSummary>(),
    post("/v1/servers/{name}/drain", "drain_server", "Move a server's instances to other servers").query::<DryRun>().answers::<ChangeSummary>(),
    post("/v1/servers/{name}/undrain", "undrain_server", "Let a drained server accept instances again")
        .query::<DryRun>()
        .answers::<ChangeSummary>(),
    get("/v1/containers", "list_containers", "List containers and instances").listed::<ContainerView>(),
    post("/v1/containers", "create_container", "Create a container").takes::<ContainerRequest>().answers::<ChangeSummary>(),
    get("/v1/containers/{target}", "show_container", "Show a container").watched::<ContainerView>(),
    get("/v1/containers/{target}/detail", "inspect_container", "Show a container with its full configuration")
        .answers::<ContainerDetail>(),
    delete("/v1/containers/{target}", "remove_container", "Remove a container").query::<RemoveQuery>().answers::<ChangeSummary>(),
    post("/v1/containers/{target}/start", "start_container", "Start a container").query::<DryRun>().answers::<ChangeSummary>(),
    post("/v1/containers/{target}/stop", "stop_container", "Stop a container").query::<StopQuery>().answers::<ChangeSummary>(),
    post("/v1/containers/{target}/restart", "restart_container", "Restart a container").query::<StopQuery>().answers::<ChangeSummary>(),
    post("/v1/containers/{target}/freeze", "freeze_container", "Freeze a container's processes")
        .query::<DryRun>()
        .answers::<ChangeSummary>(),
    post("/v1/containers/{target}/unfreeze", "unfreeze_container", "Resume a frozen container").query::<DryRun>().answers::<ChangeSummary>(),
    post("/v1/containers/{target}/rename", "rename_container", "Rename a container")
        .query::<DryRun>()
        .takes::<RenameContainerRequest>()
        .answers::<ChangeSummary>(),
    post("/v1/containers/{target}/publish", "publish_port", "Publish or unpublish a port of a container or job")
        .query::<DryRun>()
        .takes::<PublishPortRequest>()
        .answers::<ChangeSummary>(),
    post("/v1/containers/{target}/offers", "offer", "Add or remove a service or check of a container or job")
        .query::<DryRun>()
        .takes::<OfferChange>()
        .answers::<ChangeSummary>(),
    get("/v1/services", "list_services", "List services and checks").answers::<Vec<ServiceView>>(),
    post("/v1/services", "publish_service", "Register an external service or check")
        .takes::<PublishRequest>()
        .answers::<ChangeSummary>(),
    delete("/v1/services/{name}", "withdraw_service", "Deregister an external service or check")
        .query::<WithdrawQuery>()
        .answers::<ChangeSummary>(),
    post("/v1/containers/{target}/networks", "join_network", "Attach a running container or job to a network, or detach it")
        .query::<DryRun>()
        .takes::<NetworkAttachRequest>()
        .answers::<ChangeSummary>(),
    post("/v1/containers/{target}/address", "set_address", "Give a container a static address")
        .query::<DryRun>()
        .takes::<SetAddressRequest>()
        .answers::<ChangeSummary>(),
    post("/v1/containers/{target}/limits", "limit_container", "Change a container's resource limits without a restart")
        .query::<DryRun>()
        .takes::<LimitsRequest>()
        .answers::<ChangeSummary>(),
    post("/v1/containers/{target}/kill", "kill_container", "Send a signal").query::<KillQuery>().answers::<()>(),
    post("/v1/containers/{target}/exec", "exec", "Run a command").takes::<ExecRequest>().upgrades(),
    post("/v1/containers/{target}/attach", "attach", "Attach to a container's main process").may_take::<AttachRequest>().upgrades(),
    get("/v1/containers/{target}/logs", "logs", "Read a container's logs").query::<LogQuery>().lines::<LogLine>(),
    get("/v1/containers/{target}/archive", "download", "Download a path from a container as a tar archive").query::<ArchiveQuery>().answers_tar(),
    put("/v1/containers/{target}/archive", "upload", "Unpack a tar archive into a container").query::<ArchiveQuery>().takes_tar().answers::<()>(),
    get("/v1/containers/{target}/size", "size", "Measure a container's disk usage").answers::<SizeView>(),
    get("/v1/containers/{target}/diff", "diff", "List the files that a container has changed relative to its image")
        .query::<ContainerQuery>()
        .answers::<Vec<FileChange>>(),
    post("/v1/containers/{target}/commit", "commit_container", "Create an image from a container's current files")
        .takes::<CommitRequest>()
        .answers::<ChangeSummary>()
        .lines::<ImageProgress>(),
    post("/v1/containers/{target}/clone", "clone_container", "Clone a container with its current files")
        .takes::<CloneRequest>()
        .answers::<ChangeSummary>()
        .lines::<ImageProgress>(),
    get("/v1/containers/{target}/schedule", "show_schedule", "Show a container's snapshot schedule").answers::<ContainerSchedule>(),
    put("/v1/containers/{target}/schedule", "set_schedule", "Set a container's snapshot schedule")
        .query::<DryRun>()
        .takes::<ContainerSchedule>()
        .answers::<ChangeSummary>(),
    get("/v1/containers/{target}/snapshots", "list_snapshots", "List a container's snapshots").answers::<Vec<ImageRecord>>(),
    post("/v1/containers/{target}/snapshots", "take_snapshot", "Take a snapshot of a container")
        .takes::<SnapshotRequest>()
        .answers::<ChangeSummary>()
        .lines::<ImageProgress>(),
    delete("/v1/containers/{target}/snapshots/{name}", "delete_snapshot", "Delete a snapshot")
        .query::<DryRun>()
        .answers::<ChangeSummary>(),
    post("/v1/containers/{target}/snapshots/{name}/restore", "restore_snapshot", "Restore a container from a snapshot")
        .query::<DryRun>()
        .answers::<ChangeSummary>(),
    post("/v1/containers/{target}/transfer", "transfer_container", "Start moving or copying a container to a server")
        .takes::<TransferRequest>()
        .answers::<TransferAccepted>(),
    get("/v1/transfers", "list_transfers", "List moves and copies of containers").watched::<Vec<TransferView>>(),
    get("/v1/transfers/{id}", "show_transfer", "Show a move or copy").watched::<TransferView>(),
    delete("/v1/transfers/{id}", "cancel_transfer", "Cancel a move or copy").query::<DryRun>().answers::<ChangeSummary>(),
    get("/v1/stats", "stats", "Show the current and recent resource usage of every instance")
        .query::<StatsQuery>()
        .answers::<Vec<StatsView>>(),
    get("/v1/jobs", "list_jobs", "List jobs").listed::<JobView>(),
    post("/v1/jobs", "create_job", "Create a job").takes::<JobRequest>().answers::<JobCreated>(),
    get("/v1/jobs/{name}", "show_job", "Show a job").watched::<JobView>(),
    delete("/v1/jobs/{name}", "delete_job", "Delete a job").query::<DryRun>().answers::<ChangeSummary>(),
    post("/v1/jobs/{name}/scale", "scale_job", "Scale a job").takes::<ScaleRequest>().answers::<ChangeSummary>(),
    post("/v1/jobs/{name}/upgrade", "upgrade_job", "Upgrade or roll back a job")
        .takes::<UpgradeRequest>()
        .answers::<ChangeSummary>(),
    post("/v1/jobs/{name}/start-empty/{slot}", "start_empty", "Let an instance start on another server with empty volumes")
        .query::<DryRun>()
        .answers::<ChangeSummary>(),
    post("/v1/jobs/{name}/follow", "follow_image", "Turn automatic upgrades to a job's image tag on or off")
        .query::<DryRun>()
        .takes::<FollowRequest>()
        .answers::<ChangeSummary>(),
    post("/v1/images:outdated", "outdated_images", "Compare the images in use with their tags")
        .takes::<OutdatedRequest>()
        .answers::<Vec<ImageUse>>(),
    get("/v1/images", "list_images", "List images").answers::<Vec<ImageRecord>>(),
    get("/v1/images/{name}", "show_image", "Show an image").answers::<ImageRecord>(),
    delete("/v1/images/{name}", "delete_image", "Delete an image").query::<DryRun>().answers::<ChangeSummary>(),
    post("/v1/images/{name}/tag", "tag_image", "Give an image another name")
        .query::<DryRun>()
        .takes::<TagImageRequest>()
        .answers::<ChangeSummary>(),
    post("/v1/images:import", "import_image", "Import an image from an archive").query::<ImportQuery>().takes_tar().lines::<ImageProgress>(),
    post("/v1/images:load", "load_images", "Load every image in an archive")
        .query::<ImportQuery>()
        .takes_tar()
        .lines::<ImageProgress>(),
    post("/v1/images:build", "build_image", "Build an image: build.json, then the context below context/")
        .query::<BuildQuery>()
        .takes_tar()
        .lines::<ImageProgress>(),
    post("/v1/images:pull", "pull_image", "Pull from a registry").takes::<PullRequest>().lines::<ImageProgress>(),
    post("/v1/images:tags", "list_tags", "List an image's tags in its registry").takes::<PullRequest>().answers::<Vec<String>>(),
    post("/v1/images:bootstrap", "bootstrap_image", "Create a base image from a distribution's packages")
        .takes::<BootstrapRequest>()
        .lines::<ImageProgress>(),
    post("/v1/images:push", "push_image", "Push to a registry").takes::<PushRequest>().lines::<ImageProgress>(),
    post("/v1/images:prune", "prune_images", "Remove unused image content").query::<PruneQuery>().answers::<Pruned>(),
    get("/v1/images/{name}/history", "image_history", "Show the steps that built an image").answers::<Vec<HistoryEntry>>(),
    get("/v1/images/{name}/export", "export_image", "Export an image as an archive").query::<ExportQuery>().answers_tar(),
    get("/v1/apps", "list_apps", "List installed apps, without their secrets").answers::<Vec<AppRecord>>(),
    get("/v1/apps/{name}", "show_app", "Show an installed app, with its secrets").answers::<AppRecord>(),
    post("/v1/images:app", "get_app_image", "Pull an app's image, or build it from packages")
        .takes::<AppImageRequest>()
        .lines::<GetProgress>(),
    post("/v1/apps/{name}/get", "get_app", "Install an app from the app store, with all its parts")
        .takes::<GetRequest>()
        .lines::<GetProgress>(),
    delete("/v1/apps/{name}/get", "give_up_app", "Cancel an app's installation and wait for its rollback")
        .answers::<()>(),
    put("/v1/apps/{name}", "put_app", "Store an app's record; use get_app instead")
        .query::<DryRun>()
        .takes::<AppRecord>()
        .answers::<ChangeSummary>()
        .deprecated(),
    delete("/v1/apps/{name}", "delete_app", "Delete an app's record and its volumes")
        .query::<DeleteAppQuery>()
        .answers::<ChangeSummary>(),
    get("/v1/registry", "show_registry", "Show the registry's addresses and settings").answers::<RegistryView>(),
    patch("/v1/registry", "set_registry", "Configure anonymous pulls and access to external registries")
        .query::<DryRun>()
        .takes::<RegistryChange>()
        .answers::<ChangeSummary>(),
    post("/v1/registry/login", "try_login", "Test a login at an external registry")
        .takes::<LoginRequest>()
        .answers::<()>(),
    post("/v1/discovery", "change_discovery", "Register services, write keys and acquire locks, in the given order")
        .takes::<Vec<Command>>()
        .answers::<Vec<Outcome>>(),
    get("/v1/discovery", "follow_discovery", "Stream the full discovery state, then each change")
        .query::<FollowDiscoveryQuery>()
        .lines::<Batch>(),
    get("/v1/events", "events", "List or follow events").query::<EventsQuery>().answers::<Vec<Event>>().lines::<Event>(),
    get("/v1/why/{target}", "why", "Explain the state of a container, instance or job").answers::<Explanation>(),
    get("/v1/networks:check", "check_network", "Find the broken hop between servers or containers")
        .query::<PathCheckQuery>()
        .answers::<Vec<PathCheckView>>(),
    post("/v1/networks:rotate", "rotate_keys", "Rotate WireGuard keys, or set their rotation interval")
        .query::<DryRun>()
        .takes::<RotateRequest>()
        .answers::<ChangeSummary>(),
    get("/v1/keyring", "show_keyring", "Show the state of the keys that encrypt secrets").answers::<KeyringView>(),
    post("/v1/keyring/rotate", "rotate_keyring", "Encrypt all secrets with a new key")
        .query::<RotateKeyringQuery>()
        .answers::<ChangeSummary>(),
    post("/v1/keyring/passphrase", "set_passphrase", "Set the recovery passphrase")
        .query::<DryRun>()
        .takes::<Passphrase>()
        .answers::<ChangeSummary>(),
    post("/v1/keyring/recover", "recover_keyring", "Recover lost keys with the passphrase")
        .query::<DryRun>()
        .takes::<Passphrase>()
        .answers::<ChangeSummary>(),
    get("/v1/configs/{name}/versions", "config_versions", "List the stored versions of a config")
        .answers::<Vec<api::resource::Record>>(),
    post("/v1/configs/{name}/rollback", "rollback_config", "Restore an earlier text")
        .query::<RollbackQuery>()
        .answers::<ChangeSummary>(),
    get("/v1/secrets/{name}/versions", "secret_versions", "List the stored versions of a secret")
        .answers::<Vec<api::resource::Record>>(),
    post("/v1/secrets/{name}/rollback", "rollback_secret", "Restore an earlier value")
        .query::<RollbackQuery>()
        .answers::<ChangeSummary>(),
    post("/v1/pools/{name}/promote", "promote_pool", "Make a metalogger the master")
        .query::<DryRun>()
        .takes::<api::resource::pool::Promotion>()
        .answers::<ChangeSummary>(),
    get("/v1/webhooks:status", "webhook_status", "Show the delivery status of each webhook").answers::<Vec<WebhookStatus>>(),
    post("/v1/webhooks/{name}/test", "test_webhook", "Send a test message").answers::<WebhookTest>(),
    get("/v1/metrics/targets", "metrics_targets", "Targets for the HTTP service discovery of Prometheus")
        .answers::<Vec<TargetGroup>>(),
    get("/v1/metrics/cluster", "cluster_metrics", "Prometheus metrics of the cluster").answers_text(),
    get("/v1/metrics/servers/{name}", "server_metrics", "Prometheus metrics of a server's containers").answers_text(),
    get("/v1/chains/{name}", "show_chain", "Probe a managed service, from its address to its backends")
        .query::<ChainQuery>()
        .answers::<Chain>(),
    get("/v1/certificates", "list_certificates", "List the certificates of sites and load balancers")
        .answers::<Vec<CertificateView>>(),
    post("/v1/dbs/{name}/passwords", "take_passwords", "Show generated passwords, each once")
        .query::<super::managed_services::PasswordsQuery>()
        .answers::<std::collections::BTreeMap<String, String>>(),
    get("/v1/settled", "settled", "Wait until all servers have the current DNS names and routes").answers::<PropagationStatus>(),
    post("/v1/agent/hello", "agent_hello", "Report the calling server's facts and address")
        .query::<AddressQuery>()
        .takes::<ServerFacts>()
        .answers::<ChangeSummary>(),
    get("/v1/agent/assignment", "agent_assignment", "Stream the calling server's full assignment on every change")
        .lines::<Assignment>(),
    get("/v1/agent/calls", "agent_calls", "Stream callback requests for a server that accepts no inbound connection").lines::<u64>(),
    post("/v1/agent/calls/{call}", "agent_answer", "Answer a callback request; the connection then carries the agent's API").upgrades(),
    post("/v1/agent/relay/{name}", "agent_relay", "Connect to an agent that accepts no inbound connection").upgrades(),
    get("/v1/agent/holders/{digest}", "agent_holders", "List the servers that can send an image to the caller").answers::<Vec<Name>>(),
    get("/v1/agent/key", "agent_key", "Get the keys that decrypt secrets").answers::<String>(),
    post("/v1/agent/renew", "agent_renew", "Renew the calling server's certificate from a signing request")
        .takes::<String>()
        .answers::<String>(),
    post("/v1/agent/report", "agent_report", "Report the calling server's state").takes::<Report>().answers::<()>(),
];

/// The path parameters, each identified by the path prefix that ends with it.
const PATH_PARAMETERS: &[PathParameter] = &[
    PathParameter::new::<String>("/v1/tokens/{id}", "The token's id, or its first characters."),
    PathParameter::new::<Name>("/v1/servers/{name}", "The server."),
    PathParameter::new::<Target>(
        "/v1/containers/{target}",
        "The container or instance. Its `/` and `:` are written `%2F` and `%3A`.",
    ),
    PathParameter::new::<String>("/v1/containers/{target}/snapshots/{name}", "The snapshot."),
    PathParameter::new::<Name>("/v1/chains/{name}", "The load balancer, web server, database or floating IP."),
    PathParameter::new::<Name>("/v1/metrics/servers/{name}", "The server."),
    PathParameter::new::<Name>("/v1/jobs/{name}", "The job."),
    PathParameter::new::<api::InstanceId>("/v1/transfers/{id}", "The transfer."),
    PathParameter::new::<String>("/v1/volumes/{volume}", "The volume."),
    PathParameter::new::<String>("/v1/volumes/{volume}/snapshots/{name}", "The snapshot."),
    PathParameter::new::<Name>("/v1/services/{name}", "The service or check."),
    PathParameter::new::<String>(
        "/v1/images/{name}",
        "The image, with its tag or without. `/` and `:` are written `%2F` and `%3A`.",
    ),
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
const OLD_PATHS: &[Operation] = &[
    post("/v1/images/bootstrap", "bootstrap_image_deprecated", "Use POST /v1/images:bootstrap")
        .takes::<BootstrapRequest>()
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
        .answers::<Pruned>()
        .deprecated(),
    post("/v1/images/pull", "pull_image_deprecated", "Use POST /v1/images:pull")
        .takes::<PullRequest>()
        .lines::<ImageProgress>()
        .deprecated(),
    post("/v1/images/push", "push_image_deprecated", "Use POST /v1/images:push")
        .takes::<PushRequest>()
        .lines::<ImageProgress>()
        .deprecated(),
];

/// Returns every operation, including those of volumes, resources and backups.
fn operations() -> impl Iterator<Item = &'static Operation> {
    OPERATIONS.iter().chain(volumes::OPERATIONS).chain(resources::OPERATIONS).chain(super::backups::OPERATIONS)
}

/// Returns the id of the operation that matches a request.
pub fn operation_id(method: &str, path: &str) -> Option<&'static str> {
    let fits = |pattern: &str| {
        let mut parts = path.split('/');
        pattern.split('/').all(|own| parts.next().is_some_and(|part| own == part || own.starts_with('{')))
            && parts.next().is_none()
    };
    // Comparing the first characters of the path rules out nearly every operation cheaply.
    let mut near = operations().filter(|one| one.path.get(..7) == path.get(..7) && one.method.eq_ignore_ascii_case(method));
    near.find(|one| fits(one.path)).map(|one| one.id)
}

fn path_parameters() -> impl Iterator<Item = &'static PathParameter> {
    PATH_PARAMETERS.iter().chain(resources::PATH_PARAMETERS)
}

/// `GET /v1/openapi.json`.
pub async fn document() -> Json<Value> {
    Json(describe())
}

fn describe() -> Value {
    let mut generator = schemas::generator();
    let error = generator.subschema_for::<api::Error>();
    let mut paths = Map::new();
    for operation in operations().chain(OLD_PATHS) {
        let places = path_parameters().filter(|place| place.is_in(operation.path));
        let places = places.map(|place| place.describe(&mut generator)).collect();
        let entry = paths.entry(operation.path.to_owned()).or_insert_with(|| json!({}));
        entry[operation.method] = operation.describe(&mut generator, places, &error);
    }
    json!({
        "openapi": "3.1.0",
        "info": {"title": "Roost", "version": env!("CARGO_PKG_VERSION"), "license": {"name": "Apache-2.0", "identifier": "Apache-2.0"}},
        "servers": [{"url": format!("https://localhost:{}", path::MANAGER_PORT), "description": "A manager."}],
        "security": [{"token": []}, {"certificate": []}],
        "paths": paths,
        "components": {
            "schemas": schemas::components(&mut generator),
            "securitySchemes": {"token": {
                "type": "http",
                "scheme": "bearer",
                "description": "An API token. Its role must permit the operation's `x-roost-verb`.",
            }, "certificate": {
                "type": "mutualTLS",
                "description": format!("A certificate of the cluster's authority. Root needs none at the socket {}.", path::SOCKET),
            }},
        },
    })
}

//! Paths of the HTTP API. Both sides use these, so that a path is written once.
//!
//! What is done to a whole collection stands behind a colon, as in `/v1/images:build`: behind a slash it would hide the image `build`.
//!
//! The control plane's API (socket `/run/roost/api.sock`, TCP [`MANAGER_PORT`] with mTLS or a bearer token):
//!
//! | method and path | body → answer |
//! |---|---|
//! | `GET /v1/version` | → `view::Version` |
//! | `GET /v1/openapi.json`, `GET /metrics` | |
//! | `POST /v1/join` | `view::JoinRequest` → `view::JoinAnswer`; a token instead of a certificate |
//! | `GET/POST /v1/tokens`, `DELETE /v1/tokens/{id}` | `view::Token` |
//! | `GET /v1/servers`, `GET/PATCH/DELETE /v1/servers/{name}`, `POST …/drain`, `POST …/undrain` | `view::ServerView` |
//! | `GET/POST /v1/containers`, `GET/DELETE /v1/containers/{target}` | `view::ContainerView` |
//! | `GET /v1/containers/{target}/detail` | → `view::ContainerDetail` |
//! | `POST /v1/containers/{target}/{start,stop,restart,kill,freeze,unfreeze,rename,publish}` | |
//! | `POST /v1/containers/{target}/limits` | `view::LimitsRequest` → `view::Changed` |
//! | `POST /v1/containers/{target}/exec`, `…/attach` | upgrade to [`crate::stream`] |
//! | `GET /v1/containers/{target}/logs` | → NDJSON of `stream::LogLine` |
//! | `GET/PUT /v1/containers/{target}/archive?path=` | tar |
//! | `GET /v1/containers/{target}/size` | → `view::SizeView` |
//! | `POST /v1/containers/{target}/{commit,clone}` | `view::CommitRequest`, `view::CloneRequest` → NDJSON of `image::ImageProgress` |
//! | `GET/POST /v1/containers/{target}/snapshots`, `DELETE …/snapshots/{name}`, `POST …/snapshots/{name}/restore` | `view::SnapshotRequest` → NDJSON of `image::ImageProgress` |
//! | `POST /v1/containers/{target}/transfer`, `GET /v1/transfers`, `GET/DELETE /v1/transfers/{id}` | [`crate::transfer`] |
//! | `POST /v1/jobs/{name}/follow`, `POST /v1/images:outdated` | [`crate::follow`] |
//! | `GET /v1/stats?since=&names=` | → `view::StatsView` |
//! | `GET /v1/services`, `POST /v1/containers/{target}/offers` | → `view::ServiceView`, `spec::Offering` |
//! | `/v1/volumes`, `/v1/volumes/{volume}?server=` and below | `view::VolumeView`, `volume::request` |
//! | `GET/POST /v1/jobs`, `GET/DELETE /v1/jobs/{name}`, `POST …/{scale,upgrade,start-empty/<slot>}` | `view::JobView` |
//! | `GET /v1/images`, `GET/DELETE /v1/images/{name}`, `POST /v1/images:{import,build,pull,push,bootstrap}` | NDJSON of `image::ImageProgress` |
//! | `POST /v1/images:tags` | `view::PullRequest` → tags that the registry has |
//! | `POST /v1/images/{name}/tag` | another name → `view::Changed` |
//! | `GET /v1/images/{name}/export?format=`, `POST /v1/images:prune?all=&dry_run=` | tar; `view::Pruned` |
//! | `GET /v1/apps`, `GET/DELETE /v1/apps/{name}` | `app::AppRecord` |
//! | `POST /v1/images:app` | `app::AppImageRequest` → lines of `app::GetProgress` |
//! | `POST/DELETE /v1/apps/{name}/get` | `app::GetRequest` → lines of `app::GetProgress` |
//! | `GET /v1/{configs,secrets,…}`, `GET/PUT/DELETE /v1/…/{name}` | a spec of [`crate::noun`] → `noun::RecordView` |
//! | `GET/PATCH /v1/registry` | `registry::RegistryView` |
//! | `POST /v1/discovery`, `GET /v1/discovery?after=` | `discovery::Command`s → `discovery::Outcome`s; NDJSON of `discovery::Batch` |
//! | `GET /v1/events?follow=&after=` | → NDJSON of `event::Event` |
//! | `GET /v1/metrics/{targets,cluster,servers/{name}}` | Prometheus: HTTP service discovery, and the text format |
//! | `GET /v1/keyring`, `POST /v1/keyring/{rotate,passphrase,recover}` | `keyring::KeyringView`, `keyring::Passphrase` |
//! | `GET /v1/{configs,secrets}/{name}/versions`, `POST …/rollback?version=` | → `noun::Record` |
//! | `GET /v1/webhooks:status`, `POST /v1/webhooks/{name}/test` | → `noun::webhook::WebhookStatus` |
//! | `GET /v1/why/{what}` | → `view::Why` |
//! | `GET /v1/networks:check?from=&to=` | → `reach::WayView` of each way |
//! | `POST /v1/containers/{target}/networks` | joins a network, or leaves it |
//! | `GET /v1/settled` | → `view::Settled`, once every living server has the names and routes of now |
//! | `GET /v1/agent/assignment?generation=` | (agents) → NDJSON of `assignment::Assignment` |
//! | `GET /v1/agent/holders/{digest}` | (agents) → names of servers that have this image |
//! | `GET /v1/agent/key` | (agents) → what secrets are opened with |
//! | `POST /v1/agent/renew` | (agents) a certificate signing request → the next certificate |
//! | `POST /v1/agent/report` | (agents) `report::Report` |
//! | `GET /v1/agent/calls`, `POST …/{call}`, `POST /v1/agent/relay/{name}` | (agents) → NDJSON of numbers; upgrade to a connection to an agent |
//!
//! Each agent's own API (TCP [`AGENT_PORT`] with mTLS; only managers, and for blobs other agents, may ask):
//!
//! | method and path | |
//! |---|---|
//! | `POST /v1/instances/{id}/exec`, `…/attach` | upgrade to [`crate::stream`] |
//! | `GET /v1/instances/{id}/logs`, `POST …/signal/{n}` | |
//! | `GET /v1/former?name=`, `GET /v1/former/{id}/logs` | the youngest instance of a name that is gone, and what it said |
//! | `GET/PUT /v1/instances/{id}/archive?path=` | tar |
//! | `GET /v1/instances/{id}/size` | → `view::SizeView` |
//! | `POST /v1/instances/{id}/commit` | `view::CommitOrder` → NDJSON of `image::ImageProgress` |
//! | `POST /v1/transfers:{send,receive}` | `transfer::InstanceFiles`; upgrade to the frames of `treesync` |
//! | `POST /v1/transfers:{keep,discard}`, `POST /v1/instances/{id}/prepare` | the end of a transfer, on its target |
//! | `POST /v1/images:check` | `follow::TagCheck` → the manifest's digest, if the tag has changed |
//! | `DELETE /v1/volumes/{volume}`, `POST /v1/volumes:<verb>` | `volume::order` |
//! | `GET /v1/stats?since=` | → instance id → `report::InstanceUse` |
//! | `GET /v1/metrics` | its containers, in the text format of Prometheus |
//! | `POST /v1/reach` | `reach::Attempt` of each → `reach::Outcome` of each |
//! | `POST /v1/status` | → the instances that serve on this server, for an agent without a manager |
//! | `GET /v1/ports` | → `report::HeldPort` of every port in use on the server itself |
//! | `GET/DELETE /v1/blobs/{digest}` | bytes |
//! | `POST /v1/images:{import,build,pull,push,bootstrap}` | NDJSON of `image::ImageProgress` |
//! | `POST /v1/images:tags` | `view::PullRequest` → tags that the registry has |
//! | `GET /v1/images/{digest}/export?name=&format=` | tar |
//! | `POST /v1/images/{digest}/fetch` | from another server; NDJSON of `image::ImageProgress` |
//! | `DELETE /v1/images/{digest}`, `POST /v1/images:prune` | a line when what goes is off the disk |
//! | `POST /v1/uploads`, `GET/PATCH/PUT/DELETE /v1/uploads/{upload}` | as in the OCI distribution specification |
//! | `POST /v1/manifests` | bytes → `registry::HeldManifest` |
//! | `POST /v1/manager` | the manager's address, for an agent that does not find it any more |
//!
//! The registry (TCP [`REGISTRY_PORT`]) has the paths of the OCI distribution specification, below `/v2/`.

use crate::resource::Kind;

/// TCP port of the control plane's API, and UDP port of its heartbeats.
pub const MANAGER_PORT: u16 = 7443;
/// TCP port of each agent's API.
pub const AGENT_PORT: u16 = 7444;
/// TCP port of the cluster's registry: with TLS at the manager's address, without at its loopback address.
pub const REGISTRY_PORT: u16 = 7445;
/// Port of an endpoint's HTTP API, as Consul's.
pub const CONSUL_PORT: u16 = 8500;
/// Directory with the socket by which a server's endpoints reach the manager.
pub const DISCOVERY_DIR: &str = "/run/roost/discovery";
/// That socket.
pub const DISCOVERY_SOCKET: &str = "api.sock";
/// Directory of sockets and of everything that ends with a reboot.
pub const RUN_DIR: &str = "/run/roost";
/// Directory of everything that stays.
pub const STATE_DIR: &str = "/var/lib/roost";
/// Directory of sandboxes: `<name>/<server>/run/roost/api.sock` is a sandbox server's socket as seen from the host.
pub const SANDBOX_DIR: &str = "/var/lib/roost-sandbox";
/// In a server of a sandbox: the network namespace of the machine around it, from where package sources can be reached.
pub const OUTER_NETWORK: &str = "/run/outer-network";
/// Socket on which root speaks to the control plane, from any server of the cluster.
pub const SOCKET: &str = "/run/roost/api.sock";

/// `GET` version.
pub const VERSION: &str = "/v1/version";
/// The caller's role, and the cluster's CA certificate.
pub const WHOAMI: &str = "/v1/whoami";
/// `POST` join.
pub const JOIN: &str = "/v1/join";
/// Tokens.
pub const TOKENS: &str = "/v1/tokens";
/// Servers.
pub const SERVERS: &str = "/v1/servers";
/// Containers.
pub const CONTAINERS: &str = "/v1/containers";
/// Jobs.
pub const JOBS: &str = "/v1/jobs";
/// Images.
pub const IMAGES: &str = "/v1/images";
/// Apps of the store that were got.
pub const APPS: &str = "/v1/apps";
/// Services that containers and jobs offer, and their checks.
pub const SERVICES: &str = "/v1/services";
/// An agent renews the leases of its volumes.
pub const AGENT_LEASES: &str = "/v1/agent/leases";
/// Named volumes.
pub const VOLUMES: &str = "/v1/volumes";
/// Moves and copies of containers.
pub const TRANSFERS: &str = "/v1/transfers";
/// Events.
pub const EVENTS: &str = "/v1/events";
/// Use of every instance.
pub const STATS: &str = "/v1/stats";
/// Ports in use on a server, on its agent.
pub const PORTS: &str = "/v1/ports";
/// Service discovery: `POST` commands, `GET` changes.
pub const DISCOVERY: &str = "/v1/discovery";
/// The keys that secrets are encrypted with: `GET`, and `POST …/{rotate,passphrase,recover}`.
pub const KEYRING: &str = "/v1/keyring";
/// Rotates WireGuard keys: `mesh::RotateRequest`.
pub const ROTATE: &str = "/v1/networks:rotate";
/// Finds the broken hop between servers or containers.
pub const CHECK: &str = "/v1/networks:check";
/// Whether packets arrive, tried by an agent.
pub const REACH: &str = "/v1/reach";
/// How deliveries to each webhook go.
pub const WEBHOOK_STATUS: &str = "/v1/webhooks:status";
/// Explanations.
pub const WHY: &str = "/v1/why";
/// Chains of load balancers, web servers, databases and floating IPs, by name.
pub const CHAINS: &str = "/v1/chains";
/// Certificates of sites and load balancers.
pub const CERTIFICATES: &str = "/v1/certificates";
/// Waits until what is known now has arrived everywhere.
pub const APPLIED: &str = "/v1/settled";
/// Who has an image, for an agent that needs it.
pub const AGENT_HOLDERS: &str = "/v1/agent/holders";
/// What an agent opens secrets with.
pub const AGENT_KEY: &str = "/v1/agent/key";
/// An agent's next certificate.
pub const AGENT_RENEW: &str = "/v1/agent/renew";
/// An agent's assignment.
pub const AGENT_ASSIGNMENT: &str = "/v1/agent/assignment";
/// What an agent says when it comes: `server::ServerFacts`.
pub const AGENT_HELLO: &str = "/v1/agent/hello";
/// An agent's report.
pub const AGENT_REPORT: &str = "/v1/agent/report";
/// Calls to an agent that accepts no inbound connection. It answers each below this path.
pub const AGENT_CALLS: &str = "/v1/agent/calls";
/// A connection to such an agent, through the manager.
pub const AGENT_RELAY: &str = "/v1/agent/relay";
/// Where the manager is.
pub const MANAGER: &str = "/v1/manager";
/// Instances, on an agent.
pub const INSTANCES: &str = "/v1/instances";
/// Logs of instances that are gone, on an agent.
pub const PREVIOUS_LOGS: &str = "/v1/former";
/// Content by digest, on an agent.
pub const BLOBS: &str = "/v1/blobs";
/// Blobs on their way in, on an agent.
pub const UPLOADS: &str = "/v1/uploads";
/// Manifests on their way in, on an agent.
pub const MANIFESTS: &str = "/v1/manifests";
/// The registry.
pub const REGISTRY: &str = "/v1/registry";
/// Metrics in the Prometheus text format.
pub const METRICS: &str = "/metrics";
/// What Prometheus scrapes: `…/targets`, `…/cluster` and `…/servers/{name}` on the manager, the path itself on an agent.
pub const SCRAPE: &str = "/v1/metrics";

/// Where the nouns of a kind are.
pub fn resources(kind: Kind) -> String {
    format!("/v1/{}", kind.plural())
}

/// A path segment with everything escaped that RFC 3986 does not allow in one, `/` and `:` included.
pub fn segment(text: &str) -> String {
    let mut out = String::with_capacity(text.len());
    for byte in text.bytes() {
        if byte.is_ascii_alphanumeric() || b"-._~".contains(&byte) {
            out.push(byte as char);
        } else {
            out.push_str(&format!("%{byte:02X}"));
        }
    }
    out
}

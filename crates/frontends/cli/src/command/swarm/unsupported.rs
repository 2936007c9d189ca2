//! Swarm's flags that Roost rejects, each with the alternative, and those that ask for what Roost does anyway.

use crate::docker::ignored_flags::{FlagSet, UnsupportedFlag, ignored, rejected};

const BACK_OFF: &str = "restarts have an automatic back-off; leave it out";
const ROLLBACK: &str = "a rollback has no settings of its own; use --update-delay and --update-parallelism";
const SPREAD: &str = "instances are spread over servers, not over labels; use --replicas-max-per-node";
const DEVICES: &str = "use --gpus or --device of roost job upgrade";
const WHOLE_LIST: &str = "give the whole list with --network, --dns, --dns-option or --dns-search of roost job upgrade";
const RESET: &str = "clear the list with --reset, and repeat the entries to keep; see: roost job upgrade --help";
const AUTOMATIC: &str = "Roost manages this itself; leave it out";

/// The unsupported flags of both `service create` and `service update`.
#[derive(Clone, Copy, Default)]
pub struct ServiceFlagSet;

impl FlagSet for ServiceFlagSet {
    const ALL: &'static [UnsupportedFlag] = &[
        rejected("credential-spec", true, "it is for Windows; use --secret"),
        rejected("no-resolve-image", false, "a job always runs one digest of its image; leave it out"),
        rejected("restart-delay", true, BACK_OFF),
        rejected("restart-window", true, BACK_OFF),
        rejected("rollback-delay", true, ROLLBACK),
        rejected("rollback-failure-action", true, ROLLBACK),
        rejected("rollback-max-failure-ratio", true, ROLLBACK),
        rejected("rollback-monitor", true, ROLLBACK),
        rejected("rollback-parallelism", true, ROLLBACK),
        rejected("tty", false, "instances have no terminal; to open one: roost exec -it <job>/1 sh"),
        ignored("with-registry-auth", false, "servers get their images from the cluster"),
    ];
}

/// The unsupported flags of `service create`.
#[derive(Clone, Copy, Default)]
pub struct CreateFlagSet;

impl FlagSet for CreateFlagSet {
    const ALL: &'static [UnsupportedFlag] = &[
        rejected("generic-resource", true, DEVICES),
        rejected("placement-pref", true, SPREAD),
        rejected("update-monitor", true, "it holds for one update, so give it to roost service update"),
    ];
}

/// The unsupported flags of `service update`.
#[derive(Clone, Copy, Default)]
pub struct UpdateFlagSet;

impl FlagSet for UpdateFlagSet {
    const ALL: &'static [UnsupportedFlag] = &[
        rejected("dns-add", true, WHOLE_LIST),
        rejected("dns-rm", true, WHOLE_LIST),
        rejected("dns-option-add", true, WHOLE_LIST),
        rejected("dns-option-rm", true, WHOLE_LIST),
        rejected("dns-search-add", true, WHOLE_LIST),
        rejected("dns-search-rm", true, WHOLE_LIST),
        rejected("network-add", true, WHOLE_LIST),
        rejected("network-rm", true, WHOLE_LIST),
        rejected("group-rm", true, RESET),
        rejected("host-rm", true, RESET),
        rejected("sysctl-rm", true, RESET),
        rejected("ulimit-rm", true, RESET),
        rejected("generic-resource-add", true, DEVICES),
        rejected("generic-resource-rm", true, DEVICES),
        rejected("placement-pref-add", true, SPREAD),
        rejected("placement-pref-rm", true, SPREAD),
        rejected("max-concurrent", true, "for a task, use --parallelism of roost job upgrade"),
        rejected("restart-max-attempts", true, "for a task, use --retries of roost job upgrade"),
    ];
}

/// The unsupported flags of `service ps`, `service logs` and `node ls`.
#[derive(Clone, Copy, Default)]
pub struct OutputFlagSet;

impl FlagSet for OutputFlagSet {
    const ALL: &'static [UnsupportedFlag] = &[
        rejected("format", true, "use -o json"),
        rejected("raw", false, "use -o json"),
        ignored("no-resolve", false, "servers and instances are identified by their names"),
        ignored("no-task-ids", false, "servers and instances are identified by their names"),
        ignored("no-trunc", false, "nothing is truncated"),
    ];
}

/// The unsupported flags of both `swarm init` and `swarm join`.
#[derive(Clone, Copy, Default)]
pub struct ServerFlagSet;

impl FlagSet for ServerFlagSet {
    const ALL: &'static [UnsupportedFlag] = &[
        rejected("availability", true, "a new server is active; drain it afterwards: roost server drain <server>"),
        rejected("data-path-addr", true, "a server has one address, which --advertise-addr sets"),
    ];
}

/// The unsupported flags of `swarm init`.
#[derive(Clone, Copy, Default)]
pub struct InitFlagSet;

impl FlagSet for InitFlagSet {
    const ALL: &'static [UnsupportedFlag] = &[
        rejected("autolock", false, "managers start unattended; encrypt their disks instead"),
        rejected("cert-expiry", true, AUTOMATIC),
        rejected("data-path-port", true, AUTOMATIC),
        rejected("dispatcher-heartbeat", true, AUTOMATIC),
        rejected("external-ca", true, AUTOMATIC),
        rejected("max-snapshots", true, AUTOMATIC),
        rejected("snapshot-interval", true, AUTOMATIC),
        rejected("task-history-limit", true, AUTOMATIC),
        rejected("force-new-cluster", false, "to recover from a lost quorum: roost cluster recover"),
    ];
}

/// The unsupported flags of `swarm join-token`.
#[derive(Clone, Copy, Default)]
pub struct TokenFlagSet;

impl FlagSet for TokenFlagSet {
    const ALL: &'static [UnsupportedFlag] =
        &[rejected("rotate", false, "each call creates a new token; to revoke an earlier one: roost token revoke <id>")];
}

/// The unsupported flags of `swarm leave`.
#[derive(Clone, Copy, Default)]
pub struct LeaveFlagSet;

impl FlagSet for LeaveFlagSet {
    const ALL: &'static [UnsupportedFlag] = &[rejected(
        "force",
        false,
        "demote a manager first: roost server demote <server>; to delete all data here regardless: roost down",
    )];
}

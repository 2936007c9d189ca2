//! The settings for building a service's image, for developing it, and for the commands around its start and stop.

use super::{
    Bytes, Environment, ExtraHost, FileMount, SshKey, Strings, Ulimit,
    field::{self, choices, records},
};
use std::collections::BTreeMap;

records! {
    /// A service's `build`.
    Build {
        context: String,
        dockerfile: String,
        dockerfile_inline: String,
        entitlements: Vec<String>,
        args: Environment,
        provenance: String,
        sbom: String,
        ssh: Vec<SshKey>,
        labels: Strings,
        cache_from: Vec<String>,
        cache_to: Vec<String>,
        no_cache: bool,
        no_cache_filter: Vec<String>,
        additional_contexts: Strings,
        pull: bool,
        extra_hosts: Vec<ExtraHost>,
        isolation: String,
        network: String,
        target: String,
        secrets: Vec<FileMount>,
        shm_size: Bytes,
        tags: Vec<String>,
        ulimits: BTreeMap<String, Ulimit>,
        platforms: Vec<String>,
        privileged: bool,
    }

    /// A service's `develop`.
    Develop {
        watch: Vec<Watch>,
    }

    /// What to do when a source file changes.
    Watch {
        path: String = REQUIRED,
        action: WatchAction = REQUIRED,
        target: String,
        exec: Hook,
        include: Vec<String>,
        ignore: Vec<String>,
        initial_sync: bool,
    }

    /// A command that runs in the service's container.
    Hook {
        command: Option<Vec<String>> = REQUIRED | NULLABLE | PRINTED,
        user: String,
        privileged: bool,
        working_dir: String,
        environment: Environment,
    }

    /// A command that runs in a container of its own before the service starts.
    PreStartHook {
        command: Option<Vec<String>> = NULLABLE | PRINTED,
        image: String,
        user: String,
        privileged: bool,
        working_dir: String,
        environment: Environment,
        per_replica: bool,
    }
}

choices! {
    /// The action of a [`Watch`].
    WatchAction { #[default] Rebuild = "rebuild", Sync = "sync", Restart = "restart", SyncRestart = "sync+restart", SyncExec = "sync+exec" }
}

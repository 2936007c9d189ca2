//! A service, and the settings that belong to no larger subject.

use super::{
    BlockIo, Build, Bytes, DefaultTrue, Deploy, Develop, Device, DeviceRequest, Duration, Environment, ExtraHost, FileMount,
    Hook, Mount, PreStartHook, Strings, Ulimit,
    field::{self, choices, records},
};
use std::collections::BTreeMap;

records! {
    /// An entry of `services`. `extends` is already applied.
    Service {
        profiles: Vec<String>,
        annotations: Strings,
        attach: Option<bool>,
        build: Option<Build>,
        develop: Option<Develop> = NULLABLE,
        blkio_config: Option<BlockIo>,
        cap_add: Vec<String>,
        cap_drop: Vec<String>,
        cgroup_parent: String,
        cgroup: Option<CgroupNamespace>,
        cpu_count: u64,
        cpu_percent: f32,
        cpu_period: i64,
        cpu_quota: i64,
        cpu_rt_period: i64,
        cpu_rt_runtime: i64,
        cpus: f32,
        cpuset: String,
        cpu_shares: i64,
        /// `None` keeps the image's command, and an empty list removes it.
        command: Option<Vec<String>> = NULLABLE | PRINTED,
        configs: Vec<FileMount>,
        container_name: String,
        credential_spec: Option<CredentialSpec>,
        /// Includes the services that `links`, `volumes_from` and `service:` refer to.
        depends_on: BTreeMap<String, Dependency>,
        deploy: Option<Deploy> = NULLABLE,
        device_cgroup_rules: Vec<String>,
        devices: Vec<Device>,
        dns: Vec<String>,
        dns_opt: Vec<String>,
        dns_search: Vec<String>,
        domainname: String,
        entrypoint: Option<Vec<String>> = NULLABLE | PRINTED,
        provider: Option<Provider>,
        /// Includes the variables of `env_file`.
        environment: Environment,
        env_file: Vec<EnvFile> = HIDDEN,
        expose: Vec<String>,
        external_links: Vec<String>,
        extra_hosts: Vec<ExtraHost>,
        group_add: Vec<String>,
        gpus: Vec<DeviceRequest>,
        hostname: String,
        healthcheck: Option<HealthCheck>,
        image: String,
        init: Option<bool>,
        ipc: String,
        isolation: String,
        /// Includes the labels of `label_file`.
        labels: Strings,
        label_file: Vec<String>,
        links: Vec<String>,
        logging: Option<Logging>,
        mem_limit: Bytes,
        mem_reservation: Bytes,
        memswap_limit: Bytes,
        mem_swappiness: Bytes,
        mac_address: String,
        models: BTreeMap<String, Option<ModelBinding>>,
        network_mode: String,
        networks: BTreeMap<String, Option<NetworkAttachment>>,
        oom_kill_disable: bool,
        oom_score_adj: i64,
        pid: String = NULLABLE,
        pids_limit: i64,
        platform: String,
        ports: Vec<Port>,
        privileged: bool,
        pull_policy: String,
        pull_refresh_after: String = HIDDEN,
        read_only: bool,
        restart: String,
        runtime: String,
        scale: Option<u64>,
        secrets: Vec<FileMount>,
        security_opt: Vec<String>,
        shm_size: Bytes,
        stdin_open: bool,
        stop_grace_period: Option<Duration>,
        stop_signal: String,
        storage_opt: Strings,
        sysctls: Strings,
        tmpfs: Vec<String>,
        tty: bool,
        ulimits: BTreeMap<String, Ulimit>,
        use_api_socket: bool,
        user: String,
        userns_mode: String,
        uts: String,
        volumes: Vec<Mount>,
        volumes_from: Vec<String>,
        working_dir: String,
        pre_start: Vec<PreStartHook>,
        post_start: Vec<Hook>,
        pre_stop: Vec<Hook>,
    }

    /// An entry of `depends_on`.
    Dependency {
        condition: Condition = REQUIRED,
        restart: bool,
        required: DefaultTrue = PRINTED,
    }

    /// The account of a Windows container.
    CredentialSpec {
        config: String,
        file: String,
        registry: String,
    }

    /// A program that manages the service instead of a container.
    Provider {
        kind as "type": String = REQUIRED,
        options: BTreeMap<String, Vec<String>>,
    }

    /// An item of `env_file`.
    EnvFile {
        path: String = REQUIRED,
        required: DefaultTrue,
        format: Option<EnvFileFormat>,
    }

    /// A service's `healthcheck`.
    HealthCheck {
        /// Starts with `CMD`, `CMD-SHELL` or `NONE`.
        test: Vec<String>,
        timeout: Option<Duration>,
        interval: Option<Duration>,
        retries: Option<u64>,
        start_period: Option<Duration>,
        start_interval: Option<Duration>,
        disable: bool,
    }

    /// A service's `logging`.
    Logging {
        driver: String,
        options: Strings,
    }

    /// The variables that tell a service about a language model.
    ModelBinding {
        endpoint_var: String,
        model_var: String,
    }

    /// A service's settings in one network.
    NetworkAttachment {
        aliases: Vec<String>,
        driver_opts: Strings,
        gw_priority: i64,
        interface_name: String,
        ipv4_address: String,
        ipv6_address: String,
        link_local_ips: Vec<String>,
        mac_address: String,
        priority: i64,
    }

    /// An item of `ports`.
    Port {
        name: String,
        mode: String,
        host_ip: String,
        target: u16 = REQUIRED,
        /// A port, a range to choose one port from, or empty for any port.
        published: String,
        protocol: String,
        app_protocol: String,
    }
}

choices! {
    /// The cgroup namespace of a container.
    CgroupNamespace { #[default] Private = "private", Host = "host" }
    /// What a service waits for in a dependency.
    Condition {
        #[default] Started = "service_started", Healthy = "service_healthy", CompletedSuccessfully = "service_completed_successfully"
    }
    /// A syntax for `env_file` other than that of `.env`.
    EnvFileFormat { #[default] Raw = "raw" }
}

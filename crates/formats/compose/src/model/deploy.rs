//! The settings for replicas, placement, rollouts and the resources that a service may use.

use super::{
    Bytes, DeviceCount, Duration, Strings,
    field::{self, choices, records},
};

records! {
    /// A service's `deploy`.
    Deploy {
        mode: String,
        replicas: Option<u64>,
        labels: Strings,
        update_config: Option<Rollout>,
        rollback_config: Option<Rollout>,
        resources: Resources,
        restart_policy: Option<RestartPolicy>,
        placement: Placement,
        endpoint_mode: String,
    }

    /// The settings of an update or a rollback.
    Rollout {
        parallelism: Option<u64>,
        delay: Duration,
        failure_action: String,
        monitor: Duration,
        max_failure_ratio: f32,
        order: Option<RolloutOrder>,
    }

    /// The value of `deploy.resources`.
    Resources {
        limits: Option<Limits>,
        reservations: Option<Reservations>,
    }

    /// The most that a container may use.
    Limits {
        cpus: f32,
        memory: Bytes,
        pids: i64,
    }

    /// What is set aside for a container.
    Reservations {
        cpus: f32,
        memory: Bytes,
        devices: Vec<DeviceRequest>,
        generic_resources: Vec<GenericResource>,
    }

    /// A request for devices such as GPUs.
    DeviceRequest {
        capabilities: Vec<String>,
        driver: String,
        count: DeviceCount,
        device_ids: Vec<String>,
        options: Strings,
    }

    /// A request for a resource that a server declares.
    GenericResource {
        discrete_resource_spec: Option<DiscreteResource>,
    }

    /// An amount of a named resource.
    DiscreteResource {
        kind: String = PRINTED,
        value: i64 = PRINTED,
    }

    /// The value of `deploy.restart_policy`.
    RestartPolicy {
        condition: String,
        delay: Option<Duration>,
        max_attempts: Option<u64>,
        window: Option<Duration>,
    }

    /// The value of `deploy.placement`.
    Placement {
        constraints: Vec<String>,
        preferences: Vec<PlacementPreference>,
        max_replicas_per_node: u64,
    }

    /// A label to spread replicas over.
    PlacementPreference {
        spread: String,
    }

    /// A service's `blkio_config`.
    BlockIo {
        weight: u16,
        weight_device: Vec<DeviceWeight>,
        device_read_bps: Vec<DeviceRate>,
        device_read_iops: Vec<DeviceRate>,
        device_write_bps: Vec<DeviceRate>,
        device_write_iops: Vec<DeviceRate>,
    }

    /// A service's share of a block device.
    DeviceWeight {
        path: String = PRINTED | CAPITALISED,
        weight: u16 = PRINTED | CAPITALISED,
    }

    /// A limit on a block device, in bytes or operations per second.
    DeviceRate {
        path: String = PRINTED | CAPITALISED,
        rate: Bytes = PRINTED | CAPITALISED,
    }
}

choices! {
    /// Whether the old or the new container of a [`Rollout`] comes first.
    RolloutOrder { #[default] StopFirst = "stop-first", StartFirst = "start-first" }
}

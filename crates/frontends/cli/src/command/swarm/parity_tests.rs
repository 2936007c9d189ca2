//! Compares the job of `roost service create` with the job that the Docker Engine API creates for the same service.

use super::service::SwarmServiceCommand;
use crate::{args::Command, command::service::ServiceCommand, parser::lazy_subcommands::Deferred};
use api::{
    Bytes, Result, Span,
    spec::{JobDefinition, Strategy, TaskRules},
};
use dockermap::{
    fields,
    identifier::SERVICE_LABEL,
    network::Directory,
    swarm::{Change, References, ServiceSpec},
};

/// Returns the job that `roost service create` requests with these arguments.
fn from_flags(arguments: &str) -> JobDefinition {
    let words = shlex::split(&format!("roost service create --name web {arguments}")).unwrap();
    let Ok(Command::Service(Deferred(ServiceCommand::Swarm(SwarmServiceCommand::Create(create))))) =
        crate::parse_generated(words)
    else {
        panic!("{arguments} is not valid for service create")
    };
    create.definition().unwrap()
}

/// Returns the Engine API's change for a new service whose spec has these fields.
fn create(json_fields: &str) -> Result<Change> {
    let body = [r#"{"Name": "web", "#, json_fields, "}"].concat();
    let spec = fields::decode::<ServiceSpec>(body.as_bytes(), ServiceSpec::FIELDS).unwrap().strict().unwrap();
    let references = References { networks: Directory::default(), files: Vec::new(), servers: Vec::new() };
    Change::create(spec, &references)
}

/// Returns the job that the Engine API requests for a spec with these fields, without the settings that it adds to every service.
fn from_spec(json_fields: &str) -> JobDefinition {
    let mut job = create(json_fields).unwrap().definition;
    assert_eq!(job.template.labels.remove(SERVICE_LABEL).as_deref(), Some("web"));
    assert_eq!(job.template.stack.take().unwrap().name.as_str(), "swarm");
    assert_eq!(std::mem::take(&mut job.placement.strategy), Strategy::Spread);
    assert_eq!(job.update.monitor.take(), Some(Span::seconds(5)));
    job
}

#[test]
fn a_container_is_the_same_from_flags_and_from_a_spec() {
    let flags = "-e A=1 --container-label tier=front -u app -w /srv --entrypoint /init --hostname www --host db:192.0.2.7 \
        --dns-search example.org --group audio --cap-add cap_net_admin --cap-drop CHOWN --init --read-only --stop-signal SIGINT \
        --stop-grace-period 3s --ulimit nofile=10:20 --sysctl net.core.somaxconn=64 --mount type=volume,source=data,target=/data \
        --limit-memory 2G --reserve-memory 1G --limit-pids 50 --log-driver journald --log-opt max-file=2 a/b serve";
    let spec = r#""TaskTemplate": {
        "ContainerSpec": {
            "Image": "a/b", "Command": ["/init"], "Args": ["serve"], "Env": ["A=1"], "Labels": {"tier": "front"},
            "User": "app", "Dir": "/srv", "Hostname": "www", "Hosts": ["192.0.2.7 db"], "DNSConfig": {"Search": ["example.org"]},
            "Groups": ["audio"], "CapabilityAdd": ["CAP_NET_ADMIN"], "CapabilityDrop": ["CAP_CHOWN"],
            "Init": true, "ReadOnly": true, "StopSignal": "SIGINT", "StopGracePeriod": 3000000000,
            "Ulimits": [{"Name": "nofile", "Soft": 10, "Hard": 20}], "Sysctls": {"net.core.somaxconn": "64"},
            "Mounts": [{"Type": "volume", "Source": "data", "Target": "/data"}]
        },
        "Resources": {"Limits": {"MemoryBytes": 2147483648, "Pids": 50}, "Reservations": {"MemoryBytes": 1073741824}},
        "LogDriver": {"Name": "journald", "Options": {"max-file": "2"}}
    }"#;
    assert_eq!(from_flags(flags), from_spec(spec));
}

#[test]
fn modes_placement_ports_and_updates_are_the_same_from_flags_and_from_a_spec() {
    let flags = "--replicas 3 -p published=53,target=5353,protocol=udp --update-parallelism 0 --update-delay 2s \
        --constraint node.labels.zone==a --constraint node.hostname==s1 --replicas-max-per-node 3 a/b";
    let spec = r#""Mode": {"Replicated": {"Replicas": 3}},
        "EndpointSpec": {"Ports": [{"PublishedPort": 53, "TargetPort": 5353, "Protocol": "udp"}]},
        "UpdateConfig": {"Parallelism": 0, "Delay": 2000000000},
        "TaskTemplate": {
            "ContainerSpec": {"Image": "a/b"},
            "Placement": {"Constraints": ["node.labels.zone==a", "node.hostname==s1"], "MaxReplicas": 3}
        }"#;
    assert_eq!(from_flags(flags), from_spec(spec));
    let spec = r#""Mode": {"Global": {}},
        "TaskTemplate": {"ContainerSpec": {"Image": "a/b"}, "RestartPolicy": {"Condition": "on-failure"}}"#;
    assert_eq!(from_flags("--mode global --restart-condition on-failure a/b"), from_spec(spec));
}

#[test]
fn a_limit_also_reserves_only_from_flags() {
    let reserved = |job: JobDefinition| job.template.containers[0].limits.reserved_memory();
    let spec = r#""TaskTemplate": {"ContainerSpec": {"Image": "a/b"}, "Resources": {"Limits": {"MemoryBytes": 1073741824}}}"#;
    assert_eq!((reserved(from_flags("--limit-memory 1G a/b")), reserved(from_spec(spec))), (Bytes(1 << 30), Bytes(0)));
}

#[test]
fn a_service_that_is_not_restarted_is_a_task_only_from_flags() {
    assert_eq!(from_flags("--restart-condition none a/b").task, Some(TaskRules::default()));
    let job = from_spec(r#""TaskTemplate": {"ContainerSpec": {"Image": "a/b"}, "RestartPolicy": {"Condition": "none"}}"#);
    assert!(job.task.is_none() && job.template.persistent);
}

#[test]
fn a_job_mode_has_other_defaults_from_flags_than_from_a_spec() {
    let rules = |job: JobDefinition| job.task.map(|task| (task.retries, task.parallelism, task.keep_instances));
    assert_eq!(rules(from_flags("--mode replicated-job a/b")), Some((3, None, false)));
    let spec = r#""Mode": {"ReplicatedJob": {}}, "TaskTemplate": {"ContainerSpec": {"Image": "a/b"}}"#;
    assert_eq!(rules(from_spec(spec)), Some((TaskRules::UNLIMITED, Some(1), true)));
}

#[test]
fn zero_attempts_are_a_limit_only_from_flags() {
    let retries = |job: JobDefinition| job.task.map(|task| task.retries);
    assert_eq!(retries(from_flags("--mode replicated-job --restart-max-attempts 0 a/b")), Some(0));
    let spec = r#""Mode": {"ReplicatedJob": {}},
        "TaskTemplate": {"ContainerSpec": {"Image": "a/b"}, "RestartPolicy": {"MaxAttempts": 0}}"#;
    assert_eq!(retries(from_spec(spec)), Some(TaskRules::UNLIMITED));
}

#[test]
fn two_host_names_are_alternatives_only_from_flags() {
    let counts = |job: JobDefinition| (job.placement.servers.len(), job.placement.selectors.len());
    assert_eq!(counts(from_flags("--constraint node.hostname==s1 --constraint node.hostname==s2 a/b")), (2, 0));
    let spec = r#""TaskTemplate": {
        "ContainerSpec": {"Image": "a/b"}, "Placement": {"Constraints": ["node.hostname==s1", "node.hostname==s2"]}
    }"#;
    assert_eq!(counts(from_spec(spec)), (1, 1));
}

#[test]
fn braces_that_are_no_placeholder_are_accepted_only_from_flags() {
    assert_eq!(from_flags("-e A={{x}} a/b").template.containers[0].env["A"], "{{x}}");
    assert!(create(r#""TaskTemplate": {"ContainerSpec": {"Image": "a/b", "Env": ["A={{x}}"]}}"#).is_err());
}

#[test]
fn flags_keep_the_settings_that_a_spec_has_no_field_for() {
    let job = from_flags("--mode global-job --max-concurrent 2 -p 192.0.2.7:8080:80 --network name=blue,ip=10.9.0.5 a/b");
    assert_eq!(job.task.unwrap().parallelism, Some(2));
    assert!(job.template.publish[0].address.is_some());
    assert!(job.template.attachments[0].address.is_some());
}

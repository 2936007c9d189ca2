//! Snapshots of rendered configurations.

use super::*;
use driver::runtime::PodRun;
use model::{
    Bytes, Cpu, Name,
    spec::{ALL_CAPABILITIES, ContainerKind, Limits},
};

fn container() -> ContainerRun {
    ContainerRun {
        name: Name::parse("container", "main").unwrap(),
        kind: ContainerKind::App,
        layers: vec!["/layers/a".into()],
        argv: vec!["nginx".to_owned(), "-g".to_owned(), "daemon off;".to_owned()],
        env: vec!["LANG=C".to_owned()],
        user: "www-data".to_owned(),
        workdir: "/srv".to_owned(),
        mounts: Vec::new(),
        volumes: Vec::new(),
        user_volumes: Vec::new(),
        mapped_volumes: Vec::new(),
        limits: Limits { memory: Some(Bytes(64 << 20)), cpu: Some(Cpu(500)), pids: None, ..Limits::default() },
        stop_signal: 15,
        user_namespace: false,
        read_only: true,
        terminal: false,
        size: None,
        stdin: false,
        awaited: false,
        init_container: false,
        lifecycle: Default::default(),
        after: Vec::new(),
        rights: model::spec::Privileges::default(),
        tuning: model::spec::Tuning::default(),
        logging: model::spec::Logging::default(),
        journal: Vec::new(),
        system: model::spec::system::SystemRules::default(),
    }
}

fn rendered(container: &ContainerRun, layout: &CgroupLayout, leader: Option<i32>) -> Value {
    let user = User { uid: 33, gid: 33, groups: vec![4], home: "/var/www".to_owned() };
    render(&RenderInput {
        confinement: Confinement::from_rights(&container.rights, ALL_CAPABILITIES).unwrap(),
        own_capabilities: ALL_CAPABILITIES,
        shared: HostNamespaces::default(),
        hostname: "web-1",
        container,
        root: Path::new("/run/roost/pods/7/c/main/root"),
        leader,
        etc: &[(PathBuf::from("/var/lib/roost/pods/7/c/main/etc/hosts"), "/etc/hosts")],
        mounts: &[MountRun { subpath: None, source: "/srv/data".into(), target: "/data".to_owned(), read_only: true }],
        user: &user,
        devices: &[],
        cgroup: "roost/7/main",
        layout,
        files_hard: 20_000,
        oom_score: -500,
    })
}

fn v1() -> CgroupLayout {
    let mounts = ["cpu,cpuacct", "cpuset", "memory", "pids", "freezer"]
        .map(|names| (PathBuf::from("/sys/fs/cgroup").join(names), names.split(',').map(str::to_owned).collect()));
    CgroupLayout::V1 { mounts: mounts.to_vec(), unified: None, swap: true }
}

#[test]
fn an_ordinary_container() {
    insta::assert_json_snapshot!(rendered(&container(), &v1(), None));
}

#[test]
fn a_second_container_in_a_user_namespace_on_v2() {
    let container = ContainerRun { user_namespace: true, read_only: false, terminal: true, ..container() };
    let layout = CgroupLayout::V2 { mount: "/sys/fs/cgroup".into() };
    insta::assert_json_snapshot!(rendered(&container, &layout, Some(4711)));
}

#[test]
fn the_image_environment_overrides_defaults() {
    let user = User { uid: 0, gid: 0, groups: vec![], home: "/root".to_owned() };
    let env = environment(&["PATH=/x".to_owned(), "TERM=vt100".to_owned()], &user, "h", true);
    assert_eq!(env, ["PATH=/x", "TERM=vt100", "HOME=/root", "HOSTNAME=h"]);
}

#[test]
fn the_hosts_file_has_the_long_and_short_host_name() {
    let pod = PodRun {
        id: model::InstanceId(7),
        leases: Vec::new(),
        hostname: "web-1.example".to_owned(),
        netns: "/run/netns/x".into(),
        address: [10, 1, 2, 3].into(),
        resolv_conf: "nameserver 10.1.2.1\n".to_owned(),
        hosts: Vec::new(),
        shared: model::spec::HostNamespaces::default(),
        containers: Vec::new(),
    };
    let [(_, hosts), ..] = etc_files(&pod);
    insta::assert_snapshot!(hosts, @"
    127.0.0.1	localhost
    ::1	localhost ip6-localhost ip6-loopback
    10.1.2.3	web-1.example web-1
    ");
    let hosts = vec![("db-0.all.internal".to_owned(), pod.address.into())];
    let qualified = driver::runtime::PodRun { hostname: "db-0".to_owned(), hosts, ..pod.clone() };
    assert_eq!(host_entries(&qualified), "10.1.2.3\tdb-0.all.internal db-0\n");
}

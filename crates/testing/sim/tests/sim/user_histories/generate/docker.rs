//! The steps of docker and docker-compose. They act on the containers and volumes of every entrance.

use super::{CONTAINERS, Draw, JOBS, Kind, VOLUMES, kind, service::Service, stacks::compose_file};
use crate::user_histories::{
    clients::{DOCKER, PROJECT_LABEL, SERVICE_LABEL},
    step::{Action, FOUND, Intent, Lookup, Request, Step},
};
use serde_json::{Value, json};
use std::collections::BTreeMap;

pub const KINDS: &[Kind] = &[
    kind("docker run", 8, run),
    kind("docker stop", 3, |draw| on_container(draw, "stop")),
    kind("docker start", 2, |draw| on_container(draw, "start")),
    kind("docker restart", 1, |draw| on_container(draw, "restart")),
    kind("docker kill", 1, |draw| on_container(draw, "kill")),
    kind("docker rename", 2, |draw| {
        let (from, to) = (draw.container()?, draw.unused(CONTAINERS, &draw.listed.containers)?);
        Some(Step::client(
            format!("docker rename {from} {to}"),
            [post(&format!("/containers/{from}/rename?name={to}"), json!(null))],
        ))
    }),
    kind("docker rm", 4, |draw| {
        let (name, force, volumes) = (draw.container()?, draw.chance(80), draw.chance(50));
        let line = format!("docker rm{}{} {name}", if force { " -f" } else { "" }, if volumes { " -v" } else { "" });
        let request = delete(&format!("/containers/{name}?force={force}&v={volumes}"));
        Some(Step::client(line, [request]).means([Intent::RemovesContainer { name, volumes }]))
    }),
    kind("docker volume create", 1, |draw| {
        let name = draw.one(VOLUMES);
        Some(Step::client(format!("docker volume create {name}"), [post("/volumes/create", json!({"Name": name}))]))
    }),
    kind("docker volume rm", 2, |draw| {
        let name = draw.unused_volume()?;
        Some(
            Step::client(format!("docker volume rm {name}"), [delete(&format!("/volumes/{name}"))])
                .means([Intent::DeletesVolume(name)]),
        )
    }),
    kind("docker service create", 2, |draw| {
        let name = draw.unused(JOBS, &draw.listed.jobs)?;
        let (spec, flags) = swarm_service(&name, &draw.new_service(&format!("swarm {name}")));
        Some(Step::client(format!("docker service create --name {name} {flags}"), [post("/services/create", spec)]))
    }),
    kind("docker service update", 2, |draw| {
        let name = draw.any(draw.listed.jobs.iter().filter(|name| JOBS.contains(&name.as_str())))?;
        let (spec, flags) = swarm_service(&name, &draw.edited_service(&format!("swarm {name}")));
        let request = post(&format!("/services/{name}/update?version={FOUND}"), spec).after(Lookup::ServiceVersion(name.clone()));
        Some(Step::client(format!("docker service update {name} # to the settings: {flags}"), [request]))
    }),
    kind("docker service rm", 1, |draw| {
        let name = draw.any(&draw.listed.jobs).filter(|name| JOBS.contains(&name.as_str()) || draw.chance(20))?;
        Some(Step::client(format!("docker service rm {name}"), [delete(&format!("/services/{name}"))]))
    }),
];

pub const COMPOSE: &[Kind] = &[
    kind("docker-compose up", 10, compose_up),
    kind("docker-compose stop", 1, |draw| {
        let name = project(draw)?;
        let request = post(&format!("/containers/{name}_db_1/stop?t=10"), json!(null));
        Some(Step::client(format!("docker-compose -f {name}/compose.yaml stop"), [request]))
    }),
    kind("docker-compose down", 2, |draw| {
        let (project, volumes) = (project(draw)?, draw.chance(40));
        let data = [format!("attached/{project}"), format!("volume/{project}_data")].map(Intent::Deletes);
        let files = Intent::RemovesContainer { name: format!("{project}-db-1"), volumes };
        Some(Step::new(Action::ComposeDown { project, volumes }).means([files]).means(data.into_iter().filter(|_| volumes)))
    }),
];

pub fn post(path: &str, body: Value) -> Request {
    Request::new("POST", format!("{DOCKER}{path}"), body)
}

fn delete(path: &str) -> Request {
    Request::new("DELETE", format!("{DOCKER}{path}"), Value::Null)
}

fn on_container(draw: &Draw, verb: &str) -> Option<Step> {
    let name = draw.container()?;
    Some(Step::client(format!("docker {verb} {name}"), [post(&format!("/containers/{name}/{verb}"), json!(null))]))
}

fn assignments(variables: &BTreeMap<String, String>) -> Vec<String> {
    variables.iter().map(|(key, value)| format!("{key}={value}")).collect()
}

/// Returns the body that creates a container.
fn container(service: &Service, variables: &BTreeMap<String, String>) -> Value {
    let mut body = json!({"Image": service.image, "Env": assignments(variables), "HostConfig": {"Binds": service.mounts()}});
    if service.has_state {
        body["Volumes"] = json!({"/state": {}});
    }
    if let Some(port) = service.port {
        body["ExposedPorts"] = json!({"80/tcp": {}});
        body["HostConfig"]["PortBindings"] = json!({"80/tcp": [{"HostIp": "", "HostPort": port.to_string()}]});
    }
    if let Some(server) = &service.server {
        body["Labels"]["roost.server"] = json!(server);
    }
    body
}

fn run(draw: &Draw) -> Option<Step> {
    let (name, service) = (draw.unused(CONTAINERS, &draw.listed.containers)?, Service::new(draw));
    let state = format!("attached/{}", draw.number(0..=999_999));
    let line = format!(
        "docker run -d --name {name}{} {} {}",
        service.server_flag("-l roost.server="),
        service.flags(&state),
        service.image
    );
    let create = post(&format!("/containers/create?name={name}"), container(&service, &service.variables(&state)));
    Some(Step::client(line, [create, post(&format!("/containers/{name}/start"), json!(null))]))
}

/// Returns the spec of a Swarm service, and the arguments of `docker service create` for it.
fn swarm_service(name: &str, service: &Service) -> (Value, String) {
    let service = Service { has_state: false, ..service.clone() };
    let variables = assignments(&service.variables(""));
    let mounts =
        Vec::from_iter(service.volume.iter().map(|volume| json!({"Type": "volume", "Source": volume, "Target": "/data"})));
    let constraints = Vec::from_iter(service.server.iter().map(|server| format!("node.hostname=={server}")));
    let ports = Vec::from_iter(service.port.map(|port| json!({"Protocol": "tcp", "TargetPort": 80, "PublishedPort": port})));
    let spec = json!({
        "Name": name,
        "TaskTemplate": {
            "ContainerSpec": {"Image": service.image, "Env": variables, "Mounts": mounts},
            "Placement": {"Constraints": constraints},
        },
        "Mode": {"Replicated": {"Replicas": service.count}},
        "EndpointSpec": {"Ports": ports},
    });
    let flags = service.flags("").replace("-v ", "--mount src=").replace(":/data", ",dst=/data");
    (
        spec,
        format!("--replicas {}{} {flags} {}", service.count, service.server_flag("--constraint node.hostname=="), service.image),
    )
}

fn project(draw: &Draw) -> Option<String> {
    draw.any(draw.listed.containers.iter().filter_map(|name| name.strip_suffix("-db-1")).filter(|name| !name.contains('-')))
}

fn compose_up(draw: &Draw) -> Option<Step> {
    let project = draw.one(&["shop", "shop", "blog"]);
    if draw.listed.jobs.contains(&format!("{project}-db")) && draw.chance(80) {
        return None;
    }
    let service = draw.edited_service(&format!("compose {project}"));
    let (service, variables) = service.in_project(&project, &format!("attached/{project}"));
    let (mut file, mut container) = (compose_file(&service, json!(variables)), container(&service, &variables));
    if service.server.is_some() {
        file["services"]["db"]["labels"] = container["Labels"].clone();
    }
    let own = [("com.docker.compose.oneoff", "False"), ("com.docker.compose.container-number", "1")];
    for (key, value) in [(PROJECT_LABEL, project.as_str()), (SERVICE_LABEL, "db")].into_iter().chain(own) {
        container["Labels"][key] = json!(value);
    }
    let path = format!("{project}/compose.yaml");
    Some(Step::new(Action::ComposeUp { project, container, version: draw.number(1..=2) as u8 }).with_file(path, file))
}

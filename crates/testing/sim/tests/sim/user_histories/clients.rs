//! Sends the requests of docker, docker-compose and kubectl.

use super::step::{FOUND, Lookup, Outcome, Request};
use crate::commands::harness::{Lab, block_on};
use futures_util::StreamExt as _;
use serde_json::{Value, json};
use std::{cell::RefCell, collections::BTreeSet, time::Duration};

/// The start of the Docker API's paths.
pub const DOCKER: &str = "/docker/v1.43";
/// The time after which a user interrupts a command.
pub const PATIENCE: Duration = Duration::from_secs(45);

/// The labels by which docker-compose finds its containers.
pub const PROJECT_LABEL: &str = "com.docker.compose.project";
pub const SERVICE_LABEL: &str = "com.docker.compose.service";
const HASH_LABEL: &str = "com.docker.compose.config-hash";

/// Why a client has given up.
pub struct Stopped(pub Outcome, pub String);

pub struct Client<'a> {
    pub lab: &'a Lab,
    /// The methods and paths of all changing requests so far.
    pub sent: RefCell<BTreeSet<String>>,
}

impl Client<'_> {
    fn send(&self, method: &str, path: &str, body: &Value) -> Result<Value, Stopped> {
        if method != "GET" {
            self.sent.borrow_mut().insert(format!("{method} {}", path.split('?').next().unwrap()));
        }
        let content_type = match method {
            "PATCH" if path.contains("fieldManager") => "application/apply-patch+yaml",
            "PATCH" => "application/merge-patch+json",
            _ => "application/json",
        };
        let head = http::Request::builder().method(method).uri(path).header("content-type", content_type);
        let request = head.body(if body.is_null() { String::new() } else { body.to_string() }.into()).unwrap();
        let exchange = async {
            let (head, body) = self.lab.cluster.root.forward(request).await.ok()?.into_parts();
            let (mut chunks, mut bytes) = (body.into_data_stream(), Vec::new());
            while let Some(chunk) = chunks.next().await {
                bytes.extend_from_slice(&chunk.ok()?);
            }
            Some((head.status.as_u16(), serde_json::from_slice::<Value>(&bytes).unwrap_or_default()))
        };
        match block_on(async { tokio::time::timeout(PATIENCE, exchange).await }).ok().flatten() {
            Some((..400, answer)) => Ok(answer),
            Some((status, answer)) => {
                let outcome = if status < 500 { Outcome::Refused } else { Outcome::Failed };
                Err(Stopped(outcome, format!("{method} {path}: {status} {}", answer["message"])))
            }
            None => Err(Stopped(Outcome::Failed, format!("{method} {path}: no answer"))),
        }
    }

    fn docker(&self, method: &str, path: &str) -> Result<Value, Stopped> {
        self.send(method, &format!("{DOCKER}{path}"), &Value::Null)
    }

    /// Sends a command's requests until one fails. Only a refusal of the first counts as a refusal of the command.
    pub fn send_all(&self, requests: &[Request], is_dry_run: bool) -> Result<(), Stopped> {
        for (index, request) in requests.iter().enumerate() {
            let sent = self.send_one(request, is_dry_run);
            sent.map_err(|stopped| if index == 0 { stopped } else { failed(stopped) })?;
        }
        Ok(())
    }

    fn send_one(&self, request: &Request, is_dry_run: bool) -> Result<Value, Stopped> {
        let found = request.lookup.as_ref().map(|lookup| self.look_up(lookup)).transpose()?.unwrap_or_default();
        let mut path = request.path.replace(FOUND, &found);
        if is_dry_run {
            path += if path.contains('?') { "&dryRun=All" } else { "?dryRun=All" };
        }
        self.send(&request.method, &path, &request.body.to_string().replace(FOUND, &found).parse().unwrap())
    }

    fn look_up(&self, lookup: &Lookup) -> Result<String, Stopped> {
        match lookup {
            Lookup::ServiceVersion(name) => Ok(self.docker("GET", &format!("/services/{name}"))?["Version"]["Index"].to_string()),
            Lookup::PersistentVolume { claim, phase } => {
                let all = self.send("GET", "/api/v1/persistentvolumes", &Value::Null)?;
                let found =
                    rows(&all["items"]).find(|one| one["spec"]["claimRef"]["name"] == *claim && one["status"]["phase"] == *phase);
                let name = found.map(|one| text(&one["metadata"]["name"]).to_owned());
                name.ok_or_else(|| Stopped(Outcome::Refused, format!("no volume of {claim} is {phase}")))
            }
        }
    }

    pub fn remove_dangling_volumes(&self) -> Result<(), Stopped> {
        let dangling = self.docker("GET", &format!("/volumes?{}", filters(&json!({"dangling": ["true"]}))))?;
        for volume in rows(&dangling["Volumes"]) {
            // `docker volume rm` goes on after a volume that it cannot remove.
            if let Err(stopped @ Stopped(Outcome::Failed, _)) =
                self.docker("DELETE", &format!("/volumes/{}", text(&volume["Name"])))
            {
                return Err(stopped);
            }
        }
        Ok(())
    }

    /// Returns the details of the containers of a project's service `db`.
    fn containers_of(&self, project: &str) -> Result<Vec<Value>, Stopped> {
        let labels = json!({"label": [format!("{PROJECT_LABEL}={project}"), format!("{SERVICE_LABEL}=db")]});
        let listed = self.docker("GET", &format!("/containers/json?all=1&{}", filters(&labels)))?;
        rows(&listed).map(|one| self.docker("GET", &format!("/containers/{}/json", text(&one["Id"])))).collect()
    }

    /// Creates, starts or replaces the container of a project's service `db`.
    pub fn compose_up(&self, project: &str, container: &Value, version: u8) -> Result<(), Stopped> {
        let (name, mut new) = (format!("{project}_db_1"), container.clone());
        new["Labels"][HASH_LABEL] = json!(hex::encode(<sha2::Sha256 as sha2::Digest>::digest(container.to_string())));
        for bind in rows(&container["HostConfig"]["Binds"]) {
            let volume = json!({"Name": text(bind).split(':').next(), "Labels": {PROJECT_LABEL: project}});
            self.send("POST", &format!("{DOCKER}/volumes/create"), &volume)?;
        }
        let Some(old) = self.containers_of(project)?.into_iter().max_by_key(|one| one["Created"].to_string()) else {
            return self.start(&self.create(&name, &new)?).map_err(failed);
        };
        if old["Config"]["Labels"][HASH_LABEL] == new["Labels"][HASH_LABEL] {
            return self.start(text(&old["Id"])).map_err(failed);
        }
        let anonymous = rows(&old["Mounts"]).filter(|mount| new["Volumes"].get(text(&mount["Destination"])).is_some());
        let binds =
            Vec::from_iter(anonymous.map(|mount| json!(format!("{}:{}:rw", text(&mount["Name"]), text(&mount["Destination"])))));
        new["HostConfig"]["Binds"].as_array_mut().unwrap().extend(binds);
        self.replace(text(&old["Id"]), &name, &new, version)
    }

    fn replace(&self, old: &str, name: &str, new: &Value, version: u8) -> Result<(), Stopped> {
        let (aside, old) = (format!("{}_{name}", &old[..12]), format!("/containers/{old}"));
        let stop = || self.docker("POST", &format!("{old}/stop?t=10"));
        if version == 1 {
            stop()?;
            let rest = || {
                if self.docker("GET", &format!("{old}/json"))?["Name"] != format!("/{aside}") {
                    self.docker("POST", &format!("{old}/rename?name={aside}"))?;
                }
                self.start(&self.create(name, new)?)?;
                self.docker("DELETE", &old).map(drop)
            };
            return rest().map_err(failed);
        }
        let id = self.create(&aside, new)?;
        let rest = || {
            stop()?;
            self.docker("DELETE", &old)?;
            self.docker("POST", &format!("/containers/{id}/rename?name={name}"))?;
            self.start(&id)
        };
        rest().map_err(failed)
    }

    fn create(&self, name: &str, container: &Value) -> Result<String, Stopped> {
        Ok(text(&self.send("POST", &format!("{DOCKER}/containers/create?name={name}"), container)?["Id"]).to_owned())
    }

    fn start(&self, id: &str) -> Result<(), Stopped> {
        self.docker("POST", &format!("/containers/{id}/start")).map(drop)
    }

    pub fn compose_down(&self, project: &str, volumes: bool) -> Result<(), Stopped> {
        for container in self.containers_of(project)? {
            let path = format!("/containers/{}", text(&container["Id"]));
            self.docker("POST", &format!("{path}/stop?t=10")).map_err(failed)?;
            self.docker("DELETE", &format!("{path}?v={volumes}")).map_err(failed)?;
        }
        match volumes.then(|| self.docker("DELETE", &format!("/volumes/{project}_data"))) {
            Some(Err(stopped @ Stopped(Outcome::Failed, _))) => Err(stopped),
            _ => Ok(()),
        }
    }
}

/// Turns the refusal of a later request into a failure, because the client's earlier requests have changed something.
fn failed(Stopped(_, message): Stopped) -> Stopped {
    Stopped(Outcome::Failed, message)
}

fn filters(filters: &Value) -> String {
    form_urlencoded::Serializer::new(String::new()).append_pair("filters", &filters.to_string()).finish()
}

fn rows(list: &Value) -> impl Iterator<Item = &Value> {
    list.as_array().into_iter().flatten()
}

fn text(value: &Value) -> &str {
    value.as_str().unwrap_or_default()
}

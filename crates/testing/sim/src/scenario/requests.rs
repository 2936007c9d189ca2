//! Chooses the requests of the workload. Names are never used twice, and host ports come from a small range so that they collide.

use super::expectations::{Effect, Expectations};
use crate::{
    cluster::{BROKEN_VARIABLE, IMAGE},
    random::Random,
};
use api::{
    cluster::store_key::{CONTAINERS, JOBS, VOLUMES},
    path,
};
use http::Method;
use serde_json::{Value, json};

const CONFIGS: &str = "noun/config/";
const SECRETS: &str = "noun/secret/";
const NETWORKS: &str = "noun/network/";

/// A request to the API.
#[derive(Clone, Debug)]
pub struct Request {
    pub method: Method,
    pub path: String,
    pub body: Value,
    /// The change that must be in the store once the request is acknowledged, if the workload follows it.
    pub effect: Option<Effect>,
}

impl Request {
    fn new(method: Method, path: String, body: Value) -> Self {
        Self { method, path, body, effect: None }
    }

    /// Declares that the request leaves an object with a value in its followed field.
    fn sets(self, prefix: &str, name: &str, value: Value) -> Self {
        let field = match prefix {
            JOBS => "/count",
            CONTAINERS => "/power",
            CONFIGS => "/spec/text",
            _ => "/name",
        };
        Self { effect: Some(Effect { key: format!("{prefix}{name}"), field, value }), ..self }
    }
}

type Choice = fn(&Chooser<'_>) -> Option<Request>;

/// The kinds of request that a run concentrates on. A short run reaches deeper states if its requests concern the same objects.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Focus {
    Volumes,
    Jobs,
    Everything,
}

/// Each kind of request, with its weight under each [`Focus`].
const CHOICES: [([usize; 3], Choice); 12] = [
    ([5, 2, 6], |chooser| Some(chooser.create_container())),
    ([0, 4, 3], |chooser| Some(chooser.create_job())),
    ([1, 0, 3], |chooser| Some(chooser.create_volume())),
    ([0, 1, 2], |chooser| Some(chooser.put_config())),
    ([0, 1, 2], |chooser| Some(chooser.put_secret())),
    ([0, 1, 1], |chooser| Some(chooser.create_network())),
    ([0, 4, 3], |chooser| chooser.scale()),
    ([0, 4, 3], |chooser| chooser.upgrade()),
    ([2, 0, 3], |chooser| chooser.set_power()),
    ([5, 0, 3], |chooser| chooser.move_volume()),
    ([1, 0, 1], |chooser| chooser.snapshot()),
    ([4, 4, 5], |chooser| chooser.delete()),
];

/// What the choice of one request depends on.
pub struct Chooser<'a> {
    pub random: &'a Random,
    pub known: &'a Expectations,
    pub focus: Focus,
    pub servers: usize,
    /// A number that no other request has, for new names and values.
    pub serial: u64,
}

impl Chooser<'_> {
    /// Returns a request, or `None` if the chosen kind needs an object that does not exist.
    pub fn choose(&self) -> Option<Request> {
        if self.focus == Focus::Volumes && self.known.existing(VOLUMES).is_empty() {
            return Some(self.create_volume());
        }
        let weighted =
            CHOICES.into_iter().flat_map(|(weights, choice)| std::iter::repeat_n(choice, weights[self.focus as usize]));
        self.random.pick(weighted)?(self)
    }

    fn existing(&self, prefix: &str) -> Option<String> {
        self.random.pick(self.known.existing(prefix))
    }

    fn sometimes(&self, percent: u64, prefix: &str) -> Option<String> {
        self.existing(prefix).filter(|_| self.random.chance(percent))
    }

    fn server(&self) -> String {
        format!("s{}", self.random.within(1..=self.servers as u64))
    }

    fn template(&self, volume: Option<String>) -> Value {
        let config = self.sometimes(40, CONFIGS).map(|name| json!({ "path": "/etc/config", "from": { "config": name } }));
        let secret = self.sometimes(40, SECRETS).map(|name| json!({ "path": "/etc/secret", "from": { "secret": name } }));
        let port = self.random.chance(35).then(|| json!({ "host": self.random.within(8000..=8002), "container": 80 }));
        let container = json!({
            "name": "main",
            "image": { "name": IMAGE },
            "restart": "always",
            "files": config.into_iter().chain(secret).collect::<Vec<_>>(),
            "mounts": Vec::from_iter(volume.map(|name| json!({ "source": name, "target": "/data" }))),
        });
        json!({
            "containers": [container],
            "publish": Vec::from_iter(port),
            "attachments": Vec::from_iter(self.sometimes(30, NETWORKS).map(|name| json!({ "network": name }))),
            "healthy_deadline": 5_000,
        })
    }

    fn create_container(&self) -> Request {
        let (name, template) = (format!("c{}", self.serial), self.template(self.sometimes(85, VOLUMES)));
        let spec = json!({ "name": name, "template": template, "power": "on", "created": 0 });
        Request::new(Method::POST, path::CONTAINERS.to_owned(), json!({ "spec": spec })).sets(CONTAINERS, &name, json!("on"))
    }

    fn create_job(&self) -> Request {
        let (name, count, mut template) = (format!("j{}", self.serial), self.random.within(1..=3), self.template(None));
        template["containers"][0]["health"] = json!({ "probe": { "tcp": 80 }, "interval": 2_000 });
        let body = json!({ "base": IMAGE, "name": name, "count": count, "template": template });
        Request::new(Method::POST, path::JOBS.to_owned(), body).sets(JOBS, &name, json!(count))
    }

    fn create_volume(&self) -> Request {
        let name = format!("v{}", self.serial);
        let settings =
            if self.servers > 1 && self.random.chance(50) { json!({ "copies": 2, "lease": 3_000 }) } else { json!({}) };
        let body = json!({ "name": name, "server": self.server(), "settings": settings });
        Request::new(Method::POST, path::VOLUMES.to_owned(), body).sets(VOLUMES, &name, json!(name))
    }

    fn put_config(&self) -> Request {
        let name = self.sometimes(60, CONFIGS).unwrap_or_else(|| format!("config{}", self.serial));
        let text = json!(format!("version {}", self.serial));
        Request::new(Method::PUT, format!("/v1/configs/{name}"), json!({ "text": text })).sets(CONFIGS, &name, text)
    }

    fn put_secret(&self) -> Request {
        let name = self.sometimes(60, SECRETS).unwrap_or_else(|| format!("secret{}", self.serial));
        // Eight digits are valid Base64.
        let body = json!({ "value": format!("{:08}", self.serial) });
        Request::new(Method::PUT, format!("/v1/secrets/{name}"), body).sets(SECRETS, &name, json!(name))
    }

    fn create_network(&self) -> Request {
        let name = format!("n{}", self.serial);
        Request::new(Method::PUT, format!("/v1/networks/{name}"), json!({})).sets(NETWORKS, &name, json!(name))
    }

    fn scale(&self) -> Option<Request> {
        let (name, count) = (self.existing(JOBS)?, self.random.within(0..=4));
        let request = Request::new(Method::POST, format!("{}/{name}/scale", path::JOBS), json!({ "count": count }));
        Some(request.sets(JOBS, &name, json!(count)))
    }

    /// Upgrades a job. Some of the new versions never become healthy, and must be rolled back.
    fn upgrade(&self) -> Option<Request> {
        let env = json!({ "VERSION": self.serial.to_string(), BROKEN_VARIABLE: if self.random.chance(20) { "1" } else { "0" } });
        let body = json!({ "env": env, "interval": 0, "monitor": 1_000 });
        Some(Request::new(Method::POST, format!("{}/{}/upgrade", path::JOBS, self.existing(JOBS)?), body))
    }

    fn set_power(&self) -> Option<Request> {
        let (name, (verb, power)) =
            (self.existing(CONTAINERS)?, self.random.pick([("stop", "off"), ("start", "on"), ("restart", "on")])?);
        Some(Request::new(Method::POST, format!("{}/{name}/{verb}", path::CONTAINERS), Value::Null).sets(
            CONTAINERS,
            &name,
            json!(power),
        ))
    }

    fn move_volume(&self) -> Option<Request> {
        let path = format!("{}/{}/move", path::VOLUMES, self.existing(VOLUMES)?);
        Some(Request::new(Method::POST, path, json!({ "to": self.server() })))
    }

    fn snapshot(&self) -> Option<Request> {
        let path = format!("{}/{}/snapshots", path::VOLUMES, self.existing(VOLUMES)?);
        Some(Request::new(Method::POST, path, json!({ "name": format!("snapshot{}", self.serial) })))
    }

    fn delete(&self) -> Option<Request> {
        let kinds = [
            (CONTAINERS, "containers", "?force=true"),
            (JOBS, "jobs", ""),
            (VOLUMES, "volumes", ""),
            (CONFIGS, "configs", ""),
            (SECRETS, "secrets", ""),
            (NETWORKS, "networks", ""),
        ];
        let (prefix, plural, query) = self.random.pick(kinds)?;
        let name = self.existing(prefix)?;
        Some(Request::new(Method::DELETE, format!("/v1/{plural}/{name}{query}"), Value::Null).sets(prefix, &name, Value::Null))
    }
}

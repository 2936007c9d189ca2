//! Sends one review to a webhook.

use crate::kubernetes::manifests::{Manifests, dial::Backend};
use admit::Actor;
use api::{object::Uid, project::ProjectScope};
use base64::{Engine as _, engine::general_purpose::STANDARD};
use healthcheck::{
    http::{self, Line},
    tls::{self, Trust},
};
use kubeobject::{
    Kind, Reason, body,
    webhook::{self, Answer, Url},
};
use serde_json::{Value, json};
use std::{collections::BTreeMap, time::Duration};
use wire::transport::{self, Connection};

/// A review that a webhook has yet to answer.
pub(super) struct Question {
    /// The webhook's entry in its configuration.
    pub spec: Value,
    pub is_mutating: bool,
    pub review: Value,
}

fn text(value: &Value) -> &str {
    value.as_str().unwrap_or_default()
}

impl Manifests {
    pub(super) async fn call_webhook(&self, Question { spec, is_mutating, mut review }: Question) -> Answer {
        review["request"]["uid"] = json!(Uid::random(base::env::random_bytes()));
        let (client, seconds) = (&spec["clientConfig"], spec["timeoutSeconds"].as_u64().unwrap_or_default());
        let [name, namespace, path] = ["name", "namespace", "path"].map(|key| text(&client["service"][key]));
        let inside = format!("https://{name}.{namespace}.svc:{}{path}", client["service"]["port"]);
        let url = Url::parse(client["url"].as_str().unwrap_or(&inside)).ok_or("its service has no valid name")?;
        let target = format!("{}?timeout={seconds}s", url.path);
        let posted = tokio::time::timeout(Duration::from_secs(seconds), self.post(client, Url { path: &target, ..url }, &review));
        let body = posted.await.unwrap_or_else(|_| Err("context deadline exceeded".to_owned()));
        let body =
            body.map_err(|why| format!("failed to call webhook: Post \"https://{}:{}{target}\": {why}", url.host, url.port))?;
        webhook::answer(&review, is_mutating, body.as_bytes())
    }

    /// Returns the body of a successful response. Redirects are not followed.
    async fn post(&self, client: &Value, url: Url<'_>, review: &Value) -> Result<String, String> {
        let stream =
            if client["url"].is_string() { connect(url).await? } else { self.connect_service(&client["service"]).await? };
        let bundle =
            STANDARD.decode(text(&client["caBundle"]).replace(['\r', '\n'], "")).map_err(|_| "caBundle is not base64")?;
        let bundle = String::from_utf8_lossy(&bundle);
        let stream =
            tls::connect(stream, url.host, if bundle.is_empty() { Trust::System } else { Trust::Pem(&bundle) }, "http/1.1");
        let host = format!("{}:{}", url.host, url.port);
        let headers = [("Host", host.as_str()), ("Content-Type", "application/json"), ("User-Agent", "roost-admission")];
        let request = http::request(Line { method: "POST", target: url.path }, &headers, &BTreeMap::new(), &review.to_string())?;
        match http::send(stream.await?, request, body::MAX_BYTES + 1).await? {
            response if !response.status.is_success() => Err(format!("the server answered with status {}", response.status)),
            response if response.body.len() > body::MAX_BYTES => Err(format!("the response exceeds {} bytes", body::MAX_BYTES)),
            response => Ok(response.body),
        }
    }

    async fn connect_service(&self, service: &Value) -> Result<Connection, String> {
        let (name, port, mut actor) = (text(&service["name"]), service["port"].to_string(), Actor::system("webhooks"));
        let missing = || format!("service {name:?} not found");
        actor.scope = ProjectScope::One(self.cluster.state().projects.id_of(text(&service["namespace"])).ok_or_else(missing)?);
        match self.dial(&actor, Backend { kind: Kind::Service, name, port: &port }).await {
            Ok(stream) => Ok(Box::new(stream)),
            Err(failure) if failure.reason == Reason::NotFound => Err(missing()),
            Err(failure) => Err(failure.message),
        }
    }
}

async fn connect(url: Url<'_>) -> Result<Connection, String> {
    let addresses = tokio::net::lookup_host(format!("{}:{}", url.host, url.port)).await.map_err(|error| error.to_string())?;
    let mut last = "the host has no address".to_owned();
    for address in addresses {
        match transport::connect(address).await {
            Ok(stream) => return Ok(stream),
            Err(error) => last = error.to_string(),
        }
    }
    Err(last)
}

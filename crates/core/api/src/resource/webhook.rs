//! Webhooks: URLs that events are sent to, following the Standard Webhooks specification.

use super::{
    Resource, Seal, Secret,
    secret_url::{self, HIDDEN, HTTP_SCHEMES, URL_MAX},
};
use crate::{
    alert::Alert,
    cluster::event::{self, Event},
    primitives::{name::Name, quantity::Timestamp},
    project::local_name,
};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// The filter that selects alerts.
const ALERT_FILTER: &str = "alert";

/// A URL that the manager sends each event to, as a signed POST.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct Webhook {
    /// The URL. It often contains a token, so responses show only its host, as in `https://example.org/***`. Sending that form
    /// back keeps the stored URL.
    pub url: String,
    /// The full URL, encrypted by the manager. Requests omit it.
    #[serde(default)]
    pub target: Secret,
    /// The signing key of 24 to 64 bytes. Its value is the Base64 text that follows `whsec_` in a Standard Webhooks secret.
    #[serde(default)]
    pub secret: Secret,
    /// Event filters: a kind (`job`) or one object (`job=web`). The kind `alert` selects alerts. If empty, all events and alerts
    /// are sent.
    #[serde(default)]
    pub events: Vec<String>,
}

impl Webhook {
    /// Whether the event passes the webhook's filters. A job's name also matches its instances.
    pub fn matches_event(&self, event: &Event) -> bool {
        self.matches(event.noun.as_str(), &event.name)
    }

    /// Whether the alert passes the webhook's filters.
    pub fn matches_alert(&self, alert: &Alert) -> bool {
        self.matches(ALERT_FILTER, &alert.object.name)
    }

    fn matches(&self, noun: &str, object: &str) -> bool {
        let is_named =
            |name: &str| local_name(object).strip_prefix(name).is_some_and(|rest| rest.is_empty() || rest.starts_with('/'));
        self.events.is_empty() || self.filters().any(|(kind, name)| kind == noun && name.is_none_or(is_named))
    }

    fn filters(&self) -> impl Iterator<Item = (&str, Option<&str>)> {
        self.events.iter().map(|text| text.split_once('=').map_or((text.as_str(), None), |(kind, name)| (kind, Some(name))))
    }

    /// Returns the URL without its user, password, path and query.
    fn redacted_url(&self) -> Option<String> {
        secret_url::origin(&self.url, HTTP_SCHEMES).map(|origin| origin + HIDDEN)
    }
}

impl Resource for Webhook {
    fn validate(&self) -> Vec<String> {
        let kinds: Vec<_> = event::ObjectKind::with_events().map(event::ObjectKind::as_str).chain([ALERT_FILTER]).collect();
        let unknown =
            self.events.iter().zip(self.filters()).filter(|(_, (kind, name))| !kinds.contains(kind) || *name == Some(""));
        let mut all: Vec<_> = unknown
            .map(|(text, _)| format!("{text:?} selects no events: use KIND or KIND=NAME, with {}", kinds.join(", ")))
            .collect();
        if self.redacted_url().is_none() {
            all.push(format!("the URL needs http:// or https:// and a host, and has at most {URL_MAX} bytes"));
        }
        if self.target != Secret::default() || self.secret.sealed.is_some() {
            all.push("the manager encrypts a webhook: give its url and the value of its secret".to_owned());
        }
        all
    }

    fn secrets(&mut self) -> Vec<(String, &mut Secret)> {
        // The label of the URL's secret contains the host, so an update with a redacted URL inherits the stored full URL only if
        // the host is unchanged.
        vec![(format!("the rest of the URL {}", self.url), &mut self.target), ("the signing secret".to_owned(), &mut self.secret)]
    }

    fn sealed(mut self, seal: Seal<'_>) -> Self {
        if let Some(redacted) = self.redacted_url().filter(|redacted| *redacted != self.url) {
            self.target.value = Some(std::mem::replace(&mut self.url, redacted));
        }
        Self { target: self.target.sealed(seal), secret: self.secret.sealed(seal), ..self }
    }
}

/// The delivery statistics of a webhook or channel since the manager started.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Deliveries {
    /// The number of messages that the receiver accepted.
    pub delivered: u64,
    /// The number of failed attempts.
    pub failed: u64,
    /// The number of messages that were dropped without being delivered.
    pub dropped: u64,
    /// The time of the last attempt.
    pub attempted: Option<Timestamp>,
    /// Why the last attempt failed.
    pub error: Option<String>,
    /// Whether the receiver responded with 410 Gone. Nothing more is sent until the webhook or channel is changed.
    pub disabled: bool,
}

/// A webhook or channel, and its deliveries.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct WebhookStatus {
    /// The name of the webhook or channel.
    pub name: Name,
    /// The delivery statistics.
    #[serde(flatten)]
    pub deliveries: Deliveries,
}

/// The result of sending a test message to a webhook or channel.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct WebhookTest {
    /// The reason why the receiver did not accept the message, if it did not.
    pub error: Option<String>,
}

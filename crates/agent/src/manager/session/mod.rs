//! The session with the manager: says hello, follows assignments, sends reports and heartbeats, and begins again.

use crate::{
    Options,
    engine::Engine,
    manager::{callback::Callback, outage::Contact},
    network::address_change::{self, ManagerLocation},
};
use api::{
    assignment::Assignment,
    cluster::server::ServerFacts,
    error::{Error, Kind, Result},
    path::{AGENT_ASSIGNMENT, AGENT_HELLO, AGENT_REPORT},
    report::Report,
};
use base::backoff::Backoff;
use http::Method;
use serde::de::IgnoredAny;
use std::{net::IpAddr, sync::Arc, time::Duration};
use wire::{
    client::{Client, Lines},
    heartbeat::{HEADER, Key, Sender},
};

/// First and longest pause before the manager is tried again.
const RECONNECT_BACKOFF: (Duration, Duration) = (Duration::from_millis(50), Duration::from_secs(1));
/// A session that lasted this long was a good one.
const STABLE_SESSION_TIME: Duration = Duration::from_secs(2);
/// Changes are gathered for so long before they are reported.
const REPORT_DEBOUNCE: Duration = Duration::from_millis(3);
/// A report is sent at least this often, changed or not.
const REPORT_PERIOD: Duration = Duration::from_secs(10);
/// The manager has so long to take a report, or it is taken for gone.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(10);

/// The server's own address is looked at this often.
const ADDRESS_POLL_INTERVAL: Duration = Duration::from_secs(2);
/// A manager that says for so long that this server is no member means it.
const REJECTION_GRACE: Duration = Duration::from_secs(3);

/// Everything a session needs.
pub struct Session {
    /// Whom to speak with, as whom.
    pub options: Options,
    /// What makes it true.
    pub engine: Engine,
    /// Told when there is a session.
    pub manager: Arc<ManagerLocation>,
    /// Records each sign of life of the manager.
    pub contact: Arc<Contact>,
    /// Used while this server accepts no inbound connection.
    pub callback: Callback,
}

impl Session {
    /// Session after session, for ever.
    pub async fn run(self) -> std::result::Result<(), String> {
        let client = Client::tls(self.options.manager, &self.options.identity)
            .map_err(|error| error.message)?
            .with_timeout(REQUEST_TIMEOUT);
        let mut backoff = Backoff::new(RECONNECT_BACKOFF.0, RECONNECT_BACKOFF.1);
        // Kept between sessions: a stumble of the API is no death of the server.
        let mut heartbeat = None;
        let (mut refused, mut last_error) = (None, String::new());
        loop {
            let begun = base::env::timer();
            let Err(error) = self.run_once(&client, &mut heartbeat).await;
            self.manager.set_connected(false);
            self.contact.session_ended();
            let now = base::env::timer();
            if error.message != last_error {
                tracing::warn!(%error, "session with the manager ended");
                last_error.clone_from(&error.message);
            }
            // One refusal may be the slip of a manager that has just started.
            let since = *refused.get_or_insert(now);
            if error.kind != Kind::NotAllowed {
                refused = None;
            } else if self.options.forget_on_refusal && now.saturating_duration_since(since) >= REJECTION_GRACE {
                self.engine.clear_assignment().await?;
            }
            if now.saturating_duration_since(begun) >= STABLE_SESSION_TIME {
                backoff.reset();
            }
            tokio::time::sleep(backoff.next_delay()).await;
        }
    }

    async fn run_once(&self, client: &Client, heartbeat: &mut Option<Sender>) -> Result<std::convert::Infallible> {
        let address = self.address();
        self.send_hello(client, address).await?;
        let key = Key::random();
        let path = format!("{AGENT_ASSIGNMENT}?generation={}", self.engine.generation());
        let headers = [(HEADER, key.to_hex())];
        let asked = client.lines::<Assignment>(Method::GET, &path, None, &headers);
        let lines = tokio::time::timeout(REQUEST_TIMEOUT, asked).await;
        let lines = lines.map_err(|_| Error::unreachable("the manager does not begin to tell assignments"))??;
        self.contact.renew();
        let contact = Arc::clone(&self.contact);
        *heartbeat =
            Some(Sender::with_acks(self.options.server.clone(), self.options.manager, key, move || contact.acknowledged()));
        self.manager.set_connected(true);
        tracing::info!(manager = %self.options.manager, "session with the manager");
        let (outbound_only, needed) = tokio::sync::watch::channel(false);
        let on_assignment = |assignment: &Assignment| {
            self.contact.renew();
            let is_closed = assignment.network.mesh.outbound_only.contains(&self.options.server);
            outbound_only.send_if_modified(|known| std::mem::replace(known, is_closed) != is_closed);
        };
        tokio::select! {
            ended = receive_assignments(&self.engine, client, lines, on_assignment) => ended,
            ended = self.callback.run(client, needed) => ended,
            failed = send_reports(&self.engine, client) => failed,
            moved = self.wait_for_address_change(address) => Err(moved),
        }
    }

    /// Tells the manager where this server is and what it has. The key is read each time, because it is rotated while the agent runs.
    async fn send_hello(&self, client: &Client, address: Option<IpAddr>) -> Result<IgnoredAny> {
        let places = [("address", address), ("source", address_change::source_address(self.options.manager))];
        let query: Vec<String> = places.into_iter().filter_map(|(name, value)| Some(format!("{name}={}", value?))).collect();
        let facts = ServerFacts { wireguard: self.engine.link_key().await, ..self.options.facts.clone() };
        client.send(Method::POST, &format!("{AGENT_HELLO}?{}", query.join("&")), &facts).await
    }

    fn address(&self) -> Option<IpAddr> {
        address_change::current_address(self.options.address?, self.options.manager)
    }

    /// Ends when others have to reach this server elsewhere than was said, which the next session begins with.
    async fn wait_for_address_change(&self, advertised: Option<IpAddr>) -> Error {
        loop {
            tokio::time::sleep_until(base::env::next_tick(ADDRESS_POLL_INTERVAL)).await;
            if let Some(now) = self.address().filter(|now| Some(*now) != advertised) {
                return Error::unreachable(format!("this server has the address {now} now"));
            }
        }
    }
}

/// Takes assignments as they come.
async fn receive_assignments(
    engine: &Engine,
    client: &Client,
    mut lines: Lines<Assignment>,
    on_assignment: impl Fn(&Assignment),
) -> Result<std::convert::Infallible> {
    while let Some(assignment) = lines.next().await {
        let assignment = assignment.inspect(&on_assignment)?;
        crate::files::keyring::fetch(&engine.0, client, &assignment).await?;
        // A refusal is in the report for people to see; the next assignment may be better.
        if let Err(refused) = engine.assign(assignment).await {
            tracing::warn!(%refused, "assignment");
        }
    }
    Err(Error::unreachable("the manager ended the stream of assignments"))
}

/// Sends the whole report at once, then whenever it differs, one at a time.
async fn send_reports(engine: &Engine, client: &Client) -> Result<std::convert::Infallible> {
    let mut wakes = engine.reports();
    let mut last: Option<Report> = None;
    let mut due = base::env::timer();
    loop {
        wakes.mark_unchanged();
        let report = engine.report();
        let now = base::env::timer();
        if last.as_ref() != Some(&report) || now >= due {
            let _: IgnoredAny = client.send(Method::POST, AGENT_REPORT, &report).await?;
            last = Some(report);
            due = base::env::next_tick(REPORT_PERIOD);
        }
        tokio::select! {
            changed = wakes.changed() => {
                changed.map_err(|_| Error::failed("the engine is gone"))?;
                tokio::time::sleep(REPORT_DEBOUNCE).await;
            }
            () = tokio::time::sleep_until(due) => {}
        }
    }
}

#[cfg(test)]
mod tests;

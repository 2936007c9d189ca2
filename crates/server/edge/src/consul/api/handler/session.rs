//! Handles `/v1/session`: the sessions with which clients hold locks on keys.

use crate::consul::api::{
    Context, Reply,
    blocking_query::{Topic, read},
    request::{body::Time, fields::NoOtherFields},
    views::SessionView,
};
use discovery::{Behavior, Command, Node, Registration, Session, State};
use model::{Error, Result};
use serde::Deserialize;
use serde_json::json;

/// The default and the maximum lock delay in milliseconds, as in Consul.
const LOCK_DELAY: (u64, u64) = (15_000, 60_000);
/// The minimum and the maximum session TTL in milliseconds, as in Consul.
pub const TTL: (u64, u64) = (10_000, 86_400_000);

/// Handles a request below `/v1/session`.
pub async fn handle(ctx: &Context<'_>, path: &[&str]) -> Result<Reply> {
    let put = ctx.call.is_put();
    match path {
        ["create"] if put => create(ctx).await,
        ["destroy", id] if put => {
            ctx.endpoint.writer.submit(Command::DestroySession((*id).to_owned())).await?;
            Reply::json(ctx.call, &true)
        }
        ["renew", id] if put => renew(ctx, id).await,
        ["list"] => read(ctx, Topic::Sessions, |state| list(ctx, state, |_| true)).await,
        ["info", id] => read(ctx, Topic::Sessions, |state| list(ctx, state, |session| session.id == *id)).await,
        ["node", node] => read(ctx, Topic::Sessions, |state| list(ctx, state, |session| session.node == *node)).await,
        _ => Err(ctx.call.unknown_route()),
    }
}

fn list(ctx: &Context<'_>, state: &State, counts: impl Fn(&Session) -> bool) -> Result<Reply> {
    let all = state.sessions.iter().map(|(_, session)| session).filter(|session| counts(session));
    Reply::json(ctx.call, &all.map(|session| SessionView::from(&**session)).collect::<Vec<_>>())
}

/// The request body of `/v1/session/create`.
#[derive(Default, Deserialize)]
#[serde(default)]
struct CreateSessionBody {
    name: String,
    node: String,
    lockdelay: Option<Time>,
    behavior: String,
    ttl: Option<Time>,
    checks: Option<Vec<String>>,
    nodechecks: Option<Vec<String>>,
    servicechecks: Vec<ServiceCheckRef>,
    #[serde(flatten)]
    _other: NoOtherFields,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct ServiceCheckRef {
    id: String,
    #[serde(flatten)]
    _other: NoOtherFields,
}

impl CreateSessionBody {
    fn session(self, own: &str) -> Result<Session> {
        let ttl = self.ttl.as_ref().map_or(Ok(0), Time::millis)?;
        if ttl != 0 && !(TTL.0..=TTL.1).contains(&ttl) {
            // Patroni falls back to the minimum TTL only if it gets status 500 with a message that starts with
            // `Invalid Session TTL`.
            return Err(Error::failed(format!("Invalid Session TTL: {ttl} ms is not between 10s and 24h")));
        }
        let behavior = match self.behavior.as_str() {
            "" | "release" => Behavior::Release,
            "delete" => Behavior::Delete,
            other => return Err(Error::usage(format!("{other:?} is not a behavior: use release or delete"))),
        };
        let services = self.servicechecks.into_iter().map(|check| check.id);
        let mut checks = match (self.nodechecks, self.checks) {
            (None, None) => vec!["serfHealth".to_owned()],
            (nodes, others) => nodes.into_iter().chain(others).flatten().collect(),
        };
        checks.dedup();
        Ok(Session {
            id: super::event::uuid(),
            name: self.name,
            node: if self.node.is_empty() { own.to_owned() } else { self.node },
            checks: checks.into_iter().chain(services).collect(),
            ttl,
            lock_delay: self.lockdelay.as_ref().map_or(Ok(LOCK_DELAY.0), lock_delay)?.min(LOCK_DELAY.1),
            behavior,
        })
    }
}

/// Returns the lock delay in milliseconds. A number below 1000 is taken as seconds, because clients in languages without a
/// duration type send `"LockDelay": 15`.
fn lock_delay(time: &Time) -> Result<u64> {
    match time {
        Time::Nanos(seconds) if *seconds < 1000 => Ok(seconds * 1000),
        time => time.millis(),
    }
}

async fn create(ctx: &Context<'_>) -> Result<Reply> {
    let session = ctx.call.json::<CreateSessionBody>()?.session(&ctx.endpoint.options.node)?;
    let id = session.id.clone();
    if let Some(node) = unregistered_node(ctx, &session.node) {
        ctx.endpoint.writer.submit(Command::Register(Registration { node: Some(node), ..Registration::default() })).await?;
    }
    ctx.endpoint.writer.submit(Command::CreateSession(session)).await?;
    Reply::json(ctx.call, &json!({"ID": id}))
}

/// Returns this endpoint's node if `name` refers to it and it is not registered yet. The node is registered on first use.
fn unregistered_node(ctx: &Context<'_>, name: &str) -> Option<Node> {
    let options = &ctx.endpoint.options;
    let unknown = name == options.node && ctx.endpoint.replica.current().nodes.get(name).is_none();
    unknown.then(|| Node { name: name.to_owned(), address: options.address.to_string(), ..Node::default() })
}

async fn renew(ctx: &Context<'_>, id: &str) -> Result<Reply> {
    ctx.endpoint.writer.submit(Command::RenewSession(id.to_owned())).await?;
    let state = ctx.endpoint.replica.current();
    list(ctx, &state, |session| session.id == id)
}

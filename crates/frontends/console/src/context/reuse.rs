//! Lets an open page reuse the responses that are slow, or whose requests the audit log records.

use super::{Context, Reply, route_of};
use admit::access::Verb;
use api::{Error, Result, Span, Timestamp};
use axum::http::StatusCode;
use base::sync::IgnorePoison as _;
use serde_json::Value;
use std::{collections::BTreeMap, time::Duration};

/// How long an open page reuses a response whose request the audit log records.
const AUDITED_REUSE: Span = Span::seconds(60);
/// How long the first rendering waits for a part of its page, so that a silent server does not delay the rest.
const FIRST_TIMEOUT: Duration = Duration::from_millis(750);
/// How long an update waits for such a part.
const UPDATE_TIMEOUT: Duration = Duration::from_secs(6);

/// The outcome of each request, with the time until which it is reused.
pub type Replies = BTreeMap<String, (Timestamp, Result<Reply>)>;

impl Context {
    fn key(&self, method: &str, path: &str, body: &Value) -> String {
        format!("{:?} {method} {path} {body}", self.connection.project)
    }

    pub(super) async fn read(&self, method: &str, path: &str, body: &Value) -> Result<Reply> {
        let key = self.key(method, path, body);
        let known = self.reused.lock().ignore_poison().get(&key).cloned();
        if let Some((_, reply)) = known {
            return reply;
        }
        let reply = Box::pin(self.connection.send(method, path, body)).await?;
        let is_audited = method != "GET" || matches!(route_of(method, path).verb, Verb::Secrets | Verb::Exec);
        if (is_audited && reply.status != StatusCode::SERVICE_UNAVAILABLE) || reply.status == StatusCode::FORBIDDEN {
            self.reused.lock().ignore_poison().insert(key, (self.now.after(AUDITED_REUSE), Ok(reply.clone())));
        }
        Ok(reply)
    }

    /// Reads a part that a page can do without. The request has a time limit, and an open page repeats it only after `reuse`.
    pub async fn get_part(&self, path: &str, reuse: Span) -> Result<Reply> {
        let limit = if self.is_update { UPDATE_TIMEOUT } else { FIRST_TIMEOUT };
        let answer = tokio::time::timeout(limit, self.read("GET", path, &Value::Null)).await;
        let reply = answer.unwrap_or_else(|_| Err(Error::unreachable("there is no answer yet")));
        if reply.is_ok() || self.is_update {
            let (key, until) = (self.key("GET", path, &Value::Null), Timestamp(base::env::now_millis()).after(reuse));
            self.reused.lock().ignore_poison().entry(key).or_insert((until, reply.clone()));
        }
        reply
    }
}

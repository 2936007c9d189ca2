//! Keeps this server's keys for decrypting secrets in line with those that its assignment names.
//!
//! A new key is saved before the assignment that needs it, and an old key is deleted after the first assignment without it is
//! stored. A server that starts without its manager can therefore decrypt its secrets, and a key rotation need not wait for it.

use crate::engine::context::AgentContext;
use api::{
    Result,
    assignment::{Assignment, ProjectedText},
    path::AGENT_KEY,
};
use base::supervise::Scope;
use std::sync::Arc;
use wire::client::Client;

/// Fetches the keys that an assignment needs and this server lacks.
pub async fn fetch(ctx: &Arc<AgentContext>, manager: &Client, assignment: &Assignment) -> Result<()> {
    let keys = ctx.secrets.clone();
    // An older manager names no keys.
    let needs_any =
        keys.newest().is_none() && assignment.given.values().any(|given| matches!(given.text, ProjectedText::Sealed(_)));
    if keys.has(&assignment.keyring) && !needs_any {
        return Ok(());
    }
    let fetched: String = manager.get(AGENT_KEY).await?;
    // A manager that has lost its keys has none to give.
    if !fetched.is_empty() {
        save(ctx, move || keys.add(&fetched).map_err(|error| error.message)).await;
        ctx.retry_now();
    }
    Ok(())
}

/// Deletes the keys that the assignment in the ledger does not name.
pub async fn retire(ctx: &AgentContext, written: &Assignment) {
    let (keys, ledger, named) = (ctx.secrets.clone(), ctx.ledger.clone(), written.keyring.clone());
    if named.is_empty() || !keys.has(&named) || keys.is_exactly(&named) || ctx.lock().unwritten {
        return;
    }
    let retire = move || {
        ledger.flush().map_err(|error| error.to_string())?;
        keys.retain(&named).map_err(|error| error.message)
    };
    save(ctx, retire).await;
}

async fn save(ctx: &AgentContext, write: impl FnOnce() -> Result<(), String> + Send + 'static) {
    ctx.set_problem("secrets", Scope::blocking(write).await.and_then(|saved| saved).err());
}

//! Keeps this server's keys for decrypting secrets in line with those that its assignment names.
//!
//! A new key is saved before the assignment that needs it. An old key is deleted only after an assignment without it has been
//! stored. A server that starts without its manager can therefore decrypt its secrets, and a key rotation need not wait for that
//! server.

use crate::engine::context::AgentContext;
use base::supervise::Scope;
use model::{
    Result,
    assignment::{Assignment, ProjectedText},
    path::AGENT_KEY,
    problem::ProblemCode,
};
use std::{path::Path, sync::Arc};
use wire::{client::Client, encryption::Keys};

/// The file in the state directory that holds the keys for decrypting secrets.
const KEY_FILE: &str = "secrets.key";

/// Reads this server's keys from the state directory. A missing or damaged file counts as no keys, which are then fetched again.
pub fn load(state_dir: &Path) -> Keys {
    let file = state_dir.join(KEY_FILE);
    Keys::load(&file).unwrap_or_else(|_| Keys::empty(&file))
}

/// Fetches the keys that an assignment needs and this server lacks.
pub async fn fetch(ctx: &Arc<AgentContext>, manager: &Client, assignment: &Assignment) -> Result<()> {
    let keys = ctx.secrets.clone();
    // A manager of an older version lists no keys in the assignment, so also fetch if there are encrypted secrets and no key at
    // all.
    let needs_any =
        keys.newest().is_none() && assignment.given.values().any(|given| matches!(given.text, ProjectedText::Sealed(_)));
    if keys.has(&assignment.keyring) && !needs_any {
        return Ok(());
    }
    let fetched: String = manager.get(AGENT_KEY).await?;
    // The response is empty if the manager has lost its keys.
    if !fetched.is_empty() {
        save(ctx, move || keys.add(&fetched).map_err(|error| error.message)).await;
        ctx.retry_now();
    }
    Ok(())
}

/// Deletes the keys for secrets that are not named in `written`, the assignment that is saved on disk.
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
    ctx.set_failure("secrets", ProblemCode::SecretKeysNotSaved, Scope::blocking(write).await.and_then(|saved| saved).err());
}

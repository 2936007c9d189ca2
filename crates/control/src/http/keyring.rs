//! The routes of the key ring, which holds the keys that encrypt secrets: its state, rotation, and the recovery passphrase.

use super::{
    JsonResult,
    write::{Decision, DryRun, change},
};
use crate::{
    Control,
    keyring::{self, with_keys},
};
use api::{
    Error, Result,
    cluster::{
        event::ObjectKind,
        keyring::{Keyring, KeyringView, Passphrase, Request},
        store_key,
    },
    path,
    view::ChangeSummary,
};
use axum::{
    Json, Router,
    extract::{Query, State},
    routing::{get, post},
};
use base::supervise::Scope;
use schemars::JsonSchema;
use serde::Deserialize;
use wire::{encryption::recovery, server::Body};

/// The minimum length of a passphrase, in characters. An attacker with a copy of the store can make unlimited guesses.
const PASSPHRASE_MIN: usize = 12;

pub fn routes() -> Router<Control> {
    let at = |verb: &str| format!("{}/{verb}", path::KEYRING);
    Router::new()
        .route(path::KEYRING, get(show))
        .route(&at("rotate"), post(rotate))
        .route(&at("passphrase"), post(passphrase))
        .route(&at("recover"), post(recover))
}

async fn show(State(control): State<Control>) -> JsonResult<KeyringView> {
    // Retry if the key ring changed meanwhile. A rotation deletes the old key when it ends, so values read before that would
    // appear unreadable.
    let (ring, all) = loop {
        let ring = control.cache.current().state.keyring;
        let all = keyring::scan_encrypted(&control, &ring).await?;
        if control.cache.current().state.keyring == ring {
            break (ring, all);
        }
    };
    let locked = keyring::is_locked(&control);
    let unreadable = all.iter().filter(|(_, moved)| !moved.unreadable.is_empty());
    Ok(Json(KeyringView {
        keys: ring.keys.clone(),
        created: ring.created,
        rotating: ring.is_rotating() || !locked && !control.secrets.is_exactly(&ring.keys),
        recovery: ring.recovery.is_some(),
        locked,
        records: all.len(),
        pending: all.iter().filter(|(_, moved)| ring.requested.is_some() || moved.value.is_some()).count(),
        unreadable: unreadable.map(|(entry, _)| entry.key.trim_start_matches(store_key::RESOURCES).to_owned()).collect(),
    }))
}

/// The query parameters for rotating the key ring.
#[derive(Deserialize, JsonSchema)]
#[schemars(rename = "Rotating")]
pub struct RotateKeyringQuery {
    /// Abandon keys that are lost. Values that were encrypted with them stay unreadable permanently.
    #[serde(default)]
    force: bool,
    /// Report what would be done, without changing anything.
    #[serde(default)]
    dry_run: bool,
}

async fn rotate(State(control): State<Control>, Query(query): Query<RotateKeyringQuery>) -> JsonResult<ChangeSummary> {
    let changed = change(&control, query.dry_run, |cached| {
        let ring = &*cached.state.keyring;
        let (request, said) = match keyring::current_key(&control) {
            Err(_) if query.force => (Request::Force, "give up the lost key and all that it encrypted, and make a new key"),
            Err(locked) => return Err(locked),
            Ok(_) if ring.is_rotating() => return Ok(Decision::unchanged("a rotation is under way")),
            Ok(_) => (Request::Rotate, "encrypt all secrets with a new key, and delete the old key"),
        };
        Decision::with_summary(said).put(
            cached,
            store_key::KEYRING.to_owned(),
            &Keyring { requested: Some(request), ..ring.clone() },
        )
    });
    Ok(Json(changed.await?))
}

async fn passphrase(
    State(control): State<Control>,
    Query(query): Query<DryRun>,
    Body(request): Body<Passphrase>,
) -> JsonResult<ChangeSummary> {
    if request.passphrase.contains('\0') {
        return Err(Error::usage("the passphrase contains NUL characters: save its file as UTF-8").into());
    }
    if recovery::canonical(&request.passphrase).chars().count() < PASSPHRASE_MIN {
        return Err(Error::usage(format!("the passphrase is too short: use {PASSPHRASE_MIN} characters or more")).into());
    }
    let recipient = derive(move || recovery::recipient(&request.passphrase)).await?;
    let changed = change(&control, query.dry_run, |cached| {
        keyring::current_key(&control)?;
        let mut ring = Keyring::clone(&cached.state.keyring);
        ring.recovery = Some(recovery::wrap(&recipient, &control.secrets.export(&ring.keys))?);
        Decision::with_summary("set the recovery passphrase").put(cached, store_key::KEYRING.to_owned(), &ring)
    });
    Ok(record_event(&control, changed.await?, "has a new recovery passphrase"))
}

async fn recover(
    State(control): State<Control>,
    Query(query): Query<DryRun>,
    Body(request): Body<Passphrase>,
) -> JsonResult<ChangeSummary> {
    let wrapped = control.cache.current().state.keyring.recovery.clone().ok_or_else(|| {
        Error::not_found("this cluster has no recovery passphrase").hint(format!(
            "copy {0}/agent/secrets.key of any server to {0}/secrets.key of the manager, and restart it",
            path::STATE_DIR
        ))
    })?;
    let recovered = derive(move || recovery::unwrap(&wrapped, &request.passphrase)).await?;
    let is_locked = keyring::is_locked(&control);
    if is_locked && !query.dry_run {
        with_keys(&control, move |keys| keys.add(&recovered)).await?;
    }
    let changed = change(&control, query.dry_run, |cached| {
        if !is_locked {
            return Ok(Decision::unchanged("the passphrase is right, and no key is missing"));
        }
        // Request a rotation, because an attacker may have the lost key file. The rotation also makes every agent fetch the keys.
        let ring = Keyring { requested: Some(Request::Rotate), ..Keyring::clone(&cached.state.keyring) };
        Decision::with_summary("recover the key of secrets, and rotate it").put(cached, store_key::KEYRING.to_owned(), &ring)
    });
    Ok(record_event(&control, changed.await?, "recovered with the passphrase"))
}

/// Runs a key derivation on a blocking thread. Only one runs at a time, because each uses 64 MiB.
async fn derive<T: Send + 'static>(work: impl FnOnce() -> Result<T> + Send + 'static) -> Result<T> {
    static DERIVATION_LOCK: tokio::sync::Mutex<()> = tokio::sync::Mutex::const_new(());
    let turn = DERIVATION_LOCK.lock().await;
    Scope::blocking(move || (work(), turn).0).await.map_err(Error::failed)?
}

fn record_event(control: &Control, changed: ChangeSummary, what: &str) -> Json<ChangeSummary> {
    if changed.revision > 0 {
        control.events.record(ObjectKind::Cluster, store_key::KEYRING, what);
    }
    Json(changed)
}

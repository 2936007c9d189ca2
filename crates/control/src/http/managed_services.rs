//! The routes specific to managed services: the state of each hop that a request passes through, certificates, and passwords that
//! are shown once.

use super::{
    JsonResult,
    write::{change, wait_for_reports},
};
use crate::{
    Control,
    admit::{references::no_resource, secret_values::decrypt_secret},
    managed_services, resource_records,
};
use api::{
    Error, Name,
    network::request_chain::{Chain, ChainQuery},
    path,
    resource::{
        Kind, Record, Spec,
        frontend::https::{CertificateView, Frontend},
    },
};
use axum::{
    Json, Router,
    extract::{Path, Query, State},
    routing::{get, post},
};
use base::sync::IgnorePoison as _;
use std::{collections::BTreeMap, sync::Mutex};

pub fn routes() -> Router<Control> {
    Router::new()
        .route(&format!("{}/{{name}}", path::CHAINS), get(chain))
        .route(path::CERTIFICATES, get(certificates))
        .route(&format!("{}/{{name}}/passwords", path::resources(Kind::Db)), post(passwords))
}

async fn chain(State(control): State<Control>, Path(name): Path<Name>, Query(query): Query<ChainQuery>) -> JsonResult<Chain> {
    let absent = || Error::not_found(format!("no load balancer, web server, database or floating IP {name}"));
    let record = control.cache.current().state.records.managed(&name).cloned().ok_or_else(absent)?;
    wait_for_reports(&control).await;
    Ok(Json(managed_services::chain(&control, &control.cache.current().state, &record, query.host.as_deref()).await))
}

/// Lists the certificates of sites, load balancers and databases.
pub async fn certificates(State(control): State<Control>) -> Json<Vec<CertificateView>> {
    let state = control.cache.current().state;
    let ordered = plan::acme_hosts(&state);
    let view = |record: &Record, front: Frontend<'_>| {
        let host = front.host.unwrap_or("*");
        let issued = front.acme.and(state.issued.get(host)).map(AsRef::as_ref);
        let renews = ordered.get(host).and_then(|acme| plan::order_due(acme, issued));
        CertificateView {
            host: host.to_owned(),
            served_by: record.name.clone(),
            expires: issued
                .and_then(|issued| issued.expires)
                .or_else(|| wire::certificates::site::expiry(&front.tls?.certificate)),
            renews,
            error: renews.and(issued).and_then(|issued| issued.error.clone()),
        }
    };
    let fronts = state.records.all().flat_map(|record| record.spec.frontends().into_iter().map(move |front| (record, front)));
    Json(
        fronts
            .filter(|(_, front)| front.tls.is_some() || front.acme.is_some())
            .map(|(record, front)| view(record, front))
            .chain(crate::database::certificates(&state))
            .collect(),
    )
}

/// Selects the database user whose password is shown.
#[derive(serde::Deserialize, schemars::JsonSchema)]
#[schemars(rename = "Whose")]
pub struct PasswordsQuery {
    /// The database user. Default: all users.
    user: Option<String>,
}

/// Returns the generated passwords that have not been shown yet, by user. If two requests race, only one receives them.
async fn passwords(
    State(control): State<Control>,
    Path(name): Path<Name>,
    Query(query): Query<PasswordsQuery>,
) -> JsonResult<BTreeMap<String, String>> {
    let shown = Mutex::default();
    let changed = change(&control, false, |cached| {
        let found = cached.state.records.get(Kind::Db, &name);
        let mut record = Record::clone(found.ok_or_else(|| no_resource(&cached.state, Kind::Db, &name))?);
        *shown.lock().ignore_poison() = take_unseen(&control, &mut record, query.user.as_ref())?;
        resource_records::upsert(&control, cached, &name, record.spec)
    });
    changed.await?;
    Ok(Json(shown.into_inner().ignore_poison()))
}

fn take_unseen(control: &Control, record: &mut Record, only: Option<&String>) -> api::Result<BTreeMap<String, String>> {
    let (name, mut all) = (&record.name, BTreeMap::new());
    if let Spec::Db(db) = &mut record.spec {
        for (user, account) in
            db.users.iter_mut().filter(|(user, account)| account.unseen && only.is_none_or(|only| only == *user))
        {
            account.unseen = false;
            all.insert(user.clone(), decrypt_secret(&account.password, &control.secrets)?);
        }
    }
    if all.is_empty() {
        let whose = only.map(|user| format!(" of {user}")).unwrap_or_default();
        let error = Error::not_found(format!("{name} has no generated password{whose} that was not shown yet"));
        return Err(error.hint(format!("make a new one: roost db password {name} <user>")));
    }
    Ok(all)
}

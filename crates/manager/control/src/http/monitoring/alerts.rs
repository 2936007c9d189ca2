//! The routes of alerts, their thresholds and their silences, and of incidents.

use crate::http::{
    Acting, ApiState, JsonResult,
    openapi::operation::{Operation, delete, get, patch, post},
    scoped::InScope,
};
use api::{
    alert::{Alert, AlertSettings, AlertSettingsChange, PATH, SETTINGS, SILENCES, Silence, SilenceRequest},
    incident::{self, IncidentReport},
};
use axum::{
    Router,
    extract::{Path, State},
    routing,
};
use service::monitoring::alerts::Alerts;
use wire::server::{Body, Json};

const SILENCE: &str = "/v1/alerts/silences/{id}";

/// The OpenAPI operations of these routes.
pub const OPERATIONS: &[Operation] = &[
    get(PATH, "list_alerts", "List the alerts that fire or have resolved recently").json_response::<Vec<Alert>>(),
    get(incident::PATH, "list_incidents", "List what is wrong now, grouped by its cause").json_response::<IncidentReport>(),
    get(SETTINGS, "show_alert_settings", "Show the thresholds of alerts").json_response::<AlertSettings>(),
    patch(SETTINGS, "set_alert_settings", "Change thresholds of alerts")
        .request_body::<AlertSettingsChange>()
        .json_response::<AlertSettings>(),
    get(SILENCES, "list_silences", "List the silences").json_response::<Vec<Silence>>(),
    post(SILENCES, "add_silence", "Silence alerts for a time").request_body::<SilenceRequest>().json_response::<Silence>(),
    delete(SILENCE, "end_silence", "End a silence").json_response::<Silence>(),
];

pub fn routes() -> Router<ApiState> {
    Router::new()
        .route(PATH, routing::get(list))
        .route(incident::PATH, routing::get(incidents))
        .route(SETTINGS, routing::get(settings).patch(set))
        .route(SILENCES, routing::get(silences).post(silence))
        .route(SILENCE, routing::delete(end_silence))
}

async fn list(State(alerts): State<Alerts>, InScope(scope): InScope) -> JsonResult<Vec<Alert>> {
    Ok(Json(alerts.list(scope).await?))
}

async fn incidents(State(alerts): State<Alerts>, InScope(scope): InScope) -> Json<IncidentReport> {
    Json(alerts.incidents(scope).await)
}

async fn settings(State(alerts): State<Alerts>, InScope(scope): InScope) -> JsonResult<AlertSettings> {
    Ok(Json(alerts.settings(scope.project()).await?))
}

async fn set(Acting { subject, actor }: Acting<Alerts>, Body(change): Body<AlertSettingsChange>) -> JsonResult<AlertSettings> {
    Ok(Json(subject.change_settings(&actor, &change).await?))
}

async fn silences(State(alerts): State<Alerts>, InScope(scope): InScope) -> JsonResult<Vec<Silence>> {
    Ok(Json(alerts.silences(scope).await?))
}

async fn silence(Acting { subject, actor }: Acting<Alerts>, Body(request): Body<SilenceRequest>) -> JsonResult<Silence> {
    Ok(Json(subject.silence(&actor, request).await?))
}

async fn end_silence(Acting { subject, actor }: Acting<Alerts>, Path(id): Path<String>) -> JsonResult<Silence> {
    Ok(Json(subject.end_silence(&actor, &id).await?))
}

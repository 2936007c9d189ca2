//! The routes through which the leader takes this server through a rotation of the CA. The caller supplies no certificate.

use crate::manager::certificate_renewal::Renewal;
use axum::Extension;
use std::sync::Arc;
use wire::server::{ApiError, Json};

pub async fn show(Extension(renewal): Extension<Arc<Renewal>>) -> Json<String> {
    Json(renewal.trusted())
}

pub async fn renew(Extension(renewal): Extension<Arc<Renewal>>) -> Result<Json<String>, ApiError> {
    renewal.renew(None).await?;
    Ok(Json(renewal.trusted()))
}

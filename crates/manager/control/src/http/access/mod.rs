//! Routes for projects, users and their credentials.

pub mod audit;
pub mod console_sessions;
pub mod identity;
pub mod keyring;
pub mod projects;
pub mod sso;
pub mod tokens;
pub mod users;

use super::ApiState;
use axum::Router;

pub fn routes() -> Router<ApiState> {
    Router::new()
        .merge(audit::routes())
        .merge(console_sessions::routes())
        .merge(identity::routes())
        .merge(keyring::routes())
        .merge(projects::routes())
        .merge(sso::routes())
        .merge(tokens::routes())
        .merge(users::routes())
}

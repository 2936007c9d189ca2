//! Routes that store objects of any kind, alone or in groups.

pub mod applications;
pub mod apply;
pub mod apps;
pub mod objects;
pub mod resources;
pub mod sites;
pub mod stacks;
pub mod versions;

use super::ApiState;
use axum::Router;

pub fn routes() -> Router<ApiState> {
    Router::new()
        .merge(applications::routes())
        .merge(apply::routes())
        .merge(apps::routes())
        .merge(objects::routes())
        .merge(resources::routes())
        .merge(sites::routes())
        .merge(stacks::routes())
        .merge(versions::routes())
}

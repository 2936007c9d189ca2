//! The routes that create managed services with the manager's defaults, and move them.

use crate::http::{
    Acting, ApiState, JsonResult,
    openapi::operation::{Operation, get, post},
    query::StrictDryRun,
    scoped::Named,
};
use api::{
    Name, path,
    resource::{Db, Kind, Lb, Vip, Webserver},
    stack::generated,
    view::{ChangeSummary, ProvisionQuery, Provisioned, ProxyMoveRequest},
};
use axum::{
    Router,
    extract::{Path, Query},
    routing,
};
use schemars::JsonSchema;
use serde::Deserialize;
use service::{
    managed::provision::Provisioner,
    state::{records::defaults, resources::ResourceId},
};
use wire::server::{Body, Json};

const MOVE_LB: &str = "/v1/lbs/{name}/move";
const MOVE_WEBSERVER: &str = "/v1/webservers/{name}/move";
const ENGINE_IMAGE: &str = "/v1/dbs/{name}/image";

const fn creation(path: &'static str, id: &'static str, summary: &'static str) -> Operation {
    post(path, id, summary).query::<ProvisionQuery>().json_response::<Provisioned>()
}

const fn relocation(path: &'static str, id: &'static str, summary: &'static str) -> Operation {
    post(path, id, summary).query::<StrictDryRun>().request_body::<ProxyMoveRequest>().json_response::<ChangeSummary>()
}

/// The OpenAPI operations of these routes.
pub const OPERATIONS: &[Operation] = &[
    creation("/v1/dbs", "create_db", "Create a database instance").request_body::<Db>(),
    creation("/v1/lbs", "create_lb", "Create a load balancer").request_body::<Lb>(),
    creation("/v1/vips", "create_vip", "Create a floating IP").request_body::<Vip>(),
    creation("/v1/webservers", "create_webserver", "Create a web server").request_body::<Webserver>(),
    relocation(MOVE_LB, "move_lb", "Start to move a load balancer to other servers"),
    relocation(MOVE_WEBSERVER, "move_webserver", "Start to move a web server to other servers"),
    post(
        ENGINE_IMAGE,
        "provide_db_image",
        "Name the image of another version of an instance's engine, and build it if necessary",
    )
    .query::<EngineImageQuery>()
    .json_response::<Provisioned>(),
    get(generated::PATH, "generate_secret", "Generate a random value for a secret, without storing it")
        .query::<GenerateQuery>()
        .json_response::<String>(),
];

pub fn routes() -> Router<ApiState> {
    let mut router =
        Router::new().route(ENGINE_IMAGE, routing::post(engine_image)).route(generated::PATH, routing::get(generate));
    for kind in [Kind::Db, Kind::Lb, Kind::Vip, Kind::Webserver] {
        router =
            router.route(&path::resources(kind), routing::post(move |acting, query, body| create(kind, acting, query, body)));
    }
    for (path, kind) in [(MOVE_LB, Kind::Lb), (MOVE_WEBSERVER, Kind::Webserver)] {
        let handler = move |acting, Path(name): Path<Name>, query, body| move_to(ResourceId { kind, name }, acting, query, body);
        router = router.route(path, routing::post(handler));
    }
    router
}

async fn create(
    kind: Kind,
    Acting { subject, actor }: Acting<Provisioner>,
    Query(query): Query<ProvisionQuery>,
    Body(spec): Body<serde_json::Value>,
) -> JsonResult<Provisioned> {
    Ok(Json(subject.create(&actor, kind, &spec, query).await?))
}

async fn move_to(
    id: ResourceId,
    Acting { subject, actor }: Acting<Provisioner>,
    Query(query): Query<StrictDryRun>,
    Body(request): Body<ProxyMoveRequest>,
) -> JsonResult<ChangeSummary> {
    Ok(Json(subject.move_to(&actor, id, request.servers, query.dry_run).await?))
}

/// The query parameters for providing the image of a database engine.
#[derive(Deserialize, JsonSchema)]
struct EngineImageQuery {
    /// The major version, such as `17`.
    engine_version: String,
    /// Report what would be done, without changing anything.
    #[serde(default)]
    dry_run: bool,
}

async fn engine_image(
    Acting { subject, actor }: Acting<Provisioner>,
    Named(name): Named<Name>,
    Query(query): Query<EngineImageQuery>,
) -> JsonResult<Provisioned> {
    Ok(Json(subject.engine_image(&actor, &name, &query.engine_version, query.dry_run).await?))
}

/// The query parameters for generating a value.
#[derive(Deserialize, JsonSchema)]
struct GenerateQuery {
    /// A number of letters and digits, or of bytes as in `hex:32` and `base64:32`. Default: 24.
    form: Option<String>,
}

async fn generate(Query(query): Query<GenerateQuery>) -> JsonResult<String> {
    Ok(Json(defaults::generate(query.form.map_or(Ok(defaults::PASSWORD), |form| form.parse())?)))
}

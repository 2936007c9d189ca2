//! Tests the authorisation of every operation for every role, and the rules for users and their tokens.

use crate::http::{ApiState, auth, layers::reader::restrict, openapi::operations, router};
use admit::{Actor, access};
use api::{
    Timestamp,
    project::{HEADER, Project, ProjectId},
};
use axum::{Router, body::Body, http::Request, middleware};
use serde_json::{Value, json};
use tower::ServiceExt as _;
use wire::identity::Principal;

/// A caller with a selected project. Without a token it is root.
#[derive(Clone)]
struct Client {
    router: Router,
    token: Option<String>,
    project: &'static str,
}

impl Client {
    fn at(&self, project: &'static str) -> Self {
        Self { project, ..self.clone() }
    }

    async fn send(&self, line: &str, body: &Value) -> (u16, Value) {
        let (method, path) = line.split_once(' ').unwrap();
        let mut request = Request::builder().method(method).uri(path).header(HEADER, self.project).extension(Principal::Root);
        if let Some(token) = &self.token {
            request = request.header("authorization", format!("Bearer {token}"));
        }
        let response = self.router.clone().oneshot(request.body(Body::from(body.to_string())).unwrap()).await.unwrap();
        let status = response.status().as_u16();
        (status, serde_json::from_slice(&axum::body::to_bytes(response.into_body(), 1 << 20).await.unwrap()).unwrap_or_default())
    }

    async fn status(&self, line: &str) -> u16 {
        self.send(line, &Value::Null).await.0
    }

    async fn mint(&self, grant: Value) -> Result<Self, u16> {
        let (status, token) = self.send("POST /v1/tokens", &grant).await;
        Ok(Self { token: Some(token["token"].as_str().ok_or(status)?.to_owned()), ..self.clone() })
    }

    /// Adds a user who is named after their role in the selected project. The role `user` stands for none.
    async fn user(&self, role: &str) -> Self {
        assert_eq!(self.status(&format!("PUT /v1/users/{role}")).await, 200);
        assert!(role == "user" || self.status(&format!("PUT /v1/users/{role}/roles/{role}")).await == 200);
        self.mint(json!({"valid": 3_600_000, "api": {"role": "user", "user": role}})).await.unwrap()
    }
}

async fn two_projects() -> (ApiState, Client) {
    let api = ApiState::sample().await;
    for (number, name) in [(1, "shop"), (2, "blog")] {
        let (name, id) = (name.parse().unwrap(), ProjectId::from_random([number; 3]));
        let project = Project { name, id, created: Timestamp(0), settings: Default::default(), deleting: false };
        api.cluster.transact(&Actor::ROOT, false, |txn| txn.put(&project)).await.unwrap();
    }
    (api.clone(), Client { router: router(api), token: None, project: "default" })
}

/// Whether the table in the documentation gives a verb to a role.
fn is_documented(verb: &str, role: &str) -> bool {
    let row = |start: &str| {
        let mut lines = include_str!("../../../../../../../docs/reference/access.md").lines();
        lines.find(|line| line.starts_with(start)).unwrap().split('|').map(str::trim).collect::<Vec<_>>()
    };
    match row("| verb |").iter().position(|cell| *cell == role) {
        Some(column) => row(&format!("| `{verb}` |"))[column] != "no",
        None => ["identify", "tokens"].contains(&verb),
    }
}

#[tokio::test]
async fn every_route_has_a_row_and_every_role_gets_what_the_table_says() {
    for role in ["user", "viewer", "operator", "deployer", "owner", "auditor", "admin"] {
        let ((api, root), is_global) = (two_projects().await, ["auditor", "admin"].contains(&role));
        // No handler runs, so a permitted request gets 200 and changes nothing.
        let guard = Router::new().fallback(|| async {}).layer(middleware::from_fn_with_state(api, auth::authorise));
        let guard = guard.layer(middleware::from_fn(restrict));
        let client = Client { router: guard, ..root.at(if is_global { "default" } else { "shop" }).user(role).await };
        for operation in operations().filter(|one| !access::is_open_path(one.path) && one.path != api::path::JOIN) {
            let (method, path) = (operation.method.to_uppercase(), operation.path.replace(['{', '}'], ""));
            let line = format!("{method} {path}");
            let route = access::listed_route(&method, &path).unwrap_or_else(|| panic!("{line} has no row"));
            let by_table = |role: &str| if is_documented(route.verb.word(), role) { 200 } else { 403 };
            for project in ["shop", "blog", "default", "absent", "*"] {
                let expected = match project {
                    _ if !route.per_project => by_table(if is_global { role } else { "user" }),
                    _ if is_global && route.verb == access::Verb::Audit => 200,
                    "absent" => 404,
                    _ if is_global => by_table(role),
                    "shop" if role != "user" => by_table(role),
                    "*" => 403,
                    _ => 404,
                };
                let (status, body) = client.at(project).send(&line, &Value::Null).await;
                assert_eq!(status, expected, "{role} in {project}: {line}: {body}");
                assert!(status != 404 || body == json!(access::no_project(project)), "{line}: {body}");
            }
        }
    }
}

#[tokio::test]
async fn a_token_creates_no_wider_or_longer_one_and_ends_with_its_user() {
    let (_api, root) = two_projects().await;
    let (owner, _other) = (root.at("shop").user("owner").await.at("default"), root.user("viewer").await);
    let own = |role: &str| json!({"api": {"role": role, "user": "owner"}});
    let narrow = owner.mint(own("viewer")).await.unwrap();
    assert_eq!(narrow.at("shop").status("GET /v1/secrets").await, 403);
    for grant in [
        own("user"),
        own("operator"),
        json!({}),
        json!({"registry": "pull"}),
        json!({"api": {"role": "admin"}}),
        json!({"api": {"role": "viewer", "user": "viewer"}}),
        json!({"api": {"role": "viewer", "user": "owner", "addresses": ["a.example"]}}),
        json!({"api": {"role": "viewer", "user": "owner"}, "valid": 7_200_000}),
    ] {
        assert_eq!(narrow.mint(grant.clone()).await.err(), Some(403), "{grant}");
    }
    let (_, listed) = owner.send("GET /v1/tokens", &Value::Null).await;
    assert_eq!((listed.as_array().unwrap().len(), &listed[0]["expires"]), (2, &listed[1]["expires"]));
    assert_eq!(owner.status("DELETE /v1/tokens/0f0f").await, 404);
    assert_eq!(root.status("DELETE /v1/users/owner").await, 200);
    root.user("owner").await;
    assert_eq!(narrow.status("GET /v1/whoami").await, 401);
}

#[tokio::test]
async fn owners_grant_only_in_their_project_and_a_role_ends_with_its_job() {
    let (api, root) = two_projects().await;
    let (owner, _other) = (root.at("shop").user("owner").await, root.at("blog").user("viewer").await);
    for (line, status) in [
        ("GET /v1/users/viewer", 404),
        ("PUT /v1/users/viewer/roles/operator", 200),
        ("DELETE /v1/users/viewer/roles/viewer", 404),
        ("PUT /v1/users/group:dev/roles/viewer", 200),
        ("PUT /v1/users/owner/roles/admin", 403),
        ("PUT /v1/users/job:web/roles/viewer", 404),
    ] {
        assert_eq!(owner.status(line).await, status, "{line}");
    }
    assert_eq!(owner.send("GET /v1/users/viewer", &Value::Null).await.1["roles"], json!({"shop": "operator"}));
    assert_eq!(root.at("shop").status("PUT /v1/users/owner/roles/admin").await, 400);
    assert_eq!(root.status("PUT /v1/users/job:web/roles/viewer").await, 200);
    let job = format!("{}web", api::cluster::store_key::JOBS);
    api.cluster.transact(&Actor::ROOT, false, |txn| txn.delete(&job)).await.unwrap();
    assert_eq!(root.status("GET /v1/users/job:web").await, 404);
}

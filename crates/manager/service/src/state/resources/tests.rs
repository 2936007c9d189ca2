//! Tests of storing, showing and deleting resources on the sample cluster.

use super::{PutOptions, PutRequest, ResourceId};
use crate::Services;
use admit::Actor;
use api::{
    cluster::access::Role,
    resource::{Kind, Spec},
    user::ProjectRole,
};
use serde_json::{Value, json};

static ROOT: Actor = Actor::ROOT;

fn id(kind: Kind, name: &str) -> ResourceId {
    ResourceId { kind, name: name.parse().unwrap() }
}

fn request(id: &ResourceId, spec: Value) -> PutRequest {
    PutRequest { id: id.clone(), spec, options: PutOptions::default() }
}

#[tokio::test]
async fn a_resource_keeps_its_uid_until_it_is_deleted() {
    let (resources, config) = (Services::sample().await.resources(), id(Kind::Config, "site"));
    let uid = || resources.show(&config, Actor::ROOT.scope).unwrap().metadata.unwrap().uid;
    let made = resources.put(&ROOT, request(&config, json!({"text": "a"}))).await.unwrap();
    assert_eq!(made.summary, ["make config site"]);
    let first = uid();
    resources.put(&ROOT, request(&config, json!({"text": "b"}))).await.unwrap();
    let rolled_back = resources.rollback(&ROOT, &config, None, false).await.unwrap();
    assert_eq!(rolled_back.summary, ["restore version 1 of config site as version 3"]);
    assert_eq!((uid(), resources.versions(&config).unwrap().len()), (first, 3));
    resources.remove(&ROOT, &config, false, false).await.unwrap();
    resources.put(&ROOT, request(&config, json!({"text": "a"}))).await.unwrap();
    assert_ne!(uid(), first);
}

#[tokio::test]
async fn the_default_network_has_metadata_and_cannot_be_deleted() {
    let (resources, network) = (Services::sample().await.resources(), id(Kind::Network, api::resource::network::DEFAULT));
    assert!(resources.show(&network, Actor::ROOT.scope).unwrap().metadata.is_some());
    assert_eq!(resources.remove(&ROOT, &network, false, false).await.unwrap_err().kind, api::Kind::Usage);
}

#[tokio::test]
async fn prepared_resources_are_admitted_against_each_other() {
    let services = Services::sample().await;
    let (resources, config) = (services.resources(), id(Kind::Config, "site"));
    let options = PutOptions { generation: Some(0), ..PutOptions::default() };
    let prepared =
        resources.prepare(&ROOT, PutRequest { options, ..request(&config, json!({"text": "a"})) }, None).await.unwrap();
    let twice = services.cluster.transact(&ROOT, false, |txn| (0..2).try_for_each(|_| resources.stage(txn, &prepared))).await;
    assert_eq!(twice.unwrap_err().kind, api::Kind::Conflict);
    assert_eq!(resources.show(&config, Actor::ROOT.scope).unwrap_err().kind, api::Kind::NotFound);
}

#[tokio::test]
async fn a_deployer_supplies_an_encrypted_value_only_where_it_is_stored() {
    let (resources, edge, mut actor) = (Services::sample().await.resources(), id(Kind::Webserver, "edge"), Actor::ROOT);
    actor.role = Role::Project(ProjectRole::Deployer);
    let body = |host: &str| {
        let site = json!({"backend": "job:web:80", "users": {"sealed": "00"}});
        json!({"server": "s1", "image": {"name": "web"}, "sites": {(host): site}})
    };
    let error = resources.put(&actor, request(&edge, body("a.example"))).await.unwrap_err();
    assert!(error.message.contains("give its value"), "{error}");
    let spec = |host: &str| Spec::Webserver(api::json::from_value(body(host)).unwrap());
    let stored = crate::state::records::next_version(None, &edge.name, spec("a.example"), None).unwrap();
    let passes = |host: &str| admit::secret_values::check_supplied(&actor, &spec(host), Some(&stored)).is_ok();
    assert!(passes("a.example") && !passes("b.example"));
}

#[test]
fn header_values_need_the_right_to_read_secrets() {
    let http = json!({"request_headers": {"X-Key": "swordfish"}, "response_headers": {"X-B": "swordfish"}});
    let mut site = api::resource::Site { http: api::json::from_value(http).unwrap(), ..Default::default() };
    site.path_http.insert("/a".to_owned(), site.http.clone());
    let own = json!({"server": "s1", "image": {"name": "nginx"}, "sites": {"a.example": site}});
    let spec = Spec::Webserver(api::json::from_value(own).unwrap());
    let record = crate::state::records::next_version(None, &"front".parse().unwrap(), spec, None).unwrap();
    for (role, count) in [(ProjectRole::Viewer, 0), (ProjectRole::Deployer, 4)] {
        let mut actor = Actor::ROOT;
        actor.role = Role::Project(role);
        let shown = actor.reader().to_value(&super::view(&api::ClusterState::default(), &record)).unwrap().to_string();
        assert!(shown.contains("X-Key") && shown.matches("swordfish").count() == count, "{shown}");
    }
}

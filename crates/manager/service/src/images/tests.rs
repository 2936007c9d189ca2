//! Tests of images in projects, on the sample cluster.

use super::stage_unused_names;
use crate::Services;
use admit::{
    Actor,
    image::{find, may_pin},
};
use api::{
    Kind,
    image::{COMMIT_LABEL, ImageRecord, SNAPSHOT_LABEL, VOLUMES_LABEL},
    project::{ProjectId, ProjectScope},
    spec::ImageRef,
};
use serde_json::json;

const DIGEST: &str = "sha256:0123456789abcdef";

fn in_shop(name: &str) -> String {
    format!("0p000001--{name}")
}

fn shop_admin() -> Actor {
    let mut actor = Actor::ROOT;
    actor.scope = ProjectScope::One(ProjectId::from_random([0, 0, 1]));
    actor
}

/// Returns a cluster with the project `shop` and an image of this stored name.
async fn with_image(name: &str) -> (Services, ImageRecord) {
    let services = Services::sample().await;
    let project = json!({"name": "shop", "id": 1, "created": 1});
    services.cluster.transact(&Actor::ROOT, false, |txn| txn.put_at("project/shop", &project)).await.unwrap();
    let web = ImageRecord::clone(&services.cluster.state().images["web:latest"]);
    let image = ImageRecord { name: name.to_owned(), digest: DIGEST.to_owned(), ..web };
    let image = services.images.store_record(&Actor::ROOT, image).await.unwrap();
    (services, image)
}

#[tokio::test(start_paused = true)]
async fn no_reference_selects_the_image_of_another_project() {
    for (owner, other) in [(in_shop(""), String::new()), (String::new(), in_shop(""))] {
        let (services, _) = with_image(&format!("{owner}private:1")).await;
        let state = services.cluster.state();
        for text in ["private:1", DIGEST, "0123456789ab", &format!("x@{DIGEST}")] {
            assert_eq!(find(&state, &format!("{owner}{text}")).unwrap().digest, DIGEST);
            let error = find(&state, &format!("{other}{text}")).unwrap_err();
            assert!(error.kind == Kind::NotFound && !error.hint.unwrap().contains("private"));
        }
        let pins = |name: String| may_pin(&state, &ImageRef { name, digest: Some(DIGEST.to_owned()) });
        assert!(pins(format!("{owner}x")) && !pins(format!("{other}x")));
    }
}

#[tokio::test(start_paused = true)]
async fn a_project_uses_a_shared_image_and_cannot_remove_it() {
    let (services, image) = with_image("base:1").await;
    let (images, shop, name) = (&services.images, shop_admin(), in_shop("base:1"));
    images.share(&Actor::ROOT, "base:1", true, false).await.unwrap();
    images.store_record(&Actor::ROOT, image).await.unwrap();
    assert!(images.show(&name).unwrap().object.shared);
    assert_eq!(images.delete_named(&shop, &name, false).await.unwrap_err().kind, Kind::NotAllowed);
    images.tag(&shop, &name, &in_shop("copy"), false).await.unwrap();
    assert_eq!(images.list(shop.scope).iter().map(|image| image.object.shared).collect::<Vec<_>>(), [true, false]);
    images.share(&Actor::ROOT, "base:1", false, false).await.unwrap();
    let (pruned, _) = services.cluster.transact_with(&shop, false, |txn| stage_unused_names(txn, true)).await.unwrap();
    assert!(pruned == 1 && images.list(shop.scope).is_empty() && images.show("base:1").is_ok());
}

#[tokio::test(start_paused = true)]
async fn labels_do_not_reach_the_containers_and_volumes_of_another_project() {
    let (_services, mut image) = with_image(&in_shop("snapshot/c1:a")).await;
    let labels = [(COMMIT_LABEL, "c1"), (SNAPSHOT_LABEL, "a"), (VOLUMES_LABEL, "data")];
    image.config.labels = labels.map(|(key, value)| (key.to_owned(), value.to_owned())).into();
    assert!(image.source_container().is_none() && admit::snapshot::volumes(&image).is_none());
    image.config.labels.values_mut().for_each(|value| *value = in_shop(value));
    assert!(image.source_container().is_some() && admit::snapshot::volumes(&image).is_some());
}

#[tokio::test(start_paused = true)]
async fn a_server_without_projects_builds_and_pulls_only_for_the_default_project() {
    let (services, _) = with_image("base:1").await;
    let (mut state, name) = (services.cluster.state(), services.cluster.server());
    state.liveness.insert(name.clone(), api::cluster::server::Liveness::Alive);
    services.images.server_for(&state, &in_shop("web"), None).unwrap();
    std::sync::Arc::make_mut(state.servers.get_mut(name).unwrap()).facts.features.clear();
    services.images.server_for(&state, "web", None).unwrap();
    assert_eq!(services.images.server_for(&state, &in_shop("web"), None).unwrap_err().kind, Kind::Conflict);
}

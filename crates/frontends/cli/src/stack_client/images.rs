//! The logins for the registries of a stack's images.

use crate::client::registry_credentials;
use api::{
    collections::CollectMap as _,
    image::registry::external::registry_of_image,
    stack::{StackObject, StackRequest},
    view::PullPolicy,
};
use serde_json::Value;
use std::collections::BTreeMap;

/// Returns the JSON strings that name an object's images.
fn image_names(object: &mut StackObject) -> Vec<&mut String> {
    let mut images: Vec<&mut Value> = Vec::new();
    for (key, value) in object.spec.as_object_mut().into_iter().flatten() {
        match key.as_str() {
            "image" => images.push(value),
            "vip" => images.extend(value.get_mut("image")),
            "template" => {
                let containers = value.get_mut("containers").and_then(Value::as_array_mut).into_iter().flatten();
                images.extend(containers.filter_map(|container| container.get_mut("image")));
            }
            _ => {}
        }
    }
    images
        .into_iter()
        .filter_map(|image| if let Value::String(name) = image.get_mut("name")? { Some(name) } else { None })
        .collect()
}

/// Returns the images of the containers in a part of a Kubernetes object's spec.
fn manifest_images(part: &Value) -> Vec<String> {
    match part {
        Value::Array(items) => items.iter().filter_map(|item| item["image"].as_str()).map(str::to_owned).collect(),
        Value::Object(fields) => fields.values().flat_map(manifest_images).collect(),
        _ => Vec::new(),
    }
}

/// Adds the saved login of each registry that the request may pull from.
pub fn add_logins(request: &mut StackRequest) {
    if request.pull == PullPolicy::Never {
        return;
    }
    let mut in_manifests: Vec<_> =
        request.objects.iter().flat_map(|one| manifest_images(&one.spec["document"]["spec"])).collect();
    let names = request.objects.iter_mut().flat_map(image_names).chain(&mut in_manifests);
    let examples: BTreeMap<String, String> = names.map(|name| (registry_of_image(name).to_owned(), name.clone())).collect_map();
    let logins =
        examples.into_iter().filter_map(|(registry, image)| Some((registry, registry_credentials::login_for_image(&image)?)));
    request.logins.extend(logins);
}

//! Properties of image names as users type them, and of the paths that registry clients request.

use api::image::registry::{
    is_repository, is_tag,
    route::{Reference, RegistryRoute},
};

/// The maximum length of an image name as typed. It may become longer when the default registry is prepended.
const MAX_NAME_LENGTH: usize = 255;

/// Checks the input both as an image name and as a registry request path.
pub fn check(bytes: &[u8]) {
    let Some(text) = crate::as_text(bytes) else { return };
    check_name(text);
    check_path(text);
    check_path(&format!("/v2/{text}"));
}

fn check_name(text: &str) {
    match api::image::normalise(text) {
        Ok(name) => {
            assert_eq!(api::image::normalise(&name).as_ref(), Ok(&name), "normalising is not idempotent");
            assert!(name.starts_with(text), "{text:?} became {name:?}");
            assert!(!name.contains("..") || text.contains(".."), "{name:?}");
            assert!(!name.split('/').any(|part| matches!(part, "" | "." | "..")), "{name:?} has an empty, . or .. component");
        }
        Err(error) => crate::check_message(&error.message),
    }
    match image::reference(text) {
        Ok(reference) => {
            assert!(is_repository(reference.repository()), "{:?} is no repository", reference.repository());
            let whole = reference.to_string();
            if whole.len() > MAX_NAME_LENGTH {
                return;
            }
            assert_eq!(
                image::reference(&whole).map(|again| again.to_string()).ok(),
                Some(whole),
                "printing and reparsing changes the reference"
            );
        }
        Err(error) => crate::check_message(&error),
    }
}

fn check_path(path: &str) {
    let asked = match RegistryRoute::parse(path) {
        Ok(asked) => asked,
        Err(refusal) => return crate::check_message(&refusal),
    };
    let again = match &asked {
        RegistryRoute::Base => "/v2/".to_owned(),
        RegistryRoute::Catalog => "/v2/_catalog".to_owned(),
        RegistryRoute::Tags { name } => repository(name, "tags/list"),
        RegistryRoute::Manifest { name, reference: Reference::Tag(tag) } => {
            assert!(is_tag(tag), "{tag:?} is no tag");
            repository(name, &format!("manifests/{tag}"))
        }
        RegistryRoute::Manifest { name, reference: Reference::Digest(digest) } => {
            repository(name, &format!("manifests/{digest}"))
        }
        RegistryRoute::Blob { name, digest } => repository(name, &format!("blobs/{digest}")),
        RegistryRoute::Uploads { name } => repository(name, "blobs/uploads/"),
        RegistryRoute::Upload { name, upload } => repository(name, &format!("blobs/uploads/{upload}")),
        RegistryRoute::Referrers { name, digest } => repository(name, &format!("referrers/{digest}")),
    };
    assert_eq!(RegistryRoute::parse(&again), Ok(asked), "{path:?} and {again:?} ask for different things");
}

fn repository(name: &str, rest: &str) -> String {
    assert!(is_repository(name), "{name:?} is no repository");
    format!("/v2/{name}/{rest}")
}

//! Pulls the images of a manifest, with the credentials that its pods name.

use super::{
    Manifests,
    objects::Objects,
    stored::{ManifestId, secret_data},
};
use admit::Actor;
use api::{
    ClusterState, Error, Result,
    cluster::event::EventReason,
    image::registry::external::{canonical_name, registry_of_image},
    project::{ProjectId, local_name},
    view::{Login, PullRequest},
};
use base64::{Engine as _, engine::general_purpose::STANDARD};
use kubeobject::{Kind, defaults};
use serde_json::{Value, json};
use wire::encryption::Keys;

impl Manifests {
    /// Pulls an image, unless it has been imported or built meanwhile. If a tag cannot be pulled again, its earlier image is used.
    pub(super) async fn pull(&self, actor: &Actor, objects: &Objects, image: &str) -> Result<()> {
        let state = self.cluster.state();
        let present = state.image_named(image);
        let (insecure, confined) = match present.map(|record| record.upstream()) {
            Some(None) => return Ok(()),
            Some(Some(earlier)) => (earlier.insecure, earlier.confined),
            None => (false, false),
        };
        let secrets = PullSecrets { state: &state, keys: self.cluster.keys(), unstored: Vec::new() };
        let login = secrets.login(objects.id.project(), &objects.pod, image);
        let request = PullRequest { insecure, login, ..PullRequest::new(image) };
        let Err(error) = self.images.pull_again(actor, request, confined).await else { return Ok(()) };
        let message = format!("cannot pull {}: {error}", local_name(image));
        if present.is_none() {
            return Err(Error::new(error.kind, message));
        }
        self.cluster.record(actor, objects.id.object(), EventReason::Failed, format!("{message}; the earlier image is used"));
        Ok(())
    }
}

/// The Secrets and ServiceAccounts from which pods take their registry credentials.
pub(super) struct PullSecrets<'a> {
    pub state: &'a ClusterState,
    pub keys: &'a Keys,
    /// The documents that a stack is about to store. They take precedence over the stored ones.
    pub unstored: Vec<(&'a ManifestId, &'a Value)>,
}

impl PullSecrets<'_> {
    /// Returns the first credentials for an image among the `imagePullSecrets` of a pod, or else of its ServiceAccount.
    pub fn login(&self, project: ProjectId, pod: &Value, image: &str) -> Option<Login> {
        let own = |kind: Kind, name: &str| Some(self.unstored.iter().find(|(id, _)| id.kind == kind && id.name == name)?.1);
        let stored = |kind: Kind, name: &str| ManifestId::new(project, kind, name).ok()?.manifest(self.state);
        let name = pod["serviceAccountName"].as_str().unwrap_or("default");
        let account = own(Kind::ServiceAccount, name).or_else(|| Some(&*stored(Kind::ServiceAccount, name)?.document));
        let secrets = pod["imagePullSecrets"].as_array().or_else(|| account?["imagePullSecrets"].as_array())?;
        secrets.iter().filter_map(|secret| secret["name"].as_str()).find_map(|name| {
            let mut secret = own(Kind::Secret, name).cloned().unwrap_or_else(|| json!({}));
            defaults::apply(Kind::Secret, &mut secret, None);
            let data = secret.get("data").cloned().or_else(|| secret_data(stored(Kind::Secret, name)?, self.keys))?;
            login_in(&data, local_name(image))
        })
    }
}

fn decode(text: &Value) -> Option<String> {
    String::from_utf8(STANDARD.decode(text.as_str()?).ok()?).ok()
}

/// Returns the most specific credentials for an image in the data of a Secret, which may have either of Docker's formats.
fn login_in(data: &Value, image: &str) -> Option<Login> {
    let file: Value = api::json::from_str(&decode(&data[".dockerconfigjson"]).or_else(|| decode(&data[".dockercfg"]))?).ok()?;
    let entries = file.get("auths").unwrap_or(&file).as_object()?;
    let (_, entry) = entries.iter().filter(|(key, _)| covers(key, image)).max_by_key(|(key, _)| key.len())?;
    let joined = decode(&entry["auth"]).unwrap_or_default();
    let (user, password) = joined.split_once(':').or_else(|| entry["username"].as_str().zip(entry["password"].as_str()))?;
    Some(Login { user: user.to_owned(), password: password.to_owned() })
}

/// Whether a key of Docker's configuration names an image's registry, or a path in it that contains the image.
fn covers(key: &str, image: &str) -> bool {
    match canonical_name(key) {
        Ok(host) => canonical_name(registry_of_image(image)).is_ok_and(|own| own == host),
        Err(_) => {
            let path = key.split_once("://").map_or(key, |(_, path)| path).trim_end_matches('/');
            image.strip_prefix(path).is_some_and(|rest| rest.starts_with(['/', ':', '@']))
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn credentials_apply_only_to_their_registry_and_path() {
        let file = json!({"auths": {
            "https://one.example/v1/": {"auth": STANDARD.encode("ann:a:b")},
            "two.example/team": {"username": "bob", "password": "c"},
        }});
        let data = json!({".dockerconfigjson": STANDARD.encode(file.to_string())});
        let password = |image: &str| login_in(&data, image).map(|login| login.password);
        assert_eq!(password("one.example/web:1").as_deref(), Some("a:b"));
        assert_eq!(password("two.example/team/web:1").as_deref(), Some("c"));
        for other in ["web:1", "one.example:5000/web:1", "two.example/teams/web:1"] {
            assert_eq!(password(other), None, "{other}");
        }
    }
}

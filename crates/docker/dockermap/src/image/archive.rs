//! The lists of images in the archive of `docker save`. As since Docker 25, it is both an OCI layout and a Docker archive.

use super::reference::{qualified, split_tag};
use serde_json::{Value, json};

/// Returns the path of a blob in an OCI layout.
pub fn blob_path(digest: &str) -> String {
    format!("blobs/{}", digest.replace(':', "/"))
}

/// The images that an archive holds.
#[derive(Default)]
pub struct Contents {
    descriptors: Vec<Value>,
    entries: Vec<Value>,
}

impl Contents {
    /// Adds an image, given the `index.json` of its own layout and its manifest.
    pub fn add(&mut self, index: &Value, manifest: &Value, tags: &[String]) {
        let top = &index["manifests"][0];
        let describe = |annotations: Value| json!({"mediaType": top["mediaType"], "digest": top["digest"], "size": top["size"], "annotations": annotations});
        let names = |tag: &String| json!({"io.containerd.image.name": qualified(tag), "org.opencontainers.image.ref.name": split_tag(tag).1});
        self.descriptors.extend(tags.iter().map(names).chain(tags.is_empty().then(|| json!({}))).map(describe));
        let path = |descriptor: &Value| blob_path(descriptor["digest"].as_str().unwrap_or_default());
        let layers = Vec::from_iter(manifest["layers"].as_array().into_iter().flatten().map(path));
        self.entries.push(json!({"Config": path(&manifest["config"]), "RepoTags": tags, "Layers": layers}));
    }

    /// Returns the names and contents of the files that list the images.
    pub fn into_files(self) -> [(&'static str, Value); 2] {
        let index =
            json!({"schemaVersion": 2, "mediaType": "application/vnd.oci.image.index.v1+json", "manifests": self.descriptors});
        [("index.json", index), ("manifest.json", self.entries.into())]
    }
}

//! Reads an image's build history from its configuration.

use crate::{
    error::Result,
    format::{
        digest::Digest,
        manifest::{self, Document, MAX_CONFIG, MAX_MANIFEST, nullable},
    },
    store::ContentStore,
};
use model::{
    Bytes, Timestamp,
    image::{HistoryEntry, HistoryLine},
};
use serde::Deserialize;

#[derive(Deserialize)]
struct ConfigHistory {
    #[serde(default, deserialize_with = "nullable")]
    history: Vec<Line>,
    #[serde(default)]
    rootfs: RootFs,
}

#[derive(Default, Deserialize)]
struct RootFs {
    #[serde(default, deserialize_with = "nullable")]
    diff_ids: Vec<String>,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct Line {
    #[serde(deserialize_with = "nullable")]
    created: String,
    #[serde(deserialize_with = "nullable")]
    created_by: String,
    #[serde(deserialize_with = "nullable")]
    comment: String,
    empty_layer: bool,
}

/// Returns the build steps of a stored image, newest first.
pub fn history(store: &ContentStore, digest: &Digest) -> Result<Vec<HistoryEntry>> {
    let what = "the image";
    let manifest = Document::parse(&store.read(digest, MAX_MANIFEST)?, what)?.manifest(what)?;
    let config: ConfigHistory = manifest::parse(&store.read(&manifest.config.digest, MAX_CONFIG)?, "its configuration")?;
    let mut diff_ids = config.rootfs.diff_ids.into_iter();
    Ok(steps(config.history, manifest.layers.iter().map(|layer| (layer.size, diff_ids.next()))))
}

/// Pairs each history line with the size and digest of its layer, newest first. A layer without a history line gets an empty entry.
fn steps(lines: Vec<Line>, mut layers: impl Iterator<Item = (u64, Option<String>)>) -> Vec<HistoryEntry> {
    let entry = |line: Line, (size, layer)| HistoryEntry {
        line: HistoryLine { created: Timestamp::parse(&line.created), created_by: line.created_by, comment: line.comment },
        size: Bytes(size),
        layer,
    };
    let mut steps: Vec<HistoryEntry> = Vec::new();
    for line in lines {
        let layer = if line.empty_layer { (0, None) } else { layers.next().unwrap_or_default() };
        steps.push(entry(line, layer));
    }
    steps.extend(layers.map(|layer| entry(Line::default(), layer)));
    steps.reverse();
    steps
}

#[cfg(test)]
mod tests {
    use super::*;

    fn layers(sizes: &[u64]) -> impl Iterator<Item = (u64, Option<String>)> {
        sizes.iter().map(|size| (*size, Some(format!("sha256:{size}"))))
    }

    #[test]
    fn layers_belong_to_the_steps_that_made_them() {
        let lines = r#"{"history": [{"created_by": "ADD", "created": "2026-01-02T03:04:05Z"}, {"created_by": "ENV", "empty_layer": true},
            {"created_by": "RUN", "comment": null}]}"#;
        let told = |text: &str| model::json::from_str::<ConfigHistory>(text).unwrap().history;
        let seen =
            |steps: Vec<HistoryEntry>| -> Vec<_> { steps.into_iter().map(|one| (one.line.created_by, one.size.0)).collect() };
        let named = |names: &[(&str, u64)]| -> Vec<_> { names.iter().map(|(name, size)| ((*name).to_owned(), *size)).collect() };
        assert_eq!(seen(steps(told(lines), layers(&[5, 7]))), named(&[("RUN", 7), ("ENV", 0), ("ADD", 5)]));
        assert_eq!(seen(steps(told(lines), layers(&[5, 7, 9]))), named(&[("", 9), ("RUN", 7), ("ENV", 0), ("ADD", 5)]));
        assert_eq!(seen(steps(told(r#"{"history": null}"#), layers(&[5]))), named(&[("", 5)]));
        let first = steps(told(lines), layers(&[5, 7])).pop().unwrap();
        assert_eq!(first.layer.as_deref(), Some("sha256:5"));
        assert_eq!(first.line.created.unwrap().to_string(), "2026-01-02T03:04:05.000Z");
    }
}

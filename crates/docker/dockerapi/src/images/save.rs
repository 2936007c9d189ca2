//! Merges the OCI layouts that Roost exports into one archive. Blobs pass through unchanged, so that a loaded image keeps its id.

use super::{all, check_platform, image_path, progress::wait_for_start};
use crate::{
    call::Call,
    reply::{self, Output, Reply, TAR},
};
use api::{
    Error, Result,
    image::build::{BLOCK, padding},
};
use dockermap::image::archive::{Contents, blob_path};
use serde_json::Value;
use std::collections::{BTreeMap, BTreeSet};
use tar::Header;
use tokio::io::AsyncReadExt as _;
use wire::client::Download;

/// The size of the pieces in which a blob is sent.
const CHUNK_BYTES: u64 = 256 << 10;
/// The largest manifest or index that is held in memory. Registries accept none that is larger.
const DOCUMENT_MAX_BYTES: u64 = 4 << 20;

pub async fn save(call: Call) -> Reply {
    let (images, mut wanted) = (all(call.client()).await?, BTreeMap::<String, BTreeSet<String>>::new());
    for text in call.texts("names").chain([call.target.as_str()]).filter(|text| !text.is_empty()) {
        let mut found = Vec::from_iter(images.tags_of(text).into_iter().map(|name| (&name.record, Some(name))));
        if found.is_empty() {
            found.push(images.find(text).map(|(image, name)| (&image.record, name))?);
        }
        for (record, name) in found {
            check_platform(&call, record)?;
            wanted
                .entry(record.digest.clone())
                .or_default()
                .extend(name.filter(|name| name.is_tag()).map(|name| name.shown.clone()));
        }
    }
    if wanted.is_empty() {
        return Err(Error::usage("the parameter names must name an image"));
    }
    let response = reply::streamed(TAR, |output| async move {
        let (mut archive, mut contents) = (Archive { output, written: BTreeSet::new() }, Contents::default());
        for (digest, tags) in wanted {
            let layout = call.client().download(&format!("{}/export?format=oci", image_path(&digest))).await?;
            let [index, manifest] = archive.copy(layout, &digest).await?;
            contents.add(&index, &manifest, &Vec::from_iter(tags));
        }
        archive.output.send(last_files(contents).map_err(broken)?).await
    });
    wait_for_start(response?).await
}

fn broken(error: impl std::fmt::Display) -> Error {
    Error::failed(format!("the image cannot be exported: {error}"))
}

struct Archive {
    output: Output,
    written: BTreeSet<String>,
}

impl Archive {
    /// Sends the files of a layout that have not been sent yet, except for its index. Returns the index and the image's manifest.
    async fn copy(&mut self, mut layout: Download, digest: &str) -> Result<[Value; 2]> {
        let (paths, mut documents) = (["index.json".to_owned(), blob_path(digest)], [Value::Null, Value::Null]);
        loop {
            let block = read(&mut layout, BLOCK as u64).await?;
            let header = Header::from_byte_slice(&block);
            let path = String::from_utf8_lossy(&header.path_bytes()).into_owned();
            if path.is_empty() {
                return if documents.contains(&Value::Null) { Err(broken("its manifest is missing")) } else { Ok(documents) };
            }
            let size = header.entry_size().map_err(broken)?;
            let document = paths.iter().position(|wanted| *wanted == path && size <= DOCUMENT_MAX_BYTES);
            let is_sent = path != paths[0] && self.written.insert(path);
            if is_sent {
                self.output.send(block).await?;
            }
            let mut left = size.saturating_add(padding(size));
            while left > 0 {
                let chunk = read(&mut layout, if document.is_some() { left } else { left.min(CHUNK_BYTES) }).await?;
                left -= chunk.len() as u64;
                if let Some(index) = document {
                    documents[index] = serde_json::from_slice(&chunk[..size as usize]).map_err(broken)?;
                }
                if is_sent {
                    self.output.send(chunk).await?;
                }
            }
        }
    }
}

async fn read(layout: &mut Download, length: u64) -> Result<Vec<u8>> {
    let mut bytes = vec![0; length as usize];
    layout.read_exact(&mut bytes).await.map_err(broken)?;
    Ok(bytes)
}

/// Returns the end of the archive: the lists of its images, and the end marker.
fn last_files(contents: Contents) -> std::io::Result<Vec<u8>> {
    let mut archive = tar::Builder::new(Vec::new());
    for (name, document) in contents.into_files() {
        let (text, mut header) = (document.to_string(), Header::new_gnu());
        header.set_mode(0o644);
        header.set_size(text.len() as u64);
        archive.append_data(&mut header, name, text.as_bytes())?;
    }
    archive.into_inner()
}

//! Exports an image as a tar archive: either an OCI image layout with the blobs as stored, or a Docker archive with uncompressed
//! layers.

use crate::{
    error::{Error, Result, io_error},
    format::{
        compression::{Compression, Decoder, read_full},
        digest::Digest,
        manifest::{self, Configuration, Descriptor, Document, INDEX_TYPE, MANIFEST_TYPE, MAX_CONFIG, MAX_MANIFEST, Manifest},
    },
    store::{ContentStore, Work},
};
use model::view::ArchiveFormat;
use std::{
    collections::BTreeSet,
    fs::File,
    io::{self, BufRead as _, BufReader, Read, Write},
};
use tar::{Builder, EntryType, Header};

/// Annotation that names an image in a layout (OCI image specification, annotations).
pub const REF_NAME: &str = "org.opencontainers.image.ref.name";
/// The maximum nesting depth of indexes and manifests that is followed.
const MAX_NESTING: usize = 4;
const BUFFER_BYTES: usize = 256 << 10;

/// An image to export, with its name in the archive.
pub struct NamedImage<'a> {
    /// The digest of the image's manifest or index.
    pub digest: &'a Digest,
    /// The image name, usually with a tag.
    pub name: &'a str,
}

/// Writes the image to `to` as an archive in the given format.
pub fn export(store: &ContentStore, image: &NamedImage<'_>, format: ArchiveFormat, to: &mut dyn Write) -> Result<()> {
    let work = store.start_work(&|_| {})?;
    let mut tar = Builder::new(to);
    match format {
        ArchiveFormat::Oci => write_oci_layout(&work, image, &mut tar)?,
        ArchiveFormat::DockerArchive => write_docker_archive(&work, image, &mut tar)?,
    }
    tar.into_inner().and_then(Write::flush).map_err(write_error)
}

fn write_error(error: io::Error) -> Error {
    Error::Remote(format!("the archive cannot be written: {error}"))
}

/// Returns the digests of a manifest and of everything that it references, transitively. `None` if any blob is missing from the
/// store.
fn referenced_blobs(work: &Work<'_>, digest: &Digest) -> Result<Option<Vec<Digest>>> {
    let mut all = BTreeSet::from([digest.clone()]);
    let mut level = vec![digest.clone()];
    for _ in 0..MAX_NESTING {
        let mut next = Vec::new();
        for digest in level {
            if work.pin_blob(&digest).is_none() {
                return Ok(None);
            }
            let document = Document::parse(&work.store.read(&digest, MAX_MANIFEST)?, "the manifest")?;
            let inner: BTreeSet<&Digest> = document.manifests.iter().map(|inner| &inner.digest).collect();
            for descriptor in document.descriptors() {
                if work.pin_blob(&descriptor.digest).is_none() {
                    return Ok(None);
                }
                all.insert(descriptor.digest.clone());
            }
            next.extend(inner.into_iter().cloned());
        }
        level = next;
    }
    Ok(Some(all.into_iter().collect()))
}

/// Returns the digest of the manifest to export, and those of all its blobs. If `digest` is an index whose images are not all in
/// the store, the image for this server's platform is chosen instead.
pub fn resolve_exportable(work: &Work<'_>, digest: &Digest) -> Result<(Digest, Vec<Digest>)> {
    work.pin_blob(digest).ok_or_else(|| incomplete_error(digest))?;
    if let Some(all) = referenced_blobs(work, digest)? {
        return Ok((digest.clone(), all));
    }
    let document = Document::parse(&work.store.read(digest, MAX_MANIFEST)?, "the index")?;
    let chosen = manifest::choose(&document.manifests, "the image").map_err(|_| incomplete_error(digest))?.digest.clone();
    let all = referenced_blobs(work, &chosen)?.ok_or_else(|| incomplete_error(&chosen))?;
    Ok((chosen, all))
}

fn incomplete_error(digest: &Digest) -> Error {
    Error::request(format!("{digest} is not complete in this server's image store"))
}

fn write_oci_layout(work: &Work<'_>, image: &NamedImage<'_>, tar: &mut Builder<&mut dyn Write>) -> Result<()> {
    let (digest, blobs) = resolve_exportable(work, image.digest)?;
    let bytes = work.store.read(&digest, MAX_MANIFEST)?;
    let mut top = Descriptor::new(&media_type(&bytes)?, digest, bytes.len() as u64);
    top.annotations.insert(REF_NAME.to_owned(), image.name.to_owned());
    let index = Document { manifests: vec![top], ..Document::new(INDEX_TYPE) };
    append_bytes(tar, "oci-layout", br#"{"imageLayoutVersion":"1.0.0"}"#)?;
    append_bytes(tar, "index.json", &manifest::write(&index)?)?;
    for blob in blobs {
        let path = work.pin_blob(&blob).ok_or_else(|| incomplete_error(&blob))?;
        let file = File::open(&path).map_err(io_error("open", &path))?;
        let size = file.metadata().map_err(io_error("read", &path))?.len();
        append_stream(tar, &format!("blobs/sha256/{}", blob.hex()), size, file)?;
    }
    Ok(())
}

/// Returns the media type that a manifest declares. If it declares none, the type is inferred from its fields.
pub fn media_type(bytes: &[u8]) -> Result<String> {
    let document = Document::parse(bytes, "the manifest")?;
    let guess = if document.config.is_some() { MANIFEST_TYPE } else { INDEX_TYPE };
    Ok(document.media_type.unwrap_or_else(|| guess.to_owned()))
}

fn write_docker_archive(
    work: &Work<'_>,
    NamedImage { digest, name }: &NamedImage<'_>,
    tar: &mut Builder<&mut dyn Write>,
) -> Result<()> {
    let here = |digest: &Digest| work.pin_blob(digest).ok_or_else(|| incomplete_error(digest));
    here(digest)?;
    let mut document = Document::parse(&work.store.read(digest, MAX_MANIFEST)?, "the manifest")?;
    if !document.manifests.is_empty() {
        let chosen = manifest::choose(&document.manifests, "the image")?.digest.clone();
        here(&chosen)?;
        document = Document::parse(&work.store.read(&chosen, MAX_MANIFEST)?, "the manifest")?;
    }
    let Manifest { config, layers } = document.manifest("the image")?;
    here(&config.digest)?;
    let bytes = work.store.read(&config.digest, MAX_CONFIG)?;
    let diff_ids = Configuration::parse(&bytes, layers.len())?.rootfs.diff_ids;
    let names: Vec<String> = diff_ids.iter().map(|diff_id| format!("{}.tar", diff_id.hex())).collect();
    let configuration = format!("{}.json", config.digest.hex());
    // Omit names with a digest, because Docker rejects an archive that has one in `RepoTags`.
    let tags: Vec<&str> = Some(*name).filter(|name| !name.contains('@')).into_iter().collect();
    let list = serde_json::json!([{"Config": configuration, "RepoTags": tags, "Layers": names}]);
    append_bytes(tar, "manifest.json", &manifest::write(&list)?)?;
    append_bytes(tar, &configuration, &bytes)?;
    let mut done = BTreeSet::new();
    for (layer, name) in layers.iter().zip(&names) {
        if done.insert(name) {
            here(&layer.digest)?;
            // Decompress twice: the tar header needs the size before the content, and the disk may be too full for a temporary
            // copy.
            let size = io::copy(&mut open_decompressed(work, &layer.digest)?, &mut io::sink()).map_err(write_error)?;
            append_stream(tar, name, size, open_decompressed(work, &layer.digest)?)?;
        }
    }
    Ok(())
}

fn open_decompressed(work: &Work<'_>, blob: &Digest) -> Result<impl Read + use<>> {
    let path = work.pin_blob(blob).ok_or_else(|| incomplete_error(blob))?;
    let mut reader = BufReader::with_capacity(BUFFER_BYTES, File::open(&path).map_err(io_error("open", &path))?);
    let compression = Compression::sniff(reader.fill_buf().map_err(io_error("read", &path))?)?;
    Decoder::new(reader, compression).map_err(io_error("read", &path))
}

fn header(size: u64) -> Header {
    let mut header = Header::new_gnu();
    header.set_entry_type(EntryType::Regular);
    header.set_mode(0o644);
    header.set_uid(0);
    header.set_gid(0);
    header.set_mtime(0);
    header.set_size(size);
    header
}

fn append_bytes(tar: &mut Builder<&mut dyn Write>, name: &str, bytes: &[u8]) -> Result<()> {
    tar.append_data(&mut header(bytes.len() as u64), name, bytes).map_err(write_error)
}

fn append_stream(tar: &mut Builder<&mut dyn Write>, name: &str, size: u64, from: impl Read) -> Result<()> {
    tar.append_data(&mut header(size), name, FullReader(from.take(size))).map_err(write_error)
}

/// A reader that fills the whole buffer on each call, even if the inner reader returns small chunks.
struct FullReader<R>(R);

impl<R: Read> Read for FullReader<R> {
    fn read(&mut self, into: &mut [u8]) -> io::Result<usize> {
        read_full(&mut self.0, into)
    }
}

//! Streams local files into a new volume or image.

use crate::command::{compose::file_image, image};
use api::{Error, Name, Result, image::ImageProgress, path};
use base::supervise::Scope;
use compose::translate::{FileImage, Place};
use http::Method;
use std::{
    fs::File,
    io::{self, BufWriter, Write},
    os::{fd::AsFd as _, unix::fs::MetadataExt as _},
    path::{Path, PathBuf},
};
use tarball::pack::{Inclusion, Options, Packer};
use tokio::{
    io::{AsyncRead, AsyncReadExt as _, AsyncWriteExt as _, DuplexStream},
    runtime::Handle,
};
use tokio_util::io::StreamReader;
use wire::client::Client;

/// The number of bytes that are buffered between the thread that packs and the connection.
const BUFFER_BYTES: usize = 256 << 10;

type Pack = Box<dyn FnOnce(&mut dyn Write) -> io::Result<()> + Send>;

/// Writes to a stream from a blocking thread.
struct BlockingWriter(DuplexStream, Handle);

impl Write for BlockingWriter {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        base::supervise::block_on(&self.1, self.0.write(bytes))
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// Returns a reader of an archive, and the work that writes it. If that fails, so does the reader, so that the cluster never
/// takes a part for the whole.
fn archive(pack: Pack, shown: String) -> (Box<dyn AsyncRead + Send + Unpin>, impl Future<Output = Result<()>>) {
    let ((reader, writer), (succeeded, outcome)) =
        (tokio::io::duplex(BUFFER_BYTES), tokio::sync::oneshot::channel::<bytes::Bytes>());
    let end = futures_util::stream::once(async { outcome.await.map_err(io::Error::other) });
    let mut out = BufWriter::with_capacity(BUFFER_BYTES, BlockingWriter(writer, Handle::current()));
    let packing = async move {
        match Scope::blocking(move || pack(&mut out).and_then(|()| out.flush())).await.map_err(Error::failed)? {
            Ok(()) => drop(succeeded.send(bytes::Bytes::new())),
            // The server has replied before the end, and its reply explains why.
            Err(error) if error.kind() == io::ErrorKind::BrokenPipe => {}
            Err(error) => return Err(Error::failed(format!("cannot read {shown}: {error}"))),
        }
        Ok(())
    };
    (Box::new(reader.chain(StreamReader::new(Box::pin(end)))), packing)
}

/// Creates the volume of a place from its local directory, with owners, modes and links, but without the places inside it.
pub(super) async fn copy(client: &Client, place: &Place, server: &Name, all: &[Place]) -> Result<()> {
    let unreadable = |error: io::Error| Error::failed(format!("cannot read {}: {error}", place.shown()));
    let directory = match File::open(&place.local) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => None,
        opened => Some(opened.map_err(unreadable)?),
    };
    let found = directory.as_ref().map(File::metadata).transpose().map_err(unreadable)?;
    // The user cannot change the owner of a directory that exists only in the cluster, so any user may write to it.
    let (uid, gid, mode) = found.map_or((0, 0, 0o777), |own| (own.uid(), own.gid(), own.mode() & 0o7777));
    let inner: Vec<PathBuf> =
        all.iter().filter_map(|other| Path::new(&other.local).strip_prefix(&place.local).ok()).map(Path::to_owned).collect();
    let pack = move |to: &mut dyn Write| {
        let filter = |path: &Path| if inner.iter().any(|one| one == path) { Inclusion::Skip } else { Inclusion::Include };
        let mut out = Packer::new(to, Options { filter: Some(&filter), ..Options::default() });
        directory.iter().try_for_each(|directory| out.add_contents(directory.as_fd(), Path::new("")))?;
        out.finish()
    };
    let url =
        format!("{}/{}/archive?server={server}&uid={uid}&gid={gid}&mode={mode}", path::VOLUMES, path::segment(&place.source));
    let (content, packing) = archive(Box::new(pack), place.shown());
    let (packed, sent) = tokio::join!(packing, client.put_stream(&url, content));
    packed.and(sent)
}

/// Imports read-only files as the image with this name.
pub(super) async fn import(client: &Client, name: &str, files: FileImage) -> Result<()> {
    let (url, shown) = (format!("{}:import?name={}", path::IMAGES, path::segment(name)), files.at.quote(&files.path));
    let (content, packing) = archive(Box::new(move |to: &mut dyn Write| file_image::pack(&files, to)), shown);
    let sending = async { image::follow(client.upload::<ImageProgress>(Method::POST, &url, content).await?, name).await };
    let (packed, sent) = tokio::join!(packing, sending);
    packed.and(sent)
}

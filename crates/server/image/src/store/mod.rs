//! The content store: an in-memory index of the complete images, loaded from their marker files, and of the content that must not
//! be pruned.

pub mod driver_api;
pub mod layout;
pub mod marker;
mod operation;
pub mod prune;
pub mod registry_api;
pub mod uploads;
pub mod verbatim;

pub(crate) use operation::{ClaimGuard, ImageClaim, Layer, Part, Work, layer_descriptor};

use crate::{
    apt,
    error::{Error, Result, io_error},
    format::digest::Digest,
    store::{
        layout::{Layout, Staging},
        marker::{HeldMarker, Marker},
    },
};
use base::sync::IgnorePoison as _;
use driver::image::Progress;
use model::{Bytes, collections::CollectMap as _, image::LocalImage};
use nix::fcntl::Flock;
use operation::ClaimKey;
use std::{
    collections::{BTreeMap, BTreeSet},
    ffi::OsString,
    fs::{self, File},
    io::Read as _,
    path::{Path, PathBuf},
    sync::{Arc, Condvar, Mutex, MutexGuard},
    time::Duration,
};

/// The configuration of a content store.
#[derive(Clone, Debug)]
pub struct Options {
    /// The store's directory, such as `/var/lib/roost/images`. Its file system must support extended attributes.
    pub dir: PathBuf,
    /// The program and leading arguments of the confined unpack process. It must pass its remaining arguments to
    /// [`crate::unpack::main`].
    pub unpack: Vec<OsString>,
    /// The directory of the apt configuration. Defaults to `/etc/apt`.
    pub apt_sources: Option<PathBuf>,
    /// The `mmdebstrap` program, which builds base images.
    pub mmdebstrap: OsString,
    /// The network namespace in which base images are built, and from which package sources are reachable. Defaults to that of
    /// this process.
    pub network: Option<PathBuf>,
    /// The maximum unpacked size of one layer. The effective limit is lower if the disk has less free space.
    pub max_unpacked: Bytes,
    /// The settings for connections to external registries.
    pub registry: crate::RegistryOptions,
    /// Called after each chunk of a layer. It may sleep, so that background work yields to workloads.
    pub pace: fn(),
}

impl Options {
    /// Creates options for a store in `dir` with the helper command `unpack`, and defaults for the rest.
    pub fn new(dir: impl Into<PathBuf>, unpack: Vec<OsString>) -> Self {
        Self {
            dir: dir.into(),
            unpack,
            apt_sources: None,
            mmdebstrap: "mmdebstrap".into(),
            network: None,
            max_unpacked: Bytes(64 << 30),
            registry: crate::RegistryOptions::default(),
            pace: || {},
        }
    }
}

/// The store of images on this server. Only one process at a time can have it open.
pub struct ContentStore {
    layout: Layout,
    options: Options,
    state: Mutex<State>,
    /// Notified when a thread releases its claim (its exclusive right to fetch or create an image or layer).
    claim_released: Condvar,
    uploads: uploads::Table,
    /// Serialises the background threads that flush new images to disk.
    flush_lock: Arc<Mutex<()>>,
    _lock: Flock<File>,
}

#[derive(Default)]
struct State {
    images: BTreeMap<Digest, Marker>,
    /// The images and layers that are currently being fetched or created.
    claims: BTreeSet<ClaimKey>,
    /// Reference counts of the blobs and layers that running operations depend on. They are not pruned.
    pins: BTreeMap<Digest, usize>,
    /// The manifests and indexes that are stored byte for byte as they were pushed or pulled, by digest.
    held: BTreeMap<Digest, HeldMarker>,
    /// The time of the last hourly removal of unused content, from `base::env::now_millis`.
    last_sweep: u64,
}

impl State {
    /// Returns the hexadecimal digests of all blobs and layers that must not be pruned.
    fn needed(&self) -> BTreeSet<String> {
        let images = self.images.values().flat_map(|m| m.blobs().chain(m.layers.iter().map(|l| &l.diff_id)));
        let held = self.held.values().flat_map(HeldMarker::blobs);
        images.chain(held).chain(self.pins.keys()).map(|d| d.hex().to_owned()).collect()
    }

    /// Returns the digests in `keep`, plus those that the stored manifests and indexes among them reference.
    fn with_references(&self, keep: &BTreeSet<Digest>) -> BTreeSet<Digest> {
        let mut all = keep.clone();
        let mut next: Vec<&Digest> = keep.iter().collect();
        while let Some(digest) = next.pop() {
            let Some(held) = self.held.get(digest) else { continue };
            next.extend(held.references.iter().filter(|inner| all.insert((*inner).clone())));
        }
        all
    }
}

/// Deletes the trash directory `swept` and old staging directories on a background thread, so that opening the store is not
/// delayed.
fn discard_later(layout: Layout, swept: Staging) {
    let work = move || {
        drop(swept);
        if let Err(error) = layout.empty_old() {
            tracing::warn!(%error, "old staging directories remain until the store is opened again");
        }
    };
    if let Err(error) = std::thread::Builder::new().name("discard".to_owned()).spawn(work) {
        tracing::warn!(%error, "unused content stays on the disk until the store is opened again");
    }
}

impl ContentStore {
    /// Opens the store, creating it if necessary. Unfinished work of an earlier process is deleted in the background.
    pub fn open(options: Options) -> driver::Result<Self> {
        let (layout, lock) = Layout::open(&options.dir)?;
        let images = Marker::load_all(&layout)?.into_iter().map(|m| (m.manifest.clone(), m)).collect_map();
        let held = HeldMarker::load_all(&layout)?.into_iter().map(|held| (held.digest.clone(), held)).collect_map();
        let state = State { images, held, last_sweep: base::env::now_millis(), ..State::default() };
        match prune::sweep(&layout, &state.needed()) {
            Ok(swept) if swept.is_empty()? && layout.is_old_empty()? => {}
            Ok(swept) => discard_later(layout.clone(), swept),
            // A full disk is not fatal: stored images can still run, and a later sweep removes the unused content.
            Err(Error::NoSpace(place)) => tracing::warn!(place, "the disk is full: unused content was not removed"),
            Err(error) => return Err(error.into()),
        }
        let store = Self {
            layout,
            options,
            state: Mutex::new(state),
            claim_released: Condvar::new(),
            uploads: uploads::Table::default(),
            flush_lock: Arc::default(),
            _lock: lock,
        };
        let unsettled: Vec<Marker> = store.state().images.values().filter(|m| m.boot.is_some()).cloned().collect();
        unsettled.into_iter().for_each(|marker| store.flush_in_background(marker, Duration::ZERO));
        Ok(store)
    }

    pub(crate) const fn layout(&self) -> &Layout {
        &self.layout
    }

    pub(crate) const fn uploads(&self) -> &uploads::Table {
        &self.uploads
    }

    /// Returns the digests of the manifests that are stored verbatim.
    pub(crate) fn held_digests(&self) -> Vec<Digest> {
        self.state().held.keys().cloned().collect()
    }

    /// Records a manifest that is stored verbatim. `put` writes its files under the state lock, so that they cannot be pruned
    /// meanwhile.
    pub(crate) fn hold_with<E>(&self, held: HeldMarker, put: impl FnOnce(&HeldMarker) -> Result<(), E>) -> Result<(), E> {
        let mut state = self.state();
        put(&held)?;
        state.held.insert(held.digest.clone(), held);
        Ok(())
    }

    /// Stores a pushed blob by calling `put` with its path, and protects it from pruning until its manifest arrives.
    pub(crate) fn put_blob(&self, digest: &Digest, put: impl FnOnce(&Path) -> Result<()>) -> Result<()> {
        let _state = self.state();
        self.layout.record_arrival(digest)?;
        put(&self.layout.blob(digest))
    }

    /// Returns the size of a blob in bytes, or `None` if it is not in the store.
    pub(crate) fn blob_size(&self, digest: &Digest) -> Option<u64> {
        fs::metadata(self.layout.blob(digest)).ok().map(|meta| meta.len())
    }

    /// Returns the size of a blob, and protects it from pruning for an hour. A client that checks for a blob is about to
    /// reference it in a manifest.
    pub(crate) fn touch_blob(&self, digest: &Digest) -> Option<u64> {
        let state = self.state();
        let size = self.blob_size(digest)?;
        if !state.held.values().any(|held| held.references.contains(digest))
            && let Err(error) = self.layout.record_arrival(digest)
        {
            tracing::warn!(%digest, %error, "a blob may be pruned before its manifest arrives");
        }
        Some(size)
    }

    /// Removes a blob. Returns `None`, without removing it, if a manifest or a running operation needs it.
    pub(crate) fn remove_blob(&self, digest: &Digest) -> Result<Option<()>> {
        let state = self.state();
        if state.needed().contains(digest.hex()) {
            return Ok(None);
        }
        let path = self.layout.blob(digest);
        self.layout.clear_arrival(digest);
        match fs::remove_file(&path) {
            Err(e) if e.kind() == std::io::ErrorKind::NotFound => Ok(Some(())),
            other => other.map(Some).map_err(io_error("remove", &path)),
        }
    }

    /// Removes unused content, at most once an hour.
    pub(crate) fn sweep_when_due(&self) -> Result<()> {
        let trash = {
            let mut state = self.state();
            let now = base::env::now_millis();
            if now.saturating_sub(state.last_sweep) < u64::try_from(prune::UPLOAD_TTL.as_millis()).unwrap_or(u64::MAX) {
                return Ok(());
            }
            state.last_sweep = now;
            prune::sweep(&self.layout, &state.needed())?
        };
        prune::discard(&self.layout, trash).map(drop)
    }

    /// Flushes an image to disk on a background thread, because that can be slow, and then marks it durable. Until then, the
    /// image's marker file is valid only until the next reboot, because the content may exist only in the page cache.
    fn flush_in_background(&self, marker: Marker, delay: Duration) {
        let (layout, settling) = (self.layout.clone(), Arc::clone(&self.flush_lock));
        let work = move || {
            std::thread::sleep(delay);
            // Flush one image at a time. A later flush then has little left to write.
            let _one = settling.lock().ignore_poison();
            let settled = layout.sync().and_then(|()| marker.mark_durable(&layout));
            if let Err(error) = settled {
                tracing::warn!(manifest = %marker.manifest, %error, "an image may have to be fetched again after a power failure");
            }
        };
        if let Err(error) = std::thread::Builder::new().name("settle".to_owned()).spawn(work) {
            tracing::warn!(%error, "an image may have to be fetched again after a power failure");
        }
    }

    pub(crate) const fn options(&self) -> &Options {
        &self.options
    }

    pub(crate) fn apt_dir(&self) -> PathBuf {
        self.options.apt_sources.clone().unwrap_or_else(|| apt::DEFAULT_DIR.into())
    }

    /// Converts an error for callers. A full-disk error then names the store's directory instead of the last file written.
    pub(crate) fn driver_error(&self, error: Error) -> driver::DriverError {
        match error {
            Error::NoSpace(_) => Error::NoSpace(self.layout.dir.display().to_string()).into(),
            other => other.into(),
        }
    }

    /// Locks the state. Poisoning is ignored: the state is changed last, so a panic in a progress callback cannot leave it
    /// inconsistent.
    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().ignore_poison()
    }

    /// Returns a stored image's marker: the record that the image is complete, with its layers and configuration.
    pub(crate) fn marker(&self, digest: &Digest) -> Option<Marker> {
        self.state().images.get(digest).cloned()
    }

    /// Returns all stored images.
    pub(crate) fn images(&self) -> Vec<LocalImage> {
        self.state().images.values().map(|marker| self.local_image(marker)).collect()
    }

    /// Reads a stored blob of at most `limit` bytes into memory.
    pub(crate) fn read(&self, digest: &Digest, limit: u64) -> Result<Vec<u8>> {
        let path = self.layout.blob(digest);
        let file = File::open(&path).map_err(|_| Error::request(format!("{digest} is not in this server's image store")))?;
        let mut bytes = Vec::new();
        file.take(limit + 1).read_to_end(&mut bytes).map_err(io_error("read", &path))?;
        match bytes.len() as u64 > limit {
            true => Err(Error::content(format!("{digest} has more than {limit} bytes"))),
            false => Ok(bytes),
        }
    }

    /// Removes all images and manifests except `keep`. Content that is no longer used moves to a trash directory, which is
    /// returned.
    pub(crate) fn keep_only(&self, keep: &BTreeSet<Digest>) -> Result<Staging> {
        let mut state = self.state();
        let keep = state.with_references(keep);
        let gone: Vec<Digest> = state.images.keys().filter(|d| !keep.contains(d)).cloned().collect();
        for digest in gone {
            let path = self.layout.marker(&digest);
            fs::remove_file(&path).map_err(io_error("remove", &path))?;
            state.images.remove(&digest);
        }
        let gone: Vec<Digest> = state.held.keys().filter(|d| !keep.contains(d)).cloned().collect();
        for digest in gone {
            let path = self.layout.verbatim_marker(&digest);
            fs::remove_file(&path).map_err(io_error("remove", &path))?;
            state.held.remove(&digest);
        }
        prune::sweep(&self.layout, &state.needed())
    }

    /// Starts a store operation with its own staging directory.
    pub(crate) fn start_work<'a>(&'a self, progress: Progress<'a>) -> Result<Work<'a>> {
        let staging = self.layout.staging()?;
        Ok(Work::new(self, staging, progress))
    }

    /// Returns the image if it is stored, or else an exclusive claim to fetch or create it. Blocks while another thread holds
    /// that claim.
    pub(crate) fn claim_image(&self, digest: &Digest) -> ImageClaim<'_> {
        let mut state = self.state();
        loop {
            if let Some(marker) = state.images.get(digest) {
                return ImageClaim::Stored(Box::new(self.local_image(marker)));
            }
            let key = ClaimKey::Image(digest.clone());
            if state.claims.insert(key.clone()) {
                return ImageClaim::Acquired(ClaimGuard { store: self, key });
            }
            state = self.claim_released.wait(state).ignore_poison();
        }
    }

    /// Claims the layers that are not stored yet, so that concurrent pulls fetch a shared layer only once. Claims are taken in
    /// sorted order to avoid deadlock.
    pub(crate) fn claim_layers<'d>(&self, diff_ids: impl IntoIterator<Item = &'d Digest>) -> Vec<ClaimGuard<'_>> {
        let ordered: BTreeSet<&Digest> = diff_ids.into_iter().collect();
        ordered.into_iter().filter_map(|diff_id| self.claim_layer(diff_id)).collect()
    }

    fn claim_layer(&self, diff_id: &Digest) -> Option<ClaimGuard<'_>> {
        let mut state = self.state();
        loop {
            if self.layout.layer(diff_id).is_dir() {
                return None;
            }
            let key = ClaimKey::Layer(diff_id.clone());
            if state.claims.insert(key.clone()) {
                return Some(ClaimGuard { store: self, key });
            }
            state = self.claim_released.wait(state).ignore_poison();
        }
    }

    /// Converts a stored image's record to the `LocalImage` that callers use.
    pub(crate) fn local_image(&self, marker: &Marker) -> LocalImage {
        let mut layers: Vec<PathBuf> = Vec::new();
        // overlayfs rejects a duplicate lower directory. Keep the topmost occurrence of a repeated layer, which gives the same
        // result.
        for layer in marker.layers.iter().skip(marker.lowest).rev() {
            let path = self.layout.layer(&layer.diff_id).join("fs");
            if !layers.contains(&path) {
                layers.push(path);
            }
        }
        layers.reverse();
        LocalImage {
            digest: marker.manifest.to_string(),
            config: marker.config.clone(),
            layers,
            size: Bytes(marker.layers.iter().map(|l| l.size).sum()),
            index: None,
        }
    }
}

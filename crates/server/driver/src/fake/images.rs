//! An in-memory fake of the content store.

use super::{Faults, lock};
use crate::{
    Archives, Commit, Content, DriverError, Images, Registries, Result, Uploads,
    image::{BlobSource, LoadedImage, Progress, PrunedContent, Upper},
};
use model::{
    Bytes,
    image::{
        ConfigChange, HistoryEntry, HistoryLine, ImageConfig, ImageProgress, LocalImage, ORIGIN_LABELS,
        registry::{Code, HeldManifest, OciError, Runnable},
    },
    stream::{ChangeKind, FileChange},
    view::{ArchiveFormat, BootstrapRequest, LoginRequest, PullRequest, PushRequest},
};
use sha2::{Digest as _, Sha256};
use std::{
    collections::BTreeMap,
    fs::File,
    hash::{DefaultHasher, Hash, Hasher},
    io::{Read, Seek, Write},
    path::{Path, PathBuf},
    sync::Mutex,
};

/// A fake content store. An image's only blob is its configuration as JSON.
#[derive(Default)]
pub struct FakeImages {
    /// The call log and injected faults, keyed by trait method name.
    pub faults: Faults,
    state: Mutex<BTreeMap<String, LocalImage>>,
    uploads: Mutex<BTreeMap<String, Vec<u8>>>,
    held: Mutex<BTreeMap<String, Vec<u8>>>,
}

impl FakeImages {
    pub fn new() -> Self {
        Self::default()
    }

    /// Adds an image to the store.
    pub fn add(&self, digest: &str, config: ImageConfig) -> LocalImage {
        let layers = vec![format!("/layers/{}", digest.trim_start_matches("sha256:")).into()];
        let image = LocalImage { digest: digest.to_owned(), config, layers, size: Bytes(1_000), index: None };
        lock(&self.state).insert(digest.to_owned(), image.clone());
        image
    }

    /// Adds an image whose digest is a hash of `seed`.
    fn add_hashed(&self, seed: impl Hash, progress: Progress<'_>) -> LocalImage {
        progress(ImageProgress::Working { message: "unpacking".to_owned() });
        let mut hasher = DefaultHasher::new();
        seed.hash(&mut hasher);
        let config = ImageConfig { command: vec!["serve".to_owned()], ..ImageConfig::default() };
        self.add(&format!("sha256:{:064x}", hasher.finish()), config)
    }
}

impl Commit for FakeImages {
    fn commit(&self, base: &str, upper: Option<&Upper>, change: &ConfigChange, progress: Progress<'_>) -> Result<LocalImage> {
        self.faults.enter("commit", base)?;
        let below = lock(&self.state).get(base).cloned();
        let below = below.ok_or_else(|| DriverError::fatal(format!("{base} is not here")))?;
        let names = upper.map(entry_names).transpose()?.unwrap_or_default();
        progress(ImageProgress::Working { message: "reading what was changed".to_owned() });
        let mut config = change.execution.clone().unwrap_or_else(|| below.config.clone());
        config.labels.retain(|key, _| !ORIGIN_LABELS.contains(&key.as_str()));
        config.labels.extend(change.labels.clone());
        let mut hasher = DefaultHasher::new();
        (base, &names, serde_json::to_string(&config).unwrap_or_default()).hash(&mut hasher);
        let digest = format!("sha256:{:064x}", hasher.finish());
        let made = self.add(&digest, config);
        let layers = if names.is_empty() { below.layers } else { [below.layers, made.layers].concat() };
        let made = LocalImage { layers, ..made };
        lock(&self.state).insert(digest, made.clone());
        Ok(made)
    }

    /// Reports every entry of the writable layer as added.
    fn changes(&self, base: &str, upper: &Upper, ours: &[PathBuf]) -> Result<Vec<FileChange>> {
        self.faults.enter("changes", base)?;
        let paths = entry_names(upper)?.into_iter().map(|name| Path::new("/").join(name)).filter(|path| !ours.contains(path));
        Ok(paths.map(|path| FileChange { path: path.display().to_string(), kind: ChangeKind::Added }).collect())
    }
}

/// Returns the sorted names of the top-level entries in a container's writable layer.
fn entry_names(upper: &Upper) -> Result<Vec<std::ffi::OsString>> {
    let unreadable = |e: std::io::Error| DriverError::retryable(format!("{}: {e}", upper.path.display()));
    let entries = std::fs::read_dir(&upper.path).map_err(unreadable)?;
    let mut names: Vec<_> = entries.map(|entry| entry.map(|e| e.file_name())).collect::<Result<_, _>>().map_err(unreadable)?;
    names.sort();
    Ok(names)
}

impl Archives for FakeImages {
    fn import(&self, archive: &mut dyn Read, name: &str, progress: Progress<'_>) -> Result<LocalImage> {
        self.faults.enter("import", name)?;
        let mut content = Vec::new();
        archive.read_to_end(&mut content).map_err(|e| DriverError::fatal(format!("archive {name} cannot be read: {e}")))?;
        if content.is_empty() {
            return Err(DriverError::fatal(format!("archive {name} is empty")));
        }
        Ok(self.add_hashed(content, progress))
    }

    fn import_complete(&self, archive: &mut dyn Read, name: &str, progress: Progress<'_>) -> Result<LocalImage> {
        self.import(archive, name, progress)
    }

    fn load_complete(&self, archive: &mut dyn Read, name: &str, progress: Progress<'_>) -> Result<Vec<LoadedImage>> {
        self.load(archive, name, progress)
    }

    fn load(&self, archive: &mut dyn Read, name: &str, progress: Progress<'_>) -> Result<Vec<LoadedImage>> {
        let image = self.import(archive, name, progress)?;
        Ok(vec![LoadedImage { names: vec![format!("{name}:latest")], image }])
    }
}

impl Images for FakeImages {
    fn list(&self) -> Result<Vec<LocalImage>> {
        self.faults.enter("list", "")?;
        Ok(lock(&self.state).values().cloned().collect())
    }

    fn find(&self, digest: &str) -> Result<Option<LocalImage>> {
        self.faults.enter("find", digest)?;
        Ok(lock(&self.state).get(digest).cloned())
    }

    fn ensure(&self, digest: &str, source: &dyn BlobSource, progress: Progress<'_>) -> Result<LocalImage> {
        self.faults.enter("ensure", digest)?;
        if let Some(image) = lock(&self.state).get(digest).cloned() {
            return Ok(image);
        }
        let mut content = Vec::new();
        source.open(digest, digest)?.read_to_end(&mut content).map_err(|e| DriverError::retryable(format!("{digest}: {e}")))?;
        progress(ImageProgress::Fetching {
            what: digest.to_owned(),
            layer: Some(digest.to_owned()),
            done: content.len() as u64,
            total: content.len() as u64,
        });
        let config = serde_json::from_slice(&content).map_err(|e| DriverError::retryable(format!("{digest}: {e}")))?;
        Ok(self.add(digest, config))
    }

    fn pull(&self, request: &PullRequest, progress: Progress<'_>) -> Result<LocalImage> {
        self.faults.enter("pull", &request.image)?;
        Ok(self.add_hashed(&request.image, progress))
    }

    fn bootstrap(&self, request: &BootstrapRequest, progress: Progress<'_>) -> Result<LocalImage> {
        self.faults.enter("bootstrap", format!("{}/{}", request.distribution, request.release))?;
        Ok(self.add_hashed((&request.distribution, &request.release, &request.include), progress))
    }

    fn prune(&self, keep: &[String]) -> Result<PrunedContent> {
        self.faults.enter("prune", keep.len())?;
        let mut state = lock(&self.state);
        let before = state.len();
        state.retain(|digest, _| keep.contains(digest));
        let freed = (before - state.len()) as u64 * 1_000;
        Ok(PrunedContent::new(move || Ok(freed)))
    }

    fn blob(&self, digest: &str) -> Result<File> {
        self.faults.enter("blob", digest)?;
        let config = lock(&self.state).get(digest).map(|image| serde_json::to_vec(&image.config));
        let config = config.transpose().map_err(|e| DriverError::fatal(e.to_string()))?;
        let content = config.or_else(|| lock(&self.held).get(digest).cloned());
        let content = content.ok_or_else(|| DriverError::fatal(format!("{digest} is not on this server")))?;
        unlinked_file(&content).map_err(|e| DriverError::fatal(format!("{digest}: {e}")))
    }
}

/// The fake does not verify the digests of uploads.
impl Uploads for FakeImages {
    fn begin(&self) -> Result<String, OciError> {
        self.record_call("begin", "")?;
        let mut uploads = lock(&self.uploads);
        let name = uploads.len().to_string();
        uploads.insert(name.clone(), Vec::new());
        Ok(name)
    }

    fn received(&self, upload: &str) -> Result<u64, OciError> {
        lock(&self.uploads).get(upload).map(|bytes| bytes.len() as u64).ok_or_else(unknown_upload)
    }

    fn append(&self, upload: &str, at: Option<u64>, bytes: &mut dyn Read) -> Result<u64, OciError> {
        self.record_call("append", upload)?;
        let mut uploads = lock(&self.uploads);
        let here = uploads.get_mut(upload).ok_or_else(unknown_upload)?;
        if at.is_some_and(|at| at != here.len() as u64) {
            return Err(OciError::new(Code::BlobUploadInvalid, format!("the next byte is {}", here.len())));
        }
        bytes.read_to_end(here).map_err(|e| OciError::new(Code::BlobUploadInvalid, e.to_string()))?;
        Ok(here.len() as u64)
    }

    fn finish(&self, upload: &str, digest: &str) -> Result<(), OciError> {
        let bytes = lock(&self.uploads).remove(upload).ok_or_else(unknown_upload)?;
        lock(&self.held).insert(digest.to_owned(), bytes);
        Ok(())
    }

    fn cancel(&self, upload: &str) -> Result<(), OciError> {
        lock(&self.uploads).remove(upload).map(drop).ok_or_else(unknown_upload)
    }
}

/// The fake does not parse manifests, so it treats none of them as a runnable image.
impl Content for FakeImages {
    fn hold(&self, manifest: &[u8], media_type: &str) -> Result<HeldManifest, OciError> {
        self.record_call("hold", media_type)?;
        let digest = format!("sha256:{}", hex::encode(Sha256::digest(manifest)));
        lock(&self.held).insert(digest.clone(), manifest.to_vec());
        Ok(HeldManifest {
            digest,
            media_type: media_type.to_owned(),
            size: manifest.len() as u64,
            artifact_type: None,
            subject: None,
            annotations: BTreeMap::new(),
            manifests: Vec::new(),
            runs: Runnable::Nothing("it is a fake".to_owned()),
        })
    }

    fn held_digests(&self) -> Vec<String> {
        lock(&self.held).keys().cloned().collect()
    }

    fn size(&self, digest: &str) -> Option<u64> {
        lock(&self.held).get(digest).map(|bytes| bytes.len() as u64)
    }

    fn discard(&self, digest: &str) -> Result<(), OciError> {
        lock(&self.held).remove(digest);
        Ok(())
    }

    fn history(&self, digest: &str) -> Result<Vec<HistoryEntry>> {
        self.faults.enter("history", digest)?;
        Ok(vec![HistoryEntry {
            layer: None,
            line: HistoryLine { created_by: "a fake".to_owned(), ..HistoryLine::default() },
            ..HistoryEntry::default()
        }])
    }

    fn export(&self, digest: &str, name: &str, _: ArchiveFormat, to: &mut dyn Write) -> Result<()> {
        self.faults.enter("export", digest)?;
        to.write_all(name.as_bytes()).map_err(|e| DriverError::fatal(e.to_string()))
    }
}

impl Registries for FakeImages {
    fn login(&self, request: &LoginRequest) -> Result<()> {
        self.faults.enter("login", &request.registry)
    }

    fn push(&self, request: &PushRequest, _: Progress<'_>) -> Result<String> {
        self.faults.enter("push", &request.to)?;
        Ok(request.image.clone())
    }

    fn changed(&self, request: &PullRequest, _: &str) -> Result<Option<String>> {
        self.faults.enter("changed", &request.image).map(|()| None)
    }

    fn tags(&self, request: &PullRequest) -> Result<Vec<String>> {
        self.faults.enter("tags", &request.image)?;
        Ok(vec!["latest".to_owned()])
    }
}

impl FakeImages {
    fn record_call(&self, verb: &str, argument: &str) -> Result<(), OciError> {
        self.faults.enter(verb, argument).map_err(|error| OciError::new(Code::Unknown, error.message))
    }
}

fn unknown_upload() -> OciError {
    OciError::new(Code::BlobUploadUnknown, "there is no such upload")
}

/// Returns an unlinked temporary file with the given content.
fn unlinked_file(content: &[u8]) -> std::io::Result<File> {
    let unique = u64::from_le_bytes(base::env::random_bytes());
    let path = std::env::temp_dir().join(format!("fake-blob-{unique:x}"));
    let mut file = File::options().read(true).write(true).create_new(true).open(&path)?;
    std::fs::remove_file(&path)?;
    file.write_all(content)?;
    file.rewind()?;
    Ok(file)
}

//! Implements the registry-facing traits for the store: `Uploads`, `Content` and `Registries`.

use crate::{
    error::io_error,
    format::{digest::Digest, history},
    registry,
    store::{
        ContentStore,
        uploads::{check_quota, parse_digest},
        verbatim,
    },
    transfer::{
        export::{self, NamedImage},
        pull, push,
    },
};
use driver::{Content, Registries, Uploads, image::Progress};
use model::{
    image::{
        HistoryEntry,
        registry::{Code, HeldManifest, OciError},
    },
    view::{ArchiveFormat, LoginRequest, PullRequest, PushRequest},
};
use std::{
    fs,
    io::{Read, Write},
};

impl Uploads for ContentStore {
    fn begin(&self) -> Result<String, OciError> {
        if let Err(error) = self.sweep_when_due() {
            tracing::warn!(%error, "cannot remove unused content");
        }
        self.uploads().begin(self.layout())
    }

    fn received(&self, upload: &str) -> Result<u64, OciError> {
        self.uploads().with(self.layout(), upload, |upload| Ok(upload.received()))
    }

    fn append(&self, upload: &str, at: Option<u64>, bytes: &mut dyn Read) -> Result<u64, OciError> {
        self.uploads().with(self.layout(), upload, |upload| upload.append(at, bytes, |path| check_quota(self.layout(), path)))
    }

    fn expire(&self) {
        if let Err(error) = self.uploads().expire(self.layout()) {
            tracing::warn!(%error, "cannot remove abandoned uploads");
        }
    }

    fn finish(&self, upload: &str, digest: &str) -> Result<(), OciError> {
        let digest = parse_digest(digest)?;
        self.uploads().with(self.layout(), upload, |upload| {
            upload.finish(&digest, |file| {
                self.put_blob(&digest, |blob| fs::rename(file, blob).map_err(io_error("put in place", blob)))
            })
        })
    }

    fn cancel(&self, upload: &str) -> Result<(), OciError> {
        self.uploads().with(self.layout(), upload, super::uploads::Upload::cancel)
    }
}

impl Content for ContentStore {
    fn hold(&self, manifest: &[u8], media_type: &str) -> Result<HeldManifest, OciError> {
        verbatim::hold(self, manifest, media_type)
    }

    fn held_digests(&self) -> Vec<String> {
        self.held_digests().iter().map(Digest::to_string).collect()
    }

    fn size(&self, digest: &str) -> Option<u64> {
        self.touch_blob(&digest.parse().ok()?)
    }

    fn discard(&self, digest: &str) -> Result<(), OciError> {
        let digest = parse_digest(digest)?;
        self.remove_blob(&digest)?.ok_or_else(|| {
            let message = format!("{digest} is needed by a manifest: delete that first");
            OciError::new(Code::Denied, message)
        })
    }

    fn history(&self, digest: &str) -> driver::Result<Vec<HistoryEntry>> {
        Ok(history::history(self, &digest.parse()?)?)
    }

    fn export(&self, digest: &str, name: &str, format: ArchiveFormat, to: &mut dyn Write) -> driver::Result<()> {
        Ok(export::export(self, &NamedImage { digest: &digest.parse()?, name }, format, to)?)
    }
}

impl Registries for ContentStore {
    fn login(&self, request: &LoginRequest) -> driver::Result<()> {
        Ok(registry::check_login(&self.options().registry, request)?)
    }

    fn push(&self, request: &PushRequest, progress: Progress<'_>) -> driver::Result<String> {
        Ok(push::push(self, request, progress)?)
    }

    fn changed(&self, request: &PullRequest, known: &str) -> driver::Result<Option<String>> {
        Ok(pull::check_for_update(self, request, known)?)
    }

    fn tags(&self, request: &PullRequest) -> driver::Result<Vec<String>> {
        Ok(pull::tags(self, request)?)
    }
}

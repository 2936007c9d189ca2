//! Implements the driver's image traits for the store: `Images`, `Archives`, `Commit` and `Layers`.

use crate::{
    bootstrap, commit,
    error::{Error, Result, io_error},
    format::digest::Digest,
    import,
    store::{ContentStore, prune},
    transfer::{fetch, pull},
};
use driver::{
    Archives, Commit, Images, Layers,
    image::{BlobSource, LoadedImage, Progress, PrunedContent, Upper},
};
use model::{
    image::{ConfigChange, LocalImage},
    stream::FileChange,
    view::{BootstrapRequest, PullRequest},
};
use std::{
    fs::File,
    io::{self, Read},
    path::{Path, PathBuf},
};

impl Images for ContentStore {
    fn list(&self) -> driver::Result<Vec<LocalImage>> {
        Ok(self.images())
    }

    fn find(&self, digest: &str) -> driver::Result<Option<LocalImage>> {
        Ok(self.marker(&digest.parse()?).map(|marker| self.local_image(&marker)))
    }

    fn ensure(&self, digest: &str, source: &dyn BlobSource, progress: Progress<'_>) -> driver::Result<LocalImage> {
        fetch::ensure(self, &digest.parse()?, source, progress).map_err(|e| self.driver_error(e))
    }

    fn pull(&self, request: &PullRequest, progress: Progress<'_>) -> driver::Result<LocalImage> {
        pull::pull(self, request, progress).map_err(|e| self.driver_error(e))
    }

    fn bootstrap(&self, request: &BootstrapRequest, progress: Progress<'_>) -> driver::Result<LocalImage> {
        bootstrap::bootstrap(self, request, progress).map_err(|e| self.driver_error(e))
    }

    fn prune(&self, keep: &[String]) -> driver::Result<PrunedContent> {
        let keep = keep.iter().map(|digest| digest.parse()).collect::<Result<_>>()?;
        let (swept, layout) = (self.keep_only(&keep)?, self.layout().clone());
        Ok(PrunedContent::new(move || Ok(prune::discard(&layout, swept)?)))
    }

    fn blob(&self, digest: &str) -> driver::Result<File> {
        let path = self.layout().blob(&digest.parse()?);
        match File::open(&path) {
            Err(e) if e.kind() == io::ErrorKind::NotFound => {
                Err(Error::request(format!("{digest} is not in this server's image store")).into())
            }
            other => Ok(other.map_err(io_error("open", &path))?),
        }
    }
}

impl Archives for ContentStore {
    fn import(&self, archive: &mut dyn Read, name: &str, progress: Progress<'_>) -> driver::Result<LocalImage> {
        self.start_work(progress)
            .and_then(|work| import::import(&work, archive, name, import::StoredBlobs::Optional))
            .map_err(|e| self.driver_error(e))
    }

    fn import_complete(&self, archive: &mut dyn Read, name: &str, progress: Progress<'_>) -> driver::Result<LocalImage> {
        self.start_work(progress)
            .and_then(|work| import::import(&work, archive, name, import::StoredBlobs::Required))
            .map_err(|e| self.driver_error(e))
    }

    fn load_complete(&self, archive: &mut dyn Read, name: &str, progress: Progress<'_>) -> driver::Result<Vec<LoadedImage>> {
        self.start_work(progress)
            .and_then(|work| import::load(&work, archive, name, import::StoredBlobs::Required))
            .map_err(|e| self.driver_error(e))
    }

    fn load(&self, archive: &mut dyn Read, name: &str, progress: Progress<'_>) -> driver::Result<Vec<LoadedImage>> {
        self.start_work(progress)
            .and_then(|work| import::load(&work, archive, name, import::StoredBlobs::Optional))
            .map_err(|e| self.driver_error(e))
    }
}

impl Commit for ContentStore {
    fn commit(
        &self,
        base: &str,
        upper: Option<&Upper>,
        change: &ConfigChange,
        progress: Progress<'_>,
    ) -> driver::Result<LocalImage> {
        let base: Digest = base.parse()?;
        self.start_work(progress).and_then(|work| commit::commit(&work, &base, upper, change)).map_err(|e| self.driver_error(e))
    }

    fn changes(&self, base: &str, upper: &Upper, excluded: &[PathBuf]) -> driver::Result<Vec<FileChange>> {
        Ok(commit::changes::changes(self, &base.parse()?, upper, excluded)?)
    }
}

impl Layers for ContentStore {
    fn stack(&self, below: Option<&str>, upper: &Upper, progress: Progress<'_>) -> driver::Result<LocalImage> {
        let below: Option<Digest> = below.map(str::parse).transpose()?;
        self.start_work(progress)
            .and_then(|mut work| commit::build_layers::stack(&mut work, below.as_ref(), upper))
            .map_err(|e| self.driver_error(e))
    }

    fn configure(&self, image: &str, configuration: &[u8], progress: Progress<'_>) -> driver::Result<LocalImage> {
        let image: Digest = image.parse()?;
        self.start_work(progress)
            .and_then(|work| commit::build_layers::configure(&work, &image, configuration))
            .map_err(|e| self.driver_error(e))
    }

    fn is_archive(&self, file: &mut dyn Read) -> bool {
        commit::add_archive::is_archive(file)
    }

    fn unpack(&self, archive: &mut dyn Read, into: &Path, what: &str) -> driver::Result<()> {
        commit::add_archive::unpack(self, archive, into, what).map_err(|e| self.driver_error(e))
    }
}

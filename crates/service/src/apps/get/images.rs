//! Obtains an app's image, either by pulling it from the upstream registry or by building it from a distribution's packages.

use super::ProgressSender;
use crate::{
    Control, admit,
    http::{
        images::{self, PROGRESS_BUFFER, build, stream_task},
        write::DryRun,
    },
    image_commit::Progress,
};
use api::{
    Error, Name, Result,
    cluster::app::{AppImageRequest, GetProgress, Origin},
    image::{
        ImageProgress, ImageRecord,
        build::{BuildRequest, CONTEXT, Secret},
    },
    view::{BootstrapRequest, Login, PullRequest},
};
use axum::{extract::State, response::Response};
use catalogue::{App, Catalogue, Installation, Packages, Part, no_packages_error};
use std::{
    collections::{BTreeMap, BTreeSet},
    io::{self, Cursor},
    path::Path,
};
use tarball::pack::{Options, Packer};
use tokio::sync::{Mutex, mpsc};
use wire::server::{ApiError, Body};

/// The prefix of a build error in the step that installs packages.
const INSTALL_STEP: &str = "Dockerfile line 2:";
/// Held while an image is built on the base image, so that one build cannot replace the base that another is using. These builds
/// are serialised by apt's cache anyway.
static BASE_IN_USE: Mutex<()> = Mutex::const_new(());

/// Handles `POST /v1/images:app`. The last line of the progress stream is the image.
pub async fn get(State(control): State<Control>, Body(request): Body<AppImageRequest>) -> Result<Response, ApiError> {
    let mut app = catalogue(&request.files)?.find(&request.app).map_err(Error::from)?.clone();
    if let Some((packages, asked)) = app.packages.as_mut().zip(request.release) {
        let unknown = || Error::usage(format!("images are made from {}, not from {asked:?}", Packages::RELEASES.join(" or ")));
        packages.release = Packages::RELEASES.into_iter().find(|release| *release == asked).ok_or_else(unknown)?;
    }
    let logins = request.login.into_iter().map(|login| (app.image.clone(), login)).collect();
    Ok(stream_task(&control.clone(), GetProgress::Failed, |tell| async move {
        let store = ImageProvider { control: &control, logins: &logins, progress: &tell };
        let name = store.image(&app, request.from).await?;
        let image = admit::image::find(&control.cache.current().state, &name)?.clone();
        Ok(GetProgress::Image { name, progress: ImageProgress::Done { image: Box::new(image) } })
    }))
}

/// Returns the built-in catalogue, extended by the user's own app files.
pub fn catalogue(files: &BTreeMap<String, String>) -> Result<Catalogue> {
    let files = files.iter().map(|(id, text)| (id.as_str(), text.as_str()));
    Ok(Catalogue::builtin()?.extended(files)?)
}

/// Pulls or builds the images of apps and reports the progress.
pub struct ImageProvider<'a> {
    pub control: &'a Control,
    /// The registry credentials, by image name.
    pub logins: &'a BTreeMap<String, Login>,
    /// The channel for progress updates to the client.
    pub progress: &'a ProgressSender,
}

impl ImageProvider<'_> {
    /// Obtains the image for each of an app's containers (parts) that does not exist yet, and marks whether that image is built
    /// from packages. A part that was installed before keeps its image source: upstream or packages.
    pub async fn obtain_for_parts(
        &self,
        order: &Installation<'_>,
        parts: Vec<Part>,
        existing: &BTreeSet<Name>,
    ) -> Result<Vec<Part>> {
        let mut out = Vec::new();
        for part in parts {
            let origin = order.origin(&part)?;
            let stands = existing.contains(&part.container);
            let packages = if stands { origin == Some(Origin::Packages) } else { self.obtain(&part.app, origin).await? };
            out.push(Part { packages, ..part });
        }
        Ok(out)
    }

    /// Obtains an app's image and returns its name.
    pub async fn image(&self, app: &App, from: Option<Origin>) -> Result<String> {
        let packages = self.obtain(app, from).await?;
        Ok(app.packages.as_ref().filter(|_| packages).map_or(app.image.clone(), |packages| packages.image(&app.id)))
    }

    /// Pulls or builds an app's image, and returns whether it was built from packages. `origin` forces one of the two.
    async fn obtain(&self, app: &App, origin: Option<Origin>) -> Result<bool> {
        match (origin, &app.packages) {
            (Some(Origin::Packages), Some(packages)) => self.build_from_packages(app, packages).await.map(|()| true),
            (Some(Origin::Packages), None) => Err(no_packages_error(app)),
            (Some(Origin::Image), _) | (None, None) => self.pull(app).await.map(|()| false),
            (None, Some(packages)) => match self.pull(app).await {
                Ok(()) => Ok(false),
                Err(error) if images::is_temporary(&error) => Err(error.hint("try again later, or add --from packages")),
                Err(error) => {
                    let (image, id) = (&app.image, &app.id);
                    let message = format!("image {image} cannot be pulled ({error}): {id} is made of Debian's packages");
                    let _ = self.progress.send(GetProgress::Note(message)).await;
                    self.build_from_packages(app, packages).await.map(|()| true)
                }
            },
        }
    }

    fn has_image(&self, image: &str) -> bool {
        admit::image::find(&self.control.cache.current().state, image).is_ok()
    }

    async fn pull(&self, app: &App) -> Result<()> {
        if self.has_image(&app.image) {
            return Ok(());
        }
        let login = self.logins.get(&app.image).cloned();
        let request = PullRequest { login, ..PullRequest::new(&app.image) };
        let pulled = async |progress| images::pull_through_outage(self.control, &request, &progress).await;
        with_progress(self.progress, &app.image, pulled).await
    }

    /// Builds an app's image from the shared base image, its packages and its files. Images that already exist are not rebuilt.
    async fn build_from_packages(&self, app: &App, packages: &Packages) -> Result<()> {
        let name = packages.image(&app.id);
        if self.has_image(&name) {
            return Ok(());
        }
        let _turn = BASE_IN_USE.lock().await;
        if self.has_image(&name) {
            return Ok(());
        }
        let was_there = self.has_image(&packages.base());
        match self.build_on_base(&name, packages).await {
            Err(error) if was_there && !self.has_image(&packages.base()) => {
                let message = format!("{} cannot install packages, so it is made again", packages.base());
                tracing::warn!(%error, "{message}");
                let _ = self.progress.send(GetProgress::Note(message)).await;
                self.build_on_base(&name, packages).await
            }
            outcome => outcome,
        }
    }

    /// Builds an image on the base image, which is created first if it is missing. A base that cannot install packages is
    /// deleted, so that the next attempt uses the server's package sources at that time.
    async fn build_on_base(&self, name: &str, packages: &Packages) -> Result<()> {
        if !self.has_image(&packages.base()) {
            let made = async |progress| {
                images::start_bootstrap(self.control, base_image_request(packages)).await?.finish(self.control, &progress).await
            };
            with_progress(self.progress, &packages.base(), made).await?;
        }
        let outcome =
            with_progress(self.progress, name, async |progress| build_image(self.control, name, packages, &progress).await).await;
        if outcome.as_ref().is_err_and(is_fault_of_base) {
            let record = admit::image::find(&self.control.cache.current().state, &packages.base()).cloned();
            if let Ok(record) = record
                && let Err(ApiError(error)) = images::delete(self.control, &record, DryRun::default()).await
            {
                tracing::warn!(%error, "the broken base image cannot be deleted");
            }
        }
        outcome
    }
}

/// Whether the base image may be to blame for a failed build: installing packages failed, and not because the mirror lacks a
/// package.
fn is_fault_of_base(error: &Error) -> bool {
    let says = |words: &[&str]| error.details.iter().any(|line| words.iter().any(|word| line.contains(word)));
    let is_unknown_package = says(&["Hit:", "Fetched "]) && says(&["Unable to locate package", "has no installation candidate"]);
    error.message.starts_with(INSTALL_STEP) && !is_unknown_package
}

/// Returns the request for the minimal base image that all package-built apps share. It is not a full system image.
fn base_image_request(packages: &Packages) -> BootstrapRequest {
    BootstrapRequest {
        distribution: Packages::DISTRIBUTION.to_owned(),
        release: packages.release.to_owned(),
        include: Vec::new(),
        name: Some(packages.base()),
        command: vec!["/bin/sh".to_owned()],
        server: None,
    }
}

async fn build_image(control: &Control, name: &str, packages: &Packages, progress: &Progress) -> Result<ImageRecord> {
    let (name, file) = (name.to_owned(), "Dockerfile".to_owned());
    let (text, secret) = packages.recipe_for_server();
    let text = text.replacen(Packages::BASE, &packages.base(), 1);
    let request = BuildRequest { name, file, text, secrets: [(secret, Secret(String::new()))].into(), ..BuildRequest::default() };
    let files = archive(&packages.context()).map_err(|error| Error::failed(format!("cannot pack an app's files: {error}")))?;
    build::start(control, None, request, Cursor::new(files)).await?.finish(control, progress).await
}

/// Packs the files that the recipe copies into a build context archive.
fn archive(files: &[(String, Vec<u8>)]) -> io::Result<Vec<u8>> {
    let mut bytes = Vec::new();
    let mut out = Packer::new(&mut bytes, Options::default());
    for (path, content) in files {
        out.add_bytes(Path::new(&format!("{CONTEXT}{path}")), content)?;
    }
    out.finish()?;
    Ok(bytes)
}

/// Runs an image operation, and forwards its progress and result to the client.
async fn with_progress(
    client: &ProgressSender,
    name: &str,
    work: impl AsyncFnOnce(Progress) -> Result<ImageRecord>,
) -> Result<()> {
    let (sender, mut lines) = mpsc::channel(PROGRESS_BUFFER);
    let line = |progress| GetProgress::Image { name: name.to_owned(), progress };
    let passing = async {
        while let Some(progress) = lines.recv().await {
            let _ = client.send(line(progress)).await;
        }
    };
    let (outcome, ()) = tokio::join!(work(sender), passing);
    let last = match &outcome {
        Ok(image) => ImageProgress::Done { image: Box::new(image.clone()) },
        Err(error) => ImageProgress::Failed { error: error.clone() },
    };
    let _ = client.send(line(last)).await;
    outcome.map(drop)
}

//! Finds the data of a project's relative paths in the cluster, and sends what the cluster lacks.

pub(super) mod edited;
mod transfer;

use super::{disk::Disk, load::Loaded};
use crate::{output::message, stack_client};
use api::{
    Error, Kind, Name, Result,
    image::ImageRecord,
    path,
    stack::directories::{DirectoriesQuery, DirectoriesView, DirectoryList},
    view::ChangeSummary,
};
use compose::translate::{self, Destination, Place, Translation};
use std::{fs, os::unix::fs::MetadataExt as _, path::Path};
use wire::client::Client;

fn url(stack: &Name) -> String {
    format!("{}/directories", stack_client::path_of(stack))
}

/// Translates a project again, now with its names and its directories' places in the cluster. `choose` sets the user's choices.
pub async fn locate(client: &Client, loaded: &mut Loaded, choose: impl FnOnce(&mut Destination)) -> Result<()> {
    loaded.resolve_names(client).await?;
    if loaded.translation.needs_destination {
        let cluster = match fetch(client, loaded.name(), &loaded.project.directory).await {
            // The manager of an earlier release lacks the route, and refuses unknown ones to all but administrators.
            Err(error) if matches!(error.kind, Kind::NotFound | Kind::NotAllowed) && loaded.translation.places.is_empty() => {
                DirectoriesView::default()
            }
            fetched => fetched?,
        };
        let mut destination = Destination { cluster, ..Destination::default() };
        choose(&mut destination);
        loaded.translation = translate::translate_for(&loaded.project, &Disk::default(), &destination)?;
    }
    Ok(())
}

/// Describes a directory so that the manager can tell whether a server has it. Only a client of the local socket can be on one.
pub(super) fn describe(client: &Client, directory: &str) -> DirectoriesQuery {
    let own = client.socket().and_then(|_| fs::metadata(directory).ok());
    own.map(|own| DirectoriesQuery { path: Some(directory.to_owned()), device: own.dev(), inode: own.ino() }).unwrap_or_default()
}

async fn fetch(client: &Client, stack: &Name, directory: &str) -> Result<DirectoriesView> {
    let DirectoriesQuery { path: own, device, inode } = describe(client, directory);
    let query = own.map(|own| format!("?path={}&device={device}&inode={inode}", path::segment(&own)));
    client.get(&format!("{}{}", url(stack), query.unwrap_or_default())).await.map_err(|error| match error.kind {
        Kind::NotFound => {
            error.hint("a cluster of an earlier release needs the command line of that release for written directories")
        }
        _ => error,
    })
}

/// What has to be done before the jobs of a translation can start.
pub struct Pending<'a> {
    translation: &'a Translation,
    /// The names of the images with read-only files that the cluster lacks.
    pub images: Vec<String>,
}

impl<'a> Pending<'a> {
    pub async fn find(client: &Client, translation: &'a Translation) -> Result<Self> {
        let mut images = Vec::new();
        for name in translation.file_images.keys() {
            if translation.jobs.iter().any(|job| job.definition.template.images().any(|image| image.name == *name)) {
                match client.get::<ImageRecord>(&format!("{}/{}", path::IMAGES, path::segment(name))).await {
                    Err(error) if error.kind == Kind::NotFound => images.push(name.clone()),
                    found => drop(found?),
                }
            }
        }
        Ok(Self { translation, images })
    }

    /// Returns the places that the jobs use, and those that have data already.
    fn places(&self) -> Vec<&'a Place> {
        let Translation { places, jobs, .. } = self.translation;
        let is_used = |place: &Place| jobs.iter().any(|job| place.is_used_by(job));
        // A mount of a server's directory also uses the places below it.
        let is_covered = |place: &Place| places.iter().any(|outer| outer.has(&place.source) && is_used(outer));
        places.iter().filter(|place| !place.is_new || is_covered(place)).collect()
    }

    /// Whether [`Self::provide`] fixes the place of a directory, which a change that is refused must not do.
    pub fn fixes_places(&self) -> bool {
        self.places().iter().any(|place| !place.is_recorded || place.copy_to.is_some())
    }

    /// Records the names and places, creates or copies the new directories, and uploads the images. The record comes first, because a
    /// volume without one is taken to lack the directory's files.
    pub async fn provide(&self, client: &Client) -> Result<()> {
        if self.fixes_places() {
            super::names::reserve(client, self.translation).await?;
        }
        let places = self.places();
        for place in places.iter().filter(|place| place.is_here && !Path::new(&place.source).exists()) {
            let failed = |error| Error::failed(format!("cannot create {}: {error}", place.shown()));
            fs::create_dir_all(&place.source).map_err(failed)?;
        }
        let directories: Vec<_> = places.iter().filter(|place| !place.is_recorded).map(|place| place.directory.clone()).collect();
        if !directories.is_empty() {
            client.post::<_, ChangeSummary>(&url(&self.translation.stack), &DirectoryList { directories }).await?;
        }
        for place in places {
            let Some(server) = &place.copy_to else { continue };
            message::note(&format!("copying {} to {server}", place.shown()));
            transfer::copy(client, place, server, &self.translation.places).await?;
        }
        for name in &self.images {
            transfer::import(client, name, self.translation.file_images[name].clone()).await?;
        }
        Ok(())
    }
}

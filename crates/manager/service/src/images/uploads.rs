//! The blobs that each project has recently uploaded to the registry, and that no manifest may refer to yet.

use api::project::ProjectId;
use base::sync::IgnorePoison as _;
use std::{
    collections::{BTreeMap, VecDeque},
    sync::Mutex,
};

/// The number of uploads remembered for one project. This is far more than the number of layers in concurrent pushes.
const UPLOADS_MAX: usize = 1024;

#[derive(Default)]
pub struct RecentUploads(Mutex<BTreeMap<ProjectId, VecDeque<String>>>);

impl RecentUploads {
    pub fn record(&self, project: ProjectId, digest: &str) {
        let mut all = self.0.lock().ignore_poison();
        let uploads = all.entry(project).or_default();
        uploads.push_front(digest.to_owned());
        uploads.truncate(UPLOADS_MAX);
    }

    pub fn contains(&self, project: ProjectId, digest: &str) -> bool {
        self.0.lock().ignore_poison().get(&project).is_some_and(|uploads| uploads.iter().any(|known| known == digest))
    }
}

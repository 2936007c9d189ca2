//! The state that all stages of a build share, and the results of completed stages.

use crate::{
    Builder,
    base_images::Bases,
    cache::Key,
    error::{Error, Result},
    filesystem::work_dir::WorkDir,
    receive::BuildInput,
};
use base::sync::IgnorePoison as _;
use driver::{build::IsCancelled, image::Progress};
use model::{Timestamp, image::LocalImage};
use recipe::{Kind, Plan, StageId, StageState, effect::Origin};
use serde_json::Value;
use std::{
    collections::BTreeMap,
    path::PathBuf,
    sync::{
        Arc, Mutex,
        atomic::{AtomicBool, Ordering},
    },
};

/// The state that all stages of one build share.
pub struct BuildSession<'a> {
    /// The builder, with its drivers, cache and options.
    pub builder: &'a Builder,
    /// The build's temporary directory.
    pub work: &'a WorkDir,
    /// The build request and its context.
    pub input: &'a BuildInput,
    /// Whether the build file is a Dockerfile or a recipe.
    pub kind: Kind,
    /// The stages to build.
    pub plan: &'a Plan,
    /// The images that the build starts from or copies from.
    pub bases: &'a Bases,
    /// The callback for progress messages.
    pub progress: Progress<'a>,
    /// Returns true once the client has cancelled the build or disconnected.
    pub is_cancelled: IsCancelled<'a>,
    /// Set when a stage has failed, so that the other stages stop.
    pub failed: AtomicBool,
    /// The stages that have been built so far.
    pub complete: Mutex<BTreeMap<StageId, Arc<BuiltStage>>>,
}

/// The result of a completed stage.
#[derive(Clone, Debug)]
pub struct BuiltStage {
    /// The stage's state after its last step.
    pub state: StageState,
    /// The stage's layers.
    pub chain: LayerChain,
}

/// The layers that a stage has so far, with their cache key and history.
#[derive(Clone, Debug, Default)]
pub struct LayerChain {
    /// The stored image that consists of these layers. `None` while there are no layers.
    pub image: Option<LocalImage>,
    /// The cache key that is computed from all inputs of these layers.
    pub key: Key,
    /// The time at which the top layer was built. `None` if all layers come from the base image.
    pub built_at: Option<Timestamp>,
    /// The creation time of the base image.
    pub base_created: Option<String>,
    /// The image history entries so far.
    pub history: Vec<Value>,
}

impl LayerChain {
    /// Returns the layers' directories, lowest first.
    pub fn layers(&self) -> &[PathBuf] {
        self.image.as_ref().map_or(&[], |image| &image.layers)
    }

    /// Returns the creation time for the image's configuration.
    pub fn created(&self) -> Option<String> {
        self.built_at.map(|made| made.to_string()).or_else(|| self.base_created.clone())
    }
}

impl BuildSession<'_> {
    /// Returns an error if the build was cancelled or another stage has failed.
    pub fn check_cancelled(&self) -> Result<()> {
        if self.failed.load(Ordering::Relaxed) || (self.is_cancelled)() { Err(Error::Cancelled) } else { Ok(()) }
    }

    /// Returns the result of a stage that has already been built.
    pub fn built_stage(&self, id: StageId) -> Result<Arc<BuiltStage>> {
        let complete = self.complete.lock().ignore_poison();
        complete.get(&id).cloned().ok_or_else(|| Error::Invalid(format!("stage {id} is not built yet")))
    }

    /// Returns a stage's name for messages, or its number if it has no name.
    pub fn stage_name(&self, id: StageId) -> String {
        self.plan.stage(id).and_then(|stage| stage.name.clone()).unwrap_or_else(|| id.to_string())
    }

    /// Returns the layers of a copy source. Empty for the build context and `scratch`.
    pub fn layers_of(&self, origin: &Origin) -> Result<Vec<PathBuf>> {
        Ok(match origin {
            Origin::Context | Origin::Scratch => Vec::new(),
            Origin::Stage(id) => self.built_stage(*id)?.chain.layers().to_vec(),
            Origin::Image(name) => self.bases.get(name)?.image.layers.clone(),
        })
    }
}

//! What all stages of a build share, and what becomes of each.

use crate::{
    Builder,
    base_images::Bases,
    cache::Key,
    error::{Error, Result},
    filesystem::work_dir::WorkDir,
    receive::BuildInput,
};
use api::{Timestamp, image::LocalImage};
use base::sync::IgnorePoison as _;
use driver::{build::IsCancelled, image::Progress};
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

/// What all stages of a build share.
pub struct BuildSession<'a> {
    /// Tools, cache, options.
    pub builder: &'a Builder,
    /// The build's directory.
    pub work: &'a WorkDir,
    /// What was asked for, and the context.
    pub input: &'a BuildInput,
    /// The file's language.
    pub kind: Kind,
    /// What is built.
    pub plan: &'a Plan,
    /// Images it begins or copies from.
    pub bases: &'a Bases,
    /// Where progress goes.
    pub progress: Progress<'a>,
    /// Nobody waits any more.
    pub is_cancelled: IsCancelled<'a>,
    /// A stage has failed: the others stop.
    pub failed: AtomicBool,
    /// Stages that are complete.
    pub complete: Mutex<BTreeMap<StageId, Arc<BuiltStage>>>,
}

/// A stage that is complete.
#[derive(Clone, Debug)]
pub struct BuiltStage {
    /// As its last step left it.
    pub state: StageState,
    /// Its layers.
    pub chain: LayerChain,
}

/// Layers so far.
#[derive(Clone, Debug, Default)]
pub struct LayerChain {
    /// An image of them; none while there are none.
    pub image: Option<LocalImage>,
    /// Of all they depend on.
    pub key: Key,
    /// When the uppermost was made by a build.
    pub built_at: Option<Timestamp>,
    /// When the base was.
    pub base_created: Option<String>,
    /// Lines about how they were made.
    pub history: Vec<Value>,
}

impl LayerChain {
    /// Directories of them, lowest first.
    pub fn layers(&self) -> &[PathBuf] {
        self.image.as_ref().map_or(&[], |image| &image.layers)
    }

    /// When the image was made, for its configuration.
    pub fn created(&self) -> Option<String> {
        self.built_at.map(|made| made.to_string()).or_else(|| self.base_created.clone())
    }
}

impl BuildSession<'_> {
    /// Refuses to go on when nobody waits any more.
    pub fn check_cancelled(&self) -> Result<()> {
        if self.failed.load(Ordering::Relaxed) || (self.is_cancelled)() { Err(Error::Cancelled) } else { Ok(()) }
    }

    /// A stage that is complete.
    pub fn built_stage(&self, id: StageId) -> Result<Arc<BuiltStage>> {
        let complete = self.complete.lock().ignore_poison();
        complete.get(&id).cloned().ok_or_else(|| Error::Invalid(format!("stage {id} is not built yet")))
    }

    /// What a stage is called: by its name, or its number.
    pub fn stage_name(&self, id: StageId) -> String {
        self.plan.stage(id).and_then(|stage| stage.name.clone()).unwrap_or_else(|| id.to_string())
    }

    /// Layers of where files come from; none for the context.
    pub fn layers_of(&self, origin: &Origin) -> Result<Vec<PathBuf>> {
        Ok(match origin {
            Origin::Context | Origin::Scratch => Vec::new(),
            Origin::Stage(id) => self.built_stage(*id)?.chain.layers().to_vec(),
            Origin::Image(name) => self.bases.get(name)?.image.layers.clone(),
        })
    }
}

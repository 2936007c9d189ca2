//! Plans a build: which stages are needed, what they are built from, and in which order.

mod graph;
mod names;
mod scope;

pub use scope::PROXY_ARGS;
pub(crate) use scope::Scope;

use crate::{
    dockerfile::{
        Dockerfile, Section,
        instruction::{Instruction, Pair, Verb},
    },
    effect::Origin,
    error::{Error, Problem},
    parse::{self, mount},
    stage_id::StageId,
    suggest,
    value::platform::Platform,
};
use graph::{Edge, Graph};
use model::error::suggest::nearest;
use names::StageNames;
use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

/// The options of one build.
#[derive(Clone, Debug)]
pub struct Options {
    /// The stage to build, by name or number. The default is the last stage.
    pub target: Option<String>,
    /// The values of `--build-arg`, by name.
    pub build_args: BTreeMap<String, String>,
    /// The platform that the image is built for.
    pub platform: Platform,
    /// The platform that the builder runs on.
    pub build_platform: Platform,
    /// The `ONBUILD` triggers of the base images fetched so far, by normalised image name. Triggers may need further stages, so
    /// the caller must plan again when it finds a base image that has triggers.
    pub triggers: BTreeMap<String, Vec<String>>,
    /// The values of `--label`, which are added to the labels of the final image.
    pub labels: BTreeMap<String, String>,
}

impl Options {
    /// Creates options that build the last stage for the builder's own platform, without build arguments.
    pub fn new(platform: Platform) -> Self {
        let build_platform = platform.clone();
        Self {
            target: None,
            build_args: BTreeMap::new(),
            platform,
            build_platform,
            triggers: BTreeMap::new(),
            labels: BTreeMap::new(),
        }
    }
}

/// The base that a stage is built on.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Base {
    /// An image, identified by its normalised name.
    Image(String),
    /// Another stage of the plan.
    Stage(StageId),
    /// An empty file system (`FROM scratch`).
    Scratch,
}

/// A stage that has to be built.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Stage {
    pub id: StageId,
    /// The name from `FROM … AS name`, if any.
    pub name: Option<String>,
    /// The line number of the stage's `FROM`.
    pub line: u32,
    pub base: Base,
    /// The platform that the stage is built for.
    pub platform: Platform,
    /// The stages that must be built first: the base stage, and any that this stage copies or mounts from.
    pub needs: BTreeSet<StageId>,
    /// The images that this stage copies or mounts from.
    pub images: BTreeSet<String>,
    /// The stage's own instructions, without its base's `ONBUILD` triggers; see [`crate::StageState::instructions`].
    pub instructions: Vec<Instruction>,
}

/// The stages that a build needs, in dependency order.
#[derive(Clone, Debug)]
pub struct Plan {
    /// The stages in an order in which they can be built sequentially. The target is last.
    pub stages: Vec<Stage>,
    /// The stage that becomes the final image.
    pub target: StageId,
    /// The build arguments that were passed but that the file does not declare.
    pub unused: Vec<String>,
    pub(crate) scope: Arc<Scope>,
}

impl Plan {
    /// Plans the stages that are needed to build the target of `file`.
    pub fn new(file: &Dockerfile, options: &Options) -> Result<Self, Error> {
        let names = StageNames::new(file);
        let target = find_target(file, &names, options)?;
        let scope = Scope::new(file, options, names, target)?;
        let mut stages = Vec::new();
        let mut graph = Graph::default();
        for (section, index) in file.sections.iter().zip(0..) {
            let stage = draft_stage(&scope, section, StageId(index), &stages)
                .map_err(|problem| file.location(section.first).error(problem))?;
            let edges = dependency_edges(&scope, &stage, options)?;
            stages.push(with_dependencies(stage, &edges));
            graph.add(edges);
        }
        graph.check(file)?;
        let needed = graph.reachable(target);
        stages.retain(|stage| needed.contains(&stage.id));
        if let Some(stage) = stages.iter_mut().find(|stage| stage.id == target && !options.labels.is_empty()) {
            stage.instructions.push(label_instruction(&options.labels, stage.line));
        }
        let unused = scope.unused_args(file);
        Ok(Self { stages, target, unused, scope: Arc::new(scope) })
    }

    pub fn stage(&self, id: StageId) -> Option<&Stage> {
        self.stages.iter().find(|stage| stage.id == id)
    }

    /// Returns the unbuilt stages whose dependencies are all in `complete`. They can be built in parallel.
    pub fn ready(&self, complete: &BTreeSet<StageId>) -> Vec<StageId> {
        let ready = |stage: &&Stage| !complete.contains(&stage.id) && stage.needs.is_subset(complete);
        self.stages.iter().filter(ready).map(|stage| stage.id).collect()
    }

    /// Returns the images that the plan uses, with their platforms. A base image has its stage's platform, and images that are
    /// copied or mounted from have the build's target platform.
    pub fn images(&self) -> BTreeSet<(String, Platform)> {
        let mut images = BTreeSet::new();
        for stage in &self.stages {
            if let Base::Image(name) = &stage.base {
                images.insert((name.clone(), stage.platform.clone()));
            }
            images.extend(stage.images.iter().map(|name| (name.clone(), self.scope.platform.clone())));
        }
        images
    }

    /// Returns the stage name that is most similar to `image`, as a suggestion when the image does not exist.
    pub fn nearest_stage(&self, image: &str) -> Option<&str> {
        nearest(image.strip_suffix(":latest").unwrap_or(image), self.scope.names.all())
    }
}

/// Creates a `LABEL` instruction that sets `labels`. Names and values are single-quoted, so that they are not expanded.
fn label_instruction(labels: &BTreeMap<String, String>, line: u32) -> Instruction {
    let quoted = |text: &str| format!("'{}'", text.replace('\'', "'\"'\"'"));
    let pairs = labels.iter().map(|(name, value)| Pair { name: quoted(name), value: quoted(value), legacy: false });
    let text = labels.iter().map(|(name, value)| format!(" {name}={value}")).collect::<String>();
    Instruction { first: line, last: line, text: format!("LABEL{text}"), verb: Verb::Label(pairs.collect()) }
}

/// Returns the stage that `options` selects as the target, by default the last one.
fn find_target(file: &Dockerfile, names: &StageNames, options: &Options) -> Result<StageId, Error> {
    let last = StageId(file.sections.len().saturating_sub(1));
    let Some(name) = options.target.as_deref().filter(|name| !name.is_empty()) else { return Ok(last) };
    names.find(name).ok_or_else(|| {
        let all: Vec<&str> = names.all().collect();
        let hint = if all.is_empty() { ": no stage has a name".to_owned() } else { suggest::hint(name, "there are", &all) };
        crate::Location::File(file.kind).error(Problem::NoTarget { name: name.to_owned(), hint })
    })
}

/// Creates a stage with its base and platform resolved, but without its dependencies.
fn draft_stage(scope: &Scope, section: &Section, id: StageId, earlier_stages: &[Stage]) -> Result<Stage, Problem> {
    let base = scope.resolve_base(&section.opening.base, id)?;
    let platform = match (&section.opening.platform, &base) {
        (_, Base::Stage(of)) => earlier_stages.get(of.0).map_or_else(|| scope.platform.clone(), |stage| stage.platform.clone()),
        (Some(text), _) => scope.resolve_platform(text)?,
        (None, _) => scope.platform.clone(),
    };
    let name = section.opening.name.clone();
    let instructions = section.instructions.clone();
    Ok(Stage { id, name, line: section.first, base, platform, needs: BTreeSet::new(), images: BTreeSet::new(), instructions })
}

/// Returns a stage's dependencies on other stages and images, each with the line that causes it.
fn dependency_edges(scope: &Scope, stage: &Stage, options: &Options) -> Result<Vec<Edge>, Error> {
    let mut edges = Vec::new();
    if let Base::Stage(base) = stage.base {
        edges.push(Edge { stage: stage.id, origin: Origin::Stage(base), line: stage.line });
    }
    for (verb, line) in verbs_with_triggers(scope, stage, options)? {
        let from = |what, name: &str| {
            let origin = scope.resolve_origin(what, name);
            origin.map(|origin| Edge { stage: stage.id, origin, line }).map_err(|problem| scope.location(line).error(problem))
        };
        match &verb {
            Verb::Copy(copying) => edges.extend(copying.from.as_deref().map(|name| from("COPY --from", name)).transpose()?),
            Verb::Run(running) => {
                for text in &running.mounts {
                    let name = mount::parse_origin(text).map_err(|problem| scope.location(line).error(problem))?;
                    edges.extend(name.map(|name| from("RUN --mount from", &name)).transpose()?);
                }
            }
            _ => {}
        }
    }
    Ok(edges)
}

/// Returns the known `ONBUILD` triggers of a stage's base, followed by the stage's own instructions, each with its line number.
fn verbs_with_triggers(scope: &Scope, stage: &Stage, options: &Options) -> Result<Vec<(Verb, u32)>, Error> {
    let triggers = match &stage.base {
        Base::Image(name) => options.triggers.get(name).cloned().unwrap_or_default(),
        Base::Stage(base) => scope.triggers(*base),
        Base::Scratch => Vec::new(),
    };
    let triggers = triggers.iter().map(|text| parse::parse_trigger(text).map(|verb| (verb, stage.line)));
    let triggers = triggers.collect::<Result<Vec<_>, _>>().map_err(|problem| scope.location(stage.line).error(problem))?;
    Ok(triggers.into_iter().chain(stage.instructions.iter().map(|one| (one.verb.clone(), one.first))).collect())
}

/// Fills in the stage's `needs` and `images` from `edges`.
fn with_dependencies(mut stage: Stage, edges: &[Edge]) -> Stage {
    for edge in edges {
        match &edge.origin {
            Origin::Stage(id) => drop(stage.needs.insert(*id)),
            Origin::Image(name) => drop(stage.images.insert(name.clone())),
            Origin::Context | Origin::Scratch => {}
        }
    }
    stage
}

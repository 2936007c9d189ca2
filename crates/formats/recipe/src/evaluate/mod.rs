//! Evaluates the instructions of a stage, and tracks the image configuration that they produce.
//!
//! A base image's environment is only known after the image is pulled. Evaluation is therefore incremental: it starts from the
//! base's configuration and processes one instruction at a time.

mod files;
mod metadata;
mod run;

use crate::{
    config::Config,
    dockerfile::instruction::{Instruction, Verb},
    effect::Effect,
    error::{Error, Problem},
    expand::{self, MAX_TOTAL_EXPANDED_BYTES},
    parse,
    paths::path,
    plan::{Plan, Scope, Stage},
    stage_id::StageId,
};
use std::{collections::BTreeMap, sync::Arc};

/// The shell for commands in shell form, unless `SHELL` sets another.
pub const DEFAULT_SHELL: [&str; 2] = ["/bin/sh", "-c"];

/// The value of `PATH` if the base image does not set one.
pub const DEFAULT_PATH: &str = "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin";

/// The evaluation state of a stage that is being built.
#[derive(Clone, Debug)]
pub struct StageState {
    scope: Arc<Scope>,
    stage: StageId,
    config: Config,
    author: Option<String>,
    /// The environment variables of `config`, indexed by name.
    variables: BTreeMap<String, String>,
    /// The build arguments that this stage or one of its base stages declared.
    arguments: BTreeMap<String, Option<String>>,
    /// Whether this stage set `CMD` itself. `ENTRYPOINT` only clears an inherited `CMD`.
    has_cmd: bool,
    instructions: Vec<Instruction>,
    expanded_bytes: usize,
}

impl StageState {
    /// Starts a stage from its base image's configuration, or from the default configuration for `scratch`. The base's `ONBUILD`
    /// triggers become the first instructions.
    pub fn from_config(plan: &Plan, stage: &Stage, base: Config) -> Result<Self, Error> {
        let mut state = Self {
            scope: Arc::clone(&plan.scope),
            stage: stage.id,
            config: base,
            author: None,
            variables: BTreeMap::new(),
            arguments: BTreeMap::new(),
            has_cmd: false,
            instructions: Vec::new(),
            expanded_bytes: 0,
        };
        state.inherit_from_base(plan, stage)?;
        Ok(state)
    }

    /// Starts a stage from the final state of its base stage.
    pub fn from_stage(plan: &Plan, stage: &Stage, base: &Self) -> Result<Self, Error> {
        let mut state = base.clone();
        (state.stage, state.has_cmd) = (stage.id, false);
        state.inherit_from_base(plan, stage)?;
        Ok(state)
    }

    /// Turns the base's `ONBUILD` triggers into instructions, and fills in a missing `PATH` and working directory.
    fn inherit_from_base(&mut self, plan: &Plan, stage: &Stage) -> Result<(), Error> {
        let location = self.scope.location(stage.line);
        self.instructions.clear();
        for text in std::mem::take(&mut self.config.on_build) {
            let verb = parse::parse_trigger(&text).map_err(|problem| location.error(problem))?;
            self.check_trigger_origins(plan, &verb).map_err(|problem| location.error(problem))?;
            self.instructions.push(Instruction { first: stage.line, last: stage.line, text: format!("ONBUILD {text}"), verb });
        }
        self.instructions.extend(stage.instructions.iter().cloned());
        if self.config.variable("PATH").is_none() {
            self.config.set_variable("PATH", DEFAULT_PATH);
        }
        self.config.working_dir = path::clean(&path::resolve("/", &self.config.working_dir));
        self.variables.clear();
        for entry in &self.config.env {
            let (name, value) = entry.split_once('=').unwrap_or((entry, ""));
            self.variables.insert(name.to_owned(), value.to_owned());
        }
        Ok(())
    }

    /// Rejects an `ONBUILD` trigger that copies or mounts from a stage that the plan does not list as a dependency of this one.
    fn check_trigger_origins(&self, plan: &Plan, verb: &Verb) -> Result<(), Problem> {
        let needs = plan.stage(self.stage).map(|stage| &stage.needs);
        for origin in self.origins(verb)? {
            if let crate::effect::Origin::Stage(id) = origin
                && !needs.is_some_and(|needs| needs.contains(&id))
            {
                return Err(Problem::TriggerStage { name: self.scope.names.display_name(id) });
            }
        }
        Ok(())
    }

    /// Returns the instructions to run, in order: the base's `ONBUILD` triggers, then the stage's own instructions.
    pub fn instructions(&self) -> Vec<Instruction> {
        self.instructions.clone()
    }

    /// Evaluates one instruction: updates the configuration and returns the work that the executor must do.
    pub fn step(&mut self, instruction: &Instruction) -> Result<Effect, Error> {
        let location = self.scope.location(instruction.first);
        self.evaluate(&instruction.verb).map_err(|problem| location.error(problem))
    }

    fn evaluate(&mut self, verb: &Verb) -> Result<Effect, Problem> {
        match verb {
            Verb::Run(running) => self.evaluate_run(running),
            Verb::Copy(copying) => self.evaluate_copy(copying),
            Verb::Add(adding) => self.evaluate_add(adding),
            Verb::Workdir(path) => self.evaluate_workdir(path),
            other => self.apply_metadata(other).map(|()| Effect::Metadata),
        }
    }

    /// Returns the image configuration after the instructions evaluated so far.
    pub const fn config(&self) -> &Config {
        &self.config
    }

    /// Returns the author from `MAINTAINER`, if any. The image's JSON stores it outside the `config` object.
    pub fn author(&self) -> Option<&str> {
        self.author.as_deref()
    }

    /// Looks up a variable in the image's environment, then in the build arguments. As Docker's reference specifies, `ENV` always
    /// overrides `ARG`.
    fn variable(&self, name: &str) -> Option<String> {
        self.variables.get(name).or_else(|| self.arguments.get(name).and_then(Option::as_ref)).cloned()
    }

    /// Expands the variables in `text`, and counts the result against the stage's limit on the total size of expanded text.
    fn expand(&mut self, text: &str) -> Result<String, Problem> {
        let expanded = expand::word(text, self.scope.escape, &|name| self.variable(name))?;
        self.count_expanded_bytes(expanded.len())?;
        Ok(expanded)
    }

    /// Expands `text`, and returns an error if the result is empty.
    fn expand_non_empty(&mut self, instruction: &'static str, text: &str) -> Result<String, Problem> {
        let expanded = self.expand(text)?;
        if expanded.is_empty() { Err(Problem::EmptyValue { instruction, text: text.to_owned() }) } else { Ok(expanded) }
    }

    fn expand_optional(&mut self, text: Option<&String>) -> Result<Option<String>, Problem> {
        let expanded = text.map(|text| self.expand(text)).transpose()?;
        Ok(expanded.filter(|text| !text.is_empty()))
    }

    fn count_expanded_bytes(&mut self, bytes: usize) -> Result<(), Problem> {
        self.expanded_bytes = self.expanded_bytes.saturating_add(bytes);
        if self.expanded_bytes > MAX_TOTAL_EXPANDED_BYTES {
            Err(Problem::TotalTooLong { max: MAX_TOTAL_EXPANDED_BYTES })
        } else {
            Ok(())
        }
    }
}

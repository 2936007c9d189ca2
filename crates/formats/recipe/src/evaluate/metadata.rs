//! Evaluates `WORKDIR`, and the instructions that only change the image configuration.

use super::{DEFAULT_SHELL, StageState};
use crate::{
    config::Health,
    dockerfile::instruction::{Argument, CommandLine, Healthcheck, HealthcheckTiming, Pair, Verb},
    effect::{Effect, Workdir},
    error::Problem,
    expand,
    paths::path,
    value::{port, signal},
};
use model::spec::limits::{ENV_ENTRIES, ENV_VALUE};

/// The number of bytes that one exposed port counts against the stage's limit on the total size of expanded text.
const BYTES_PER_PORT: usize = 16;

impl StageState {
    pub(super) fn apply_metadata(&mut self, verb: &Verb) -> Result<(), Problem> {
        match verb {
            Verb::Env(pairs) => self.apply_env(pairs)?,
            Verb::Label(pairs) => {
                let labels = self.expand_pairs(pairs)?;
                self.config.labels.extend(labels);
            }
            Verb::Arg(arguments) => arguments.iter().try_for_each(|argument| self.declare_arg(argument))?,
            Verb::Maintainer(name) => self.author = Some(name.clone()),
            Verb::Cmd(line) => (self.config.cmd, self.has_cmd) = (self.argv(line), true),
            Verb::Entrypoint(line) => {
                self.config.entrypoint = self.argv(line);
                if !self.has_cmd {
                    self.config.cmd.clear();
                }
            }
            Verb::Shell(words) => self.config.shell.clone_from(words),
            Verb::Expose(words) => self.expose_ports(words)?,
            Verb::Volume(paths) => {
                for path in paths {
                    let path = self.expand_non_empty("VOLUME", path)?;
                    self.config.volumes.insert(path);
                }
            }
            Verb::User(name) => self.config.user = self.expand(name)?,
            Verb::StopSignal(name) => {
                let name = self.expand_non_empty("STOPSIGNAL", name)?;
                signal::check(&name)?;
                self.config.stop_signal = name;
            }
            Verb::Healthcheck(check) => self.config.healthcheck = Some(health_config(check)),
            Verb::Onbuild(text) => self.config.on_build.push(text.clone()),
            Verb::Run(_) | Verb::Copy(_) | Verb::Add(_) | Verb::Workdir(_) => {}
        }
        Ok(())
    }

    /// Returns a command's argument vector: exec form as it is, and shell form wrapped in the shell.
    pub(super) fn argv(&self, line: &CommandLine) -> Vec<String> {
        match line {
            CommandLine::Exec(words) => words.clone(),
            CommandLine::Shell(text) => self.shell_argv(text),
        }
    }

    pub(super) fn shell_argv(&self, text: &str) -> Vec<String> {
        let default = || DEFAULT_SHELL.map(str::to_owned).to_vec();
        let mut argv = if self.config.shell.is_empty() { default() } else { self.config.shell.clone() };
        argv.push(text.to_owned());
        argv
    }

    /// Expands all names and values of one instruction before any of them is set.
    fn expand_pairs(&mut self, pairs: &[Pair]) -> Result<Vec<(String, String)>, Problem> {
        let expand = |pair: &Pair| Ok((self.expand(&pair.name)?, self.expand(&pair.value)?));
        pairs.iter().map(expand).collect()
    }

    fn apply_env(&mut self, pairs: &[Pair]) -> Result<(), Problem> {
        for (name, value) in self.expand_pairs(pairs)? {
            if name.is_empty() {
                return Err(Problem::NoName { instruction: "ENV", word: format!("={value}") });
            }
            if value.len() > ENV_VALUE {
                return Err(Problem::TooLong { what: "ENV", size: value.len(), max: ENV_VALUE });
            }
            self.config.set_variable(&name, &value);
            self.variables.insert(name, value);
        }
        if self.config.env.len() > ENV_ENTRIES { Err(Problem::TooManyVariables { max: ENV_ENTRIES }) } else { Ok(()) }
    }

    /// Declares a build argument. Its value comes from `--build-arg`, else from its default, else from the global argument of the
    /// same name.
    fn declare_arg(&mut self, argument: &Argument) -> Result<(), Problem> {
        let name = &argument.name;
        let value = match (self.scope.build_args.get(name), &argument.default) {
            (Some(passed), _) => Some(passed.clone()),
            (None, Some(default)) => Some(self.expand(default)?),
            (None, None) => self.scope.globals.get(name).cloned(),
        };
        if let Some(size) = value.as_ref().map(String::len).filter(|size| *size > ENV_VALUE) {
            return Err(Problem::TooLong { what: "ARG", size, max: ENV_VALUE });
        }
        // An argument that is redeclared without a value keeps its previous value.
        let old = self.arguments.remove(name).flatten();
        self.arguments.insert(name.clone(), value.or(old));
        if self.arguments.len() > ENV_ENTRIES { Err(Problem::TooManyVariables { max: ENV_ENTRIES }) } else { Ok(()) }
    }

    fn expose_ports(&mut self, words: &[String]) -> Result<(), Problem> {
        for word in words {
            let expanded = expand::words(word, self.scope.escape, &|name| self.variable(name))?;
            for word in expanded {
                let ports = port::parse_ports(&word)?;
                // A short port range can expand to thousands of entries, so count them against the size limit.
                self.count_expanded_bytes(ports.numbers.len() * BYTES_PER_PORT)?;
                self.config.exposed_ports.extend(ports.config_keys());
            }
        }
        Ok(())
    }

    /// Evaluates `WORKDIR`, relative to the current working directory. The root always exists, so it needs no layer.
    pub(super) fn evaluate_workdir(&mut self, path: &str) -> Result<Effect, Problem> {
        let path = self.expand_non_empty("WORKDIR", path)?;
        let path = path::clean(&path::resolve(&self.config.working_dir, &path));
        self.config.working_dir.clone_from(&path);
        let made = Workdir { path, owner: self.config.user.clone() };
        Ok(if made.path == "/" { Effect::Metadata } else { Effect::Workdir(made) })
    }
}

fn health_config(check: &Healthcheck) -> Health {
    match check {
        Healthcheck::None => Health { test: vec!["NONE".to_owned()], ..Health::default() },
        Healthcheck::Command { line, times } => {
            let test = match line {
                CommandLine::Exec(words) => std::iter::once("CMD".to_owned()).chain(words.iter().cloned()).collect(),
                CommandLine::Shell(text) => vec!["CMD-SHELL".to_owned(), text.clone()],
            };
            let HealthcheckTiming { interval, timeout, start_period, start_interval, retries } = *times;
            Health { test, interval, timeout, start_period, start_interval, retries }
        }
    }
}

//! Evaluates `RUN`: its command, environment and mounts.

use super::StageState;
use crate::{
    dockerfile::instruction::{CommandLine, RunInstruction, Verb},
    effect::{Effect, Mount, Origin, Run, Script},
    error::Problem,
    expand,
    lexer::heredoc,
    parse::mount::{self, MountOptions, Type},
    paths::path,
    plan::PROXY_ARGS,
};
use std::cell::Cell;

/// The directory where heredoc scripts are mounted. It is the same as Docker's, because scripts can see their own path.
const SCRIPTS_DIR: &str = "/dev/pipes";
const CACHE_MODE: u32 = 0o755;
const SECRET_MODE: u32 = 0o400;
const SECRETS_DIR: &str = "/run/secrets";

impl StageState {
    pub(super) fn evaluate_run(&mut self, running: &RunInstruction) -> Result<Effect, Problem> {
        let (argv, files) = self.command(running);
        let mounts = running.mounts.iter().map(|text| self.resolve_mount(text)).collect::<Result<_, _>>()?;
        Ok(Effect::Run(Run {
            argv,
            env: self.environment(),
            proxies: self.proxies(),
            user: self.config.user.clone(),
            workdir: self.config.working_dir.clone(),
            mounts,
            files,
            network: running.network,
        }))
    }

    /// Returns the argument vector and the script files of a `RUN`. A heredoc that is the whole command runs as a script if it
    /// starts with `#!`, and otherwise in the shell. Other heredocs are left for the shell to interpret.
    fn command(&self, running: &RunInstruction) -> (Vec<String>, Vec<Script>) {
        let CommandLine::Shell(line) = &running.line else { return (self.argv(&running.line), Vec::new()) };
        match running.heredocs.as_slice() {
            [] => (self.shell_argv(line), Vec::new()),
            [first, ..] if heredoc::parse_marker(line).is_some() => {
                let content = first.chomped();
                if !content.starts_with("#!") {
                    return (self.shell_argv(&content), Vec::new());
                }
                let name = if first.name.contains('/') { "script" } else { &first.name };
                let path = format!("{SCRIPTS_DIR}/{name}");
                (vec![path.clone()], vec![Script { path, content }])
            }
            several => {
                let mut text = line.clone();
                for heredoc in several {
                    text.push_str(&format!("\n{}{}", heredoc.content, heredoc.name));
                }
                (self.shell_argv(&text), Vec::new())
            }
        }
    }

    /// Returns the image's environment variables, followed by the build arguments that they do not override.
    fn environment(&self) -> Vec<String> {
        let argument = |(name, value): (&String, &Option<String>)| {
            let value = value.as_ref().filter(|_| !self.variables.contains_key(name))?;
            Some(format!("{name}={value}"))
        };
        self.config.env.iter().cloned().chain(self.arguments.iter().filter_map(argument)).collect()
    }

    /// Returns the proxy variables that were passed to the build but not declared. Each is set in upper and lower case, because
    /// programs differ in which they read.
    fn proxies(&self) -> Vec<String> {
        let one = |name: &&str| {
            if self.variables.contains_key(*name) || self.arguments.contains_key(*name) {
                return None;
            }
            let other = if name.ends_with('Y') { name.to_ascii_lowercase() } else { name.to_ascii_uppercase() };
            let value = self.scope.build_args.get(*name).or_else(|| self.scope.build_args.get(&other))?;
            Some(format!("{name}={value}"))
        };
        PROXY_ARGS.iter().filter_map(one).collect()
    }

    /// Returns the stages and images that a `COPY` or `RUN` instruction reads files from.
    pub(super) fn origins(&self, verb: &Verb) -> Result<Vec<Origin>, Problem> {
        match verb {
            Verb::Copy(copying) => copying.from.iter().map(|name| self.scope.resolve_origin("COPY --from", name)).collect(),
            Verb::Run(running) => {
                let names = running.mounts.iter().map(|text| mount::parse_origin(text)).collect::<Result<Vec<_>, _>>()?;
                names.iter().flatten().map(|name| self.scope.resolve_origin("RUN --mount from", name)).collect()
            }
            _ => Ok(Vec::new()),
        }
    }

    fn resolve_mount(&mut self, text: &str) -> Result<Mount, Problem> {
        let spent = Cell::new(0);
        let expand = |value: &str| {
            let value = expand::word(value, self.scope.escape, &|name| self.variable(name))?;
            spent.set(spent.get() + value.len());
            Ok(value)
        };
        let options = mount::parse_mount(text, &expand)?;
        self.count_expanded_bytes(spent.get())?;
        let from = match (&options.from, options.kind) {
            (Some(name), _) => self.scope.resolve_origin("RUN --mount from", name)?,
            (None, Type::Cache) => Origin::Scratch,
            (None, _) => Origin::Context,
        };
        match options.kind {
            Type::Bind => {
                let (source, target, read_only) =
                    (mount_source(&from, &options)?, self.mount_target(&options)?, options.read_only);
                Ok(Mount::Bind { from, source, target, read_only })
            }
            Type::Cache => self.cache_mount(from, options),
            Type::Tmpfs => Ok(Mount::Tmpfs { target: self.mount_target(&options)?, size: options.size }),
            Type::Secret => Ok(self.secret_mount(options)),
        }
    }

    fn cache_mount(&self, from: Origin, options: MountOptions) -> Result<Mount, Problem> {
        let target = self.mount_target(&options)?;
        Ok(Mount::Cache {
            source: mount_source(&from, &options)?,
            target,
            from,
            id: options.id.unwrap_or_else(|| path::clean(options.target.as_deref().unwrap_or_default())),
            sharing: options.sharing,
            read_only: options.read_only,
            mode: options.mode.unwrap_or(CACHE_MODE),
            uid: options.uid.unwrap_or_default(),
            gid: options.gid.unwrap_or_default(),
        })
    }

    fn secret_mount(&self, options: MountOptions) -> Mount {
        let last = |path: &str| path.rsplit('/').next().unwrap_or_default().to_owned();
        let id = options.id.or(options.source).unwrap_or_else(|| last(options.target.as_deref().unwrap_or_default()));
        let default = || options.env.is_none().then(|| format!("{SECRETS_DIR}/{}", last(&id)));
        let target = options.target.or_else(default).map(|target| path::clean(&path::resolve(&self.config.working_dir, &target)));
        Mount::Secret {
            target,
            env: options.env,
            required: options.required,
            mode: options.mode.unwrap_or(SECRET_MODE),
            uid: options.uid.unwrap_or_default(),
            gid: options.gid.unwrap_or_default(),
            id,
        }
    }

    fn mount_target(&self, options: &MountOptions) -> Result<String, Problem> {
        let target = path::clean(&path::resolve(&self.config.working_dir, options.target.as_deref().unwrap_or_default()));
        if target == "/" { Err(Problem::MountRoot) } else { Ok(target) }
    }
}

/// Makes a mount's source path relative to the root of the context, stage or image `from`. Escaping the context is an error; in a
/// stage or image, `..` stops at the root.
fn mount_source(from: &Origin, options: &MountOptions) -> Result<String, Problem> {
    let text = options.source.as_deref().unwrap_or_default();
    match from {
        Origin::Context => crate::parse::files::resolve_in_context("RUN --mount source", text),
        _ => Ok(path::clamp_to_root(text)),
    }
}

//! Parsed Dockerfile instructions, with their variables not yet expanded.

use crate::lexer::heredoc::Heredoc;
use serde::{Deserialize, Serialize};

/// An instruction with its position in the file.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Instruction {
    /// The number of the instruction's first line, counted from 1.
    pub first: u32,
    /// The number of the instruction's last line.
    pub last: u32,
    /// The source text, including comments, continuation lines and heredocs.
    pub text: String,
    /// The kind of instruction and its arguments.
    pub verb: Verb,
}

/// The kind of an instruction, with its arguments. Strings still contain their quotes and unexpanded variables.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Verb {
    /// `ADD`: copies files from the context and unpacks its archives, or downloads files.
    Add(AddInstruction),
    /// `ARG`: declares build arguments.
    Arg(Vec<Argument>),
    /// `CMD`: sets the default command.
    Cmd(CommandLine),
    /// `COPY`: copies files from the context, a stage or an image.
    Copy(CopyInstruction),
    /// `ENTRYPOINT`: sets the program that the container runs.
    Entrypoint(CommandLine),
    /// `ENV`: sets environment variables that are stored in the image.
    Env(Vec<Pair>),
    /// `EXPOSE`: declares the ports that the container listens on.
    Expose(Vec<String>),
    /// `HEALTHCHECK`: sets or disables the image's health check.
    Healthcheck(Healthcheck),
    /// `LABEL`: sets labels on the image.
    Label(Vec<Pair>),
    /// `MAINTAINER`: sets the image's author.
    Maintainer(String),
    /// `ONBUILD`: stores an instruction that runs when another build uses this image as its base.
    Onbuild(String),
    /// `RUN`: runs a command and stores its changes as a layer.
    Run(RunInstruction),
    /// `SHELL`: sets the shell for commands that are not written as a JSON list.
    Shell(Vec<String>),
    /// `STOPSIGNAL`: sets the signal that stops the container.
    StopSignal(String),
    /// `USER`: sets the user that later commands run as.
    User(String),
    /// `VOLUME`: declares directories that outlive the container.
    Volume(Vec<String>),
    /// `WORKDIR`: sets the working directory of later commands.
    Workdir(String),
}

/// One `name=value` pair of `ENV` or `LABEL`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Pair {
    pub name: String,
    pub value: String,
    /// Whether the pair was written in the legacy form `ENV name value`, without `=`.
    pub legacy: bool,
}

/// A build argument that is declared with `ARG`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Argument {
    pub name: String,
    /// The value to use when `--build-arg` does not set one.
    pub default: Option<String>,
}

/// A command in exec form or shell form.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum CommandLine {
    /// Exec form: a program and its arguments, run without a shell.
    Exec(Vec<String>),
    /// Shell form: a command line that is passed to the shell.
    Shell(String),
}

/// A parsed `RUN` instruction.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RunInstruction {
    pub line: CommandLine,
    /// The heredocs that follow the instruction.
    pub heredocs: Vec<Heredoc>,
    /// The unparsed values of the `--mount` flags; see [`crate::parse::mount`].
    pub mounts: Vec<String>,
    pub network: Network,
}

/// The network mode of a `RUN` command.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Network {
    /// The builder's default network.
    #[default]
    Default,
    /// No network access.
    None,
    /// The server's own network.
    Host,
}

/// The arguments that `COPY` and `ADD` have in common.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Files {
    /// The source paths and patterns, in order. `ADD` also accepts URLs.
    pub sources: Vec<String>,
    /// The heredoc files, which are copied after the sources.
    pub inline: Vec<Heredoc>,
    /// The destination path.
    pub to: String,
    /// The value of `--chown`.
    pub owner: Option<String>,
    /// The value of `--chmod`.
    pub mode: Option<String>,
    /// Whether `--link` is set.
    pub link: bool,
    /// The values of all `--exclude` flags.
    pub excludes: Vec<String>,
}

/// A parsed `COPY` instruction.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct CopyInstruction {
    pub files: Files,
    /// The value of `--from`: a stage or image to copy from instead of the context.
    pub from: Option<String>,
    /// Whether `--parents` is set, which preserves the parent directories of the sources.
    pub parents: bool,
}

/// A parsed `ADD` instruction.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct AddInstruction {
    pub files: Files,
    /// The value of `--checksum`, which requires a single URL as the source.
    pub checksum: Option<String>,
    /// The value of `--keep-git-dir`.
    pub keep_git_dir: Option<bool>,
    /// The value of `--unpack`. By default, local archives are unpacked and downloaded ones are not.
    pub unpack: Option<bool>,
}

/// A parsed `HEALTHCHECK` instruction.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Healthcheck {
    /// Disables the health check, including one inherited from the base image.
    None,
    /// A command that exits with 0 when the container is healthy.
    Command { line: CommandLine, times: HealthcheckTiming },
}

/// The timing options of `HEALTHCHECK`. Durations are in nanoseconds, as in image configurations, and 0 means unset.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct HealthcheckTiming {
    /// The time between two checks.
    pub interval: u64,
    /// The timeout for one check.
    pub timeout: u64,
    /// The time after the container starts during which failures do not count.
    pub start_period: u64,
    /// The time between two checks during the start period.
    pub start_interval: u64,
    /// The number of consecutive failures after which the container is unhealthy.
    pub retries: u32,
}

//! Effects: the work that each build step requires of the executor, with all variables expanded.

use crate::{dockerfile::instruction::Network, parse::mount::Sharing, stage_id::StageId, value::mode::Mode};
use serde::{Deserialize, Serialize};

/// The work that one build step requires, with all variables expanded.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Effect {
    /// Run a command and store its changes as a layer.
    Run(Run),
    /// Copy files into a new layer.
    Copy(CopyEffect),
    /// Copy or download files into a new layer.
    Add(AddEffect),
    /// Create a directory and its parents, if missing, in a new layer.
    Workdir(Workdir),
    /// The step only changes the image configuration and creates no layer.
    Metadata,
}

/// The command of a `RUN` step, with its environment.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Run {
    /// The program and its arguments.
    pub argv: Vec<String>,
    /// The image's environment variables and the build arguments, as `NAME=value`.
    pub env: Vec<String>,
    /// Proxy variables that were passed to the build but not declared with `ARG`. They are not part of the cache key.
    pub proxies: Vec<String>,
    /// The user that the command runs as. Empty means root.
    pub user: String,
    /// The absolute working directory.
    pub workdir: String,
    /// The mounts that exist only while the command runs, in order.
    pub mounts: Vec<Mount>,
    /// Heredoc scripts, which are mounted at their paths while the command runs and hide anything else there.
    pub files: Vec<Script>,
    /// The command's network mode.
    pub network: Network,
}

/// A heredoc script, which exists as a file only while a command runs.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Script {
    /// The absolute path. The file is read-only, and executable by all users.
    pub path: String,
    pub content: String,
}

/// The place that a step copies or mounts files from.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Origin {
    /// The build context, without the files that `.dockerignore` excludes.
    Context,
    /// The final file system of another stage in this plan.
    Stage(StageId),
    /// An image, identified by its normalised name.
    Image(String),
    /// An empty file system.
    Scratch,
}

/// A mount that exists only while a command runs. Targets are absolute, and sources are relative to the root of the context,
/// stage or image that they come from.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Mount {
    /// Files from the context, a stage or an image. Writes to the mount are discarded afterwards.
    Bind {
        from: Origin,
        /// The path within the context, stage or image that is mounted from; `.` selects all of it.
        source: String,
        target: String,
        read_only: bool,
    },
    /// A cache directory that persists between builds.
    Cache {
        /// The name that identifies the cache across builds.
        id: String,
        target: String,
        /// The stage or image that provides the cache's initial content. With [`Origin::Scratch`] the cache starts empty.
        from: Origin,
        /// The path within `from` that holds the initial content.
        source: String,
        /// How concurrent builds share the cache.
        sharing: Sharing,
        read_only: bool,
        /// The permissions of the cache directory. Like `uid` and `gid`, they apply only when it is created.
        mode: u32,
        uid: u32,
        gid: u32,
    },
    /// A build secret, exposed as a file, an environment variable or both.
    Secret {
        /// The name under which the secret was passed to the build.
        id: String,
        /// The path of the file that holds the secret.
        target: Option<String>,
        /// The environment variable that holds the secret.
        env: Option<String>,
        /// Whether the build fails if the secret was not passed.
        required: bool,
        /// The permissions of the secret's file.
        mode: u32,
        uid: u32,
        gid: u32,
    },
    /// A temporary file system in memory.
    Tmpfs {
        target: String,
        /// The size limit in bytes.
        size: Option<u64>,
    },
}

/// The destination of copied files, and the options that apply to them.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Destination {
    /// The absolute path. It ends in a slash if it must be a directory.
    pub path: String,
    /// The owner as `user` or `user:group`, by name or id. A missing group defaults to the user's id. `None` means root.
    pub owner: Option<String>,
    /// The permissions to apply. `None` preserves those of the source.
    pub mode: Option<Mode>,
    /// Whether `--link` is set. The `build` crate ignores it: a layer's cache key always includes the layers below.
    pub link: bool,
    /// The `--exclude` patterns; see [`Destination::ignore`].
    pub excludes: Vec<String>,
}

impl Destination {
    /// Returns a matcher for the `--exclude` patterns. They match paths relative to the copied directory, or the name of a copied
    /// file.
    pub fn ignore(&self) -> crate::Ignore {
        // The patterns were validated when the effect was created, so this cannot fail.
        crate::Ignore::from_patterns(&self.excludes).unwrap_or_default()
    }
}

/// A source of `COPY` or `ADD`: a path or a glob pattern.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Source {
    /// The path or pattern, relative to the root of the context, stage or image that is copied from; `.` selects all of it. Use
    /// [`Source::matches`] to match it.
    pub path: String,
    /// With `--parents`, the directory below which the directory structure is preserved (`.` for the root). `None` without
    /// `--parents`.
    pub keep_below: Option<String>,
}

impl Source {
    /// Whether this source selects `path`, which is relative to the root of the context, stage or image. With `--parents`, `**`
    /// also matches slashes.
    ///
    /// Selecting a directory copies its content. With `--parents`, the directory itself is preserved too.
    pub fn matches(&self, path: &str) -> bool {
        let pattern = if self.keep_below.is_some() {
            crate::paths::glob::Pattern::parse_recursive(&self.path)
        } else {
            crate::paths::glob::Pattern::parse_flat(&self.path)
        };
        pattern.is_ok_and(|pattern| pattern.matches(path))
    }

    /// Whether the source is a glob pattern, which may match several paths or none without being an error.
    pub fn is_pattern(&self) -> bool {
        crate::paths::glob::is_pattern(&self.path)
    }
}

/// A file that `COPY` or `ADD` creates from a heredoc, with permissions 644.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct InlineFile {
    /// The file name, without directories.
    pub name: String,
    pub content: String,
}

/// The effect of a `COPY` instruction.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct CopyEffect {
    pub from: Origin,
    /// The paths and patterns to copy, in order.
    pub sources: Vec<Source>,
    /// The heredoc files, which are copied after the sources.
    pub inline: Vec<InlineFile>,
    pub to: Destination,
}

/// The effect of an `ADD` instruction.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct AddEffect {
    /// The paths and patterns to copy from the build context, in order.
    pub sources: Vec<Source>,
    /// Whether sources that are archives are unpacked instead of copied.
    pub unpack: bool,
    /// The files to download.
    pub urls: Vec<Url>,
    /// The Git repositories to clone.
    pub repositories: Vec<Repository>,
    /// The files to create from heredocs.
    pub inline: Vec<InlineFile>,
    pub to: Destination,
}

/// A file that `ADD` downloads. It gets permissions 600 unless `--chmod` is set.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Url {
    /// The `http://` or `https://` URL.
    pub url: String,
    /// The file name to use when the destination is a directory.
    pub name: String,
    /// The digest that the download must have, as `sha256:…`.
    pub checksum: Option<String>,
    /// Whether to unpack the file if it is an archive.
    pub unpack: bool,
}

/// A Git repository that `ADD` clones.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Repository {
    /// The URL in a form that `git` accepts.
    pub url: String,
    /// The branch, tag or commit. `None` selects the default branch.
    pub reference: Option<String>,
    /// The subdirectory to copy instead of the whole repository.
    pub directory: Option<String>,
    /// Whether to keep the `.git` directory.
    pub keep_git_dir: bool,
    /// The commit hash that the checkout must have.
    pub checksum: Option<String>,
}

/// The directory that a `WORKDIR` instruction creates.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Workdir {
    /// The absolute path.
    pub path: String,
    /// The owner of the directory if it has to be created. Empty means root.
    pub owner: String,
}

impl Effect {
    /// Returns a text that is equal for steps that do the same work. The step's cache key is computed from this text, the key of
    /// the layers below, and the digests of copied or mounted files. Returns `None` for a step that creates no layer, because
    /// such a step affects no key.
    ///
    /// The text omits proxy variables. It also omits the stage or image that files come from, because the files' digests identify
    /// them more precisely.
    pub fn cache_text(&self) -> Option<String> {
        let mut known = self.clone();
        match &mut known {
            Self::Metadata => return None,
            Self::Run(run) => {
                run.proxies.clear();
                for mount in &mut run.mounts {
                    if let Mount::Bind { from, .. } | Mount::Cache { from, .. } = mount {
                        *from = Origin::Scratch;
                    }
                }
            }
            Self::Copy(copied) => copied.from = Origin::Scratch,
            Self::Add(_) | Self::Workdir(_) => {}
        }
        // Serialising plain values cannot fail, but the debug text would serve equally well if it did.
        Some(serde_json::to_string(&known).unwrap_or_else(|_| format!("{known:?}")))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Config, Options, Plan, Platform, StageState, parse};
    use insta::assert_snapshot;

    /// Returns the effects of the last stage of a Dockerfile.
    fn effects(text: &str, passed: &[(&str, &str)]) -> Vec<Effect> {
        let mut options = Options::new(Platform::linux("amd64"));
        options.build_args = passed.iter().map(|(name, value)| ((*name).to_owned(), (*value).to_owned())).collect();
        let plan = Plan::new(&parse(text).unwrap(), &options).unwrap();
        let mut state = StageState::from_config(&plan, plan.stages.last().unwrap(), Config::default()).unwrap();
        state.instructions().iter().map(|instruction| state.step(instruction).unwrap()).collect()
    }

    fn cache_text(text: &str, passed: &[(&str, &str)]) -> String {
        effects(text, passed).pop().and_then(|effect| effect.cache_text()).unwrap()
    }

    #[test]
    fn cache_texts_are_stable() {
        assert_snapshot!(cache_text("FROM x\nENV A=1\nRUN --mount=target=/src make", &[]), @r#"{"run":{"argv":["/bin/sh","-c","make"],"env":["PATH=/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin","A=1"],"proxies":[],"user":"","workdir":"/","mounts":[{"bind":{"from":"scratch","source":".","target":"/src","read_only":true}}],"files":[],"network":"default"}}"#);
        assert_snapshot!(cache_text("FROM x\nCOPY --chmod=g+w --exclude=*.md a b /to/", &[]), @r#"{"copy":{"from":"scratch","sources":[{"path":"a","keep_below":null},{"path":"b","keep_below":null}],"inline":[],"to":{"path":"/to/","owner":null,"mode":{"symbolic":[{"who":2,"change":"+","what":"w"}]},"link":false,"excludes":["*.md"]}}}"#);
        assert_snapshot!(cache_text("FROM x\nADD --unpack=false <<E https://example.com/a /to/\n$A\nE\n", &[]), @r#"{"add":{"sources":[],"unpack":false,"urls":[{"url":"https://example.com/a","name":"a","checksum":null,"unpack":false}],"repositories":[],"inline":[{"name":"E","content":"\n"}],"to":{"path":"/to/","owner":null,"mode":null,"link":false,"excludes":[]}}}"#);
        assert_snapshot!(cache_text("FROM x\nWORKDIR /a", &[]), @r#"{"workdir":{"path":"/a","owner":""}}"#);
    }

    #[test]
    fn different_steps_have_different_cache_texts() {
        let run = "FROM x\nARG a\nRUN make";
        assert_ne!(cache_text(run, &[("a", "1")]), cache_text(run, &[("a", "2")]), "an argument is an input of commands");
        assert_ne!(cache_text(run, &[]), cache_text("FROM x\nUSER me\nRUN make", &[]));
        assert_ne!(cache_text("FROM x\nCOPY a /b", &[]), cache_text("FROM x\nADD a /b", &[]));
        assert_ne!(cache_text("FROM x\nCOPY a /b", &[]), cache_text("FROM x\nCOPY a /b/", &[]));
    }

    #[test]
    fn irrelevant_changes_keep_the_cache_text() {
        let run = "FROM x\nRUN make";
        assert_eq!(cache_text(run, &[]), cache_text(run, &[("HTTP_PROXY", "http://proxy")]), "proxies");
        assert_eq!(cache_text(run, &[]), cache_text("FROM x\nLABEL a=b\nEXPOSE 80\n  run   make", &[]), "metadata, spelling");
        let (from_image, from_stage) = ("FROM a\nCOPY --from=b x /y", "FROM q AS b\nFROM a\nCOPY --from=b x /y");
        assert_eq!(cache_text(from_image, &[]), cache_text(from_stage, &[]), "origins are covered by the digests of their files");
    }

    #[test]
    fn effects_survive_json() {
        let all = effects(
            "FROM x\nWORKDIR /a\nCOPY --chmod=u+x --parents a/./b .\nADD https://example.com/a git@example.com:a <<E /x/\nE\n\
             RUN --mount=type=cache,target=/c --mount=type=secret,id=s --mount=type=tmpfs,target=/t <<E\n#!/bin/sh\nE\nUSER me",
            &[],
        );
        let json = serde_json::to_string(&all).unwrap();
        assert_eq!(serde_json::from_str::<Vec<Effect>>(&json).unwrap(), all);
    }

    #[test]
    fn sources_match_paths() {
        let sources = |text: &str| match effects(text, &[]).pop() {
            Some(Effect::Copy(copied)) => (copied.sources, copied.to.ignore()),
            _ => unreachable!("a copy"),
        };
        let (flat, without) = sources("FROM x\nCOPY --exclude=*.md --exclude=!keep.md src/*.c a /to/");
        assert!(flat[0].matches("src/a.c") && !flat[0].matches("src/x/a.c") && flat[0].is_pattern());
        assert!(flat[1].matches("a") && !flat[1].matches("a/b") && !flat[1].is_pattern());
        assert!(without.ignores("a.md") && !without.ignores("keep.md") && !without.ignores("x/a.md"));
        let (deep, _) = sources("FROM x\nCOPY --parents ./src/**/*.c /to/");
        assert!(deep[0].matches("src/a.c") && deep[0].matches("src/x/y/a.c"));
    }
}

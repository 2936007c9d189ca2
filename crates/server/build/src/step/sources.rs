//! Expands the source paths and patterns of `COPY` and `ADD` to files.

use crate::{
    error::{Error, Result, io_context},
    filesystem::{
        root::{Root, is_directory, relative, stat_at},
        tree::sorted_names,
    },
};
use recipe::effect::Source;
use std::{
    os::fd::AsFd as _,
    path::{Path, PathBuf},
};

/// The maximum number of files that the sources of one step may match.
const MATCHES_MAX: usize = 100_000;

/// A file or directory that was selected for copying.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Selected {
    /// The path relative to the root of the build context, stage or image that is copied from.
    pub path: PathBuf,
    /// The parent directories to recreate below the destination, with `--parents`.
    pub parents: Option<ParentsPath>,
}

/// The part of a source path that `--parents` recreates below the destination.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ParentsPath {
    /// The source directory from which the recreated path starts.
    pub base: PathBuf,
    /// The file's path relative to `base`.
    pub path: PathBuf,
}

/// Returns all files that the sources match, in order. `description` names the root in errors, such as `the build context`.
pub fn select(root: &Root, sources: &[Source], description: &str) -> Result<Vec<Selected>> {
    let mut all = Vec::new();
    for source in sources {
        if source.is_pattern() {
            let deepest = source.path.split('/').count();
            let depth = if source.keep_below.is_some() { usize::MAX } else { deepest };
            all.extend(find_matches(root, Path::new(""), source, depth)?);
        } else {
            let path = relative(&unescape(&source.path));
            if root.stat(&path)?.is_none() {
                return Err(Error::Invalid(format!("there is no {} in {description}", source.path)));
            }
            all.push(selected(source, path));
        }
        if all.len() > MATCHES_MAX {
            return Err(Error::Invalid(format!("{} matches more than {MATCHES_MAX} files", source.path)));
        }
    }
    Ok(all)
}

/// Removes the backslashes that escape pattern characters.
fn unescape(text: &str) -> String {
    let mut plain = String::new();
    let mut letters = text.chars();
    while let Some(letter) = letters.next() {
        plain.push(if letter == '\\' { letters.next().unwrap_or(letter) } else { letter });
    }
    plain
}

fn selected(source: &Source, path: PathBuf) -> Selected {
    let parents = source.keep_below.as_ref().map(|below| {
        let base = relative(below);
        let inner = path.strip_prefix(&base).unwrap_or(&path).to_owned();
        ParentsPath { base, path: inner }
    });
    Selected { path, parents }
}

/// Returns the entries below `directory` that match the source's pattern, searching up to `depth` levels.
fn find_matches(root: &Root, directory: &Path, source: &Source, depth: usize) -> Result<Vec<Selected>> {
    let mut all = Vec::new();
    let opened = root.directory(directory).map_err(Error::errno(io_context("open", directory)))?;
    for name in sorted_names(opened.as_fd(), directory)? {
        let path = directory.join(&name);
        if source.matches(&path.to_string_lossy()) {
            all.push(selected(source, path));
            continue;
        }
        let stat = stat_at(opened.as_fd(), &name).map_err(Error::errno(io_context("inspect", &path)))?;
        if depth > 1 && stat.is_some_and(|stat| is_directory(&stat)) {
            all.extend(find_matches(root, &path, source, depth - 1)?);
        }
    }
    Ok(all)
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::fs;

    fn source(path: &str, keep_below: Option<&str>) -> Source {
        Source { path: path.to_owned(), keep_below: keep_below.map(str::to_owned) }
    }

    #[test]
    fn paths_and_patterns() {
        let top = tempfile::tempdir().unwrap();
        fs::create_dir_all(top.path().join("src/deep")).unwrap();
        for file in ["a.txt", "b.txt", "src/main.c", "src/deep/x.c"] {
            fs::write(top.path().join(file), "").unwrap();
        }
        let root = Root::open(top.path()).unwrap();
        let found = |path: &str, keep: Option<&str>| {
            let found = select(&root, &[source(path, keep)], "the build context");
            found.map(|found| found.iter().map(|one| one.path.display().to_string()).collect::<Vec<_>>().join(" "))
        };
        assert_eq!(found("*.txt", None).unwrap(), "a.txt b.txt");
        assert_eq!(found("src/*.c", None).unwrap(), "src/main.c");
        assert_eq!(found("s*", None).unwrap(), "src");
        assert_eq!(found("**/*.c", Some(".")).unwrap(), "src/deep/x.c src/main.c");
        assert_eq!(found("*.none", None).unwrap(), "");
        assert_eq!(found(".", None).unwrap(), "");
        fs::write(top.path().join("a*b"), "").unwrap();
        assert_eq!(found(r"a\*b", None).unwrap(), "a*b");
        assert_eq!(found("none", None).unwrap_err().to_string(), "there is no none in the build context");
        let kept = select(&root, &[source("src/deep/x.c", Some("src"))], "").unwrap();
        assert_eq!(kept[0].parents, Some(ParentsPath { base: "src".into(), path: "deep/x.c".into() }));
    }
}

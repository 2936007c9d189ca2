//! Tests of the loader through its public interface, with files in memory.

#![allow(clippy::unwrap_used, reason = "a test")]

mod limits;
mod project;
mod samples;

use api::Result;
use compose::{MemoryFiles, Options, Project};

/// Options for a shell in the directory `/shop`, in which `SECRET` is set.
fn options() -> Options {
    Options { working_directory: "/shop".into(), environment: [("SECRET".into(), "hunter2".into())].into(), ..Options::default() }
}

/// Puts files in `/shop`.
fn files(files: &[(impl AsRef<str>, impl AsRef<[u8]>)]) -> MemoryFiles {
    files.iter().map(|(name, text)| (format!("/shop/{}", name.as_ref()), text.as_ref().to_vec())).collect()
}

fn load(texts: &[(impl AsRef<str>, impl AsRef<[u8]>)]) -> Result<Project> {
    compose::load(&options(), &files(texts), &mut Vec::new())
}

/// A file with the service `a`, which has these settings beside its image.
fn service(settings: &str) -> String {
    format!("services:\n  a:\n    image: a\n    {settings}\n")
}

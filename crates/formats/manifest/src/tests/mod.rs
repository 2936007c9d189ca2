//! Tests of the format as a whole, through the crate's public functions.

mod export;
mod kubernetes;
mod read;
mod refusals;
mod schema;

use crate::{File, MemoryHost, Naming, Stack};
use api::Result;
use serde_json::Value;

/// An export with every kind of object.
const EVERY_KIND: &str = include_str!("samples/every-kind.yaml");
/// A file that refers to the files and the variable of [`host`].
const LOADED: &str = include_str!("samples/loaded.yaml");
const SECRET: &str = "hunter2";

fn host() -> MemoryHost {
    let files = [("a.txt", "text\n"), ("html/index.html", "<p>\n"), ("html/bin/run", "#!/bin/sh\n")];
    let files = files.map(|(path, text)| (path.to_owned(), text.as_bytes().to_vec())).into();
    MemoryHost { files, variables: [("SECRET".to_owned(), SECRET.to_owned())].into() }
}

/// Loads files called `a.yaml`, `b.yaml` and so on from the directory `shop`.
fn load_on(host: &MemoryHost, texts: &[&str]) -> Result<Stack> {
    let file =
        |(text, letter): (&&str, char)| File { name: format!("{letter}.yaml"), directory: ".".into(), text: (*text).into() };
    crate::load(&texts.iter().zip('a'..='z').map(file).collect::<Vec<_>>(), Naming { given: None, directory: "shop" }, host)
}

#[track_caller]
fn load(text: &str) -> Stack {
    load_on(&host(), &[text]).unwrap()
}

/// Returns the spec of the object at a path such as `job/web`.
#[track_caller]
fn spec<'a>(stack: &'a Stack, path: &str) -> &'a Value {
    &stack.objects.iter().find(|object| object.reference().path() == path).unwrap().spec
}

#[track_caller]
fn first_container<'a>(stack: &'a Stack, path: &str) -> &'a Value {
    &spec(stack, path)["template"]["containers"][0]
}

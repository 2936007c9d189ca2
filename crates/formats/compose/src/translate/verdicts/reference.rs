//! Checks that every key has exactly one verdict, and generates `docs/reference/compose-keys.md`.

use super::{Verdict, rows};
use crate::model::{Field, Model};
use std::{collections::BTreeSet, fs, path::Path};

/// The keys that the loader applies, and that the model therefore lacks.
const APPLIED_BY_THE_LOADER: [&str; 3] = ["version", "include", "services.*.extends"];

const INTRODUCTION: &str = "# Compose keys

This page gives the verdict on every key of the Compose specification. [Moving from Compose](../compose.md) explains how a project runs.

- A *supported* key works as in Docker Compose, apart from the remark.
- A key with *no effect* is accepted, and causes one note for each project.
- A *refused* key is an error that names its file, line and column, unless its value is empty or `false`.

The page is generated: `ROOST_WRITE_DOCS=1 cargo test -p roost-compose reference` rewrites it.
";

fn keys() -> BTreeSet<String> {
    Model::key_paths("").into_iter().chain(APPLIED_BY_THE_LOADER.map(str::to_owned)).collect()
}

/// Returns the verdicts that apply to a key: its own, and those of its parents that have no effect or are refused.
fn verdicts(key: &str, rows: &[(String, Verdict)]) -> Vec<Verdict> {
    let covers =
        |path: &str, verdict: &Verdict| !matches!(verdict, Verdict::Supported(_)) && key.starts_with(&format!("{path}."));
    rows.iter().filter(|(path, verdict)| path == key || covers(path, verdict)).map(|(_, verdict)| *verdict).collect()
}

#[test]
fn every_key_has_one_verdict_and_every_verdict_a_key() {
    let (keys, rows) = (keys(), rows().collect::<Vec<_>>());
    let wrong: Vec<&String> = keys.iter().filter(|key| verdicts(key, &rows).len() != 1).collect();
    assert!(wrong.is_empty(), "these keys have no verdict, or several: {wrong:?}");
    let unknown: Vec<&String> = rows.iter().map(|(path, _)| path).filter(|path| !keys.contains(*path)).collect();
    assert!(unknown.is_empty(), "the model lacks these keys: {unknown:?}");
    assert!(keys.len() > 300 && keys.contains("services.*.deploy.resources.limits.memory"), "{}", keys.len());
}

fn sentence(reason: &str) -> String {
    format!("{}{}.", reason[..1].to_uppercase(), &reason[1..])
}

fn page() -> String {
    let (keys, rows) = (keys(), rows().collect::<Vec<_>>());
    let sections = ["", "services", "networks", "volumes", "secrets", "configs", "models"];
    let mut page = INTRODUCTION.to_owned();
    for section in sections {
        let heading = if section.is_empty() { "The top level".to_owned() } else { format!("An entry of `{section}`") };
        page += &format!("\n## {heading}\n\n| Key | Verdict | Remark or reason |\n|---|---|---|\n");
        for key in &keys {
            let shown = if section.is_empty() {
                Some(key.as_str()).filter(|key| !key.contains('.'))
            } else {
                key.strip_prefix(&format!("{section}.*."))
            };
            let Some(shown) = shown else { continue };
            let (word, text) = match verdicts(key, &rows)[0] {
                Verdict::Supported(remark) => ("supported", remark.to_owned()),
                Verdict::NoEffect(reason) => ("no effect", sentence(reason)),
                Verdict::Refused(reason) => ("refused", sentence(reason)),
            };
            page += &format!("| `{}` | {word} | {text} |\n", shown.replace(".*", ""));
        }
    }
    page
}

#[test]
fn the_reference_page_is_current() {
    let file = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../../docs/reference/compose-keys.md");
    if std::env::var_os("ROOST_WRITE_DOCS").is_some() {
        fs::write(&file, page()).unwrap();
    }
    let is_current = fs::read_to_string(&file).is_ok_and(|text| text == page());
    assert!(is_current, "docs/reference/compose-keys.md is out of date: run this test with ROOST_WRITE_DOCS=1");
}

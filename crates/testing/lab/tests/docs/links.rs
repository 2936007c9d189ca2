//! Checks that each relative link points to an existing file, and to an existing heading if it has an anchor.

use crate::{pages_in, read, source};
use std::path::Path;

/// The directories whose `README.md` is an index of their pages.
const DIRECTORIES: [&str; 3] = ["docs", "docs/reference", "docs/design"];

fn without_blocks(page: &str) -> String {
    page.split("```").step_by(2).collect()
}

fn targets(path: &str) -> Vec<String> {
    let text = without_blocks(&read(path));
    let all = text.split("](").skip(1).filter_map(|rest| rest.split_once(')')).map(|(target, _)| target);
    all.filter(|target| !target.contains("://")).map(str::to_owned).collect()
}

/// The anchor that GitHub gives a heading.
fn anchor(heading: &str) -> String {
    let words = heading.trim_start_matches('#').trim().to_lowercase().replace(' ', "-");
    words.chars().filter(|c| c.is_alphanumeric() || "-_".contains(*c)).collect()
}

fn resolves(page: &str, target: &str) -> bool {
    let (file, wanted) = target.split_once('#').unwrap_or((target, ""));
    let file = if file.is_empty() { page.into() } else { Path::new(page).with_file_name(file) };
    let has_heading = || without_blocks(&read(&file)).lines().any(|line| line.starts_with('#') && anchor(line) == wanted);
    source(&file).exists() && (wanted.is_empty() || has_heading())
}

#[test]
fn each_index_links_every_page_of_its_directory() {
    for directory in DIRECTORIES {
        let index = format!("{directory}/README.md");
        let indexed: Vec<_> = targets(&index).iter().map(|target| format!("{directory}/{target}")).collect();
        let missing: Vec<_> = pages_in(directory).into_iter().filter(|page| *page != index && !indexed.contains(page)).collect();
        assert!(missing.is_empty(), "{index} lacks {missing:?}");
    }
}

#[test]
fn no_link_is_broken() {
    assert!(!resolves("README.md", "docs/nothing.md") && !resolves("README.md", "docs/jobs.md#nothing"));
    let pages = [DIRECTORIES.map(pages_in).concat(), [".", "examples", "examples/providers"].map(pages_in).concat()].concat();
    let links = pages.iter().flat_map(|page| targets(page).into_iter().map(move |target| (page, target)));
    let dead: Vec<_> = links.filter(|(page, target)| !resolves(page, target)).collect();
    assert!(dead.is_empty(), "{dead:#?}");
}

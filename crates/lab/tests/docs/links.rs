//! Checks that each relative link points to an existing file, and to an existing heading if it has an anchor.

use crate::{LINKS_ONLY, PAGES, PROSE, read, source};
use std::path::Path;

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

/// The file names of the design pages, without their index.
fn design_pages() -> Vec<String> {
    let names = source("docs/design").read_dir().unwrap().map(|entry| entry.unwrap().file_name().into_string().unwrap());
    names.filter(|name| name != "README.md").collect()
}

#[test]
fn the_index_of_the_design_pages_links_each_of_them() {
    let indexed = targets("docs/design/README.md");
    let missing: Vec<_> = design_pages().into_iter().filter(|page| !indexed.contains(page)).collect();
    assert!(missing.is_empty(), "{missing:?}");
}

#[test]
fn no_link_is_broken() {
    assert!(!resolves("README.md", "docs/nothing.md") && !resolves("README.md", "docs/jobs.md#nothing"));
    let design: Vec<_> = design_pages().iter().map(|name| format!("docs/design/{name}")).collect();
    let pages = [PAGES, PROSE, LINKS_ONLY, &design.iter().map(String::as_str).collect::<Vec<_>>()].concat();
    let links = pages.iter().flat_map(|page| targets(page).into_iter().map(move |target| (page, target)));
    let dead: Vec<_> = links.filter(|(page, target)| !resolves(page, target)).collect();
    assert!(dead.is_empty(), "{dead:#?}");
}

#[test]
fn the_index_and_this_test_list_the_same_pages() {
    let mut indexed = targets("docs/README.md");
    indexed.retain(|target| !target.starts_with("../") && !target.contains('#'));
    indexed.push("README.md".to_owned());
    indexed.sort();
    indexed.dedup();
    let mut tested: Vec<_> =
        [PAGES, PROSE, LINKS_ONLY].concat().into_iter().filter_map(|page| page.strip_prefix("docs/")).collect();
    tested.sort_unstable();
    assert_eq!(indexed, tested);
}

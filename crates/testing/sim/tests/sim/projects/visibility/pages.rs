//! Finds the pages of the web console.

use super::caller::{Api, Caller, Request};
use crate::commands::harness::{Lab, TIMEOUT, advance, block_on};
use serde_json::json;
use std::collections::{BTreeMap, BTreeSet, VecDeque};

/// Restarts the manager with its console.
pub fn serve(lab: &Lab) {
    // A client of a Unix socket sends this host name.
    block_on(lab.cluster.send(http::Method::PATCH, api::cluster::console::PATH, json!({"host": "roost"}))).unwrap();
    lab.server("s1").role.has_console.set(true);
    lab.cluster.manager.crash();
    // The agents need time to connect again.
    advance(TIMEOUT);
}

/// Follows the links that an owner gets. Returns those pages, which other roles may request without a link, and the screens that
/// never opened.
pub fn crawl(owner: &Caller) -> (Vec<Request>, BTreeSet<&'static str>) {
    let mut unopened = BTreeSet::from_iter(console::screen_paths());
    let mut queue = VecDeque::<String>::new();
    for project in ["default", "shop"] {
        queue.extend(unopened.iter().map(|path| format!("{path}?project={project}")));
        queue.extend(["/search", "/live/"].map(|path| format!("{path}?q=zq&project={project}")));
    }
    let (mut known, mut counts, mut pages) = (BTreeSet::new(), BTreeMap::<String, usize>::new(), Vec::new());
    while let Some(url) = queue.pop_front() {
        let request = Api::Console.request("GET", url.as_str());
        let (status, html) = owner.send(&request);
        pages.push(request);
        unopened.retain(|path| status != 200 || *path != path_of(&url));
        for link in links(&html).into_iter().filter(|link| known.insert(link.clone())) {
            let count = counts.entry(path_of(&link).to_owned()).or_default();
            *count += 1;
            if *count <= max_pages(path_of(&link)) {
                queue.push_back(link);
            }
        }
    }
    (pages, unopened)
}

fn path_of(url: &str) -> &str {
    url.split_once('?').map_or(url, |(path, _)| path)
}

/// Limits the pages with one path, which keeps the test quick. Those that can quote failures or specs get the most.
fn max_pages(path: &str) -> usize {
    match path {
        "/job" | "/container" | "/operation" | "/object" | "/logs" | "/stream/download" => 30,
        _ if path.starts_with("/do/") => 2,
        _ => 5,
    }
}

fn links(html: &str) -> Vec<String> {
    let all = html.split("href=\"").skip(1).filter_map(|rest| rest.split('"').next());
    let pages = all.filter(|link| link.starts_with('/') && !link.starts_with("/assets/") && !link.contains("sort="));
    pages.map(|link| link.replace("&amp;", "&").replace("&#38;", "&")).collect()
}

//! Chooses the requests for one page of a large project's containers. Does no I/O.

use super::lists::{Order, Query};
use api::{
    path::{self, segment},
    view::{InstanceState, overview::PAGE_ROWS},
};

pub struct Requests {
    /// The path of the page by usage, if that order is wanted and the ranking supports the filter.
    pub ranking: Option<String>,
    /// The path of the page by name. One extra row shows whether another page follows.
    pub list: String,
    /// The words of the filter that the manager cannot apply.
    pub local_words: Vec<String>,
}

/// Translates the filter to at most one state, one server and one part of a name.
pub fn requests(query: &Query, servers: &[&str]) -> Requests {
    let filter = query.filter.to_lowercase().replace("not ready", "not-ready");
    let (mut state, mut server, mut name, mut local_words) = (None, None, "", Vec::new());
    for word in filter.split_whitespace() {
        let named = InstanceState::ALL.into_iter().map(InstanceState::as_str).find(|one| one.replace(' ', "-") == word);
        if state.is_none() && named.is_some() {
            state = named;
        } else if server.is_none() && servers.contains(&word) {
            server = Some(word);
        } else if name.is_empty() && !word.contains(['=', ':']) {
            name = word;
        } else {
            local_words.push(word.to_owned());
        }
    }
    let common = format!("q={}&offset={}", segment(name), query.page * PAGE_ROWS);
    let pairs = [("state", state), ("server", server)].into_iter();
    let exact: String = pairs.filter_map(|(key, value)| Some(format!("&{key}={}", segment(value?)))).collect();
    let is_ranked = query.order != Order::Name && exact.is_empty() && !name.contains('/');
    let by = if query.order == Order::Cpu { "cpu" } else { "memory" };
    Requests {
        ranking: is_ranked.then(|| format!("{}:ranking?by={by}&{common}", path::STATS)),
        list: format!("{}?limit={}&{common}{exact}", path::CONTAINERS, PAGE_ROWS + 1),
        local_words,
    }
}

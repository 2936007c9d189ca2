//! Properties of service discovery's filter expressions and name lookups, both of which come from clients.

use discovery::{Change, Entry, NameMatch, Node, Service, State, filter::Filter, lookup_name};
use serde_json::json;

/// Checks that exactly one of a filter and its negation matches, and that a successful name lookup returns at least one instance.
pub fn check(bytes: &[u8]) {
    let Some(text) = crate::as_text(bytes) else { return };
    check_filter(text);
    let state = state();
    if let NameMatch::Instances(all, _) = lookup_name(&state, &text.to_lowercase(), "dc1") {
        assert!(!all.is_empty(), "{text:?} resolves to no instances");
    }
}

fn check_filter(text: &str) {
    let value =
        json!({"Service": {"Tags": ["a", "b"], "Port": 80, "Meta": {"a": "b"}}, "Checks": [{"Status": "passing"}], "a": ""});
    match Filter::parse(text) {
        Ok(filter) => {
            // The negation may fail to parse if the filter was already at the length or depth limit.
            if let Ok(opposite) = Filter::parse(&format!("not ({text})")) {
                assert_ne!(filter.matches(&value), opposite.matches(&value), "{text:?} and its negation give the same result");
            }
        }
        Err(error) => crate::check_message(&error.message),
    }
}

fn state() -> State {
    let node = Node { name: "a".to_owned(), address: "10.0.0.1".to_owned(), ..Node::default() };
    let service = Service { node: "a".to_owned(), id: "b".to_owned(), name: "b".to_owned(), ..Service::default() };
    let mut state = State::default();
    state.apply(1, &[Change::set(Entry::Node(node)), Change::set(Entry::Service(service))]);
    state
}

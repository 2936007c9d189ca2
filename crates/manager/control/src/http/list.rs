//! List responses: pagination, filtering, sorting, counting, and watching for changed rows.

use super::watch::watch_only;
use api::{
    Error, Name, Result,
    collections::{CollectMap as _, Order as _},
    project::{ProjectId, local_name},
    reader::{Reader, content::UserText},
    view::{ContainerView, InstanceState, JobView},
};
use axum::response::{IntoResponse, Response};
use futures_util::stream;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value};
use service::{
    state::{
        scoped::{ScopedCluster, ScopedState},
        updates::Interest,
    },
    workloads::containers::ContainerRef,
};
use std::{borrow::Cow, collections::BTreeMap, time::Duration};
use wire::server::{ApiError, json_array};

/// The response header with the total number of rows, regardless of the limit.
pub const TOTAL_HEADER: &str = "x-total-count";
/// The shortest time between two lines of a change stream. Several changes in that time are merged.
const MIN_UPDATE_INTERVAL: Duration = Duration::from_millis(200);

/// The query parameters of list routes.
#[derive(Clone, Debug, Default, Deserialize, JsonSchema)]
#[schemars(rename = "Listing")]
pub struct ListQuery {
    /// Stream NDJSON with one line whenever the result changes, instead of sending a single response.
    #[serde(default)]
    pub watch: bool,
    /// With `watch`, send only differences. Each line is an object: `changed` maps row keys to JSON merge patches against the
    /// previous line, and `gone` lists the keys of removed rows. The first line contains all rows.
    #[serde(default)]
    pub changes: bool,
    /// With `changes`, send each line as soon as the manager's load allows, instead of at most five lines a second.
    #[serde(default)]
    pub prompt: bool,
    /// The maximum number of rows. The total number is in the header `x-total-count`.
    #[serde(default)]
    pub limit: Option<usize>,
    /// The number of rows to skip, after filtering and sorting.
    #[serde(default)]
    pub offset: Option<usize>,
    /// Return only rows that sort after this name, whether or not a row still has it. Cannot be combined with `sort`.
    #[serde(default)]
    pub after: Option<String>,
    /// Return only rows whose name contains this text.
    #[serde(default)]
    pub q: Option<String>,
    /// Return only rows whose diagnosis has this state.
    #[serde(default)]
    pub state: Option<InstanceState>,
    /// Return only rows on this server.
    #[serde(default)]
    pub server: Option<Name>,
    /// The sort field: `name` (the default), `state` or `server`. A leading `-` reverses the order.
    #[serde(default)]
    pub sort: Option<String>,
}

/// An item of a list, which can be filtered and sorted without building its row.
pub trait Item: Send + 'static {
    /// Returns the name of the item's row.
    fn name(&self) -> Cow<'_, str>;

    /// Returns the row's state, if rows of this type have one.
    fn state(&self, _: &ScopedState) -> Option<InstanceState> {
        None
    }

    /// Returns the row's server, if rows of this type have one.
    fn server(&self, _: &ScopedState) -> Option<Name> {
        None
    }
}

impl<K: Send + 'static> Item for (String, K) {
    fn name(&self) -> Cow<'_, str> {
        self.0.as_str().into()
    }
}

impl Item for ContainerRef {
    fn name(&self) -> Cow<'_, str> {
        self.name()
    }

    fn state(&self, cluster: &ScopedState) -> Option<InstanceState> {
        cluster.container_state(self)
    }

    fn server(&self, cluster: &ScopedState) -> Option<Name> {
        cluster.container_server(self)
    }
}

/// A row of a list response.
pub trait Row: Serialize + PartialEq + Clone + Send + Sync + 'static {
    /// The changes that may affect rows of this type.
    const INTEREST: Interest = Interest::Everything;

    /// Returns a key that is unique among the current rows.
    fn key(&self) -> String;
}

impl Row for ContainerView {
    const INTEREST: Interest = Interest::Instances;

    fn key(&self) -> String {
        self.id.map_or_else(|| self.name.clone(), |id| id.to_string())
    }
}

impl Row for api::view::ContainerDetail {
    const INTEREST: Interest = Interest::Instances;

    fn key(&self) -> String {
        self.view.key()
    }
}

impl Row for JobView {
    const INTEREST: Interest = Interest::AllJobs;

    fn key(&self) -> String {
        self.spec.name.as_str().to_owned()
    }
}

impl Row for api::resource::RecordView {
    fn key(&self) -> String {
        self.record.name.as_str().to_owned()
    }
}

/// Returns the sort key of a name: standalone containers first, then job instances by job and instance number.
fn sort_key(name: &str) -> (bool, &str, u32) {
    match name.split_once('/') {
        Some((job, slot)) => (true, job, slot.parse().unwrap_or_default()),
        None => (false, name, 0),
    }
}

impl ListQuery {
    /// Rejects an unknown sort field, and `after` combined with `sort`.
    fn check(&self) -> Result<()> {
        match self.sort.as_deref().map(|by| by.trim_start_matches('-')) {
            None => Ok(()),
            Some("name" | "state" | "server") if self.after.is_none() => Ok(()),
            Some("name" | "state" | "server") => {
                Err(Error::usage("the parameter after needs the default order by name: leave out either after or sort"))
            }
            Some(by) => Err(Error::usage(format!("a list cannot be sorted by {by:?}: use name, state or server"))),
        }
    }

    fn matches_filters(&self, cluster: &ScopedState, item: &impl Item) -> bool {
        let contains = |text: &str| {
            let name = item.name();
            if ProjectId::DEFAULT.owns(text) { local_name(&name).contains(text) } else { name.contains(text) }
        };
        self.q.as_deref().is_none_or(contains)
            && (self.state.is_none() || item.state(cluster) == self.state)
            && (self.server.is_none() || item.server(cluster) == self.server)
    }

    /// Returns the requested items, and how many there would be without an offset and a limit. `all` must be sorted by name.
    fn page<K: Item>(&self, cluster: &ScopedState, mut all: Vec<K>) -> (impl Iterator<Item = K> + use<K>, usize) {
        if let Some(after) = &self.after {
            // In the list of one project, the client knows the names without their prefix.
            let project = all.first().map(|first| ProjectId::of(&first.name()));
            let project = project.filter(|project| all.iter().all(|item| project.owns(&item.name())));
            let after = project.and_then(|project| project.qualify(after).ok()).unwrap_or_else(|| after.clone());
            all.retain(|item| sort_key(&item.name()) > sort_key(&after));
        }
        all.retain(|item| self.matches_filters(cluster, item));
        let by = self.sort.as_deref().unwrap_or_default();
        match by.trim_start_matches('-') {
            "state" => all.order_by_key(|item| item.state(cluster).map(InstanceState::as_str)),
            "server" => all.order_by_key(|item| item.server(cluster)),
            _ => {}
        }
        if by.starts_with('-') {
            all.reverse();
        }
        let total = all.len();
        (all.into_iter().skip(self.offset.unwrap_or_default()).take(self.limit.unwrap_or(usize::MAX)), total)
    }
}

/// Responds to a list query, once or as a stream. `all` returns every item in order, and `row` builds the row for one item.
pub fn list_response<K: Item, T: Row>(
    cluster: &ScopedCluster,
    query: ListQuery,
    all: impl Fn(&ScopedState) -> Vec<K> + Send + 'static,
    row: impl Fn(&ScopedState, &K) -> Option<T> + Send + 'static,
) -> Response {
    if let Err(error) = query.check() {
        return ApiError(error).into_response();
    }
    if !query.watch {
        let view = cluster.view();
        let (items, total) = query.page(&view, all(&view));
        let rows = items.filter_map(move |item| row(&view, &item));
        return ([(TOTAL_HEADER, total.to_string())], json_array(rows)).into_response();
    }
    let (changes, interval) = (query.changes, if query.prompt { Duration::ZERO } else { MIN_UPDATE_INTERVAL });
    let look = move |view: &ScopedState| query.page(view, all(view)).0.filter_map(|item| row(view, &item)).collect::<Vec<T>>();
    if changes { stream_changes(cluster, interval, look) } else { watch_only(cluster, T::INTEREST, move |view| Some(look(view))) }
}

/// One line of a watch that sends only differences.
#[derive(Debug, Default, PartialEq, Serialize)]
struct Changes {
    changed: BTreeMap<String, Value>,
    gone: Vec<String>,
}

fn stream_changes<T: Row>(
    cluster: &ScopedCluster,
    interval: Duration,
    list_rows: impl Fn(&ScopedState) -> Vec<T> + Send + 'static,
) -> Response {
    let reader = cluster.reader();
    let state = (cluster.updates(), None::<BTreeMap<String, T>>, list_rows);
    wire::server::ndjson(stream::unfold(state, move |(mut updates, mut last, look)| async move {
        let mut shortest = interval;
        loop {
            if last.is_some() {
                updates.pause(std::mem::take(&mut shortest)).await;
                updates.changed(&T::INTEREST).await?;
            }
            let fresh: BTreeMap<String, T> = look(&updates.read()).into_iter().map(|row| (row.key(), row)).collect_map();
            let line = difference(reader, last.as_ref().unwrap_or(&BTreeMap::new()), &fresh);
            let first = last.replace(fresh).is_none();
            if first || line != Changes::default() {
                return Some((UserText(line), (updates, last, look)));
            }
        }
    }))
}

/// Compares the rows as the reader sees them, because a patch no longer has the types that say what to hide.
fn difference<T: Row>(reader: Reader, before: &BTreeMap<String, T>, now: &BTreeMap<String, T>) -> Changes {
    let value = |row: &T| reader.to_value(row).unwrap_or_default();
    let shown = |key: &String| reader.translate(key).into_owned();
    let others = now.iter().filter(|(key, row)| before.get(*key) != Some(*row));
    let patch = |(key, row): (&String, &T)| (shown(key), patch(before.get(key).map(value), value(row)));
    Changes {
        changed: others.map(patch).collect(),
        gone: before.keys().filter(|key| !now.contains_key(*key)).map(shown).collect(),
    }
}

/// Returns a JSON merge patch (RFC 7396) from `before` to `now`, or all of `now` if there was no previous value.
fn patch(before: Option<Value>, now: Value) -> Value {
    match (before, now) {
        (Some(Value::Object(mut before)), Value::Object(now)) => {
            let mut out: Map<String, Value> = now
                .into_iter()
                .filter_map(|(field, value)| match before.remove(&field) {
                    Some(old) if old == value => None,
                    old => Some((field, patch(old, value))),
                })
                .collect();
            out.extend(before.into_iter().map(|(field, _)| (field, Value::Null)));
            Value::Object(out)
        }
        (_, now) => now,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use InstanceState::{Exited, Running};

    #[derive(Clone, Debug, PartialEq, Serialize)]
    struct TestRow {
        name: &'static str,
        state: InstanceState,
        server: Option<Name>,
    }

    impl Row for TestRow {
        fn key(&self) -> String {
            self.name.to_owned()
        }
    }

    impl Item for TestRow {
        fn name(&self) -> Cow<'_, str> {
            self.name.into()
        }
        fn state(&self, _: &ScopedState) -> Option<InstanceState> {
            Some(self.state)
        }
        fn server(&self, _: &ScopedState) -> Option<Name> {
            self.server.clone()
        }
    }

    fn test_row(name: &'static str, state: InstanceState, server: &str) -> TestRow {
        TestRow { name, state, server: Name::parse("server", server).ok() }
    }

    fn page(view: &ScopedState, query: &Value) -> (String, usize) {
        let rows = [
            test_row("a", Running, "s2"),
            test_row("b", Exited, "s1"),
            test_row("c", Running, "s1"),
            test_row("cd", Running, "s2"),
        ];
        let query: ListQuery = api::json::from_value(query.clone()).unwrap();
        let (page, total) = query.page(view, rows.to_vec());
        (page.map(|row| row.name).collect::<Vec<_>>().join(" "), total)
    }

    #[tokio::test]
    async fn a_page_matches_the_query() {
        let view = ScopedCluster::new(&cluster::sample::cluster().await, admit::Actor::ROOT).view();
        let expect = |query: Value, names: &str, total: usize| {
            assert_eq!(page(&view, &query), (names.to_owned(), total), "{query}");
        };
        expect(serde_json::json!({}), "a b c cd", 4);
        expect(serde_json::json!({"limit": 2}), "a b", 4);
        expect(serde_json::json!({"limit": 2, "after": "b"}), "c cd", 2);
        expect(serde_json::json!({"limit": 1, "after": "bb"}), "c", 2);
        expect(serde_json::json!({"state": "running", "offset": 1, "limit": 1}), "c", 3);
        expect(serde_json::json!({"sort": "state"}), "b a c cd", 4);
        expect(serde_json::json!({"after": "cd"}), "", 0);
        expect(serde_json::json!({"q": "c", "limit": 1}), "c", 2);
        expect(serde_json::json!({"state": "running", "server": "s2"}), "a cd", 2);
        expect(serde_json::json!({"sort": "server"}), "b c a cd", 4);
        expect(serde_json::json!({"sort": "-name", "limit": 1}), "cd", 4);
    }

    #[test]
    fn pages_continue_after_a_name_in_list_order() {
        let names = ["a", "z", "a/9", "a/10", "b/1"];
        assert!(names.is_sorted_by_key(|name| sort_key(name)));
        let check = |query: Value| api::json::from_value::<ListQuery>(query).unwrap().check().map_err(|error| error.message);
        assert_eq!(check(serde_json::json!({"sort": "-state", "limit": 3})), Ok(()));
        assert!(check(serde_json::json!({"sort": "age"})).unwrap_err().contains("use name, state or server"));
        assert!(check(serde_json::json!({"sort": "name", "after": "a"})).is_err());
    }

    #[test]
    fn changes_contain_only_modified_fields() {
        let by_key = |rows: &[TestRow]| rows.iter().map(|row| (row.key(), row.clone())).collect::<BTreeMap<_, _>>();
        let before = by_key(&[test_row("a", Running, "s1"), test_row("b", Running, "s1"), test_row("c", Running, "s1")]);
        let now = by_key(&[test_row("a", Exited, "s1"), test_row("b", Running, "s1"), test_row("d", Running, "")]);
        let line = api::json::to_value(difference(Reader::TRUSTED, &before, &now)).unwrap();
        let new = serde_json::json!({"name": "d", "state": "running", "server": null});
        assert_eq!(line, serde_json::json!({"changed": {"a": {"state": "exited"}, "d": new}, "gone": ["c"]}));
    }
}

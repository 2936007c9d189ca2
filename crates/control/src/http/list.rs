//! List responses: pagination, filtering, sorting, counting, and watching for changed rows.

use super::watch::watch_only;
use api::{
    Error, Name, Result,
    project::{ProjectId, local_name},
    view::{ContainerView, InstanceState, JobView},
};
use axum::response::{IntoResponse, Response};
use cluster::{CachedState, Cluster};
use futures_util::stream;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value};
use service::updates::{Interest, Updates};
use std::{collections::BTreeMap, time::Duration};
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
    /// Return only rows in this state.
    #[serde(default)]
    pub state: Option<InstanceState>,
    /// Return only rows on this server.
    #[serde(default)]
    pub server: Option<Name>,
    /// The sort field: `name` (the default), `state` or `server`. A leading `-` reverses the order.
    #[serde(default)]
    pub sort: Option<String>,
}

/// A row of a list response, with the fields that filters and sorting use.
pub trait Row: Serialize + PartialEq + Clone + Send + Sync + 'static {
    /// The changes that may affect rows of this type.
    const INTEREST: Interest = Interest::Everything;

    /// Returns the name shown to users.
    fn name(&self) -> &str;

    /// Returns a key that is unique among the current rows.
    fn key(&self) -> String {
        self.name().to_owned()
    }

    /// Returns the row's state, if rows of this type have one.
    fn state(&self) -> Option<InstanceState> {
        None
    }

    /// Returns the row's server, if rows of this type have one.
    fn server(&self) -> Option<&Name> {
        None
    }
}

impl Row for ContainerView {
    const INTEREST: Interest = Interest::Instances;

    fn name(&self) -> &str {
        &self.name
    }

    fn key(&self) -> String {
        self.id.map_or_else(|| self.name.clone(), |id| id.to_string())
    }

    fn state(&self) -> Option<InstanceState> {
        Some(self.state)
    }

    fn server(&self) -> Option<&Name> {
        self.server.as_ref()
    }
}

impl Row for JobView {
    const INTEREST: Interest = Interest::AllJobs;

    fn name(&self) -> &str {
        self.spec.name.as_str()
    }
}

impl Row for api::resource::RecordView {
    fn name(&self) -> &str {
        self.record.name.as_str()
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
                Err(Error::usage("after goes by the order of names: leave out either after or sort"))
            }
            Some(by) => Err(Error::usage(format!("a list cannot be sorted by {by:?}: use name, state or server"))),
        }
    }

    fn matches_filters<T: Row>(&self, row: &T) -> bool {
        let searched = |text: &str| if ProjectId::DEFAULT.owns(text) { local_name(row.name()) } else { row.name() };
        self.q.as_deref().is_none_or(|text| searched(text).contains(text))
            && self.state.is_none_or(|state| row.state() == Some(state))
            && self.server.as_ref().is_none_or(|server| row.server() == Some(server))
    }

    fn filters_or_sorts(&self) -> bool {
        self.q.is_some() || self.state.is_some() || self.server.is_some() || self.sort.is_some()
    }

    /// Returns the requested rows, and how many there would be without a limit. `all` must be sorted. Rows are built only as far
    /// as needed.
    fn page<K, T: Row, F>(&self, mut all: Vec<(String, K)>, row: F) -> (impl Iterator<Item = T> + use<K, T, F>, usize)
    where
        F: Fn(&K) -> Option<T>,
    {
        if let Some(after) = &self.after {
            // In the list of one project, the client knows the names without their prefix.
            let project =
                all.first().map(|(name, _)| ProjectId::of(name)).filter(|one| all.iter().all(|(name, _)| one.owns(name)));
            let after = project.and_then(|project| project.qualify(after).ok()).unwrap_or_else(|| after.clone());
            all.retain(|(name, _)| sort_key(name) > sort_key(&after));
        }
        // Without filters, the skipped rows need not be built.
        let offset = self.offset.unwrap_or_default();
        let skipped = if self.filters_or_sorts() { 0 } else { offset };
        let (length, mut rows) = (all.len(), all.into_iter().skip(skipped).filter_map(move |(_, key)| row(&key)));
        // Filtering and sorting use up `rows`, so only one half of the chain has any.
        let selected = self.filters_or_sorts().then(|| self.filter_and_sort(&mut rows));
        let total = selected.as_ref().map_or(length, Vec::len);
        (selected.into_iter().flatten().skip(offset).chain(rows).take(self.limit.unwrap_or(usize::MAX)), total)
    }

    fn filter_and_sort<T: Row>(&self, rows: impl Iterator<Item = T>) -> Vec<T> {
        let mut rows: Vec<T> = rows.filter(|row| self.matches_filters(row)).collect();
        let by = self.sort.as_deref().unwrap_or_default();
        match by.trim_start_matches('-') {
            "state" => rows.sort_by_key(|row| row.state().map(InstanceState::as_str)),
            "server" => rows.sort_by(|one, other| one.server().cmp(&other.server())),
            _ => {}
        }
        if by.starts_with('-') {
            rows.reverse();
        }
        rows
    }
}

/// Responds to a list query, once or as a stream. `all` returns every item with its name, in order, and `row` builds the row for
/// one item.
pub fn list_response<K: Send + 'static, T: Row>(
    cluster: &Cluster,
    query: ListQuery,
    all: impl Fn(&CachedState) -> Vec<(String, K)> + Send + 'static,
    row: impl Fn(&CachedState, &K) -> Option<T> + Send + 'static,
) -> Response {
    if let Err(error) = query.check() {
        return ApiError(error).into_response();
    }
    if !query.watch {
        let cached = cluster.cached();
        let (rows, total) = query.page(all(&cached), move |key| row(&cached, key));
        return ([(TOTAL_HEADER, total.to_string())], json_array(rows)).into_response();
    }
    let changes = query.changes;
    let look = move |cached: &CachedState| query.page(all(cached), |key| row(cached, key)).0.collect::<Vec<T>>();
    if changes { stream_changes(cluster, look) } else { watch_only(cluster, T::INTEREST, move |cached| Some(look(cached))) }
}

/// One line of a watch that sends only differences.
#[derive(Debug, Default, PartialEq, Serialize)]
struct Changes {
    changed: BTreeMap<String, Value>,
    gone: Vec<String>,
}

fn stream_changes<T: Row>(cluster: &Cluster, list_rows: impl Fn(&CachedState) -> Vec<T> + Send + 'static) -> Response {
    let state = (Updates::new(cluster), None::<BTreeMap<String, T>>, list_rows);
    wire::server::ndjson(stream::unfold(state, |(mut updates, mut last, look)| async move {
        let mut shortest = MIN_UPDATE_INTERVAL;
        loop {
            if last.is_some() {
                updates.pause(std::mem::take(&mut shortest)).await;
                updates.changed(&T::INTEREST).await?;
            }
            let fresh: BTreeMap<String, T> = look(&updates.read()).into_iter().map(|row| (row.key(), row)).collect();
            let line = difference(last.as_ref().unwrap_or(&BTreeMap::new()), &fresh);
            let first = last.replace(fresh).is_none();
            if first || line != Changes::default() {
                return Some((line, (updates, last, look)));
            }
        }
    }))
}

fn difference<T: Row>(before: &BTreeMap<String, T>, now: &BTreeMap<String, T>) -> Changes {
    let value = |row: &T| serde_json::to_value(row).unwrap_or_default();
    let others = now.iter().filter(|(key, row)| before.get(*key) != Some(*row));
    let patch = |(key, row): (&String, &T)| (key.clone(), patch(before.get(key).map(value), value(row)));
    Changes { changed: others.map(patch).collect(), gone: before.keys().filter(|key| !now.contains_key(*key)).cloned().collect() }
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
        fn name(&self) -> &str {
            self.name
        }
        fn state(&self) -> Option<InstanceState> {
            Some(self.state)
        }
        fn server(&self) -> Option<&Name> {
            self.server.as_ref()
        }
    }

    fn test_row(name: &'static str, state: InstanceState, server: &str) -> TestRow {
        TestRow { name, state, server: Name::parse("server", server).ok() }
    }

    fn page(query: &Value) -> (String, usize, usize) {
        let rows = [
            test_row("a", Running, "s2"),
            test_row("b", Exited, "s1"),
            test_row("c", Running, "s1"),
            test_row("cd", Running, "s2"),
        ];
        let query: ListQuery = serde_json::from_value(query.clone()).unwrap();
        let made = std::cell::Cell::new(0);
        let all = rows.iter().map(|row| (row.name.to_owned(), row.clone())).collect();
        let (page, total) = query.page(all, |row| {
            made.set(made.get() + 1);
            Some(row.clone())
        });
        (page.map(|row| row.name).collect::<Vec<_>>().join(" "), total, made.get())
    }

    #[test]
    fn a_page_matches_the_query_and_builds_only_needed_rows() {
        let expect = |query: Value, names: &str, total: usize, made: usize| {
            assert_eq!(page(&query), (names.to_owned(), total, made), "{query}");
        };
        expect(serde_json::json!({}), "a b c cd", 4, 4);
        expect(serde_json::json!({"limit": 2}), "a b", 4, 2);
        expect(serde_json::json!({"limit": 2, "after": "b"}), "c cd", 2, 2);
        expect(serde_json::json!({"limit": 1, "after": "bb"}), "c", 2, 1);
        expect(serde_json::json!({"after": "cd"}), "", 0, 0);
        expect(serde_json::json!({"q": "c", "limit": 1}), "c", 2, 4);
        expect(serde_json::json!({"state": "running", "server": "s2"}), "a cd", 2, 4);
        expect(serde_json::json!({"sort": "server"}), "b c a cd", 4, 4);
        expect(serde_json::json!({"sort": "-name", "limit": 1}), "cd", 4, 4);
    }

    #[test]
    fn pages_continue_after_a_name_in_list_order() {
        let names = ["a", "z", "a/9", "a/10", "b/1"];
        assert!(names.is_sorted_by_key(|name| sort_key(name)));
        let check = |query: Value| serde_json::from_value::<ListQuery>(query).unwrap().check().map_err(|error| error.message);
        assert_eq!(check(serde_json::json!({"sort": "-state", "limit": 3})), Ok(()));
        assert!(check(serde_json::json!({"sort": "age"})).unwrap_err().contains("use name, state or server"));
        assert!(check(serde_json::json!({"sort": "name", "after": "a"})).is_err());
    }

    #[test]
    fn changes_contain_only_modified_fields() {
        let by_key = |rows: &[TestRow]| rows.iter().map(|row| (row.key(), row.clone())).collect::<BTreeMap<_, _>>();
        let before = by_key(&[test_row("a", Running, "s1"), test_row("b", Running, "s1"), test_row("c", Running, "s1")]);
        let now = by_key(&[test_row("a", Exited, "s1"), test_row("b", Running, "s1"), test_row("d", Running, "")]);
        let line = serde_json::to_value(difference(&before, &now)).unwrap();
        let new = serde_json::json!({"name": "d", "state": "running", "server": null});
        assert_eq!(line, serde_json::json!({"changed": {"a": {"state": "exited"}, "d": new}, "gone": ["c"]}));
    }
}

//! What a screen knows of a request, and its access to the API.

mod connection;
mod projects;
mod reuse;

pub use api::path::segment;
pub use connection::{Connection, Reply};

use admit::access::{self, Permit};
use api::{
    Error, Name, Result, Span, Timestamp,
    cluster::{access::Role, console::ConsoleSession},
    collections::CollectMap as _,
    project,
    view::Whoami,
};

use base::sync::IgnorePoison as _;
use serde::de::DeserializeOwned;
use serde_json::Value;
use std::{
    collections::BTreeMap,
    sync::{Arc, Mutex},
};
use web::{Field, Input, Link, Table, Text};
use wire::client::Client;

const PAGE_ROWS: usize = 50;
/// The requests that the table of routes admits for more roles, but that their handlers accept only from administrators.
const FOR_ADMINISTRATORS: [&str; 6] = [
    "DELETE /v1/backups/x",
    "DELETE /v1/channels/x",
    "PUT /v1/backups/x",
    "PUT /v1/channels/x",
    "PUT /v1/projects/x",
    "DELETE /v1/projects/x",
];

pub type Parameters = BTreeMap<String, String>;

/// One request of a user who has signed in.
#[derive(Clone)]
pub struct Context {
    /// The path of the page.
    pub path: String,
    pub project: String,
    pub whoami: Whoami,
    pub now: Timestamp,
    /// The user's role in each project that they may see.
    pub roles: Arc<BTreeMap<String, Role>>,
    pub posted: Parameters,

    pub connection: Connection,
    query: Parameters,
    /// Whether this rendering updates a page that the browser already shows.
    is_update: bool,
    /// The names of all projects, if this context reads them all.
    project_names: Arc<BTreeMap<project::ProjectId, String>>,
    reused: Arc<Mutex<reuse::Replies>>,
}

impl Context {
    pub fn new(mut connection: Connection, session: ConsoleSession, path: &str, query: Parameters) -> Self {
        let ConsoleSession { whoami, roles } = session;
        let first = roles.keys().next().filter(|_| !roles.contains_key(project::DEFAULT));
        let named = query.get("project").filter(|name| !name.is_empty());
        let project = named.or(first).map_or(project::DEFAULT, String::as_str).to_owned();
        connection.project = Some(project.clone());
        let (path, now) = (path.to_owned(), Timestamp(base::env::now_millis()));
        Self {
            path,
            project,
            whoami,
            now,
            roles: roles.into(),
            posted: Parameters::new(),

            connection,
            query,
            is_update: false,
            project_names: Arc::default(),
            reused: Arc::default(),
        }
    }

    /// Prepares the next rendering of an open page.
    pub fn refresh(&mut self, session: ConsoleSession) {
        (self.whoami, self.roles, self.now) = (session.whoami, session.roles.into(), Timestamp(base::env::now_millis()));
        self.is_update = true;
        self.reused.lock().ignore_poison().retain(|_, (until, _)| self.now < *until);
    }

    /// Returns a posted field, or else a query parameter, or else an empty text.
    pub fn value(&self, key: &str) -> &str {
        self.posted.get(key).or_else(|| self.query.get(key)).map_or("", String::as_str)
    }

    /// Returns a query parameter, even if a posted field has the same name.
    pub fn parameter(&self, key: &str) -> &str {
        self.query.get(key).map_or("", String::as_str)
    }

    pub fn flag(&self, key: &str) -> bool {
        self.value(key) == "true"
    }

    pub fn required(&self, key: &str) -> Result<&str> {
        Some(self.value(key)).filter(|value| !value.trim().is_empty()).ok_or_else(|| Error::usage(format!("{key} needs a value")))
    }

    /// Returns the user's role in the project.
    pub fn role(&self) -> Result<&Role> {
        if self.roles.is_empty() {
            return Err(Error::not_allowed("you have no role in any project").hint("ask an administrator to grant you one"));
        }
        self.roles.get(&self.project).ok_or_else(|| access::no_project(&self.project))
    }

    /// Whether the user may call a route, such as `GET /v1/audit`. The API checks each request again.
    pub fn may(&self, route: &str) -> bool {
        if FOR_ADMINISTRATORS.contains(&route) {
            return self.whoami.role == Role::Admin;
        }
        let (method, path) = route.split_once(' ').unwrap_or(("GET", route));
        let route = route_of(method, path);
        let in_project = self.roles.get(&self.project).filter(|_| route.per_project);
        in_project.into_iter().chain([&self.whoami.role]).any(|role| route.verb.permit(role) != Permit::No)
    }

    /// Returns the URL of a page in this project. Empty values are left out.
    pub fn href(&self, path: &str, query: &[(&str, &str)]) -> String {
        if let Some(url) = self.href_in_other_project(path, query) {
            return url;
        }
        let is_implied = self.project == project::DEFAULT || query.iter().any(|(key, _)| *key == "project");
        append(&append(path, query), &[("project", if is_implied { "" } else { self.project.as_str() })])
    }

    /// Returns the URL of this page with some parameters replaced. An empty value removes one.
    pub fn with(&self, query: &[(&str, &str)]) -> String {
        let mut all: BTreeMap<&str, &str> = self.query.iter().map(|(key, value)| (key.as_str(), value.as_str())).collect_map();
        all.extend(query.iter().copied());
        self.href(&self.path, &all.into_iter().collect::<Vec<_>>())
    }

    /// Returns the time since a moment, such as `5m`.
    pub fn age(&self, at: Timestamp) -> String {
        Span::seconds((self.now.since(at).0 / 1000).max(1)).to_string()
    }

    /// Returns a client for streams. They end when the session or its rights do.
    pub fn client(&self) -> Client {
        let Connection { router, token, address, .. } = &self.connection;
        let client = Client::in_process(router.clone(), token.as_deref().unwrap_or_default(), *address);
        client.in_project(self.project.parse::<Name>().ok().as_ref())
    }

    pub async fn get<T: DeserializeOwned>(&self, path: &str) -> Result<T> {
        self.read("GET", path, &Value::Null).await?.json()
    }

    /// Reads a finite NDJSON response.
    pub async fn lines<T: DeserializeOwned>(&self, path: &str) -> Result<Vec<T>> {
        self.read("GET", path, &Value::Null).await?.lines()
    }

    /// Sends a `POST` that changes nothing.
    pub async fn ask<T: DeserializeOwned>(&self, path: &str, body: &Value) -> Result<T> {
        self.read("POST", path, body).await?.json()
    }

    /// Reads one page of a list, by the parameters `page`, `q`, `state`, `server` and `sort`. Those in `path` take precedence.
    pub async fn list<T: DeserializeOwned>(&self, path: &str) -> Result<(Vec<T>, Table)> {
        let reply = self.read("GET", &self.list_path(path), &Value::Null).await?;
        let rows: Vec<T> = reply.json()?;
        let total = reply.header("x-total-count").and_then(|text| text.parse().ok());
        Ok((rows, self.pager("page", total.unwrap_or_default())))
    }

    /// Filters the rows of a short list by `q`, and keeps one page of them.
    pub fn paged(&self, table: Table) -> Table {
        self.paged_by("page", table)
    }

    /// Like [`Self::paged`], for a further list on a page. The parameter `key` has the number of its page.
    pub fn paged_by(&self, key: &str, mut table: Table) -> Table {
        let wanted = self.value("q").trim().to_lowercase();
        table.rows.retain(|row| wanted.is_empty() || row.iter().any(|cell| contains(cell, &wanted)));
        let pager = self.pager(key, table.rows.len());
        Table { columns: table.columns, rows: table.rows.into_iter().skip(self.offset(key)).take(PAGE_ROWS).collect(), ..pager }
    }

    fn list_path(&self, path: &str) -> String {
        let (limit, offset) = (PAGE_ROWS.to_string(), self.offset("page").to_string());
        let given = parameters(path.split_once('?').unwrap_or_default().1.as_bytes());
        let mut query = vec![("limit", limit.as_str()), ("offset", offset.as_str())];
        query.extend(["q", "state", "server", "sort"].map(|key| (key, self.value(key).trim())));
        query.retain(|(key, _)| !given.contains_key(*key));
        append(path, &query)
    }

    fn offset(&self, key: &str) -> usize {
        usize::from(self.value(key).parse::<u16>().unwrap_or(1).saturating_sub(1)) * PAGE_ROWS
    }

    fn pager(&self, key: &str, total: usize) -> Table {
        let (offset, mut table) = (self.offset(key), Table::default());
        let (page, last) = (offset / PAGE_ROWS + 1, total.div_ceil(PAGE_ROWS).max(1));
        let link = |text: &str, page: usize| Link::new(text, self.with(&[(key, page.to_string().as_str())]));
        table.pages.extend((page > 1).then(|| link("Previous", last.min(page - 1))));
        table.pages.extend((page < last).then(|| link("Next", page + 1)));
        if page > last {
            table.summary = format!("The list ends on page {last}");
        } else if last > 1 {
            table.summary = format!("{} to {} of {total}", offset + 1, total.min(offset + PAGE_ROWS));
        }
        table
    }
}

fn route_of<'a>(method: &str, path: &'a str) -> access::Route<'a> {
    access::route(method, path.split('?').next().unwrap_or(path))
}

fn contains(cell: &Text, wanted: &str) -> bool {
    match cell {
        Text::Plain(text) | Text::Muted(text) | Text::Code(text) | Text::Status(_, text) | Text::Link(Link { text, .. }) => {
            text.to_lowercase().contains(wanted)
        }
        Text::Several(parts) => parts.iter().any(|part| contains(part, wanted)),
        Text::Meter(_) | Text::Buttons(_) => false,
    }
}

/// Decodes a query or a form. Browsers send each line break as CR LF.
pub fn parameters(encoded: &[u8]) -> Parameters {
    form_urlencoded::parse(encoded).map(|(key, value)| (key.into_owned(), value.replace("\r\n", "\n"))).collect_map()
}

/// Adds the parameters that have a value to a URL.
pub fn append(url: &str, query: &[(&str, &str)]) -> String {
    query.iter().filter(|(_, value)| !value.is_empty()).fold(url.to_owned(), |url, (key, value)| {
        format!("{url}{}{}={}", if url.contains('?') { '&' } else { '?' }, segment(key), segment(value))
    })
}

/// Returns the field for the parameter `q`.
pub fn search_field(cx: &Context) -> Field {
    Field::new("q", "Search", Input::Line).value(cx.value("q"))
}

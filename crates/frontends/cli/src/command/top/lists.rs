//! The console's data: rows, their filter and order, and the caller's rights. Does no I/O.

use api::{cluster::access::Role, collections::Order as _, user::ProjectRole};
use std::cmp::Reverse;

/// What the caller may do. This only hides keys; the manager checks each request.
#[derive(Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub enum Rights {
    #[default]
    List,
    Logs,
    Operate,
    Administer,
}

impl Rights {
    pub fn of(role: &Role, in_project: Option<ProjectRole>) -> Self {
        match role {
            Role::Admin => Self::Administer,
            _ if in_project >= Some(ProjectRole::Operator) => Self::Operate,
            Role::Auditor if in_project.is_none() => Self::List,
            _ => Self::Logs,
        }
    }
}

#[derive(Clone, Copy, Default, PartialEq, Eq)]
pub enum Pane {
    Servers,
    #[default]
    Containers,
    Events,
}

impl Pane {
    pub const fn headings(self) -> &'static [&'static str] {
        match self {
            Self::Servers => &["NAME", "STATE", "INSTANCES", "CPU", "MEMORY", "ADDRESS", "PROBLEMS"],
            Self::Containers => &["NAME", "STATE", "SERVER", "CPU", "MEMORY", "RESTARTS", "IMAGE", "ADDRESS", "MESSAGE"],
            Self::Events => &["TIME", "OBJECT", "MESSAGE", "ACTOR"],
        }
    }
}

#[derive(Clone, Copy, Default, PartialEq, Eq)]
pub enum Order {
    #[default]
    Cpu,
    Memory,
    Name,
}

/// The containers that the user wants to see.
#[derive(Clone, Default, PartialEq, Eq)]
pub struct Query {
    pub filter: String,
    pub order: Order,
    /// The page of a large project, counted from 0.
    pub page: usize,
}

/// Describes rows that are one page of a longer list.
#[derive(Default)]
pub struct Paging {
    pub page: usize,
    pub has_next: bool,
    /// The order in which the manager listed the rows.
    pub order: Order,
    /// The words of the filter that apply only to this page.
    pub local_words: Vec<String>,
}

#[derive(Default)]
pub struct Row {
    /// Identifies the row across updates. Names repeat among events, and during a rollout.
    pub key: String,
    pub name: String,
    pub job: Option<String>,
    pub cells: Vec<String>,
    /// Labels, written as `key=value`.
    pub labels: Vec<String>,
    /// The cells and labels in lower case, for the filter.
    pub search: String,
    pub cpu_milli: u64,
    pub memory: u64,
    pub has_problem: bool,
}

impl Row {
    pub fn new(name: String, cells: Vec<String>, labels: Vec<String>) -> Self {
        let search = format!("{} {}", cells.join(" "), labels.join(" ")).to_lowercase();
        Self { key: name.clone(), name, cells, labels, search, ..Self::default() }
    }

    /// Returns a line for each cell and label.
    pub fn details(&self, pane: Pane) -> Vec<String> {
        let headings = pane.headings().iter().chain(std::iter::repeat(&"LABEL"));
        headings.zip(self.cells.iter().chain(&self.labels)).map(|(heading, text)| format!("{heading:<10} {text}")).collect()
    }
}

pub struct Snapshot {
    pub title: String,
    pub rights: Rights,
    pub warning: Option<String>,
    /// Present if the containers are only one page.
    pub paging: Option<Paging>,
    /// The rows of each [`Pane`].
    pub rows: [Vec<Row>; 3],
}

#[derive(Default)]
pub struct List {
    pub rows: Vec<Row>,
    /// The indexes of the rows that pass the filter, in the order shown.
    pub shown: Vec<usize>,
    pub cursor: usize,
    pub filter: String,
    pub paging: Option<Paging>,
    /// The key and name of the row that the user has moved to or acted on. The cursor follows that row, or its replacement.
    pub chosen: Option<(String, String)>,
}

impl List {
    pub fn row(&self, position: usize) -> Option<&Row> {
        self.rows.get(*self.shown.get(position)?)
    }

    /// Returns the row under the cursor, unless it has only taken the position of the chosen one.
    pub fn selected(&self) -> Option<&Row> {
        self.row(self.cursor).filter(|row| self.chosen.as_ref().is_none_or(|(_, name)| row.name == *name))
    }

    pub fn choose(&mut self, position: usize) {
        self.cursor = position.min(self.shown.len().saturating_sub(1));
        self.chosen = self.row(self.cursor).map(|row| (row.key.clone(), row.name.clone()));
    }

    pub fn arrange(&mut self, order: Order) {
        let order = self.paging.as_ref().map_or(order, |paging| paging.order);
        let (rows, filter) = (&self.rows, self.filter.to_lowercase());
        self.shown = (0..rows.len()).filter(|at| filter.split_whitespace().all(|word| rows[*at].search.contains(word))).collect();
        self.shown.order_by_key(|at| match order {
            Order::Cpu => Reverse(rows[*at].cpu_milli),
            Order::Memory => Reverse(rows[*at].memory),
            Order::Name => Reverse(0),
        });
        let found = self.chosen.as_ref().and_then(|(key, name)| {
            let same = self.shown.iter().position(|at| rows[*at].key == *key);
            same.or_else(|| self.shown.iter().position(|at| rows[*at].name == *name))
        });
        self.cursor = found.unwrap_or(self.cursor).min(self.shown.len().saturating_sub(1));
    }
}

//! A page and its parts.

use crate::form::{Field, Form};
use crate::table::{Button, Link, Meter, Table, Text, Tone};

/// What surrounds every page.
#[derive(Clone, Debug, Default)]
pub struct Frame {
    /// The nonce of the Content Security Policy.
    pub nonce: String,
    pub cluster: String,
    /// The user and the role.
    pub caller: String,
    pub projects: Vec<Link>,
    /// The groups of the navigation, each with its heading.
    pub navigation: Vec<(String, Vec<Link>)>,
    /// The URL of the search page.
    pub search: String,
    /// The URL of the page's stream of updates.
    pub live: Option<String>,
}

#[derive(Clone, Debug, Default)]
pub struct Page {
    pub title: String,
    /// The pages above this one.
    pub parents: Vec<Link>,
    /// The state of the page's subject. Screen readers announce each change of it.
    pub status: Option<(Tone, String)>,
    /// The first one is emphasised, unless it is dangerous.
    pub buttons: Vec<Button>,
    pub tabs: Vec<Link>,
    /// The fields of a form that sets query parameters. Updates leave it alone.
    pub filters: Vec<Field>,
    pub sections: Vec<Section>,
    /// Whether the page gets no updates.
    pub is_static: bool,
}

impl Page {
    pub fn new(title: impl ToString) -> Self {
        Self { title: title.to_string(), ..Self::default() }
    }

    /// Adds a section, unless it has no blocks. The title may be empty.
    pub fn add(&mut self, title: &str, blocks: Vec<Block>) {
        if !blocks.is_empty() {
            self.sections.push(Section { title: title.to_owned(), blocks });
        }
    }
}

#[derive(Clone, Debug, Default)]
pub struct Section {
    pub title: String,
    pub blocks: Vec<Block>,
}

#[derive(Clone, Debug)]
pub enum Block {
    Paragraph(String),
    Notice(Notice),
    /// What an empty list is for, and the next step.
    Empty(Notice),
    Table(Table),
    Facts(Vec<(String, Text)>),
    /// Large figures with their labels.
    Figures(Vec<(String, Text)>),
    Tiles(Vec<Tile>),
    Charts(Vec<Chart>),
    /// The steps of an operation or a check.
    Steps(Vec<Step>),
    /// The stages from a URL to its instances, each with its title and its parallel steps.
    Path(Vec<(String, Vec<Step>)>),
    /// The parts of a bar, each with its count and label.
    Progress(Vec<(Tone, u32, String)>),
    Code(String),
    /// Lines that start with `+`, `-`, `~` or a space.
    Diff(Vec<String>),
    Form(Form),
    /// The log viewer, with the URLs of its lines and of their download.
    Logs {
        stream: String,
        download: String,
    },
    /// The terminal, with the URL of its WebSocket.
    Terminal {
        socket: String,
    },
}

#[derive(Clone, Debug, Default)]
pub struct Notice {
    pub tone: Tone,
    pub title: String,
    pub lines: Vec<String>,
    /// A command or log lines.
    pub code: String,
    pub buttons: Vec<Button>,
}

/// A card, such as a server with its instances or an app.
#[derive(Clone, Debug, Default)]
pub struct Tile {
    pub title: Link,
    pub status: Option<(Tone, String)>,
    pub note: String,
    pub meters: Vec<Meter>,
    /// One small mark for each instance. The link's text names the instance and its state.
    pub marks: Vec<(Tone, Link)>,
    pub buttons: Vec<Button>,
}

#[derive(Clone, Debug, Default)]
pub struct Chart {
    pub title: String,
    /// The unit of the values, such as `MiB`.
    pub unit: String,
    /// Pairs of a time in milliseconds since 1970 and a value, oldest first.
    pub points: Vec<(u64, f64)>,
    pub limit: Option<f64>,
}

#[derive(Clone, Debug, Default)]
pub struct Step {
    pub tone: Tone,
    pub title: String,
    pub detail: String,
    pub href: Option<String>,
}

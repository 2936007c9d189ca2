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
    /// Further groups, which are folded unless they have the current page.
    pub folded: Vec<(String, Vec<Link>)>,
    /// The URL of the search page.
    pub search: String,
    /// The URL of the page's stream of updates.
    pub live: Option<String>,
}

impl Frame {
    /// Whether the current page is in one of the folded groups.
    pub(crate) fn is_unfolded(&self) -> bool {
        self.folded.iter().flat_map(|(_, links)| links).any(|link| link.is_current)
    }
}

#[derive(Clone, Debug, Default)]
pub struct Page {
    pub title: String,
    /// The pages above this one.
    pub parents: Vec<Link>,
    /// The state of the page's subject. Screen readers announce each change of it.
    pub status: Option<(Tone, String)>,
    /// The first one is the page's main action, unless it is dangerous. If there are many, the later ones are in a menu.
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

    /// Makes a button the main action: the one with the first of these texts that the page offers.
    pub fn emphasise(&mut self, texts: &[&str]) {
        if let Some(at) = texts.iter().find_map(|text| self.buttons.iter().position(|button| button.text == *text)) {
            self.buttons[..=at].rotate_right(1);
        }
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
    /// Links that choose what a section shows, with the name of the choice.
    Choices(&'static str, Vec<Link>),
    /// Lines of a log, each with its origin. They may contain colour sequences.
    LogLines(Vec<(String, String)>),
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
    /// The mean and the highest value in each of the period's equal steps. A step without a measurement has none.
    pub steps: Vec<Option<[f64; 2]>>,
    /// The start and the end of the period, in words.
    pub period: [String; 2],
    /// The time of the highest value, in words.
    pub peak_time: String,
    /// The deployments, each with its place in the period from 0 to 1, and its description.
    pub marks: Vec<(f64, String)>,
    pub limit: Option<f64>,
}

#[derive(Clone, Debug, Default)]
pub struct Step {
    pub tone: Tone,
    pub title: String,
    pub detail: String,
    pub href: Option<String>,
}

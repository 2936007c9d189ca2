//! Texts, links and tables.

/// The meaning of a status. Each has a colour and a symbol.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Tone {
    #[default]
    Neutral,
    Good,
    Busy,
    Warning,
    Bad,
}

#[derive(Clone, Debug, Default)]
pub struct Link {
    pub text: String,
    pub href: String,
    /// Whether the link leads to what is shown now.
    pub is_current: bool,
}

impl Link {
    pub fn new(text: impl ToString, href: impl Into<String>) -> Self {
        Self { text: text.to_string(), href: href.into(), is_current: false }
    }
}

/// A link to the form of an action, or to a page.
#[derive(Clone, Debug, Default)]
pub struct Button {
    pub text: String,
    pub href: String,
    pub is_dangerous: bool,
}

/// A bar. Its shares are from 0 to 1.
#[derive(Clone, Debug, Default)]
pub struct Meter {
    pub label: String,
    pub used: f64,
    pub reserved: Option<f64>,
    /// The figures in words.
    pub text: String,
}

/// The content of a cell, or the value of a fact.
#[derive(Clone, Debug)]
pub enum Text {
    Plain(String),
    Muted(String),
    Code(String),
    Link(Link),
    Status(Tone, String),
    Meter(Meter),
    Buttons(Vec<Button>),
    Several(Vec<Text>),
}

impl Text {
    pub fn plain(text: impl ToString) -> Self {
        Self::Plain(text.to_string())
    }

    pub fn code(text: impl ToString) -> Self {
        Self::Code(text.to_string())
    }

    pub fn link(text: impl ToString, href: impl Into<String>) -> Self {
        Self::Link(Link::new(text, href))
    }

    pub fn status(tone: Tone, text: impl ToString) -> Self {
        Self::Status(tone, text.to_string())
    }

    /// Returns the value, or a dash without one.
    pub fn optional(value: Option<impl ToString>) -> Self {
        value.map_or_else(|| Self::Muted("–".to_owned()), Self::plain)
    }
}

#[derive(Clone, Debug, Default)]
pub struct Column {
    pub title: String,
    /// The link that sorts by this column.
    pub sort: Option<Link>,
    pub is_numeric: bool,
}

/// One page of a list.
#[derive(Clone, Debug, Default)]
pub struct Table {
    pub columns: Vec<Column>,
    pub rows: Vec<Vec<Text>>,
    /// Which rows are shown, such as `1 to 50 of 10000`. It is empty if all are.
    pub summary: String,
    /// The links to other pages.
    pub pages: Vec<Link>,
}

impl Table {
    pub fn new(titles: &[&str], rows: Vec<Vec<Text>>) -> Self {
        let columns = titles.iter().map(|title| Column { title: (*title).to_owned(), ..Column::default() }).collect();
        Self { columns, rows, ..Self::default() }
    }
}

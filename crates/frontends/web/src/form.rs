//! The forms of filters and actions.

#[derive(Clone, Debug, Default)]
pub enum Input {
    #[default]
    Line,
    Number,
    Password,
    /// A few lines in a fixed-width font.
    Lines,
    /// A file with line numbers. The lines that messages mention with this file name are marked.
    Editor(String),
    /// A variable that can be changed or removed. It posts `value-<name>`, `remove-<name>`, and its first value as `was-<name>`.
    Variable,
    /// A check box. Its value is `true` or empty.
    Check,
    /// Pairs of a value and its label.
    Choice(Vec<(String, String)>),
    Hidden,
}

#[derive(Clone, Debug, Default)]
pub struct Field {
    pub name: String,
    pub label: String,
    pub input: Input,
    pub value: String,
    pub help: String,
    pub is_required: bool,
    /// Whether the value is what the cluster has now, and not a proposal. A preview compares the two.
    pub is_current: bool,
}

impl Field {
    pub fn new(name: &str, label: &str, input: Input) -> Self {
        Self { name: name.to_owned(), label: label.to_owned(), input, ..Self::default() }
    }

    #[must_use]
    pub fn value(self, value: impl ToString) -> Self {
        Self { value: value.to_string(), ..self }
    }

    /// Sets the value to what the cluster has now.
    #[must_use]
    pub fn current(self, value: impl ToString) -> Self {
        Self { is_current: true, ..self.value(value) }
    }

    #[must_use]
    pub fn help(self, help: &str) -> Self {
        Self { help: help.to_owned(), ..self }
    }

    #[must_use]
    pub fn required(self) -> Self {
        Self { is_required: true, ..self }
    }
}

/// The form of an action. It is posted to `href` with the field `intent`, which is `command`, `preview` or `run`.
#[derive(Clone, Debug, Default)]
pub struct Form {
    pub href: String,
    pub fields: Vec<Field>,
    /// The text of the button that runs the action.
    pub submit: String,
    pub is_dangerous: bool,
    /// The page that the user returns to without running it.
    pub cancel: String,
    /// The command line for the current values. It is empty while they are incomplete.
    pub command: String,
}

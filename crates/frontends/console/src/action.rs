//! The types with which screens describe their pages and actions.

use api::Result;
use futures_util::future::BoxFuture;
use serde_json::Value;
use web::{Block, Button, Field, Page};

use crate::context::Context;

/// A function of a request that may call the API, such as `|cx| Box::pin(list(cx))`.
pub type Handler<T> = for<'a> fn(&'a Context) -> BoxFuture<'a, Result<T>>;

/// Describes the response of a dry run.
pub type Preview = fn(&Context, &Value) -> Vec<Block>;

/// A page at a fixed path. Query parameters name its subject.
pub struct Screen {
    pub path: &'static str,
    pub page: Handler<Page>,
}

/// Something that a user does. Its form is at `/do/<id>`, and query parameters name its subject.
pub struct Action {
    pub id: &'static str,
    /// The text of its buttons.
    pub label: &'static str,
    /// A method and a path of the API that the user must be allowed to call, such as `POST /v1/jobs/x/scale`.
    pub route: &'static str,
    pub is_dangerous: bool,
    pub prompt: Handler<Prompt>,
    /// Turns the submitted values into a request. It may read, but changes nothing.
    pub plan: Handler<Change>,
}

impl Action {
    /// Returns the button that opens the form, unless the user may not use the action.
    pub fn button(&self, cx: &Context, query: &[(&str, &str)]) -> Option<Button> {
        let href = || cx.href(&format!("/do/{}", self.id), query);
        cx.may(self.route).then(|| Button { text: self.label.to_owned(), href: href(), is_dangerous: self.is_dangerous })
    }
}

/// What an action asks.
#[derive(Default)]
pub struct Prompt {
    pub title: String,
    /// What the action does, and what it would lose.
    pub explanation: String,
    /// What the page shows above the form, such as warnings.
    pub blocks: Vec<Block>,
    pub fields: Vec<Field>,
    /// The name that the user must type, because the action deletes data.
    pub confirmation: Option<String>,
    /// The page of the action's subject.
    pub back: String,
}

/// One request to the API.
#[derive(Default)]
pub struct Change {
    pub method: &'static str,
    /// The path with its query. A preview adds `dry_run=true`.
    pub path: String,
    /// The JSON body, or null.
    pub body: Value,
    /// The words of the equivalent command after the program's name, without `--project` and without secrets.
    pub command: Vec<String>,
    /// The words of a command that has to run before that one.
    pub earlier_command: Vec<String>,
    /// A token that the user has typed, which is sent in place of the session's.
    pub credential: Option<String>,
    /// The changed values, as lines of a diff. By default, a preview compares the form's fields with their current values.
    pub difference: Option<Vec<String>>,
    /// For a route without a dry run, what the preview shows instead. The preview then sends nothing.
    pub description: Option<String>,
    /// By default, a preview shows the lines of the response's summary.
    pub preview: Option<Preview>,
    /// Shows the response, such as a password, instead of leaving the page.
    pub result: Option<fn(&Value) -> Vec<Block>>,
    /// The page to open afterwards. By default it is that of the operation in the response, or else [`Prompt::back`].
    pub next: Option<String>,
    /// Remarks that the preview shows.
    pub notes: Vec<String>,
    /// Warnings about the input. They are shown in the preview, and also after the change.
    pub warnings: Vec<String>,
}

impl Change {
    pub fn new(method: &'static str, path: String, command: &[&str]) -> Self {
        Self { method, path, command: command.iter().map(|word| (*word).to_owned()).collect(), ..Self::default() }
    }
}

/// What the browser does after an action or its preview.
pub enum Outcome {
    Show(Vec<Block>),
    Open(String),
}

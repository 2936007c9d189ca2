//! The rows of the route table, from which both the dispatch and the reference page come.

use crate::{call::Call, reply::Reply};
use dockermap::fields::Table;
use futures_util::future::BoxFuture;

type Handler = fn(Call) -> BoxFuture<'static, Reply>;

/// One route of the API.
#[derive(Clone, Copy)]
pub struct Route {
    /// The method and the path, as in `GET /containers/{id}/json`. The method `*` matches any. The part in braces may contain slashes.
    pub pattern: &'static str,
    /// How the route differs from Docker's, or why it is refused.
    pub note: &'static str,
    /// The verdicts of the body's fields.
    pub fields: Table,
    /// The query parameters that are refused if they are set, separated by spaces, with the reason.
    pub refused_parameters: &'static [(&'static str, &'static str)],
    pub(crate) handler: Option<Handler>,
}

/// Builds a route from its pattern and an `async fn(Call) -> Reply`.
macro_rules! route {
    ($pattern:literal, $handler:path) => {
        Route { handler: Some(|call| Box::pin($handler(call))), ..Route::refused($pattern, "") }
    };
}
pub(crate) use route;

impl Route {
    /// Returns a route that answers with the status 501 and this reason.
    pub(crate) const fn refused(pattern: &'static str, note: &'static str) -> Self {
        Self { pattern, note, fields: &[], refused_parameters: &[], handler: None }
    }

    pub(crate) const fn note(self, note: &'static str) -> Self {
        Self { note, ..self }
    }

    pub(crate) const fn body(self, fields: Table) -> Self {
        Self { fields, ..self }
    }

    pub(crate) const fn refusing(self, refused_parameters: &'static [(&'static str, &'static str)]) -> Self {
        Self { refused_parameters, ..self }
    }

    pub const fn is_served(&self) -> bool {
        self.handler.is_some()
    }

    /// If the route matches, returns the text that stands for the part in braces, or else an empty text.
    pub(crate) fn matches<'a>(&self, method: &str, path: &'a str) -> Option<&'a str> {
        let (_, pattern) = self.pattern.split_once(' ').filter(|(own, _)| ["*", method].contains(own))?;
        let Some((before, rest)) = pattern.split_once('{') else { return (pattern == path).then_some("") };
        path.strip_prefix(before)?.strip_suffix(rest.split_once('}')?.1).filter(|target| !target.is_empty())
    }
}

//! The evidence about sites that the manager gets from the servers of web servers: how real visitors were answered, and the
//! answers to Roost's own requests for pages.

use crate::{InstanceId, Span};
use serde::{Deserialize, Serialize};
use std::{collections::BTreeMap, fmt, net::SocketAddrV4};

/// The agent's path that requests pages. It takes a list of [`Visit`]s, and returns an [`Answer`] for each.
pub const VISITS_PATH: &str = "/v1/visits";
/// The agent's path that returns the [`Visitors`] since its last call, by the stored name of the site.
pub const VISITORS_PATH: &str = "/v1/visitors:take";
/// The `User-Agent` of a visit. A web server does not log such a request if it comes from its own loopback address.
pub const USER_AGENT: &str = "roost-site-check";
/// How long a page may take. It is shorter than a round of checks, so that a hung site does not delay the next round.
pub const PAGE_TIMEOUT: Span = Span::seconds(8);
/// The most visits in one call. They run at the same time, and each takes a socket.
pub const VISITS_MAX: usize = 256;

/// A GET request from the network namespace of a web server.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Visit {
    /// The web server's instance.
    pub from: InstanceId,
    /// The address of the web server itself, or of a backend.
    pub to: SocketAddrV4,
    pub request: PageRequest,
}

/// The content of a [`Visit`].
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct PageRequest {
    /// The server name for TLS, if the request uses it. The certificate is not verified.
    pub tls_name: Option<String>,
    pub host: String,
    pub path: String,
    pub headers: BTreeMap<String, String>,
}

/// The result of a [`Visit`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Answer {
    /// A response with this status arrived in time.
    Status(u16),
    /// The connection was accepted, but the response did not arrive within [`PAGE_TIMEOUT`].
    Silent,
    /// The connection was accepted, but ended without a valid response.
    Broken,
    /// The connection was not accepted.
    Unreachable,
    /// The server can never make such requests, for example because its agent is of an earlier release.
    Unsupported,
    /// The request could not be made this time, which says nothing about the page.
    Unknown,
}

impl Answer {
    /// Whether the page works. A redirect, a refusal and a missing page are an application's own answers, and so is 501.
    pub const fn is_good(self) -> bool {
        matches!(self, Self::Status(0..=499 | 501))
    }

    /// Whether the page does not work. An answer without evidence is neither good nor a failure.
    pub const fn is_failure(self) -> bool {
        !self.is_good() && !matches!(self, Self::Unsupported | Self::Unknown)
    }

    /// Whether the application itself reports an error, as opposed to being unavailable.
    pub const fn is_error(self) -> bool {
        matches!(self, Self::Status(500 | 505..))
    }
}

/// Writes the answer as a predicate, which follows the name of what was asked.
impl fmt::Display for Answer {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Status(status) => write!(f, "answers with status {status}"),
            Self::Silent => write!(f, "does not answer within {PAGE_TIMEOUT}"),
            Self::Broken => f.write_str("gives no valid response"),
            Self::Unreachable => f.write_str("accepts no connections"),
            Self::Unsupported | Self::Unknown => f.write_str("cannot be requested"),
        }
    }
}

/// The numbers of a site's real requests by their outcome. Those that say nothing about its backends are in none of them.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Visitors {
    /// The requests that a backend has answered with a status below 500.
    pub answered: u32,
    /// The requests that got a 5xx status.
    pub failed: u32,
    /// The requests whose visitor left after waiting for an answer.
    pub abandoned: u32,
}

impl Visitors {
    pub const fn include(&mut self, other: Self) {
        self.answered = self.answered.saturating_add(other.answered);
        self.failed = self.failed.saturating_add(other.failed);
        self.abandoned = self.abandoned.saturating_add(other.abandoned);
    }

    /// Returns the number of requests that failed or were abandoned.
    pub const fn lost(self) -> u32 {
        self.failed.saturating_add(self.abandoned)
    }

    pub const fn total(self) -> u32 {
        self.lost().saturating_add(self.answered)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn redirects_and_refusals_are_answers_and_missing_evidence_is_no_failure() {
        assert!([200, 302, 401, 404, 501].into_iter().all(|status| Answer::Status(status).is_good()));
        assert!([Answer::Status(500), Answer::Status(503), Answer::Silent].into_iter().all(Answer::is_failure));
        assert!(!Answer::Unknown.is_good() && !Answer::Unknown.is_failure());
    }
}

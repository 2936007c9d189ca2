//! The middleware that runs before the handlers.

pub mod auth;
pub mod deprecated;
pub mod dry_run;
pub mod forwarded;
pub mod git;
pub mod reader;
pub mod recording;

//! The web console. It calls the manager's API in the same process with the user's own token, so it holds no rules.

mod action;
mod context;
mod screens;
mod server;

pub use server::router;

//! The web console. It calls the manager's API in the same process with the user's own token, so it holds no rules.

mod action;
mod context;
mod difference;
mod screens;
mod server;

pub use server::router;

/// Returns the method and path of each action, for the test that compares them with the API's operations.
pub fn action_routes() -> impl Iterator<Item = &'static str> {
    screens::actions().map(|action| action.route)
}

/// Returns the path of each screen, for the test of what each role sees.
pub fn screen_paths() -> impl Iterator<Item = &'static str> {
    screens::screens().map(|screen| screen.path)
}

/// Returns the id of each action, for the test of what each role sees.
pub fn action_ids() -> impl Iterator<Item = &'static str> {
    screens::actions().map(|action| action.id)
}

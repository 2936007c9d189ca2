//! Who may use the cluster: projects, users, tokens, single sign-on, and the keys that encrypt secrets.

pub mod projects;
pub mod secret_keys;
pub mod sso;
pub mod tokens;
pub mod users;

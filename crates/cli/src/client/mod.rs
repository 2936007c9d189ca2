//! The client's connections and credentials: cluster selection, saved contexts and registry logins.

pub mod change;
pub mod connect;
pub mod contexts;
pub mod registry_credentials;

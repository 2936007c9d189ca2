//! The client's connections and credentials, and the requests that several commands share.

pub mod change;
pub mod changes;
pub mod connect;
pub mod contexts;
pub mod incidents;
pub mod named_stack;
pub mod operation;
pub mod operation_progress;
pub mod registry_credentials;
pub mod watch;

//! Tests projects, users, quotas and the audit log.

mod discovery;
mod glewlwyd.sh;
mod identity;
mod images;
mod network;
mod resources;
mod sso;

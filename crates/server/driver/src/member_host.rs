//! Runs a manager and a member of the replicated store on this server.

use model::cluster::managers::{
    history::{HistoryUpdate, MemberRecord},
    host::{HostCheck, HostMember, MemberSetup, Redirects, Retirement},
};
use std::pin::Pin;

/// The result of a call. Unlike other drivers, this one mostly waits for other processes, so it is asynchronous.
pub type Answer<'a, T> = Pin<Box<dyn Future<Output = model::Result<T>> + Send + 'a>>;

/// Starts and stops this server's manager and etcd. Every call may be repeated.
pub trait MemberHost: Send + Sync {
    /// Checks whether the server can be a member. With `install`, it first installs etcd if that is missing.
    fn check(&self, install: bool) -> Answer<'_, HostCheck>;

    /// Returns the member that the server is set up as.
    fn member(&self) -> Answer<'_, Option<HostMember>>;

    /// Stores the setup durably, and starts or restarts the processes whose part of it has changed. It does not wait for them.
    fn set_up(&self, setup: MemberSetup) -> Answer<'_, ()>;

    /// Updates the member's history durably, and returns its generation. Fails unless its etcd answers.
    fn update_history(&self, update: HistoryUpdate) -> Answer<'_, MemberRecord>;

    /// Stops the manager and etcd, and deletes the keys of the certificate authorities.
    fn retire(&self, retirement: Retirement) -> Answer<'_, ()>;

    /// Compacts and defragments the member, and clears its alarm about space.
    fn repair(&self) -> Answer<'_, ()>;

    /// Replaces the redirects of this server's connections to other members. They expire after some minutes.
    fn redirect(&self, redirects: Redirects) -> Answer<'_, ()>;

    /// Whether the server is set up to run a manager, which then owns the API socket.
    fn runs_manager(&self) -> bool;
}

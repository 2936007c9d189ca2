//! The interface to providers, which create and delete a fleet's machines, route floating IPs and write DNS challenges.

mod calls;

pub use calls::{ChallengeZone, ProviderPrograms};

use api::{
    ClusterState, Name, Span,
    resource::fleet::{
        Fleet,
        protocol::{CreateRequest, Offer, ProviderMachine},
    },
};
use futures_util::future::BoxFuture;
use serde_json::Value;

/// The number of digits of the CA's fingerprint that tell clusters of the same name apart.
const CLUSTER_ID_DIGITS: usize = 12;
/// The longest part of the cluster's name in its label, because clouds limit a label's value to 63 characters.
const CLUSTER_NAME_MAX: usize = 50;

/// Returns the text by which providers know the cluster, given the fingerprint of its first CA.
pub(super) fn cluster_label(state: &ClusterState, fingerprint: &str) -> String {
    let name = state.cluster.as_ref().map(|cluster| cluster.name.to_string()).unwrap_or_default();
    format!("{name:.CLUSTER_NAME_MAX$}-{fingerprint:.CLUSTER_ID_DIGITS$}")
}

/// A provider's pending answer. The caller drops it at its deadline, which must end the work.
pub type Answer<'a, T> = BoxFuture<'a, Result<T, Failure>>;

/// The reason why a call of a provider failed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Failure {
    /// One line for events and for `roost fleet show`.
    pub message: String,
    /// If set, the failure is temporary, and the call should not be repeated earlier.
    pub retry_after: Option<Span>,
}

impl Failure {
    /// Creates a failure that is not known to be temporary.
    pub fn new(message: impl Into<String>) -> Self {
        Self { message: message.into(), retry_after: None }
    }
}

/// The fleet on whose behalf a provider is called.
#[derive(Clone, Debug)]
pub struct Caller {
    /// The fleet's name.
    pub name: Name,
    /// The fleet's spec, which names the provider.
    pub spec: Fleet,
    /// The value of the label `roost-cluster`, which differs even between clusters of the same name.
    pub cluster: String,
}

/// Calls the provider that a fleet, a floating IP or the ACME settings of a site name.
pub trait Providers: Send + Sync {
    /// Returns the provider's kinds of machine and its capabilities. It changes nothing.
    fn describe<'a>(&'a self, fleet: &'a Caller) -> Answer<'a, Offer>;

    /// Creates a machine, or returns the one that has the requested name.
    fn create<'a>(&'a self, fleet: &'a Caller, request: &'a CreateRequest) -> Answer<'a, ProviderMachine>;

    /// Returns the machines that have the cluster's label.
    fn list<'a>(&'a self, fleet: &'a Caller) -> Answer<'a, Vec<ProviderMachine>>;

    /// Deletes a machine. It succeeds if the machine does not exist.
    fn delete<'a>(&'a self, fleet: &'a Caller, id: &'a str) -> Answer<'a, ()>;

    /// Installs Roost on a machine over SSH, and joins it under this name. The failure is temporary while SSH does not answer.
    fn install<'a>(&'a self, fleet: &'a Caller, name: &'a Name, address: &'a str) -> Answer<'a, ()>;

    /// Runs one verb of a provider's program, and returns its output.
    fn run<'a>(&'a self, program: &'a str, verb: &'a str, input: Value) -> Answer<'a, Value>;
}

/// A test fixture: every call fails.
pub struct NoProviders;

fn unavailable<'a, T: Send + 'a>() -> Answer<'a, T> {
    Box::pin(std::future::ready(Err(Failure::new("this manager has no providers"))))
}

impl Providers for NoProviders {
    fn describe<'a>(&'a self, _: &'a Caller) -> Answer<'a, Offer> {
        unavailable()
    }

    fn create<'a>(&'a self, _: &'a Caller, _: &'a CreateRequest) -> Answer<'a, ProviderMachine> {
        unavailable()
    }

    fn list<'a>(&'a self, _: &'a Caller) -> Answer<'a, Vec<ProviderMachine>> {
        unavailable()
    }

    fn delete<'a>(&'a self, _: &'a Caller, _: &'a str) -> Answer<'a, ()> {
        unavailable()
    }

    fn install<'a>(&'a self, _: &'a Caller, _: &'a Name, _: &'a str) -> Answer<'a, ()> {
        unavailable()
    }

    fn run<'a>(&'a self, _: &'a str, _: &'a str, _: Value) -> Answer<'a, Value> {
        unavailable()
    }
}

/// Waits for a provider's answer to `verb`, and fails after `limit`. The failure's message is safe to display.
pub(super) async fn within<T>(limit: Span, verb: &str, answer: Answer<'_, T>) -> Result<T, Failure> {
    let late = |_| Err(Failure::new(format!("no answer within {limit}")));
    let answered = tokio::time::timeout(limit.duration(), answer).await.unwrap_or_else(late);
    answered
        .map_err(|failure| Failure { message: api::error::sanitise_message(format!("{verb}: {}", failure.message)), ..failure })
}

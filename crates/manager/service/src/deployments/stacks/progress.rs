//! What the `stack_apply` operation stores: its input, and the work that it has committed.

use super::{change::Effects, compose::up::RestartRules, removal::Teardown};
use api::{Error, Name, Span};
use serde::{Deserialize, Serialize};

/// The data of the operation. The request is its secret.
#[derive(Serialize, Deserialize)]
pub struct Data {
    pub(super) stack: Name,
    /// The revision that an undo restores.
    pub(super) restores: Option<u32>,
    pub(super) confirm_within: Option<Span>,
    pub(super) remove_data: bool,
    /// The images that have not been fetched yet.
    pub(super) fetching: Vec<String>,
    #[serde(default)]
    pub(super) restart_after: RestartRules,
    #[serde(default)]
    pub(super) teardown: Teardown,
    pub(super) progress: Progress,
}

impl Data {
    pub(super) fn new(stack: &Name) -> Self {
        Self {
            stack: stack.clone(),
            restores: None,
            confirm_within: None,
            remove_data: false,
            fetching: Vec::new(),
            restart_after: RestartRules::new(),
            teardown: Teardown::default(),
            progress: Progress::default(),
        }
    }
}

/// The revision that the operation has stored, and the one before it.
#[derive(Clone, Copy, Serialize, Deserialize)]
pub(super) struct Revisions {
    pub number: u32,
    pub previous: u32,
}

/// What the operation has committed.
#[derive(Default, Serialize, Deserialize)]
pub(super) struct Progress {
    pub revisions: Option<Revisions>,
    pub applied: Option<Effects>,
    pub rolled_back: Option<Effects>,
    /// Why a first start has not succeeded. The operation fails with this error, but the revision stays.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub late: Option<Error>,
    /// The dependants that have yet to be restarted, once the change has succeeded.
    #[serde(default)]
    pub due: Vec<Name>,
    #[serde(default)]
    pub restarted: Vec<Name>,
    pub summary: Option<String>,
    pub warnings: Vec<String>,
}

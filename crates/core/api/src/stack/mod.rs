//! Stacks: named sets of objects that are applied from files as one revision.

pub mod directories;
mod down;
pub mod generated;
pub mod git;
pub mod names;
mod plan;
mod power;
mod request;
mod run;
pub mod services;
mod site;
mod source;

pub use down::{ComposeFiles, ComposeService, StackDownPlan, StackDownRequest};
pub use plan::{Action, FieldChange, ObjectChange, StackPlan};
pub use power::{PowerAction, StackPowerRequest, StackPowerResult, StackStartRules};
pub use request::{
    DiffQuery, ExternalKind, ExternalObject, KeptServices, StackDeleteQuery, StackObject, StackOrigin, StackRequest, UndoRequest,
};
pub use run::{RunPlacement, RunPlacementRequest};
pub use site::StackSite;
pub use source::{SourceFile, SourceQuery, StackSource};

use crate::{
    Name, Timestamp,
    object::{ObjectMeta, ObjectRef},
    reader::content,
};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// The path of the list of stacks. One stack is at `{PATH}/{name}`, with `/undo`, `/confirm`, `/diff` and `/export` below it.
pub const PATH: &str = "/v1/stacks";
/// The path that exports every object of the cluster that a stack could hold.
pub const EXPORT_PATH: &str = "/v1/stacks:export";
/// The name of the step in which a `stack_apply` operation waits for `roost stack confirm`.
pub const CONFIRM_STEP: &str = "confirm";
/// The field of a `stack_apply` operation's result that lists the jobs which were restarted after their dependencies.
pub const RESTARTED_FIELD: &str = "restarted";
/// The field of a `stack_apply` operation's result that lists the volumes outside the stack which `compose down` has deleted.
pub const DELETED_VOLUMES_FIELD: &str = "deleted_volumes";
/// The maximum number of objects in a stack. They are admitted one after the other while other transactions wait.
pub const MAX_OBJECTS: usize = 2_000;
/// The number of revisions that a stack keeps.
pub const MAX_REVISIONS: usize = 20;

/// A stack's stored record. Its objects name it as their owner, and the content of each revision has a key of its own.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Stack {
    /// The stack's name.
    pub name: Name,
    /// The revision that the stack's objects follow. It is 0 if the first revision was rolled back.
    pub revision: u32,
    /// The kept revisions, oldest first.
    pub history: Vec<StackRevision>,
    /// The time at which the current revision is undone, unless it is confirmed before.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub confirm_by: Option<Timestamp>,
    /// How an application is deployed from git.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub git: Option<git::GitSource>,
}

impl Stack {
    /// Creates the record of a stack that has no revision yet.
    pub const fn new(name: Name) -> Self {
        Self { name, revision: 0, history: Vec::new(), confirm_by: None, git: None }
    }

    /// Returns the kept revision with this number.
    pub fn find_revision(&self, number: u32) -> Option<&StackRevision> {
        self.history.iter().find(|revision| revision.number == number)
    }
}

/// One change of a stack.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct StackRevision {
    /// The revision's number, counted from 1.
    pub number: u32,
    /// When the revision was committed.
    pub applied: Timestamp,
    /// The caller that applied the revision.
    pub actor: String,
    /// How the revision has fared.
    pub state: RevisionState,
    /// What the revision changed, such as `1 created, 2 changed`.
    pub summary: String,
    /// The earlier revision whose content this one restored, if it was made by an undo.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub restores: Option<u32>,
    /// The image that Autopilot has built for the revision, and its commit.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub build: Option<StackBuild>,
    /// The first line of that commit's message.
    #[serde(default, skip_serializing_if = "Option::is_none", serialize_with = "content::user_text")]
    pub commit_subject: Option<String>,
    /// Why the revision failed.
    #[serde(default, skip_serializing_if = "Option::is_none", serialize_with = "content::message_with_logs")]
    pub error: Option<String>,
}

/// What an application was built from.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct StackBuild {
    /// The name of the image.
    pub image: String,
    /// The id of the git commit, if the source was one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub commit: Option<String>,
}

impl StackBuild {
    /// The longest subject of a commit that a revision records, in characters.
    pub const SUBJECT_MAX: usize = 120;

    /// Returns the repository of the images that Autopilot builds for a stack, without the project's prefix. Its own prefix keeps
    /// a build from replacing an image that the Dockerfile starts from.
    pub fn repository(stack: &Name) -> String {
        format!("autopilot/{}", stack.local())
    }

    /// Whether a text is the full id of a git commit.
    pub fn is_commit(text: &str) -> bool {
        matches!(text.len(), 40 | 64) && text.bytes().all(|byte| matches!(byte, b'0'..=b'9' | b'a'..=b'f'))
    }

    /// Returns the first digits of a commit's id, which are enough to tell it from others.
    pub fn abbreviate(commit: &str) -> &str {
        commit.get(..12).unwrap_or(commit)
    }
}

/// The log of a recent build of an application.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct BuildLog {
    /// The name of the image.
    pub image: String,
    /// When the build started.
    pub started: Timestamp,
    /// The number of first lines that were not kept.
    pub omitted_lines: usize,
    /// The steps and their output. A step has its instruction only for a caller that may read secrets.
    #[serde(serialize_with = "content::log_lines")]
    pub lines: Vec<String>,
}

/// The state of a stack's revision.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum RevisionState {
    /// The revision is committed, and its workloads are starting.
    Applying,
    /// The workloads are healthy, and the revision waits for its confirmation.
    Unconfirmed,
    /// The revision succeeded.
    Applied,
    /// The revision failed, was cancelled or was not confirmed, and the stack returned to the one before.
    RolledBack,
    /// The revision failed, and the stack could not return to the one before.
    Failed,
}

impl RevisionState {
    /// Returns the state as users read it.
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Applying => "applying",
            Self::Unconfirmed => "unconfirmed",
            Self::Applied => "applied",
            Self::RolledBack => "rolled back",
            Self::Failed => "failed",
        }
    }
}

/// A stack, as the API returns it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct StackView {
    /// The stored record.
    #[serde(flatten)]
    pub stack: Stack,
    /// The objects that the stack owns, ordered by kind and name. They include data that has left its files.
    pub objects: Vec<StackMember>,
    /// The id of the operation that is changing the stack.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub operation: Option<String>,
    /// The stack's UID, labels and annotations.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub metadata: Option<ObjectMeta>,
    /// What Autopilot has deployed, if the stack is an application.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub application: Option<ApplicationView>,
}

/// What Autopilot has deployed in a stack.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct ApplicationView {
    /// The name of the main job.
    pub job: String,
    /// What the application is made from, such as `image nginx`.
    #[serde(serialize_with = "content::user_text")]
    pub source: String,
    /// Whether the settings can be changed without giving the source again.
    pub is_configurable: bool,
    /// The names of the variables that the user has set. Autopilot sets the main job's other variables.
    #[serde(serialize_with = "content::user_text")]
    pub variables: Vec<String>,
}

/// One object of a stack.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct StackMember {
    /// The object.
    pub object: ObjectRef,
    /// Whether everything that the object runs is healthy or has completed. It is true for an object that runs nothing, except
    /// for a site that fails its visitors.
    pub ready: bool,
    /// A short description of what the object runs, such as `2/3 healthy`. It is empty for an object that runs nothing.
    pub status: String,
}

//! The permission table: which role may use which verb.

use api::{cluster::access::Role, user::ProjectRole};

/// Whether a role may perform an action ([`Verb`]): one cell of the permission table.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Permit {
    Yes,
    /// Allowed only for the job and the repositories that the caller's token names, or for the user's own tokens. For
    /// [`Verb::Root`], allowed only in a project that an administrator has given this right. For [`Verb::Audit`], allowed only for
    /// the entries of the selected project.
    Own,
    No,
}

macro_rules! table {
    ($(
        $verb:ident $word:literal $admin:ident $read:ident $metrics:ident $deploy:ident
        | $viewer:ident $operator:ident $deployer:ident $owner:ident | $auditor:ident $user:ident $action:literal;
    )*) => {
        /// An action that a role may or may not perform.
        #[derive(Clone, Copy, Debug, PartialEq, Eq)]
        pub enum Verb { $($verb),* }

        impl Verb {
            pub const ALL: &[Self] = &[$(Self::$verb),*];

            /// Returns the verb's name in the documentation and in the OpenAPI description.
            pub const fn word(self) -> &'static str {
                match self { $(Self::$verb => $word),* }
            }

            /// Returns the phrase that completes the error message "the role may not …".
            pub const fn action(self) -> &'static str {
                match self { $(Self::$verb => $action),* }
            }

            /// Returns whether `role` may use this verb.
            pub const fn permit(self, role: &Role) -> Permit {
                match (self, role) {$(
                    (Self::$verb, Role::Admin) => Permit::$admin,
                    (Self::$verb, Role::Read) => Permit::$read,
                    (Self::$verb, Role::Metrics) => Permit::$metrics,
                    (Self::$verb, Role::Deploy(_)) => Permit::$deploy,
                    (Self::$verb, Role::Project(ProjectRole::Viewer)) => Permit::$viewer,
                    (Self::$verb, Role::Project(ProjectRole::Operator)) => Permit::$operator,
                    (Self::$verb, Role::Project(ProjectRole::Deployer)) => Permit::$deployer,
                    (Self::$verb, Role::Project(ProjectRole::Owner)) => Permit::$owner,
                    (Self::$verb, Role::Auditor) => Permit::$auditor,
                    (Self::$verb, Role::User) => Permit::$user,
                )*}
            }
        }
    };
}

table! {
    // The columns: admin, read, metrics, deploy:<job> | viewer, operator, deployer, owner | auditor, a user outside a project
    Identify   "identify"   Yes Yes Yes Yes | Yes Yes Yes Yes | Yes Yes "read its own identity";
    Metrics    "metrics"    Yes Yes Yes No  | Yes Yes Yes Yes | Yes No  "read metrics";
    List       "list"       Yes Yes No  No  | Yes Yes Yes Yes | Yes No  "list or show what the cluster has";
    Inspect    "inspect"    Yes Yes No  No  | No  No  No  No  | Yes No  "inspect what all projects share";
    Logs       "logs"       Yes Yes No  No  | Yes Yes Yes Yes | No  No  "read logs";
    ShowJob    "show-job"   Yes Yes No  Own | Yes Yes Yes Yes | Yes No  "show this job";
    Operate    "operate"    Yes No  No  No  | No  Yes Yes Yes | No  No  "start, stop or scale anything";
    Exec       "exec"       Yes No  No  No  | No  Yes Yes Yes | No  No  "enter containers or copy their files";
    Upgrade    "upgrade"    Yes No  No  Own | No  No  Yes Yes | No  No  "upgrade this job";
    Pull       "pull"       Yes No  No  Own | No  No  Yes Yes | No  No  "use images of this repository";
    Push       "push"       Yes No  No  Own | No  No  Yes Yes | No  No  "push to this repository";
    Secrets    "secrets"    Yes No  No  No  | No  No  Yes Yes | No  No  "read secrets, configs or passwords";
    Deploy     "deploy"     Yes No  No  No  | No  No  Yes Yes | No  No  "create, change or delete objects";
    Root       "root"       Yes No  No  No  | No  No  Own Own | No  No  "change what has root on a server";
    Users      "users"      Yes No  No  No  | No  No  No  Yes | Yes No  "list users";
    Own        "own"        Yes No  No  No  | No  No  No  Yes | No  No  "decide who has access to the project";
    Audit      "audit"      Yes No  No  No  | No  No  No  Own | Yes No  "read the audit log";
    Tokens     "tokens"     Yes No  No  No  | Own Own Own Own | Own Own "manage tokens";
    Administer "administer" Yes No  No  No  | No  No  No  No  | No  No  "administer the cluster";
    Agent      "agent"      No  No  No  No  | No  No  No  No  | No  No  "speak for a server";
}

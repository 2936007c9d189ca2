//! Role-based access control: which requests a rule allows, which accounts a binding names, and the built-in roles.

mod roles;
mod rules;
mod subject;
#[cfg(test)]
mod tests;

pub use roles::{aggregated_rules, built_in_roles};
pub use rules::{Attributes, first_uncovered, items};
pub use subject::{Subject, account_groups, account_user, parse_account};

use crate::resource::Kind;

/// The API group of roles and bindings.
pub const GROUP: &str = "rbac.authorization.k8s.io";

/// Whether a kind is a role or a binding.
pub const fn is_policy(kind: Kind) -> bool {
    matches!(kind, Kind::Role | Kind::RoleBinding | Kind::ClusterRole | Kind::ClusterRoleBinding)
}

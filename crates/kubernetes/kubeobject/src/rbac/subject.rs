//! The user names and groups of service accounts, and the subjects of bindings that name them.

use serde_json::Value;

const USER_PREFIX: &str = "system:serviceaccount:";
const NAMESPACE_GROUP_PREFIX: &str = "system:serviceaccounts:";
const ALL_ACCOUNTS: &str = "system:serviceaccounts";
const AUTHENTICATED: &str = "system:authenticated";

/// Returns the user name of a service account.
pub fn account_user(namespace: &str, name: &str) -> String {
    format!("{USER_PREFIX}{namespace}:{name}")
}

/// Returns the groups of the service accounts in a namespace.
pub fn account_groups(namespace: &str) -> [String; 3] {
    [ALL_ACCOUNTS.to_owned(), format!("{NAMESPACE_GROUP_PREFIX}{namespace}"), AUTHENTICATED.to_owned()]
}

/// Returns the namespace and the name in the user name of a service account.
pub fn parse_account(user: &str) -> Option<(&str, &str)> {
    let parts = user.strip_prefix(USER_PREFIX)?.split_once(':');
    parts.filter(|(namespace, name)| !namespace.is_empty() && !name.is_empty() && !name.contains(':'))
}

/// The service accounts that a subject of a binding names.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Subject<'a> {
    /// One account, by its namespace and name.
    Account(&'a str, &'a str),
    /// All accounts of a namespace.
    Namespace(&'a str),
    /// All accounts, by the group with this name.
    Everyone(&'a str),
    /// A person or a group of people.
    People,
}

impl<'a> Subject<'a> {
    /// Reads a subject of a binding in `namespace`, which is empty for a ClusterRoleBinding.
    pub fn of(subject: &'a Value, namespace: &'a str) -> Self {
        let name = subject["name"].as_str().unwrap_or_default();
        match subject["kind"].as_str() {
            Some("ServiceAccount") => {
                Self::Account(subject["namespace"].as_str().filter(|own| !own.is_empty()).unwrap_or(namespace), name)
            }
            Some("User") => Self::user(name),
            _ => Self::group(name),
        }
    }

    pub fn user(name: &'a str) -> Self {
        parse_account(name).map_or(Self::People, |(namespace, name)| Self::Account(namespace, name))
    }

    pub fn group(name: &'a str) -> Self {
        match name {
            ALL_ACCOUNTS | AUTHENTICATED => Self::Everyone(name),
            _ => name.strip_prefix(NAMESPACE_GROUP_PREFIX).map_or(Self::People, Self::Namespace),
        }
    }

    /// Returns all subjects that include an account.
    pub const fn including(namespace: &'a str, name: &'a str) -> [Self; 4] {
        [Self::Account(namespace, name), Self::Namespace(namespace), Self::Everyone(ALL_ACCOUNTS), Self::Everyone(AUTHENTICATED)]
    }

    /// Whether the subject includes an account of another namespace.
    pub fn is_outside(self, namespace: &str) -> bool {
        match self {
            Self::Account(own, _) | Self::Namespace(own) => own != namespace,
            Self::Everyone(_) => true,
            Self::People => false,
        }
    }
}

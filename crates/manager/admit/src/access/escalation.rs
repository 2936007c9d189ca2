//! Keeps the writer of a Kubernetes object from granting or gaining rights that it does not have.

use super::{
    actor::Actor,
    bindings::{self, Account},
    table::Verb,
};
use api::{ClusterState, Error, Result};
use kubeobject::{
    Kind,
    rbac::{self, Attributes, Subject, items},
};
use serde_json::{Value, json};

/// The API groups of the objects that can give root on a server.
const ROOT_GROUPS: [&str; 6] = ["", "*", "apps", "batch", "extensions", rbac::GROUP];
/// The fields that decide which objects a webhook gets, and which server answers.
const WEBHOOK_REACH: [&str; 5] =
    ["/rules", "/clientConfig/url", "/clientConfig/service", "/namespaceSelector", "/objectSelector"];

/// A write of a valid object, by a caller that may write its kind.
pub struct ObjectChange<'a> {
    pub state: &'a ClusterState,
    pub actor: &'a Actor,
    pub kind: Kind,
    /// The namespace, which is empty for a kind that has none.
    pub namespace: &'a str,
    pub document: &'a Value,
    /// The version that is in effect, or null.
    pub before: &'a Value,
}

impl ObjectChange<'_> {
    pub fn check(&self) -> Result<()> {
        if self.kind == Kind::RoleBinding {
            self.check_subjects()?;
        }
        // A deployer has every right that a binding in its project can give, and only administrators write the other kinds.
        let Some(account) = self.actor.account() else { return Ok(()) };
        match self.kind {
            Kind::Role | Kind::ClusterRole => self.check_role(account),
            Kind::RoleBinding | Kind::ClusterRoleBinding => self.check_binding(account),
            Kind::PersistentVolume if self.document["spec"] != self.before["spec"] => {
                self.require_root("a PersistentVolume gives access to data on the servers")
            }
            Kind::MutatingWebhookConfiguration | Kind::ValidatingWebhookConfiguration => self.check_webhooks(),
            _ => Ok(()),
        }
    }

    fn forbidden(&self, why: &str) -> Error {
        let resource = self.kind.preferred();
        let (plural, name) = (resource.with_group(resource.plural), &self.document["metadata"]["name"]);
        Error::not_allowed(format!("{plural} {name} is forbidden: {why}"))
    }

    /// A binding of another project's account also takes that account's workloads away from their deployers.
    fn check_subjects(&self) -> Result<()> {
        let known = if self.before["roleRef"] == self.document["roleRef"] { items(&self.before["subjects"]) } else { &[] };
        let is_new = |one: &Value| Subject::of(one, self.namespace).is_outside(self.namespace) && !known.contains(one);
        if items(&self.document["subjects"]).iter().any(is_new) && !self.actor.acts_for_administrators(self.state) {
            return Err(self.forbidden("only administrators give rights to the service accounts of other namespaces"));
        }
        Ok(())
    }

    /// Whether an account has the verb `escalate` or `bind` for a role.
    fn has_verb(&self, account: &Account, verb: &str, kind: &Value, name: &Value) -> bool {
        let asked = Attributes {
            verb: verb.to_owned(),
            group: rbac::GROUP.to_owned(),
            resource: if kind == "Role" { "roles" } else { "clusterroles" }.to_owned(),
            namespace: self.namespace.to_owned(),
            name: name.as_str().unwrap_or_default().to_owned(),
            ..Attributes::default()
        };
        account.allows(self.state, &asked)
    }

    fn check_role(&self, account: &Account) -> Result<()> {
        if self.has_verb(account, "escalate", &self.document["kind"], &self.document["metadata"]["name"]) {
            return Ok(());
        }
        if self.document["aggregationRule"].is_null() && self.before["aggregationRule"].is_null() {
            return self.check_held(account, &Vec::from_iter(items(&self.document["rules"])));
        }
        // An aggregating role can come to have any rule.
        self.check_held(account, &[&json!({"verbs": ["*"], "apiGroups": ["*"], "resources": ["*"]})])
    }

    fn check_binding(&self, account: &Account) -> Result<()> {
        let role = &self.document["roleRef"];
        if self.has_verb(account, "bind", &role["kind"], &role["name"]) {
            return Ok(());
        }
        let missing = || Error::not_found(format!("role {} not found, so binding it needs the verb bind", role["name"]));
        self.check_held(account, &bindings::role_rules(self.state, role, self.namespace).ok_or_else(missing)?)
    }

    fn check_held(&self, account: &Account, wanted: &[&Value]) -> Result<()> {
        let Some(right) = rbac::first_uncovered(wanted, &account.rules(self.state, self.namespace)) else { return Ok(()) };
        let user = account.user();
        Err(self.forbidden(&format!("user {user:?} is attempting to grant RBAC permissions not currently held: {right}")))
    }

    /// Checks new and redirected webhooks. A change of only the CA bundle or the failure policy passes, because charts need it.
    fn check_webhooks(&self) -> Result<()> {
        for webhook in items(&self.document["webhooks"]) {
            let is_same = |old: &Value| WEBHOOK_REACH.iter().all(|field| old.pointer(field) == webhook.pointer(field));
            if items(&self.before["webhooks"]).iter().any(is_same) {
                continue;
            }
            if !webhook["clientConfig"]["url"].is_null() {
                self.require_root("the manager calls the URL of a webhook")?;
            }
            let mut groups = items(&webhook["rules"]).iter().flat_map(|rule| items(&rule["apiGroups"])).filter_map(Value::as_str);
            if self.kind == Kind::MutatingWebhookConfiguration && groups.any(|group| ROOT_GROUPS.contains(&group)) {
                self.require_root("this webhook can change the workloads of administrators")?;
            }
        }
        Ok(())
    }

    fn require_root(&self, why: &str) -> Result<()> {
        let refusal = |_| self.forbidden(&format!("{why}, so the project of the service account needs the permission for root"));
        self.actor.may(Verb::Root).map_err(refusal)
    }
}

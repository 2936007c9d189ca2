//! Keeps a change of a stack from bringing back an old password of a database, in the database or in its clients.

use super::{
    basis::Basis,
    change::Purpose,
    item::{Item, ItemSpec},
    resource::as_db,
};
use crate::{
    managed::databases::rotation::{Passwords, Rotation, in_place_of, variables},
    state::records::{defaults, stored_db},
};
use admit::secret_values::decrypt_secret;
use api::{
    ClusterState, Name,
    project::ProjectScope,
    resource::{Kind, Secret, Spec},
    spec::PodTemplate,
};
use base64::{Engine as _, engine::general_purpose::STANDARD};
use std::collections::BTreeSet;
use wire::encryption::Keys;

/// What the passwords of a change are compared with.
pub(super) struct Context<'a> {
    pub state: &'a ClusterState,
    pub keys: &'a Keys,
    pub purpose: Purpose,
    /// What the files last declared.
    pub declared: &'a [Item],
}

/// Returns the text of a secret that is not encrypted yet.
fn text_of(secret: &Secret) -> Option<String> {
    String::from_utf8(STANDARD.decode(secret.value.as_ref()?).ok()?).ok()
}

fn workload(item: &Item) -> Option<(&Name, &PodTemplate)> {
    match &item.spec {
        ItemSpec::Job(name, job) => Some((name, &job.template)),
        ItemSpec::Container(name, container) => Some((name, &container.template)),
        _ => None,
    }
}

/// Gives the workloads and secrets among the items the new password. Returns whether any had the old one.
fn replace(rotation: &Rotation, items: &mut [Item]) -> bool {
    let workloads: Vec<_> = items.iter().filter_map(workload).collect();
    let new_text = |item: &Item| match (&item.spec, item.spec.resource()) {
        (ItemSpec::Resource(id, _), Some(Spec::Secret(secret))) => rotation.secret(&id.name, &text_of(secret)?, &workloads),
        _ => None,
    };
    let texts: Vec<Option<String>> = items.iter().map(new_text).collect();
    let mut is_changed = false;
    for (item, text) in items.iter_mut().zip(texts) {
        let template = workload(item).and_then(|(name, template)| rotation.template(name, template));
        is_changed |= template.is_some() || text.is_some();
        match (&mut item.spec, template, text) {
            (ItemSpec::Job(_, job), Some(template), _) => job.template = template,
            (ItemSpec::Container(_, container), Some(template), _) => container.template = template,
            (ItemSpec::Resource(_, spec), _, Some(text)) => **spec = Spec::Secret(defaults::secret(&text)),
            _ => {}
        }
    }
    is_changed
}

impl Context<'_> {
    /// Replaces the old passwords in the items with the present ones, and returns a warning for each user.
    pub fn keep_passwords(&self, stack: &Name, items: &mut [Item]) -> Vec<String> {
        let (mut rotations, mut asked) = (Vec::<Rotation>::new(), BTreeSet::new());
        for item in items.iter_mut() {
            rotations.extend(self.keep_accounts(item, &mut asked));
        }
        let mut kept = BTreeSet::new();
        for rotation in rotations {
            replace(&rotation, items);
            kept.insert((rotation.db, rotation.user));
        }
        for rotation in self.reverted_in_clients(stack, items) {
            let account = (rotation.db.clone(), rotation.user.clone());
            if !asked.contains(&account) && replace(&rotation, items) {
                kept.insert(account);
            }
        }
        let warning = |(db, user): (Name, String)| {
            format!("db {db} and its clients keep the present password of {user}; to change it: roost db password {db} {user}")
        };
        kept.into_iter().map(warning).collect()
    }

    /// Takes the old passwords out of a database's item, and returns them. Adds the users whose passwords are to change to `asked`.
    fn keep_accounts(&self, item: &mut Item, asked: &mut BTreeSet<(Name, String)>) -> Vec<Rotation> {
        let declared = self.declared.iter().find(|old| old.object == item.object).and_then(|old| as_db(old.spec.resource()?));
        let (basis, mut rotations) = (Basis::new(self.purpose, declared), Vec::new());
        let ItemSpec::Resource(id, spec) = &mut item.spec else { return rotations };
        let (Spec::Db(wanted), Some(present)) = (spec.as_mut(), stored_db(self.state, &id.name)) else { return rotations };
        for (user, account) in &mut wanted.users {
            let stored = present.users.get(user).and_then(|own| decrypt_secret(&own.password, self.keys).ok());
            let Some((old, new)) = text_of(&account.password).zip(stored).filter(|(old, new)| old != new) else { continue };
            if basis.is_stale(|db| db.users.get(user).is_some_and(|own| own.password == account.password)) {
                // A secret without a value stands for the stored one.
                account.password = Secret::default();
                rotations.push(Rotation::of(self.state, &id.name, user, Passwords { old, new }));
            } else {
                asked.insert((id.name.clone(), user.clone()));
            }
        }
        rotations
    }

    /// Returns the present and the wanted text of each variable and secret that an item changes.
    fn changed_texts(&self, item: &Item) -> Option<Vec<(String, String)>> {
        if let (ItemSpec::Resource(id, _), Some(Spec::Secret(wanted))) = (&item.spec, item.spec.resource()) {
            let Spec::Secret(stored) = &self.state.records.get(Kind::Secret, &id.name)?.spec else { return None };
            let texts = (decrypt_secret(stored, self.keys).ok()?, text_of(wanted)?);
            return (texts.0 != texts.1).then(|| vec![texts]);
        }
        let (name, wanted) = workload(item)?;
        let of_job = self.state.jobs.get(name).map(|job| &job.template);
        let present = of_job.or_else(|| self.state.containers.get(name).map(|spec| &spec.template))?;
        let mut all = Vec::new();
        for (key, value) in variables(wanted) {
            let others = variables(present).filter(|(own, old)| *own == key && *old != value);
            all.extend(others.map(|(_, old)| (old.clone(), value.clone())));
        }
        Some(all)
    }

    /// Returns the passwords with which the items would overwrite a working one. The database may be outside the stack, or its
    /// item may leave the password out.
    fn reverted_in_clients(&self, stack: &Name, items: &[Item]) -> Vec<Rotation> {
        let (mut texts, mut all) = (None::<BTreeSet<(String, String)>>, Vec::new());
        for record in self.state.records.in_scope(Kind::Db, ProjectScope::One(stack.project())) {
            let Some(db) = as_db(&record.spec) else { continue };
            let texts =
                &*texts.get_or_insert_with(|| items.iter().filter_map(|item| self.changed_texts(item)).flatten().collect());
            for (user, account) in db.users.iter().filter(|_| !texts.is_empty()) {
                let Ok(new) = decrypt_secret(&account.password, self.keys) else { continue };
                for old in texts.iter().filter_map(|(present, wanted)| in_place_of(&new, present, wanted)) {
                    let rotation = Rotation::of(self.state, &record.name, user, Passwords { old, new: new.clone() });
                    // A database may still allow a workload that now moves to another one.
                    all.push(Rotation { clients: Vec::new(), ..rotation });
                }
            }
        }
        all
    }
}

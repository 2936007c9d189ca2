//! Finds a database user's old password in variables and secrets, and replaces it. Does no I/O.
//!
//! A password such as `shop` may also be the name of a database or the password of something else. It is therefore replaced only
//! where the text around it, or the name of its variable, shows that it opens this database.

use crate::state::records::stored_db;
use api::{
    ClusterState, Name,
    object::ObjectRef,
    resource::Kind,
    spec::{PodTemplate, Source},
    stack::generated::PASSWORD_FROM,
};

/// The parts of a variable's name that show that it is about a database.
const DATABASE_WORDS: [&str; 7] = ["DB", "DATABASE", "DATASOURCE", "SQL", "POSTGRES", "PG", "CONNECTION"];
/// The keys that precede a password in a connection string.
const PASSWORD_KEYS: [&str; 4] = ["password=", "pass=", "pwd=", "&p="];

/// A user's passwords, as plain text.
pub(crate) struct Passwords {
    pub old: String,
    pub new: String,
}

/// The replacement of one user's password. It does not implement `Debug`, which would print both passwords.
pub(crate) struct Rotation {
    pub db: Name,
    pub user: String,
    pub old: String,
    pub new: String,
    /// The workloads that the database allows by name.
    pub clients: Vec<Name>,
    /// The local name of the secret from which the user takes its password.
    pub linked: Option<String>,
}

fn has_word(text: &str, word: &str) -> bool {
    text.split(|letter: char| !letter.is_ascii_alphanumeric() && letter != '-' && letter != '_').any(|own| own == word)
}

/// Whether a name is about a database, and contains one of `parts`.
fn is_database_setting(name: &str, parts: &[&str]) -> bool {
    let name = name.to_ascii_uppercase();
    DATABASE_WORDS.iter().any(|word| name.contains(*word)) && parts.iter().any(|part| name.contains(*part))
}

/// Returns a password as a URL contains it.
pub(crate) fn escape(password: &str) -> String {
    let of_byte = |byte: u8| match byte.is_ascii_alphanumeric() || b"-._~".contains(&byte) {
        true => char::from(byte).to_string(),
        false => format!("%{byte:02X}"),
    };
    password.bytes().map(of_byte).collect()
}

/// Returns the names and values of a template's variables.
pub(crate) fn variables(template: &PodTemplate) -> impl Iterator<Item = (&String, &String)> {
    template.containers.iter().flat_map(|one| one.env.iter().chain(&one.secret_env))
}

/// Whether a template mounts a secret.
pub(super) fn mounts(template: &PodTemplate, secret: &Name) -> bool {
    template.containers.iter().flat_map(|one| &one.files).any(|file| matches!(&file.from, Source::Secret(own) if own == secret))
}

impl Rotation {
    /// Describes a user of a stored database.
    pub fn of(state: &ClusterState, name: &Name, user: &str, passwords: Passwords) -> Self {
        let metadata = state.metadata.get(&ObjectRef::new(Kind::Db, name).path());
        let source = metadata.and_then(|own| own.annotations.get(PASSWORD_FROM)?.split_once(':'));
        Self {
            db: name.clone(),
            user: user.to_owned(),
            old: passwords.old,
            new: passwords.new,
            clients: stored_db(state, name)
                .into_iter()
                .flat_map(|db| &db.clients)
                .filter_map(|client| client.name().cloned())
                .collect(),
            linked: source.filter(|(own, _)| *own == user).map(|(_, secret)| api::project::local_name(secret).to_owned()),
        }
    }

    /// Whether a workload connects to the database, and not as another user.
    pub fn is_client(&self, name: &Name, template: &PodTemplate) -> bool {
        let (mut is_connected, mut logins) = (self.clients.contains(name), Vec::new());
        for (key, value) in variables(template) {
            let names_host = has_word(value, self.db.local());
            is_connected |= names_host;
            if is_database_setting(key, &["USER"]) || (names_host && value.contains("://") && value.contains('@')) {
                logins.push(value);
            }
        }
        let is_user = logins.is_empty() || logins.iter().any(|login| has_word(login, &self.user));
        is_user && (is_connected || template.after.iter().any(|after| after.name == self.db))
    }

    /// Whether the text between `before` and `after` is the password of a connection string.
    fn is_password_between(&self, before: &str, after: &str) -> bool {
        let ahead = before.strip_suffix(':').and_then(|rest| rest.strip_suffix(self.user.as_str()));
        let is_login = after.starts_with('@') && ahead.is_some_and(|rest| rest.is_empty() || rest.ends_with(['/', '=', ' ']));
        let key = before.to_ascii_lowercase();
        let is_whole = after.is_empty() || after.starts_with([' ', '&', ';', '\n']);
        is_login || (is_whole && PASSWORD_KEYS.iter().any(|own| key.ends_with(*own)))
    }

    /// Returns a URL or another connection string with the new password, if it has the old one.
    fn connection(&self, text: &str) -> Option<String> {
        if !has_word(text, self.db.local()) || !has_word(text, &self.user) {
            return None;
        }
        let new = if text.contains("://") { escape(&self.new) } else { self.new.clone() };
        [self.old.clone(), escape(&self.old)].iter().find_map(|old| {
            let mut changed = text.to_owned();
            for (start, _) in text.rmatch_indices(old.as_str()) {
                let end = start + old.len();
                if self.is_password_between(&text[..start], &text[end..]) {
                    changed.replace_range(start..end, &new);
                }
            }
            (changed != text).then_some(changed)
        })
    }

    /// Returns the new value of a variable. Only a client's variable may hold the password alone.
    pub fn variable(&self, key: &str, value: &str, is_client: bool) -> Option<String> {
        let is_password = key == "PASSWORD" || is_database_setting(key, &["PASS", "PWD"]);
        if is_client && is_password && value == self.old { Some(self.new.clone()) } else { self.connection(value) }
    }

    /// Returns a workload's template with the new password, if its variables or its command have the old one.
    pub fn template(&self, name: &Name, template: &PodTemplate) -> Option<PodTemplate> {
        let (is_client, mut changed) = (self.is_client(name, template), template.clone());
        for container in &mut changed.containers {
            for (key, value) in container.env.iter_mut().chain(&mut container.secret_env) {
                if let Some(new) = self.variable(key, value, is_client) {
                    *value = new;
                }
            }
            for argument in container.entrypoint.iter_mut().chain(&mut container.command).flatten() {
                if let Some(new) = self.connection(argument) {
                    *argument = new;
                }
            }
        }
        (changed != *template).then_some(changed)
    }

    /// Returns the new text of a secret. `workloads` are those that may mount it.
    pub fn secret(&self, name: &Name, text: &str, workloads: &[(&Name, &PodTemplate)]) -> Option<String> {
        let Some(end) = text.strip_prefix(self.old.as_str()).filter(|end| end.trim().is_empty()) else {
            return self.connection(text);
        };
        let users = workloads.iter().filter(|(_, template)| mounts(template, name));
        let are_clients: Vec<bool> = users.map(|(user, template)| self.is_client(user, template)).collect();
        let is_named = is_database_setting(name.local(), &["PASS", "PW"]);
        let is_password = are_clients.contains(&true) && (is_named || !are_clients.contains(&false));
        (is_password || self.linked.as_deref() == Some(name.local())).then(|| format!("{}{end}", self.new))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::{Value, json};

    fn name(text: &str) -> Name {
        Name::parse("test", text).unwrap()
    }

    /// The user, the database and the old password are all `shop`.
    fn rotation() -> Rotation {
        let (user, old, new) = ("shop".to_owned(), "shop".to_owned(), "a/b".to_owned());
        Rotation { db: name("pg"), user, old, new, clients: Vec::new(), linked: Some("linked".to_owned()) }
    }

    fn template(env: Value) -> PodTemplate {
        let files = json!([{"path": "/key", "from": {"secret": "key"}}]);
        let main = json!({"name": "main", "image": {"name": "web"}, "env": env, "files": files});
        serde_json::from_value(json!({"containers": [main]})).unwrap()
    }

    #[test]
    fn only_the_password_of_a_connection_string_changes() {
        let changed = |text: &str| rotation().connection(text);
        assert_eq!(changed("postgres://shop:shop@pg:5432/shop").unwrap(), "postgres://shop:a%2Fb@pg:5432/shop");
        assert_eq!(changed("host=pg user=shop password=shop dbname=shop").unwrap(), "host=pg user=shop password=a/b dbname=shop");
        for other in ["redis://shop:shop@cache", "postgres://myshop:shop@pg/shop", "host=pg user=shop password=shopping"] {
            assert_eq!(changed(other), None, "{other}");
        }
    }

    #[test]
    fn a_bare_password_changes_only_in_the_database_variable_of_a_client() {
        let with = |host: &str, user: &str, password: &str| {
            template(json!({"DB_HOST": host, "DB_USER": user, "DB_NAME": "shop", "DB_PASS": password, "ADMIN_PASSWORD": "shop"}))
        };
        let changed = |template: PodTemplate| rotation().template(&name("web"), &template);
        assert_eq!(changed(with("pg:5432", "shop", "shop")), Some(with("pg:5432", "shop", "a/b")));
        assert_eq!((changed(with("other", "shop", "shop")), changed(with("pg", "ann", "shop"))), (None, None));
    }

    #[test]
    fn a_secret_changes_if_it_is_linked_or_only_clients_mount_it() {
        let (web, client, other) = (name("web"), template(json!({"HOST": "pg"})), template(json!({})));
        assert_eq!(rotation().secret(&name("linked"), "shop", &[]).unwrap(), "a/b");
        assert_eq!(rotation().secret(&name("key"), "shop\n", &[(&web, &client)]).unwrap(), "a/b\n");
        assert_eq!(rotation().secret(&name("key"), "shop", &[(&web, &client), (&web, &other)]), None);
        assert_eq!(rotation().secret(&name("key"), "shop", &[]), None);
    }
}

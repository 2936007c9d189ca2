//! Resolves the settings of each of an app's containers. Requested and stored values are used as they are, and missing secrets
//! are generated.

use super::{Installation, Part};
use crate::{
    app::{App, DatabaseProvider, Source},
    error::RequestError,
    instance::{
        Instance, instantiate,
        request::{DatabaseAccess, Request},
    },
};
use api::{Error, Name, Result, cluster::app::AppPart, collections::CollectMap as _};
use std::collections::{BTreeMap, BTreeSet};

/// The length of a generated database password.
const PASSWORD_LENGTH: usize = 24;
/// The longest user name that every database engine accepts (MySQL's limit).
const MAX_USER_NAME_CHARS: usize = 32;

/// A function that returns the given number of random letters and digits.
pub type SecretGenerator<'a> = &'a mut dyn FnMut(usize) -> String;

/// One container of an app, with its settings resolved and the record to store for it.
pub struct ConfiguredPart {
    pub part: Part,
    /// The image, environment, ports and volumes that the container runs with.
    pub instance: Instance,
    /// The stored data from which the container can be recreated with the same settings.
    pub record: AppPart,
    /// The names of the settings that were generated for this request.
    pub generated: BTreeSet<String>,
}

impl ConfiguredPart {
    /// Returns the secrets that were generated for this request, by setting name.
    pub fn generated_secrets(&self) -> BTreeMap<String, String> {
        self.generated.iter().filter_map(|name| Some((name.clone(), self.instance.env.get(name)?.clone()))).collect_map()
    }
}

impl Installation<'_> {
    /// Resolves the settings of each of the app's containers, and generates any missing secrets.
    pub fn resolve_settings(&self, parts: Vec<Part>, secrets: SecretGenerator<'_>) -> Result<Vec<ConfiguredPart>> {
        let mut accesses = BTreeMap::new();
        let mut out = Vec::new();
        for part in parts {
            let configured = self.resolve_part(part, &accesses, secrets)?;
            if let Some(provider) = configured.part.app.provider.as_ref().filter(|_| configured.part.serves.is_some()) {
                let host = self.host(&configured.part.container);
                accesses.insert(configured.part.container.clone(), database_access(provider, host, &configured.instance));
            }
            out.push(configured);
        }
        Ok(out)
    }

    fn resolve_part(
        &self,
        part: Part,
        accesses: &BTreeMap<Name, DatabaseAccess>,
        secrets: SecretGenerator<'_>,
    ) -> Result<ConfiguredPart> {
        let before = self.record.and_then(|record| record.parts.iter().find(|known| known.container == part.container));
        let main = part.container == *self.name;
        let app = if part.packages { part.app.packaged().unwrap_or_else(|| part.app.clone()) } else { part.app.clone() };
        let mut settings = stored_settings(&app, before);
        if main {
            settings.extend(self.request.settings.clone());
        }
        if let (Some(user), Some(provider)) = (&part.serves, &app.provider) {
            add_database_credentials(provider, user, &mut settings, secrets);
        }
        let known: BTreeSet<String> = settings.keys().cloned().collect();
        let request = Request {
            name: part.container.local().to_owned(),
            url: self.url().filter(|_| main).map(str::to_owned),
            settings,
            database: part.database.as_ref().and_then(|container| accesses.get(container).cloned()),
            needs: part.needs.iter().map(|(app, container)| (app.clone(), self.host(container))).collect_map(),
        };
        let instance = instantiate(&app, &request, secrets).map_err(|why| part_error(why, &part, main))?;
        let generated = instance.env.keys().filter(|name| !known.contains(*name) && is_generated(&app, name)).cloned().collect();
        let kept = |name: &str| known.contains(name) || is_generated(&app, name);
        let server = before.and_then(|before| before.server.clone());
        let remembered = AppPart { server, ..part_record(&part, &instance, kept) };
        Ok(ConfiguredPart { part, instance, record: remembered, generated })
    }

    /// Returns a container's host name in the cluster's DNS.
    fn host(&self, container: &Name) -> String {
        format!("{}.{}", container.local(), self.domain)
    }
}

/// Converts a problem with one of the app's containers into an API error. For a dependency, the error names the container and
/// drops the hint, because the flags that a hint suggests apply only to the main app.
fn part_error(problem: RequestError, part: &Part, is_main: bool) -> Error {
    let error = Error::from(problem);
    if is_main {
        error
    } else {
        Error { hint: None, ..error }.detail(format!("this concerns the app's container {}", part.container))
    }
}

fn is_generated(app: &App, setting: &str) -> bool {
    app.settings.get(setting).is_some_and(|setting| matches!(setting.source, Source::Secret { .. }))
}

/// Returns the stored values of the settings that the app still defines.
fn stored_settings(app: &App, before: Option<&AppPart>) -> BTreeMap<String, String> {
    let all = before.into_iter().flat_map(|part| part.settings.iter().chain(&part.secrets));
    all.filter(|(name, _)| app.settings.contains_key(*name)).map(|(name, value)| (name.clone(), value.clone())).collect_map()
}

/// Sets the database name, user name and password that a database container creates at its first start, unless `settings` has
/// them. Both names are derived from `user`, the container that uses the database.
fn add_database_credentials(
    provider: &DatabaseProvider,
    user: &Name,
    settings: &mut BTreeMap<String, String>,
    secrets: SecretGenerator<'_>,
) {
    // Replace hyphens with underscores, which need no quoting in SQL.
    let name: String = user.local().replace('-', "_").chars().take(MAX_USER_NAME_CHARS).collect();
    for setting in provider.database.iter().chain(&provider.user) {
        settings.entry(setting.clone()).or_insert_with(|| name.clone());
    }
    if let Some(setting) = &provider.password {
        settings.entry(setting.clone()).or_insert_with(|| secrets(PASSWORD_LENGTH));
    }
}

/// Returns the connection details of a database, read from its resolved settings.
fn database_access(provider: &DatabaseProvider, host: String, instance: &Instance) -> DatabaseAccess {
    let value_of =
        |setting: &Option<String>| setting.as_ref().and_then(|setting| instance.env.get(setting)).cloned().unwrap_or_default();
    DatabaseAccess {
        engine: provider.engine,
        host,
        port: provider.port,
        name: value_of(&provider.database),
        user: value_of(&provider.user),
        password: value_of(&provider.password),
    }
}

/// Creates the stored record of one of an app's containers, with the settings that `should_store` selects.
fn part_record(part: &Part, instance: &Instance, should_store: impl Fn(&str) -> bool) -> AppPart {
    let kept = instance.env.iter().filter(|(name, _)| should_store(name));
    let (secret, open): (BTreeMap<_, _>, BTreeMap<_, _>) =
        kept.map(|(name, value)| (name.clone(), value.clone())).partition(|(name, _)| instance.secrets.contains(name));
    AppPart {
        container: part.container.clone(),
        app: part.app.id.clone(),
        packages: part.packages,
        server: None,
        volumes: instance.volumes.iter().map(|path| (volume_name(&part.container, path), path.clone())).collect_map(),
        settings: open,
        secrets: secret,
    }
}

/// Returns a volume's name: the container's name followed by the mount path, with dots as separators. Container names contain no
/// dots, so the first dot marks where the path starts.
fn volume_name(container: &Name, path: &str) -> String {
    format!("{container}{}", path.replace(|c: char| !(c.is_ascii_alphanumeric() || "._-".contains(c)), "."))
}

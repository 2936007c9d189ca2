//! Checks one caller's permissions against the objects that a request names. Does no I/O.

use super::table::{Permit, Verb};
use crate::image;
use api::{
    ClusterState, Error, Name, Result,
    cluster::{
        access::{ApiGrant, Role},
        server::Liveness,
    },
    project::{ProjectId, ProjectScope},
    resource::{RecordView, Spec, frontend::proxy::HttpOptions},
    spec::{JobSpec, OnChange, PodTemplate, Probe},
    view::{ServerView, ServiceView, UpgradeRequest},
};
use serde::{Deserialize, Serialize};
use std::{borrow::Cow, fmt, sync::Arc};

/// The placeholder for a value that the caller may not read.
pub const HIDDEN: &str = "(hidden)";

/// The beginnings of the problems that describe only the server itself.
const SERVER_PROBLEMS: [&str; 4] = [
    "the disk of this server is nearly full: ",
    "cannot reserve space on the disk: ",
    "the host's firewall drops by default ",
    "has containers that the recovered store does not know",
];
/// The beginnings of problems whose remaining text can name the objects of any project.
const PROBLEM_SUBJECTS: [&str; 3] = ["network: ", "key rotation: ", "cannot write the lease of a volume: "];

/// The identity of an actor.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Caller {
    /// Root on the manager's own machine.
    Root,
    /// A server of the cluster: its agent, or root on that server.
    Server(Name),
    /// A user with a certificate.
    User(Name),
    /// A client with the API token of this id.
    Token(String),
    /// A component of the manager, such as the planner.
    System(Cow<'static, str>),
}

/// The identity and the permissions on whose behalf the manager acts. Every authorised request and every transaction has one.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Actor {
    pub caller: Caller,
    /// The caller's role in `scope`.
    pub role: Role,
    repositories: Vec<String>,
    /// The projects that the request is about.
    #[serde(default, skip_serializing_if = "is_default")]
    pub scope: ProjectScope,
    /// The person or job whose roles the caller has.
    #[serde(default, skip_serializing_if = "is_default")]
    pub user: Option<String>,
    /// The role of the user's token, which limits the user's roles.
    #[serde(default, skip_serializing_if = "is_default")]
    pub(super) limit: Option<Role>,
    /// Whether the user is an auditor, whose rights add to those of `role`.
    #[serde(default, skip_serializing_if = "is_default")]
    pub(super) audits: bool,
    /// Whether the project lets its deployers run what has root on a server.
    #[serde(default, skip_serializing_if = "is_default")]
    pub(super) root_allowed: bool,
    /// The identity that opened the calling console session, such as `root`. It is only shown, and gives no rights.
    #[serde(skip)]
    pub opened_by: Option<Arc<str>>,
    /// The request whose audit record the actor's transactions write, even after the response has begun.
    #[serde(skip)]
    pub request: Option<Arc<api::cluster::audit::OpenRequest>>,
}

fn is_default<T: Default + PartialEq>(value: &T) -> bool {
    *value == T::default()
}

/// Formats the identity as events and operations show it, such as `root` or `server:s2`.
impl fmt::Display for Actor {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if let Some(user) = &self.user {
            return if api::user::is_person(user) { write!(f, "user:{user}") } else { f.write_str(user) };
        }
        if let Some(opener) = &self.opened_by {
            return f.write_str(opener);
        }
        match &self.caller {
            Caller::Root => f.write_str("root"),
            Caller::Server(name) => write!(f, "server:{name}"),
            Caller::User(name) => write!(f, "user:{name}"),
            Caller::Token(id) => write!(f, "token:{id}"),
            Caller::System(component) => write!(f, "system:{component}"),
        }
    }
}

impl Actor {
    /// Root on the manager's own machine.
    pub const ROOT: Self = Self::admin(Caller::Root);

    /// Returns an administrator with this identity.
    pub const fn admin(caller: Caller) -> Self {
        Self {
            caller,
            role: Role::Admin,
            repositories: Vec::new(),
            scope: ProjectScope::All,
            user: None,
            limit: None,
            audits: false,
            root_allowed: false,
            opened_by: None,
            request: None,
        }
    }

    /// Returns the actor for a component of the manager, whose name is one lower-case word such as `planner`.
    pub const fn system(component: &'static str) -> Self {
        Self::admin(Caller::System(Cow::Borrowed(component)))
    }

    /// Returns the actor for a client with the API token of this id. A user's token has no role before [`Self::in_scope`].
    pub fn token(id: String, grant: &ApiGrant) -> Self {
        let is_confined = matches!(grant.role, Role::Read | Role::Deploy(_));
        Self {
            role: if grant.user.is_some() { Role::User } else { grant.role.clone() },
            repositories: grant.repositories.clone(),
            scope: if is_confined { ProjectScope::One(ProjectId::DEFAULT) } else { ProjectScope::All },
            user: grant.user.clone(),
            limit: grant.user.is_some().then(|| grant.role.clone()),
            ..Self::admin(Caller::Token(id))
        }
    }

    pub const fn is_admin(&self) -> bool {
        matches!(self.role, Role::Admin)
    }

    /// Whether the caller is an administrator or an auditor.
    pub const fn sees_all_projects(&self) -> bool {
        self.audits || matches!(self.role, Role::Admin | Role::Auditor)
    }

    /// Whether the caller may read text that can name the objects of any project.
    pub fn sees_all_names(&self, state: &ClusterState) -> bool {
        self.sees_all_projects() || !state.projects.has_others()
    }

    /// Returns the server that the caller's command runs on. For a remote client this is the manager's server, as with a remote
    /// Docker daemon. Of several managers it is the first that is not lost, so that the choice does not change with the leader.
    pub fn server(&self, state: &ClusterState) -> Option<Name> {
        match &self.caller {
            Caller::Server(name) => Some(name.clone()),
            Caller::Root | Caller::Token(_) => {
                let managers = state.managers().into_iter().map(|server| &server.name);
                managers.min_by_key(|name| state.liveness(name) == Liveness::Lost).cloned()
            }
            Caller::User(_) | Caller::System(_) => None,
        }
    }

    fn decide(&self, verb: Verb, is_own: bool) -> Result<()> {
        match verb.permit(&self.role) {
            Permit::Yes => Ok(()),
            Permit::Own if is_own => Ok(()),
            _ if self.audits && verb.permit(&Role::Auditor) == Permit::Yes => Ok(()),
            Permit::Own | Permit::No => Err(Error::not_allowed(format!("the role {} may not {}", self.role, verb.action()))),
        }
    }

    /// Checks that the caller may use `verb` on any object, not only its own.
    pub fn may(&self, verb: Verb) -> Result<()> {
        self.decide(verb, verb == Verb::Root && self.root_allowed)
    }

    /// Checks that the caller may call a route. `job` is the job that the route names, if any.
    pub fn may_call(&self, verb: Verb, job: Option<&str>) -> Result<()> {
        self.decide(verb, job.is_none_or(|job| matches!(&self.role, Role::Deploy(own) if own.as_str() == job)))
    }

    /// Whether the caller's token names this repository, exactly or by a prefix that ends in `*`.
    pub fn owns(&self, repository: &str) -> bool {
        self.scope.contains(repository)
            && self
                .repositories
                .iter()
                .any(|own| own.strip_suffix('*').map_or(own == repository, |head| repository.starts_with(head)))
    }

    /// Checks that the caller may use `verb` in an image repository.
    pub fn may_in(&self, verb: Verb, repository: &str) -> Result<()> {
        self.decide(verb, self.owns(repository)).map_err(|error| match self.repositories.join(", ") {
            own if own.is_empty() => error,
            own => Error { message: format!("{error}: {repository} does not match {own}"), ..error }
                .hint("an administrator names a token's repositories with --repository"),
        })
    }

    /// Checks that the caller may choose the code that a pod runs. Doing so gives the caller the pod's privileges on its server,
    /// so a privileged pod requires [`Verb::Root`].
    pub fn may_control(&self, template: &PodTemplate) -> Result<()> {
        // A token without a user can only replace the image of a job whose settings an administrator has chosen.
        let powers = if self.user.is_some() { template.restricted_flags() } else { template.dangerous_flags() };
        if powers.is_empty() {
            return Ok(());
        }
        self.may(Verb::Root).map_err(|error| Error { message: format!("{error}: it runs with {}", powers.join(", ")), ..error })
    }

    /// Authorises the image and the other changes that an upgrade requests. Access to the job itself was checked with the route.
    pub fn may_upgrade(&self, state: &ClusterState, job: &JobSpec, request: &UpgradeRequest) -> Result<()> {
        if request.limits.is_some() {
            self.may(Verb::Deploy)
                .map_err(|error| error.detail("only deployers and administrators change the limits of a job"))?;
        }
        if request.edit.is_some() {
            let detail = "only deployers and administrators change more of a job than its image, its command and its variables";
            self.may(Verb::Deploy).map_err(|error| error.detail(detail))?;
        }
        if request.changes_files() {
            self.may(Verb::Deploy)
                .map_err(|error| error.detail("only deployers and administrators change the secrets and configs of a job"))?;
        }
        if request.rollback.is_some() || self.may(Verb::Pull).is_ok() {
            return Ok(());
        }
        let in_force = plan::effective_revision(job, state.job_plans.get(&job.name).map(AsRef::as_ref));
        let present = plan::template_of(job, in_force).unwrap_or(&job.template).containers.first();
        let name = request.image.as_ref().or(present.map(|container| &container.image.name)).map_or("", String::as_str);
        self.may_in(Verb::Pull, repository(name))?;
        // Check ownership by content, because in `name@digest` the digest can select any image, whatever the name is.
        let digest = image::find(state, name).ok().map(|record| &record.digest);
        match state.images.values().any(|record| Some(&record.digest) == digest && self.owns(repository(&record.name))) {
            true => Ok(()),
            false => Err(Error::not_found(format!("image {name} has not been pushed to this cluster"))),
        }
    }

    /// Hides environment values and command arguments, which may contain passwords, unless the caller may read secrets.
    pub fn redact(&self, template: &mut Arc<PodTemplate>) {
        if self.may(Verb::Secrets).is_ok() {
            return;
        }
        for container in &mut Arc::make_mut(template).containers {
            container.hooks.sensitive_values().into_iter().for_each(|value| HIDDEN.clone_into(value));
            container.mounted_texts().for_each(|text| HIDDEN.clone_into(text));
            let probes = &mut container.probes;
            let checks = [&mut container.health, &mut probes.startup, &mut probes.readiness, &mut probes.liveness];
            let checked = checks.into_iter().flatten().flat_map(|check| sensitive_values(&mut check.probe));
            let commands = container.entrypoint.iter_mut().chain(&mut container.command).flatten();
            let told = if let OnChange::Exec(words) = &mut container.on_change { &mut words[..] } else { &mut [] };
            let variables = container.env.values_mut().chain(container.secret_env.values_mut());
            let variables = variables.chain(container.variables.iter_mut().filter_map(|variable| variable.text_mut()));
            variables.chain(commands).chain(told).chain(checked).for_each(|value| HIDDEN.clone_into(value));
        }
    }

    /// Hides other projects' volumes, and the text of a server's problems where it can name the objects of any project.
    pub fn redact_server(&self, state: &ClusterState, mut view: ServerView) -> ServerView {
        if !self.sees_all_names(state) {
            view.problems = view.problems.into_iter().map(redact_problem).collect();
            view.usage.volumes.retain(|volume| self.scope.contains(volume));
        }
        view
    }

    /// Hides the header values of sites and load balancers, which may be credentials, unless the caller may read secrets.
    pub fn redact_record(&self, mut view: RecordView) -> RecordView {
        if self.may(Verb::Secrets).is_err() {
            hide_headers(&mut view.record.spec);
        }
        view
    }

    /// Hides a probe's command or HTTP request data, unless the caller may read secrets.
    pub fn redact_probe(&self, probe: &mut Probe) {
        if self.may(Verb::Secrets).is_err() {
            sensitive_values(probe).into_iter().for_each(|value| HIDDEN.clone_into(value));
        }
    }

    /// Hides the probe, URL and check output of a service, unless the caller may read secrets. The output of a check may quote
    /// its request.
    pub fn redact_service(&self, row: &mut ServiceView) {
        row.probe.iter_mut().for_each(|probe| self.redact_probe(probe));
        if self.may(Verb::Secrets).is_err() {
            let url = row.address.iter_mut().filter(|address| address.contains(['?', '@']));
            url.chain(&mut row.output).for_each(|value| HIDDEN.clone_into(value));
        }
    }
}

/// Keeps only text that is known to name no project's objects. Looking for stored names would miss addresses, and the names in the
/// default project.
fn redact_problem(text: String) -> String {
    if SERVER_PROBLEMS.into_iter().any(|start| text.starts_with(start)) {
        return text;
    }
    let subject = PROBLEM_SUBJECTS.into_iter().find(|start| text.starts_with(*start)).unwrap_or_default();
    format!("{subject}{HIDDEN}")
}

fn hide_headers(spec: &mut Spec) {
    let hide = |options: &mut HttpOptions| {
        let values = options.request_headers.values_mut().chain(options.response_headers.values_mut());
        values.flatten().for_each(|value| HIDDEN.clone_into(value));
    };
    match spec {
        Spec::Lb(lb) => hide(&mut lb.http),
        Spec::Webserver(own) => {
            for site in own.sites.values_mut() {
                site.path_http.values_mut().chain([&mut site.http]).for_each(hide);
            }
        }
        _ => {}
    }
}

fn sensitive_values(probe: &mut Probe) -> Vec<&mut String> {
    match probe {
        Probe::Command(words) => words.iter_mut().collect(),
        Probe::Http { options, path, .. } => {
            let options = &mut **options;
            options.headers.values_mut().chain(&mut options.data).chain(path.contains('?').then_some(path)).collect()
        }
        _ => Vec::new(),
    }
}

/// Returns an image's name without its tag and digest.
pub(super) fn repository(image: &str) -> &str {
    let name = image.split_once('@').map_or(image, |(name, _)| name);
    name.rsplit_once(':').filter(|(_, tag)| !tag.contains('/')).map_or(name, |(repository, _)| repository)
}

#[cfg(test)]
mod tests {
    use super::redact_problem;

    #[test]
    fn a_problem_keeps_only_text_about_the_server() {
        let disk = "the disk of this server is nearly full: less than 1 GiB or 1000 files are left";
        for (text, shown) in [(disk, disk), ("network: no link for web", "network: (hidden)"), ("volume db failed", "(hidden)")] {
            assert_eq!(redact_problem(text.to_owned()), shown);
        }
    }
}

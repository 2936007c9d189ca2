//! Fetches and renews the service account tokens of pods. Each pod's worker does that between its steps, so it alone writes the files.

use super::credentials::{Credentials, Issuer, PodAccount};
use crate::{
    engine::{context::AgentContext, state::State},
    network::dataplane,
    pod::steps::Step,
};
use base::supervise::Scope;
use driver::DriverError;
use http::Method;
use model::{
    InstanceId, Kind,
    project::{self, ProjectId},
    spec::service_account::{AGENT_TOKENS_PATH, AccountTokens, AccountTokensRequest},
};
use std::{fs, io, os::unix::fs::DirBuilderExt as _, path::Path, sync::Arc, time::Duration};
use tokio::time::{Instant, sleep};

/// The file of a pod's [`Credentials`] among its projected files. It is not mounted.
const SAVED_FILE: &str = ".account.json";
/// The key that makes a pod's recorded file versions differ from the assigned ones, so that its files are written again.
const STALE_KEY: &str = "account";
/// How long a restart waits for a manager that does not answer.
const MANAGER_TIMEOUT: Duration = Duration::from_secs(3);
/// The time between two looks for due renewals, and the shortest time between two requests for a pod that has started.
const CHECK_INTERVAL: Duration = Duration::from_secs(5);
/// Tokens are renewed as if none lasted longer than this many seconds.
const LIFETIME_MAX: u64 = 3600;
/// How often and at which interval a server's first pod looks whether the API's address works, before it starts regardless.
const ROUTE_CHECKS: (u32, Duration) = (100, Duration::from_millis(20));

/// Whether a pod's worker must call [`renew`] before it takes a step.
pub fn is_due(state: &State, id: InstanceId, step: &Step, now: Instant) -> bool {
    let has_account = state.desired(id).is_some_and(|told| told.template.service_account.is_some());
    let Some(pod) = state.pods.get(&id).filter(|_| has_account) else { return false };
    let account = pod.account.as_ref();
    match step {
        // The program may have failed because its account was created again.
        Step::Run | Step::RestartContainer(_) => account.is_none_or(|own| now >= own.asked_at + CHECK_INTERVAL),
        Step::Deliver => account.is_none(),
        Step::Idle | Step::Wait(_) => pod.is_up() && account.is_none_or(|own| now >= own.renew_at),
        _ => false,
    }
}

/// What a renewal reads from the agent's state.
struct Renewal {
    known: Option<Arc<Credentials>>,
    namespace: String,
    automount: Option<bool>,
    /// The shortest lifetime of the tokens that the template lists, in seconds.
    lifetime: Option<u64>,
    has_run: bool,
}

impl Renewal {
    fn read(state: &State, id: InstanceId) -> Option<Self> {
        let (told, pod) = (state.desired(id)?, state.pods.get(&id)?);
        let own = ProjectId::of(&told.pod.display);
        let name = state.assignment.as_ref()?.network.projects.get(&own).map(|one| one.name.clone());
        Some(Self {
            known: pod.credentials(),
            namespace: if own.is_default() { project::DEFAULT.to_owned() } else { name.unwrap_or_default() },
            automount: told.template.service_account.as_ref()?.automount,
            lifetime: told.template.token_files().map(|file| file.seconds).min(),
            // A power cut may have lost the record.
            has_run: pod.record.starts > 0 || pod.status.is_some(),
        })
    }
}

/// Gives a pod new credentials. Without an answer, a pod that has run before keeps what it has, and any other must wait.
pub async fn renew(ctx: &AgentContext, id: InstanceId) -> Result<(), DriverError> {
    let issuer = ctx.issuer.subscribe().wait_for(Option::is_some).await.ok().and_then(|set| set.clone());
    let Some((issuer, renewal)) = issuer.zip(Renewal::read(&ctx.lock(), id)) else { return Ok(()) };
    let ((client, authority), directory) = (issuer(), ctx.projected_dir.join(id.to_string()));
    let known = renewal.known.clone().unwrap_or_else(|| Arc::new(load(&directory).unwrap_or_default()));
    let automount = renewal.automount.or(known.automount);
    let mut next = Credentials { namespace: renewal.namespace, authority, automount, ..Credentials::clone(&known) };
    let mut pause = Duration::from_secs(renewal.lifetime.unwrap_or(LIFETIME_MAX).min(LIFETIME_MAX) / 2);
    if automount != Some(false) || renewal.lifetime.is_some() {
        let (client, request) = (client.with_timeout(MANAGER_TIMEOUT), AccountTokensRequest { instance: id });
        match client.send(Method::POST, AGENT_TOKENS_PATH, &request).await {
            Ok(AccountTokens { automount: default, tokens }) => {
                (next.automount, next.tokens) = (automount.or(Some(default)), tokens)
            }
            Err(error) if !renewal.has_run && matches!(error.kind, Kind::Conflict | Kind::Unreachable) => {
                let message = format!("waits for its token: {}", error.message);
                return Err(DriverError { is_waiting: true, ..DriverError::retryable(message) });
            }
            Err(error) => {
                tracing::debug!(%id, %error, "the tokens of a service account are not renewed");
                pause = CHECK_INTERVAL;
            }
        }
    }
    next.version += u64::from(next != *known);
    let credentials = Arc::new(next);
    let is_new = renewal.known.is_none() || credentials != known;
    if is_new {
        let own = Arc::clone(&credentials);
        let saved = Scope::blocking(move || save(&directory, &own).map_err(|error| error.to_string())).await.flatten();
        saved.unwrap_or_else(|error| tracing::warn!(%id, error, "the tokens of a service account are not saved"));
    }
    wait_for_route(ctx).await;
    if let Some(pod) = ctx.lock().pods.get_mut(&id) {
        let now = base::env::timer();
        pod.account = Some(Box::new(PodAccount { credentials, asked_at: now, renew_at: now + pause.max(CHECK_INTERVAL) }));
        if is_new && pod.is_up() {
            pod.record.given.get_or_insert_default().insert(STALE_KEY.to_owned(), 0);
        }
    }
    Ok(())
}

fn load(directory: &Path) -> Option<Credentials> {
    serde_json::from_slice(&fs::read(directory.join(SAVED_FILE)).ok()?).ok()
}

fn save(directory: &Path, credentials: &Credentials) -> io::Result<()> {
    let (file, next) = (directory.join(SAVED_FILE), directory.join(SAVED_FILE).with_extension("new"));
    fs::DirBuilder::new().recursive(true).mode(0o755).create(directory)?;
    fs::write(&next, serde_json::to_vec(credentials)?)?;
    fs::rename(next, file)
}

async fn wait_for_route(ctx: &AgentContext) {
    for _ in 0..ROUTE_CHECKS.0 {
        if ctx.lock().applied.as_ref().is_some_and(|(applied, _)| dataplane::has_api_route(applied)) {
            return;
        }
        ctx.network.wake();
        sleep(ROUTE_CHECKS.1).await;
    }
}

/// Wakes the workers of the pods whose tokens are due, or whose CA has changed. It sleeps until the first pod has an account.
pub async fn watch_renewals(ctx: Arc<AgentContext>, issuer: Issuer) {
    ctx.issuer.send_replace(Some(Arc::clone(&issuer)));
    drop(ctx.has_accounts.subscribe().wait_for(|has| *has).await);
    loop {
        due_pods(&ctx, &issuer().1).into_iter().for_each(|id| ctx.wake_worker(id));
        sleep(CHECK_INTERVAL).await;
    }
}

fn due_pods(ctx: &AgentContext, authority: &str) -> Vec<InstanceId> {
    let (mut state, now) = (ctx.lock(), base::env::timer());
    let outdated =
        state.pods.iter().filter(|(_, pod)| pod.is_up() && pod.credentials().is_some_and(|own| own.authority != authority));
    for id in Vec::from_iter(outdated.map(|(id, _)| *id)) {
        if let Some(account) = state.pods.get_mut(&id).and_then(|pod| pod.account.as_mut()) {
            account.renew_at = now;
        }
    }
    state.pods.keys().copied().filter(|id| is_due(&state, *id, &Step::Idle, now)).collect()
}

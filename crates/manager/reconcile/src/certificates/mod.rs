//! Orders and renews the ACME certificates of sites and load balancers, one at a time.

mod schedule;

use admit::{Actor, secret_values::decrypt_secret};
use api::{
    ClusterState, Error, Kind, Result, Timestamp,
    cluster::{event::EventReason, store_key},
    object::{ObjectKind, ObjectRef},
    resource::{
        Acme, Secret, Tls,
        frontend::https::{ExternalAccount, Issued},
    },
};
use base::supervise::Scope;
use base64::Engine as _;
use cluster::{CachedState, Cluster, clock, codec::decode, keyring};
use schedule::{Checks, LONGEST_PAUSE};
use service::{
    infrastructure::{agents::Agents, provider::ProviderPrograms},
    state::view,
};
use sha2::{Digest as _, Sha256};
use std::{collections::BTreeMap, time::Duration};
use wire::certificates::acme::{Account, Challenge, Failure, RenewalInfo};

/// The delay after a failed write to the store. Without it, the next certificate would be ordered at once, and could not be
/// stored either.
const STORE_FAILURE_DELAY: Duration = Duration::from_secs(600);
static ACTOR: Actor = Actor::system("certificates");

/// The handles through which challenges are answered.
struct Responders {
    agents: Agents,
    programs: ProviderPrograms,
}

pub fn start(scope: &Scope, cluster: &Cluster, agents: &Agents, programs: &ProviderPrograms) {
    let (cluster, responders) = (cluster.clone(), Responders { agents: agents.clone(), programs: programs.clone() });
    scope.component("certificates", async move {
        cluster.wait_for_reports().await;
        let mut checks = Checks::default();
        loop {
            if let Err(error) = reconcile(&cluster, &responders, &cluster.state(), &mut checks).await {
                tracing::warn!(%error, "the outcome of an order is not stored");
                tokio::time::sleep(STORE_FAILURE_DELAY).await;
            }
        }
    });
}

/// Performs one step: orders the most overdue certificate, or else sends the most overdue request for renewal information to a
/// CA. If nothing is due, waits until something may be.
async fn reconcile(cluster: &Cluster, responders: &Responders, state: &ClusterState, checks: &mut Checks) -> Result<()> {
    let (ordered, now) = (plan::acme_hosts(state), clock::now());
    retire_unused(cluster, state, &ordered).await?;
    checks.retain(|host| ordered.contains_key(host));
    let all: Vec<_> = ordered.iter().map(|(&host, &acme)| (host, acme, state.issued.get(host).map(|one| &**one))).collect();
    let orders = all.iter().map(|&(host, acme, issued)| (plan::order_due(acme, issued).unwrap_or_default(), host, acme));
    let order = orders.min_by_key(|(due, ..)| *due);
    if let Some((_, host, acme)) = order.filter(|(due, ..)| *due <= now) {
        checks.retain(|other| other != host);
        return renew(cluster, responders, host, acme).await;
    }
    let requests =
        all.iter().filter_map(|&(host, acme, issued)| Some((checks.due(host, acme, issued?, now)?, host, acme, issued?)));
    let request = requests.min_by_key(|(due, ..)| *due);
    if let Some((_, host, acme, issued)) = request.filter(|(due, ..)| *due <= now) {
        let answer = wire::certificates::acme::renewal_info(acme, issued.tls.as_ref().map_or("", |tls| &*tls.certificate)).await;
        checks.record(host, acme, &answer, clock::now());
        return follow_renewal_info(cluster, host, issued, answer).await;
    }
    let next: Option<Timestamp> = order.map(|(due, ..)| due).into_iter().chain(request.map(|(due, ..)| due)).min();
    let pause = next.map_or(LONGEST_PAUSE, |due| due.since(now));
    let is_other = |cached: &CachedState| !cached.state.records.is_same(&state.records);
    let _ = tokio::time::timeout(pause.duration(), cluster.subscribe().wait_for(is_other)).await;
    Ok(())
}

/// Marks the certificates that no site orders as retired, and those that return to use as current. An unused certificate is retained
/// until it expires, because a CA issues only a few per name each week.
async fn retire_unused(cluster: &Cluster, state: &ClusterState, ordered: &BTreeMap<&str, &Acme>) -> Result<()> {
    let now = clock::now();
    for (host, issued) in state.issued.clone() {
        let acme = ordered.get(host.as_str()).copied();
        let retired = plan::is_retired(acme, &issued, now);
        if acme.is_none() && issued.expires < Some(now) {
            cluster.transact(&ACTOR, false, |txn| txn.delete(format!("{}{host}", store_key::ISSUED))).await?;
        } else if retired != issued.retired {
            edit(cluster, &host, |issued| issued.retired = retired).await?;
        }
    }
    Ok(())
}

/// Moves a certificate's renewal into the window that the CA suggests, if that window is new.
async fn follow_renewal_info(
    cluster: &Cluster,
    host: &str,
    issued: &Issued,
    answer: Result<Option<RenewalInfo>, Failure>,
) -> Result<()> {
    let answer = answer.inspect_err(|failure| tracing::warn!(host, error = %failure.error, "cannot get renewal information"));
    let Some(RenewalInfo { window, explanation, .. }) = answer.ok().flatten().filter(|info| Some(info.window) != issued.window)
    else {
        return Ok(());
    };
    let due = schedule::due_in(window, issued, clock::now(), u64::from_le_bytes(base::env::random_bytes()));
    edit(cluster, host, |issued| (issued.window, issued.due) = (Some(window), due)).await?;
    let reason = explanation.map(|url| format!(": see {url}")).unwrap_or_default();
    let message = format!("the CA suggests renewal from {} to {}{reason}", window.start, window.end);
    cluster.record(&ACTOR, ObjectRef::new(ObjectKind::Cluster, host), EventReason::RenewalSuggested, message);
    Ok(())
}

async fn renew(cluster: &Cluster, responders: &Responders, host: &str, acme: &Acme) -> Result<()> {
    let attempt = |new_account: bool| async move {
        let account = account(cluster, acme, new_account).await?;
        edit(cluster, host, |issued| issued.thumbprint = Some(account.thumbprint().to_owned())).await?;
        let zone = acme.dns_provider.as_deref().map(|provider| responders.programs.zone(provider));
        let own_address = cluster.state().servers.get(cluster.server()).filter(|_| acme.dns).map(|own| own.address);
        let challenge = match &zone {
            Some(zone) => Challenge::Zone(zone),
            None => {
                wait_for_responders(cluster, &responders.agents, host).await?;
                own_address.map_or(Challenge::Http, Challenge::Responder)
            }
        };
        let issued = cluster.state().issued.get(host).filter(|issued| issued.url == acme.url).cloned();
        let replaced = issued.as_ref().and_then(|issued| issued.tls.as_ref()).map(|tls| &*tls.certificate);
        let (certificate, key) = account.order(host, challenge, replaced).await?;
        checked_pair(cluster, host, certificate, &key)
    };
    let outcome = match attempt(false).await {
        Err(failure) if failure.error.kind == Kind::NotFound => attempt(true).await,
        other => other,
    };
    let (reason, said) = match &outcome {
        Ok(_) => (EventReason::CertificateIssued, "certificate issued".to_owned()),
        Err(failure) => (EventReason::CertificateFailed, format!("no certificate: {}", failure.error.message)),
    };
    cluster.record(&ACTOR, ObjectRef::new(ObjectKind::Cluster, host), reason, said);
    edit(cluster, host, |issued| {
        (issued.url, issued.attempt, issued.key_id) = (acme.url.clone(), acme.attempt, acme.key_id().map(str::to_owned));
        match &outcome {
            Ok(tls) => schedule::record_certificate(issued, tls, clock::now()),
            Err(failure) => schedule::record_failure(issued, failure, clock::now()),
        }
    })
    .await
}

/// Checks the certificate that a CA has sent, and seals its key.
fn checked_pair(cluster: &Cluster, host: &str, certificate: String, key: &str) -> Result<Tls, Failure> {
    wire::certificates::site::check_pair(&certificate, key)?;
    if !wire::certificates::site::covers(&certificate, host) {
        return Err(Error::failed(format!("the CA sent a certificate that is not valid for {host}")).into());
    }
    let sealed = keyring::current_key(cluster)?.seal(base64::engine::general_purpose::STANDARD.encode(key).as_bytes());
    Ok(Tls { certificate: certificate.into(), key: Secret { value: None, sealed: Some(sealed.into()) } })
}

/// The longest wait for the containers that answer an ACME challenge. A new one may have to fetch its image.
const START_TIMEOUT: Duration = Duration::from_secs(30);
/// How long load balancers need, once they are ready, to elect the first server that holds their floating IP.
const ELECTION_DELAY: Duration = Duration::from_secs(5);

/// Waits until the web servers and load balancers of a host name can answer its ACME challenge.
async fn wait_for_responders(cluster: &Cluster, agents: &Agents, host: &str) -> Result<()> {
    let state = cluster.state();
    let records: Vec<_> =
        state.records.all().filter(|record| record.spec.frontends().iter().any(|front| front.host == Some(host))).collect();
    let serve = |cached: &CachedState| {
        records.iter().flat_map(|record| view::record_containers(&cached.state, record)).all(|runs| runs.is_ready_or_lost())
    };
    let _ = tokio::time::timeout(START_TIMEOUT, cluster.subscribe().wait_for(serve)).await;
    if records.iter().any(|record| record.spec.floating_ip().is_some()) {
        tokio::time::sleep(ELECTION_DELAY).await;
    }
    // A CA counts each failed validation against a limit, so nothing is ordered while one would fail.
    agents.wait_for_proxies(&records.into_iter().cloned().collect::<Vec<_>>()).await
}

/// Returns the cluster's ACME account for this CA, e-mail address and external account binding. Registers a new one if there is
/// none or `new_account` is set.
///
/// Only a registration uses the binding's HMAC key, so a single-use key is enough for any number of sites.
async fn account(cluster: &Cluster, acme: &Acme, new_account: bool) -> Result<Account, Failure> {
    let binding = acme.key_id().map(|id| format!(" {id}")).unwrap_or_default();
    let key =
        format!("{}{}", store_key::ACME_ACCOUNTS, hex::encode(Sha256::digest(format!("{} {}{binding}", acme.url, acme.email))));
    if let Some(entry) = cluster.get(&key).await?.filter(|_| !new_account) {
        let sealed: String = decode(&key, &entry.value).map_err(|error| Error::failed(error.to_string()))?;
        // If the key that encrypted the stored credentials is lost, a new account is registered below.
        if let Ok(credentials) = cluster.keys().open(&sealed) {
            return Account::open(acme, &credentials).await;
        }
    }
    // Do not register an account whose credentials could not be encrypted and stored.
    keyring::current_key(cluster)?;
    let hmac_key =
        acme.eab.as_ref().map(|eab| ExternalAccount::decode_key(&decrypt_secret(&eab.hmac_key, cluster.keys())?)).transpose()?;
    let (account, credentials) = Account::register(acme, hmac_key.as_deref()).await?;
    let sealed = keyring::current_key(cluster)?.seal(&credentials);
    cluster.transact(&ACTOR, false, |txn| txn.put_at(key.as_str(), &sealed)).await?;
    Ok(account)
}

async fn edit(cluster: &Cluster, host: &str, edit: impl Fn(&mut Issued) + Sync) -> Result<()> {
    let changed = cluster.transact(&ACTOR, false, |txn| {
        let mut issued = txn.state().issued.get(host).map(|known| Issued::clone(known)).unwrap_or_default();
        edit(&mut issued);
        txn.put_at(format!("{}{host}", store_key::ISSUED), &issued)
    });
    changed.await.map(drop)
}

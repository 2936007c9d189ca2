//! Orders and renews the certificates that sites and load balancers ask a CA for, one at a time.

use crate::{
    Control, clock,
    http::write::{Decision, change, heard},
    keyring,
    settled::settled,
    world::{World, decode},
};
use api::{
    Error, Kind, Result, Snapshot, Span, Timestamp,
    event::Noun,
    key,
    noun::{Acme, Secret, Tls, https::Issued},
};
use base64::Engine as _;
use sha2::{Digest as _, Sha256};
use std::time::Duration;
use wire::acme::Account;

/// The pause after a failed order doubles from the first to the longest. Let's Encrypt allows five failures an hour.
const FIRST_PAUSE: Span = Span::seconds(120);
const LONGEST_PAUSE: Span = Span::seconds(6 * 3_600);
/// Pause when the store takes nothing: the next order would be lost as well.
const UNSTORED: Duration = Duration::from_secs(600);

/// Starts the reconciler.
pub fn start(control: &Control) {
    let own = control.clone();
    control.scope.component("certificates", async move {
        heard(&own).await;
        loop {
            if let Err(error) = look(&own, &own.world.now().snapshot).await {
                tracing::warn!(%error, "the outcome of an order is not stored");
                tokio::time::sleep(UNSTORED).await;
            }
        }
    });
}

/// Makes the order that is most due, or waits until one may be.
async fn look(control: &Control, snapshot: &Snapshot) -> Result<()> {
    let (ordered, now) = (plan::ordered(snapshot), clock::now());
    // An unused certificate is kept until it expires: a CA issues only a few for one name in a week.
    let unused: Vec<_> =
        snapshot.issued.iter().filter(|(host, one)| !ordered.contains_key(host.as_str()) && one.expires < Some(now)).collect();
    for (host, _) in unused {
        change(control, false, |world| Ok(Decision::default().delete(world, format!("{}{host}", key::ISSUED)))).await?;
    }
    let due = |host: &str, acme| plan::order_due(acme, snapshot.issued.get(host).map(AsRef::as_ref)).unwrap_or_default();
    let next = ordered.iter().map(|(host, acme)| (due(host, acme), *host, *acme)).min_by_key(|(due, ..)| *due);
    if let Some((_, host, acme)) = next.filter(|(due, ..)| *due <= now) {
        return renew(control, host, acme).await;
    }
    let pause = next.map_or(LONGEST_PAUSE, |(due, ..)| due.since(now));
    let is_other = |world: &World| !world.snapshot.records.is_same(&snapshot.records);
    let _ = tokio::time::timeout(pause.duration(), control.world.listen().wait_for(is_other)).await;
    Ok(())
}

async fn renew(control: &Control, host: &str, acme: &Acme) -> Result<()> {
    let outcome = match order(control, host, acme, false).await {
        Err(error) if error.kind == Kind::NotFound => order(control, host, acme, true).await,
        other => other,
    };
    let said =
        outcome.as_ref().map_or_else(|error| format!("no certificate: {}", error.message), |_| "certificate issued".to_owned());
    control.events.note(Noun::Cluster, host, said);
    edit(control, host, |issued| {
        (issued.url, issued.attempt) = (acme.url.clone(), acme.attempt);
        conclude(issued, &outcome, clock::now());
    })
    .await
}

/// A certificate is renewed after two thirds of its life, as Let's Encrypt recommends. A failure leaves the old one in use.
fn conclude(issued: &mut Issued, outcome: &Result<Tls>, now: Timestamp) {
    match outcome {
        Ok(tls) => {
            (issued.tls, issued.expires) = (Some(tls.clone()), wire::site::expiry(&tls.certificate));
            (issued.failures, issued.error) = (0, None);
            // By a clock that is far ahead, every certificate has expired when it comes.
            let life = issued.expires.map(|end| end.since(now).0).filter(|life| *life > 0);
            issued.due = now.after(life.map_or(LONGEST_PAUSE, |life| Span(life * 2 / 3)));
        }
        Err(error) => {
            issued.due = now.after(Span(FIRST_PAUSE.0 << issued.failures.min(16)).min(LONGEST_PAUSE));
            (issued.failures, issued.error) = (issued.failures + 1, Some(error.message.clone()));
        }
    }
}

async fn order(control: &Control, host: &str, acme: &Acme, anew: bool) -> Result<Tls> {
    let account = account(control, acme, anew).await?;
    edit(control, host, |issued| issued.thumbprint = Some(account.thumbprint().to_owned())).await?;
    answering(control, host).await;
    let dns = control.world.now().snapshot.servers.get(&control.server).filter(|_| acme.dns).map(|own| own.address);
    let (certificate, key) = account.order(host, dns).await?;
    wire::site::check_pair(&certificate, &key)?;
    let sealed = keyring::key(control)?.seal(base64::engine::general_purpose::STANDARD.encode(key).as_bytes());
    Ok(Tls { certificate: certificate.into(), key: Secret { value: None, sealed: Some(sealed.into()) } })
}

/// Longest wait for the containers that answer a challenge: a new one may have to fetch its image.
const STARTING: Duration = Duration::from_secs(30);
/// A floating IP has its first holder this long after its balancers serve.
const ELECTION: Duration = Duration::from_secs(5);

/// Waits until those who serve a host name can answer its challenge.
async fn answering(control: &Control, host: &str) {
    let snapshot = control.world.now().snapshot;
    let records: Vec<_> =
        snapshot.records.all().filter(|record| record.spec.fronts().iter().any(|front| front.host == Some(host))).collect();
    let serve =
        |world: &World| records.iter().flat_map(|record| crate::view::runs(&world.snapshot, record)).all(|runs| runs.serves);
    let _ = tokio::time::timeout(STARTING, control.world.listen().wait_for(serve)).await;
    if records.iter().any(|record| record.spec.floating().is_some()) {
        tokio::time::sleep(ELECTION).await;
    }
    settled(control).await;
}

/// The cluster's account for this CA and e-mail address; a new one if there is none, or `anew`.
async fn account(control: &Control, acme: &Acme, anew: bool) -> Result<Account> {
    let key = format!("{}{}", key::ACME_ACCOUNTS, hex::encode(Sha256::digest(format!("{} {}", acme.url, acme.email))));
    if let Some(entry) = control.store.get(&key).await.map_err(crate::stored::failed)?.filter(|_| !anew) {
        let sealed: String = decode(&key, &entry.value).map_err(|error| Error::failed(error.to_string()))?;
        // An account whose key was given up is replaced.
        if let Ok(credentials) = control.secrets.open(&sealed) {
            return Account::open(acme, &credentials).await;
        }
    }
    // The CA is not asked for what cannot be stored.
    keyring::key(control)?;
    let (account, credentials) = Account::register(acme).await?;
    let sealed = keyring::key(control)?.seal(&credentials);
    change(control, false, |world| Decision::default().put(world, key.clone(), &sealed)).await?;
    Ok(account)
}

async fn edit(control: &Control, host: &str, edit: impl Fn(&mut Issued)) -> Result<()> {
    let changed = change(control, false, |world| {
        let mut issued = world.snapshot.issued.get(host).map(|known| Issued::clone(known)).unwrap_or_default();
        edit(&mut issued);
        Decision::default().put(world, format!("{}{host}", key::ISSUED), &issued)
    });
    changed.await.map(drop)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn failures_keep_the_certificate_and_are_tried_ever_more_rarely() {
        let (certificate, _) = wire::site::self_signed("a.example").unwrap();
        let (mut issued, now) = (Issued::default(), clock::now());
        conclude(&mut issued, &Ok(Tls { certificate: certificate.into(), key: Secret::default() }), now);
        assert_eq!(issued.due.since(now).0, issued.expires.unwrap().since(now).0 * 2 / 3);
        let mut fail = |_| {
            conclude(&mut issued, &Err(Error::failed("no")), now);
            issued.due.since(now).0 / 60_000
        };
        let minutes: Vec<u64> = (0..100).map(&mut fail).collect();
        assert_eq!((&minutes[..5], minutes[99], issued.tls.is_some()), (&[2, 4, 8, 16, 32][..], 360, true));
    }
}

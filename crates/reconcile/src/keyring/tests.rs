//! Tests key rotations that are interrupted before and after each of their commits, and writers that race with them.

use super::*;
use crate::{http::sample, store_codec::encode};
use api::resource::{Secret, Tls, frontend::https::Issued};
use serde_json::{Value, json};
use std::{
    path::Path,
    sync::{
        Arc,
        atomic::{AtomicUsize, Ordering},
    },
};
use store::{BoxFuture, Entry, Revision, Store, Watch};

const VALUE: &[u8] = b"aHVudGVyMg==";

/// A store that hangs for ever from a chosen point on. Each commit has two such points: one before it and one after it.
struct HangingStore {
    store: Arc<dyn Store>,
    points: AtomicUsize,
    dead: tokio::sync::Notify,
}

impl HangingStore {
    async fn point(&self) {
        if self.points.fetch_sub(1, Ordering::Relaxed) == 0 {
            self.dead.notify_one();
            std::future::pending::<()>().await;
        }
    }
}

impl Store for HangingStore {
    fn read(&self, prefix: &str) -> BoxFuture<'_, store::Result<(Revision, Vec<Entry>)>> {
        self.store.read(prefix)
    }
    fn get(&self, key: &str) -> BoxFuture<'_, store::Result<Option<Entry>>> {
        self.store.get(key)
    }
    fn watch(&self, prefix: &str, from: Revision) -> BoxFuture<'_, store::Result<Watch>> {
        self.store.watch(prefix, from)
    }
    fn commit(&self, commit: Commit) -> BoxFuture<'_, store::Result<Revision>> {
        Box::pin(async {
            self.point().await;
            let done = self.store.commit(commit).await;
            self.point().await;
            done
        })
    }
}

fn secret(name: &str, key: &SealKey) -> Value {
    json!({"name": name, "generation": 1, "created": 1, "changed": 1, "kind": "secret", "spec": {"sealed": key.seal(VALUE)}})
}

/// Creates a cluster with `secrets` secrets of two versions each, a site with its key, a certificate and an ACME account.
async fn cluster(file: &Path, secrets: usize) -> Control {
    let control = Control { secrets: Keys::empty(file), ..sample::control().await };
    keyring::ensure_initialised(&control).await.unwrap();
    let key = keyring::current_key(&control).unwrap();
    let tls = || Tls { certificate: "c".into(), key: Secret { value: None, sealed: Some(key.seal(VALUE).into()) } };
    let mut site = secret("nginx", &key);
    site["kind"] = "webserver".into();
    site["spec"] = json!({"server": "s1", "image": {"name": "web"}, "sites": {"a.example": {"backend": "web:80", "tls": tls()}}});
    let mut commit = Commit::new()
        .put("noun/webserver/nginx", site.to_string())
        .put("acme/issued/b.example", encode(&Issued { tls: Some(tls()), ..Issued::default() }).unwrap())
        .put("acme/account/0a", encode(&key.seal(VALUE)).unwrap());
    serde_json::from_value::<api::resource::Record>(site).unwrap();
    for name in (0..secrets).map(|number| format!("s{number}")) {
        let mut record = secret(&name, &key);
        record["history"] = json!([secret(&name, &key)]);
        commit = commit.put(format!("noun/secret/{name}"), record.to_string());
    }
    control.cache.wait_for_revision(control.store.commit(commit).await.unwrap()).await;
    control
}

/// Counts the strings anywhere in the store that `keys` can decrypt, without relying on where encrypted values are expected.
async fn count_decryptable(control: &Control, keys: &Keys) -> usize {
    let (revision, all) = control.store.read("").await.unwrap();
    control.cache.wait_for_revision(revision).await;
    let texts = all.iter().flat_map(|entry| std::str::from_utf8(&entry.value).unwrap().split('"'));
    texts.filter(|text| text.len() > 50 && keys.open(text).is_ok_and(|value| value == VALUE)).count()
}

async fn request(control: &Control) {
    edit(control, |ring| ring.requested = Some(Request::Rotate)).await.unwrap();
}

async fn finish(control: &Control) {
    while let outcome @ (Outcome::RequeueAfter(_) | Outcome::Failed) = advance_rotation(control).await {
        assert_ne!(outcome, Outcome::Failed);
    }
}

#[tokio::test]
async fn a_rotation_that_is_cut_off_at_any_of_40_points_loses_nothing_and_reloads_nothing() {
    let folder = tempfile::tempdir().unwrap();
    // Including its first and last commit, this rotation has 20 commits.
    let (file, secrets) = (folder.path().join("keyring"), 18 * BATCH - 3);
    let (mut control, values) = (cluster(&file, secrets).await, 2 * secrets + 3);
    let versions =
        |control: &Control| control.cache.current().state.rendered.values().map(|text| text.version).collect::<Vec<_>>();
    let before = versions(&control);
    for point in 0..40 {
        let old = Keys::from(keyring::current_key(&control).unwrap());
        request(&control).await;
        let store = Arc::new(HangingStore { store: Arc::clone(&control.store), points: point.into(), dead: Default::default() });
        let doomed = Control { store: store.clone(), ..control.clone() };
        tokio::select! {
            () = finish(&doomed) => panic!("point {point} was not reached"),
            () = store.dead.notified() => control.secrets = Keys::load(&file).unwrap(),
        }
        assert_eq!(count_decryptable(&control, &control.secrets).await, values, "cut off at point {point}");
        finish(&control).await;
        let new = Keys::load(&file).unwrap();
        assert_eq!(
            (new.ids().len(), count_decryptable(&control, &new).await, count_decryptable(&control, &old).await),
            (1, values, 0),
            "point {point}"
        );
    }
    assert!(!before.is_empty() && before == versions(&control));
}

#[tokio::test]
async fn a_slow_writer_stores_nothing_under_the_old_key() {
    let folder = tempfile::tempdir().unwrap();
    let control = cluster(&folder.path().join("keyring"), 0).await;
    let (old, stale) = (keyring::current_key(&control).unwrap(), control.cache.current());
    let write = async || {
        change(&control, false, |cached| Decision::default().put(cached, "noun/secret/a".into(), &secret("a", &old))).await
    };
    request(&control).await;
    advance_rotation(&control).await;
    let mut late = Commit::new().put("noun/secret/a", secret("a", &old).to_string());
    keyring::fence(&control, &stale, &mut late).await.unwrap();
    assert!(control.store.commit(late).await.is_err(), "decided before the new key");
    write().await.unwrap();
    assert_eq!(
        count_decryptable(&control, &keyring::current_key(&control).unwrap().into()).await,
        1,
        "encrypted before the new key"
    );
    finish(&control).await;
    assert_eq!(write().await.unwrap_err().kind, api::Kind::Conflict, "encrypted with a key that is gone");
}

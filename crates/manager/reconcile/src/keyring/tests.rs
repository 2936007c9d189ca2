//! Tests key rotations that are interrupted before and after each of their commits, and writers that race with them.

use super::*;
use api::{
    cluster::{server::Liveness, store_key},
    resource::{Secret, Tls, frontend::https::Issued},
};
use cluster::{Config, codec::encode, sample};
use serde_json::{Value, json};
use std::{
    path::{Path, PathBuf},
    sync::{
        Arc,
        atomic::{AtomicUsize, Ordering},
    },
};
use store::{BoxFuture, Commit, Entry, Revision, Store, Watch};
use tokio::sync::Notify;

const VALUE: &[u8] = b"aHVudGVyMg==";

/// A store that hangs at a chosen point until it is resumed. Each commit has two such points: one before it and one after it.
struct HangingStore {
    store: Arc<dyn Store>,
    points: AtomicUsize,
    dead: Notify,
    resumed: Notify,
}

impl HangingStore {
    async fn point(&self) {
        if self.points.fetch_sub(1, Ordering::Relaxed) == 0 {
            self.dead.notify_one();
            self.resumed.notified().await;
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

/// A manager whose store can be made to hang.
struct Manager {
    cluster: Cluster,
    store: Arc<HangingStore>,
    file: PathBuf,
    scope: Scope,
}

impl Manager {
    async fn open(store: Arc<dyn Store>, file: &Path, keys: Keys) -> Self {
        let store = Arc::new(HangingStore { store, points: usize::MAX.into(), dead: Notify::new(), resumed: Notify::new() });
        let (config, scope) = (Config { server: "s1".parse().unwrap(), keys, events: "none".into() }, Scope::new());
        let cluster = Cluster::open(config, store.clone(), &scope).await.unwrap();
        for server in cluster.state().servers.keys() {
            cluster.cache().set_liveness(server, Liveness::Alive);
        }
        Self { cluster, store, file: file.to_owned(), scope }
    }

    /// Starts a new manager on the same store and key file.
    async fn restart(self) -> Self {
        self.scope.stop();
        Self::open(Arc::clone(&self.store.store), &self.file, Keys::load(&self.file).unwrap()).await
    }

    fn hang_at(&self, point: usize) {
        self.store.points.store(point, Ordering::Relaxed);
    }
}

/// Creates a cluster with `secrets` secrets of two versions each, a site with its key, a certificate and an ACME account.
async fn manager(file: &Path, secrets: usize) -> Manager {
    let manager = Manager::open(sample::store().await, file, Keys::empty(file)).await;
    keyring::ensure_initialised(&manager.cluster).await.unwrap();
    let key = keyring::current_key(&manager.cluster).unwrap();
    let tls = || Tls { certificate: "c".into(), key: Secret { value: None, sealed: Some(key.seal(VALUE).into()) } };
    let mut site = secret("nginx", &key);
    site["kind"] = "webserver".into();
    site["spec"] = json!({"server": "s1", "image": {"name": "web"}, "sites": {"a.example": {"backend": "web:80", "tls": tls()}}});
    let mut commit = Commit::new()
        .put("noun/webserver/nginx", site.to_string())
        .put("acme/issued/b.example", encode(&Issued { tls: Some(tls()), ..Issued::default() }).unwrap())
        .put("acme/account/0a", encode(&key.seal(VALUE)).unwrap());
    api::json::from_value::<api::resource::Record>(site).unwrap();
    for name in (0..secrets).map(|number| format!("s{number}")) {
        let mut record = secret(&name, &key);
        record["history"] = json!([secret(&name, &key)]);
        commit = commit.put(format!("noun/secret/{name}"), record.to_string());
    }
    manager.store.commit(commit).await.unwrap();
    manager.restart().await
}

/// Counts the strings anywhere in the store that `keys` can decrypt, without relying on where encrypted values are expected.
async fn count_decryptable(cluster: &Cluster, keys: &Keys) -> usize {
    let all = cluster.read("").await.unwrap();
    let texts = all.iter().flat_map(|entry| std::str::from_utf8(&entry.value).unwrap().split('"'));
    texts.filter(|text| text.len() > 50 && keys.open(text).is_ok_and(|value| value == VALUE)).count()
}

async fn request(cluster: &Cluster) {
    edit(cluster, |ring| ring.requested = Some(Request::Rotate)).await.unwrap();
}

async fn finish(cluster: &Cluster) {
    while let outcome @ (Outcome::RequeueAfter(_) | Outcome::Failed) = advance_rotation(cluster).await {
        assert_ne!(outcome, Outcome::Failed);
    }
}

#[tokio::test]
async fn a_rotation_that_is_cut_off_at_any_of_40_points_loses_nothing_and_reloads_nothing() {
    let folder = tempfile::tempdir().unwrap();
    // Including its first and last commit, this rotation has 20 commits.
    let (file, secrets) = (folder.path().join("keyring"), 18 * BATCH - 3);
    let (mut manager, values) = (manager(&file, secrets).await, 2 * secrets + 3);
    let versions = |cluster: &Cluster| cluster.state().rendered.values().map(|text| text.version).collect::<Vec<_>>();
    let before = versions(&manager.cluster);
    for point in 0..40 {
        let old = Keys::from(keyring::current_key(&manager.cluster).unwrap());
        request(&manager.cluster).await;
        manager.hang_at(point);
        tokio::select! {
            () = finish(&manager.cluster) => panic!("point {point} was not reached"),
            () = manager.store.dead.notified() => {}
        }
        manager = manager.restart().await;
        let cluster = &manager.cluster;
        assert_eq!(count_decryptable(cluster, cluster.keys()).await, values, "cut off at point {point}");
        finish(cluster).await;
        let new = Keys::load(&file).unwrap();
        assert_eq!(
            (new.ids().len(), count_decryptable(cluster, &new).await, count_decryptable(cluster, &old).await),
            (1, values, 0),
            "point {point}"
        );
    }
    assert!(!before.is_empty() && before == versions(&manager.cluster));
}

#[tokio::test]
async fn a_slow_writer_stores_nothing_under_the_old_key() {
    let folder = tempfile::tempdir().unwrap();
    let manager = manager(&folder.path().join("keyring"), 0).await;
    let (cluster, attempts) = (&manager.cluster, AtomicUsize::new(0));
    let (old, new) = (keyring::current_key(cluster).unwrap(), SealKey::random());
    let write = async || {
        let stage = |txn: &mut Transaction| {
            attempts.fetch_add(1, Ordering::Relaxed);
            txn.put_at("noun/secret/a", &secret("a", &old))
        };
        cluster.transact(&ACTOR, false, stage).await
    };
    // The new key reaches the store while the writer's commit is on its way, and nothing but the key ring changes.
    let add_key = async {
        manager.store.dead.notified().await;
        cluster.keys().add(&new.to_hex()).unwrap();
        let ring = Keyring { keys: vec![old.id(), new.id()], ..Keyring::clone(&cluster.state().keyring) };
        let revision = manager.store.commit(Commit::new().put(store_key::KEYRING, encode(&ring).unwrap())).await.unwrap();
        cluster.cache().wait_for_revision(revision).await;
        manager.store.resumed.notify_one();
    };
    manager.hang_at(0);
    let (written, ()) = tokio::join!(write(), add_key);
    written.unwrap();
    assert_eq!(attempts.load(Ordering::Relaxed), 2, "decided before the new key");
    assert_eq!(
        count_decryptable(cluster, &keyring::current_key(cluster).unwrap().into()).await,
        1,
        "encrypted before the new key"
    );
    finish(cluster).await;
    assert_eq!(write().await.unwrap_err().kind, api::Kind::Conflict, "encrypted with a key that is gone");
}

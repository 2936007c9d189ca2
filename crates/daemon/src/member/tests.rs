//! Tests of the changes of a server's role, in a temporary state directory. The conversions run the installed etcd.

use super::{
    convert,
    files::{self, Files, RETENTION, WAL},
    host, salvage,
    scratch::{RECOVERING, Scratch},
};
use crate::config::{Config, Locked, Member};
use api::{
    Kind, Name, Timestamp,
    cluster::{
        managers::{
            MemberRole::{self, Manager, Witness},
            host::{Authorities, CertifiedKey, MemberSetup, Retirement},
        },
        server::ServerSpec,
        store_key,
    },
};
use std::{
    fs,
    net::{IpAddr, Ipv4Addr, SocketAddr},
};
use store::{Commit, Store as _, embedded::Embedded, etcd::Settings};
use wire::identity::Authority;

const ADDRESS: IpAddr = IpAddr::V4(Ipv4Addr::LOCALHOST);
const RETIREMENT: Retirement = Retirement { epoch: 1, leader: SocketAddr::new(ADDRESS, 2) };

fn name() -> Name {
    "s1".parse().unwrap()
}

struct Server {
    files: Files,
    _dir: tempfile::TempDir,
}

impl Server {
    fn new(manager: bool) -> Self {
        let dir = tempfile::tempdir().unwrap();
        let config = serde_json::json!({
            "format": api::FORMAT_VERSION, "name": "s1", "address": ADDRESS, "manager": manager, "control": "127.0.0.1:1", "domain": "x",
        });
        fs::write(dir.path().join("config.json"), config.to_string()).unwrap();
        Self { files: Files { state: dir.path().into(), run: dir.path().join("run") }, _dir: dir }
    }

    fn lock(&self) -> Locked {
        Locked::open(&self.files.state).unwrap()
    }

    fn config(&self) -> Config {
        self.lock().config
    }

    fn set_up(&self, id: u64, role: MemberRole) -> api::Result<Member> {
        let authority = Authority::create("test").unwrap();
        let identity = CertifiedKey { certificate: authority.certificate_pem().to_owned(), key: authority.key_pem() };
        let authorities = (role == Manager).then(|| Authorities { cluster: identity.clone(), store: identity.clone() });
        let (peers, trusted) = ([(name(), ADDRESS)].into(), identity.certificate.clone());
        host::set_up(&self.files, MemberSetup { epoch: 1, id, role, peers, identity, trusted, authorities })?;
        Ok(self.config().member.unwrap())
    }

    fn has_keys(&self, member: &Member) -> [bool; 2] {
        [self.files.cluster_authority().is_ok(), self.files.store_authority(member).is_ok()]
    }

    async fn create_store(&self) -> Embedded {
        let spec = ServerSpec {
            name: name(),
            number: 1,
            address: ADDRESS,
            subnet: "10.0.1.0/24".parse().unwrap(),
            manager: true,
            draining: false,
            cordoned: false,
            labels: Default::default(),
            key_fingerprint: String::new(),
            worker: false,
            facts: crate::machine::facts(),
            joined: Timestamp(0),
            mesh: Default::default(),
        };
        let store = Embedded::open_after(&self.files.embedded(), 1000).unwrap();
        let commit = Commit::new().put("server/s1", serde_json::to_vec(&spec).unwrap());
        store.commit(commit.put(store_key::LEADER_HEARTBEAT, r#"{"at":5}"#)).await.unwrap();
        store
    }
}

#[test]
fn a_member_that_has_lost_its_log_needs_a_new_id() {
    let server = Server::new(false);
    let (member, files) = (server.set_up(1, Manager).unwrap(), &server.files);
    assert!(files.may_start(&member).unwrap());
    let log = files.data(&member).join(WAL);
    fs::create_dir(&log).and_then(|()| fs::write(log.join("0.wal"), "")).unwrap();
    fs::write(files.mirror(&member), "").unwrap();
    assert_eq!(server.set_up(1, Manager).unwrap().directory, member.directory);
    fs::remove_dir_all(log).unwrap();
    assert!(!files.may_start(&member).unwrap());
    assert_eq!(server.set_up(1, Manager).unwrap_err().kind, Kind::Conflict);
    assert!(files.may_start(&server.set_up(2, Manager).unwrap()).unwrap());
    assert!(!files.mirror(&member).exists());
}

#[test]
fn a_retired_member_loses_its_keys_at_once_and_its_data_later() {
    let server = Server::new(false);
    let member = server.set_up(1, Manager).unwrap();
    assert_eq!((server.config().format, server.has_keys(&member)), (api::FORMAT_VERSION, [true; 2]));
    host::retire(&server.files, RETIREMENT).unwrap();
    assert_eq!((server.config().format, server.has_keys(&member)), (api::FORMAT_VERSION, [false; 2]));
    assert_eq!(server.config().control, RETIREMENT.leader);
    let (current, now) = (server.set_up(2, Witness).unwrap(), Timestamp(base::env::now_millis()));
    for (at, is_kept) in [(now, true), (now.after(RETENTION), false)] {
        server.files.clean_up(&server.lock(), at).unwrap();
        assert_eq!([&member, &current].map(|member| server.files.data(member).exists()), [is_kept, true]);
    }
}

#[test]
fn the_clean_up_finishes_an_interrupted_change_to_a_witness() {
    let server = Server::new(false);
    let member = server.set_up(1, Manager).unwrap();
    server.lock().update(|config| config.manager = false).unwrap();
    server.files.clean_up(&server.lock(), Timestamp(0)).unwrap();
    assert_eq!(server.has_keys(&member), [false; 2]);
    assert!(server.files.may_start(&member).unwrap());
}

#[test]
fn an_embedded_store_is_given_up_only_by_retiring() {
    let server = Server::new(true);
    fs::write(server.files.embedded(), "state").unwrap();
    assert_eq!(server.set_up(1, Manager).unwrap_err().kind, Kind::Conflict);
    host::retire(&server.files, RETIREMENT).unwrap();
    let aside = files::list(&server.files.copies()).unwrap().remove(0);
    assert!(aside.join(files::EMBEDDED).exists() && !server.files.embedded().exists());
}

#[test]
fn only_repeated_failures_that_name_damage_count_as_damage() {
    let server = Server::new(false);
    let member = server.set_up(1, Witness).unwrap();
    fs::create_dir(server.files.state.join("log")).unwrap();
    let is_damaged = |runs: &[&str]| {
        let runs: Vec<_> = runs.iter().map(|run| format!("{}\n{run}\n", files::start_line(&member))).collect();
        fs::write(server.files.state.join("log/store.log"), runs.concat()).unwrap();
        server.files.is_damaged(&member)
    };
    let (damage, full) = (r#"{"level":"fatal","error":"walpb: crc mismatch"}"#, "panic: no space left on device");
    assert!(is_damaged(&[damage, damage, ""]));
    assert!(!is_damaged(&[damage, ""]) && !is_damaged(&[full, full, ""]) && !is_damaged(&[damage, damage, "", ""]));
}

#[tokio::test]
async fn the_state_survives_both_conversions_and_its_revision_rises() {
    let server = Server::new(true);
    let (files, first) = (&server.files, server.create_store().await);
    let original = first.get("server/s1").await.unwrap().unwrap();
    convert::to_etcd(files, &server.config(), &first, 0).await.unwrap();
    assert!(!files.embedded().exists());
    // The member runs from its real directories, which this deletes at the end.
    let (member, in_place) = (server.config().member.unwrap(), Scratch { files: files.clone() });
    let etcd = in_place.start_etcd(&member, Settings { peer_port: 0, ..files.settings(&name(), &member) }).await.unwrap();
    let replicated = etcd.client.get("server/s1").await.unwrap().unwrap();
    convert::to_embedded(files, &server.config(), &etcd.client).await.unwrap();
    let (_, entries) = Embedded::open(&files.embedded()).unwrap().read("").await.unwrap();
    assert_eq!((server.config().member, entries.len(), &entries[0].value), (None, 1, &original.value));
    assert!(original.revision < replicated.revision && replicated.revision < entries[0].revision);
}

#[tokio::test]
async fn a_failed_conversion_leaves_the_old_store_in_use() {
    let (server, taken) = (Server::new(true), std::net::TcpListener::bind((ADDRESS, 0)).unwrap());
    let (before, store) = (server.config(), server.create_store().await);
    convert::to_etcd(&server.files, &before, &store, taken.local_addr().unwrap().port()).await.unwrap_err();
    assert_eq!(server.config(), before);
    assert!(server.files.embedded().exists() && files::list(&server.files.copies()).unwrap().is_empty());
}

#[tokio::test]
async fn a_stopped_member_is_read_from_a_copy_and_else_from_its_mirror() {
    let server = Server::new(true);
    let files = &server.files;
    convert::to_etcd(files, &server.config(), &server.create_store().await, 0).await.unwrap();
    let (member, scratch) = (server.config().member.unwrap(), Scratch::create(files, RECOVERING).unwrap());
    let copy = salvage::newest(files, &name(), &member, &scratch).await.unwrap();
    assert_eq!((copy.source, copy.written), ("a copy of etcd's data", Timestamp(5)));
    fs::remove_dir_all(files.data(&member)).unwrap();
    assert!(salvage::newest(files, &name(), &member, &scratch).await.is_err());
    copy.dump.save(&files.mirror(&member)).unwrap();
    assert!(salvage::newest(files, &name(), &member, &scratch).await.unwrap().source.starts_with("the mirror"));
}

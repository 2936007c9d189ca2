//! Tests of the changes of a server's role, in a temporary state directory. The conversions run the installed etcd.

use super::{
    comparison, convert,
    files::{self, Files, RETENTION, WAL},
    history, host, log, salvage,
    scratch::{RECOVERING, Scratch},
};
use crate::config::{Config, Locked, Member};
use api::{
    Kind, Name, Timestamp,
    cluster::{
        managers::{
            MemberRole::{self, Manager, Witness},
            history::HistoryUpdate,
            host::{Authorities, CertifiedKey, MemberFault, MemberSetup, Retirement},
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
        self.set_up_in(&Authority::create("test").unwrap(), id, role)
    }

    /// Sets the server up as a member of the store with this CA.
    fn set_up_in(&self, authority: &Authority, id: u64, role: MemberRole) -> api::Result<Member> {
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
            taints: Vec::new(),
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
    let fault = |runs: &[&str]| {
        let runs: Vec<_> = runs.iter().map(|run| format!("{}\n{run}\n", log::start_line(&member))).collect();
        log::fault(&runs.concat(), &member)
    };
    let is_damaged = |runs: &[&str]| fault(runs) == Some(MemberFault::Damaged);
    let (damage, full) = (r#"{"level":"fatal","error":"walpb: crc mismatch"}"#, "panic: no space left on device");
    assert!(is_damaged(&[damage, damage, ""]));
    assert!(!is_damaged(&[damage, ""]) && !is_damaged(&[full, full, ""]) && !is_damaged(&[damage, damage, "", ""]));
    assert!(is_damaged(&["unexpected fault address 0x7efd5804b000\nfatal error: fault", damage, ""]));
    let taken = r#"{"level":"fatal","msg":"discovery failed","error":"address already in use","stacktrace":"main"}"#;
    assert_eq!(fault(&[taken, ""]), Some(MemberFault::Stopped { cause: "discovery failed: address already in use".to_owned() }));
    assert_eq!(fault(&[taken, "", ""]), None);
}

#[test]
fn a_damaged_or_foreign_certificate_is_reported_until_the_next_setup() {
    let (server, authority) = (Server::new(false), Authority::create("test").unwrap());
    let member = server.set_up_in(&authority, 1, Manager).unwrap();
    let (files, home) = (&server.files, server.files.state.join("member").join(&member.directory));
    let foreign = Authority::create("test").unwrap();
    let foreign = [foreign.certificate_pem(), &foreign.key_pem(), authority.certificate_pem()].concat();
    let foreign = foreign.as_str();
    let damaged = [("identity.pem", ""), ("identity.pem", foreign), ("trusted.pem", ""), ("authority/identity.pem", foreign)];
    for (file, text) in damaged {
        fs::write(home.join(file), text).unwrap();
        assert_eq!(host::fault(files, &member, Manager, true), Some(MemberFault::DamagedKeys), "{file}");
        assert_eq!(server.set_up_in(&authority, 1, Manager).unwrap(), member);
        assert_eq!(host::fault(files, &member, Manager, true), None, "{file}");
    }
}

fn history_update() -> HistoryUpdate {
    HistoryUpdate { leader: "s2".parse().unwrap(), members: [name()].into(), records: Default::default(), advance: true }
}

#[test]
fn a_replaced_members_copy_and_mirror_stay_until_its_successor_is_complete() {
    let (server, authority) = (Server::new(false), Authority::create("test").unwrap());
    let (files, former) = (&server.files, server.set_up_in(&authority, 1, Manager).unwrap());
    fs::write(files.mirror(&former), "mirror").unwrap();
    let member = server.set_up_in(&authority, 2, Manager).unwrap();
    assert_eq!(fs::read_to_string(files.mirror(&member)).unwrap(), "mirror");
    let wait_for_expiry = || [Timestamp(0), Timestamp(0).after(RETENTION)].map(|at| files.clean_up(&server.lock(), at).unwrap());
    wait_for_expiry();
    assert_eq!(files.former_copies(&member).unwrap(), [files.data(&former)]);
    assert!(files.former_copies(&Member { trusted: "another store".to_owned(), ..member.clone() }).unwrap().is_empty());
    history::update(files, history::Running { id: 2, version: "3.5.16".to_owned() }, &history_update(), 7).unwrap();
    wait_for_expiry();
    assert!(!files.data(&former).exists());
}

#[test]
fn an_update_during_a_comparison_makes_no_disk_look_reverted() {
    let server = Server::new(false);
    let (files, member) = (&server.files, server.set_up(1, Manager).unwrap());
    let apply = |update: &HistoryUpdate| {
        history::update(files, history::Running { id: 1, version: "3.5.16".to_owned() }, update, 7).unwrap()
    };
    let (first, other) = (apply(&history_update()), "s2".parse::<Name>().unwrap());
    let (earlier, members) = (files.history(&member), [name(), other.clone()].into());
    let recorded = apply(&HistoryUpdate { members, records: [(other, first)].into(), advance: true, ..history_update() });
    assert!(earlier.has_forgotten(1, Some(&recorded)));

    let compared = comparison::with_new_generations(earlier.clone(), files, &member);
    assert!(!compared.has_forgotten(1, Some(&recorded)));
    assert_eq!(compared.records, earlier.records);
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

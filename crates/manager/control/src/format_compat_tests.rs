//! Opens the store, the mirror and the assignment of each fixture in `compat/`, and checks that no stored object or field is
//! lost.

use api::{
    cluster::{
        audit::{AuditChain, AuditEntry, AuditRecord},
        store_key,
    },
    object::{ObjectKind, ObjectMeta, ObjectRef},
    plan::PlacementReason,
    resource::Kind,
};
use base::supervise::Scope;
use cluster::{
    CachedState, Cluster, Config,
    token_record::{BearerRecord, JoinRecord, RegistryToken},
};
use serde::{Serialize, de::DeserializeOwned};
use serde_json::Value;
use std::{collections::BTreeSet, fs, path::Path, process::Command, sync::Arc};
use store::{Store as _, dump::Dump, embedded::Embedded};
use wire::encryption::{Keys, SealKey};

/// The fixture of the present format.
const LATEST: &str = "format-5";
/// The fixtures that have stacks, encrypted records and a restored cluster.
const SINCE_0_2: [&str; 2] = ["release-0.2.0", LATEST];
/// Each fixture, with the format of its data.
const FIXTURES: [(&str, u32); 6] =
    [("format-1", 1), ("format-2", 2), ("format-3", 3), ("format-4", 4), ("release-0.2.0", 4), (LATEST, 5)];

/// Reads JSON as a record's type, and writes it again.
type RoundTrip = fn(&Value) -> serde_json::Result<Value>;

fn round_trip<T: Serialize + DeserializeOwned>(stored: &Value) -> serde_json::Result<Value> {
    api::json::to_value(serde_json::from_slice::<T>(&serde_json::to_vec(stored)?)?)
}

/// Every kind of record in format 1, by key prefix.
const RECORDS: &[(&str, RoundTrip)] = &[
    (store_key::CLUSTER, round_trip::<api::spec::ClusterSpec>),
    (store_key::FORMAT, round_trip::<u32>),
    (store_key::NEXT_INSTANCE, round_trip::<u64>),
    (store_key::NEXT_SERVER, round_trip::<u16>),
    (store_key::LEADER, round_trip::<cluster::leader::Record>),
    (store_key::SERVERS, round_trip::<api::cluster::server::ServerSpec>),
    (store_key::JOBS, round_trip::<api::spec::JobSpec>),
    (store_key::CONTAINERS, round_trip::<api::spec::ContainerSpec>),
    (store_key::JOB_PLANS, round_trip::<api::plan::JobPlan>),
    (store_key::CONTAINER_PLANS, round_trip::<api::plan::ContainerPlan>),
    (store_key::IMAGES, round_trip::<api::image::ImageRecord>),
    (store_key::APPS, round_trip::<api::cluster::app::AppRecord>),
    (store_key::VOLUMES, round_trip::<api::volume::Volume>),
    (store_key::RENEWALS, round_trip::<api::Timestamp>),
    (store_key::SCHEDULES, round_trip::<api::volume::request::ContainerSchedule>),
    (store_key::TRANSFERS, round_trip::<api::cluster::transfer::Transfer>),
    (store_key::ENDED_TRANSFERS, round_trip::<api::cluster::transfer::TransferView>),
    (store_key::RESOURCES, round_trip::<api::resource::Record>),
    (store_key::ISSUED, round_trip::<api::resource::frontend::https::Issued>),
    (store_key::ACME_ACCOUNTS, round_trip::<String>),
    (store_key::WEBHOOKS, round_trip::<service::monitoring::webhooks::Cursor>),
    (store_key::KEYRING, round_trip::<api::cluster::keyring::Keyring>),
    (store_key::TOKENS, round_trip::<JoinRecord>),
    (store_key::API_TOKENS, round_trip::<BearerRecord>),
    (store_key::REGISTRY_MANIFESTS, round_trip::<api::image::registry::ManifestRecord>),
    (store_key::REGISTRY_TOKENS, round_trip::<RegistryToken>),
    (store_key::REGISTRY_SETTINGS, round_trip::<api::image::registry::RegistrySettings>),
    (store_key::DISCOVERY, round_trip::<::discovery::Change>),
    (api::backup::KEY_PREFIX, round_trip::<api::backup::Status>),
];

/// The kinds of record that format 2 adds.
const RECORDS_OF_FORMAT_2: &[(&str, RoundTrip)] = &[
    (store_key::DELETED_JOBS, round_trip::<api::plan::DeletedJob>),
    (store_key::METADATA, round_trip::<ObjectMeta>),
    (store_key::OPERATIONS, round_trip::<cluster::operation_record::StoredOperation>),
    (store_key::LAST_CHANGE, round_trip::<String>),
];

/// The kinds of record that format 3 adds.
const RECORDS_OF_FORMAT_3: &[(&str, RoundTrip)] = &[(store_key::JOB_PLAN_PIECES, round_trip::<api::plan::PlanPiece>)];

/// The kinds of record that format 4 adds.
const RECORDS_OF_FORMAT_4: &[(&str, RoundTrip)] = &[
    (store_key::PROJECTS, round_trip::<api::project::Project>),
    (store_key::PROJECT_DISCOVERY, round_trip::<::discovery::Change>),
    (store_key::USERS, round_trip::<api::user::User>),
    (store_key::AUDIT, audit_round_trip),
];

/// The audit log has entries, the heads of their chains, and possibly records that are not in a chain yet.
fn audit_round_trip(stored: &Value) -> serde_json::Result<Value> {
    match (stored.get("record"), stored.get("hash")) {
        (Some(_), _) => round_trip::<AuditEntry>(stored),
        (None, Some(_)) => round_trip::<cluster::audit::Head>(stored),
        (None, None) => round_trip::<AuditRecord>(stored),
    }
}

/// The kinds of record that format 4 adds in a replicated store.
const REPLICATED_RECORDS: &[(&str, RoundTrip)] = &[
    (store_key::LEADER_HEARTBEAT, round_trip::<cluster::replication::Heartbeat>),
    (store_key::MEMBERSHIP, round_trip::<api::cluster::managers::Membership>),
    (store_key::SHARED_KEYS, round_trip::<String>),
    (store_key::EVENTS, round_trip::<Vec<api::cluster::event::Event>>),
];

/// The kinds of record that only the fixtures from release 0.2.0 on have.
const RECORDS_OF_0_2: &[(&str, RoundTrip)] = &[
    (store_key::TERMS, round_trip::<Vec<api::cluster::generations::Term>>),
    (store_key::DISKS, round_trip::<api::cluster::generations::DiskRecord>),
    (store_key::DATA_CONFLICTS, round_trip::<Vec<api::cluster::generations::DataConflict>>),
    (store_key::LOST_IDS, round_trip::<api::report::strays::LostIds>),
    (store_key::UPGRADE, round_trip::<api::cluster::upgrade::ClusterUpgrade>),
    (store_key::ALERTS, round_trip::<plan::alerts::AlertRecord>),
    (store_key::ALERT_RULES, round_trip::<service::monitoring::alerts::ProjectRules>),
    ("webhook/alerts/", round_trip::<service::monitoring::webhooks::Ledger>),
    (store_key::IDENTITY_KEY, round_trip::<String>),
    (store_key::SSO, round_trip::<String>),
    (store_key::CONSOLE, round_trip::<api::cluster::console::ConsoleSettings>),
    (store_key::FLEETS, round_trip::<api::resource::fleet::FleetState>),
    (store_key::RELEASED_MACHINES, round_trip::<api::resource::fleet::ReleasedMachine>),
    (store_key::STACKS, round_trip::<api::stack::Stack>),
    (store_key::STACK_REVISIONS, round_trip::<String>),
    (api::stack::directories::KEY_PREFIX, round_trip::<api::stack::directories::DirectoryList>),
    (api::stack::names::KEY_PREFIX, round_trip::<api::stack::names::StackNames>),
];

/// The kinds of record that format 5 adds.
const RECORDS_OF_FORMAT_5: &[(&str, RoundTrip)] = &[
    (api::trash::KEY_PREFIX, round_trip::<api::trash::Definition>),
    (api::trash::POLICY_KEY, round_trip::<api::trash::ClusterPolicy>),
    (api::updates::KEY_PREFIX, round_trip::<plan::updates::CheckRecord>),
    (api::updating::LEDGER_KEY, round_trip::<api::updating::UpdateLedger>),
    ("deleted/db/", round_trip::<bool>),
];

/// Every kind of record that some fixture has.
const ALL_RECORDS: [&[(&str, RoundTrip)]; 7] = [
    RECORDS,
    RECORDS_OF_FORMAT_2,
    RECORDS_OF_FORMAT_3,
    RECORDS_OF_FORMAT_4,
    REPLICATED_RECORDS,
    RECORDS_OF_0_2,
    RECORDS_OF_FORMAT_5,
];

/// The keys and prefixes that no fixture has. List a new kind of record here until the next fixture has it.
const IN_NO_FIXTURE: &[&str] = &[
    // The manager moves such a record into a chain at once.
    store_key::AUDIT_PENDING,
    // It exists only while a server is overloaded.
    store_key::LEASE_EXTENSION,
    // Nothing writes this key.
    store_key::AUTHORITY,
    // Only an upgrade of two architectures writes this key. Its binaries have the same type as those of the upgrade's record.
    "upgrade-binaries",
];

/// The kinds of named resources in format 1.
const RESOURCES: &str = "backup config db endpoint lb network pool rule secret share vip webhook webserver";

/// Returns the paths of the stored values that are missing or different in `written`. Added fields are allowed.
fn lost_fields(stored: &Value, written: Option<&Value>, path: &str) -> Vec<String> {
    match (stored, written) {
        (Value::Object(fields), Some(Value::Object(kept))) => {
            fields.iter().flat_map(|(name, value)| lost_fields(value, kept.get(name), &format!("{path}.{name}"))).collect()
        }
        (Value::Array(items), Some(Value::Array(kept))) if items.len() == kept.len() => {
            items.iter().zip(kept).flat_map(|(item, kept)| lost_fields(item, Some(kept), &format!("{path}[]"))).collect()
        }
        (Value::String(sentence), Some(value)) if path.ends_with(".reason") && is_worded_as(value, sentence) => Vec::new(),
        _ if written == Some(stored) => Vec::new(),
        _ => vec![path.to_owned()],
    }
}

/// Whether a placement's reason is displayed as the sentence that an older format stored.
fn is_worded_as(reason: &Value, sentence: &str) -> bool {
    api::json::from_value::<PlacementReason>(reason.clone()).is_ok_and(|reason| reason.to_string() == sentence)
}

fn unpack(fixture: &str, members: &[&str]) -> tempfile::TempDir {
    let archive = Path::new(env!("CARGO_MANIFEST_DIR")).join(format!("../../../compat/{fixture}.tar.zst"));
    let folder = tempfile::tempdir().unwrap();
    assert!(Command::new("tar").arg("-xf").arg(archive).args(members).current_dir(&folder).status().unwrap().success());
    folder
}

async fn read_store(directory: &Path) -> Vec<store::Entry> {
    Embedded::open(&directory.join("store.redb")).unwrap().read("").await.unwrap().1
}

fn read_mirror(member: &Path) -> Vec<store::Entry> {
    let home = fs::read_dir(member.join("member")).unwrap().next().unwrap().unwrap().path();
    Dump::load(&home.join("mirror")).unwrap().entries
}

#[tokio::test]
async fn every_record_of_format_1_is_read_whole() {
    assert_records_are_read_whole(1, RECORDS).await;
}

#[tokio::test]
async fn every_record_of_format_2_is_read_whole() {
    assert_records_are_read_whole(2, &[RECORDS, RECORDS_OF_FORMAT_2].concat()).await;
}

#[tokio::test]
async fn every_record_of_format_3_is_read_whole() {
    assert_records_are_read_whole(3, &[RECORDS, RECORDS_OF_FORMAT_2, RECORDS_OF_FORMAT_3].concat()).await;
}

#[tokio::test]
async fn every_record_of_format_4_is_read_whole() {
    assert_records_are_read_whole(4, &[RECORDS, RECORDS_OF_FORMAT_2, RECORDS_OF_FORMAT_3, RECORDS_OF_FORMAT_4].concat()).await;
}

/// Returns the keys and prefixes that the module `store_key` declares.
fn declared_keys() -> Vec<&'static str> {
    let constants =
        include_str!("../../../core/model/src/cluster/store_key.rs").lines().filter(|line| line.starts_with("pub const "));
    constants.map(|line| line.split('"').nth(1).expect(line)).collect()
}

/// Checks that every record in a fixture's three stores is read whole, and returns the stores.
async fn read_stores_whole(fixture: &str) -> [Vec<store::Entry>; 3] {
    let folder = unpack(fixture, &["state/store.redb", "restored/store.redb", "member/member"]);
    let stores = [
        read_store(&folder.path().join("state")).await,
        read_store(&folder.path().join("restored")).await,
        read_mirror(&folder.path().join("member")),
    ];
    let records = ALL_RECORDS.concat();
    stores.iter().for_each(|entries| assert_no_field_is_lost(entries, &records));
    stores
}

#[tokio::test]
async fn every_record_of_release_0_2_0_is_read_whole() {
    read_stores_whole("release-0.2.0").await;
}

#[tokio::test]
async fn the_latest_fixture_has_every_kind_of_record_and_each_is_read_whole() {
    let (stores, records) = (read_stores_whole(LATEST).await, ALL_RECORDS.concat());
    let resources = Kind::ALL.iter().map(|kind| format!("{}{}/", store_key::RESOURCES, kind.as_str()));
    let keys = declared_keys().into_iter().chain(records.iter().map(|(prefix, _)| *prefix)).map(str::to_owned);
    let is_stored = |prefix: &String| stores.iter().flatten().any(|entry| entry.key.starts_with(prefix));
    let absent: Vec<_> =
        keys.chain(resources).filter(|prefix| !is_stored(prefix) && !IN_NO_FIXTURE.contains(&&**prefix)).collect();
    assert_eq!(absent, Vec::<String>::new(), "list these in IN_NO_FIXTURE, and add them to compat/make-fixture.sh");
}

#[tokio::test]
async fn the_encrypted_records_are_read_whole() {
    let records: [(&str, RoundTrip); 6] = [
        ("stack-revision/blog/1", round_trip::<Vec<api::stack::StackObject>>),
        ("stack-revision/blog/1-source", round_trip::<api::stack::StackSource>),
        ("stack-revision/cart/1", round_trip::<Vec<api::stack::StackObject>>),
        ("stack-revision/pushed/2", round_trip::<Vec<api::stack::StackObject>>),
        ("stack-revision/followed/first", round_trip::<service::deployments::autopilot::Pending>),
        (store_key::SSO, round_trip::<service::access::sso::StoredSso>),
    ];
    for fixture in SINCE_0_2 {
        let folder = unpack(fixture, &["state/store.redb", "state/secrets.key"]);
        let state = folder.path().join("state");
        let (entries, keys) = (read_store(&state).await, Keys::load(&state.join("secrets.key")).unwrap());
        for (key, round_trip) in records {
            let sealed: String =
                serde_json::from_slice(&entries.iter().find(|entry| entry.key == key).expect(key).value).unwrap();
            let stored = serde_json::from_slice(&keys.open(&sealed).expect(key)).unwrap();
            assert_eq!(lost_fields(&stored, Some(&round_trip(&stored).expect(key)), key), Vec::<String>::new(), "{fixture}");
        }
    }
}

#[tokio::test]
async fn the_project_and_the_audit_log_of_format_4_keep_their_meaning() {
    let folder = unpack("format-4", &["state/store.redb"]);
    let store = Embedded::open(&folder.path().join("state/store.redb")).unwrap();
    let ((_, entries), mut cached) = (store.read("").await.unwrap(), CachedState::default());
    cached.apply_changes(entries.iter().map(|entry| (entry.key.as_str(), Some((&entry.value[..], 1))))).unwrap();
    let shop = cached.state.projects.all().find(|project| project.name.as_str() == "shop").unwrap().id;
    assert_eq!(shop.entries(&cached.state.jobs).map(|(name, _)| name.local()).collect::<Vec<_>>(), ["web"]);

    let token = cached.api_tokens.values().find(|token| token.grant.user.as_deref() == Some("alice")).unwrap();
    let alice = admit::Actor::token(String::new(), &token.grant).in_project(&cached.state, shop, api::Timestamp(0)).unwrap();
    assert_eq!(alice.role, api::cluster::access::Role::Project(api::user::ProjectRole::Deployer));

    // The hashes cover the encoding of the entries, so that must not change either.
    for chain in AuditChain::ALL {
        let (_, stored) = store.read(&format!("{}{}/", store_key::AUDIT, chain.as_str())).await.unwrap();
        let verdict = cluster::audit::verify_chain(chain, &stored, None);
        assert!(verdict.entries > 0 && verdict.problems.is_empty(), "{}: {:?}", chain.as_str(), verdict.problems);
    }
}

#[test]
fn the_mirror_of_format_4_is_read_whole() {
    let entries = read_mirror(&unpack("format-4", &["member/member"]).path().join("member"));
    assert_no_field_is_lost(&entries, &ALL_RECORDS.concat());
    let text = |prefix: &str| {
        String::from_utf8_lossy(&entries.iter().find(|entry| entry.key.starts_with(prefix)).expect(prefix).value).into_owned()
    };
    assert!(REPLICATED_RECORDS.iter().all(|(prefix, _)| !text(prefix).is_empty()));
    assert!(text(store_key::JOB_PLAN_PIECES).contains(r#""excluded""#), "the fixture has no waiting slot");
    assert_eq!(text(store_key::FORMAT), "4");
}

fn assert_no_field_is_lost(entries: &[store::Entry], records: &[(&str, RoundTrip)]) {
    let (mut cached, mut missing) = (CachedState::default(), Vec::new());
    for entry in entries {
        cached.apply_change(&entry.key, Some((&entry.value, 1))).unwrap();
        // The longest prefix counts, because the heartbeat's key, for example, starts with that of the leader.
        let matching = records.iter().filter(|(prefix, _)| entry.key.starts_with(prefix));
        let (_, round_trip) = matching.max_by_key(|(prefix, _)| prefix.len()).expect(&entry.key);
        let stored = serde_json::from_slice(&entry.value).unwrap();
        missing.extend(lost_fields(&stored, Some(&round_trip(&stored).expect(&entry.key)), &entry.key));
    }
    assert_eq!(missing, Vec::<String>::new(), "these stored fields are lost or changed");
}

async fn assert_records_are_read_whole(format: u32, records: &[(&str, RoundTrip)]) {
    let folder = unpack(&format!("format-{format}"), &["state/store.redb"]);
    let entries = read_store(&folder.path().join("state")).await;
    assert_no_field_is_lost(&entries, records);

    let resources = RESOURCES.split(' ').inspect(|word| assert!(Kind::ALL.iter().any(|kind| kind.as_str() == *word), "{word}"));
    let kinds = resources
        .map(|word| format!("{}{word}/", store_key::RESOURCES))
        .chain(records.iter().map(|(prefix, _)| (*prefix).into()));
    let absent: Vec<String> = kinds.filter(|prefix| !entries.iter().any(|entry| entry.key.starts_with(prefix))).collect();
    assert_eq!(absent, Vec::<String>::new(), "the fixture has no record of these kinds");
}

#[test]
fn the_assignment_of_every_format_is_read_whole() {
    for (fixture, format) in FIXTURES {
        // A journal has an assignment, and then deltas.
        let name = if format < 3 { "assignment.json" } else { "assignment.journal" };
        let file = fs::read(unpack(fixture, &["state/agent/ledger"]).path().join("state/agent/ledger").join(name)).unwrap();
        let first = serde_json::Deserializer::from_slice(&file).into_iter::<Value>().next().unwrap().unwrap();
        let stored = &first["content"];
        let written = round_trip::<api::assignment::Assignment>(stored).unwrap();
        assert_eq!(lost_fields(stored, Some(&written), "assignment"), Vec::<String>::new(), "{fixture}");
    }
}

fn assert_plans_are_migrated(before: &[store::Entry], after: &[store::Entry]) {
    let plans = |entries: &[store::Entry]| {
        let mut cached = CachedState::default();
        cached.apply_changes(entries.iter().map(|entry| (entry.key.as_str(), Some((&entry.value[..], 1))))).unwrap();
        assert!(!cached.state.job_plans["web"].placements.is_empty());
        (cached.state.job_plans, cached.state.container_plans)
    };
    assert_eq!(plans(before), plans(after));
    for entry in after.iter().filter(|entry| entry.key.starts_with("plan/")) {
        let text = String::from_utf8_lossy(&entry.value);
        assert!(!text.contains(r#""reason":""#) && !text.contains(r#""other":"#), "{} has a sentence: {text}", entry.key);
    }
}

#[tokio::test]
async fn a_cluster_of_every_format_opens_with_all_its_objects() {
    assert_eq!(FIXTURES.map(|(_, format)| format).last(), Some(&api::FORMAT_VERSION), "the present format needs a fixture");
    for (fixture, format) in FIXTURES {
        let folder = unpack(fixture, &["state/store.redb"]);
        let store = Arc::new(Embedded::open(&folder.path().join("state/store.redb")).unwrap());
        let (_, before) = store.read("").await.unwrap();
        let config =
            Config { server: "s1".parse().unwrap(), keys: SealKey::random().into(), events: folder.path().join("events") };
        let state = Cluster::open(config, store.clone(), &Scope::new()).await.unwrap().state();

        let (_, after) = store.read("").await.unwrap();
        let changed = before.iter().filter(|entry| !after.contains(entry)).map(|entry| entry.key.as_str());
        let changed = changed.filter(|key| format >= 3 || !key.starts_with("plan/"));
        // The manager appends the audit records that were pending.
        let changed = changed.filter(|key| !key.starts_with(store_key::AUDIT));
        assert_plans_are_migrated(&before, &after);
        let expected = match format {
            api::FORMAT_VERSION => vec![store_key::LEADER],
            1 => vec![store_key::FORMAT, store_key::LEADER],
            _ => vec![store_key::FORMAT, store_key::LAST_CHANGE, store_key::LEADER],
        };
        assert_eq!(changed.collect::<Vec<_>>(), expected, "{fixture}");

        let objects = before.iter().filter_map(|entry| ObjectRef::of_store_key(&entry.key));
        let objects = objects.chain([ObjectRef::new(ObjectKind::Site, "shop.example.org")]);
        let all: Vec<_> = objects.map(|object| state.find_metadata(&object).unwrap()).collect();
        assert_eq!(all.iter().map(|metadata| metadata.uid).collect::<BTreeSet<_>>().len(), all.len());
        let absent: Vec<_> = ObjectKind::all().filter(|kind| all.iter().all(|metadata| metadata.kind != *kind)).collect();
        // These kinds are newer than the fixture.
        let newer = [ObjectKind::Stack, ObjectKind::Project, ObjectKind::User, Kind::Autoscaler.into(), Kind::Channel.into()];
        let newer = newer.into_iter().chain([Kind::Fleet, Kind::Manifest, Kind::Policy, Kind::Vservice].map(ObjectKind::from));
        let newer = newer.filter(|kind| format < 4 || !matches!(kind, ObjectKind::Project | ObjectKind::User));
        let newer = newer.filter(|_| !SINCE_0_2.contains(&fixture));
        assert_eq!(absent, newer.chain((format == 1).then_some(ObjectKind::Operation)).collect::<Vec<_>>());
        let owner = state.find_metadata(&ObjectRef::new(ObjectKind::Container, "notes")).unwrap().owner.unwrap();
        assert_eq!(owner, state.find_metadata(&ObjectRef::new(ObjectKind::App, "notes")).unwrap().reference());
    }
}

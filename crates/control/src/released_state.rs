//! Opens the store and the assignment in `compat/format-1`, and checks that no stored field is lost when a record is read and written again.

use crate::{
    tokens::record::{BearerRecord, JoinRecord, RegistryToken},
    world::CachedState,
};
use api::{key, noun::Kind};
use serde::{Serialize, de::DeserializeOwned};
use serde_json::Value;
use std::{fs, path::Path, process::Command};
use store::{Store as _, embedded::Embedded};

/// Reads JSON as a record's type, and writes it again.
type RoundTrip = fn(&Value) -> serde_json::Result<Value>;

fn round_trip<T: Serialize + DeserializeOwned>(stored: &Value) -> serde_json::Result<Value> {
    serde_json::to_value(serde_json::from_slice::<T>(&serde_json::to_vec(stored)?)?)
}

/// Every kind of record of format 1, by the start of its key.
const RECORDS: &[(&str, RoundTrip)] = &[
    (key::CLUSTER, round_trip::<api::spec::ClusterSpec>),
    (key::FORMAT, round_trip::<u32>),
    (key::NEXT_INSTANCE, round_trip::<u64>),
    (key::NEXT_SERVER, round_trip::<u16>),
    (key::LEADER, round_trip::<crate::leader::Record>),
    (key::SERVERS, round_trip::<api::server::ServerSpec>),
    (key::JOBS, round_trip::<api::spec::JobSpec>),
    (key::CONTAINERS, round_trip::<api::spec::ContainerSpec>),
    (key::JOB_PLANS, round_trip::<api::plan::JobPlan>),
    (key::CONTAINER_PLANS, round_trip::<api::plan::ContainerPlan>),
    (key::IMAGES, round_trip::<api::image::ImageRecord>),
    (key::APPS, round_trip::<api::app::AppRecord>),
    (key::VOLUMES, round_trip::<api::volume::Volume>),
    (key::RENEWALS, round_trip::<api::Timestamp>),
    (key::SCHEDULES, round_trip::<api::volume::request::ContainerSchedule>),
    (key::TRANSFERS, round_trip::<api::transfer::Transfer>),
    (key::ENDED_TRANSFERS, round_trip::<api::transfer::TransferView>),
    (key::RESOURCES, round_trip::<api::noun::Record>),
    (key::ISSUED, round_trip::<api::noun::https::Issued>),
    (key::ACME_ACCOUNTS, round_trip::<String>),
    (key::WEBHOOKS, round_trip::<crate::webhooks::Cursor>),
    (key::KEYRING, round_trip::<api::keyring::Keyring>),
    (key::TOKENS, round_trip::<JoinRecord>),
    (key::API_TOKENS, round_trip::<BearerRecord>),
    (key::REGISTRY_MANIFESTS, round_trip::<api::registry::ManifestRecord>),
    (key::REGISTRY_TOKENS, round_trip::<RegistryToken>),
    (key::REGISTRY_SETTINGS, round_trip::<api::registry::RegistrySettings>),
    (key::DISCOVERY, round_trip::<::discovery::Change>),
    (api::backup::KEY_PREFIX, round_trip::<api::backup::Status>),
];

/// The kinds of named resources in format 1.
const RESOURCES: &str = "backup config db endpoint lb network pool rule secret share vip webhook webserver";

/// The paths of the stored values that are missing or different in `written`. Added fields are allowed.
fn lost_fields(stored: &Value, written: Option<&Value>, path: &str) -> Vec<String> {
    match (stored, written) {
        (Value::Object(fields), Some(Value::Object(kept))) => {
            fields.iter().flat_map(|(name, value)| lost_fields(value, kept.get(name), &format!("{path}.{name}"))).collect()
        }
        (Value::Array(items), Some(Value::Array(kept))) if items.len() == kept.len() => {
            items.iter().zip(kept).flat_map(|(item, kept)| lost_fields(item, Some(kept), &format!("{path}[]"))).collect()
        }
        _ if written == Some(stored) => Vec::new(),
        _ => vec![path.to_owned()],
    }
}

fn unpack_fixture() -> tempfile::TempDir {
    let archive = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../compat/format-1.tar.zst");
    let folder = tempfile::tempdir().unwrap();
    let members = ["state/store.redb", "state/agent/ledger/assignment.json"];
    assert!(Command::new("tar").arg("-xf").arg(archive).args(members).current_dir(&folder).status().unwrap().success());
    folder
}

#[tokio::test]
async fn every_record_of_format_1_is_read_whole() {
    let folder = unpack_fixture();
    let (_, entries) = Embedded::open(&folder.path().join("state/store.redb")).unwrap().read("").await.unwrap();
    let (mut cached, mut missing) = (CachedState::default(), Vec::new());
    for entry in &entries {
        cached.apply_change(&entry.key, Some((&entry.value, 1))).unwrap();
        let (_, round_trip) = RECORDS.iter().find(|(prefix, _)| entry.key.starts_with(prefix)).expect(&entry.key);
        let stored = serde_json::from_slice(&entry.value).unwrap();
        missing.extend(lost_fields(&stored, Some(&round_trip(&stored).expect(&entry.key)), &entry.key));
    }
    assert_eq!(missing, Vec::<String>::new(), "these stored fields are lost or changed");

    let resources = RESOURCES.split(' ').inspect(|word| assert!(Kind::ALL.iter().any(|kind| kind.as_str() == *word), "{word}"));
    let kinds =
        resources.map(|word| format!("{}{word}/", key::RESOURCES)).chain(RECORDS.iter().map(|(prefix, _)| (*prefix).into()));
    let absent: Vec<String> = kinds.filter(|prefix| !entries.iter().any(|entry| entry.key.starts_with(prefix))).collect();
    assert_eq!(absent, Vec::<String>::new(), "the fixture has no record of these kinds");
}

#[test]
fn the_assignment_of_format_1_is_read_whole() {
    let file = fs::read(unpack_fixture().path().join("state/agent/ledger/assignment.json")).unwrap();
    let stored = &serde_json::from_slice::<Value>(&file).unwrap()["content"];
    let written = round_trip::<api::assignment::Assignment>(stored).unwrap();
    assert_eq!(lost_fields(stored, Some(&written), "assignment"), Vec::<String>::new());
}

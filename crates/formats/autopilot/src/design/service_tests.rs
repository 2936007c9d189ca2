//! Tests of what an application gets beside itself: extensions, further databases and Valkey.

use super::{
    Design, design,
    tests::{container, exposing, facts_after, folder, plan, spec, with_procfile},
};
use api::{object::ObjectKind, resource::Kind};
use serde_json::{Value, json};

fn rerun(before: &Design, flags: &str) -> Design {
    design(&facts_after(&before.objects, exposing(&[]), flags)).unwrap()
}

fn refusal(flags: &str) -> String {
    plan(exposing(&[]), flags).err().unwrap().message
}

#[test]
fn extensions_need_postgresql_and_stay() {
    let first = plan(exposing(&[]), "--database postgresql --extension postgis").unwrap();
    let second = rerun(&first, "--extension pgvector");
    assert_eq!(spec(&second, Kind::Db, "shop-db")["extensions"], json!(["pgvector", "postgis"]));
    for flags in ["--extension postgis", "--extension postgis --database mysql"] {
        assert!(refusal(flags).starts_with("--extension needs"), "{flags}");
    }
}

#[test]
fn each_further_database_has_a_variable_and_outlasts_it() {
    let first = plan(exposing(&[]), "--database mysql --extra-database cache").unwrap();
    let second = rerun(&first, "--extra-database job_queue --extra-database cache");
    let (variables, all) = (&container(&second, "shop")["secret_env"], json!(["app", "cache", "job_queue"]));
    assert_eq!(variables["CACHE_DATABASE_URL"], "mysql://app:${shop-db-password}@shop-db:3306/cache");
    assert!(variables["JOB_QUEUE_DATABASE_URL"].is_string());
    let third = rerun(&second, "--extra-database none");
    let db = spec(&third, Kind::Db, "shop-db");
    assert_eq!((&db["databases"], &db["users"]["app"]["databases"]), (&all, &all));
    assert_eq!(container(&third, "shop")["secret_env"]["CACHE_DATABASE_URL"], Value::Null);
    assert!(refusal("--extra-database cache").starts_with("--extra-database needs"));
}

#[test]
fn every_process_reaches_valkey_whose_data_is_backed_up() {
    let first = plan(with_procfile("web: a\nworker: b"), "--valkey --database postgresql").unwrap();
    for job in ["shop", "shop-worker"] {
        let url = &container(&first, job)["secret_env"]["REDIS_URL"];
        assert_eq!(url, "redis://default:${shop-valkey-password}@shop-valkey:6379/0");
    }
    let own = container(&first, "shop-valkey");
    assert_eq!(own["secret_env"], json!({"REDISCLI_AUTH": "${shop-valkey-password}"}));
    assert_eq!(own["mounts"][0]["source"], "shop-valkey.data");
    assert!(own["image"]["name"].as_str().unwrap().starts_with("app/valkey:"));
    assert_eq!((first.new_backups.len(), spec(&first, Kind::Db, "shop-db")["clients"].as_array().unwrap().len()), (3, 2));
    assert!(spec(&first, Kind::Autoscaler, "shop").is_object(), "its volume does not limit the web process");
    assert!(spec(&rerun(&first, ""), ObjectKind::Job, "shop-valkey").is_object());
    assert!(spec(&rerun(&first, "--valkey=no"), ObjectKind::Job, "shop-valkey").is_null());
}

#[test]
fn valkey_is_suggested_and_replaces_nothing() {
    let suggested = plan(folder("requirements.txt", "redis\n"), "").unwrap();
    assert!(suggested.explanation.contains("none, although requirements.txt has redis; --valkey adds one"));
    assert!(plan(with_procfile("web: a\nvalkey: b"), "--valkey").err().unwrap().message.contains("both be the job"));
    let mut facts = facts_after(&[], exposing(&[]), "--valkey");
    facts.choices.variables.insert("REDIS_URL".to_owned(), "redis://elsewhere".to_owned());
    assert!(design(&facts).err().unwrap().message.contains("which is given too"));
}

//! Tests the decisions about a Compose project, without a cluster.

use super::{
    Members,
    down::{self, Decision, Inventory, Run},
    run::{self, Candidates},
    up::{self, Listed},
};
use api::{
    Kind, Name, Result, Timestamp,
    object::ObjectRef,
    spec::{ContainerTemplate, ImageRef, JobSpec, Mount, PodTemplate, SERVICE_LABEL},
    stack::{KeptServices, RunPlacementRequest, StackDownRequest, services::MEMBERS_LABEL},
    view::VolumeView,
};
use serde_json::{Value, json};

const ANONYMOUS: &str = "shop-gone.1.data.0123456789abcdef";
/// The objects of the stack `shop` other than its jobs.
const OTHERS: &str = "db/shop-sql secret/shop-key secret/shop-made site/shop.example volume/shop_both volume/shop_dir_up \
    volume/shop_old volume/shop_rows";

fn name(text: &str) -> Name {
    text.parse().unwrap()
}

fn objects(paths: &str) -> Vec<ObjectRef> {
    paths.split_whitespace().map(|path| ObjectRef::of_path(path).unwrap()).collect()
}

fn paths(objects: &[ObjectRef]) -> String {
    let mut all: Vec<String> = objects.iter().map(ObjectRef::path).collect();
    all.sort();
    all.join(" ")
}

fn job(service: &str, volumes: &[&str]) -> JobSpec {
    let mut main = ContainerTemplate::new(name("main"), ImageRef { name: "tiny".to_owned(), digest: None });
    main.mounts = volumes.iter().map(|volume| Mount { source: format!("shop_{volume}"), ..Mount::default() }).collect();
    let mut template = PodTemplate::new(main);
    template.labels.insert(SERVICE_LABEL.to_owned(), service.to_owned());
    JobSpec::new(name(&format!("shop-{service}")), template, Timestamp(0))
}

/// Returns the jobs of the stack. The service `agent` shares the pod of `web`.
fn jobs() -> Vec<JobSpec> {
    let mut web = job("web", &["both", "dir_up"]);
    std::sync::Arc::make_mut(&mut web.template).labels.insert(MEMBERS_LABEL.to_owned(), "agent".to_owned());
    vec![job("db", &["both", "rows"]), job("old", &["old"]), web]
}

fn members(jobs: &[JobSpec]) -> Members<'_> {
    Members { objects: objects(&format!("job/shop-db job/shop-old job/shop-web {OTHERS}")), jobs: jobs.iter().collect() }
}

/// Returns files that lack the service `old`.
fn files() -> Value {
    let enabled = json!({
        "db": {"job": "shop-db", "volumes": ["shop_both", "shop_rows", "shop_left"]},
        "web": {"job": "shop-web", "volumes": ["shop_both"]},
        "agent": {"job": "shop-web"},
    });
    json!({"enabled": enabled, "objects": objects("db/shop-sql secret/shop-key"), "directories": ["shop_dir_up"]})
}

fn decide(mut request: Value) -> Result<Decision> {
    request["compose_project"] = json!("shop");
    let request: StackDownRequest = api::json::from_value(request).unwrap();
    let (stack, jobs) = (name("shop"), jobs());
    let volume = |volume: &str| {
        let users = jobs.iter().filter(|job| job.template.volumes().any(|own| own == volume));
        let used_by = users.map(|job| job.name.clone()).collect();
        VolumeView { name: volume.to_owned(), server: None, used_by, record: None, metadata: None }
    };
    let volumes = ["other", ANONYMOUS, "shop_both", "shop_dir_up", "shop_left", "shop_old", "shop_rows"].map(volume).to_vec();
    let keys = [("job/shop-gone".to_owned(), "gone".to_owned())].into();
    let inventory = Inventory {
        stack: &stack,
        members: members(&jobs),
        generated: objects("secret/shop-made"),
        keys,
        volumes,
        runs: Vec::new(),
    };
    down::decide(&request, &inventory)
}

fn unowned(decision: &Decision) -> Vec<&str> {
    decision.volumes.iter().map(|volume| volume.name.as_str()).collect()
}

#[test]
fn down_leaves_an_orphan_with_its_stack_and_the_databases() {
    let decision = decide(json!({"files": files(), "remove_volumes": true})).unwrap();
    assert_eq!((decision.deletes_stack, unowned(&decision)), (false, vec!["shop_left"]));
    assert_eq!(
        paths(&decision.keep),
        "db/shop-sql job/shop-old secret/shop-key secret/shop-made site/shop.example volume/shop_dir_up volume/shop_old"
    );
    assert_eq!(decision.kept_services, ["the service old stays, because the files do not have it; see --remove-orphans"]);
}

#[test]
fn a_deleted_stack_leaves_directories_external_volumes_and_the_data_of_orphans() {
    let request = json!({"files": files(), "remove_volumes": true, "remove_orphans": true, "external_volumes": ["shop_rows"]});
    let decision = decide(request).unwrap();
    assert!(decision.deletes_stack);
    assert_eq!(paths(&decision.orphans), "job/shop-old");
    assert_eq!(paths(&decision.keep), "secret/shop-made volume/shop_dir_up volume/shop_old volume/shop_rows");
}

#[test]
fn without_files_down_covers_the_volumes_of_earlier_services_but_no_directory() {
    let decision = decide(json!({"remove_volumes": true})).unwrap();
    assert_eq!((decision.deletes_stack, unowned(&decision)), (true, vec![ANONYMOUS]));
    assert_eq!(paths(&decision.keep), "secret/shop-made volume/shop_dir_up");
    assert!(decide(json!({})).unwrap().volumes.is_empty());
}

#[test]
fn a_named_service_leaves_a_volume_that_another_uses() {
    let decision = decide(json!({"files": files(), "services": ["db"], "remove_volumes": true})).unwrap();
    assert_eq!(decision.jobs, [name("shop-db")]);
    assert_eq!(decision.kept_volumes, ["volume shop_both stays, because shop-web uses it"]);
    assert!(!decision.deletes_stack && decision.kept_services.is_empty() && !paths(&decision.keep).contains("shop_rows"));
}

#[test]
fn an_unknown_service_and_a_part_of_a_pod_are_refused() {
    let refusal = |service: &str| decide(json!({"files": files(), "services": [service]})).unwrap_err().kind;
    assert_eq!([refusal("wbe"), refusal("agent")], [Kind::NotFound, Kind::Conflict]);
}

/// Decides about a project without a stack. The run `live` mounts `shop_rows`, and it and the run `ended` have an anonymous volume.
fn decide_runs(mut request: Value) -> Decision {
    request["compose_project"] = json!("shop");
    request["files"] = files();
    let (request, stack): (StackDownRequest, Name) = (api::json::from_value(request).unwrap(), name("shop"));
    let mounts = [
        ("shop.run.000000000000000a", Some("live")),
        ("shop.run.000000000000000b", Some("ended")),
        ("shop.run.000000000000000c", None),
        ("shop.run.mine", None),
        ("blog.run.000000000000000d", None),
        ("shop_rows", Some("live")),
    ];
    let volumes = mounts.map(|(volume, user)| {
        let used_by = Vec::from_iter(user.map(name));
        VolumeView { name: volume.to_owned(), server: None, used_by, record: None, metadata: None }
    });
    let inventory = Inventory {
        stack: &stack,
        members: Members { objects: Vec::new(), jobs: Vec::new() },
        generated: Vec::new(),
        keys: Default::default(),
        volumes: volumes.to_vec(),
        runs: vec![Run { name: name("ended"), has_ended: true }, Run { name: name("live"), has_ended: false }],
    };
    down::decide(&request, &inventory).unwrap()
}

/// Returns the last character of each anonymous volume of a run that is deleted.
fn run_volumes(decision: &Decision) -> String {
    decision.run_volumes.iter().filter_map(|volume| volume.name.chars().next_back()).collect()
}

#[test]
fn runs_stay_with_their_volumes_unless_orphans_are_removed() {
    let kept = decide_runs(json!({"remove_volumes": true}));
    assert!(kept.runs.is_empty() && kept.volumes.is_empty());
    assert_eq!(run_volumes(&kept), "c");
    assert_eq!(kept.kept_volumes, ["volume shop_rows stays, because live uses it"]);
    assert!(kept.kept_services[0].starts_with("these containers of runs stay, with what they use: ended, live;"));

    let removed = decide_runs(json!({"remove_volumes": true, "remove_orphans": true}));
    assert_eq!(removed.runs, ["ended", "live"].map(name));
    assert_eq!((run_volumes(&removed).as_str(), unowned(&removed)), ("abc", vec!["shop_rows"]));
    assert!(removed.kept_services.is_empty() && removed.kept_volumes.is_empty());
}

#[test]
fn a_request_that_names_services_removes_only_the_runs_that_have_ended() {
    let decision = decide_runs(json!({"services": ["db"], "remove_volumes": true, "remove_orphans": true}));
    assert_eq!(decision.runs, [name("ended")]);
    assert_eq!((run_volumes(&decision).as_str(), unowned(&decision).len()), ("bc", 0));
}

/// Returns what stays when the job of `web` is applied with these services, and the number of warnings.
fn kept(services: &[&str], remove_orphans: bool, partial: bool) -> (String, usize) {
    let (jobs, applied) = (jobs(), objects("job/shop-web volume/shop_both"));
    let rules = KeptServices { declared: ["db", "web", "agent"].map(str::to_owned).to_vec(), remove_orphans, partial };
    let listed = Listed { objects: applied.iter().collect(), services: services.iter().copied().collect() };
    let (staying, warnings) = up::kept(&rules, &members(&jobs), &listed);
    (paths(&staying), warnings.len())
}

#[test]
fn up_keeps_the_other_services_with_what_they_use() {
    assert_eq!(kept(&["web"], false, false), ("job/shop-db job/shop-old volume/shop_old volume/shop_rows".to_owned(), 1));
    assert_eq!(kept(&["web"], true, true), ("job/shop-db site/shop.example volume/shop_rows".to_owned(), 0));
}

#[test]
fn a_service_that_joins_another_pod_loses_its_job() {
    assert_eq!(kept(&["web", "db"], true, false), (String::new(), 0));
}

#[test]
fn only_a_running_dependant_that_is_not_replaced_itself_is_restarted() {
    let rules = json!({"proxy": ["cache", "app"], "worker": ["app"], "stopped": ["app"], "other": ["cache"]});
    let rules: up::RestartRules = api::json::from_value(rules).unwrap();
    let due = up::due(&rules, |job| matches!(job.as_str(), "app" | "worker"), |job| job.as_str() != "stopped");
    assert_eq!(due, [name("proxy")]);
}

/// Places a run of `db` from the server `s1`. The stack's volume is on `s3`.
fn place(mut request: Value, with_paths: &[&str]) -> Result<Option<Name>> {
    request["service"] = json!("db");
    request["job"] = json!("shop-db");
    let request: RunPlacementRequest = api::json::from_value(request).unwrap();
    let rows =
        VolumeView { name: "shop_rows".to_owned(), server: Some(name("s3")), used_by: Vec::new(), record: None, metadata: None };
    let candidates = Candidates {
        allowed: ["s2", "s1", "s3"].map(name).to_vec(),
        here: Some(name("s1")),
        with_paths: with_paths.iter().copied().map(name).collect(),
        volumes: vec![rows],
        members: objects("volume/shop_rows"),
    };
    run::choose(&request, &candidates)
}

#[test]
fn a_run_goes_to_the_data_of_its_service_and_else_to_the_caller() {
    assert_eq!(place(json!({"volumes": ["shop_rows"]}), &[]).unwrap(), None);
    assert_eq!(place(json!({"volumes": ["shop_new"]}), &[]).unwrap(), Some(name("s3")));
    assert_eq!(place(json!({"volumes": ["shop_rows"], "publishes": true}), &[]).unwrap(), Some(name("s3")));
    assert_eq!(place(json!({"mounts_paths": true}), &["s2"]).unwrap(), Some(name("s2")));
    assert_eq!(place(json!({"mounts_paths": true}), &[]).unwrap(), Some(name("s1")));
}

#[test]
fn a_run_cannot_have_both_a_path_of_the_caller_and_a_volume_elsewhere() {
    let request = json!({"volumes": ["shop_rows"], "mounts_paths": true, "direct_mounts": ["./backup:/backup"]});
    assert_eq!(
        place(request, &[]).unwrap_err().message,
        "--volume ./backup:/backup names a path of this machine, but db runs on s3"
    );
}

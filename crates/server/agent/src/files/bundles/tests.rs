//! Tests variables, bundle mounts and instance names through the engine.

use crate::testing::{
    self,
    test_bed::{Agent, POD_ID, TestBed},
};
use model::{
    assignment::{ProjectedContent, ProjectedText},
    primitives::bundle::{self, Entries},
    report::Phase,
};
use serde_json::{Value, json};
use std::{fs, os::unix::fs::PermissionsExt as _, sync::Arc, time::Duration};
use wire::encryption::{Keys, SealKey};

/// An agent with the instance `db/3`, whose container may read the secret `app`.
struct Setup {
    bed: TestBed,
    agent: Agent,
    key: SealKey,
    template: Value,
}

impl Setup {
    async fn new(mut container: Value) -> Self {
        let (bed, key) = (TestBed::new(), SealKey::random());
        crate::files::keyring::load(bed.directory.path()).add(&Keys::from(key.clone()).export(&[key.id()])).unwrap();
        container["name"] = json!("main");
        container["image"] = json!(testing::container("main").image);
        let name = json!({"prefix": "pg", "suffix": "ordinal", "subdomain": "all"});
        Self { agent: bed.agent().await, bed, key, template: json!({"containers": [container], "instance_name": name}) }
    }

    /// Assigns the pod, with a secret of these `KEY=VALUE` words or with none, and lets the agent settle.
    async fn assign(&self, version: u64, words: Option<&str>) {
        let content = words.map(|words| {
            let pairs = words.split(' ').filter_map(|word| word.split_once('='));
            let entries: Entries = pairs.map(|(key, value)| (key.to_owned(), value.as_bytes().to_vec())).collect();
            let text = ProjectedText::Sealed(self.key.seal(bundle::encode_secret(&entries).as_bytes()).into());
            ("secret/app".to_owned(), ProjectedContent { version, text })
        });
        let assigned = self.agent.assign(version, |assignment| {
            assignment.pods.insert(POD_ID, testing::pod("db/3", 5));
            assignment.templates.insert("t1".to_owned(), Arc::new(model::json::from_value(self.template.clone()).unwrap()));
            assignment.given.extend(content);
        });
        assigned.await;
        tokio::time::sleep(Duration::from_secs(10)).await;
    }

    fn message(&self) -> String {
        self.agent.instance(POD_ID).unwrap().message.unwrap_or_default()
    }
}

#[tokio::test(start_paused = true)]
async fn a_pod_waits_for_its_bundle_and_then_gets_its_variables() {
    let variables = json!([
        {"bundle": {"bundle": {"config": "absent"}, "optional": true}},
        {"bundle": {"bundle": {"secret": "app"}, "prefix": "P_"}},
        {"key": {"name": "B", "bundle": {"secret": "app"}, "key": "b"}},
        {"text": {"name": "T", "value": "$(P_a)$(B)$(N)"}},
        {"fact": {"name": "N", "fact": "name"}},
    ]);
    let setup = Setup::new(json!({"variables": variables, "command": ["serve", "$(N)"], "expand_command": true})).await;
    setup.assign(1, None).await;
    assert_eq!(setup.message(), "waits for a bundle: secret app does not exist");
    setup.assign(2, Some("a=1")).await;
    assert_eq!(setup.message(), "waits for a bundle: secret app has no key b");
    setup.assign(3, Some("a=1 b=2")).await;
    assert_eq!(setup.agent.wait_for_phase(POD_ID, Phase::Running).await.restarts, 0);
    let (run, _) = setup.bed.runtime.pods().remove(&POD_ID).unwrap();
    assert_eq!((run.hostname.as_str(), run.hosts[0].0.as_str()), ("pg-2", "pg-2.all.internal"));
    assert_eq!(run.containers[0].argv, ["serve", "pg-2"]);
    assert!(run.containers[0].env.iter().any(|entry| entry == "T=12$(N)"));
}

#[tokio::test(start_paused = true)]
async fn a_secret_cannot_name_the_program() {
    let variables = json!([{"bundle": {"bundle": {"secret": "app"}}}, {"text": {"name": "T", "value": "/$(a)"}}]);
    let setup = Setup::new(json!({"variables": variables, "entrypoint": ["$(T)"], "expand_command": true})).await;
    setup.assign(1, Some("a=hunter2")).await;
    assert!(setup.message().contains("contains a secret") && !setup.message().contains("hunter2"));
}

#[tokio::test(start_paused = true)]
async fn a_directory_follows_its_bundle_and_outlasts_it() {
    let keys = json!({"keys": {"bundle": {"secret": "app"}}});
    let all = json!({"target": "/app", "sources": [keys, {"fact": {"path": "pod/index", "fact": "ordinal", "mode": 0o400}}]});
    let setup = Setup::new(json!({"bundle_mounts": [all, {"target": "/app/one", "sources": [keys], "subpath": "a"}]})).await;
    setup.assign(1, Some("a=1 b=2")).await;
    let (run, _) = setup.bed.runtime.pods().remove(&POD_ID).unwrap();
    let [directory, single] = [0, 1].map(|index| run.containers[0].mounts[index].source.clone());
    let read = || ["a", "b", "c", "pod/index"].map(|name| fs::read_to_string(directory.join(name)).unwrap_or_default()).join(",");
    assert_eq!(read(), "1,2,,2");
    assert_eq!(fs::metadata(directory.join("pod/index")).unwrap().permissions().mode() & 0o777, 0o400);
    for (version, words) in [(2, Some("a=3 c=4")), (3, None)] {
        setup.assign(version, words).await;
        assert_eq!([read(), fs::read_to_string(&single).unwrap(), setup.message()], ["3,,4,2", "1", ""]);
        assert!(directory.join("one").is_file());
        assert_eq!(fs::read_dir(&directory).unwrap().count(), 6, "a, c, pod, one, ..data and one version");
    }
}

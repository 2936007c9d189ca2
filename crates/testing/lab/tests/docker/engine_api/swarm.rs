//! Stacks, services, nodes, secrets and configs.

use super::{fails, ok, shell};
use lab::{Lab, eventually};
use std::time::Duration;

const TIMEOUT: Duration = Duration::from_secs(30);
const DEPLOY: &str = "docker stack deploy --resolve-image never -c stack.yaml shop";
const STACK: &str = r#"
services:
  web:
    image: tiny
    command: [sh, -c, "echo started $$LEVEL; exec httpd -f -h /run/secrets"]
    stop_grace_period: 0s
    environment: {LEVEL: one, OTHER: two}
    secrets: [first_key, second_key]
    configs: [page]
    ports: ["80"]
    deploy: {replicas: 2, labels: {rule: "a, b"}, update_config: {monitor: 200ms, parallelism: 0, order: stop-first}}
secrets: {first_key: {file: key}, second_key: {file: key}}
configs: {page: {file: key}}
"#;

#[test]
fn a_stack_is_deployed_twice_updated_rolled_back_and_removed() {
    let lab = Lab::with_tiny(2);
    ok(&lab, &format!("echo hunter2 >key && echo '{STACK}' >stack.yaml && {DEPLOY}"));
    eventually(TIMEOUT, "both tasks run", || ok(&lab, "docker service ls --format '{{.Name}} {{.Replicas}}'") == "shop_web 2/2");
    let tasks = ok(&lab, "docker stack ps -q shop");
    ok(&lab, DEPLOY);
    for host in ["web", "shop_web", "tasks.web"] {
        let fetch = format!("docker exec $(docker ps -qf name=shop_web.1) wget -qO- http://{host}/first_key");
        eventually(TIMEOUT, host, || shell(&lab, &fetch).run().stdout.trim() == "hunter2");
    }
    assert_eq!(ok(&lab, "docker stack ps -q shop"), tasks);
    assert_eq!(ok(&lab, "docker service inspect -f '{{.Spec.Labels.rule}} {{.UpdateStatus}}' shop_web"), "a, b <nil>");

    ok(&lab, "docker service update -q --env-add LEVEL=new shop_web && docker service rollback -q shop_web");
    let log = ok(&lab, "docker service logs shop_web");
    assert_eq!((log.matches("started one").count(), log.matches("started new").count()), (4, 2), "{log}");

    assert!(fails(&lab, &format!("echo other >key && {DEPLOY}"), 1).contains("only updates to Labels"));
    fails(&lab, "docker secret rm shop_first_key", 1);
    ok(&lab, "docker stack rm shop");
    assert_eq!(ok(&lab, "docker ps -aq; docker secret ls -q; docker config ls -q; docker network ls -qf name=shop"), "");
}

#[test]
#[ignore = "long: waits for the client's convergence several times"]
fn modes_follow_constraints_and_a_failed_update_fails_the_client() {
    let lab = Lab::with_tiny(2);
    let create = "docker service create -q --no-resolve-image --stop-grace-period 0s";
    ok(&lab, "docker node update --label-add disk=ssd s2");
    ok(&lab, &format!("{create} --name each --mode global --constraint node.labels.disk!=ssd tiny sleep 600"));
    assert_eq!(ok(&lab, "docker service ps --format '{{.Node}}' each"), "s1");
    ok(&lab, &format!("{create} --name work --mode replicated-job --replicas 3 tiny echo done"));
    assert_eq!(ok(&lab, "docker service logs --raw work"), "done\ndone\ndone");

    ok(&lab, &format!("{create} --name web tiny sleep 600"));
    assert!(fails(&lab, "docker service update -q --args 'sh -c false' web", 1).contains("rolled back"));
    ok(&lab, "docker service scale web=2");
    assert_eq!(ok(&lab, "docker service inspect -f '{{.Spec.TaskTemplate.ContainerSpec.Args}}' web"), "[sleep 600]");
    assert!(fails(&lab, "docker swarm leave --force", 1).contains("roost swarm leave"));
}

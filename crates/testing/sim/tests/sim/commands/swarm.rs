//! Tests Docker Swarm's command lines.

use super::harness::{fails, ok, up, with_tiny, words};
use wire::join_token::JoinToken;

#[test]
fn a_service_is_a_job() {
    with_tiny(2, |lab| {
        ok(lab, "service create -q --name web --replicas 2 -p published=8080,target=80 -e A=1 tiny /bin/httpd -f -p 80");
        ok(lab, "service scale web=3");
        assert_eq!(ok(lab, "service ps -q -f desired-state=running web").stdout, "web/1\nweb/2\nweb/3\n");
        lab.print("web/1", "served");
        assert!(ok(lab, "service logs --tail 5 web").stdout.contains("served"));
        let (before, update) = (lab.job("web").spec, "service update --env-rm A --publish-rm 80 --replicas 2 web");
        lab.roost(&words(&format!("{update} --dry-run"))).assert_code(2);
        fails(lab, &format!("{update} --update-order stop-first"), 2, "start-first");
        assert_eq!(lab.job("web").spec, before);
        ok(lab, update);
        let after = lab.job("web").spec;
        assert!(after.count == 2 && after.template.publish.is_empty() && after.template.containers[0].env.is_empty());
        ok(lab, "service rollback web");
        assert_eq!(lab.job("web").spec.template.containers[0].env["A"], "1");
        fails(lab, "service scale absent=1 web=1", 3, "absent");
        assert_eq!(lab.job("web").spec.count, 1);
        assert!(ok(lab, "service ls").stderr.contains("roost job list"));
        fails(lab, "service inspect web", 2, "roost job show");
    });
}

#[test]
fn labels_constraints_and_availability_place_instances() {
    with_tiny(2, |lab| {
        ok(lab, "node update --label-add zone=b s2");
        assert_eq!(ok(lab, "node ls -q -f role=worker -f node.label=zone=b").text(), "s2");
        ok(lab, "service create --name web --replicas 2 --constraint node.labels.zone==b tiny /bin/sleep 600");
        assert_eq!(ok(lab, "service ps -q -f node=s2 web").stdout, "web/1\nweb/2\n");
        ok(lab, "service update --constraint-rm node.labels.zone==b web");
        ok(lab, "node update --availability drain --label-rm zone s2");
        assert!(lab.instances_on("web", "s2").is_empty());
        ok(lab, "node update --availability active s2");
        assert!(lab.server_views().iter().all(|server| !server.spec.draining && !server.spec.labels.contains_key("zone")));
    });
}

#[test]
fn a_join_token_has_its_role() {
    up(1, |lab| {
        lab.roost(&words("swarm join-token worker --dry-run")).assert_code(2);
        assert_eq!(ok(lab, "token list -q").text(), "");
        for role in ["worker", "manager"] {
            let token: JoinToken = ok(lab, &format!("swarm join-token -q {role}")).text().parse().unwrap();
            assert_eq!(token.manager, role == "manager");
        }
        assert!(ok(lab, "swarm join-token worker").stdout.starts_with("roost swarm join --token roost-"));
    });
}

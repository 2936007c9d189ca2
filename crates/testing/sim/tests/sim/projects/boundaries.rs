//! Tests that copies, references, deletions and forwarded requests stay within a project.

use super::situations::{add_backup, alice, assert_refused, pull, put, root, with_shop};
use crate::{
    commands::harness::{Lab, TIMEOUT, advance, block_on, ok, run_with_stdin, words},
    managers::fixtures::{SECOND, roles, wait_for_takeover, wait_for_write, write},
};
use api::{
    Kind,
    cluster::{
        access::Link,
        audit::{self, AuditEntry},
        store_key,
    },
    path,
    project::ProjectView,
    view::{ContainerView, Token},
};
use driver::Images as _;
use serde_json::{Value, json};
use wire::client::Client;

fn prefix(lab: &Lab, project: &str) -> String {
    lab.get::<ProjectView>(&["project", "show", project]).id.prefix()
}

#[test]
fn a_follower_passes_on_the_user_and_the_project() {
    sim::test_with_managers(3, 3, async |cluster| {
        let [leader, follower, _] = roles(cluster);
        let (shop, admin) = ("shop".parse().unwrap(), cluster.client(follower));
        admin.put::<_, Value>("/v1/projects/shop", &json!({})).await.unwrap();
        for route in ["/v1/users/alice", "/v1/users/alice/roles/deployer"] {
            admin.in_project(Some(&shop)).put::<_, Value>(route, &()).await.unwrap();
        }
        write(cluster, follower, "motd", "of default").await.unwrap();
        let token: Token = admin.post(path::TOKENS, &json!({"api": {"role": "user", "user": "alice"}})).await.unwrap();
        let link: Link = token.api.unwrap().link.unwrap().parse().unwrap();
        let address = cluster.server(follower).machine.address.to_string();
        let addresses = vec![format!("{address}:{}", path::MANAGER_PORT).parse().unwrap()];
        let outside = Client::from_link(Link { addresses, ..link }).unwrap().in_project(Some(&"default".parse().unwrap()));
        let inside = outside.in_project(Some(&shop));
        inside.put::<_, Value>("/v1/configs/motd", &json!({"text": "of shop"})).await.unwrap();
        let check = async || {
            let config: Value = inside.get("/v1/configs/motd").await.unwrap();
            assert_eq!((&config["name"], &config["spec"]["text"]), (&json!("motd"), &json!("of shop")));
            assert_eq!(outside.get::<Value>("/v1/configs/motd").await.unwrap_err().kind, Kind::NotFound);
            assert_eq!(inside.in_all_projects().get::<Value>(path::JOBS).await.unwrap_err().kind, Kind::NotAllowed);
        };
        check().await;

        cluster.server(leader).power_off();
        wait_for_takeover(cluster, leader).await;
        wait_for_write(cluster, follower).await;
        check().await;
        let entries: Vec<AuditEntry> = admin.get(&format!("{}?user=alice&project=shop", audit::PATH)).await.unwrap();
        let change = &entries.iter().find(|entry| entry.record.method == "PUT").unwrap().record;
        assert!(change.address.as_ref().is_some_and(|caller| *caller != address), "{change:?}");

        // Without a quorum, the follower answers from its own copy of the state.
        cluster.advance(2 * SECOND).await;
        (1..=3).filter(|number| ![leader, follower].contains(number)).for_each(|number| cluster.server(number).power_off());
        cluster.advance(15 * SECOND).await;
        check().await;
    });
}

#[test]
fn nothing_is_copied_or_referenced_across_projects() {
    with_shop("", |lab| {
        ok(lab, "project add blog");
        run_with_stdin(lab, "--project blog secret add theirs", "text").assert_code(0);
        for line in ["volume add theirs --server s1", "network add theirs", "run -d --name theirs tiny /bin/sleep 600"] {
            ok(lab, &format!("--project blog {line}"));
        }
        put(lab, "shop", "/v1/webservers/front", &json!({"server": "s1", "image": {"name": "tiny"}}));
        alice(lab, "create own tiny").assert_code(0);
        let (digest, stored) = (pull(lab, "blog", "theirs"), prefix(lab, "blog") + "theirs");
        for (line, missing) in [
            ("clone % x", "no container"),
            ("commit % x", "no container"),
            ("push % s2", "no container"),
            ("volume clone % x", "no volume"),
            ("image tag % x", "no image"),
            ("create x tiny --secret %", "no secret"),
            ("create x tiny --network %", "no network"),
        ] {
            assert_refused(&alice(lab, &line.replace('%', "theirs")), missing);
            let out = alice(lab, &line.replace('%', &stored));
            assert_refused(&out, if out.code == 3 { missing } else { "reserved for projects" });
        }
        for line in ["clone own %-x", "image tag tiny %-x", "create x tiny -v %:/data", "site add front a.example job:%:80"] {
            assert_refused(&alice(lab, &line.replace('%', &stored)), "reserved for projects");
        }
        for image in [format!("x@{digest}"), digest] {
            assert_refused(&alice(lab, &format!("image tag {image} x")), "no image");
            ok(lab, &format!("--project blog image show {image}"));
        }
        let address = lab.get::<Vec<ContainerView>>(&words("--project blog ls"))[0].address.unwrap();
        alice(lab, &format!("site add front a.example {address}:80")).assert_code(5);
    });
}

#[test]
fn a_shared_repository_restores_only_the_projects_own_points() {
    with_shop("", |lab| {
        ok(lab, "project add blog");
        for project in ["shop", "blog"] {
            ok(lab, &format!("--project {project} volume add data --server s1"));
            add_backup(lab, project, "volume", "data");
        }
        root(lab, "--project blog backup run daily").assert_code(0);
        let point = lab.json(&words("--project blog backup points daily"))[0]["id"].as_str().unwrap().to_owned();
        assert_eq!(lab.json(&words("--project shop backup points daily")), json!([]));
        let restore = |project: &str, name: &str| {
            root(lab, &format!("--project {project} backup restore daily --point {point} --as {name}"))
        };
        restore("shop", "copy").assert_code(3);
        assert_refused(&restore("blog", &(prefix(lab, "shop") + "copy")), "reserved for projects");
        restore("blog", "copy").assert_code(0);
        for line in ["backup run daily", "backup release daily", "backup restore daily --as copy"] {
            alice(lab, line).assert_code(5);
        }
        root(lab, &format!("--project shop backup forget daily {point} --force")).assert_code(3);
        for line in ["backup prune daily", "backup repair daily", &format!("backup forget daily {point}")] {
            alice(lab, line).assert_code(5);
        }
        assert_eq!(alice(lab, "volume list -q").text(), "data");
    });
}

#[test]
fn a_deletion_removes_images_sites_and_services() {
    with_shop("", |lab| {
        put(lab, "default", "/v1/webservers/edge", &json!({"server": "s1", "image": {"name": "tiny"}}));
        ok(lab, "project set shop --host edge=shop.example");
        let (private, prefix) = (pull(lab, "shop", "private:1"), prefix(lab, "shop"));
        for line in ["image tag tiny own", "job add own 1 --name web -- /bin/sleep 600", "site add shop.example job:web:80"] {
            alice(lab, line).assert_code(0);
        }
        let address = lab.get::<Vec<ContainerView>>(&words("--project shop ls"))[0].address.unwrap();
        alice(lab, &format!("service publish db {address}:80")).assert_code(0);
        let has_content =
            |digest: &str| lab.cluster.servers.iter().any(|server| server.fakes.images.find(digest).unwrap().is_some());
        let left = || {
            let [images, services] = [store_key::IMAGES, store_key::PROJECT_DISCOVERY]
                .map(|kind| !lab.cluster.store.keys(&format!("{kind}{prefix}")).is_empty());
            [images, has_content(&private), services, ok(lab, "--all-projects site list").stdout.contains("shop.example")]
        };
        advance(TIMEOUT);
        assert_eq!(left(), [true; 4]);
        root(lab, "project delete shop --force").assert_code(0);
        advance(TIMEOUT);
        assert_eq!(left(), [false; 4]);
        assert!(block_on(lab.cluster.store.dump()).unwrap().iter().all(|entry| !entry.key.contains(&prefix)));
        assert!(has_content(lab.json(&words("image show tiny"))["digest"].as_str().unwrap()), "default uses this content too");
    });
}

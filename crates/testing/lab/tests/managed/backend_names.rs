//! Tests that managed services reject references to backends and other names that do not exist.

use crate::{assert_rejected, cluster, curl, ok, start_backend};
use lab::Lab;

/// Checks that unknown backend names are rejected. Requires the web server `ws` with the site `other.example`, the load balancers
/// `nginx` and `haproxy`, and their backend `a`.
pub fn check_validation(lab: &Lab) {
    ok(lab, "create --name shop --network-alias store tiny /bin/true");
    ok(lab, "service add shop orders 80");
    ok(lab, &format!("service publish legacy {}:9000", lab.container("a").address.unwrap()));
    assert_rejected(
        lab,
        &[
            ("site add ws other.example shpo.app:80 --replace", 3, "did you mean shop?"),
            ("site add ws other.example/api job:shpo", 3, "there is no job or container shpo"),
            ("site add ws new.example ordres.consul:80", 3, "did you mean orders?"),
            ("site add ws new.example shpo:80 --dry-run", 3, "--allow-missing"),
            ("lb backends add haproxy a.app:9000 service:shop", 3, "write job:shop"),
            ("lb backends add nginx orders.internal:80", 3, "write service:orders"),
            ("lb backends add nginx job:store", 3, "no job or container store"),
            ("lb add haproxy s1 -n new -b service:legacyy", 3, "did you mean legacy?"),
            ("lb add l4 s1 --port 8000 -b job:nope", 3, "no job or container nope"),
            ("lb backends delete haproxy nope", 3, "has no backend"),
            ("site delete ws other.example/nope", 3, "has no site"),
            ("unpublish haproxy 81", 3, "81"),
        ],
    );
    assert_eq!(curl(lab, "--connect-to ::10.200.0.1: http://other.example"), "a");
    ok(lab, "lb backends add haproxy job:shop store:80 service:orders legacy.consul:9000");
    ok(lab, "rm shop");
    ok(lab, "lb backends add haproxy job:shop=2");
    ok(lab, "site add ws later.example job:later --allow-missing");
    ok(lab, "site add ws later.example --rate 100");
    start_backend(lab, "run -d --name later tiny");
    assert_eq!(curl(lab, "--connect-to ::10.200.0.1: http://later.example"), "later");
}

#[test]
#[ignore = "long: starts a database"]
fn a_user_or_database_that_does_not_exist_is_refused() {
    let lab = &cluster(1, &["mariadb"]);
    ok(lab, "db add mysql s1 shop orders -n db");
    let lines = [
        "db show db --user nope --password",
        "db revoke db nope",
        "db revoke db shop nope",
        "db password db nope",
        "db backup db nope",
        "db drop db nope",
        "db replica db nope",
    ];
    assert_rejected(lab, &lines.map(|line| (line, 3, "nope")));
}

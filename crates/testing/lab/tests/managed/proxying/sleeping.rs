//! Tests HTTPS and gRPC backends that sleep, whose handshake has to wait for an instance.

use super::{Frontend, Setup};
use crate::{TIMEOUT, ok, words};
use lab::eventually;

/// Puts a sleeping job behind the frontend, and wakes it once with each protocol.
fn check_waking(front: &Frontend<'_>) {
    let (lab, job) = (&front.setup.lab, format!("behind-{}", front.name));
    // An instance forwards to the real backends. Its start takes longer than the default connect timeout.
    let forward = format!("sleep 3; for p in 8001 8002 8003; do nc -ll -p $p -e nc {} $p & done; wait", front.setup.outside);
    let add = format!("job add tiny 1 --name {job} --stop-timeout 0 --health-tcp 8003 -- /bin/sh -c");
    lab.ok(&[&words(&add)[..], &[&forward]].concat());
    front.set("--connect-timeout 60s");
    for (scheme, port) in [("https", 8001), ("grpc", 8002), ("grpcs", 8003)] {
        front.set_backend(&format!("{scheme}://job:{job}:{port}"));
        if scheme == "https" {
            ok(lab, &format!("autoscale add {job} --max 1 --zero-after 3s"));
        }
        eventually(TIMEOUT, &format!("{job} sleeps before {scheme}"), || lab.job(&job).instances.is_empty());
        if scheme == "https" {
            assert_eq!(front.setup.echo(&["-d", "first", &front.url("/")])["body"], "first");
        } else {
            // The stream pauses for longer than the job may be idle.
            front.client("grpc", 6).run().assert_code(0);
        }
    }
    eventually(TIMEOUT, &format!("{job} sleeps again"), || lab.job(&job).instances.is_empty());
}

#[test]
#[ignore = "long: lets three jobs go to sleep four times"]
fn https_and_grpc_requests_wake_a_job() {
    let setup = Setup::new();
    std::thread::scope(|scope| {
        for front in setup.start_frontends() {
            let thread = std::thread::Builder::new().name(front.name.to_owned());
            thread.spawn_scoped(scope, move || check_waking(&front)).unwrap();
        }
    });
}

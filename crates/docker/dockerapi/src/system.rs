//! The routes that describe the engine.

use crate::{
    call::{Call, NEWEST_VERSION, OLDEST_VERSION, now},
    containers, events, images,
    reply::{self, Reply},
    route::{Route, route},
    swarm, volumes,
};
use api::{
    Result,
    cluster::server::ServerFacts,
    path,
    view::{ContainerView, ServerView},
};
use axum::response::IntoResponse as _;
use dockermap::{container::state::state, identifier};
use serde_json::{Value, json};

/// The release of Docker that clients see. They compare it to decide which features to use.
const ENGINE_VERSION: &str = "29.0.0";
const NO_PLUGINS: &str = "Roost has its own drivers for networks, volumes and logs";

pub const ROUTES: &[Route] = &[
    route!("GET /_ping", ping),
    route!("HEAD /_ping", ping),
    route!("GET /version", version),
    route!("GET /info", info).note("the counts are those of the project, and the machine is the client's server"),
    route!("GET /events", events::events)
        .note("there are none for attach, exec, kill or mount, and those of the past lack create and destroy"),
    route!("GET /system/df", disk_usage).note("a layer counts once for each image that has it, and the build cache is left out"),
    route!("GET /plugins", plugins).note("the list is empty"),
    Route::refused("* /plugins/{name}", NO_PLUGINS),
];

async fn ping(_: Call) -> Reply {
    Ok(([("builder-version", "1"), ("swarm", "active/manager"), ("cache-control", "no-store")], "OK").into_response())
}

async fn plugins(_: Call) -> Reply {
    reply::ok(&json!([]))
}

async fn facts(call: &Call) -> Result<ServerFacts> {
    Ok(call.client().get::<ServerView>(&format!("{}/{}", path::SERVERS, call.caller.server)).await?.spec.facts)
}

async fn version(call: Call) -> Reply {
    let facts = facts(&call).await?;
    let mut body = json!({
        "ApiVersion": format!("1.{NEWEST_VERSION}"),
        "MinAPIVersion": format!("1.{OLDEST_VERSION}"),
        "Os": "linux",
        "Arch": facts.arch.replace("x86_64", "amd64").replace("aarch64", "arm64"),
        "KernelVersion": facts.kernel,
        "GitCommit": facts.commit.unwrap_or_default(),
        "GoVersion": "",
    });
    body["Components"] = json!([{ "Name": "Engine", "Version": ENGINE_VERSION, "Details": body }]);
    (body["Version"], body["Platform"]) = (ENGINE_VERSION.into(), json!({ "Name": format!("Roost {}", facts.version) }));
    reply::ok(&body)
}

async fn info(call: Call) -> Reply {
    let (facts, containers) = (facts(&call).await?, call.client().get_list::<ContainerView>(path::CONTAINERS).await?);
    let (images, swarm) = (images::summaries(call.client()).await?.len(), swarm::info(&call.caller).await?);
    let count = |wanted: &str| containers.iter().filter(|view| state(view) == wanted).count();
    let apparmor = facts.features.iter().any(|own| own == api::spec::AppArmor::ENFORCED).then_some("name=apparmor");
    let mut body = json!({
        "ID": identifier::of_text(&swarm["NodeID"].to_string()),
        "Name": call.caller.server,
        "ServerVersion": ENGINE_VERSION,
        "Containers": containers.len(),
        "ContainersRunning": count("running"),
        "ContainersPaused": count("paused"),
        "ContainersStopped": containers.len() - count("running") - count("paused"),
        "Images": images,
        "Driver": "overlay2",
        "LoggingDriver": "json-file",
        "CgroupDriver": "cgroupfs",
        "CgroupVersion": if facts.cgroups.contains('2') { "2" } else { "1" },
        "Plugins": { "Volume": ["local"], "Network": ["bridge", "host", "null", "overlay"], "Log": ["journald", "json-file", "local"] },
        "SystemTime": dockermap::time::format(now()),
        "KernelVersion": facts.kernel,
        "OperatingSystem": facts.os,
        "OSType": "linux",
        "Architecture": facts.arch.replace("amd64", "x86_64").replace("arm64", "aarch64"),
        "NCPU": facts.cpu.0.div_ceil(1000),
        "MemTotal": facts.memory.0,
        "DockerRootDir": path::STATE_DIR,
        "IndexServerAddress": "https://index.docker.io/v1/",
        "DefaultRuntime": "runc",
        "SecurityOptions": Vec::from_iter(apparmor.into_iter().chain(["name=seccomp,profile=builtin", "name=no-new-privileges"])),
        "Labels": [],
        "Swarm": swarm,
    });
    for feature in
        "MemoryLimit SwapLimit CpuCfsPeriod CpuCfsQuota CPUShares CPUSet PidsLimit IPv4Forwarding LiveRestoreEnabled".split(' ')
    {
        body[feature] = true.into();
    }
    (body["Debug"], body["ExperimentalBuild"]) = (false.into(), false.into());
    reply::ok(&body)
}

/// Sums up rows as clients from version 1.52 on expect it. `size` is a JSON pointer.
fn usage(rows: &[Value], size: &str, is_active: fn(&Value) -> bool) -> Value {
    let size = |row: &Value| row.pointer(size).and_then(Value::as_u64).unwrap_or_default();
    json!({
        "TotalCount": rows.len(),
        "ActiveCount": rows.iter().filter(|row| is_active(row)).count(),
        "TotalSize": rows.iter().map(size).sum::<u64>(),
        "Reclaimable": rows.iter().filter(|row| !is_active(row)).map(size).sum::<u64>(),
        "Items": rows,
    })
}

async fn disk_usage(call: Call) -> Reply {
    let client = call.client();
    let (images, containers, volumes) =
        tokio::try_join!(images::summaries(client), containers::summaries(client), volumes::summaries(client))?;
    let of_images = usage(&images, "/Size", |row| row["Containers"].as_i64() > Some(0));
    let mut body = json!({ "LayersSize": of_images["TotalSize"], "Images": images, "Containers": containers, "Volumes": volumes, "BuildCache": [] });
    if call.version >= 52 {
        body["ImageUsage"] = of_images;
        body["ContainerUsage"] = usage(&containers, "/SizeRw", |row| row["State"] == "running");
        body["VolumeUsage"] = usage(&volumes, "/UsageData/Size", |row| row["UsageData"]["RefCount"].as_i64() > Some(0));
    }
    reply::ok(&body)
}

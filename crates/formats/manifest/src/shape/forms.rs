//! The short forms of values. Most are spelled like the flags of the command line.

use super::Form;
use crate::host::is_relative;
use api::{
    Bytes, Cpu, Name, Percent, Span,
    backup::Subject,
    resource::{Backend, DbClient, db::TlsMode},
    spec::{Condition, HostEntry, Mount, Portion, PublishedPort, validate::is_volume_name},
};
use ipnet::{IpNet, Ipv4Net, Ipv6Net};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use std::{
    net::{IpAddr, Ipv4Addr},
    str::FromStr,
};

const fn checked<T: FromStr + Serialize>(expected: &'static str) -> Form {
    Form { expected, parse: parsed::<T>, print: string }
}

pub const TEXT: Form = checked::<String>("a string");
pub const NAME: Form = checked::<Name>("a name of 1 to 63 of a-z, 0-9 and -");
pub const IPV4: Form = checked::<Ipv4Addr>("an IPv4 address such as 10.0.0.7");
pub const IP: Form = checked::<IpAddr>("an IP address such as 10.0.0.7");
pub const IPV4_RANGE: Form = checked::<Ipv4Net>("a range such as 10.0.0.0/24");
pub const IPV6_RANGE: Form = checked::<Ipv6Net>("a range such as fd00::/64");
pub const IP_RANGE: Form = checked::<IpNet>("a range such as 10.0.0.0/24");
pub const BACKEND: Form = checked::<Backend>("a backend such as job:web:80, service:web or 10.0.4.10:80");
pub const DB_CLIENT: Form = checked::<DbClient>("job:NAME, container:NAME, network:NAME, server:NAME or cluster");

pub const SPAN: Form = Form { expected: "a duration such as 30s, 5m or 1h30m", parse: parsed::<Span>, print: print_span };
pub const BYTES: Form = Form {
    expected: "a size such as 512M or 2G",
    parse: |text| parsed::<u64>(text).or_else(|| parsed::<Bytes>(text)),
    print: print_bytes,
};
pub const CPU: Form = Form {
    expected: "a number of cores such as 0.5 or 2",
    parse: parsed::<Cpu>,
    print: |value| Some(Cpu::deserialize(value).ok()?.to_string()),
};
pub const PERCENT: Form =
    Form { expected: "a percentage such as 50%", parse: parsed::<Percent>, print: |value| Some(format!("{}%", value.as_u64()?)) };
pub const TARGET_PORT: Form = Form {
    expected: "the number or name of a port, such as 8080 or http",
    parse: |text| Some(json!(api::resource::vservice::TargetPort::parse(text)?)),
    print: string,
};
pub const PORTION: Form = Form {
    expected: "a number of instances, or a percentage such as 25%",
    parse: |text| Some(json!(Portion::parse(text)?)),
    print: |value| value.get("count").map(Value::to_string).or_else(|| Some(format!("{}%", value.get("percent")?))),
};
pub const MODE: Form = Form {
    expected: "permissions in octal, such as 0440",
    parse: |text| Some(json!(u32::from_str_radix(text.strip_prefix("0o").unwrap_or(text), 8).ok()?)),
    print: |value| Some(format!("{:04o}", value.as_u64()?)),
};
pub const SUBJECT: Form = Form {
    expected: "volume/NAME, container/NAME, job/NAME, db/NAME or cluster",
    parse: parsed::<Subject>,
    print: |value| Some(api::json::from_value::<Subject>(value).ok()?.to_string()),
};
pub const IMAGE: Form = Form {
    expected: "the name of an image, such as nginx:1.29",
    parse: |text| (!text.is_empty() && !text.contains(char::is_whitespace)).then(|| json!({"name": text})),
    print: |value| string(&value["name"]),
};
pub const PORT: Form = Form {
    expected: "a port such as 80, 8080:80, 53:53/udp or 127.0.0.1:8000-8010:8000-8010",
    parse: parse_port,
    print: print_port,
};
pub const MOUNT: Form = Form {
    expected: "a mount such as data:/var/lib/db, ./nginx.conf:/etc/nginx/nginx.conf or /srv:/srv:ro",
    parse: parse_mount,
    print: print_mount,
};
pub const ANONYMOUS_VOLUME: Form = Form {
    expected: "the absolute path of an anonymous volume (SOURCE:TARGET belongs under mounts)",
    parse: |text| (text.starts_with('/') && !text.contains(":/")).then(|| json!(text)),
    print: string,
};
pub const AFTER: Form = Form {
    expected: "a name such as db, optionally followed by :started, :healthy or :completed",
    parse: |text| {
        let (name, condition) = text.split_once(':').unwrap_or((text, "healthy"));
        Some(json!({"name": parsed::<Name>(name)?, "is": Condition::deserialize(&json!(condition)).ok()?}))
    },
    print: |value| match value["is"].as_str() {
        None | Some("healthy") => string(&value["name"]),
        Some(condition) => Some(format!("{}:{condition}", value["name"].as_str()?)),
    },
};
pub const ATTACHMENT: Form = Form {
    expected: "the name of a network",
    parse: |text| Some(json!({"network": parsed::<Name>(text)?})),
    print: |value| string(&value["network"]),
};
pub const HOST: Form = Form {
    expected: "a host and its address, such as db:10.0.0.7",
    parse: parsed::<HostEntry>,
    print: |value| Some(format!("{}:{}", value["name"].as_str()?, value["address"].as_str().unwrap_or("host-gateway"))),
};
pub const SCOPE: Form = Form {
    expected: "the name of a stack",
    parse: |text| Some(json!({"name": parsed::<Name>(text)?})),
    print: |value| string(&value["name"]),
};
pub const SCHEDULE: Form = Form {
    expected: "a cron expression such as \"0 3 * * *\"",
    parse: |text| Some(json!({"cron": text})),
    print: |value| string(&value["cron"]),
};
pub const SITE: Form = Form {
    expected: "a backend such as job:web:80",
    parse: |text| Some(json!({"backend": text})),
    print: |value| string(&value["backend"]),
};
pub const DB_TLS: Form = Form {
    expected: "off, on or required",
    parse: |text| Some(json!({"mode": TlsMode::deserialize(&json!(text)).ok()?})),
    print: |value| Some(value["mode"].as_str().unwrap_or("off").to_owned()),
};
pub const NO_CHECK: Form = Form {
    expected: "off",
    parse: |text| (text == "off").then(|| json!({"probe": "off"})),
    print: |value| string(&value["probe"]),
};
pub const HTTP_PROBE: Form = Form {
    expected: "a port and a path, such as 80/health",
    parse: |text| {
        let (port, path) = text.split_once('/').unwrap_or((text, ""));
        Some(json!({"port": parsed::<u16>(port)?, "path": format!("/{path}")}))
    },
    print: |value| Some(format!("{}{}", value["port"], value["path"].as_str()?)),
};
pub const SHELL_COMMAND: Form = Form {
    expected: "a line for /bin/sh",
    parse: |text| Some(json!(["/bin/sh", "-c", text])),
    print: |value| string(value.get(2)?),
};
pub const CONFIG_FILE: Form = Form {
    expected: "the name of a config, optionally followed by a path, as in nginx:/etc/nginx/nginx.conf",
    parse: |text| parse_file(text, "config", "/"),
    print: |value| print_file(value, "config", "/"),
};
pub const SECRET_FILE: Form = Form {
    expected: "the name of a secret, optionally followed by a path, as in db-password:/etc/db",
    parse: |text| parse_file(text, "secret", "/run/secrets/"),
    print: |value| print_file(value, "secret", "/run/secrets/"),
};

fn parsed<T: FromStr + Serialize>(text: &str) -> Option<Value> {
    api::json::to_value(text.parse::<T>().ok()?).ok()
}

fn string(value: &Value) -> Option<String> {
    value.as_str().map(str::to_owned)
}

/// Prints a duration exactly. The `Display` of [`Span`] rounds.
fn print_span(value: &Value) -> Option<String> {
    let (mut rest, mut text) = (value.as_u64()?, String::new());
    for (unit, length) in [("d", 86_400_000), ("h", 3_600_000), ("m", 60_000), ("s", 1_000), ("ms", 1)] {
        if rest >= length {
            text += &format!("{}{unit}", rest / length);
            rest %= length;
        }
    }
    Some(if text.is_empty() { "0s".to_owned() } else { text })
}

/// Prints a size exactly. The `Display` of [`Bytes`] rounds.
fn print_bytes(value: &Value) -> Option<String> {
    let bytes = value.as_u64()?;
    let unit = [("T", 40), ("G", 30), ("M", 20)].into_iter().find(|(_, bits)| bytes > 0 && bytes.trailing_zeros() >= *bits);
    Some(unit.map_or_else(|| bytes.to_string(), |(unit, bits)| format!("{}{unit}", bytes >> bits)))
}

/// Parses a published port. Unlike `--publish 80`, a port without a host port is never moved to a free one, so that a file always
/// means the same.
fn parse_port(text: &str) -> Option<Value> {
    Some(json!(text.parse::<PublishedPort>().ok()?.with_default_host_port()))
}

fn print_port(value: &Value) -> Option<String> {
    let port = api::json::from_value::<PublishedPort>(value).ok()?;
    let address = port.address.map(|address| format!("{address}:")).unwrap_or_default();
    Some(format!("{address}{}:{}", port.host_ports().span(), port.container_ports()))
}

fn parse_mount(text: &str) -> Option<Value> {
    let mut parts = text.splitn(3, ':');
    let (source, target) = (parts.next()?, parts.next().filter(|target| target.starts_with('/'))?);
    let create = source.starts_with('/');
    let mut mount = Mount { source: source.to_owned(), target: target.to_owned(), create, ..Mount::default() };
    for option in parts.flat_map(|options| options.split(',')) {
        match option {
            "ro" => mount.read_only = true,
            "rw" => mount.read_only = false,
            "nocopy" => mount.no_copy = true,
            _ => mount.subpath = Some(option.strip_prefix("subpath=")?.to_owned()),
        }
    }
    (create || is_relative(source) || is_volume_name(source)).then(|| json!(mount))
}

fn print_mount(value: &Value) -> Option<String> {
    let Mount { source, target, read_only, no_copy, subpath, .. } = api::json::from_value::<Mount>(value).ok()?;
    let flags = [read_only.then(|| "ro".to_owned()), no_copy.then(|| "nocopy".to_owned())];
    let options: Vec<String> = flags.into_iter().flatten().chain(subpath.map(|path| format!("subpath={path}"))).collect();
    Some(format!("{source}:{target}{}{}", if options.is_empty() { "" } else { ":" }, options.join(",")))
}

fn parse_file(text: &str, kind: &str, directory: &str) -> Option<Value> {
    let (name, place) = text.split_once(':').unwrap_or((text, text));
    let path = if place.starts_with('/') { place.to_owned() } else { format!("{directory}{place}") };
    Some(json!({"path": path, "from": {kind: parsed::<Name>(name)?}}))
}

fn print_file(value: &Value, kind: &str, directory: &str) -> Option<String> {
    let (name, path) = (value["from"][kind].as_str()?, value["path"].as_str()?);
    Some(if path.strip_prefix(directory) == Some(name) { name.to_owned() } else { format!("{name}:{path}") })
}

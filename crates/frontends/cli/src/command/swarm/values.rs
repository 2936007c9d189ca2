//! Parses the values of Swarm's flags into a service's spec, and adds to and removes from its lists as Docker's client does.

use crate::{
    parser::values::{MountArg, PairArg, PortsArg},
    pod_flags::{FileArg, NetworkArg, parse_variables},
};
use api::{
    Bytes, Cpu, Error, Result, Span,
    spec::{HostEntry, NetworkMode, PublishedPort, UlimitArg},
};
use dockermap::{
    container::options::{DriverArg, OptionArg, normalise_capability, pids_limit},
    swarm::{
        describe_mount, describe_port,
        spec::{self, ContainerSpec, FileReference, FileTarget, NetworkAttachment, Port, ServiceSpec, Ulimit},
        values::{Constraint, label_key, restart_policy},
    },
};
use std::{path::PathBuf, str::FromStr};

const HOST_CONSTRAINT: &str = "node.hostname==";

/// Sets a field. It returns a result so that a row of the flags' table can be one expression.
pub fn set<T>(field: &mut T, value: T) -> Result<()> {
    *field = value;
    Ok(())
}

/// Adds an entry to the end of a list, in place of those with the same key.
pub fn add<T, K: PartialEq>(list: &mut Vec<T>, entry: T, key: impl Fn(&T) -> K) -> Result<()> {
    list.retain(|old| key(old) != key(&entry));
    list.push(entry);
    Ok(())
}

/// Removes the matching entries of a list, and returns whether there were any.
fn remove<T>(list: &mut Vec<T>, matches: impl Fn(&T) -> bool) -> bool {
    let before = list.len();
    list.retain(|entry| !matches(entry));
    list.len() < before
}

fn require(is_found: bool, job: &str, what: &str, text: &str) -> Result<()> {
    if is_found { Ok(()) } else { Err(Error::not_found(format!("job {job} has no {what} {text}"))) }
}

/// Parses a number or an address. `expected` says which.
pub fn parse<T: FromStr>(text: &str, expected: &str) -> Result<T> {
    text.parse().map_err(|_| Error::usage(format!("{text:?} is not {expected}")))
}

pub fn count(text: &str) -> Result<u32> {
    parse(text, "a whole number")
}

pub fn nanos(text: &str) -> Result<i64> {
    text.parse::<Span>().map(spec::nanos)
}

pub fn nano_cpus(text: &str) -> Result<i64> {
    if text == "0" { Ok(0) } else { text.parse::<Cpu>().map(spec::nano_cpus) }
}

pub fn bytes(text: &str) -> Result<i64> {
    text.parse::<Bytes>().map(|size| spec::signed(size.0))
}

pub fn pids(text: &str) -> Result<i32> {
    Ok(pids_limit(parse(text, "a whole number")?).try_into().unwrap_or(i32::MAX))
}

/// Adds variables. Of two entries with the same name, the later one counts.
pub fn add_variables(container: &mut ContainerSpec, typed: &[String], files: &[PathBuf]) -> Result<()> {
    container.env.extend(parse_variables(typed, files)?.into_iter().map(|(name, value)| format!("{name}={value}")));
    Ok(())
}

pub fn remove_variable(spec: &mut ServiceSpec, name: &str) -> Result<()> {
    let is_found = remove(&mut spec.task.container.env, |entry| entry.split('=').next() == Some(name));
    require(is_found, &spec.name, "variable", name)
}

pub fn add_label(container: &mut ContainerSpec, text: &str) -> Result<()> {
    let (key, value) = text.split_once('=').unwrap_or((text, ""));
    container.labels.insert(key.to_owned(), value.to_owned());
    Ok(())
}

pub fn remove_label(spec: &mut ServiceSpec, key: &str) -> Result<()> {
    require(spec.task.container.labels.remove(key).is_some(), &spec.name, "label", key)
}

/// Adds entries of `/etc/hosts`, in place of those that the job has for the same names.
pub fn add_hosts(container: &mut ContainerSpec, texts: &[String]) -> Result<()> {
    let entries = texts.iter().map(|text| text.parse()).collect::<Result<Vec<HostEntry>>>()?;
    container.hosts.retain(|line| entries.iter().all(|entry| line.split(' ').nth(1) != Some(entry.name.as_str())));
    container.hosts.extend(entries.iter().map(spec::host_line));
    Ok(())
}

pub fn add_name_server(container: &mut ContainerSpec, text: &str) -> Result<()> {
    container.dns.servers.push(parse(text, "an IP address")?);
    Ok(())
}

/// Adds a capability to one list, and removes it from the opposite one.
pub fn add_capability(list: &mut Vec<String>, opposite: &mut Vec<String>, text: &str) -> Result<()> {
    opposite.retain(|name| normalise_capability(name) != normalise_capability(text));
    add(list, text.to_owned(), |name| normalise_capability(name))
}

pub fn add_sysctl(container: &mut ContainerSpec, text: &str) -> Result<()> {
    let PairArg(key, value) = text.parse()?;
    container.sysctls.insert(key, value);
    Ok(())
}

pub fn add_ulimit(container: &mut ContainerSpec, text: &str) -> Result<()> {
    let UlimitArg(name, limit) = text.parse()?;
    add(&mut container.ulimits, Ulimit::new(&name, limit), |one| one.name.clone())
}

/// Adds a config or a secret.
pub fn add_file(list: &mut Vec<FileReference>, FileArg(own): FileArg) -> Result<()> {
    let name = own.from.resource().map(|(_, name)| name.to_string()).unwrap_or_default();
    let file = FileTarget { name: own.path, uid: own.uid.to_string(), gid: own.gid.to_string(), mode: own.mode };
    list.push(FileReference { file, secret_name: name.clone(), config_name: name, ..FileReference::default() });
    Ok(())
}

pub fn remove_config(spec: &mut ServiceSpec, name: &str) -> Result<()> {
    require(remove(&mut spec.task.container.configs, |one| one.config_name == name), &spec.name, "config", name)
}

pub fn remove_secret(spec: &mut ServiceSpec, name: &str) -> Result<()> {
    require(remove(&mut spec.task.container.secrets, |one| one.secret_name == name), &spec.name, "secret", name)
}

pub fn add_network(spec: &mut ServiceSpec, text: &str) -> Result<()> {
    let (target, address, aliases) = match text.parse::<NetworkArg>()? {
        NetworkArg::Named(own) => (own.network.to_string(), own.address, own.aliases.iter().map(ToString::to_string).collect()),
        NetworkArg::Mode(NetworkMode::Host) => ("host".to_owned(), None, Vec::new()),
        NetworkArg::Mode(NetworkMode::None) => ("none".to_owned(), None, Vec::new()),
        NetworkArg::Mode(_) => ("bridge".to_owned(), None, Vec::new()),
    };
    let is_exclusive = |name: &str| matches!(name, "host" | "none");
    if spec.task.networks.iter().any(|other| is_exclusive(&other.target) || is_exclusive(&target)) {
        return Err(Error::usage("none and host cannot be combined with another network: name only one"));
    }
    spec.task.networks.push(NetworkAttachment { target, aliases, address, ..NetworkAttachment::default() });
    Ok(())
}

pub fn set_log_driver(spec: &mut ServiceSpec, text: &str) -> Result<()> {
    text.parse::<DriverArg>()?;
    set(&mut spec.task.log.name, text.to_owned())
}

pub fn add_log_option(spec: &mut ServiceSpec, text: &str) -> Result<()> {
    text.parse::<OptionArg>()?;
    spec.task.log.options.extend(text.split_once('=').map(|(key, value)| (key.to_owned(), value.to_owned())));
    Ok(())
}

/// Parses a port or a range, in the short or the long syntax.
fn ports(text: &str) -> Result<PublishedPort> {
    Ok(short_port(text)?.parse::<PortsArg>()?.0)
}

/// Publishes ports. In an update, they replace those with the same ports on the server. A port that leaves the server's port open
/// is then added only if it is not published yet.
pub fn add_ports(spec: &mut ServiceSpec, text: &str) -> Result<()> {
    let (added, all) = (ports(text)?, &mut spec.endpoint.ports);
    let (is_update, protocol) = (!spec.name.is_empty(), added.protocol.as_str());
    if is_update && added.host != 0 {
        all.retain(|old| old.protocol != protocol || !added.host_ports().contains(old.published, added.protocol));
    }
    for port in added.singles() {
        if !(is_update && port.host == 0 && all.iter().any(|old| old.protocol == protocol && old.target == port.container)) {
            all.push(describe_port(port, "ingress"));
        }
    }
    Ok(())
}

/// Stops publishing ports of the container.
pub fn remove_ports(spec: &mut ServiceSpec, texts: &[String]) -> Result<()> {
    for text in texts {
        let gone = ports(text)?;
        let matches =
            |old: &Port| old.protocol == gone.protocol.as_str() && gone.container_ports().contains(old.target, gone.protocol);
        if !remove(&mut spec.endpoint.ports, matches) {
            return Err(Error::not_found(format!("job {} does not publish the container port {text}", spec.name)));
        }
    }
    Ok(())
}

/// Converts `published=8080,target=80` to `8080:80/tcp`. Returns the short syntax unchanged.
fn short_port(text: &str) -> Result<String> {
    if !text.contains('=') {
        return Ok(text.to_owned());
    }
    let wrong = || Error::usage(format!("{text:?} is not a port: write it as in published=8080,target=80,protocol=tcp"));
    let (mut published, mut target, mut protocol) = (String::new(), None, "tcp");
    for pair in text.split(',') {
        match pair.split_once('=').ok_or_else(wrong)? {
            ("published", "0") | ("mode", "ingress") => {}
            ("published", port) => published = format!("{port}:"),
            ("target", port) => target = Some(port),
            ("protocol", name) => protocol = name,
            ("mode", "host") => {
                return Err(Error::usage("mode=host is not possible: every server publishes a job's ports; use --network host"));
            }
            _ => return Err(wrong()),
        }
    }
    Ok(format!("{published}{}/{protocol}", target.ok_or_else(wrong)?))
}

/// Removes and adds constraints. A label replaces the constraint on the same label. Host names replace those that the job has,
/// unless the command also removes a constraint.
pub fn edit_constraints(spec: &mut ServiceSpec, removed: &[String], added: &[String]) -> Result<()> {
    let (all, added) = (&mut spec.task.placement.constraints, constraints(added)?);
    for text in removed {
        let Some(gone) = constraint(text)? else { continue };
        require(remove(all, |own| *own == gone), &spec.name, "constraint", text)?;
    }
    if removed.is_empty() && added.iter().any(|one| one.starts_with(HOST_CONSTRAINT)) {
        all.retain(|own| !own.starts_with(HOST_CONSTRAINT));
    }
    let key = |text: &String| text.split_once("==").and_then(|(subject, _)| label_key(subject)).unwrap_or(text).to_owned();
    added.into_iter().try_for_each(|one| add(all, one, key))
}

pub fn constraints(texts: &[String]) -> Result<Vec<String>> {
    texts.iter().filter_map(|text| constraint(text).transpose()).collect()
}

/// Returns a placement constraint as the spec of a job shows it. Returns `None` for one that every server meets.
fn constraint(text: &str) -> Result<Option<String>> {
    let equality = Constraint::parse(text).filter(|one| one.is_equal);
    let (subject, value) = equality.map(|one| (one.subject, one.value)).unwrap_or_default();
    match (subject, label_key(subject)) {
        (_, Some(key)) => Ok(Some(format!("node.labels.{key}=={value}"))),
        ("node.hostname" | "node.id", _) => Ok(Some(format!("{HOST_CONSTRAINT}{value}"))),
        ("node.platform.os", _) if value == "linux" => Ok(None),
        _ => Err(Error::usage(format!(
            "the constraint {text:?} is not possible: use node.hostname==NAME or node.labels.KEY==VALUE"
        ))
        .hint("to label a server: roost server set <server> <key>=<value>")),
    }
}

/// Adds mounts in place of those that the job has at their targets. As in Docker, two new mounts cannot have the same target.
pub fn add_mounts(container: &mut ContainerSpec, texts: &[String]) -> Result<()> {
    let mut added: Vec<spec::Mount> = Vec::new();
    for text in texts {
        let mount = parse_mount(text)?;
        if added.iter().any(|other| is_at(other, &mount.target)) {
            return Err(Error::usage(format!("{} is mounted twice: leave one out", mount.target)));
        }
        container.mounts.retain(|old| !is_at(old, &mount.target));
        added.push(mount);
    }
    container.mounts.extend(added);
    Ok(())
}

fn is_at(mount: &spec::Mount, path: &str) -> bool {
    mount.target.trim_end_matches('/') == path.trim_end_matches('/')
}

/// Parses a mount, and rejects the options that `job add` would ignore.
fn parse_mount(text: &str) -> Result<spec::Mount> {
    for option in text.split(',') {
        let advice = match option.split_once('=').unwrap_or((option, "")) {
            ("volume-driver", "local") | ("bind-propagation", "private" | "rprivate") => continue,
            ("volume-driver" | "volume-opt", _) => "create the volume first; see: roost volume create --help",
            ("bind-propagation" | "bind-nonrecursive", _) => "mount each directory that the container needs",
            _ => continue,
        };
        // The value of a driver's option may be a password.
        return Err(Error::usage(format!("{} is not possible: {advice}", option.split('=').next().unwrap_or_default())));
    }
    let MountArg(mount) = MountArg::from_mount_flag(text)?;
    let mount = describe_mount(mount);
    if mount.kind == "bind" && !mount.volume.subpath.is_empty() {
        return Err(Error::usage("a subpath is possible only in a named volume: give the whole path as the source"));
    }
    Ok(mount)
}

/// Removes the mount at a path or, if there is none, the mounts of a source.
pub fn remove_mount(spec: &mut ServiceSpec, place: &str) -> Result<()> {
    let mounts = &mut spec.task.container.mounts;
    let is_found = remove(mounts, |one| is_at(one, place)) || remove(mounts, |one| !place.is_empty() && one.source == place);
    require(is_found, &spec.name, "mount", place)
}

pub fn set_entrypoint(container: &mut ContainerSpec, text: &str) -> Result<()> {
    let words = shlex::split(text).filter(|words| words.len() <= 1);
    let wrong = || Error::usage("only a program is possible: put its arguments after the image, or in --args");
    set(&mut container.command, vec![words.ok_or_else(wrong)?.concat()])
}

pub fn set_restart_condition(spec: &mut ServiceSpec, text: &str) -> Result<()> {
    let wrong = || Error::usage(format!("{text:?} is not a restart condition: use any, on-failure or none"));
    restart_policy(text).ok_or_else(wrong)?;
    set(&mut spec.task.restart.condition, text.to_owned())
}

/// Rejects the placeholders that Swarm expands, such as `{{.Task.Slot}}`, because a container would get them as text.
pub fn check_no_template(name: &str, text: &str) -> Result<()> {
    let is_placeholder = |rest: &str| [".Service.", ".Node.", ".Task."].iter().any(|start| rest.trim_start().starts_with(*start));
    if text.split("{{").skip(1).any(is_placeholder) {
        return Err(Error::usage(format!("a template in --{name} is not possible: give the same value for all instances")));
    }
    Ok(())
}

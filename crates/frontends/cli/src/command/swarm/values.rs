//! Translates the values of Swarm's flags whose syntax or meaning differs from Roost's. Performs no I/O.

use super::line::flag;
use api::{
    Error, Result,
    spec::{JobSpec, Restart},
};
use dockermap::swarm::values::{Constraint, label_key, restart_policy};

/// Translates a port in the short or the long syntax.
pub fn publish(text: &str) -> Result<String> {
    short_port(text).map(|port| flag("publish", port))
}

/// Converts `published=8080,target=80` to `8080:80/tcp`. Returns the short syntax unchanged.
pub fn short_port(text: &str) -> Result<String> {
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

/// Translates a placement constraint. Returns `None` for one that every server meets.
pub fn constraint(text: &str) -> Result<Option<String>> {
    let equality = Constraint::parse(text).filter(|one| one.is_equal);
    let (subject, value) = equality.map(|one| (one.subject, one.value)).unwrap_or_default();
    match (subject, label_key(subject)) {
        (_, Some(key)) => Ok(Some(format!("--require={key}={value}"))),
        ("node.hostname" | "node.id", _) => Ok(Some(flag("on", value))),
        ("node.platform.os", _) if value == "linux" => Ok(None),
        _ => Err(Error::usage(format!(
            "the constraint {text:?} is not possible: use node.hostname==NAME or node.labels.KEY==VALUE"
        ))
        .hint("to label a server: roost server set <server> <key>=<value>")),
    }
}

/// Translates a mount, and rejects the options that `job add` would ignore.
pub fn mount(text: &str) -> Result<String> {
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
    Ok(flag("mount", text))
}

pub fn entrypoint(text: &str) -> Result<String> {
    match shlex::split(text).as_deref() {
        Some([]) => Ok(flag("entrypoint", "")),
        Some([program]) => Ok(flag("entrypoint", program)),
        _ => Err(Error::usage("--entrypoint takes only a program: put its arguments after the image, or in --args")),
    }
}

pub fn restart_condition(text: &str) -> Result<String> {
    match restart_policy(text) {
        Some(Restart::Always) => Ok(flag("restart", "always")),
        Some(Restart::OnFailure) => Ok(flag("restart", "on-failure")),
        Some(Restart::No) => Ok(flag("restart", "no")),
        None => Err(Error::usage(format!("{text:?} is not a restart condition: use any, on-failure or none"))),
    }
}

/// Translates the size of a batch, where 0 means all instances.
pub fn parallelism(text: &str) -> Result<String> {
    Ok(if text == "0" { flag("parallel", JobSpec::COUNT_MAX) } else { flag("parallel", text) })
}

/// Rejects the placeholders that Swarm expands, such as `{{.Task.Slot}}`, because a container would get them as text.
pub fn check_no_template(name: &str, text: &str) -> Result<()> {
    let is_placeholder = |rest: &str| [".Service.", ".Node.", ".Task."].iter().any(|start| rest.trim_start().starts_with(*start));
    if text.split("{{").skip(1).any(is_placeholder) {
        return Err(Error::usage(format!("a template in --{name} is not possible: give the same value for all instances")));
    }
    Ok(())
}

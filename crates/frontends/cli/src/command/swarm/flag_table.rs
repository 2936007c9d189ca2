//! The flags of `service create` and `service update`, each with the field of a service's spec that it edits.

use super::values::{self, add, add_capability, add_file, add_variables, bytes, count, nano_cpus, nanos, parse, set};
use crate::pod_flags::{FileArg, parse_isolation};
use Edit::{All, Container, Only, Request, Service, Switch};
use Help::{Limit, Renamed, Same, Text};
use api::{Error, Kind, Result};
use clap::{Arg, ArgAction, ArgMatches, Args, Command, FromArgMatches};
use dockermap::swarm::spec::{ContainerSpec, ServiceSpec};
use std::str::FromStr;

/// How the help describes a flag.
#[derive(Clone, Copy)]
enum Help {
    /// `job add` and `job upgrade` have a flag with the same name.
    Same,
    /// Their flag has this name.
    Renamed(&'static str),
    /// Their flag has this name, and the value 0 stands for none.
    Limit(&'static str),
    Text(&'static str),
}

/// What a flag does with its values.
#[derive(Clone, Copy)]
enum Edit {
    /// Each value edits the spec.
    Service(fn(&mut ServiceSpec, &str) -> Result<()>),
    /// Each value edits the container's part of the spec.
    Container(fn(&mut ContainerSpec, &str) -> Result<()>),
    /// All values together edit the container's part of the spec.
    All(fn(&mut ContainerSpec, &[String]) -> Result<()>),
    /// The flag takes no value.
    Switch(fn(&mut ContainerSpec)),
    /// The value goes into the request, and is no setting of the job.
    Request,
    /// Roost always behaves as `value` says. Any other value is refused with `advice`.
    Only { value: &'static str, advice: &'static str },
}

type Row = (&'static str, Help, Edit);

const fn only(name: &'static str, value: &'static str, advice: &'static str) -> Row {
    (name, Same, Only { value, advice })
}

const PUBLISH: Help = Text("Publish a port on every server: 8080:80, or published=8080,target=80");
const MOUNT: Help = Text("Mount a volume or a directory: type=volume,source=data,target=/data");
const PARALLELISM: Help = Text("Number of instances that an update replaces at a time; 0 for all");
const STOP_FIRST: &str = "to stop all instances before a change: roost job stop <job>";
const CONFIG: Edit = Container(|own, text| add_file(&mut own.configs, FileArg::config(text)?));
const SECRET: Edit = Container(|own, text| add_file(&mut own.secrets, FileArg::secret(text)?));
const ENV: Edit = All(|own, texts| add_variables(own, texts, &[]));
const GROUP: Edit = Container(|own, text| add(&mut own.groups, text.to_owned(), String::clone));

const SHARED: &[Row] = &[
    ("cap-add", Same, Container(|own, text| add_capability(&mut own.cap_add, &mut own.cap_drop, text))),
    ("cap-drop", Same, Container(|own, text| add_capability(&mut own.cap_drop, &mut own.cap_add, text))),
    only("endpoint-mode", "dnsrr", "for a virtual IP: roost job upgrade <job> --vip auto"),
    ("entrypoint", Text("Program to run instead of the image's entrypoint"), Container(values::set_entrypoint)),
    ("health-cmd", Same, Container(|own, text| set(&mut own.health.test, vec!["CMD-SHELL".to_owned(), text.to_owned()]))),
    ("health-interval", Same, Container(|own, text| set(&mut own.health.timing.interval, Some(text.parse()?)))),
    ("health-retries", Same, Container(|own, text| set(&mut own.health.timing.retries, Some(count(text)?)))),
    ("health-start-interval", Same, Container(|own, text| set(&mut own.health.timing.start_interval, Some(text.parse()?)))),
    ("health-start-period", Same, Container(|own, text| set(&mut own.health.timing.start_period, Some(text.parse()?)))),
    ("health-timeout", Same, Container(|own, text| set(&mut own.health.timing.timeout, Some(text.parse()?)))),
    ("hostname", Same, Container(|own, text| set(&mut own.hostname, text.to_owned()))),
    ("init", Same, Switch(|own| own.init = true)),
    ("isolation", Same, Container(|_, text| parse_isolation(text).map_err(Error::usage))),
    ("limit-cpu", Limit("cpu"), Service(|spec, text| set(&mut spec.task.resources.limits.nano_cpus, nano_cpus(text)?))),
    ("limit-memory", Limit("memory"), Service(|spec, text| set(&mut spec.task.resources.limits.memory, bytes(text)?))),
    ("limit-pids", Limit("pids"), Service(|spec, text| set(&mut spec.task.resources.limits.pids, values::pids(text)?))),
    ("log-driver", Same, Service(values::set_log_driver)),
    ("log-opt", Same, Service(values::add_log_option)),
    ("no-healthcheck", Same, Switch(|own| own.health.test = vec!["NONE".to_owned()])),
    ("oom-score-adj", Same, Container(|own, text| set(&mut own.oom_score, parse(text, "a number from -1000 to 1000")?))),
    ("read-only", Same, Switch(|own| own.read_only = true)),
    (
        "replicas-max-per-node",
        Limit("per-server"),
        Service(|spec, text| set(&mut spec.task.placement.max_replicas, count(text)?)),
    ),
    (
        "reserve-cpu",
        Limit("cpu-reservation"),
        Service(|spec, text| set(&mut spec.task.resources.reservations.nano_cpus, nano_cpus(text)?)),
    ),
    (
        "reserve-memory",
        Limit("memory-reservation"),
        Service(|spec, text| set(&mut spec.task.resources.reservations.memory, bytes(text)?)),
    ),
    ("restart-condition", Text("When to restart an instance: any, on-failure or none"), Service(values::set_restart_condition)),
    only("rollback-order", "start-first", STOP_FIRST),
    ("stop-grace-period", Renamed("stop-timeout"), Container(|own, text| set(&mut own.stop_grace, Some(nanos(text)?)))),
    ("stop-signal", Same, Container(|own, text| set(&mut own.stop_signal, text.to_owned()))),
    (
        "update-delay",
        Renamed("interval"),
        Service(|spec, text| set(&mut spec.update.get_or_insert_default().delay, nanos(text)?)),
    ),
    only("update-failure-action", "rollback", "to pause an update: roost job pause <job>"),
    only("update-max-failure-ratio", "0", "to tolerate more failed checks, raise --health-retries"),
    only("update-order", "start-first", STOP_FIRST),
    (
        "update-parallelism",
        PARALLELISM,
        Service(|spec, text| set(&mut spec.update.get_or_insert_default().parallelism, Some(count(text)?))),
    ),
    ("user", Same, Container(|own, text| set(&mut own.user, text.to_owned()))),
    ("workdir", Same, Container(|own, text| set(&mut own.dir, text.to_owned()))),
];

const CREATE: &[Row] = &[
    ("config", Same, CONFIG),
    ("container-label", Renamed("label"), Container(values::add_label)),
    ("dns", Same, Container(values::add_name_server)),
    ("dns-option", Same, All(|own, texts| set(&mut own.dns.options, texts.to_vec()))),
    ("dns-search", Same, All(|own, texts| set(&mut own.dns.search, texts.to_vec()))),
    ("env", Same, ENV),
    ("env-file", Same, Container(|own, path| add_variables(own, &[], &[path.into()]))),
    ("group", Renamed("group-add"), GROUP),
    ("host", Renamed("add-host"), All(values::add_hosts)),
    ("label", Same, Container(values::add_label)),
    ("mount", MOUNT, All(values::add_mounts)),
    ("name", Same, Request),
    ("network", Same, Service(values::add_network)),
    ("publish", PUBLISH, Service(values::add_ports)),
    ("secret", Same, SECRET),
    ("sysctl", Same, Container(values::add_sysctl)),
    ("ulimit", Same, Container(values::add_ulimit)),
];

const UPDATE: &[Row] = &[
    ("config-add", Same, CONFIG),
    ("config-rm", Same, Service(values::remove_config)),
    ("container-label-add", Renamed("label"), Container(values::add_label)),
    ("container-label-rm", Renamed("label-rm"), Service(values::remove_label)),
    ("env-add", Renamed("env"), ENV),
    ("env-rm", Same, Service(values::remove_variable)),
    ("group-add", Same, GROUP),
    ("host-add", Renamed("add-host"), All(values::add_hosts)),
    ("image", Same, Request),
    ("label-add", Renamed("label"), Container(values::add_label)),
    ("label-rm", Same, Service(values::remove_label)),
    ("mount-add", MOUNT, All(values::add_mounts)),
    ("mount-rm", Renamed("volume-rm"), Service(values::remove_mount)),
    ("publish-add", PUBLISH, Service(values::add_ports)),
    ("secret-add", Same, SECRET),
    ("secret-rm", Same, Service(values::remove_secret)),
    ("sysctl-add", Renamed("sysctl"), Container(values::add_sysctl)),
    ("ulimit-add", Renamed("ulimit"), Container(values::add_ulimit)),
    ("update-monitor", Renamed("monitor"), Request),
];

/// The flags whose first letter is their short form.
const WITH_SHORT_FORM: &[&str] = &["env", "label", "publish", "user", "workdir"];

/// The flags of the tables that the user has given, each with its values.
pub struct TableFlags<const IS_UPDATE: bool>(Vec<(&'static str, Edit, Vec<String>)>);

fn rows(is_update: bool) -> impl Iterator<Item = Row> {
    let own = if is_update { UPDATE } else { CREATE };
    own.iter().chain(SHARED).copied()
}

impl<const IS_UPDATE: bool> TableFlags<IS_UPDATE> {
    /// Rejects the values that are not possible for any job.
    pub fn check(&self) -> Result<()> {
        for (name, edit, texts) in &self.0 {
            for text in texts {
                values::check_no_template(name, text)?;
                if let Only { value, advice } = *edit
                    && text != value
                {
                    return Err(Error::usage(format!("--{name} {text} is not possible: the only value is {value}")).hint(advice));
                }
            }
        }
        Ok(())
    }

    /// Whether a flag asks for more than what Roost does anyway.
    pub fn has_changes(&self) -> bool {
        self.0.iter().any(|(_, edit, _)| !matches!(edit, Only { .. }))
    }

    /// Returns the value of a flag that goes into the request.
    pub fn value<T: FromStr<Err: ToString>>(&self, name: &str) -> Result<Option<T>> {
        let text = self.0.iter().find(|flag| flag.0 == name).and_then(|flag| flag.2.last());
        text.map(|text| text.parse::<T>().map_err(|why| with_flag(name, Error::usage(why.to_string())))).transpose()
    }

    /// Edits a spec with the flags.
    pub fn edit(&self, spec: &mut ServiceSpec) -> Result<()> {
        for (name, edit, texts) in &self.0 {
            let named = |error: Error| with_flag(name, error);
            match *edit {
                Service(apply) => texts.iter().try_for_each(|text| apply(spec, text)).map_err(named)?,
                Container(apply) => texts.iter().try_for_each(|text| apply(&mut spec.task.container, text)).map_err(named)?,
                All(apply) => apply(&mut spec.task.container, texts)?,
                Switch(apply) => apply(&mut spec.task.container),
                Request | Only { .. } => {}
            }
        }
        Ok(())
    }
}

/// Says which flag has an invalid value.
fn with_flag(name: &str, error: Error) -> Error {
    if error.kind == Kind::Usage { Error { message: format!("--{name}: {}", error.message), ..error } } else { error }
}

fn define((name, help, edit): Row, command: &str) -> Arg {
    let help = match (help, edit) {
        (_, Only { value, .. }) => format!("Only {value} is possible"),
        (Same, _) => format!("As in {command}"),
        (Renamed(own), _) => format!("Same as --{own} of {command}"),
        (Limit(own), _) => format!("Same as --{own} of {command}; 0 for none"),
        (Text(text), _) => text.to_owned(),
    };
    let arg = Arg::new(name).long(name).short(name.chars().next().filter(|_| WITH_SHORT_FORM.contains(&name))).help(help);
    match edit {
        Switch(_) => arg.action(ArgAction::SetTrue).conflicts_with_all((name == "no-healthcheck").then_some("health-cmd")),
        _ => arg.action(ArgAction::Append).value_name("VALUE").allow_negative_numbers(true),
    }
}

impl<const IS_UPDATE: bool> Args for TableFlags<IS_UPDATE> {
    fn augment_args(command: Command) -> Command {
        command.args(rows(IS_UPDATE).map(|row| define(row, if IS_UPDATE { "job upgrade" } else { "job add" })))
    }

    fn augment_args_for_update(command: Command) -> Command {
        Self::augment_args(command)
    }
}

impl<const IS_UPDATE: bool> FromArgMatches for TableFlags<IS_UPDATE> {
    fn from_arg_matches(matches: &ArgMatches) -> Result<Self, clap::Error> {
        let mut given: Vec<(&'static str, Edit, Vec<String>)> = Vec::new();
        for (name, _, edit) in rows(IS_UPDATE) {
            let texts: Option<Vec<String>> = match edit {
                Switch(_) => matches.get_flag(name).then(Vec::new),
                _ => matches.get_many::<String>(name).map(|texts| texts.cloned().collect()),
            };
            given.extend(texts.map(|texts| (name, edit, texts)));
        }
        // The flags that others override come first.
        given.sort_by_key(|(name, ..)| !(name.ends_with("-rm") || matches!(*name, "cap-drop" | "env-file")));
        Ok(Self(given))
    }

    fn update_from_arg_matches(&mut self, matches: &ArgMatches) -> Result<(), clap::Error> {
        Self::from_arg_matches(matches).map(|fresh| *self = fresh)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_row_names_a_flag_of_the_job_command() {
        let job = crate::subcommand_definition("job").unwrap();
        for verb in ["add", "upgrade"] {
            let known: Vec<&str> = job.find_subcommand(verb).unwrap().get_arguments().filter_map(Arg::get_long).collect();
            for (name, help, _) in rows(verb == "upgrade").filter(|row| !matches!(row.2, Only { .. })) {
                match help {
                    Same => assert!(known.contains(&name), "{name}"),
                    Renamed(own) | Limit(own) => assert!(known.contains(&own), "{name}"),
                    Text(_) => {}
                }
            }
        }
    }
}

//! The flags of `service create` and `service update` that each stand for one flag of `job add` and `job upgrade`.

use super::{line::flag, values};
use Rule::{Converted, Limit, Only, Renamed, Same, Switch};
use api::{Error, Result};
use clap::{Arg, ArgAction, ArgMatches, Args, Command, FromArgMatches};

/// How one of Swarm's flags is translated.
#[derive(Clone, Copy)]
enum Rule {
    /// Roost has a flag with the same name.
    Same,
    /// Roost has a flag with the same name, which takes no value.
    Switch,
    /// Roost's flag has this name.
    Renamed(&'static str),
    /// Roost's flag has this name, and the value 0 removes the setting.
    Limit(&'static str),
    /// A function translates the value. The text is the flag's help.
    Converted(fn(&str) -> Result<String>, &'static str),
    /// Roost always behaves as `value` says. Any other value is refused with `advice`.
    Only { value: &'static str, advice: &'static str },
}

type Table = &'static [(&'static str, Rule)];

const PUBLISH: Rule = Converted(values::publish, "Publish a port on every server: 8080:80, or published=8080,target=80");
const MOUNT: Rule = Converted(values::mount, "Mount a volume or a directory: type=volume,source=data,target=/data");
const ORDER: Rule = Only { value: "start-first", advice: "to stop all instances before a change: roost job stop <job>" };

const SHARED: Table = &[
    ("cap-add", Same),
    ("cap-drop", Same),
    ("endpoint-mode", Only { value: "dnsrr", advice: "for a virtual IP: roost job upgrade <job> --vip auto" }),
    ("entrypoint", Converted(values::entrypoint, "Program to run instead of the image's entrypoint")),
    ("health-cmd", Same),
    ("health-interval", Same),
    ("health-retries", Same),
    ("health-start-interval", Same),
    ("health-start-period", Same),
    ("health-timeout", Same),
    ("hostname", Same),
    ("init", Switch),
    ("isolation", Same),
    ("limit-cpu", Limit("cpu")),
    ("limit-memory", Limit("memory")),
    ("limit-pids", Limit("pids")),
    ("log-driver", Same),
    ("log-opt", Same),
    ("no-healthcheck", Switch),
    ("oom-score-adj", Same),
    ("read-only", Switch),
    ("replicas-max-per-node", Limit("per-server")),
    ("reserve-cpu", Limit("cpu-reservation")),
    ("reserve-memory", Limit("memory-reservation")),
    ("restart-condition", Converted(values::restart_condition, "When to restart an instance: any, on-failure or none")),
    ("rollback-order", ORDER),
    ("stop-grace-period", Renamed("stop-timeout")),
    ("stop-signal", Same),
    ("update-delay", Renamed("interval")),
    ("update-failure-action", Only { value: "rollback", advice: "to pause an update: roost job pause <job>" }),
    ("update-max-failure-ratio", Only { value: "0", advice: "to tolerate more failed checks, raise --health-retries" }),
    ("update-order", ORDER),
    ("update-parallelism", Converted(values::parallelism, "Number of instances that an update replaces at a time; 0 for all")),
    ("user", Same),
    ("workdir", Same),
];

const CREATE: Table = &[
    ("config", Same),
    ("container-label", Renamed("label")),
    ("dns", Same),
    ("dns-option", Same),
    ("dns-search", Same),
    ("env", Same),
    ("env-file", Same),
    ("group", Renamed("group-add")),
    ("host", Renamed("add-host")),
    ("label", Same),
    ("mount", MOUNT),
    ("name", Same),
    ("network", Same),
    ("publish", PUBLISH),
    ("secret", Same),
    ("sysctl", Same),
    ("ulimit", Same),
];

const UPDATE: Table = &[
    ("config-add", Same),
    ("config-rm", Same),
    ("container-label-add", Renamed("label")),
    ("container-label-rm", Renamed("label-rm")),
    ("env-add", Renamed("env")),
    ("env-rm", Same),
    ("group-add", Same),
    ("host-add", Renamed("add-host")),
    ("image", Same),
    ("label-add", Renamed("label")),
    ("label-rm", Same),
    ("mount-add", MOUNT),
    ("mount-rm", Renamed("volume-rm")),
    ("publish-add", PUBLISH),
    ("secret-add", Same),
    ("secret-rm", Same),
    ("sysctl-add", Renamed("sysctl")),
    ("ulimit-add", Renamed("ulimit")),
    ("update-monitor", Renamed("monitor")),
];

/// The flags whose first letter is their short form.
const WITH_SHORT_FORM: &[&str] = &["env", "label", "publish", "user", "workdir"];

/// The flags of the tables that the user has given, each with its rule and its value.
pub struct TableFlags<const IS_UPDATE: bool>(Vec<(&'static str, Rule, String)>);

fn rows(is_update: bool) -> impl Iterator<Item = (&'static str, Rule)> {
    let own = if is_update { UPDATE } else { CREATE };
    own.iter().chain(SHARED).copied()
}

impl<const IS_UPDATE: bool> TableFlags<IS_UPDATE> {
    /// Returns Roost's flags.
    pub fn translate(&self) -> Result<Vec<String>> {
        let mut flags = Vec::new();
        for (name, rule, text) in &self.0 {
            values::check_no_template(name, text)?;
            match *rule {
                Same => flags.push(flag(name, text)),
                Switch => flags.push(format!("--{name}")),
                Limit(own) if text == "0" => flags.extend(IS_UPDATE.then(|| flag("reset", own))),
                Renamed(own) | Limit(own) => flags.push(flag(own, text)),
                Converted(convert, _) => flags.push(convert(text)?),
                Only { value, .. } if text == value => {}
                Only { value, advice } => {
                    return Err(Error::usage(format!("--{name} {text} is not possible: the only value is {value}")).hint(advice));
                }
            }
        }
        Ok(flags)
    }
}

fn define(name: &'static str, rule: Rule, command: &str) -> Arg {
    let help = match rule {
        Same | Switch => format!("As in {command}"),
        Renamed(own) => format!("Same as --{own} of {command}"),
        Limit(own) => format!("Same as --{own} of {command}; 0 for none"),
        Converted(_, help) => help.to_owned(),
        Only { value, .. } => format!("Only {value} is possible"),
    };
    let arg = Arg::new(name).long(name).short(name.chars().next().filter(|_| WITH_SHORT_FORM.contains(&name))).help(help);
    match rule {
        Switch => arg.action(ArgAction::SetTrue),
        _ => arg.action(ArgAction::Append).value_name("VALUE").allow_negative_numbers(true),
    }
}

impl<const IS_UPDATE: bool> Args for TableFlags<IS_UPDATE> {
    fn augment_args(command: Command) -> Command {
        command.args(rows(IS_UPDATE).map(|(name, rule)| define(name, rule, if IS_UPDATE { "job upgrade" } else { "job add" })))
    }

    fn augment_args_for_update(command: Command) -> Command {
        Self::augment_args(command)
    }
}

impl<const IS_UPDATE: bool> FromArgMatches for TableFlags<IS_UPDATE> {
    fn from_arg_matches(matches: &ArgMatches) -> Result<Self, clap::Error> {
        let mut given = Vec::new();
        for (name, rule) in rows(IS_UPDATE) {
            match rule {
                Switch => given.extend(matches.get_flag(name).then(|| (name, rule, String::new()))),
                _ => given.extend(matches.get_many::<String>(name).into_iter().flatten().map(|text| (name, rule, text.clone()))),
            }
        }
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
            for (name, rule) in rows(verb == "upgrade") {
                match rule {
                    Same | Switch => assert!(known.contains(&name), "{name}"),
                    Renamed(own) | Limit(own) => assert!(known.contains(&own), "{name}"),
                    Converted(..) | Only { .. } => {}
                }
            }
        }
    }
}

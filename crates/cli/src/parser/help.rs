//! The top-level help, which lists the commands in groups by task.

use clap::Command;
use std::fmt::Write as _;

/// The headings of the top-level help, each with its commands, the most common first. A test checks that every visible command
/// appears exactly once.
pub const GROUPS: &[(&str, &[&str])] = &[
    ("Common commands", &["up", "run", "job", "get", "ls", "show", "logs", "exec", "why", "rm"]),
    (
        "Containers",
        &["create", "start", "stop", "restart", "kill", "freeze", "unfreeze", "wait", "attach", "set", "rename", "prune"],
    ),
    ("Stacks", &["autopilot", "apply", "plan", "stack", "compose", "manifest"]),
    ("Autoscaling", &["autoscale", "fleet"]),
    ("Copying containers and their files", &["cp", "diff", "export", "clone", "snapshot", "move", "transfer"]),
    ("Images and apps", &["image", "build", "commit", "pull", "push", "login", "logout", "registry", "apps", "search"]),
    ("Sites and load balancers", &["webserver", "site", "certificates", "hosts", "lb", "vip", "vservice"]),
    (
        "Networks and discovery",
        &["publish", "unpublish", "port", "network", "rule", "policy", "ip", "service", "check", "endpoint"],
    ),
    ("Data and configuration", &["db", "volume", "share", "pool", "backup", "restore", "config", "secret"]),
    (
        "Monitoring",
        &[
            "ps",
            "inspect",
            "stats",
            "top",
            "ui",
            "alert",
            "events",
            "audit",
            "operation",
            "object",
            "metrics",
            "channel",
            "webhook",
        ],
    ),
    (
        "Servers and access",
        &[
            "server",
            "cluster",
            "rebalance",
            "drill",
            "join",
            "leave",
            "down",
            "project",
            "user",
            "whoami",
            "token",
            "sso",
            "kubeconfig",
            "docker-context",
            "dial-stdio",
            "context",
            "swarm",
            "node",
        ],
    ),
    ("Tools", &["sandbox", "doctor", "completion", "version"]),
];

/// Replaces the single command list in the help of `root` with [`GROUPS`]. `root` must already be built, so that its commands
/// have their descriptions.
pub fn with_grouped_help(root: Command) -> Command {
    let (heading, literal) = (*root.get_styles().get_header(), *root.get_styles().get_literal());
    let width = GROUPS.iter().flat_map(|(_, names)| *names).map(|name| name.len()).max().unwrap_or_default();
    let mut list = String::new();
    for (title, names) in GROUPS {
        let _ = writeln!(list, "{heading}{title}:{heading:#}");
        for command in names.iter().filter_map(|name| root.find_subcommand(name)) {
            let about = command.get_about().map(ToString::to_string).unwrap_or_default();
            let _ = writeln!(list, "  {literal}{:width$}{literal:#}  {about}", command.get_name());
        }
        list.push('\n');
    }
    root.help_template(format!(
        "{{about-with-newline}}\n{{usage-heading}} {{usage}}\n\n{list}{heading}Options:{heading:#}\n{{options}}{{after-help}}"
    ))
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::collections::BTreeMap;

    /// Longest description that fits beside its command in a terminal of 100 columns.
    const MAX_DESCRIPTION_CHARS: usize = 84;

    fn visible(command: &Command) -> impl Iterator<Item = &Command> {
        command.get_subcommands().filter(|one| !one.is_hide_set() && one.get_name() != "help")
    }

    #[test]
    fn the_help_shows_the_groups() {
        insta::assert_snapshot!(crate::definition().term_width(100).render_help().to_string());
    }

    #[test]
    fn every_command_is_in_one_group_and_fits_on_one_line() {
        let root = crate::definition();
        let mut listed: Vec<&str> = GROUPS.iter().flat_map(|(_, names)| *names).copied().collect();
        let mut defined: Vec<&str> = visible(&root).map(Command::get_name).collect();
        listed.sort_unstable();
        defined.sort_unstable();
        assert_eq!(listed, defined);
        for command in visible(&root) {
            let about = command.get_about().unwrap().to_string();
            assert!(about.chars().count() <= MAX_DESCRIPTION_CHARS, "{}: {about}", command.get_name());
        }
    }

    #[test]
    fn no_two_commands_share_a_description() {
        let root = crate::definition();
        let (mut open, mut seen) = (vec![("roost".to_owned(), &root)], BTreeMap::new());
        while let Some((name, command)) = open.pop() {
            let about = command.get_about().map(ToString::to_string).unwrap_or_default();
            assert!(!about.is_empty(), "{name} has no description");
            open.extend(visible(command).map(|below| (format!("{name} {}", below.get_name()), below)));
            assert_eq!(seen.insert(about, name.clone()), None, "{name} has the same description");
        }
        assert!(seen.len() > 200, "{}", seen.len());
    }
}

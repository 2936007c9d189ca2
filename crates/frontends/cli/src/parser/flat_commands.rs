//! Rewrites one-word ("flat") commands, such as Flockport's `addjob` and Docker's `rmi`, to their canonical form, such as
//! `job add`. Performs no I/O.

use api::resource::Kind;
use std::ffi::OsString;

/// The resource names that can follow a verb in a one-word command, as in `addjob` and `listjobs`.
const RESOURCES: &[&str] = &["job", "server", "image", "registry", "token", "pub", "snapshot", "service", "check", "volume"];
/// The verbs that can start a one-word command such as `addjob`, each with the subcommand that it stands for.
const VERBS: &[(&str, &str)] = &[
    ("add", "add"),
    ("del", "delete"),
    ("list", "list"),
    ("set", "set"),
    ("show", "show"),
    ("scale", "scale"),
    ("upgrade", "upgrade"),
    ("rollback", "rollback"),
];
/// The one-word commands that do not follow the verb-plus-resource pattern of `addjob`, each with the words that it expands to.
const IRREGULAR: &[(&str, &[&str])] = &[
    ("ugradejob", &["job", "upgrade"]),
    ("upgrade", &["job", "upgrade"]),
    ("scale", &["job", "scale"]),
    ("setsubnet", &["server", "set-subnet"]),
    ("setip", &["ip", "set"]),
    ("pub", &["publish"]),
    ("unpub", &["unpublish"]),
    ("listpubs", &["publish", "--list"]),
    ("drain", &["server", "drain"]),
    ("undrain", &["server", "undrain"]),
    ("restoresnapshot", &["snapshot", "restore"]),
    ("addws", &["webserver", "add"]),
    ("listws", &["webserver", "list"]),
    ("delws", &["webserver", "delete"]),
    ("showws", &["webserver", "show"]),
    ("addb", &["db", "add"]),
    ("addbackends", &["lb", "backends", "add"]),
    ("delbackends", &["lb", "backends", "delete"]),
    ("addhosts", &["hosts", "add"]),
    ("delhosts", &["hosts", "delete"]),
    ("pubservice", &["service", "publish"]),
    ("delpubservice", &["service", "unpublish"]),
    ("pubcheck", &["check", "publish"]),
    ("delpubcheck", &["check", "unpublish"]),
    ("addep", &["endpoint", "add"]),
    ("listep", &["endpoint", "list"]),
    ("delep", &["endpoint", "delete"]),
    ("unshare", &["share", "unmount"]),
    ("pubapp", &["site", "add"]),
    ("delapp", &["site", "delete"]),
    ("listapps", &["site", "list"]),
    ("pause", &["freeze"]),
    ("unpause", &["unfreeze"]),
    ("tag", &["image", "tag"]),
    ("rmi", &["image", "delete"]),
    ("images", &["image", "list"]),
    ("history", &["image", "history"]),
    ("save", &["image", "save"]),
    ("load", &["image", "load"]),
    ("import", &["image", "import"]),
    ("update", &["set"]),
    ("services", &["service", "list"]),
    ("servers", &["server", "list"]),
    ("jobs", &["job", "list"]),
];

/// The entries of [`IRREGULAR`] that come from Docker. Documentation and messages for Docker users may use these forms.
#[cfg(test)]
pub const FROM_DOCKER: &[&str] = &["history", "images", "import", "load", "pause", "rmi", "save", "tag", "unpause", "update"];

/// Docker's command groups whose subcommands are top-level commands in Roost. Each has pairs of a Docker subcommand and its Roost
/// command.
const DOCKER_GROUPS: &[(&str, &[(&str, &str)])] = &[
    ("container", &[("ls", "ps"), ("list", "ps"), ("ps", "ps"), ("prune", "prune")]),
    ("image", &[("inspect", "inspect")]),
    ("buildx", &[("build", "build")]),
    ("builder", &[("build", "build")]),
];
/// The subcommands of `docker container` that have the same name as a top-level command.
const CONTAINER_VERBS: &[&str] = &[
    "attach", "commit", "cp", "create", "diff", "exec", "export", "inspect", "kill", "logs", "pause", "port", "rename",
    "restart", "rm", "run", "start", "stats", "stop", "top", "unpause", "update", "wait",
];

/// Replaces a Docker group and its subcommand with the top-level command, for example `container ls` with `ps`.
fn ungroup(args: &mut Vec<OsString>, first: usize) {
    let word = |at: usize| args.get(at).and_then(|word| word.to_str());
    let (Some(noun), Some(verb)) = (word(first), word(first + 1)) else { return };
    let Some((_, verbs)) = DOCKER_GROUPS.iter().find(|(group, _)| *group == noun) else { return };
    let other = verbs.iter().find(|(theirs, _)| *theirs == verb).map(|(_, ours)| (*ours).to_owned());
    let same = || (noun == "container" && CONTAINER_VERBS.contains(&verb)).then(|| verb.to_owned());
    if let Some(verb) = other.or_else(same) {
        args.splice(first..=first + 1, [OsString::from(verb)]);
    }
}

/// Rewrites `share media s2` to `share mount media s2`. If no server follows the name, the line is left unchanged, and the name
/// is reported as a mistyped subcommand.
fn expand_share_shortcut(args: &mut Vec<OsString>, first: usize) {
    const OWN: [&str; 9] = ["add", "delete", "help", "list", "ls", "mount", "rm", "show", "unmount"];
    let is_name = |word: &str| !word.starts_with('-') && !OWN.contains(&word);
    if matches!(args.get(first..), Some([noun, name, _, ..]) if noun == "share" && name.to_str().is_some_and(is_name)) {
        args.insert(first + 1, "mount".into());
    }
}

/// Rewrites a one-word command (`addjob`) or a Docker command group (`container ls`) to its canonical form (`job add`, `ps`). The
/// other arguments are unchanged.
pub fn rewrite(mut args: Vec<OsString>) -> Vec<OsString> {
    let first = command_index(&args);
    // `help rmi` shows the help of `image delete`.
    let first = first + usize::from(args.get(first).is_some_and(|word| word == "help"));
    ungroup(&mut args, first);
    expand_share_shortcut(&mut args, first);
    let words = args.get(first).and_then(|word| word.to_str()).and_then(canonical);
    if let Some(words) = words {
        args.splice(first..=first, words.into_iter().map(OsString::from));
    }
    args
}

/// Returns the arguments from the command's name onwards, as the user typed them.
pub fn typed_command(args: &[OsString]) -> Vec<String> {
    args.iter().skip(command_index(args)).map(|word| word.to_string_lossy().into_owned()).collect()
}

/// Returns the index of the command's name, skipping leading global flags.
pub fn command_index(args: &[OsString]) -> usize {
    1 + super::flags::count_global_words(args.get(1..).unwrap_or_default())
}

/// Returns every resource name that a one-word command such as `addjob` can contain: [`RESOURCES`] and the API's resource kinds.
fn resource_names() -> impl Iterator<Item = &'static str> {
    RESOURCES.iter().copied().chain(Kind::ALL.iter().map(|kind| kind.as_str()))
}

/// Returns the names of all one-word ("flat") commands, such as `addjob` and `rmi`.
pub fn command_names() -> Vec<String> {
    let glued = VERBS.iter().flat_map(|(verb, _)| resource_names().map(move |noun| format!("{verb}{noun}")));
    glued.chain(IRREGULAR.iter().map(|(word, _)| (*word).to_owned())).collect()
}

fn canonical(word: &str) -> Option<Vec<String>> {
    if let Some((_, words)) = IRREGULAR.iter().find(|(flat, _)| *flat == word) {
        return Some(words.iter().map(|word| (*word).to_owned()).collect());
    }
    for (flat, verb) in VERBS {
        let Some(noun) = word.strip_prefix(flat) else { continue };
        let noun = noun.strip_suffix('s').unwrap_or(noun);
        if resource_names().any(|known| known == noun) {
            return Some(vec![noun.to_owned(), (*verb).to_owned()]);
        }
    }
    None
}

#[cfg(test)]
mod tests {
    use super::*;

    fn check(line: &str, expected: &str) {
        let args = line.split(' ').map(OsString::from).collect();
        let rewritten: Vec<_> = rewrite(args).into_iter().map(|word| word.to_string_lossy().into_owned()).collect();
        assert_eq!(rewritten.join(" "), expected);
    }

    #[test]
    fn flat_commands_are_rewritten() {
        check("roost addjob c1 5 -g a", "roost job add c1 5 -g a");
        check("roost help rmi", "roost help image delete");
        check("roost listjobs", "roost job list");
        check("roost showjob c1", "roost job show c1");
        check("roost scalejob c1 3", "roost job scale c1 3");
        check("roost ugradejob c1 -i 20", "roost job upgrade c1 -i 20");
        check("roost upgradejobs c1", "roost job upgrade c1");
        check("roost rollbackjob c1", "roost job rollback c1");
        check("roost deljob c1", "roost job delete c1");
        check("roost deljobs c1", "roost job delete c1");
        check("roost setsubnet s1 10.0.4.0/24", "roost server set-subnet s1 10.0.4.0/24");
        check("roost pub s1:ha1 80", "roost publish s1:ha1 80");
        check("roost addsnapshot c1 before", "roost snapshot add c1 before");
        check("roost listsnapshots c1", "roost snapshot list c1");
        check("roost restoresnapshot c1 before", "roost snapshot restore c1 before");
        check("roost delsnapshot c1 before", "roost snapshot delete c1 before");
        check("roost addservice c1 wordpress 80", "roost service add c1 wordpress 80");
        check("roost listservice c1", "roost service list c1");
        check("roost addcheck c1 mycheck tcp 80", "roost check add c1 mycheck tcp 80");
        check("roost services", "roost service list");
        check("roost drain s2", "roost server drain s2");
        check("roost --socket /a addjob c1 5", "roost --socket /a job add c1 5");
        check("roost --socket=/a listjobs", "roost --socket=/a job list");
    }

    #[test]
    fn docker_groups_are_rewritten_to_top_level_commands() {
        check("roost container ls -a", "roost ps -a");
        check("roost container rm -f c1", "roost rm -f c1");
        check("roost container pause c1", "roost freeze c1");
        check("roost image inspect web", "roost inspect web");
        check("roost image ls", "roost image ls");
        check("roost buildx build .", "roost build .");
        check("roost update --memory 64m c1", "roost set --memory 64m c1");
    }

    #[test]
    fn canonical_forms_and_everyday_verbs_stay() {
        check("roost job add c1 5", "roost job add c1 5");
        check("roost exec s2:c1 -- addjob", "roost exec s2:c1 -- addjob");
        check("roost start addjob", "roost start addjob");
    }
}

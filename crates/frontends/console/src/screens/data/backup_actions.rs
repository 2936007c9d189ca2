//! The actions that create, run, restore and delete backups, and that maintain their repositories.

use api::backup::{BackupForget, BackupRepair, BucketLookup, Location, Subject, log::Moment};
use api::resource::{Backup, Secret};
use api::{Error, Result, Timestamp};
use base64::{Engine as _, engine::general_purpose::STANDARD};
use serde_json::json;
use web::{Field, Input};

use crate::action::{Action, Change, Prompt};
use crate::context::{Context, segment};
use crate::screens::parts::{line, option, prompt, ready};

pub const PURPOSE: &str = "A backup saves data to an encrypted repository on a schedule, and proves it with a test restore.";

pub static ADD: Action = Action {
    id: "backup-add",
    label: "Create a backup",
    route: "PUT /v1/backups/x",
    is_dangerous: false,
    prompt: |cx| ready(Ok(ask_add(cx))),
    plan: |cx| ready(add(cx)),
};

pub static RUN: Action = Action {
    id: "backup-run",
    label: "Run now",
    route: "POST /v1/backups/x/run",
    is_dangerous: false,
    prompt: |cx| ready(ask(cx, "Run", "Saves a new restore point. The oldest one may then expire.")),
    plan: |cx| ready(start(cx, "run")),
};

pub static PROVE: Action = Action {
    id: "backup-prove",
    label: "Test",
    route: "POST /v1/backups/x/prove",
    is_dangerous: false,
    prompt: |cx| ready(ask(cx, "Test", "Restores a temporary copy of the newest restore point, and checks it.")),
    plan: |cx| ready(start(cx, "prove")),
};

pub static RESTORE: Action = Action {
    id: "backup-restore",
    label: "Restore",
    route: "POST /v1/backups/x/restore",
    is_dangerous: false,
    prompt: |cx| ready(ask_restore(cx, false)),
    plan: |cx| ready(restore(cx, false)),
};

pub static REPLACE: Action = Action {
    id: "backup-replace",
    label: "Restore in place",
    route: "POST /v1/backups/x/restore",
    is_dangerous: true,
    prompt: |cx| ready(ask_restore(cx, true)),
    plan: |cx| ready(restore(cx, true)),
};

pub static PRUNE: Action = Action {
    id: "backup-prune",
    label: "Prune",
    route: "POST /v1/backups/x/prune",
    is_dangerous: true,
    prompt: |cx| ready(ask_prune(cx)),
    plan: |cx| ready(start(cx, "prune")),
};

pub static FORGET: Action = Action {
    id: "backup-forget",
    label: "Remove",
    route: "POST /v1/backups/x/forget",
    is_dangerous: true,
    prompt: |cx| ready(ask_forget(cx)),
    plan: |cx| ready(forget(cx)),
};

pub static REPAIR: Action = Action {
    id: "backup-repair",
    label: "Repair",
    route: "POST /v1/backups/x/repair",
    is_dangerous: false,
    prompt: |cx| ready(ask_repair(cx)),
    plan: |cx| ready(repair(cx)),
};

pub static DELETE: Action = Action {
    id: "backup-delete",
    label: "Delete",
    route: "DELETE /v1/backups/x",
    is_dangerous: true,
    prompt: |cx| {
        ready(ask(cx, "Delete", "Nothing more is saved. The repository stays, but you need its passphrase to read it again."))
    },
    plan: |cx| ready(delete(cx)),
};

pub fn path(name: &str, rest: &str) -> String {
    format!("/v1/backups/{}{rest}", segment(name))
}

fn ask(cx: &Context, verb: &str, explanation: &str) -> Result<Prompt> {
    let name = cx.required("name")?;
    Ok(prompt(format!("{verb} backup {name}"), explanation, cx.href("/backup", &[("name", name)])))
}

fn start(cx: &Context, verb: &str) -> Result<Change> {
    let name = cx.required("name")?;
    Ok(Change::new("POST", path(name, &format!("/{verb}")), &["backup", verb, name]))
}

fn delete(cx: &Context) -> Result<Change> {
    let name = cx.required("name")?;
    Ok(Change { next: Some(cx.href("/backups", &[])), ..Change::new("DELETE", path(name, ""), &["backup", "delete", name]) })
}

fn ask_prune(cx: &Context) -> Result<Prompt> {
    let explanation =
        "Removes the expired restore points and unused data for good. This also works in a repository that is full.";
    Ok(Prompt { confirmation: Some(cx.value("name").to_owned()), ..ask(cx, "Prune", explanation)? })
}

fn ask_forget(cx: &Context) -> Result<Prompt> {
    let fields = vec![
        line("point", "Restore points").value(cx.value("point")).help("Separate several with spaces.").required(),
        Field::new("force", "Also remove protected points", Input::Check)
            .help("Those that are held, the last proven or complete one, and those of other backups."),
    ];
    let asked = ask(cx, "Remove restore points of", "The points, and the data that only they need, do not go to the trash.")?;
    Ok(Prompt { fields, confirmation: Some(cx.value("name").to_owned()), ..asked })
}

fn forget(cx: &Context) -> Result<Change> {
    let (mut change, force) = (start(cx, "forget")?, cx.flag("force"));
    let points: Vec<String> = cx.required("point")?.split_whitespace().map(str::to_owned).collect();
    change.command.extend(points.iter().cloned().chain(force.then(|| "--force".to_owned())));
    Ok(Change { body: json!(BackupForget { points, force }), ..change })
}

fn ask_repair(cx: &Context) -> Result<Prompt> {
    let unlock = Field::new("unlock", "First remove all locks", Input::Check)
        .help("This can damage the repository if another machine still uses it.");
    let explanation = "Reads the whole repository, and takes corrupt files out of use. The next run saves their data again.";
    Ok(Prompt { fields: vec![unlock], ..ask(cx, "Repair", explanation)? })
}

fn repair(cx: &Context) -> Result<Change> {
    let (mut change, unlock) = (start(cx, "repair")?, cx.flag("unlock"));
    change.command.extend(unlock.then(|| "--unlock".to_owned()));
    Ok(Change { body: json!(BackupRepair { unlock }), ..change })
}

fn ask_add(cx: &Context) -> Prompt {
    let styles = [("", "automatic"), ("dns", "bucket.host"), ("path", "host/bucket")];
    let styles = Input::Choice(styles.map(|(value, label)| (value.to_owned(), label.to_owned())).into());
    let fields = vec![
        line("subject", "What to save")
            .value(cx.value("subject"))
            .help("volume/NAME, db/NAME, job/NAME, container/NAME or cluster.")
            .required(),
        line("to", "Repository").help("An absolute path, sftp:user@host:/path or s3:https://host/bucket/path.").required(),
        Field::new("passphrase", "Passphrase", Input::Password)
            .help("Keep it outside the cluster. Nothing can be restored without it.")
            .required(),
        Field::new("repeated", "Repeat the passphrase", Input::Password).required(),
        line("name", "Name").help("Default: the name of what is saved."),
        line("every", "Run every").value("1d"),
        Field::new("keep", "Restore points to keep", Input::Number).value("7"),
        Field::new("continuous", "Continuous", Input::Check)
            .help("For a database: also save its log every 30 seconds, so that it can be restored to any second."),
        Field::new("credentials", "Credentials", Input::Lines).help("For SFTP, a private key. For S3, a credentials file."),
        Field::new("known-hosts", "Known hosts", Input::Lines).help("For SFTP, the host's lines of a known_hosts file."),
        line("s3-region", "S3 region").help("Such as eu-west-1. Default: the one that the server names."),
        Field::new("s3-lookup", "S3 look-up style", styles).help("How requests name the bucket."),
    ];
    Prompt { fields, ..prompt("Create a backup".to_owned(), PURPOSE, cx.href("/backups", &[])) }
}

fn add(cx: &Context) -> Result<Change> {
    let (subject, to) = (cx.required("subject")?, cx.required("to")?);
    let mut spec = Backup::new(subject.parse()?, to.to_owned());
    let mut change = Change::new("PUT", String::new(), &["backup", "add", subject, "--to", to]);
    let name =
        option(cx, &mut change, "name").map_or_else(|| api::primitives::name::host_label(spec.subject.name()), str::to_owned);
    if let Some(every) = option(cx, &mut change, "every") {
        spec.every = every.parse()?;
    }
    if let Some(keep) = option(cx, &mut change, "keep") {
        spec.keep = keep.parse().map_err(|_| Error::usage("the number of restore points must be a whole number"))?;
    }
    spec.continuous = cx.flag("continuous");
    change.command.extend(spec.continuous.then(|| "--continuous".to_owned()));
    let (region, lookup) = (option(cx, &mut change, "s3-region"), option(cx, &mut change, "s3-lookup"));
    add_s3_settings(&mut spec, region, lookup)?;
    let passphrase = cx.required("passphrase")?.trim();
    if passphrase != cx.value("repeated").trim() {
        return Err(Error::usage("the two passphrases differ: type both again"));
    }
    spec.passphrase = secret(passphrase);
    let flags = add_credentials(&mut spec, cx.value("credentials"), cx.value("known-hosts"))?;
    change.command.extend(flags.into_iter().map(str::to_owned));
    let next = Some(cx.href("/backup", &[("name", name.as_str())]));
    Ok(Change { path: path(&name, "?generation=0"), body: json!(spec), next, ..change })
}

fn add_s3_settings(spec: &mut Backup, region: Option<&str>, lookup: Option<&str>) -> Result<()> {
    if region.or(lookup).is_some() && Location::parse(&spec.to)? != Location::S3 {
        return Err(Error::usage("a region and a look-up style need an S3 repository"));
    }
    spec.s3_region = region.map(str::to_owned);
    spec.s3_lookup = lookup.map(str::parse::<BucketLookup>).transpose()?;
    Ok(())
}

fn secret(text: &str) -> Secret {
    Secret { value: Some(STANDARD.encode(text)), sealed: None }
}

/// Adds the pasted files to the spec, and returns the flags with which the command reads them.
fn add_credentials(spec: &mut Backup, credentials: &str, known_hosts: &str) -> Result<Vec<&'static str>> {
    let file = |text: &str| Some(text.trim().to_owned()).filter(|text| !text.is_empty());
    spec.credentials = file(credentials).as_deref().map(secret);
    spec.known_hosts = file(known_hosts);
    let (location, mut flags) = (Location::parse(&spec.to)?, vec!["--passphrase-file", "passphrase.txt"]);
    if spec.known_hosts.is_some() {
        if !matches!(location, Location::Sftp { .. }) {
            return Err(Error::usage("known hosts need an SFTP repository"));
        }
        flags.extend(["--known-hosts", "known_hosts"]);
    }
    match location {
        _ if spec.credentials.is_none() => {}
        Location::Sftp { .. } => flags.extend(["--ssh-key", "ssh_key"]),
        Location::S3 => flags.extend(["--s3-credentials", "credentials"]),
        Location::Directory(_) => return Err(Error::usage("credentials need an SFTP or S3 repository")),
    }
    Ok(flags)
}

fn ask_restore(cx: &Context, replace: bool) -> Result<Prompt> {
    let mut fields = vec![
        line("point", "Restore point").value(cx.value("point")).help("Default: the newest."),
        line("at", "Time").help("For a database with a continuous backup: a time in UTC, such as 2027-01-02 14:03, or latest."),
        line("only", "Only this object").help("Such as volume/data. A backup of the cluster needs this."),
        line("from", "From server").help("Needed only if several servers had the object."),
        line("server", "To server").help("Default: the object's current or last server."),
    ];
    if replace {
        fields.push(line("path", "Only this file or directory"));
        let asked = ask(
            cx,
            "Restore in place from",
            "The saved data replaces the present data. Changes since the restore point are lost. \
             First stop whatever uses the data, unless you restore only a file or directory.",
        )?;
        return Ok(Prompt { fields, confirmation: Some(cx.value("name").to_owned()), ..asked });
    }
    fields.insert(0, line("as", "New name").help("Leave it empty only if the original no longer exists."));
    Ok(Prompt {
        fields,
        ..ask(cx, "Restore from", "Restores a copy or a deleted object. To overwrite the original, use \"Restore in place\".")?
    })
}

fn restore(cx: &Context, replace: bool) -> Result<Change> {
    let mut change = start(cx, "restore")?;
    let only = option(cx, &mut change, "only").map(str::parse::<Subject>).transpose()?;
    let mut body = json!({ "only": only, "replace": replace });
    // Only the fields of this form count, so that a link cannot add one that the user does not see.
    let own = if replace { ("path", "path") } else { ("as", "name") };
    for (flag, key) in [own, ("point", "point"), ("from", "from"), ("server", "server")] {
        body[key] = json!(option(cx, &mut change, flag));
    }
    if let Some(moment) = parse_moment(cx.value("at"))? {
        // The command would read a time without a zone in that of its machine.
        let argument = if let Moment::Time(at) = moment { at.to_string() } else { "latest".to_owned() };
        body["at"] = json!(moment);
        change.command.extend(["--at".to_owned(), argument]);
    }
    change.command.extend(replace.then(|| "--replace".to_owned()));
    Ok(Change { body, ..change })
}

/// Parses the time of a restore, unless it is empty. A time without a zone is in UTC, like those that the pages show.
fn parse_moment(text: &str) -> Result<Option<Moment>> {
    match text.trim().trim_end_matches(" UTC") {
        "" => Ok(None),
        "latest" => Ok(Some(Moment::Latest)),
        time => {
            let at = Timestamp::parse(time).or_else(|| Timestamp::parse(&format!("{time}Z")));
            let invalid = || Error::usage("the time is not valid: write one such as 2027-01-02 14:03, or latest");
            at.map(|at| Some(Moment::Time(at))).ok_or_else(invalid)
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_pasted_key_stays_out_of_the_command() {
        let mut spec = Backup::new(Subject::Cluster, "sftp:me@host:/saved".to_owned());
        let flags = add_credentials(&mut spec, "one\ntwo\n", " ").unwrap();
        assert_eq!(flags, ["--passphrase-file", "passphrase.txt", "--ssh-key", "ssh_key"]);
        assert_eq!(spec.credentials.unwrap().value, secret("one\ntwo").value);
    }

    #[test]
    fn only_a_bucket_takes_a_region_and_a_look_up_style() {
        let mut spec = Backup::new(Subject::Cluster, "s3:https://host/bucket".to_owned());
        assert!(add_s3_settings(&mut spec, None, Some("other")).is_err());
        add_s3_settings(&mut spec, Some("eu-west-1"), Some("dns")).unwrap();
        assert_eq!((spec.s3_region.as_deref(), spec.s3_lookup), (Some("eu-west-1"), Some(BucketLookup::Dns)));
        let mut spec = Backup::new(Subject::Cluster, "/saved".to_owned());
        assert!(add_s3_settings(&mut spec, Some("eu-west-1"), None).is_err());
        assert!(add_s3_settings(&mut spec, None, None).is_ok());
    }

    #[test]
    fn a_time_without_a_zone_is_in_utc() {
        for text in ["2023-11-14 22:13", " 2023-11-14 22:13:00 UTC", "2023-11-14T23:13:00+01:00"] {
            assert_eq!(parse_moment(text).unwrap(), Some(Moment::Time(Timestamp(1_699_999_980_000))), "{text}");
        }
        assert_eq!(["", "latest"].map(|text| parse_moment(text).unwrap()), [None, Some(Moment::Latest)]);
        assert!(parse_moment("yesterday").is_err());
    }

    #[test]
    fn a_directory_takes_no_credentials() {
        let mut spec = Backup::new(Subject::Cluster, "/saved".to_owned());
        assert!(add_credentials(&mut spec, "key", "").is_err());
        assert!(add_credentials(&mut spec, "", "host").is_err());
        assert!(add_credentials(&mut spec, "", "").is_ok());
    }
}

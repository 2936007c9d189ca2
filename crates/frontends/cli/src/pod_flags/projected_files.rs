//! The flags that mount configs and secrets in a container as files ("projected files").

use api::{
    Error, Name, Result,
    spec::{OnChange, ProjectedFile, Source},
};
use clap::Args;
use std::str::FromStr;

/// The flags that mount configs and secrets in a container as files.
#[derive(Args, Clone, Default)]
pub struct ProjectedFileArgs {
    /// Mount a config as a file, such as nginx:/etc/nginx/nginx.conf (default path: /NAME)
    #[arg(long, value_name = "NAME[:PATH]", value_parser = FileArg::config)]
    pub config: Vec<FileArg>,
    /// Mount a secret as a file, such as db-password (default path: /run/secrets/NAME)
    #[arg(long, value_name = "NAME[:PATH]", value_parser = FileArg::secret)]
    pub secret: Vec<FileArg>,
    /// Action when a mounted config or secret changes: signal:HUP, exec:nginx -s reload, or restart (default: no action)
    #[arg(long, value_name = "WHAT")]
    pub on_change: Option<OnChangeArg>,
}

impl ProjectedFileArgs {
    /// Returns the files that `--config` and `--secret` mount, configs first.
    pub fn files(&self) -> Vec<ProjectedFile> {
        self.config.iter().chain(&self.secret).map(|FileArg(file)| file.clone()).collect()
    }
}

/// The flags that add and remove a job's mounted configs and secrets, as in `docker service update`.
#[derive(Args)]
pub struct ProjectedFileChanges {
    /// Same as --config
    #[arg(long, value_name = "NAME[:PATH]", value_parser = FileArg::config)]
    config_add: Vec<FileArg>,
    /// Remove a config from the job
    #[arg(long, value_name = "NAME")]
    config_rm: Vec<Name>,
    /// Same as --secret
    #[arg(long, value_name = "NAME[:PATH]", value_parser = FileArg::secret)]
    secret_add: Vec<FileArg>,
    /// Remove a secret from the job
    #[arg(long, value_name = "NAME")]
    secret_rm: Vec<Name>,
}

impl ProjectedFileChanges {
    /// Returns the files to add.
    pub fn added(&self) -> Vec<ProjectedFile> {
        self.config_add.iter().chain(&self.secret_add).map(|FileArg(file)| file.clone()).collect()
    }

    /// Returns the configs and secrets to remove.
    pub fn removed(&self) -> Vec<Source> {
        self.config_rm.iter().cloned().map(Source::Config).chain(self.secret_rm.iter().cloned().map(Source::Secret)).collect()
    }
}

/// The default permissions of a mounted config or secret, the same as in Docker.
const DEFAULT_MODE: u32 = 0o444;

/// The value of `--config` or `--secret`: `NAME`, `NAME:PATH`, or Docker's `source=…,target=…,uid=…,gid=…,mode=0440`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FileArg(pub ProjectedFile);

impl FileArg {
    pub fn config(text: &str) -> Result<Self> {
        Self::parse_with_defaults(text, "config", "/", Source::Config)
    }

    pub fn secret(text: &str) -> Result<Self> {
        Self::parse_with_defaults(text, "secret", "/run/secrets/", Source::Secret)
    }

    fn parse_with_defaults(text: &str, kind: &str, default_dir: &str, source: fn(Name) -> Source) -> Result<Self> {
        let words = text.contains('=');
        let (name, target) = text.split_once(':').filter(|_| !words).map_or((text, None), |(name, place)| (name, Some(place)));
        let mut said = FileFields { name: if words { "" } else { name }, target, mode: DEFAULT_MODE, ..FileFields::default() };
        if words {
            text.split(',').try_for_each(|pair| said.set_field(pair))?;
        }
        let name = Name::parse(kind, said.name)?;
        // As in Docker, a relative target is placed in the default directory.
        let place = said.target.unwrap_or(name.as_str());
        let path = if place.starts_with('/') { place.to_owned() } else { format!("{default_dir}{place}") };
        Ok(Self(ProjectedFile { path, from: source(name), mode: said.mode, uid: said.uid, gid: said.gid }))
    }
}

/// The fields parsed from the value of `--config` or `--secret`.
#[derive(Default)]
struct FileFields<'a> {
    name: &'a str,
    target: Option<&'a str>,
    mode: u32,
    uid: u32,
    gid: u32,
}

impl<'a> FileFields<'a> {
    fn set_field(&mut self, pair: &'a str) -> Result<()> {
        let (key, value) = pair.split_once('=').unwrap_or((pair, ""));
        let number = |radix| {
            u32::from_str_radix(value, radix)
                .map_err(|_| Error::usage(format!("{pair:?} is not a number: write it as in uid=1000 or mode=0440")))
        };
        match key {
            "source" | "src" => self.name = value,
            "target" | "dst" | "destination" => self.target = Some(value),
            "mode" => self.mode = number(8)?,
            "uid" => self.uid = number(10)?,
            "gid" => self.gid = number(10)?,
            _ => return Err(Error::usage(format!("{key:?} is not a known key: use source, target, mode, uid and gid"))),
        }
        Ok(())
    }
}

/// The value of `--on-change`: how a container is notified when a mounted config or secret changes.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct OnChangeArg(pub OnChange);

impl FromStr for OnChangeArg {
    type Err = Error;

    fn from_str(text: &str) -> Result<Self> {
        let command = || crate::parser::shell_command::command(text.strip_prefix("exec:")?).filter(|words| !words.is_empty());
        match (text.split_once(':'), command()) {
            (None, _) if text == "restart" => Ok(Self(OnChange::Restart)),
            (Some(("signal", name)), _) if base::signals::number(name).is_some() => Ok(Self(OnChange::Signal(name.to_owned()))),
            (_, Some(words)) => Ok(Self(OnChange::Exec(words))),
            _ => Err(Error::usage(format!(
                "{text:?} is not an action for --on-change: use signal:HUP, exec:nginx -s reload, or restart"
            ))),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn files_are_parsed_in_short_and_in_key_value_form() {
        let file = |read: fn(&str) -> Result<FileArg>, text: &str| {
            read(text).map(|FileArg(file)| format!("{} {:o} {}:{}", file.path, file.mode, file.uid, file.gid)).unwrap_or_default()
        };
        for (text, expected) in [
            ("nginx", "/nginx 444 0:0"),
            ("nginx:/etc/nginx.conf", "/etc/nginx.conf 444 0:0"),
            ("source=nginx,target=/etc/nginx.conf,mode=0440,uid=33,gid=34", "/etc/nginx.conf 440 33:34"),
            ("src=nginx", "/nginx 444 0:0"),
            ("source=nginx,mode=9", ""),
            ("source=nginx,size=9", ""),
            ("target=/a", ""),
            ("", ""),
        ] {
            assert_eq!(file(FileArg::config, text), expected, "{text}");
        }
        assert_eq!(file(FileArg::secret, "db"), "/run/secrets/db 444 0:0");
        assert_eq!(file(FileArg::secret, "source=db,target=password"), "/run/secrets/password 444 0:0");
    }

    #[test]
    fn on_change_actions_are_parsed() {
        let told = |text: &str| text.parse::<OnChangeArg>().map(|OnChangeArg(what)| what).ok();
        assert_eq!(told("signal:HUP"), Some(OnChange::Signal("HUP".to_owned())));
        assert_eq!(told("exec:nginx -s reload"), Some(OnChange::Exec(["nginx", "-s", "reload"].map(str::to_owned).into())));
        let shell = OnChange::Exec(["/bin/sh", "-c", "cat /c > /seen"].map(str::to_owned).into());
        assert_eq!(told("exec:/bin/sh -c 'cat /c > /seen'"), Some(shell));
        assert_eq!(told("restart"), Some(OnChange::Restart));
        for bad in ["", "exec:sh -c '", "signal:", "signal:NO", "exec: ", "reload"] {
            assert_eq!(told(bad), None, "{bad}");
        }
    }
}

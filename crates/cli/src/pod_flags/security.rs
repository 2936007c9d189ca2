//! Flags about what a container may do beyond its own walls.

use api::{
    Error, Result,
    spec::{Device, DeviceRule, Privileges, is_cdi_name},
};
use clap::{Args, ValueEnum};
use std::str::FromStr;

/// Rights. `--privileged` is a flag of system containers too, and stands with those.
#[derive(Args, Clone, Default)]
pub struct SecurityFlags {
    /// Give it a capability beside the default ones: NET_ADMIN, or ALL
    #[arg(long, value_name = "NAME")]
    pub cap_add: Vec<String>,
    /// Take a capability from it: CHOWN, or ALL
    #[arg(long, value_name = "NAME")]
    pub cap_drop: Vec<String>,
    /// Give it a device of the server: /dev/fuse, /dev/sda:/dev/xvda:rw, or by its description: nvidia.com/gpu=0
    #[arg(long, value_name = "PATH")]
    pub device: Vec<DeviceArg>,
    /// Give it graphics cards that are described in /etc/cdi: all, 2, device=0
    #[arg(long, value_name = "WHICH")]
    pub gpus: Option<GpusArg>,
    /// Let it use devices by their numbers, which it makes files of itself: 'c 42:* rmw'
    #[arg(long, value_name = "RULE")]
    pub device_cgroup_rule: Vec<DeviceRule>,
    /// A further group of its user
    #[arg(long, value_name = "GROUP")]
    pub group_add: Vec<String>,
    /// no-new-privileges[=false], seccomp=unconfined, systempaths=unconfined
    #[arg(long, value_name = "OPTION")]
    pub security_opt: Vec<SecurityArg>,
    /// Root inside is nobody outside; with =host, it is root
    #[arg(long, value_enum, value_name = "MODE", num_args = 0..=1, require_equals = true, default_missing_value = "private")]
    pub userns: Option<UsernsMode>,
}

/// A device by its path, or by the name that a description has for it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum DeviceArg {
    /// A file of the server.
    Path(Device),
    /// Kind and name.
    Named(String),
}

impl FromStr for DeviceArg {
    type Err = Error;
    fn from_str(text: &str) -> Result<Self> {
        if is_cdi_name(text) { Ok(Self::Named(text.to_owned())) } else { text.parse().map(Self::Path) }
    }
}

impl DeviceArg {
    fn path(&self) -> Option<Device> {
        if let Self::Path(device) = self { Some(device.clone()) } else { None }
    }

    fn name(&self) -> Option<String> {
        if let Self::Named(name) = self { Some(name.clone()) } else { None }
    }
}

/// Graphics cards as docker asks for them: `all`, `2`, `device=0,1`, `"device=0",capabilities=utility`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct GpusArg(Vec<String>);

/// More cards are in no server.
const MAX_GPUS: u32 = 64;

impl FromStr for GpusArg {
    type Err = Error;
    fn from_str(text: &str) -> Result<Self> {
        let wrong = || Error::usage(format!("{text:?} are no graphics cards: write all, a number, or device=0"));
        let count = |word: &str| -> Result<Vec<String>> {
            if matches!(word, "all" | "-1") {
                return Ok(vec!["all".to_owned()]);
            }
            let count = word.parse().ok().filter(|count| (1..=MAX_GPUS).contains(count)).ok_or_else(wrong)?;
            Ok((0..count).map(|number| number.to_string()).collect())
        };
        let (mut names, mut key) = (Vec::new(), "count");
        for word in text.split(',').map(|word| word.trim_matches('"')) {
            let value = match word.split_once('=') {
                Some((own, value)) => {
                    key = own;
                    value
                }
                // The list that a key began goes on.
                None => word,
            };
            match key {
                "count" => names.extend(count(value)?),
                "device" if !value.is_empty() => names.push(value.to_owned()),
                // What can be done with a card is in its description.
                "capabilities" | "driver" | "options" => {}
                _ => return Err(wrong()),
            }
        }
        Ok(Self(if names.is_empty() { vec!["0".to_owned()] } else { names }))
    }
}

impl GpusArg {
    fn names(&self) -> impl Iterator<Item = String> + '_ {
        self.0.iter().map(|name| format!("gpu={name}"))
    }
}

/// Whose users those of a container are.
#[derive(Clone, Copy, PartialEq, Eq, ValueEnum)]
pub enum UsernsMode {
    /// Its own
    Private,
    /// The server's
    Host,
}

/// A security option as docker writes it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SecurityArg {
    /// Whether programs may give their callers more rights.
    NewPrivileges(bool),
    /// No system call filter.
    Unfiltered,
    /// Nothing of `/proc` and `/sys` hidden.
    Unmasked,
    /// It names a mechanism that is not used here, and asks for less of it.
    Ignored,
}

impl FromStr for SecurityArg {
    type Err = Error;
    fn from_str(text: &str) -> Result<Self> {
        // Older lines have a colon.
        let (key, value) = text.split_once(['=', ':']).unwrap_or((text, "true"));
        match (key, value) {
            ("no-new-privileges", "true") => Ok(Self::NewPrivileges(false)),
            ("no-new-privileges", "false") => Ok(Self::NewPrivileges(true)),
            ("seccomp", "unconfined") => Ok(Self::Unfiltered),
            ("systempaths", "unconfined") => Ok(Self::Unmasked),
            ("seccomp", "builtin") | ("apparmor", "unconfined" | "docker-default") | ("label", _) => Ok(Self::Ignored),
            ("seccomp", _) => Err(Error::usage(
                "system call filters of your own are not taken: leave it out for Roost's, or use seccomp=unconfined for none",
            )),
            ("apparmor", _) => Err(Error::usage("AppArmor profiles of your own are not taken: leave the option out")),
            _ => Err(Error::usage(format!(
                "{text:?} is not a security option: use no-new-privileges, seccomp=unconfined or systempaths=unconfined"
            ))),
        }
    }
}

impl SecurityFlags {
    /// As the API wants them.
    pub fn rights(&self) -> Privileges {
        Privileges {
            add: self.cap_add.iter().map(|name| normalise_capability(name)).collect(),
            drop: self.cap_drop.iter().map(|name| normalise_capability(name)).collect(),
            devices: self.device.iter().filter_map(DeviceArg::path).collect(),
            described: self.device.iter().filter_map(DeviceArg::name).chain(self.gpus.iter().flat_map(GpusArg::names)).collect(),
            device_rules: self.device_cgroup_rule.clone(),
            groups: self.group_add.clone(),
            ..rights_from_options(&self.security_opt)
        }
    }

    /// Root inside is nobody outside.
    pub fn user_namespace(&self) -> bool {
        self.userns == Some(UsernsMode::Private)
    }
}

/// Rights that come of security options, of which the last of a kind counts.
pub fn rights_from_options(options: &[SecurityArg]) -> Privileges {
    let last = |wanted: fn(&SecurityArg) -> Option<bool>| options.iter().filter_map(wanted).next_back().unwrap_or(false);
    Privileges {
        new_privileges: last(|option| match option {
            SecurityArg::NewPrivileges(may) => Some(*may),
            _ => None,
        }),
        unfiltered: last(|option| (*option == SecurityArg::Unfiltered).then_some(true)),
        unmasked: last(|option| (*option == SecurityArg::Unmasked).then_some(true)),
        ..Privileges::default()
    }
}

/// `cap_net_admin` and `NET_ADMIN` are one.
fn normalise_capability(name: &str) -> String {
    let name = name.to_ascii_uppercase();
    name.strip_prefix("CAP_").unwrap_or(&name).to_owned()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn gpus_are_parsed_in_docker_syntax() {
        let cards = |text: &str| text.parse::<GpusArg>().map(|GpusArg(names)| names.join(" ")).ok();
        for (text, names) in
            [("all", "all"), ("2", "0 1"), ("\"device=1,GPU-7\"", "1 GPU-7"), ("all,capabilities=compute,utility", "all")]
        {
            assert_eq!(cards(text).as_deref(), Some(names), "{text}");
        }
        for bad in ["", "0", "x", "device=", "colour=red"] {
            assert_eq!(cards(bad), None, "{bad}");
        }
        assert_eq!("nvidia.com/gpu=0".parse::<DeviceArg>().unwrap(), DeviceArg::Named("nvidia.com/gpu=0".to_owned()));
        assert!("/dev/fuse:rw".parse::<DeviceArg>().unwrap().path().is_some());
    }

    #[test]
    fn security_options_as_docker_writes_them() {
        let rights = |options: &[&str]| {
            let security_opt = options.iter().map(|option| option.parse().unwrap()).collect();
            SecurityFlags { security_opt, cap_add: vec!["cap_net_admin".to_owned()], ..SecurityFlags::default() }.rights()
        };
        assert_eq!(rights(&[]).add, ["NET_ADMIN"]);
        assert!(!rights(&["no-new-privileges"]).new_privileges && rights(&["no-new-privileges:false"]).new_privileges);
        assert!(rights(&["seccomp=unconfined"]).unfiltered && !rights(&["apparmor=unconfined"]).unfiltered);
        for bad in ["", "seccomp=/profile.json", "apparmor=mine", "x=y"] {
            assert!(bad.parse::<SecurityArg>().is_err(), "{bad}");
        }
    }
}

//! Parses `RUN --mount`, which mounts files only while the command runs.

use crate::{error::Problem, expand::is_plain, suggest};

const TYPES: [&str; 5] = ["bind", "cache", "secret", "ssh", "tmpfs"];
const SHARING_MODES: [&str; 3] = ["shared", "private", "locked"];
/// Every accepted mount key, with its canonical name.
const KEYS: [(&str, &str); 19] = [
    ("type", "type"),
    ("from", "from"),
    ("source", "source"),
    ("src", "source"),
    ("target", "target"),
    ("dst", "target"),
    ("destination", "target"),
    ("readonly", "ro"),
    ("ro", "ro"),
    ("readwrite", "rw"),
    ("rw", "rw"),
    ("id", "id"),
    ("sharing", "sharing"),
    ("required", "required"),
    ("size", "size"),
    ("mode", "mode"),
    ("uid", "uid"),
    ("gid", "gid"),
    ("env", "env"),
];

/// The type of a mount, which determines the keys that it accepts.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Type {
    /// Files from the context, a stage or an image.
    #[default]
    Bind,
    /// A cache directory that persists between builds.
    Cache,
    /// A build secret, exposed as a file or an environment variable.
    Secret,
    /// A temporary file system in memory.
    Tmpfs,
}

impl Type {
    const fn name(self) -> &'static str {
        match self {
            Self::Bind => "bind",
            Self::Cache => "cache",
            Self::Secret => "secret",
            Self::Tmpfs => "tmpfs",
        }
    }

    const fn keys(self) -> &'static [&'static str] {
        match self {
            Self::Bind => &["target", "source", "from", "ro", "rw"],
            Self::Cache => &["target", "id", "ro", "rw", "sharing", "from", "source", "mode", "uid", "gid"],
            Self::Secret => &["id", "source", "target", "env", "required", "mode", "uid", "gid", "ro", "rw"],
            Self::Tmpfs => &["target", "size", "ro", "rw"],
        }
    }
}

/// How concurrent builds share a cache mount.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Sharing {
    /// All builds use the same cache at the same time.
    #[default]
    Shared,
    /// Each concurrent writer gets a separate cache.
    Private,
    /// One build uses the cache at a time, and the others wait.
    Locked,
}

/// The validated options of one `--mount`. The target is not yet resolved against the working directory.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct MountOptions {
    pub kind: Type,
    /// The stage or image to mount from.
    pub from: Option<String>,
    /// The path within `from`, or the name of a secret.
    pub source: Option<String>,
    /// The path in the container. The default is the working directory.
    pub target: Option<String>,
    pub read_only: bool,
    /// The name of the cache or secret.
    pub id: Option<String>,
    /// The sharing mode of a cache mount.
    pub sharing: Sharing,
    /// Whether the build fails if the secret was not passed.
    pub required: bool,
    /// The size limit of a tmpfs mount, in bytes.
    pub size: Option<u64>,
    /// The permissions of the cache directory or secret file.
    pub mode: Option<u32>,
    pub uid: Option<u32>,
    pub gid: Option<u32>,
    /// The environment variable that receives the secret.
    pub env: Option<String>,
}

/// Validates a `--mount` value as far as possible before its variables are expanded.
pub fn check(text: &str) -> Result<(), Problem> {
    if is_plain(text) { parse_mount(text, &|value| Ok(value.to_owned())).map(|_| ()) } else { parse_origin(text).map(|_| ()) }
}

/// Returns the stage or image in a mount's `from` key. It may not contain variables, because it determines which stages are
/// built.
pub fn parse_origin(text: &str) -> Result<Option<String>, Problem> {
    let mut from = None;
    for field in split_fields(text) {
        if let Some((key, value)) = field.split_once('=')
            && key.eq_ignore_ascii_case("from")
        {
            from = Some(require_literal("--mount=from", value)?);
        }
    }
    Ok(from)
}

/// Returns a `from` value unchanged, or an error if it is empty or contains a variable.
pub fn require_literal(what: &'static str, value: &str) -> Result<String, Problem> {
    if value.is_empty() {
        Err(Problem::EmptyFrom { what })
    } else if value.contains('$') {
        Err(Problem::VariableFrom { what, value: value.to_owned() })
    } else {
        Ok(value.to_owned())
    }
}

/// A function that expands the variables in a value.
pub type Expand<'a> = &'a dyn Fn(&str) -> Result<String, Problem>;

/// Parses a `--mount` value, and expands its variables with `expand`.
pub fn parse_mount(text: &str, expand: Expand<'_>) -> Result<MountOptions, Problem> {
    let mut values: Vec<(&'static str, Option<String>)> = Vec::new();
    for field in split_fields(text) {
        let (key, value) = field.split_once('=').map_or((field.as_str(), None), |(key, value)| (key, Some(value)));
        let key = canonical_key(key, text)?;
        let value = match value {
            Some(value) if key == "from" => Some(require_literal("--mount=from", value)?),
            Some(value) => Some(expand(value)?),
            None if ["ro", "rw", "required"].contains(&key) => None,
            None => return Err(Problem::MountValue { key }),
        };
        if values.iter().any(|(other, _)| *other == key) {
            return Err(Problem::MountTwice { key });
        }
        values.push((key, value));
    }
    let text = |key: &str| values.iter().find(|(known, _)| *known == key).and_then(|(_, value)| value.clone());
    let kind = parse_type(text("type").as_deref())?;
    if let Some((key, _)) = values.iter().find(|(key, _)| *key != "type" && !kind.keys().contains(key)) {
        return Err(Problem::MountKey { key, kind: kind.name() });
    }
    let switch = |key: &'static str| match values.iter().find(|(known, _)| *known == key) {
        None => Ok(None),
        Some((_, None)) => Ok(Some(true)),
        Some((_, Some(value))) => parse_bool(key, value).map(Some),
    };
    let writable = switch("rw")?.or(switch("ro")?.map(|ro| !ro)).unwrap_or(matches!(kind, Type::Cache | Type::Tmpfs));
    let options = MountOptions {
        kind,
        from: text("from"),
        source: text("source"),
        target: text("target"),
        read_only: !writable,
        id: text("id"),
        sharing: parse_sharing(text("sharing"))?,
        required: switch("required")?.unwrap_or_default(),
        size: text("size").map(|size| parse_size(&size)).transpose()?,
        mode: parse_number("mode", text("mode"), 8)?,
        uid: parse_number("uid", text("uid"), 10)?,
        gid: parse_number("gid", text("gid"), 10)?,
        env: text("env"),
    };
    validate(options)
}

/// Checks that a secret mount identifies its secret, and does not have both `id` and `source`.
fn validate(options: MountOptions) -> Result<MountOptions, Problem> {
    match options.kind {
        Type::Secret if options.id.is_some() && options.source.is_some() => Err(Problem::SecretTwice),
        Type::Secret if options.id.is_none() && options.source.is_none() && options.target.is_none() => {
            Err(Problem::SecretNameless)
        }
        Type::Secret => Ok(options),
        _ => Ok(options),
    }
}

/// Splits a `--mount` value at commas, as in CSV: double quotes around a field protect commas, and `""` inside them is one quote.
fn split_fields(text: &str) -> Vec<String> {
    let (mut fields, mut field, mut quoted) = (Vec::new(), String::new(), false);
    let mut letters = text.chars().peekable();
    while let Some(c) = letters.next() {
        match c {
            '"' if quoted && letters.next_if_eq(&'"').is_some() => field.push('"'),
            '"' if quoted || field.is_empty() => quoted = !quoted,
            ',' if !quoted => fields.push(std::mem::take(&mut field)),
            c => field.push(c),
        }
    }
    fields.push(field);
    fields
}

fn canonical_key(key: &str, text: &str) -> Result<&'static str, Problem> {
    let small = key.to_ascii_lowercase();
    KEYS.iter().find(|(written, _)| *written == small).map(|(_, name)| *name).ok_or_else(|| {
        let hint = suggest::hint(key, "there are", &KEYS.map(|(written, _)| written));
        Problem::MountUnknownKey { key: key.to_owned(), text: text.to_owned(), hint }
    })
}

fn parse_type(text: Option<&str>) -> Result<Type, Problem> {
    match text.unwrap_or("bind").to_ascii_lowercase().as_str() {
        "bind" => Ok(Type::Bind),
        "cache" => Ok(Type::Cache),
        "secret" => Ok(Type::Secret),
        "tmpfs" => Ok(Type::Tmpfs),
        "ssh" => Err(Problem::NoSsh),
        other => {
            let hint = suggest::hint(other, "there are", &TYPES);
            Err(Problem::UnknownValue { what: "--mount=type", value: other.to_owned(), hint })
        }
    }
}

fn parse_sharing(text: Option<String>) -> Result<Sharing, Problem> {
    match text.as_deref().unwrap_or("shared") {
        "shared" => Ok(Sharing::Shared),
        "private" => Ok(Sharing::Private),
        "locked" => Ok(Sharing::Locked),
        other => {
            let hint = suggest::hint(other, "there are", &SHARING_MODES);
            Err(Problem::UnknownValue { what: "--mount=sharing", value: other.to_owned(), hint })
        }
    }
}

fn parse_bool(key: &'static str, value: &str) -> Result<bool, Problem> {
    match value.to_ascii_lowercase().as_str() {
        "1" | "t" | "true" => Ok(true),
        "0" | "f" | "false" => Ok(false),
        _ => Err(Problem::MountNumber { key, value: value.to_owned(), right: "true or false" }),
    }
}

fn parse_number(key: &'static str, value: Option<String>, radix: u32) -> Result<Option<u32>, Problem> {
    let right = if radix == 8 { "octal digits, as in 0400" } else { "a number, as in 1000" };
    let parse = |value: String| {
        let digits = !value.is_empty() && value.chars().all(|c| c.is_digit(radix));
        let number = u32::from_str_radix(&value, radix).ok().filter(|number| digits && (radix != 8 || *number <= 0o7777));
        number.ok_or(Problem::MountNumber { key, value, right })
    };
    value.map(parse).transpose()
}

fn parse_size(value: &str) -> Result<u64, Problem> {
    let size = value.parse::<model::Bytes>();
    size.map(|size| size.0).map_err(|_| Problem::MountNumber { key: "size", value: value.to_owned(), right: "a size, as in 64M" })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse_literal(text: &str) -> Result<MountOptions, String> {
        parse_mount(text, &|value| Ok(value.to_owned())).map_err(|problem| problem.to_string())
    }

    #[test]
    fn all_keys() {
        let bind = parse_literal("target=/src,source=a,from=build,rw").unwrap();
        assert_eq!((bind.kind, bind.read_only, bind.from.as_deref()), (Type::Bind, false, Some("build")));
        assert!(parse_literal("type=bind,dst=.").unwrap().read_only);
        assert!(!parse_literal("target=.,readonly=false").unwrap().read_only);
        let cache = parse_literal("type=cache,target=/root/.cache,id=pip,sharing=locked,mode=0700,uid=5,gid=6,ro=true").unwrap();
        assert_eq!((cache.kind, cache.sharing, cache.mode, cache.read_only), (Type::Cache, Sharing::Locked, Some(0o700), true));
        let secret = parse_literal("type=secret,id=npm,env=TOKEN,required").unwrap();
        assert_eq!((secret.kind, secret.required, secret.env.as_deref()), (Type::Secret, true, Some("TOKEN")));
        let tmpfs = parse_literal("TYPE=tmpfs,destination=/tmp,size=64m").unwrap();
        assert_eq!((tmpfs.kind, tmpfs.size, tmpfs.read_only), (Type::Tmpfs, Some(64 << 20), false));
        assert_eq!(parse_literal("\"target=/a,b\",\"source=c\"\"d\"").unwrap().source.as_deref(), Some("c\"d"));
    }

    #[test]
    fn invalid_mounts_are_rejected() {
        let says = |text: &str| parse_literal(text).unwrap_err();
        assert_eq!(
            says("type=ssh"),
            "--mount=type=ssh forwards the user's SSH agent, which Roost does not do: mount a key as a secret, or fetch before the build"
        );
        assert_eq!(says("type=cach,target=/x"), "--mount=type cach is unknown: did you mean cache?");
        assert_eq!(says("targt=/x"), "--mount has no key targt: did you mean target?");
        assert_eq!(says("type=tmpfs,target=/x,id=y"), "--mount=type=tmpfs does not take id");
        assert_eq!(says("type=secret"), "--mount=type=secret does not name a secret: add id=…");
        assert_eq!(says("type=secret,id=a,source=b"), "--mount=type=secret has id and source, which mean the same: remove one");
        assert_eq!(
            says("target=/x,from=$y"),
            "--mount=from=$y depends on a variable, which is expanded too late: write FROM $y AS name above, and use the name"
        );
        assert_eq!(says("target=/x,from="), "--mount=from is empty: name a stage or an image");
        assert_eq!(says("target=/x,target=/y"), "--mount has target twice: remove one");
        assert_eq!(says("target"), "--mount: target needs a value: write target=…");
        assert_eq!(says("type=cache,target=/x,mode=9"), "--mount: mode=9 is wrong: write octal digits, as in 0400");
        assert_eq!(says("type=cache,target=/x,uid=+9"), "--mount: uid=+9 is wrong: write a number, as in 1000");
        assert_eq!(says("target=/x,ro=maybe"), "--mount: ro=maybe is wrong: write true or false");
        assert_eq!(says("type=tmpfs,target=/x,size=big"), "--mount: size=big is wrong: write a size, as in 64M");
        assert_eq!(says("type=cache,target=/x,sharing=lock"), "--mount=sharing lock is unknown: did you mean locked?");
    }
}

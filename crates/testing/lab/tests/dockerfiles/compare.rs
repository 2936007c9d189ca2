//! Finds the differences between two images.

use crate::{
    image::Image,
    tree::{Kind, Node},
};
use serde_json::Value;
use std::{collections::BTreeSet, fmt};

/// The keys of an image's `config` that affect how it runs. The other keys hold history or builder details.
const CONFIG_KEYS: [&str; 13] = [
    "Cmd",
    "Entrypoint",
    "Env",
    "ExposedPorts",
    "Healthcheck",
    "Labels",
    "OnBuild",
    "Shell",
    "StopSignal",
    "User",
    "Volumes",
    "WorkingDir",
    "ArgsEscaped",
];
/// The top-level keys of the image configuration that are compared.
const TOP_LEVEL_KEYS: [&str; 3] = ["architecture", "author", "os"];

/// One difference between Roost's image and buildah's.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Difference {
    /// The location of the difference: a path, a path and one of its attributes, or `config` and a key.
    pub location: String,
    /// The value in Roost's image.
    pub roost: String,
    /// The value in buildah's image.
    pub buildah: String,
}

impl fmt::Display for Difference {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}: {} by roost, {} by buildah", self.location, self.roost, self.buildah)
    }
}

/// The options for comparing two images.
pub struct CompareOptions<'a> {
    /// The start of the test, in Unix seconds. All later modification times count as equal, because a build set them.
    pub since: i64,
    /// Paths whose content is random on purpose.
    pub random: &'a BTreeSet<String>,
}

/// Returns the differences between the images: first the paths in sorted order, then the configuration.
pub fn compare(roost: &Image, buildah: &Image, terms: &CompareOptions<'_>) -> Vec<Difference> {
    let mut found = Vec::new();
    let paths: BTreeSet<&str> = roost.tree.paths().chain(buildah.tree.paths()).collect();
    for path in paths {
        let at = format!("/{path}");
        match (roost.tree.get(path), buildah.tree.get(path)) {
            // A directory that no layer lists has the default attributes that every unpacker gives it.
            (Some(ours), Some(theirs)) => {
                compare_nodes(&mut found, &at, (ours, theirs), terms);
                let names = |image: &Image| image.tree.hard_links(path).join(" ");
                push_if_different(&mut found, format!("{at} names"), names(roost), names(buildah));
            }
            (ours, theirs) => push_if_different(&mut found, at, describe(ours), describe(theirs)),
        }
    }
    found.extend(CONFIG_KEYS.iter().flat_map(|key| {
        let of = |image: &Image| normalise(&image.config["config"][key]);
        difference(format!("config {key}"), of(roost), of(buildah))
    }));
    found.extend(
        TOP_LEVEL_KEYS
            .iter()
            .flat_map(|key| difference((*key).to_owned(), normalise(&roost.config[key]), normalise(&buildah.config[key]))),
    );
    found
}

fn difference(location: String, roost: String, buildah: String) -> Option<Difference> {
    (roost != buildah).then_some(Difference { location, roost, buildah })
}

fn push_if_different(found: &mut Vec<Difference>, at: String, roost: String, buildah: String) {
    found.extend(difference(at, roost, buildah));
}

/// Describes a file's type in a few words.
fn describe(node: Option<&Node>) -> String {
    match node.map(|node| &node.kind) {
        None => "nothing".to_owned(),
        Some(Kind::File(size, _)) => format!("a file of {size} bytes"),
        Some(Kind::Directory) => "a folder".to_owned(),
        Some(Kind::Link(to)) => format!("a link to {to}"),
        Some(Kind::Device(kind, major, minor)) => format!("a device {kind} {major}:{minor}"),
        Some(Kind::Pipe) => "a pipe".to_owned(),
    }
}

fn compare_nodes(found: &mut Vec<Difference>, at: &str, (ours, theirs): (&Node, &Node), terms: &CompareOptions<'_>) {
    let random = terms.random.contains(at);
    let content = |node: &Node| match &node.kind {
        Kind::File(..) if random => "a file".to_owned(),
        Kind::File(size, digest) => format!("a file of {size} bytes, {}", digest.get(..12).unwrap_or(digest)),
        _ => describe(Some(node)),
    };
    push_if_different(found, at.to_owned(), content(ours), content(theirs));
    // The mode of a symbolic link cannot be set, so it is ignored.
    let mode = |node: &Node| if matches!(node.kind, Kind::Link(_)) { String::new() } else { format!("{:o}", node.mode) };
    push_if_different(found, format!("{at} mode"), mode(ours), mode(theirs));
    let owner = |node: &Node| format!("{}:{}", node.owner.0, node.owner.1);
    push_if_different(found, format!("{at} owner"), owner(ours), owner(theirs));
    let time = |node: &Node| node.mtime.map(|time| if time >= terms.since { "the build's".to_owned() } else { time.to_string() });
    if at != "/" {
        push_if_different(found, format!("{at} mtime"), time(ours).unwrap_or_default(), time(theirs).unwrap_or_default());
    }
    let names: BTreeSet<&String> = ours.xattrs.keys().chain(theirs.xattrs.keys()).collect();
    for name in names {
        let value =
            |node: &Node| node.xattrs.get(name).map_or_else(|| "nothing".to_owned(), |value| value.escape_ascii().to_string());
        push_if_different(found, format!("{at} {name}"), value(ours), value(theirs));
    }
}

/// Formats a configuration value, with "nothing" for null, false and empty values. Object members that are 0 or `null` are
/// dropped, because Docker writes unset durations that way.
fn normalise(value: &Value) -> String {
    let said = match value {
        Value::Null | Value::Bool(false) => None,
        Value::String(text) => (!text.is_empty()).then(|| value.clone()),
        Value::Array(list) => (!list.is_empty()).then(|| value.clone()),
        Value::Object(map) => {
            let said = map.iter().filter(|(_, value)| !value.is_null() && value.as_u64() != Some(0));
            (!map.is_empty()).then(|| Value::Object(said.map(|(key, value)| (key.clone(), value.clone())).collect()))
        }
        Value::Bool(true) | Value::Number(_) => Some(value.clone()),
    };
    said.map_or_else(|| "nothing".to_owned(), |value| value.to_string())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::tree::{Entry, Tree};
    use serde_json::json;
    use std::collections::BTreeMap;

    fn file(digest: &str) -> Node {
        let kind = Kind::File(1, digest.to_owned());
        Node { kind, mode: 0o644, owner: (0, 0), mtime: Some(5), xattrs: BTreeMap::new() }
    }

    fn image(nodes: &[(&str, Node)], config: Value) -> Image {
        let mut tree = Tree::default();
        let layer: Vec<Entry> = nodes.iter().map(|(path, node)| Entry::Add((*path).to_owned(), node.clone())).collect();
        tree.apply(&layer).unwrap();
        Image { config, tree }
    }

    fn differences(roost: &Image, buildah: &Image) -> Vec<String> {
        let random = BTreeSet::from(["/random".to_owned()]);
        let terms = CompareOptions { since: 100, random: &random };
        compare(roost, buildah, &terms).iter().map(ToString::to_string).collect()
    }

    #[test]
    fn everything_that_can_differ_is_seen() {
        let xattrs = BTreeMap::from([("user.x".to_owned(), vec![0])]);
        let other = Node { mode: 0o755, owner: (1, 2), mtime: Some(200), xattrs, ..file("b") };
        let roost = image(&[("a", file("a")), ("b", file("a")), ("random", file("a"))], json!({"config": {"Cmd": ["a"]}}));
        let buildah =
            image(&[("a", other), ("c", file("a")), ("random", file("b"))], json!({"config": {"User": "x"}, "author": "me"}));
        let expected = [
            "/a: a file of 1 bytes, a by roost, a file of 1 bytes, b by buildah",
            "/a mode: 644 by roost, 755 by buildah",
            "/a owner: 0:0 by roost, 1:2 by buildah",
            "/a mtime: 5 by roost, the build's by buildah",
            "/a user.x: nothing by roost, \\x00 by buildah",
            "/b: a file of 1 bytes by roost, nothing by buildah",
            "/c: nothing by roost, a file of 1 bytes by buildah",
            "config Cmd: [\"a\"] by roost, nothing by buildah",
            "config User: nothing by roost, \"x\" by buildah",
            "author: nothing by roost, \"me\" by buildah",
        ];
        assert_eq!(differences(&roost, &buildah), expected);
    }

    #[test]
    fn hard_links_are_compared() {
        let one = image(&[("a", file("a")), ("b", file("a"))], json!({}));
        let mut both = image(&[("a", file("a"))], json!({}));
        both.tree.apply(&[Entry::HardLink("b".to_owned(), "a".to_owned())]).unwrap();
        assert_eq!(differences(&one, &both), ["/a names:  by roost, b by buildah", "/b names:  by roost, a by buildah"]);
    }

    #[test]
    fn empty_and_absent_values_are_equal() {
        let empty = json!({"config": {"Cmd": null, "Labels": {}, "Healthcheck": {"Test": ["NONE"], "Interval": 0}}});
        let absent = json!({"config": {"Healthcheck": {"Test": ["NONE"], "Interval": 0}, "User": "", "ArgsEscaped": false}});
        assert_eq!(differences(&image(&[], empty), &image(&[], absent)), Vec::<String>::new());
    }
}

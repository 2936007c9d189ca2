//! Runs `roost compose config` on files in a temporary directory.

use crate::args::Command;
use api::{Kind, Result};
use std::fs;
use tempfile::TempDir;

const SHOP: &str = "name: shop
services:
  web: {image: 'nginx:${TAG}', depends_on: [db], volumes: ['./site:/site']}
  db: {image: postgres, volumes: ['data:/data'], networks: [back]}
  debug: {build: ., profiles: [tools]}
volumes: {data: }
networks: {back: }
";

fn shop() -> TempDir {
    let directory = TempDir::new().unwrap();
    let files = [
        ("compose.yaml", SHOP),
        (".env", "TAG=1"),
        ("next.env", "TAG=2"),
        ("db.yaml", "services: {db: {image: mariadb}}"),
        ("typo.yaml", "services:\n  web:\n    imgae: nginx\n"),
    ];
    for (name, text) in files {
        fs::write(directory.path().join(name), text).unwrap();
    }
    directory
}

fn run(directory: &TempDir, line: &str) -> Result<String> {
    let words = format!("roost compose {line}").split(' ').map(str::to_owned).collect();
    let Command::Compose(args) = crate::parse_generated(words)? else { panic!("{line} is another command") };
    let super::ComposeCommand::Config(config) = &args.command else { panic!("{line} is another command") };
    let shell = compose::Options { working_directory: directory.path().display().to_string(), ..Default::default() };
    super::config::run(config, args.project.options(shell))
}

#[test]
fn flags_select_the_files_and_what_is_listed() {
    let shop = shop();
    for (line, expected) in [
        ("config --services", "db\nweb\n"),
        ("config --services db", "db\n"),
        ("config --volumes", "data\n"),
        ("config --networks", "back\ndefault\n"),
        ("config --profiles", "tools\n"),
        ("config --images", "postgres\nnginx:1\n"),
        ("config --images --no-interpolate", "postgres\nshop-debug\nnginx:${TAG}\n"),
        ("--env-file next.env config --images", "postgres\nnginx:2\n"),
        ("-f compose.yaml -f db.yaml config --images", "mariadb\nnginx:1\n"),
        ("-p other --profile tools config --images", "postgres\nother-debug\nnginx:1\n"),
        ("config -q", ""),
    ] {
        assert_eq!(run(&shop, line).unwrap(), expected, "{line}");
    }
}

#[test]
fn the_project_is_printed_or_written_in_either_format() {
    let shop = shop();
    let json = run(&shop, "-f compose.yaml --project-directory /nowhere config --format json").unwrap();
    let json: serde_json::Value = api::json::from_str(&json).unwrap();
    assert_eq!(json["services"]["web"]["volumes"][0]["source"], "/nowhere/site");
    let yaml = run(&shop, "config").unwrap();
    assert!(yaml.starts_with("name: shop\nservices:\n  db:\n    image: postgres\n"), "{yaml}");
    assert_eq!(run(&shop, "config -o out.yaml").unwrap(), "");
    assert_eq!(fs::read_to_string(shop.path().join("out.yaml")).unwrap(), yaml);
}

#[test]
fn each_refusal_has_its_cause_and_kind() {
    let shop = shop();
    for (line, kind, message) in [
        ("-f typo.yaml config -q", Kind::Failed, "typo.yaml:3:5: the key \"imgae\" is not allowed here"),
        ("-f /dev/zero config", Kind::Failed, "larger than 2 MiB"),
        ("-f none.yaml config", Kind::NotFound, "the file none.yaml does not exist"),
        ("config wbe", Kind::NotFound, "there is no service wbe"),
        ("config -o none/out.yaml", Kind::Failed, "cannot write none/out.yaml"),
        ("-p Shop config", Kind::Usage, "the project name must consist of lower-case letters"),
        ("config --format toml", Kind::Usage, "toml"),
    ] {
        let error = run(&shop, line).unwrap_err();
        assert!(error.kind == kind && error.message.contains(message), "{line}: {error:?}");
    }
}

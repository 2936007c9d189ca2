//! Tests that convert small dumps. The lab tests load real dumps into real engines.

use super::*;
use proptest::prelude::*;

const MARIADB: &str = "collation utf8mb4_bin\ncollation utf8mb4_nopad_bin\ncollation uca1400_nopad_ai_ci\n\
    collation uca1400_german2_nopad_as_cs\nsetting sql_mode\nsetting sql_log_bin\nsetting time_zone\nsetting character_set_client\n\
    account root@localhost\nlocale CHARACTER SET utf8mb4 COLLATE utf8mb4_bin";
const POSTGRESQL: &str = "setting client_encoding\nsetting standard_conforming_strings\naccount postgres\naccount viewer\n\
    collation C\ncollation de-DE-x-icu\nversion 150018\nlocale ENCODING 'UTF8' LC_COLLATE 'C' LC_CTYPE 'C'";

fn target(engine: Engine, options: Options) -> Target {
    let facts = InstanceFacts::parse(if engine == Engine::Mysql { MARIADB } else { POSTGRESQL });
    Target { engine, database: "app".into(), users: vec!["ann".into()], facts, nonce: "nonce".into(), options }
}

/// The result of a conversion as the database instance uses it: the script from its start offset, the attachments decoded from
/// its last line, and the notes for the user.
struct Converted {
    script: Vec<u8>,
    attachments: Vec<String>,
    notes: String,
}

impl Converted {
    /// Returns the script with each run of whitespace collapsed to one space.
    fn text(&self) -> String {
        String::from_utf8_lossy(&self.script).split_whitespace().collect::<Vec<_>>().join(" ")
    }

    #[track_caller]
    fn assert_contains(&self, present: &[&str], absent: &[&str]) {
        let text = self.text();
        present.iter().for_each(|part| assert!(text.contains(part), "{part} is not in {text}"));
        absent.iter().for_each(|part| assert!(!text.contains(part), "{part} is in {text}"));
    }
}

fn run(engine: Engine, dump: impl AsRef<[u8]>, options: Options) -> Result<Converted> {
    use base64::Engine as _;
    let mut output = Vec::new();
    let notes = convert(dump.as_ref(), &mut output, &target(engine, options));
    let end = memchr::memmem::rfind(&output, b"\n-- nonce ");
    assert_eq!(end.is_some(), notes.is_ok(), "only a whole script has the last line");
    let (notes, end) = (notes?.join("\n"), end.unwrap());
    let fields: Vec<&str> = str::from_utf8(&output[end..]).unwrap().split_whitespace().collect();
    let decode = |field: &&str| String::from_utf8(base64::engine::general_purpose::STANDARD.decode(field).unwrap()).unwrap();
    let start: usize = fields[2].parse().unwrap();
    Ok(Converted { script: output[start..end].to_vec(), attachments: fields[4..].iter().map(decode).collect(), notes })
}

fn mysql(dump: impl AsRef<[u8]>) -> Converted {
    run(Engine::Mysql, dump, Options::default()).unwrap()
}

fn postgresql(dump: impl AsRef<[u8]>) -> Converted {
    run(Engine::Postgresql, dump, Options::default()).unwrap()
}

#[track_caller]
fn assert_rejected(engine: Engine, dump: impl AsRef<[u8]>, reason: &str) {
    let error = run(engine, &dump, Options::default()).err();
    let message = error.map(|error| error.message).unwrap_or_default();
    assert!(message.contains(reason), "{}: {message:?}", String::from_utf8_lossy(dump.as_ref()));
}

const SMALL: &str = "-- An export\nCREATE TABLE t (s text);\nINSERT INTO t VALUES ('é🐦\ntwo');\n";

fn compressed(plain: &[u8]) -> [Vec<u8>; 3] {
    let mut gzip = flate2::write::GzEncoder::new(Vec::new(), flate2::Compression::fast());
    let mut bzip2 = bzip2::write::BzEncoder::new(Vec::new(), bzip2::Compression::fast());
    gzip.write_all(plain).unwrap();
    bzip2.write_all(plain).unwrap();
    [gzip.finish().unwrap(), bzip2.finish().unwrap(), zstd::encode_all(plain, 1).unwrap()]
}

#[test]
fn every_way_to_save_a_dump_gives_the_same_script() {
    // The dump is longer than one chunk, so that characters and line endings are split between reads.
    let dump = SMALL.repeat(3_000);
    let windows = format!("\u{feff}{}", dump.replace('\n', "\r\n"));
    let utf16 = |text: &str, unit: fn(u16) -> [u8; 2]| text.encode_utf16().flat_map(unit).collect::<Vec<u8>>();
    let mut forms = vec![utf16(&windows, u16::to_le_bytes), utf16(&windows, u16::to_be_bytes), utf16(&dump, u16::to_le_bytes)];
    forms.extend(compressed(windows.as_bytes()));
    forms.extend(compressed(&compressed(dump.as_bytes())[0]));
    forms.extend(compressed(SMALL.repeat(1_500).as_bytes()).map(|half| half.repeat(2)));
    forms.extend([windows.into_bytes(), dump.replace('\n', "\r").into_bytes()]);
    for engine in [Engine::Mysql, Engine::Postgresql] {
        let expected = run(engine, &dump, Options::default()).unwrap().script;
        for (index, form) in forms.iter().enumerate() {
            assert!(run(engine, form, Options::default()).unwrap().script == expected, "form {index}");
        }
    }
}

#[test]
fn a_compressed_file_is_refused_wherever_it_is_cut() {
    for whole in compressed(SMALL.as_bytes()) {
        (0..whole.len())
            .for_each(|length| assert!(run(Engine::Mysql, &whole[..length], Options::default()).is_err(), "{length}"));
    }
}

#[test]
fn a_dump_is_refused_wherever_it_is_cut_before_its_last_line() {
    let mariadb = "/*!40101 SET @OLD_SQL_MODE=@@SQL_MODE, SQL_MODE='' */;\nCREATE TABLE t (s text);\nINSERT INTO t VALUES (1),(2);\n\
        /*!40101 SET SQL_MODE=@OLD_SQL_MODE */;";
    let web = "START TRANSACTION;\nCREATE TABLE t (s text);\nINSERT INTO t VALUES ('a');\nCOMMIT";
    let pg =
        "-- PostgreSQL database dump\nCREATE TABLE t (s text);\nCOPY t FROM stdin;\na\n\\.\n-- PostgreSQL database dump complete";
    for (engine, dump) in [(Engine::Mysql, mariadb), (Engine::Mysql, web), (Engine::Postgresql, pg)] {
        assert!(run(engine, dump, Options::default()).is_ok());
        (0..dump.len())
            .for_each(|length| assert!(run(engine, &dump[..length], Options::default()).is_err(), "{}", &dump[..length]));
    }
    let edited = "-- MySQL dump 10.13\nCREATE TABLE t (s text)";
    assert_rejected(Engine::Mysql, edited, "cut off");
    assert!(run(Engine::Mysql, edited, Options { allow_incomplete: true, ..Options::default() }).is_ok());
}

#[test]
fn files_that_are_no_dump_of_this_engine_are_refused() {
    for (dump, reason) in [
        ("", "empty"),
        ("-- only a comment\nSET NAMES utf8;\n", "creates no tables"),
        ("<html>Log in;</html>", "not an SQL statement"),
        ("PK\x03\x04", "zip"),
        ("PGDMP\x01", "pg_dump"),
        ("--\n-- PostgreSQL database dump\n", "PostgreSQL"),
        ("-- MySQL dump 10.13\nUSE mysql;\nCREATE TABLE user (a int);\n-- Dump completed", "engine's own"),
        ("CREATE TABLE t (a int);\n\\! date\n", "line 2: the dump contains a command"),
        ("CREATE TABLE t (a int);\nsystem date\n", "command for the client"),
        ("CREATE TABLE t (a int) \\! date\n;", "command for the client"),
        ("CREATE TABLE t (a int);\nEXECUTE IMMEDIATE @sql;", "computed SQL"),
    ] {
        assert_rejected(Engine::Mysql, dump, reason);
    }
    for dump in ["\\! date", "\\i other.sql", "\\copy t from program 'date'", "\\echo `date`", "SELECT 1 \\gexec"] {
        assert_rejected(Engine::Postgresql, format!("CREATE TABLE t ();\n{dump}\n"), "command for");
    }
    assert_rejected(Engine::Postgresql, "-- MySQL dump 10.13\n", "MySQL");
}

#[test]
fn one_database_is_chosen_from_several() {
    let database =
        |name: &str| format!("CREATE DATABASE {name} CHARSET {name}_set;\nUSE `{name}`\nCREATE TABLE in_{name} (a int);\n");
    let dump = |names: &[&str]| format!("SET NAMES latin1;\n{}", names.iter().map(|name| database(name)).collect::<String>());
    let chosen = mysql(dump(&["a", "mysql", "app", "z"]));
    chosen.assert_contains(
        &["CHARACTER SET `app_set`", "SET NAMES latin1; CREATE TABLE in_app"],
        &["in_a ", "in_z", "in_mysql", "USE"],
    );
    assert!(chosen.notes.contains("left out: a, z"), "{}", chosen.notes);
    mysql(dump(&["mysql", "old"])).assert_contains(&["in_old"], &["in_mysql"]);
    assert_rejected(Engine::Mysql, dump(&["a", "b"]), "it has a, b");
    assert_rejected(Engine::Mysql, format!("{SMALL}USE other;\nDROP TABLE t;"), "several databases");
    let from =
        |name: &str| run(Engine::Mysql, dump(&["a", "app", "b"]), Options { source: Some(name.into()), ..Options::default() });
    from("b").unwrap().assert_contains(&["in_b"], &["in_a"]);
    assert!(from("c").is_err());
    let all = "CREATE ROLE bob PASSWORD 'secret';\n\\connect template1\nCREATE TABLE junk ();\n\
        CREATE DATABASE \"old shop\" WITH ENCODING = 'LATIN1' LOCALE = 'de_DE';\n\\connect -reuse-previous=on \"dbname='old shop'\"\n\
        CREATE TABLE t ();\n\\connect postgres\n";
    let converted = postgresql(all);
    converted.assert_contains(&["TABLE t"], &["junk", "bob"]);
    assert!(converted.attachments[0].starts_with("ENCODING 'LATIN1' LOCALE 'de_DE'\nENCODING 'LATIN1' LC_COLLATE 'C'"));
    assert!(converted.notes.contains("CREATE ROLE") && !converted.notes.contains("secret"));
}

#[test]
fn statements_of_mysql_are_adapted() {
    let converted = mysql(
        "/*M!999999\\- enable the sandbox mode */\nmysqldump: [Warning] Using a password isn't safe\n\
         SET @@SESSION.SQL_LOG_BIN= 0, time_zone = '+00:00';\nSET @@GLOBAL.GTID_PURGED=/*!80000 '+'*/ 'a:1';\nUSE old;\n\
         CREATE TABLE old (a text COLLATE utf8mb4_de_pb_0900_as_cs, utf8mb4_0900_bin int) ENGINE=InnoDB ENCRYPTION='N' \
         COLLATE=utf8mb4_0900_ai_ci COMMENT='COLLATE utf8mb4_0900_bin';\n\
         CREATE VIEW v AS SELECT old.a, `old`.`old`.a FROM (`old`.`old`);\nDELIMITER $$\n\
         /*!50003 CREATE*/ /*!50017 DEFINER=`root`@`localhost`*/ /*!50003 TRIGGER x AFTER INSERT ON t FOR EACH ROW DO 1; */$$\n\
         DELIMITER ;\nGRANT ALL ON *.* TO bob;\n",
    );
    converted.assert_contains(
        &[
            "time_zone = '+00:00'",
            "COLLATE utf8mb4_uca1400_german2_nopad_as_cs, utf8mb4_0900_bin int",
            "COLLATE=utf8mb4_uca1400_nopad_ai_ci COMMENT='COLLATE utf8mb4_0900_bin'",
            "CREATE DEFINER = `ann`@`%` VIEW v AS SELECT old.a, `old`.a FROM (`old`)",
            "/*!50017 DEFINER = `ann`@`%` */",
            "DO 1 */ ;;;",
        ],
        &["LOG_BIN", "GTID", "ENCRYPTION", "root", "GRANT", "sandbox"],
    );
    assert!(converted.notes.contains("root@localhost with ann@%"), "{}", converted.notes);
}

#[test]
fn statements_of_postgresql_are_adapted() {
    let converted = postgresql(
        "SET transaction_timeout = 0;\nDROP TABLE public.t;\nCREATE SCHEMA s AUTHORIZATION bob;\n\
         CREATE EXTENSION IF NOT EXISTS \"uuid-ossp\" WITH SCHEMA s;\nCREATE TABLE t (owner text);\nALTER TABLE t OWNER TO bob;\n\
         ALTER TABLE t RENAME owner TO holder;\nGRANT SELECT,MAINTAIN ON t TO gone, viewer;\nGRANT ALL ON t TO gone;\n\
         CREATE POLICY a ON t TO bob USING (true);\nCREATE POLICY b ON t TO gone USING (true);\n\
         CREATE FUNCTION f() RETURNS int BEGIN ATOMIC SELECT CASE WHEN true THEN 1 END; DROP OWNED; END;\n\
         ALTER DEFAULT PRIVILEGES FOR ROLE bob GRANT SELECT ON TABLES TO viewer;\n",
    );
    converted.assert_contains(
        &[
            "SCHEMA IF NOT EXISTS s ;",
            "RENAME owner TO holder",
            "SELECT ON t TO \"viewer\"",
            "TO \"roost_owner_app\"",
            "OWNED; END;",
        ],
        &["timeout", "DROP TABLE", "bob", "gone", "EXTENSION", "POLICY b"],
    );
    assert_eq!(converted.attachments[1].trim(), "SELECT pg_temp.install('uuid-ossp', 's');");
    assert!(converted.attachments[2].contains("FOR ROLE \"roost_owner_app\" GRANT SELECT"));
}

#[test]
fn a_new_database_gets_the_locale_that_the_instance_has() {
    let create = |engine, name, encoding| {
        let lines = if engine == Engine::Mysql { MARIADB } else { POSTGRESQL };
        let facts = InstanceFacts::parse(lines.split("\nlocale").next().unwrap());
        Locale { name, encoding }.create_database(engine, "new", &facts).map(Option::unwrap)
    };
    assert!(create(Engine::Postgresql, Some("de_DE.UTF-8"), None).unwrap().ends_with("ICU_LOCALE 'de-DE'"));
    assert!(create(Engine::Postgresql, None, Some("latin1")).unwrap().ends_with("'LATIN1' LC_COLLATE 'C' LC_CTYPE 'C'"));
    assert!(create(Engine::Mysql, Some("utf8mb4_0900_bin"), None).unwrap().ends_with("utf8mb4 COLLATE utf8mb4_nopad_bin"));
    for wrong in ["xx-XX", "C'; --", ""] {
        assert!(create(Engine::Postgresql, Some(wrong), None).is_err() && create(Engine::Mysql, Some(wrong), None).is_err());
    }
    let existing = |name| {
        Locale { name: Some(name), encoding: None }.create_database(Engine::Postgresql, "app", &InstanceFacts::parse(POSTGRESQL))
    };
    assert!(existing("C").unwrap().is_none() && existing("de-DE").is_err());
}

/// Generates text that resembles the statements and commands that the conversion rewrites.
fn misleading_text() -> impl Strategy<Value = String> {
    const PARTS: &[&str] = &[
        "\n",
        "\r\n",
        ";",
        "'",
        "\"",
        "`",
        "\\",
        "$$",
        "/*",
        "*/",
        "-- ",
        "é",
        "\nUSE other;\n",
        "\nDELIMITER $$\n",
        "\n\\connect other\n",
        "DEFINER=`root`@`localhost`",
        " COLLATE utf8mb4_0900_ai_ci",
        "`app`.`t`",
        "\nALTER TABLE t OWNER TO bob;\n",
        "\n-- Dump completed\n",
    ];
    proptest::collection::vec(proptest::sample::select(PARTS), 0..12).prop_map(|parts| parts.concat())
}

proptest! {
    #[test]
    fn values_are_never_changed(value in misleading_text()) {
        let escaped = value.replace('\\', "\\\\").replace('\'', "\\'");
        let kept = format!("CREATE TABLE t (s text DEFAULT '{escaped}');\nINSERT INTO t VALUES ('{escaped}');\n");
        let script = String::from_utf8(mysql(&kept).script).unwrap();
        prop_assert!(script.contains(&kept), "{}", script);
        let kept = format!(
            "CREATE TABLE t ();\nINSERT INTO t VALUES ('{}', E'{escaped}', $x${value}$x$);\nCOPY t FROM stdin;\n{value}\n\\.\n",
            value.replace('\'', "''")
        );
        prop_assert_eq!(String::from_utf8(postgresql(&kept).script).unwrap(), kept);
    }

    #[test]
    fn no_input_panics(text in misleading_text(), bytes in proptest::collection::vec(any::<u8>(), 0..60)) {
        for engine in [Engine::Mysql, Engine::Postgresql] {
            for start in ["", "SET ", "GRANT ", "ALTER DATABASE ", "CREATE DEFINER=", "PGDMP\x01\x0e\0\x04\x08\x01"] {
                drop(run(engine, [start.as_bytes(), text.as_bytes(), &bytes].concat(), Options::default()));
            }
        }
    }
}

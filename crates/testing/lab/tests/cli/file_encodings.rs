//! Tests input files with the encodings and line endings that other systems' editors and shells produce.

use lab::{Lab, OUTSIDE, command_line::ok};
use std::fs;

/// Returns `text` in four encodings: UTF-8 with a byte order mark and CRLF, UTF-8 with CR only, UTF-16LE and UTF-16BE.
fn encodings(text: &str) -> [Vec<u8>; 4] {
    let windows = format!("\u{feff}{}", text.replace('\n', "\r\n"));
    let utf16 = |bytes: fn(u16) -> [u8; 2]| windows.encode_utf16().flat_map(bytes).collect();
    [windows.clone().into(), text.replace('\n', "\r").into(), utf16(u16::to_le_bytes), utf16(u16::to_be_bytes)]
}

fn write(lab: &Lab, name: &str, bytes: impl AsRef<[u8]>) -> String {
    let path = lab.files().join(name);
    fs::create_dir_all(path.parent().unwrap()).unwrap();
    fs::write(&path, bytes).unwrap();
    path.display().to_string()
}

#[test]
fn every_encoding_gives_the_same_result() {
    let lab = &Lab::with_tiny(1);
    let (context, socket) = (lab.files().join("context").display().to_string(), lab.socket("s1").display().to_string());
    write(lab, "context/private", "x");
    lab.command(&["secret", "key", "passphrase", "-"]).stdin("\u{feff}zwölf lange Wörter \t\r\n").run().assert_code(0);
    for form in 0..4 {
        let save = |name: &str, text: &str| write(lab, name, &encodings(text)[form]);
        save("context/Dockerfile", &format!("FROM tiny\nCOPY . /c\nRUN <<END\necho {form} > /made\nEND\n"));
        save("context/.dockerignore", "# not for the image\nprivate\n");
        ok(lab, &format!("build {context} -q -t built"));

        let (env, labels) = (save("env", "# comment\nA=ä\nB=two words\n"), save("labels", "team=web\ntier=1\n"));
        let (name, script) = (format!("c{form}"), r#"echo "$A|$B|"; cat /made; test ! -e /c/private"#);
        let out = lab.ok(&["run", "--name", &name, "--env-file", &env, "--label-file", &labels, "built", "sh", "-c", script]);
        assert_eq!(out.stdout, format!("ä|two words|\n{form}\n"));
        assert_eq!(lab.json(&["show", &name])["labels"], serde_json::json!({"team": "web", "tier": "1"}));

        ok(lab, &format!("secret key recover {}", save("passphrase", "zwölf lange Wörter\n")));

        let (body, url) = (format!("@{}", save("body", "{\n\"text\": \"grün\"\n}\n")), format!("http://roost/v1/configs/{name}"));
        lab.exec_on(OUTSIDE, &["curl", "-sSf", "--unix-socket", &socket, "-X", "PUT", "--data-binary", &body, &url])
            .run()
            .assert_code(0);
        assert!(ok(lab, &format!("config show {name}")).stdout.contains("grün"));
    }
}

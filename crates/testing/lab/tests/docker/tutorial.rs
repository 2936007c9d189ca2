//! Runs the commands of `docs/from-docker.md` on a terminal, and fails if the page differs from the screen. To update the page, run
//! `ROOST_WRITE_DOCS=1 cargo test -p lab --test docker tutorial`.

use crate::shell;
use lab::{Lab, Terminal, Window};
use std::{fs, path::Path};

const PAGE: &str = "docs/from-docker.md";
/// The shell prompt that marks the tutorial's lines that are typed inside a container.
const PROMPT: &str = "/ # ";
/// The tutorial's notation for pressing Ctrl-C.
const INTERRUPT: &str = "^C";
/// A window that is wide enough for every table.
const WINDOW: Window = Window { columns: 110, rows: 50 };

/// Starts one server whose Docker Hub mirror is its own registry, filled with small stand-ins for well-known images.
fn server() -> Lab {
    let lab = Lab::with_tiny(1);
    for (name, file) in [
        (
            "alpine",
            "FROM tiny\nRUN mkdir /root; echo root:x:0:0::/root:/bin/sh > /etc/passwd; echo Welcome > /etc/motd\nCMD [\"/bin/sh\"]\n",
        ),
        (
            "nginx",
            "FROM tiny\nRUN mkdir /root; echo root:x:0:0::/root:/bin/sh > /etc/passwd\nCMD echo ready for connections; trap 'exit 0' TERM; httpd -f -p 80 -h /www & wait\nEXPOSE 80\n",
        ),
    ] {
        let folder = lab.files().join(name);
        fs::create_dir_all(&folder).unwrap();
        fs::write(folder.join("Dockerfile"), file).unwrap();
        lab.ok(&["build", &folder.display().to_string(), "-t", &format!("library/{name}")]);
    }
    lab.ok(&["registry", "set", "--anonymous-pull", "true"]);
    lab.ok(&["registry", "add", "docker.io", "--mirror", "http://127.0.0.1:7445"]);
    lab
}

/// Renders terminal output and returns the final screen as text.
fn render_screen(output: &str) -> String {
    let mut screen = vt100::Parser::new(WINDOW.rows, WINDOW.columns, 0);
    screen.process(output.as_bytes());
    screen.screen().contents().lines().map(|line| line.trim_end().to_owned() + "\n").collect()
}

/// Runs a command on a terminal, types `keys` into it, and returns the final screen.
fn run_in_terminal(lab: &Lab, line: &str, keys: &[&str]) -> String {
    let mut terminal = shell(lab, &line.replacen("roost", "docker", 1)).on_terminal(WINDOW);
    for (number, key) in keys.iter().enumerate() {
        if *key == INTERRUPT {
            terminal.wait_for("ready");
            terminal.send_keys("\u{3}");
        } else {
            wait_for_prompt(&terminal, number + 1);
            terminal.send_keys(&format!("{}\r", key.trim_start_matches(PROMPT)));
        }
    }
    let ended = if keys.contains(&INTERRUPT) { 130 } else { 0 };
    render_screen(&terminal.wait(ended))
}

fn wait_for_prompt(terminal: &Terminal, times: usize) {
    lab::eventually(std::time::Duration::from_secs(30), "a prompt", || terminal.screen().matches(PROMPT).count() >= times);
}

/// Returns the page with the output of every console block recorded again.
fn record_page(lab: &Lab, page: &str) -> String {
    let (mut out, mut lines) = (String::new(), page.lines().peekable());
    let mut inside = false;
    while let Some(line) = lines.next() {
        out += &format!("{line}\n");
        inside = if line.starts_with("```") { line == "```console" } else { inside };
        let Some(command) = line.strip_prefix("$ ").filter(|_| inside) else { continue };
        let mut keys = Vec::new();
        while let Some(next) = lines.next_if(|next| !next.starts_with("$ ") && !next.starts_with("```")) {
            keys.extend(Some(next).filter(|next| next.starts_with(PROMPT) || *next == INTERRUPT));
        }
        out += &run_in_terminal(lab, command, &keys);
    }
    out
}

/// Removes what varies between runs: numbers, digests and column widths.
fn normalise(page: &str) -> Vec<String> {
    let word = |word: &str| -> String {
        let word = word.split("sha256:").next().unwrap_or_default();
        let rest: String = word.chars().filter(|c| !c.is_ascii_digit() && *c != '.').collect();
        // Drop a number together with its unit, because the unit may also vary.
        if rest.len() < word.len() && rest.len() <= 2 { String::new() } else { rest }
    };
    page.lines().map(|line| line.split_whitespace().map(word).collect::<Vec<_>>().join(" ")).collect()
}

#[test]
fn the_tutorial_matches_the_real_output() {
    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../..").join(PAGE);
    let page = fs::read_to_string(&path).unwrap();
    let now = record_page(&server(), &page);
    if std::env::var_os("ROOST_WRITE_DOCS").is_some() {
        fs::write(&path, now).unwrap();
    } else {
        assert_eq!(normalise(&page), normalise(&now), "{PAGE} differs from the screen:\n{now}");
    }
}

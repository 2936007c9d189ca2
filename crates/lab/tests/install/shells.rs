//! Tab completion with the cluster's names.

use crate::{WINDOW, local, words};
use lab::{Lab, Terminal, binary};
use nix::sys::signal::Signal;
use std::time::Duration;

const SHELLS: [(&str, &str); 3] = [
    ("bash --norc", "source <(roost completion bash)"),
    ("zsh -f", "autoload compinit; compinit -uD; source <(roost completion zsh)"),
    ("fish --no-config", "set fish_autosuggestion_enabled 0; roost completion fish | source"),
];

#[test]
fn names_are_completed() {
    let lab = Lab::with_tiny(1);
    lab.ok(&words("create walrus tiny -- /bin/true"));
    lab.ok(&words("addjob tiny 1 --name penguin --stop-timeout 0 -- /bin/sleep 600"));
    lab.typed(&words("config add motd")).stdin("hello").run().must(0);
    let complete = |line: &str| lab.typed(&[vec!["__complete", "roost"], line.split(' ').collect()].concat());
    for (line, expected) in [
        ("exec -it -u root ", "penguin/1 walrus"),
        ("rm -f penguin/1 w", "walrus"),
        ("logs p", "penguin penguin/1"),
        ("scalejob ", "penguin"),
        ("drain ", "s1"),
        ("run -d t", "tiny:latest"),
        ("run --server=", "--server=s1"),
        ("config show ", "motd"),
        ("config add ", ""),
        ("server check -o ", "table json"),
        ("--socket /nowhere stop ", ""),
    ] {
        assert_eq!(words(&complete(line).env("ROOST_COMPLETE_TIMEOUT", "30s").run().must(0).stdout), words(expected), "{line}");
    }
    SHELLS.iter().for_each(|(shell, setup)| in_shell(&lab, shell, setup));

    let manager = lab.own("s1", "manager").unwrap();
    manager.signal(Signal::SIGSTOP);
    let out = complete("stop ").run().must(0);
    manager.signal(Signal::SIGCONT);
    eprintln!("with a hung manager: {:?}", out.took);
    assert!(out.stdout.is_empty() && out.stderr.is_empty() && out.took < Duration::from_secs(3), "{out}");
}

fn in_shell(lab: &Lab, shell: &str, setup: &str) {
    let path = format!("{}:/usr/bin:/bin", binary().parent().unwrap().display());
    let typed = local(&words(shell)).env("PATH", &path).env("HOME", lab.files().to_str().unwrap());
    let typed = typed.env("ROOST_SOCKET", lab.socket("s1").to_str().unwrap()).env("ROOST_COMPLETE_TIMEOUT", "30s");
    let mut terminal = typed.at_terminal(WINDOW);
    terminal.keys(&format!("{setup}; echo rea''dy\n"));
    terminal.until("ready");
    let took = [
        tab(&mut terminal, "stop s1:w", "alrus"),
        tab(&mut terminal, "job show p", "enguin"),
        tab(&mut terminal, "unfr", "eeze"),
        tab(&mut terminal, "server add --sudo", "-password-stdin"),
        tab(&mut terminal, "image import /etc/debian_v", "ersion"),
    ];
    eprintln!("{shell}: {took:?}");
    terminal.keys("exit 0\n");
}

/// Presses Tab, checks the line by echoing it, and returns the time until the rest of the word appeared.
fn tab(terminal: &mut Terminal, start: &str, rest: &str) -> Duration {
    let began = base::env::instant();
    terminal.keys(&format!("roost {start}\t"));
    terminal.until(rest);
    let took = began.elapsed();
    terminal.keys("\x01echo g''ot \n");
    terminal.until(&format!("got roost {start}{rest}\r\n"));
    took
}

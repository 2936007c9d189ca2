//! Tests tab completion of cluster object names in bash, zsh and fish.

use crate::{WINDOW, host_command, words};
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
    lab.command(&words("config add motd")).stdin("hello").run().assert_code(0);
    let complete = |line: &str| lab.command(&[vec!["__complete", "roost"], line.split(' ').collect()].concat());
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
        assert_eq!(
            words(&complete(line).env("ROOST_COMPLETE_TIMEOUT", "30s").run().assert_code(0).stdout),
            words(expected),
            "{line}"
        );
    }
    SHELLS.iter().for_each(|(shell, setup)| check_shell(&lab, shell, setup));

    let manager = lab.roost_process("s1", "manager").unwrap();
    manager.signal(Signal::SIGSTOP);
    let out = complete("stop ").run().assert_code(0);
    manager.signal(Signal::SIGCONT);
    eprintln!("with a hung manager: {:?}", out.elapsed);
    assert!(out.stdout.is_empty() && out.stderr.is_empty(), "{out}");
    assert!(!lab::is_long() || out.elapsed < Duration::from_secs(3), "{out}");
}

#[test]
#[ignore = "long: needs a quiet machine"]
fn completion_gives_up_on_a_hung_manager_in_time() {
    lab::long_form(names_are_completed);
}

fn check_shell(lab: &Lab, shell: &str, setup: &str) {
    let path = format!("{}:/usr/bin:/bin", binary().parent().unwrap().display());
    let command = host_command(&words(shell)).env("PATH", &path).env("HOME", lab.files().to_str().unwrap());
    let command = command.env("ROOST_SOCKET", lab.socket("s1").to_str().unwrap()).env("ROOST_COMPLETE_TIMEOUT", "30s");
    let mut terminal = command.on_terminal(WINDOW);
    terminal.send_keys(&format!("{setup}; echo rea''dy\n"));
    terminal.wait_for("ready");
    let took = [
        press_tab(&mut terminal, "stop s1:w", "alrus"),
        press_tab(&mut terminal, "job show p", "enguin"),
        press_tab(&mut terminal, "unfr", "eeze"),
        press_tab(&mut terminal, "server add --sudo", "-password-stdin"),
        press_tab(&mut terminal, "image import /etc/debian_v", "ersion"),
    ];
    eprintln!("{shell}: {took:?}");
    terminal.send_keys("exit 0\n");
}

/// Types `roost <start>` and Tab, and asserts that the shell completes it with `rest`. Returns the time until `rest` appeared.
fn press_tab(terminal: &mut Terminal, start: &str, rest: &str) -> Duration {
    let began = base::env::instant();
    terminal.send_keys(&format!("roost {start}\t"));
    terminal.wait_for(rest);
    let took = began.elapsed();
    terminal.send_keys("\x01echo g''ot \n");
    terminal.wait_for(&format!("got roost {start}{rest}\r\n"));
    took
}

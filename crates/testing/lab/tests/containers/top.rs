//! Tests the terminal console in a pseudo-terminal.

use lab::{Lab, Terminal, Window};
use nix::sys::signal::Signal;
use std::time::Duration;

/// A generous timeout for any step on a loaded machine.
const TIMEOUT: Duration = Duration::from_secs(30);
const WINDOW: Window = Window { columns: 80, rows: 24 };

fn emulate(output: &str) -> vt100::Screen {
    let mut parser = vt100::Parser::new(WINDOW.rows, WINDOW.columns, 0);
    parser.process(output.as_bytes());
    parser.screen().clone()
}

/// Sends keys, and waits until the screen shows `text`.
#[track_caller]
fn press(terminal: &mut Terminal, keys: &str, text: &str) {
    terminal.send_keys(keys);
    lab::eventually(TIMEOUT, text, || emulate(&terminal.screen()).contents().contains(text));
}

#[track_caller]
fn assert_restored(terminal: Terminal, code: i32) {
    let screen = emulate(&terminal.wait(code));
    assert!(!screen.alternate_screen() && !screen.hide_cursor() && !screen.bracketed_paste());
}

#[test]
fn top_opens_a_shell_returns_and_restores_the_terminal() {
    let lab = Lab::with_tiny(1);
    let job = ["addjob", "tiny", "1", "--name", "web", "--stop-timeout", "300ms", "-e", "PS1=here> ", "--"];
    lab.ok(&[&job[..], &["/bin/sh", "-c", "echo '\x1b[2Jhello'; exec /bin/sleep 600"]].concat());
    let mut top = lab.command(&["top"]).on_terminal(WINDOW);
    press(&mut top, "", "> web/1");
    press(&mut top, "l", r"\u{1b}[2Jhello");
    press(&mut top, "qe", "here>");
    press(&mut top, "echo answer$((6 * 7))\n", "answer42");
    press(&mut top, "exit 3\n", "exit code 3");
    press(&mut top, "s2\r", "exit code 0");
    press(&mut top, "", "Containers by CPU (2)");
    top.send_keys("q");
    assert_restored(top, 0);

    let mut top = lab.command(&["top"]).on_terminal(WINDOW);
    press(&mut top, "", "q quit");
    // No shell could continue this process, so the console leaves the screen and returns at once.
    top.send_keys("\x1a");
    lab::eventually(TIMEOUT, "the console returns", || top.screen().matches("\x1b[?1049h").count() == 2);
    assert!(top.is_raw());
    top.signal(Signal::SIGTERM);
    assert_restored(top, 143);

    assert!(lab.command(&["top", "-n", "1"]).on_terminal(WINDOW).wait(0).contains("RECEIVED"));
    let piped = lab.ok(&["top"]).stdout;
    assert!(piped.matches("RECEIVED").count() == 1 && !piped.contains('\x1b'), "{piped}");
}

#[test]
fn top_discards_keys_typed_for_a_shell_that_does_not_start() {
    let lab = Lab::with_tiny(1);
    lab.ok(&["run", "--name", "ended", "tiny", "/bin/echo"]);
    let mut top = lab.command(&["top"]).on_terminal(WINDOW);
    press(&mut top, "", "> ended");
    // The shell cannot fail until the manager continues. Either `q` would quit: one is read with `e`, and one stays unread.
    let manager = lab.roost_process("s1", "manager").unwrap();
    manager.signal(Signal::SIGSTOP);
    press(&mut top, "eq", "exec -it ended");
    top.send_keys("q");
    manager.signal(Signal::SIGCONT);
    press(&mut top, "", "does not run");
    press(&mut top, "o", "Containers by memory");
    top.send_keys("q");
    assert_restored(top, 0);
}

#[test]
#[ignore = "long: starts 201 containers"]
fn top_pages_a_large_project() {
    let lab = Lab::with_tiny(2);
    lab.ok(&["addjob", "tiny", "201", "--name", "web", "-s", "spread", "--", "/bin/sleep", "600"]);
    let mut top = lab.command(&["top"]).on_terminal(WINDOW);
    press(&mut top, "", "by CPU (page 1, n next)");
    press(&mut top, "", "> web/");
    press(&mut top, "oo", "by name (page 1, n next)");
    press(&mut top, "n", "> web/51");
    press(&mut top, "/running web/201\r", "> web/201");
    top.send_keys("q");
    assert_restored(top, 0);
}

//! Tests `roost compose config` without a cluster: standard input, the shell's variables, warnings and exit codes.

use lab::{Output, TestCommand};
use std::process::Command;

fn config(file: &str) -> Output {
    let mut command = Command::new(lab::binary());
    command.args(["compose", "-p", "shop", "-f", "-", "config", "--images"]);
    TestCommand::new(command).env("ROOST_SOCKET", "/nonexistent/api.sock").env("SHOP_TAG", "7").stdin(file).run()
}

#[test]
fn a_file_on_standard_input_is_loaded_without_a_cluster() {
    let output = config("services:\n  web:\n    image: nginx:${SHOP_TAG}${SHOP_UNSET}\n").assert_code(0);
    assert_eq!(output.stdout, "nginx:7\n");
    assert!(output.stderr.contains("standard input:3:5: the variable \"SHOP_UNSET\" is not set"), "{}", output.stderr);
}

#[test]
fn an_invalid_file_is_refused_with_its_position() {
    let output = config("services:\n  web:\n    imgae: nginx\n").assert_code(1);
    assert_eq!(output.stdout, "");
    assert!(output.stderr.contains("standard input:3:5") && output.stderr.contains("did you mean image?"), "{}", output.stderr);
    assert!(!output.stderr.contains("job add"), "{}", output.stderr);
}

//! Tests that `roost run` tells a container name with a server prefix, such as `s2:web`, from an image with a tag.

use lab::{Lab, command_line::ok};

#[test]
fn a_server_prefix_is_not_parsed_as_an_image() {
    let lab = &Lab::with_tiny(1);
    assert_eq!(ok(lab, "run s1:two --rm -- tiny /bin/echo -n --rm").stdout, "--rm");
    ok(lab, "image tag tiny s1:stable");
    assert_eq!(ok(lab, "run --rm s1:stable /bin/echo an image").stdout, "an image\n");
}

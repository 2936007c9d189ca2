//! Builds, commits, archives and the names of images.

use super::{fails, ok};
use lab::Lab;

#[test]
fn an_image_keeps_its_id_through_tags_and_archives_until_it_is_pruned() {
    let lab = Lab::with_tiny(1);
    ok(&lab, r"printf 'FROM tiny\nCOPY . /src\n' >Dockerfile && printf 'Dockerfile\n.dockerignore\n' >.dockerignore && touch a");
    let id = ok(&lab, "docker build -q --compress .");
    assert_eq!(ok(&lab, &format!("docker run --name first -e 'TEXT=a \"b\" $c' {id} ls -A /src")), "a");
    let error = fails(&lab, r"printf 'FROM tiny\nRUN exit 3\n' | docker build -", 3);
    assert!(error.contains("'/bin/sh -c exit 3' returned a non-zero code: 3"), "{error}");
    assert!(fails(&lab, "docker build --network other .", 1).contains("cannot join a network"));

    let committed = ok(&lab, "docker commit -c 'CMD echo $TEXT' first docker.io/library/copy");
    assert_eq!(ok(&lab, "docker run --rm copy"), "a \"b\" $c");
    ok(&lab, "docker save copy tiny >both.tar && docker rmi copy && docker load <both.tar");
    assert_eq!(ok(&lab, "docker images -q --no-trunc copy"), committed);

    // The image that loses its tag dangles, and the one in use keeps all of its tags.
    ok(&lab, &format!("docker tag {id} copy && docker tag {id} other"));
    assert_eq!(ok(&lab, "docker images -q --no-trunc -f dangling=true"), committed);
    ok(&lab, "docker image prune -af");
    assert_eq!(ok(&lab, "docker images --format '{{.Repository}}' | sort"), "copy\nother");
    assert!(fails(&lab, "docker rmi copy other", 1).contains("used by container first"));
    assert_eq!(ok(&lab, "docker rmi -f other >/dev/null && docker start -a first"), "a");
}

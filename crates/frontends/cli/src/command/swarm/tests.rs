//! Tests the translation of Swarm's command lines.

use super::{node::NodeCommand, service::SwarmServiceCommand};
use crate::{
    args::{Command, HostCommand},
    command::service::ServiceCommand,
    parser::{lazy_subcommands::Deferred, values::PortsArg},
};
use api::{Result, spec::PlacementRules};
use wire::join_token::JoinToken;

fn parse(text: &str) -> Result<Command> {
    crate::parse_generated(shlex::split(&format!("roost {text}")).unwrap())
}

/// Translates a command line, and checks that the results parse. An updated job has two constraints and publishes 8080:80.
fn translate(text: &str) -> Result<String> {
    let require = [("disk", "ssd"), ("zone", "a")].map(|(key, value)| (key.to_owned(), value.to_owned())).into();
    let (placement, port) = (PlacementRules { require, ..PlacementRules::default() }, "8080:80".parse::<PortsArg>()?.0);
    let lines = match parse(text)? {
        Command::Service(Deferred(ServiceCommand::Swarm(SwarmServiceCommand::Create(args)))) => vec![args.translate()?],
        Command::Service(Deferred(ServiceCommand::Swarm(SwarmServiceCommand::Update(args)))) => {
            args.translate(&placement, &[port])?
        }
        Command::Node(Deferred(NodeCommand::Update(args))) => args.translate()?,
        Command::Swarm(Deferred(command)) => Vec::from_iter(command.host_line()?),
        _ => panic!("{text} is not translated"),
    };
    for line in &lines {
        crate::parse_generated(line.clone())?;
    }
    Ok(lines.iter().map(|line| line[1..].join(" ")).collect::<Vec<_>>().join("; "))
}

#[track_caller]
fn check(text: &str, expected: &str) {
    assert_eq!(translate(text).unwrap(), expected);
}

#[test]
fn service_create_is_job_add() {
    check("service create --name web -p 80:80 --replicas 5 a/b", "job add a/b 5 --name=web --publish=80:80");
    check("service create -d alpine ping -q --name x", "job add alpine:latest 1 --detach -- ping -q --name x");
    check("service create --detach=false --mode global a/b", "job add a/b --global");
    check("service create -p published=53,target=5353,protocol=udp a/b", "job add a/b 1 --publish=53:5353/udp");
    check("service create --constraint 'node.labels.zone == a' a/b", "job add a/b 1 --require=zone=a");
    check("service create --group audio --limit-cpu 0 --limit-memory 1G a/b", "job add a/b 1 --group-add=audio --memory=1G");
    check("service create --mode replicated-job --max-concurrent 1 a/b", "job add a/b 1 --retries=3 --parallelism=1");
    check("service create --mode replicated-job --restart-condition none a/b", "job add a/b 1 --restart=no");
}

#[test]
fn service_update_chooses_the_job_commands() {
    check("service update web", "");
    check("service update --replicas 4 web", "job scale web 4");
    check("service update --force --timeout 90s web", "job restart web --timeout=90000ms");
    check("service update --rollback web", "job rollback web");
    check(
        "service update web --env-add A=1 --replicas 2 --dry-run",
        "job upgrade web --dry-run --env=A=1; job scale web 2 --dry-run",
    );
    check("service update --publish-rm 80 web", "job upgrade web --publish-rm=8080/tcp");
    check("service update --constraint-rm node.labels.zone==a web", "job upgrade web --reset=require,on --require=disk=ssd");
    check("service update --args '-v x' --limit-memory 0 web", "job upgrade web --reset=memory -- -v x");
}

#[test]
fn node_update_chooses_the_server_commands() {
    check("node update --label-add a=1 --label-rm b --availability drain s2", "server set s2 a=1 b=; server drain s2");
    check("node update --availability active --role manager s2", "server undrain s2; server promote s2");
}

#[test]
fn init_join_and_leave_act_on_this_machine() {
    check("swarm init --advertise-addr 192.0.2.1:2377 --listen-addr 0.0.0.0:2377", "up --detach --advertise=192.0.2.1");
    check("swarm init --listen-addr [2001:db8::1]:2377", "up --detach --advertise=2001:db8::1");
    check("swarm leave", "leave");
    let token = |host: u8| JoinToken {
        address: ([192, 0, 2, host], 7443).into(),
        others: Vec::new(),
        authority: "ab".repeat(32),
        secret: "secret".to_owned(),
        manager: true,
    };
    for host in [1, 2] {
        check(&format!("swarm join --token {} 192.0.2.{host}:2377", token(1)), &format!("join {}", token(host)));
    }
    let resolve = |text: &str| crate::resolve_host_command(parse(text).unwrap()).unwrap();
    assert!(matches!(resolve("swarm init"), Command::Host(HostCommand::Up(up)) if up.prints_join_command));
    assert!(matches!(resolve("cluster recover"), Command::Host(HostCommand::Recover(_))));
    assert!(matches!(resolve("swarm join-token worker"), Command::Swarm(_)));
}

#[test]
fn a_refusal_names_the_alternative() {
    for (text, expected) in [
        ("service create -p target=80,mode=host a", "--network host"),
        ("service create -p published=80 a", "target=80"),
        ("service create --constraint node.role==manager a", "node.labels.KEY"),
        ("service create --constraint node.labels.a!=b a", "node.labels.KEY"),
        ("service create --mode global --replicas 2 a", "leave out --replicas"),
        ("service create --restart-max-attempts 2 a", "replicated-job"),
        ("service create --mount src=v,dst=/v,volume-driver=nfs a", "roost volume create"),
        ("service create -e SLOT={{.Task.Slot}} a", "the same value"),
        ("service create --entrypoint 'sh -c' a", "after the image"),
        ("service create -t a", "roost exec"),
        ("service update --update-order stop-first web", "roost job stop"),
        ("service update --network-add blue web", "roost job upgrade"),
        ("service update --rollback --image a web", "afterwards"),
        ("service update --publish-rm 8080 web", "container port"),
        ("node update --availability pause s2", "active or drain"),
        ("node update --label-add a= s2", "a=true"),
        ("swarm init --advertise-addr 192.0.2.1:4000", "use 7443"),
        ("swarm init --force-new-cluster", "roost cluster recover"),
        ("swarm leave -f", "roost server demote"),
    ] {
        let error = translate(text).unwrap_err();
        assert!(format!("{error:?}").contains(expected), "{text}: {error:?}");
    }
}

//! Tests the translation of Swarm's command lines.

use super::{
    create::CreateArgs,
    node::NodeCommand,
    service::SwarmServiceCommand,
    update::{Step, UpdateArgs},
};
use crate::{
    args::{Command, HostCommand},
    command::{
        job::{self, JobCommand},
        service::ServiceCommand,
    },
    parser::lazy_subcommands::Deferred,
};
use api::{Bytes, Result, Span, spec::JobDefinition};
use wire::join_token::JoinToken;

fn parse(text: &str) -> Result<Command> {
    crate::parse_generated(shlex::split(&format!("roost {text}")).unwrap())
}

/// Returns the job of `job add` with these arguments.
fn added(arguments: &str) -> JobDefinition {
    let Ok(Command::Job(Deferred(JobCommand::Add(add)))) = parse(&format!("job add {arguments}")) else { panic!("{arguments}") };
    let definition = add.settings.definition(add.base.as_deref().unwrap(), add.command.clone()).unwrap();
    JobDefinition { count: add.count.map(|count| u32::try_from(count).unwrap()), ..definition }
}

/// Returns the job that is updated. Swarm's flags cannot express many of its settings.
fn current() -> JobDefinition {
    let mut job = added(
        "a/b 2 --require disk=ssd --require zone=a --on s1 --on s2 -p 8080:80 -p 192.0.2.7:53:53/udp -e A=1 -e B=2 -l tier=front \
        --health-http 80/ready --health-start-period 5s --memory 1G --cpu-shares 5 \
        --network default --network name=blue,ip=10.9.0.5 \
        -v /srv:/srv:nocopy -v data:/data --tmpfs /run:size=1m --secret a --config c --add-host db:192.0.2.1 --cap-drop CHOWN \
        -v /srv -v /run --memory-reservation 0 --require gpu= --log-driver journald --log-opt tag=web --log-opt max-size=1234567 \
        --memory-swap -1 --oom-score-adj 0 --vip auto -- serve",
    );
    job.template.publish_locally = true;
    job
}

fn create(arguments: &str) -> Box<CreateArgs> {
    match parse(&format!("service create {arguments}")) {
        Ok(Command::Service(Deferred(ServiceCommand::Swarm(SwarmServiceCommand::Create(args))))) => args,
        _ => panic!("{arguments} is not valid for service create"),
    }
}

fn update(arguments: &str) -> Box<UpdateArgs> {
    match parse(&format!("service update web {arguments}")) {
        Ok(Command::Service(Deferred(ServiceCommand::Swarm(SwarmServiceCommand::Update(args))))) => args,
        _ => panic!("{arguments} is not valid for service update"),
    }
}

/// Translates a command line, and checks that the results parse. The commands of `service` only build their requests.
fn translate(text: &str) -> Result<String> {
    let lines = match parse(text)? {
        Command::Service(Deferred(ServiceCommand::Swarm(SwarmServiceCommand::Create(args)))) => {
            return args.request().map(|_| String::new());
        }
        Command::Service(Deferred(ServiceCommand::Swarm(SwarmServiceCommand::Update(args)))) => {
            return args.steps().and_then(|_| args.request(&current())).map(|_| String::new());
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
fn service_create_gives_the_job_of_job_add() {
    for (flags, expected) in [
        ("--name web -p 80:80 --replicas 5 a/b", "a/b 5 --publish=80:80"),
        ("-d alpine ping -q --name x", "alpine:latest 1 -- ping -q --name x"),
        ("--detach=false --mode global a/b", "a/b --global"),
        ("-p published=53,target=5353,protocol=udp -p 80 -p 1-99:1-99 a/b", "a/b 1 -p 53:5353/udp -p 80 -p 1-99:1-99"),
        ("--constraint 'node.labels.zone == a' --constraint node.id==s1 a/b", "a/b 1 --require=zone=a --on s1"),
        ("--group audio --limit-cpu 0 --limit-memory 1G --limit-pids -1 a/b", "a/b 1 --group-add=audio --memory=1G --pids -1"),
        ("--mode replicated-job --max-concurrent 1 a/b", "a/b 1 --retries=3 --parallelism=1"),
        ("--mode replicated-job --restart-condition none a/b", "a/b 1 --restart=no"),
        ("--health-cmd true --health-start-period 9s a/b", "a/b 1 --health-cmd true --health-start-period 9s"),
        ("--mount type=tmpfs,dst=/t,tmpfs-size=1m --secret s a/b", "a/b 1 --mount type=tmpfs,dst=/t,tmpfs-size=1m --secret s"),
        ("--network name=blue,alias=db --update-parallelism 1 a/b", "a/b 1 --network name=blue,alias=db --parallel 1"),
        ("--dns 192.0.2.1 --dns 192.0.2.2 --dns 192.0.2.1 a/b", "a/b 1 --dns 192.0.2.1 --dns 192.0.2.2 --dns 192.0.2.1"),
        ("--secret b --secret a --config z a/b", "a/b 1 --secret b --secret a --config z"),
        ("--constraint node.labels.gpu== a/b", "a/b 1 --require gpu="),
    ] {
        assert_eq!(create(flags).definition().unwrap(), added(expected), "{flags}");
    }
}

#[test]
fn service_create_requests_its_name_image_and_count() {
    let request = create("--name web --replicas 5 --dry-run alpine").request().unwrap();
    assert_eq!(request.name.unwrap().as_str(), "web");
    assert_eq!((request.base.as_str(), request.count, request.dry_run), ("alpine:latest", 5, true));
    assert!(create("-d a/b").wait.change().detach && !create("--detach=false a/b").wait.change().detach);
}

#[test]
fn service_update_chooses_its_steps() {
    let steps = |arguments: &str| update(arguments).steps().unwrap();
    assert!(steps("").is_empty() && steps("--update-order start-first").is_empty());
    assert_eq!(steps("--replicas 4"), [Step::Scale(4)]);
    assert_eq!(steps("--force"), [Step::Restart]);
    assert_eq!(steps("--rollback"), [Step::Rollback]);
    assert_eq!(steps("--env-add A=1 --replicas 2"), [Step::Upgrade, Step::Scale(2)]);
    let change = update("--timeout 90s --dry-run -d").wait.change();
    assert_eq!((change.timeout, change.dry_run, change.detach), (Span::seconds(90), true, true));
}

#[test]
fn service_update_sends_the_request_of_job_upgrade() {
    for (flags, expected) in [
        (
            "--image c/d --env-add A=3 --env-add C=4 --update-monitor 0s --dry-run",
            "--image c/d -e A=3 -e C=4 --monitor 0s --dry-run",
        ),
        ("--update-delay 2s --update-parallelism 1", "--interval 2s --parallel 1"),
        ("--env-rm A --label-rm tier --label-add b=c", "--env-rm A --label-rm tier -l b=c"),
        ("--publish-rm 80", "--publish-rm=8080/tcp"),
        ("--publish-rm 80 --publish-rm 53/udp", "--publish-rm 8080 --publish-rm 53/udp"),
        ("--publish-add 53:54/udp --publish-add 80", "-p 53:54/udp -p 80"),
        ("--constraint-rm node.labels.zone==a", "--reset=require --require=disk=ssd --require gpu="),
        ("--constraint-add node.labels.zone==b --constraint-add node.hostname==s3", "--require zone=b --on s3"),
        ("--constraint-rm node.hostname==s1", "--on s2"),
        ("--args '-v x' --limit-memory 0", "--reset=memory -- -v x"),
        ("--args ''", "--reset command"),
        ("--limit-memory 2G --reserve-memory 1G", "--memory 2G --memory-reservation 1G"),
        ("--health-interval 9s --health-start-period 0s", "--health-interval 9s --health-start-period 0s"),
        ("--health-cmd true", "--health-cmd true"),
        ("--mount-rm data --mount-add src=v,dst=/v", "--volume-rm data --mount src=v,dst=/v"),
        ("--secret-rm a --secret-add b", "--secret-rm a --secret-add b"),
        ("--host-add db:192.0.2.2 --cap-add chown", "--add-host db:192.0.2.2 --cap-add chown"),
        ("--restart-condition none", "--restart no"),
        ("--mount-add src=v,dst=/data/", "--mount src=v,dst=/data/"),
        ("--publish-rm 80 --publish-rm 53/udp --publish-add 81:81", "--publish-rm 8080 --publish-rm 53/udp -p 81:81"),
        ("--limit-memory 0 --limit-cpu 2", "--reset memory --cpu 2"),
        ("--log-driver local", "--log-driver local"),
        ("--log-opt max-size=-1 --log-opt max-file=4", "--log-opt max-size=-1 --log-opt max-file=4"),
    ] {
        let Ok(Command::Job(Deferred(JobCommand::Upgrade(args)))) = parse(&format!("job upgrade web {expected}")) else {
            panic!("{expected} is not valid for job upgrade")
        };
        let request = job::upgrade_request(&args, &args.settings.definition("", Vec::new()).unwrap(), None, &current());
        assert_eq!(update(flags).request(&current()).unwrap(), request.unwrap(), "{flags}");
    }
}

#[test]
fn a_reservation_of_zero_reserves_nothing() {
    let edit = update("--reserve-memory 0").request(&added("a/b 1 --memory 1G")).unwrap().edit.unwrap();
    assert_eq!(edit.to.template.containers[0].limits.reserved_memory(), Bytes(0));
}

#[test]
fn hidden_values_are_not_sent_back() {
    let hidden = added("a/b 1 -e 'A=(hidden)' -e 'B=(hidden)' -- '(hidden)'");
    let request = update("--image c/d --env-add A=1").request(&hidden).unwrap();
    assert!(request.edit.is_none() && request.command.is_none());
    assert!(request.env.len() == 1 && request.env["A"] == "1");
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
        ("service create --mount src=a,dst=/v --mount src=b,dst=/v/ a", "mounted twice"),
        ("service update --mount-add src=a,dst=/v --mount-add type=tmpfs,dst=/v web", "mounted twice"),
        ("service create -e SLOT={{.Task.Slot}} a", "the same value"),
        ("service create --entrypoint 'sh -c' a", "after the image"),
        ("service create -t a", "roost exec"),
        ("service update --update-order stop-first web", "roost job stop"),
        ("service update --network-add blue web", "roost job upgrade"),
        ("service update --rollback --image a web", "afterwards"),
        ("service update --publish-rm 8080 web", "container port"),
        ("service update --env-rm C web", "has no variable C"),
        ("service update --limit-memory much web", "--limit-memory"),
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

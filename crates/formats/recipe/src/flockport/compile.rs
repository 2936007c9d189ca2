//! Compiles the lines of a Flockport recipe to Dockerfile instructions.

use super::{
    Recipe, Service,
    instructions::{self, Check},
    label,
};
use crate::{
    dockerfile::{
        Dockerfile,
        instruction::{CommandLine, Healthcheck, HealthcheckTiming, Instruction, Pair, Verb},
        print,
    },
    error::{Error, Problem},
    lexer::{lines::Line, words::split},
    parse::{ParsedLine, RawInstruction, command, files, from, pairs, simple},
    value::port,
};
use model::{
    Bytes, Name,
    spec::{ContainerKind, Limits, Probe},
};
use std::collections::BTreeMap;

/// The instructions that may appear at most once in a recipe.
const UNIQUE_INSTRUCTIONS: [&str; 3] = ["START", "CHECK", "TYPE"];

pub struct Compiler {
    build: Dockerfile,
    kind: ContainerKind,
    check: Option<(Check, u32)>,
    services: Vec<Service>,
    limits: Limits,
    needs: Vec<Name>,
    first_port: Option<u16>,
    /// The line number of each instruction in `UNIQUE_INSTRUCTIONS` that has appeared so far.
    seen: BTreeMap<&'static str, u32>,
    /// The number of the last line that was compiled.
    last: u32,
}

impl Compiler {
    pub fn new(build: Dockerfile) -> Self {
        let (limits, services, needs) = (Limits::default(), Vec::new(), Vec::new());
        Self {
            build,
            kind: ContainerKind::App,
            check: None,
            services,
            limits,
            needs,
            first_port: None,
            seen: BTreeMap::new(),
            last: 0,
        }
    }

    pub fn compile_line(&mut self, line: Line) -> Result<(), Error> {
        let location = self.build.location(line.first);
        self.last = line.last;
        for verb in self.translate(&line).map_err(|problem| location.error(problem))? {
            self.build.push_line(line.clone(), verb)?;
        }
        Ok(())
    }

    /// Translates a recipe line into Dockerfile instructions. The list is empty for a line whose setting is stored in a label.
    fn translate(&mut self, line: &Line) -> Result<Vec<ParsedLine>, Problem> {
        let text =
            RawInstruction { split: split(&line.text, self.build.escape), heredocs: &line.heredocs, escape: self.build.escape };
        let name = text.split.name.to_ascii_uppercase();
        self.check_unique(&name, line.first)?;
        let verb = match name.as_str() {
            "FROM" => return self.compile_from(&text).map(|from| vec![from]),
            "ENV" => pairs::parse_env(&text)?,
            "COPY" => files::parse_copy(&text)?,
            "RUN" => command::parse_run(&text)?,
            "VOLUME" => simple::parse_volume(&text)?,
            "PORT" => self.compile_port(&text)?,
            "START" => return compile_start(&text),
            word => {
                match word {
                    "CHECK" => self.check = Some((instructions::parse_check(&text)?, line.first)),
                    "SERVICE" => self.add_service(instructions::parse_service(&text)?)?,
                    "LIMIT" => instructions::parse_limit(&text, &mut self.limits)?,
                    "NEEDS" => self.add_needs(instructions::parse_needs(&text)?),
                    "TYPE" => self.kind = instructions::parse_type(&text)?,
                    _ => return Err(instructions::unknown_instruction(&text.split.name)),
                }
                return self.check_after_from(&name).map(|()| Vec::new());
            }
        };
        Ok(vec![ParsedLine::Verb(verb)])
    }

    fn check_unique(&mut self, name: &str, line: u32) -> Result<(), Problem> {
        let Some(word) = UNIQUE_INSTRUCTIONS.into_iter().find(|word| *word == name) else { return Ok(()) };
        match self.seen.insert(word, line) {
            Some(first) => Err(Problem::RepeatedInstruction { word, line: first }),
            None => Ok(()),
        }
    }

    /// Returns an error if the instruction `word` appears before `FROM`.
    fn check_after_from(&self, word: &str) -> Result<(), Problem> {
        if self.build.sections.is_empty() { Err(Problem::RecipeBeforeFrom { word: word.to_owned() }) } else { Ok(()) }
    }

    fn compile_from(&self, text: &RawInstruction<'_>) -> Result<ParsedLine, Problem> {
        if let Some(section) = self.build.sections.first() {
            return Err(Problem::SecondFrom { line: section.first });
        }
        let opening = from::parse_from(text)?;
        if opening.name.is_some() { Err(Problem::NoStages) } else { Ok(ParsedLine::From(opening)) }
    }

    fn compile_port(&mut self, text: &RawInstruction<'_>) -> Result<Verb, Problem> {
        text.rest("PORT", "PORT 80, or PORT 53/udp")?;
        let verb = simple::parse_expose(text)?;
        if let Verb::Expose(words) = &verb
            && self.first_port.is_none()
        {
            self.first_port = words.first().and_then(|word| port::parse_ports(word).ok()).map(|ports| *ports.numbers.start());
        }
        Ok(verb)
    }

    fn add_service(&mut self, service: Service) -> Result<(), Problem> {
        if self.services.iter().any(|other| other.name == service.name) {
            return Err(Problem::ServiceTwice { name: service.name.to_string() });
        }
        self.services.push(service);
        Ok(())
    }

    fn add_needs(&mut self, names: Vec<Name>) {
        for name in names {
            if !self.needs.contains(&name) {
                self.needs.push(name);
            }
        }
    }

    /// Appends the health check and the labels, validates the result and returns the recipe.
    pub fn finish(mut self) -> Result<Recipe, Error> {
        if let Some(line) = self.seen.get("START")
            && self.kind == ContainerKind::System
        {
            return Err(self.build.location(*line).error(Problem::StartOfSystem));
        }
        let check = self.take_probe()?;
        let mut verbs = Vec::new();
        if let Some(Probe::Command(words)) = &check {
            let line = CommandLine::Exec(words.clone());
            verbs.push(Verb::Healthcheck(Healthcheck::Command { line, times: HealthcheckTiming::default() }));
        }
        verbs.push(Verb::Label(self.labels(check.as_ref())));
        let (last, escape) = (self.last, self.build.escape);
        let instruction = |verb: Verb| Instruction { first: last, last, text: print::format_instruction(&verb, escape), verb };
        if let Some(section) = self.build.sections.last_mut() {
            section.instructions.extend(verbs.into_iter().map(instruction));
        }
        let Self { build, kind, services, limits, needs, .. } = self;
        Ok(Recipe { build: build.validate()?, kind, check, services, limits, needs })
    }

    /// Returns the labels for settings that the image configuration has no field for. The container kind (app or system) is
    /// always set, because the base image's label would otherwise be inherited.
    fn labels(&self, check: Option<&Probe>) -> Vec<Pair> {
        let services: Vec<String> = self.services.iter().map(|service| format!("{} {}", service.name, service.port)).collect();
        let labels = [
            (label::KIND, if self.kind == ContainerKind::System { "system" } else { "app" }.to_owned()),
            (label::CHECK, check.map(format_probe).unwrap_or_default()),
            (label::SERVICES, services.join(", ")),
            (label::LIMITS, format_limits(&self.limits)),
            (label::NEEDS, self.needs.iter().map(Name::as_str).collect::<Vec<_>>().join(" ")),
        ];
        let said = labels.into_iter().filter(|(_, value)| !value.is_empty());
        said.map(|(name, value)| Pair { name: name.to_owned(), value: escape_value(&value, self.build.escape), legacy: false })
            .collect()
    }

    fn take_probe(&mut self) -> Result<Option<Probe>, Error> {
        match self.check.take() {
            None => Ok(None),
            Some((Check::Complete(probe), _)) => Ok(Some(probe)),
            Some((Check::HttpPath(path), line)) => {
                let text = format!("http {path}");
                let port = self.first_port.ok_or_else(|| self.build.location(line).error(Problem::CheckPort { text }))?;
                Ok(Some(Probe::http(port, path)))
            }
        }
    }
}

/// Compiles `START` to a `CMD` with an empty `ENTRYPOINT`, so that the base image's entrypoint does not apply.
fn compile_start(text: &RawInstruction<'_>) -> Result<Vec<ParsedLine>, Problem> {
    text.reject_flags("START")?;
    let line = command::parse_command_line(text.rest("START", "START and a command")?)?;
    Ok(vec![ParsedLine::Verb(Verb::Entrypoint(CommandLine::Exec(Vec::new()))), ParsedLine::Verb(Verb::Cmd(line))])
}

fn format_probe(probe: &Probe) -> String {
    match probe {
        Probe::Command(words) => format!("command {}", serde_json::Value::from(words.as_slice())),
        Probe::Tcp(port) => format!("tcp {port}"),
        Probe::Http { port, path, .. } => format!("http {port} {path}"),
        Probe::Grpc { port, service, .. } => format!("grpc {port} {service}").trim_end().to_owned(),
        Probe::Off => String::new(),
    }
}

fn format_limits(limits: &Limits) -> String {
    // Write the memory limit with a unit if that is exact, and otherwise in bytes.
    let exact =
        |memory: Bytes| memory.to_string().parse().ok().filter(|read: &Bytes| *read == memory).map(|_| memory.to_string());
    let memory = limits.memory.map(|memory| format!("memory {}", exact(memory).unwrap_or_else(|| memory.0.to_string())));
    let cpu = limits.cpu.map(|cpu| format!("cpu {cpu}"));
    let pids = limits.pids.map(|pids| format!("pids {pids}"));
    [memory, cpu, pids].into_iter().flatten().collect::<Vec<_>>().join(" ")
}

/// Escapes `value` so that variable expansion returns it unchanged.
fn escape_value(value: &str, escape: char) -> String {
    let special = |c: char| c.is_whitespace() || matches!(c, '"' | '\'' | '$') || c == escape;
    value.chars().flat_map(|c| special(c).then_some(escape).into_iter().chain([c])).collect()
}

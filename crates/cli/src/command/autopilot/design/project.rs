//! Takes the jobs and other objects of a Compose project as they are, and finds its main service.

use super::{
    choices::Choices,
    draft::{Draft, Workload, label},
    facts::{Facts, Image, Service},
    port::{OTHER_PORTS, WEB_PORTS, tcp_port},
    variables,
};
use api::{Error, Result, spec::JobDefinition};
use compose::{
    Project,
    translate::{Job, Translation, services_of},
};

/// A property of the service with this name.
type Test<'a> = &'a dyn Fn(&str) -> bool;

/// Returns the service that gets the site and the scaling rule.
pub fn main_service(project: &Project, translation: &Translation, choices: &Choices) -> Result<Service> {
    let services = translation.jobs.iter().filter(|job| job.definition.task.is_none() && job.definition.schedule.is_none());
    let names: Vec<&str> = services.filter_map(|job| services_of(&job.definition.template).next()).collect();
    let ports = |name: &str| {
        let Some(own) = project.model.services.get(name) else { return Vec::new() };
        let published = own.ports.iter().filter(|port| port.protocol != "udp").map(|port| port.target);
        let mut all: Vec<u16> = published.chain(own.expose.iter().filter_map(|port| tcp_port(port))).collect();
        all.sort_unstable();
        all.dedup();
        all
    };
    let found = |name: &str, reason| Service { name: name.to_owned(), ports: ports(name), reason };
    if let Some(asked) = &choices.service {
        let missing =
            || Error::not_found(format!("the project has no service {asked} that keeps running")).suggest(asked, names.clone());
        return names.contains(&asked.as_str()).then(|| found(asked, "--service says so")).ok_or_else(missing);
    }
    let is_built = |name: &str| project.model.services.get(name).is_some_and(|own| own.build.is_some());
    let tests: [(Test<'_>, &'static str); 4] = [
        (&|_| true, "it is the only service"),
        (&|name| ports(name).iter().any(|port| !OTHER_PORTS.contains(port)), "no other has a port that could be HTTP"),
        (&|name| ports(name).iter().any(|port| WEB_PORTS.contains(port)), "no other has a usual port of HTTP"),
        (&is_built, "it is the only likely one that is built"),
    ];
    let mut candidates = names.clone();
    for (passes, reason) in tests {
        let passing: Vec<&str> = candidates.iter().copied().filter(|name| passes(name)).collect();
        match passing[..] {
            [only] => return Ok(found(only, reason)),
            [] => {}
            _ => candidates = passing,
        }
    }
    if candidates.is_empty() {
        return Err(Error::usage("the project has no service that keeps running").hint("apply it with: roost compose up -d"));
    }
    Err(Error::usage(format!("it is unclear which service is the main one: {}", candidates.join(", ")))
        .hint("choose one with --service"))
}

/// Returns the draft for a Compose project.
pub fn draft(facts: &Facts, translation: &Translation, main: &Service, image: &Image) -> Result<Draft> {
    if facts.choices.database.is_some() || facts.choices.database_image.is_some() {
        return Err(Error::usage("--database does not apply to a Compose file").hint("add a service, or databases under x-roost"));
    }
    let own = translation.jobs.iter().find(|job| job.runs(&main.name));
    let own = own.ok_or_else(|| Error::failed(format!("the service {} has no job", main.name)))?;
    let mut draft = Draft::new(Workload::new(own.name.clone(), image)?);
    draft.objects.clone_from(&translation.resources);
    draft.main.definition = hide_credentials(&mut draft, own)?;
    for job in translation.jobs.iter().filter(|job| job.name != own.name) {
        let definition = hide_credentials(&mut draft, job)?;
        draft.others.push(Workload { name: job.name.clone(), definition, config: Default::default(), data: Vec::new() });
    }
    draft.ports = Some((main.ports.clone(), "the Compose file names"));
    draft.explain("source", "a Compose file, whose services become jobs");
    draft.explain("job", format!("{} is the main one, because {}", own.name, main.reason));
    draft.explain("database", "only what the Compose file has");
    translation.notes.iter().for_each(|note| draft.explain("note", note.to_string()));
    Ok(draft)
}

/// Moves a job's variables that look like credentials into secrets, so that an export does not contain them.
fn hide_credentials(draft: &mut Draft, job: &Job) -> Result<JobDefinition> {
    let mut definition = job.definition.clone();
    for (index, container) in definition.template.containers.iter_mut().enumerate() {
        let owner = if index == 0 { job.name.clone() } else { label(&format!("{}-{}", job.name, container.name))? };
        for (name, value) in container.env.iter_mut().filter(|(name, value)| variables::looks_secret(name, value)) {
            *value = variables::hide(draft, &owner, name, value)?;
        }
    }
    Ok(definition)
}

//! Keeps two Compose programs from running one project, which would give each of its volumes two writers.
//!
//! `roost compose` runs a service as a job, and Docker Compose runs it as standalone containers through the Docker API. Both name
//! the project in a label, and both derive the same names for its volumes.

use api::{
    ClusterState, Error, Result,
    spec::{ContainerSpec, JobSpec, PodTemplate},
    stack::{names::PROJECT_LABEL, services::ONE_OFF_LABEL},
};

/// Returns the project of a container that Docker Compose has created for a service. The container of a run has none.
fn docker_project(template: &PodTemplate) -> Option<&String> {
    template.labels.get(PROJECT_LABEL).filter(|_| template.labels.get(ONE_OFF_LABEL).is_some_and(|value| value == "False"))
}

/// Whether a job is a service of the project with this name. A stack's name has `-` where its project's has `_`.
fn is_service_of(job: &JobSpec, project: &str) -> bool {
    job.template.service().is_some_and(|service| service.stack.local() == project.replace('_', "-"))
}

/// Rejects a container of Docker Compose if a stack runs its project.
pub fn check_container(state: &ClusterState, spec: &ContainerSpec) -> Result<()> {
    let Some(project) = docker_project(&spec.template) else { return Ok(()) };
    if !spec.name.project().entries(&state.jobs).any(|(_, job)| is_service_of(job, project)) {
        return Ok(());
    }
    Err(Error::conflict(format!("a stack runs the project {project}, so Docker Compose cannot run it too")).hint(format!(
        "use roost compose up, or first remove its services and keep its volumes: roost compose -p {project} down"
    )))
}

/// Rejects a new service of a stack if Docker Compose has containers of its project, even stopped ones.
pub fn check_job(state: &ClusterState, job: &JobSpec) -> Result<()> {
    if job.template.service().is_none() {
        return Ok(());
    }
    for (name, spec) in job.name.project().entries(&state.containers) {
        if let Some(project) = docker_project(&spec.template).filter(|project| is_service_of(job, project)) {
            return Err(Error::conflict(format!("Docker Compose runs the project {project}, which has the container {name}"))
                .hint(format!(
                    "go on using it, or first remove its containers and keep its volumes: docker compose -p {project} down"
                )));
        }
    }
    Ok(())
}

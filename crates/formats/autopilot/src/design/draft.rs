//! An application's stack while it is being worked out.

use crate::{Image, source::Processes};
use api::{
    Name, Result,
    image::ImageConfig,
    object::ObjectKind,
    spec::{Condition, ContainerTemplate, ImageRef, JobDefinition, PodTemplate, Restart, StackScope, StartDependency},
    stack::StackObject,
};

/// One job of the application.
#[derive(Clone)]
pub struct Workload {
    pub name: Name,
    pub definition: JobDefinition,
    /// The configuration of its first container's image, as far as it is known.
    pub config: ImageConfig,
    /// The directories that the source says hold data, apart from the image's volumes.
    pub data: Vec<String>,
}

impl Workload {
    /// Creates a job that keeps an image running.
    pub fn new(name: Name, image: &Image) -> Result<Self> {
        let main = ContainerTemplate::new(Name::parse("container", "main")?, ImageRef { name: image.name.clone(), digest: None });
        let definition = JobDefinition::new(PodTemplate::new(ContainerTemplate { restart: Restart::Always, ..main }));
        Ok(Self { name, definition, config: image.config.clone().unwrap_or_default(), data: Vec::new() })
    }

    /// Returns the first container, which every pod has.
    pub fn container(&mut self) -> &mut ContainerTemplate {
        &mut self.definition.template.containers[0]
    }

    /// Makes the job's instances wait until another workload of the stack is healthy.
    pub fn start_after(&mut self, other: &Name, stack: &Name) {
        self.wait_for(StartDependency { name: other.clone(), is: Condition::Healthy }, stack);
    }

    /// Makes the job's instances wait until another workload of the stack meets a condition.
    pub fn wait_for(&mut self, dependency: StartDependency, stack: &Name) {
        let template = &mut self.definition.template;
        template.after.push(dependency);
        template.stack.get_or_insert_with(|| StackScope { name: stack.clone(), names: Vec::new() });
    }

    /// Whether the job keeps running, as opposed to a task.
    pub const fn is_service(&self) -> bool {
        self.definition.task.is_none() && self.definition.schedule.is_none()
    }
}

pub struct Draft {
    /// The job that gets the site and the scaling rule.
    pub main: Workload,
    pub others: Vec<Workload>,
    /// The objects other than jobs.
    pub objects: Vec<StackObject>,
    /// The TCP ports that the source names for the main job, with the words that say where. They win over the image's.
    pub ports: Option<(Vec<u16>, &'static str)>,
    /// Why the main job cannot have several instances, apart from its volumes.
    pub single_instance: Option<String>,
    /// Whether one of the main job's volumes is known to hold a database.
    pub has_database_file: bool,
    /// The Procfile's worker that the main job runs, if the application has no web process.
    pub worker: Option<String>,
    /// The processes of an image or a folder. Other sources have none, and take no flags for them.
    pub processes: Option<Processes>,
    /// Whether the main job's command comes from a Procfile, and so expects its port in the variable `PORT`.
    pub reads_port: bool,
    /// The secrets that hold the values of variables.
    pub variable_secrets: Vec<Name>,
    pub reasons: Vec<(&'static str, String)>,
}

impl Draft {
    pub const fn new(main: Workload) -> Self {
        Self {
            main,
            others: Vec::new(),
            objects: Vec::new(),
            ports: None,
            single_instance: None,
            has_database_file: false,
            worker: None,
            processes: None,
            reads_port: false,
            variable_secrets: Vec::new(),
            reasons: Vec::new(),
        }
    }

    /// Records a choice with its reason.
    pub fn explain(&mut self, subject: &'static str, text: impl Into<String>) {
        self.reasons.push((subject, text.into()));
    }

    /// Returns the objects of one kind.
    pub fn all(&self, kind: impl Into<ObjectKind>) -> impl Iterator<Item = &StackObject> {
        let kind = kind.into();
        self.objects.iter().filter(move |object| object.kind == kind)
    }

    /// Returns the objects of one kind for editing. It skips a spec that is not a JSON object, which the manager refuses.
    pub fn all_mut(&mut self, kind: impl Into<ObjectKind>) -> impl Iterator<Item = &mut StackObject> {
        let kind = kind.into();
        self.objects.iter_mut().filter(move |object| object.kind == kind && object.spec.is_object())
    }

    /// Adds an object, in place of one with the same kind and name.
    pub fn put(&mut self, object: StackObject) {
        self.objects.retain(|other| other.reference() != object.reference());
        self.objects.push(object);
    }
}

/// Converts a text to the name of an object. A long one is cut, and ends with a hash.
pub fn label(text: &str) -> Result<Name> {
    compose::translate::stack_name(text)
}

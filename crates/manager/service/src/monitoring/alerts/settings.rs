//! Changes a project's thresholds and silences.

use super::{Alerts, settings_of, wall_time};
use admit::{Actor, Verb};
use api::{
    Error, Result, Span, Timestamp,
    alert::{Alert, AlertSettings, AlertSettingsChange, Condition, Silence, SilenceRequest},
    cluster::store_key,
    object::{ObjectKind, ObjectRef},
    project::{ProjectId, ProjectScope, local_name},
};
use cluster::{Write, codec::encode};
use serde::{Deserialize, Serialize};

const MAX_SILENCES: usize = 100;
const MAX_SILENCE: Span = Span::seconds(30 * 86_400);
/// The longest comment or name, in bytes.
const MAX_TEXT: usize = 500;

/// The stored thresholds and silences of one project.
#[derive(Clone, Default, Serialize, Deserialize)]
pub struct ProjectRules {
    pub project: ProjectId,
    pub settings: AlertSettings,
    silences: Vec<Silence>,
}

impl ProjectRules {
    fn active(&self) -> impl Iterator<Item = &Silence> {
        self.silences.iter().filter(|silence| silence.until > wall_time())
    }

    pub fn silenced_until(&self, alert: &Alert) -> Option<Timestamp> {
        self.silence_of(alert.condition, &alert.object)
    }

    /// Returns the end of the longest silence that covers a problem.
    pub(super) fn silence_of(&self, condition: Condition, object: &ObjectRef) -> Option<Timestamp> {
        let covers = |silence: &&Silence| {
            silence.condition.is_none_or(|own| own == condition)
                && silence.name.as_ref().is_none_or(|name| name == local_name(&object.name))
        };
        self.active().filter(covers).map(|silence| silence.until).max()
    }
}

pub(super) fn key(project: ProjectId) -> String {
    format!("{}{project}", store_key::ALERT_RULES)
}

/// Returns the project whose rules a request changes.
fn project_of(actor: &Actor, verb: Verb) -> Result<ProjectId> {
    actor.may(verb)?;
    match actor.scope {
        ProjectScope::One(project) => Ok(project),
        ProjectScope::All => Err(Error::usage("thresholds and silences belong to one project").hint("select it with --project")),
    }
}

impl Alerts {
    pub async fn settings(&self, project: ProjectId) -> Result<AlertSettings> {
        Ok(settings_of(&self.load().await?.rules, project))
    }

    pub async fn change_settings(&self, actor: &Actor, change: &AlertSettingsChange) -> Result<AlertSettings> {
        let project = project_of(actor, Verb::Deploy)?;
        self.edit(project, &mut |rules| change.apply(&rules.settings).map(|new| rules.settings = new)).await?;
        self.settings(project).await
    }

    /// Lists the silences that have not ended.
    pub async fn silences(&self, scope: ProjectScope) -> Result<Vec<Silence>> {
        let stored = self.load().await?;
        let own = stored.rules.values().filter(|rules| scope == ProjectScope::All || rules.project == scope.project());
        Ok(own.flat_map(ProjectRules::active).cloned().collect())
    }

    pub async fn silence(&self, actor: &Actor, request: SilenceRequest) -> Result<Silence> {
        let project = project_of(actor, Verb::Operate)?;
        validate(&request)?;
        let SilenceRequest { condition, name, duration, comment } = request;
        if let Some(name) = &name {
            self.check_name(project, name).await?;
        }
        let (id, name) =
            (format!("{:08x}", u32::from_be_bytes(base::env::random_bytes())), name.map(|name| local_name(&name).to_owned()));
        let silence = Silence { id, condition, name, until: wall_time().after(duration), comment, actor: actor.to_string() };
        let mut add = |rules: &mut ProjectRules| {
            if rules.silences.len() >= MAX_SILENCES {
                return Err(
                    Error::conflict(format!("a project has at most {MAX_SILENCES} silences")).hint("see: roost alert silences")
                );
            }
            rules.silences.push(silence.clone());
            Ok(())
        };
        self.edit(project, &mut add).await.map(|()| silence)
    }

    /// Refuses a name that no alert can have, because its silence would cover nothing.
    async fn check_name(&self, project: ProjectId, name: &str) -> Result<()> {
        use api::resource::Kind::{Backup, Db, Lb};
        let (state, stored) = (self.cluster.state(), project.qualify(name)?);
        let kinds =
            [ObjectKind::Job, ObjectKind::Container, ObjectKind::Site, ObjectKind::Volume, Backup.into(), Db.into(), Lb.into()];
        let exists = state.servers.contains_key(name)
            || state.projects.name_of(project) == Some(name)
            || kinds.into_iter().any(|kind| state.metadata_of(&ObjectRef::new(kind, &stored)).is_some());
        if exists || self.load().await?.all().any(|alert| alert.project_id == project && alert.object.name == stored) {
            return Ok(());
        }
        Err(Error::not_found(format!("nothing that can have an alert is named {name:?}")).hint("see: roost alert list"))
    }

    pub async fn end_silence(&self, actor: &Actor, id: &str) -> Result<Silence> {
        let project = project_of(actor, Verb::Operate)?;
        let found = self.silences(actor.scope).await?.into_iter().find(|silence| silence.id == id);
        let found = found.ok_or_else(|| Error::not_found(format!("no silence {id:?}")).hint("see: roost alert silences"))?;
        let mut remove = |rules: &mut ProjectRules| {
            rules.silences.retain(|silence| silence.id != id);
            Ok(())
        };
        self.edit(project, &mut remove).await.map(|()| found)
    }

    async fn edit(&self, project: ProjectId, change: &mut (dyn FnMut(&mut ProjectRules) -> Result<()> + Send)) -> Result<()> {
        let mut stored = self.load().await?;
        let old = stored.rules.get(&project).cloned().unwrap_or_default();
        let mut rules = ProjectRules { project, settings: old.settings, silences: old.active().cloned().collect() };
        change(&mut rules)?;
        self.cluster.write_bookkeeping(vec![Write::Put { key: key(project), value: encode(&rules)? }], None).await?;
        stored.rules.insert(project, rules);
        stored.apply_silences();
        Ok(())
    }
}

fn validate(SilenceRequest { condition, name, duration, comment }: &SilenceRequest) -> Result<()> {
    if *condition == Some(Condition::Unknown) {
        return Err(Condition::not_found());
    }
    if !(Span::seconds(1)..=MAX_SILENCE).contains(duration) {
        return Err(Error::usage("a silence lasts between 1 second and 30 days"));
    }
    if name.iter().chain([comment]).any(|text| text.len() > MAX_TEXT || text.contains(char::is_control)) {
        return Err(Error::usage(format!("the name and the comment of a silence are one line of at most {MAX_TEXT} bytes each")));
    }
    Ok(())
}

//! Creates, updates and deletes the stacks that show an application's other branches.

use super::{Autopilot, COMPONENT, Show, deployment::Commit};
use admit::Actor;
use api::{
    Error, Name, Result,
    backup::{BackupRestore, Subject},
    resource::{Kind, Spec},
    stack::{
        Stack, StackDeleteQuery,
        git::{GitSource, PREVIEWS_MAX, PreviewOrigin, PreviewSettings},
    },
};
use autopilot::{ClusterFacts, preview};

/// Returns the stored name of a branch's preview.
pub fn name_of(origin: &PreviewOrigin) -> Result<Name> {
    let local = preview::name(origin.stack.local(), &origin.branch)?;
    Name::parse("preview", &origin.stack.project().qualify(local.as_str())?)
}

pub fn origin_of(stack: &Stack) -> Option<&PreviewOrigin> {
    stack.git.as_ref()?.preview_of.as_ref()
}

impl Autopilot {
    /// Returns the branches of an application that have a preview.
    pub(super) fn previewed_branches(&self, name: &Name) -> Vec<String> {
        let cached = self.cluster.cached();
        let origins = name.project().entries(&cached.stacks).filter_map(|(_, stack)| origin_of(stack));
        origins.filter(|origin| origin.stack == *name).map(|origin| origin.branch.clone()).collect()
    }

    /// Deploys a commit to its branch's preview. A preview that has never run is removed again if that fails.
    pub(super) async fn deploy_preview(
        &self,
        origin: &PreviewOrigin,
        settings: &PreviewSettings,
        commit: Commit<'_>,
    ) -> Result<()> {
        let (name, branches) = (name_of(origin)?, self.previewed_branches(&origin.stack));
        if branches.len() >= PREVIEWS_MAX && !branches.contains(&origin.branch) {
            let error = Error::conflict(format!("{} has {PREVIEWS_MAX} previews already", origin.stack));
            return Err(error.hint("delete a branch that is no longer needed"));
        }
        // The settings allow previews, so they are created even for a token that may change only the application.
        let (actor, local) = (Actor::for_project(COMPONENT, name.project()), |name: &Name| Name::parse("stack", name.local()));
        let production = self.cluster_facts(&actor, &origin.stack, false).await?;
        let (request, notes) = preview::request(&local(&origin.stack)?, &production, settings, &local(&name)?)?;
        notes.iter().for_each(|note| (commit.show)(note));
        self.reserve(&actor, &name, origin).await?;
        let builder = commit.author.stack().map(|_| Actor::for_stack(COMPONENT, &self.cluster.state(), &name));
        let deployed = async {
            let request =
                self.build(&name, Commit { author: builder.as_ref().unwrap_or(commit.author), ..commit }, request).await?;
            let needs_data =
                settings.from_backup && preview::database(&self.cluster_facts(&actor, &name, false).await?).is_none();
            let server = if needs_data { self.restore_database(&name, &production, commit).await? } else { None };
            self.release(&actor, &name, Commit { data_server: server.as_ref(), ..commit }, request).await
        };
        let outcome = Box::pin(deployed).await;
        if outcome.is_err() && self.cluster.cached().stacks.get(&name).is_some_and(|stack| stack.revision == 0) {
            // The first error is the one that the user needs.
            let _ = self.delete_preview(origin, &|_| ()).await;
        }
        outcome
    }

    /// Records that a stack is a preview, before it gets any object.
    async fn reserve(&self, actor: &Actor, name: &Name, origin: &PreviewOrigin) -> Result<()> {
        let reserved = self.cluster.transact(actor, false, |txn| match txn.cached().stacks.get(name) {
            Some(stack) if origin_of(stack) == Some(origin) => Ok(()),
            Some(_) => Err(Error::conflict(format!("there is a stack {name}, which is not this branch's preview"))),
            None => {
                let git = Some(GitSource { preview_of: Some(origin.clone()), ..GitSource::default() });
                txn.put(&Stack { git, ..Stack::new(name.clone()) })
            }
        });
        reserved.await.map(drop)
    }

    /// Restores the latest backup of the application's database as the volume of a preview's. Returns the server that has it.
    async fn restore_database(&self, name: &Name, production: &ClusterFacts, commit: Commit<'_>) -> Result<Option<Name>> {
        let Some(database) = preview::database(production) else { return Ok(None) };
        let (state, project) = (self.cluster.state(), name.project());
        let subject = Subject::Db(Name::parse("db", &project.qualify(&database.name)?)?);
        let mut backups = state.records.in_scope(Kind::Backup, api::project::ProjectScope::One(project));
        let backup = backups.find(|record| matches!(&record.spec, Spec::Backup(own) if own.subject == subject));
        let backup = backup.ok_or_else(|| Error::not_found(format!("{subject} has no backup from which to fill the preview")))?;
        let server = Name::parse("server", database.spec["server"].as_str().unwrap_or_default())?;
        let copy = Some(Name::parse("db", &format!("{name}-db"))?);
        // A push cannot choose between restore points, and a preview wants the data that the application has now.
        let point = self.backups.last_saved(&backup.name).await?;
        let asked = BackupRestore { point, name: copy, server: Some(server.clone()), replace: true, ..BackupRestore::default() };
        (commit.show)(&format!("filling the database from backup {}", backup.name));
        let started = self.backups.restore(&Actor::system(COMPONENT), &backup.name, &asked, false).await?;
        if let Some(id) = started.operation {
            self.follow_operation(commit.author, &id, commit.show).await?;
        }
        Ok(Some(server))
    }

    /// Deletes a branch's preview with its data and its images, if it has one.
    pub(super) async fn delete_preview(&self, origin: &PreviewOrigin, show: Show<'_>) -> Result<()> {
        let name = name_of(origin)?;
        if self.cluster.cached().stacks.get(&name).and_then(|stack| origin_of(stack)) != Some(origin) {
            return Ok(());
        }
        let actor = Actor::for_project(COMPONENT, name.project());
        let plan = self.stacks.delete(&actor, &name, StackDeleteQuery { remove_data: true, dry_run: false }).await?;
        if let Some(id) = plan.operation {
            self.follow_operation(&actor, &id, show).await?.summary.iter().for_each(|line| show(line));
        }
        self.stacks.remove_images(&name, &|_| false).await;
        Ok(())
    }
}

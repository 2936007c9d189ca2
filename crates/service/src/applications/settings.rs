//! Checks and stores an application's settings for git.

use super::{Applications, remote};
use admit::{Actor, Verb};
use api::{
    Error, Name, Result,
    cluster::event::EventReason,
    object::{ObjectKind, ObjectRef},
    stack::{
        Stack,
        git::{GitRemote, GitSettings, GitSource},
    },
    view::ChangeSummary,
};

/// The longest name of a branch that is deployed.
const BRANCH_MAX: usize = 200;

/// Whether a text can name a branch in a refspec, and in an event.
pub fn is_branch(name: &str) -> bool {
    let is_special = |c: char| c.is_control() || c.is_whitespace() || "~^:?*[\\".contains(c);
    (1..=BRANCH_MAX).contains(&name.len()) && !name.starts_with('-') && !name.contains(is_special)
}

impl Applications {
    /// Replaces an application's settings for git. A stack that does not exist is created empty, for its first commit.
    pub async fn configure(&self, actor: &Actor, name: &Name, settings: GitSettings, dry_run: bool) -> Result<ChangeSummary> {
        actor.may(Verb::Secrets)?;
        self.check(name, &settings)?;
        let changed = self.cluster.transact(actor, dry_run, |txn| {
            let stack = txn.cached().stacks.get(name).map_or_else(|| Stack::new(name.clone()), |stack| Stack::clone(stack));
            let mut git = stack.git.clone().unwrap_or_default();
            if let Some(origin) = &git.preview_of {
                return Err(Error::conflict(format!("stack {name} is a preview, and follows the settings of {}", origin.stack)));
            }
            let url = |settings: &GitSettings| settings.remote.as_ref().map(|remote| remote.url.clone());
            if url(&git.settings) != url(&settings) {
                (git.confined, git.tried) = (crate::images::egress::is_confined(actor, name.project()), Default::default());
                git.has_listed_branches = false;
            } else if git.settings.branch != settings.branch {
                git.tried.retain(|branch, _| !settings.deploys(branch));
            }
            txn.note(format!("change the git settings of stack {name}"));
            let previews = self.previewed_branches(name).len();
            if settings.previews.is_none() && previews > 0 {
                txn.warn(format!("the previews of {name} are deleted with their data: {previews}"));
            }
            txn.event(ObjectRef::new(ObjectKind::Stack, name), EventReason::Changed, "git settings changed");
            txn.put(&Stack { git: Some(GitSource { settings: settings.clone(), ..git }), ..stack })
        });
        changed.await
    }

    fn check(&self, name: &Name, settings: &GitSettings) -> Result<()> {
        autopilot::check_name(name)?;
        if settings.branch.as_deref().is_some_and(|branch| !is_branch(branch)) {
            return Err(Error::usage("that is not the name of a branch"));
        }
        settings.previews.iter().try_for_each(|previews| autopilot::preview::url(previews, name.local()).map(drop))?;
        let Some(remote) = &settings.remote else { return Ok(()) };
        remote::authority(&remote.url)?;
        if remote.interval() < GitRemote::EVERY_MIN {
            return Err(Error::usage(format!("a repository is polled at most every {}", GitRemote::EVERY_MIN)));
        }
        remote.login.iter().chain(&remote.webhook_secret).try_for_each(|secret| self.secret_text(name, secret).map(drop))
    }
}

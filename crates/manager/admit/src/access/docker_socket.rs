//! The rights of a pod's `docker.sock`, and who may give a pod one.

use super::{Actor, Verb};
use api::{
    Error, InstanceId, Name, Result, Timestamp,
    cluster::access::{ApiGrant, Role},
    docker::{SOCKET, SocketAccess},
    project::ProjectId,
    spec::PodTemplate,
    user::{ProjectRole, User},
};
use std::sync::Arc;

/// The prefix of the user that stands for a workload's socket. The workload's stored name follows.
const USER_PREFIX: &str = "socket:";

const fn role_of(access: SocketAccess) -> ProjectRole {
    match access {
        SocketAccess::Read => ProjectRole::Viewer,
        SocketAccess::Write => ProjectRole::Deployer,
    }
}

/// Returns the user that a name stands for, if it is a socket's. Such a user is never stored.
pub(super) fn user(name: &str, now: Timestamp) -> Option<Arc<User>> {
    let project = ProjectId::of(name.strip_prefix(USER_PREFIX)?);
    let mut user = User::new(name, now);
    user.roles.insert(project, ProjectRole::Deployer);
    Some(Arc::new(user))
}

impl Actor {
    /// Returns the credential of an instance's socket.
    pub(super) fn for_socket(workload: &Name, id: InstanceId, access: SocketAccess) -> Self {
        let grant = ApiGrant::for_user(&format!("{USER_PREFIX}{workload}"), "");
        Self::token(format!("instance-{id}"), &ApiGrant { role: Role::Project(role_of(access)), ..grant })
    }

    /// Checks that the caller has at least the role of a pod's socket.
    pub(super) fn may_use_socket(&self, template: &PodTemplate) -> Result<()> {
        match (template.docker_access().map(role_of), &self.role) {
            (None, _) | (_, Role::Admin) => Ok(()),
            // A service account has its role only for one request.
            _ if self.account.is_some() && !self.root_allowed => Err(Error::not_allowed(
                "a service account may control a container with docker.sock only in a project that has the permission for root",
            )),
            (Some(needed), Role::Project(own)) if *own >= needed => Ok(()),
            (Some(needed), own) => Err(Error::not_allowed(format!(
                "the role {} may not control a container whose docker.sock has the role {}",
                own.local(),
                needed.word()
            ))),
        }
    }

    /// Makes the mounts of `docker.sock` name Roost's socket, unless the caller may mount that of a real Docker.
    pub fn confine_sockets(&self, template: &mut PodTemplate) {
        let mounts = template.containers.iter_mut().flat_map(|container| &mut container.mounts);
        for mount in mounts.filter(|mount| mount.docker_access().is_some() && self.may(Verb::Root).is_err()) {
            SOCKET.clone_into(&mut mount.source);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use api::{
        ClusterState,
        spec::{ContainerTemplate, ImageRef, Mount},
    };

    fn socket(access: SocketAccess, project: Option<&str>) -> Result<Actor> {
        Actor::for_socket(&"web".parse().unwrap(), InstanceId(1), access).select(&ClusterState::default(), project, Timestamp(1))
    }

    #[test]
    fn a_socket_has_one_role_in_one_project() {
        let rights = |access| {
            [Verb::Logs, Verb::Exec, Verb::Deploy, Verb::Root].map(|verb| socket(access, None).unwrap().may(verb).is_ok())
        };
        assert_eq!(SocketAccess::ALL.map(rights), [[true, false, false, false], [true, true, true, false]]);
        assert!(socket(SocketAccess::Write, Some("*")).is_err());
    }

    #[test]
    fn a_deployer_gets_only_roosts_socket_and_lower_roles_cannot_control_it() {
        let mut container = ContainerTemplate::new("main".parse().unwrap(), ImageRef { name: "web".to_owned(), digest: None });
        container.mounts.push(Mount { source: "/var/run/docker.sock".to_owned(), ..Mount::default() });
        let (mut template, deployer) = (PodTemplate::new(container), socket(SocketAccess::Write, None).unwrap());
        Actor::ROOT.confine_sockets(&mut template);
        assert!(deployer.may_control(&template).is_err());
        deployer.confine_sockets(&mut template);
        deployer.may_control(&template).unwrap();
        for role in ["operator", "deploy:web"] {
            let mut lower = deployer.clone();
            lower.role = role.parse().unwrap();
            assert!(lower.may_control(&template).is_err(), "{role}");
        }
    }
}

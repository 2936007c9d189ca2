//! The overview, and the screens of jobs, containers, servers, schedules and autoscaling.

mod autoscaling;
mod container_actions;
mod containers;
mod forms;
mod job_actions;
mod job_variables;
mod jobs;
mod other_problems;
mod overview;
mod revisions;
mod servers;
mod usage;

use crate::action::{Action, Screen};

pub static SCREENS: &[Screen] = &[
    Screen { path: "/", page: |cx| Box::pin(overview::show(cx)) },
    Screen { path: "/jobs", page: |cx| Box::pin(jobs::list(cx)) },
    Screen { path: "/job", page: |cx| Box::pin(jobs::show(cx)) },
    Screen { path: "/containers", page: |cx| Box::pin(containers::list(cx)) },
    Screen { path: "/container", page: |cx| Box::pin(containers::show(cx)) },
    Screen { path: "/servers", page: |cx| Box::pin(servers::list(cx)) },
    Screen { path: "/server", page: |cx| Box::pin(servers::show(cx)) },
    Screen { path: "/schedules", page: |cx| Box::pin(jobs::schedules(cx)) },
    Screen { path: "/autoscaling", page: |cx| Box::pin(autoscaling::list(cx)) },
];

pub static ACTIONS: &[&Action] = &[
    &job_actions::ADD,
    &job_actions::SCALE,
    &job_actions::UPGRADE,
    &job_variables::EDIT,
    &job_actions::ROLLBACK,
    &job_actions::RESTART,
    &job_actions::STOP,
    &job_actions::START,
    &job_actions::PAUSE,
    &job_actions::RESUME,
    &job_actions::RUN,
    &job_actions::DELETE,
    &container_actions::START,
    &container_actions::STOP,
    &container_actions::RESTART,
    &container_actions::FREEZE,
    &container_actions::UNFREEZE,
    &container_actions::LIMITS,
    &container_actions::RESTORE,
    &container_actions::DELETE,
    &servers::ADD,
    &servers::DRAIN,
    &servers::UNDRAIN,
    &servers::CORDON,
    &servers::UNCORDON,
    &autoscaling::SET,
    &autoscaling::DELETE,
];

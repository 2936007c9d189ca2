//! The screens for stacks, sites, load balancers, apps, images and the network.

mod apps;
mod balancers;
mod images;
mod network;
mod new_services;
mod parts;
mod pasted;
pub mod site_actions;
mod sites;
mod stack_actions;
mod stacks;
mod traffic;

pub use new_services::ADD_DATABASE;
pub use stack_actions::deploy_button;

use crate::action::{Action, Screen};

pub static SCREENS: &[Screen] = &[
    Screen { path: "/stacks", page: |cx| Box::pin(stacks::list(cx)) },
    Screen { path: "/stack", page: |cx| Box::pin(stacks::show(cx)) },
    Screen { path: "/sites", page: |cx| Box::pin(sites::list(cx)) },
    Screen { path: "/site", page: |cx| Box::pin(sites::show(cx)) },
    Screen { path: "/balancers", page: |cx| Box::pin(balancers::list(cx)) },
    Screen { path: "/balancer", page: |cx| Box::pin(balancers::show(cx)) },
    Screen { path: "/apps", page: |cx| Box::pin(apps::list(cx)) },
    Screen { path: "/app", page: |cx| Box::pin(apps::show(cx)) },
    Screen { path: "/images", page: |cx| Box::pin(images::list(cx)) },
    Screen { path: "/network", page: |cx| Box::pin(network::list(cx)) },
];

pub static ACTIONS: &[&Action] = &[
    &stack_actions::APPLY,
    &stack_actions::UNDO,
    &stack_actions::CONFIRM,
    &stack_actions::DELETE,
    &stack_actions::PURGE,
    &site_actions::ADD_WEBSERVER,
    &site_actions::DELETE_WEBSERVER,
    &site_actions::ADD,
    &site_actions::DELETE,
    &ADD_DATABASE,
    &new_services::ADD_BALANCER,
    &balancers::DELETE,
    &apps::INSTALL,
    &apps::PASSWORDS,
    &apps::DELETE,
    &images::PRUNE,
    &images::DELETE,
];

//! The types that know their own store key.

use crate::operation_record::StoredOperation;
use api::{
    cluster::{app::AppRecord, keyring::Keyring, managers::Membership, server::ServerSpec, store_key, transfer::Transfer},
    image::ImageRecord,
    project::Project,
    resource::Record,
    spec::{ClusterSpec, ContainerSpec, JobSpec},
    stack::Stack,
    user::User,
    volume::Volume,
};
use serde::Serialize;
use std::sync::Arc;

/// A value whose content determines its store key.
pub trait Stored: Serialize {
    fn key(&self) -> String;
}

macro_rules! stored {
    ($($type:ty: |$value:pat_param| $key:expr;)*) => {$(
        impl Stored for $type {
            fn key(&self) -> String {
                let $value = self;
                $key
            }
        }
    )*};
}

stored! {
    ClusterSpec: |_| store_key::CLUSTER.to_owned();
    Keyring: |_| store_key::KEYRING.to_owned();
    Membership: |_| store_key::MEMBERSHIP.to_owned();
    ServerSpec: |server| store_key::for_name(store_key::SERVERS, &server.name);
    Project: |project| store_key::for_name(store_key::PROJECTS, &project.name);
    User: |user| format!("{}{}", store_key::USERS, user.name);
    JobSpec: |job| store_key::for_name(store_key::JOBS, &job.name);
    ContainerSpec: |container| store_key::for_name(store_key::CONTAINERS, &container.name);
    AppRecord: |app| store_key::for_name(store_key::APPS, &app.name);
    Stack: |stack| store_key::for_name(store_key::STACKS, &stack.name);
    ImageRecord: |image| format!("{}{}", store_key::IMAGES, image.name);
    Volume: |volume| format!("{}{}", store_key::VOLUMES, volume.name);
    Record: |record| store_key::for_resource(record.spec.kind(), &record.name);
    Transfer: |transfer| format!("{}{}", store_key::TRANSFERS, transfer.view.id);
    StoredOperation: |operation| format!("{}{}", store_key::OPERATIONS, operation.view.id);
}

impl<T: Stored> Stored for Arc<T> {
    fn key(&self) -> String {
        T::key(self)
    }
}

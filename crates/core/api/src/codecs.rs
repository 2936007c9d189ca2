//! Compiles the JSON code of this crate's large types once, as [`model::json::SHARED`] does for those of `model`.

use crate::{
    cluster,
    json::{Codec, codec},
    operation, project, resource, stack, user, view,
};

/// The types that several crates decode or encode. Nothing reads the list.
pub static SHARED_CODECS: &[Codec] = &[
    codec::<cluster::app::AppRecord>,
    codec::<cluster::app::GetProgress>,
    codec::<cluster::app::GetRequest>,
    codec::<cluster::event::Event>,
    codec::<operation::OperationView>,
    codec::<project::ProjectView>,
    codec::<resource::Record>,
    codec::<resource::RecordView>,
    codec::<resource::Spec>,
    codec::<stack::StackPlan>,
    codec::<stack::StackRequest>,
    codec::<user::UserView>,
    codec::<view::JobRequest>,
    codec::<view::JobView>,
    codec::<view::LaunchRequest>,
    codec::<view::RunView>,
    codec::<view::ServerView>,
    codec::<view::Version>,
];

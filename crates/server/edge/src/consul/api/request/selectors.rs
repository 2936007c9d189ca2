//! The fields that a filter can select on each route. They are derived from an empty value of the type that the route returns.

use crate::consul::api::{
    handler::identity,
    views::{CatalogView, CheckView, EventView, HealthView, NodeView, ServiceView},
};
use discovery::{Instance, Row, Stamp, Status, UserEvent};
use serde_json::{Value, json};
use std::sync::Arc;

/// The kind of value that a route's filter is applied to.
#[derive(Clone, Copy)]
pub enum Shape {
    Node,
    Service,
    Catalog,
    Check,
    Health,
    Member,
    Event,
}

impl Shape {
    /// Returns a sample JSON value with every field that a filter on this shape can select. Maps with user-defined keys are left
    /// empty.
    pub fn sample(self) -> Value {
        let instance =
            Instance { node: empty_row(), service: empty_row(), checks: vec![empty_row()], status: Status::Passing, ip: None };
        match self {
            Self::Node => json!(NodeView::new(&instance.node, "")),
            Self::Service => json!(ServiceView::new(&instance.service, Some(""))),
            Self::Catalog => json!(CatalogView::new(&instance, "")),
            Self::Check => json!(CheckView::new(&instance.checks[0], None)),
            Self::Health => json!(HealthView::new(&instance, "")),
            Self::Member => {
                let mut member = identity::member("", "", "");
                member["Tags"] = json!({});
                member
            }
            Self::Event => json!(EventView::new(&UserEvent::default(), 0)),
        }
    }
}

fn empty_row<T: Default>() -> Arc<Row<T>> {
    Arc::new(Row { stamp: Stamp::default(), value: T::default() })
}

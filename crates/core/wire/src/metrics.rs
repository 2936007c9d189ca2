//! Builds the response to one Prometheus scrape. The response is rebuilt each time and has no timestamps, so Prometheus drops a
//! series as soon as the object that it describes is gone.

use crate::server::ApiError;
use axum::response::{IntoResponse, Response};
use prometheus_client::{
    encoding::prometheus_text,
    metrics::{counter::Counter, family::Family, gauge::Gauge},
    registry::{Metric, Registry},
};
use std::{collections::HashMap, sync::atomic::AtomicU64};

/// The content type of the classic Prometheus text format, which `promtool` and every scraper read.
pub const CONTENT_TYPE: [(http::HeaderName, &str); 1] = [(http::header::CONTENT_TYPE, prometheus_text::CONTENT_TYPE)];

type Labels = Vec<(&'static str, String)>;
type Families<M> = HashMap<&'static str, Family<Labels, M>>;

/// The metrics that are collected for one scrape.
#[derive(Default)]
pub struct Page {
    registry: Registry,
    gauges: Families<Gauge<f64, AtomicU64>>,
    counters: Families<Counter<f64, AtomicU64>>,
}

/// A writer for the series of one object, which share their labels.
pub struct LabelledSeries<'a> {
    page: &'a mut Page,
    labels: Labels,
}

impl Page {
    /// Encodes the page in the text format.
    pub fn to_text(&self) -> model::Result<String> {
        let mut text = String::new();
        prometheus_text::encode(&mut text, &self.registry)
            .map_err(|error| model::Error::failed(format!("metrics cannot be written: {error}")))?;
        // `# EOF` is only a comment in this format. It lets scripts detect that the response is complete.
        Ok(text + "# EOF\n")
    }

    /// Returns a writer for series with these labels.
    pub fn with_labels(&mut self, labels: &[(&'static str, &str)]) -> LabelledSeries<'_> {
        LabelledSeries { page: self, labels: labels.iter().map(|(name, value)| (*name, (*value).to_owned())).collect() }
    }

    /// Adds a metric that persists between scrapes.
    pub fn add_persistent(&mut self, name: &str, help: &str, metric: impl Metric) {
        register(&mut self.registry, name, help, metric);
    }
}

impl LabelledSeries<'_> {
    /// Adds a value that goes up and down.
    pub fn gauge(&mut self, name: &'static str, help: &str, value: impl Into<f64>) {
        let Page { registry, gauges, .. } = self.page;
        gauges.entry(name).or_insert_with(|| register_new(registry, name, help)).get_or_create(&self.labels).set(value.into());
    }

    /// Adds a value that only increases. `name` must end in `_total`.
    pub fn counter(&mut self, name: &'static str, help: &str, value: impl Into<f64>) {
        let Page { registry, counters, .. } = self.page;
        counters
            .entry(name)
            .or_insert_with(|| register_new(registry, name, help))
            .get_or_create(&self.labels)
            .inc_by(value.into());
    }
}

fn register_new<M: Metric + Clone + Default>(registry: &mut Registry, name: &str, help: &str) -> M {
    let metric = M::default();
    register(registry, name, help, metric.clone());
    metric
}

/// Registers a metric without its `_total` suffix, which the library appends to counters itself.
fn register(registry: &mut Registry, name: &str, help: &str, metric: impl Metric) {
    registry.register(name.trim_end_matches("_total"), help, metric);
}

/// Converts a timestamp to seconds since the Unix epoch, the unit that Prometheus uses.
pub fn seconds(at: model::Timestamp) -> f64 {
    at.0 as f64 / 1e3
}

impl IntoResponse for Page {
    fn into_response(self) -> Response {
        self.to_text().map(|text| (CONTENT_TYPE, text)).map_err(ApiError).into_response()
    }
}

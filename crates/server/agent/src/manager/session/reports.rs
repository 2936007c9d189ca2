//! Sends the server's reports to the manager, as deltas or as full copies.

use super::patience;
use crate::engine::Engine;
use http::Method;
use model::{
    Error, Result,
    path::{AGENT_REPORT, AGENT_REPORT_UPDATES},
    report::{
        Report,
        delta::{ReportContent, ReportDelta, ReportReceipt, ReportUpdate},
    },
};
use serde::de::IgnoredAny;
use std::time::Duration;
use wire::client::Client;

/// How long changes are batched before a report is sent.
const REPORT_DEBOUNCE: Duration = Duration::from_millis(3);
/// The maximum time between two reports, even if nothing has changed.
const REPORT_PERIOD: Duration = Duration::from_secs(10);
/// While pods are queued, a report is followed by a pause of this many times its round trip. A loaded manager thus gets fewer and
/// larger reports.
const BURST_PAUSE_FACTOR: u32 = 20;
/// The shortest and the longest such pause.
const BURST_PAUSE: (Duration, Duration) = (Duration::from_millis(50), Duration::from_secs(2));

/// Sends a report immediately, then whenever it changes and at least every [`REPORT_PERIOD`]. Only one request is in flight
/// at a time.
pub async fn send(engine: &Engine, client: &Client, deltas: bool) -> Result<std::convert::Infallible> {
    let mut updates = deltas.then(|| UpdateSender { session: base::env::seed(), sequence: 0 });
    let mut wakes = engine.reports();
    let mut last: Option<Report> = None;
    let mut due = base::env::timer();
    loop {
        wakes.mark_unchanged();
        let report = engine.report();
        let now = base::env::timer();
        if last.as_ref() != Some(&report) || now >= due {
            if let Some(updates) = &mut updates {
                updates.send(client, last.as_ref(), &report).await?;
            } else {
                let _: IgnoredAny = client.send(Method::POST, AGENT_REPORT, &report).await?;
            }
            due = base::env::next_tick(REPORT_PERIOD);
            pause_during_burst(engine, last.insert(report), now.elapsed()).await;
        }
        tokio::select! {
            changed = wakes.changed() => {
                changed.map_err(|_| Error::failed("the agent's engine has stopped"))?;
                tokio::time::sleep(REPORT_DEBOUNCE).await;
            }
            () = tokio::time::sleep_until(due) => {}
        }
    }
}

async fn pause_during_burst(engine: &Engine, last: &Report, round_trip: Duration) {
    let mut wakes = engine.reports();
    let burst = async { while engine.may_delay_report(last) && wakes.changed().await.is_ok() {} };
    let _ = tokio::time::timeout((round_trip * BURST_PAUSE_FACTOR).clamp(BURST_PAUSE.0, BURST_PAUSE.1), burst).await;
}

/// Numbers the report updates of one session.
struct UpdateSender {
    session: u64,
    sequence: u64,
}

impl UpdateSender {
    /// Sends the changes since `last`, or the full report if the manager does not have `last`.
    async fn send(&mut self, client: &Client, last: Option<&Report>, report: &Report) -> Result<()> {
        if let Some(last) = last {
            let delta = ReportContent::Delta(Box::new(ReportDelta::between(last, report)));
            if !self.post(client, delta).await?.needs_full {
                return Ok(());
            }
        }
        self.post(client, ReportContent::Full(Box::new(report.clone()))).await.map(drop)
    }

    async fn post(&mut self, client: &Client, content: ReportContent) -> Result<ReportReceipt> {
        self.sequence += 1;
        let update = ReportUpdate { session: self.session, sequence: self.sequence, content };
        patience::repeat(|| client.send(Method::POST, AGENT_REPORT_UPDATES, &update)).await
    }
}

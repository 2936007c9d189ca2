//! The record of what one receiver was told about alerts, and the decision of what is due. Does no I/O.

use api::{
    Span, Timestamp,
    alert::Alert,
    collections::Order as _,
    resource::{ChannelType, Record, Spec, channel::DEFAULT_REMIND},
};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};

/// How long a delivered resolution is remembered by its id. It covers the difference between the clocks of two leaders.
const REMEMBER_RESOLVED: Span = Span::seconds(3_600);
/// How long Alertmanager expects a resolved alert to be sent again.
const RESEND_RESOLVED: Span = Span::seconds(300);

/// What a message says about an alert.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Phase {
    Firing,
    /// The alert still fires. The time is that of the previous message.
    Reminder(Timestamp),
    Resolved,
    /// A user tests the channel, and the alert is not real.
    Test,
}

/// One thing to tell a receiver.
#[derive(Clone, Copy, Debug)]
pub struct Notice<'a> {
    pub phase: Phase,
    pub alert: &'a Alert,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
enum Told {
    /// The receiver knows that the alert fires, and was last told so at this time.
    Firing(Timestamp),
    /// The firing message was given up at this time. It is tried again instead of a reminder, and after a change of the receiver.
    Dropped(Timestamp),
    /// Nothing more is due.
    Resolved,
}

/// What one receiver was told.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Ledger {
    /// The receiver's creation time, which distinguishes it from an earlier one of the same name.
    pub created: Timestamp,
    /// The version of the receiver that wants no more messages.
    pub disabled: Option<u64>,
    /// The settings that select the receiver's alerts.
    selection: String,
    /// An alert that resolved before this time is not announced any more.
    horizon: Timestamp,
    /// The state of each alert, by its id.
    told: BTreeMap<String, Told>,
}

fn selection(record: &Record) -> String {
    match &record.spec {
        Spec::Channel(channel) => format!("{} {}", channel.kind.as_str(), channel.all_projects),
        Spec::Webhook(webhook) => webhook.events.join(" "),
        _ => String::new(),
    }
}

/// Whether a webhook or channel gets an alert.
fn wants(record: &Record, alert: &Alert) -> bool {
    let is_own = alert.project_id == record.name.project();
    match &record.spec {
        Spec::Channel(channel) => channel.kind != ChannelType::Heartbeat && (is_own || channel.all_projects),
        Spec::Webhook(webhook) => is_own && webhook.matches_alert(alert),
        _ => false,
    }
}

impl Ledger {
    pub fn new(record: &Record) -> Self {
        Self {
            created: record.created,
            disabled: None,
            selection: selection(record),
            horizon: record.changed,
            told: BTreeMap::new(),
        }
    }

    /// Keeps a receiver that selects other alerts than before from getting their past. Returns whether the ledger changed.
    pub fn follow(&mut self, record: &Record) -> bool {
        let is_changed = std::mem::replace(&mut self.selection, selection(record)) != self.selection;
        if is_changed {
            self.horizon = self.horizon.max(record.changed);
        }
        is_changed
    }

    /// Returns what the receiver should be told now: the news in the order in which it happened, and then the reminders.
    pub fn due<'a>(&self, record: &Record, alerts: &'a [Alert], now: Timestamp) -> Vec<Notice<'a>> {
        let remind = if let Spec::Channel(channel) = &record.spec { channel.reminder_interval() } else { Some(DEFAULT_REMIND) };
        let mut due = Vec::new();
        for alert in alerts.iter().filter(|alert| wants(record, alert)) {
            let phases: &[Phase] = match (self.told.get(&alert.id).copied(), alert.resolved) {
                (Some(Told::Firing(_)), Some(_)) => &[Phase::Resolved],
                _ if alert.silenced_until.is_some() => &[],
                (None, None) => &[Phase::Firing],
                // The alert began and ended while the receiver could not be reached.
                (None, Some(at)) if at >= self.horizon => &[Phase::Firing, Phase::Resolved],
                (Some(Told::Firing(at)), None) if remind.is_some_and(|span| now.since(at) >= span) => &[Phase::Reminder(at)],
                (Some(Told::Dropped(at)), None) if record.changed > at || now.since(at) >= remind.unwrap_or(DEFAULT_REMIND) => {
                    &[Phase::Firing]
                }
                _ => &[],
            };
            due.extend(phases.iter().map(|phase| Notice { phase: *phase, alert }));
        }
        due.order_by_key(|Notice { phase, alert }| {
            let resolved = alert.resolved.filter(|_| *phase == Phase::Resolved).unwrap_or_default();
            (matches!(phase, Phase::Reminder(_)), alert.fired.max(resolved), alert.fired, *phase)
        });
        due
    }

    /// Returns what Alertmanager was told and must hear again. A silenced alert is included, or Alertmanager would resolve it.
    /// A resolved one is left out if its problem has returned, because both have the same labels.
    pub fn repeated<'a>(&self, record: &Record, alerts: &'a [Alert], now: Timestamp) -> Vec<Notice<'a>> {
        let problem = |alert: &'a Alert| (alert.condition, alert.project_id, alert.object.kind, &alert.object.name);
        let has_returned = |old| alerts.iter().any(|new| new.resolved.is_none() && problem(new) == problem(old));
        let notice = |alert: &'a Alert| match (self.told.get(&alert.id)?, alert.resolved) {
            (Told::Firing(_), None) => Some(Notice { phase: Phase::Firing, alert }),
            (Told::Resolved, Some(at)) if now.since(at) < RESEND_RESOLVED && !has_returned(alert) => {
                Some(Notice { phase: Phase::Resolved, alert })
            }
            _ => None,
        };
        alerts.iter().filter(|alert| wants(record, alert)).filter_map(notice).collect()
    }

    /// Records that a notice was delivered, or else given up.
    pub fn note(&mut self, notice: &Notice<'_>, is_delivered: bool, now: Timestamp) {
        let told = match notice.phase {
            Phase::Resolved => Told::Resolved,
            Phase::Firing if !is_delivered => Told::Dropped(now),
            _ => Told::Firing(now),
        };
        self.told.insert(notice.alert.id.clone(), told);
    }

    /// Forgets the alerts about which nothing can become due.
    pub fn compact(&mut self, record: &Record, alerts: &[Alert], now: Timestamp) {
        let owed = self.due(record, alerts, now).into_iter().filter_map(|notice| notice.alert.resolved);
        self.horizon = self.horizon.max(owed.fold(Timestamp(now.0.saturating_sub(REMEMBER_RESOLVED.0)), Timestamp::min));
        let is_needed = |alert: &&Alert| {
            alert.resolved.is_none_or(|at| at >= self.horizon) || matches!(self.told.get(&alert.id), Some(Told::Firing(_)))
        };
        let needed: BTreeSet<&str> = alerts.iter().filter(is_needed).map(|alert| alert.id.as_str()).collect();
        self.told.retain(|id, _| needed.contains(id.as_str()));
    }
}

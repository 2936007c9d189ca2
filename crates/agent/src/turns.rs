//! How many streams of people an agent carries at a time. Each kind has its own number, so that none is in another's way, and one caller
//! has half of it at most, so that none keeps others out. What ends by itself, such as a copy, waits for its place for a while; what
//! flows for as long as a person likes is refused at once.

use api::error::{Error, Result};
use base::sync::IgnorePoison as _;
use std::{
    collections::BTreeMap,
    sync::{Arc, Mutex, MutexGuard},
    time::Duration,
};
use tokio::{sync::Notify, time::timeout};

/// A copy or an upload waits so long for its place: most of those before it are done by then, and a client waits longer for an answer.
const PATIENCE: Duration = Duration::from_secs(50);

/// What flows between a person and this server.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Kind {
    /// `exec`: two processes each, and no thread.
    Commands,
    /// `attach`, and `run` in the foreground.
    Consoles,
    /// `logs`.
    Logs,
    /// `cp`, images that are written out: a thread each.
    Archives,
    /// Blobs that are pushed: a thread each.
    Uploads,
}

impl Kind {
    /// So many at a time.
    pub const fn most(self) -> usize {
        match self {
            Self::Commands | Self::Consoles | Self::Logs => 256,
            Self::Archives => 32,
            Self::Uploads => 64,
        }
    }

    const fn words(self) -> &'static str {
        match self {
            Self::Commands => "commands run in containers",
            Self::Consoles => "consoles are open",
            Self::Logs => "logs are read",
            Self::Archives => "copies are under way",
            Self::Uploads => "uploads are under way",
        }
    }
}

/// Who has how many of what.
type Counts = BTreeMap<(Kind, String), usize>;

/// The streams of people. Cheap to clone.
#[derive(Clone, Default)]
pub struct Turns {
    counts: Arc<Mutex<Counts>>,
    /// Told of every place that is given back.
    free: Arc<Notify>,
}

/// One stream's place, given back when it is dropped.
pub struct Turn {
    turns: Turns,
    whose: (Kind, String),
}

impl Turns {
    /// A place for one more, or the sentence that says that there is none.
    pub fn take(&self, kind: Kind, caller: &str) -> Result<Turn> {
        let whose = (kind, caller.to_owned());
        let mut counts = self.lock();
        let all: usize = counts.iter().filter(|((of, _), _)| *of == kind).map(|(_, count)| count).sum();
        let own = counts.entry(whose.clone()).or_default();
        if *own >= kind.most() / 2 {
            let (own, words) = (*own, kind.words());
            return Err(Error::conflict(format!("{own} {words} for {caller} on this server, and no more may: end some first")));
        }
        if all >= kind.most() {
            return Err(Error::conflict(format!("{all} {} on this server, and no more may: end some first", kind.words())));
        }
        *own += 1;
        drop(counts);
        Ok(Turn { turns: self.clone(), whose })
    }

    /// A place for one more as soon as there is one, or the sentence that says that there was none in all the time.
    pub async fn wait(&self, kind: Kind, caller: &str) -> Result<Turn> {
        let place = async {
            loop {
                // Listened for before it is looked, so that none that is given back in between is missed.
                let mut free = std::pin::pin!(self.free.notified());
                free.as_mut().enable();
                if let Ok(turn) = self.take(kind, caller) {
                    return turn;
                }
                free.await;
            }
        };
        timeout(PATIENCE, place).await.or_else(|_| self.take(kind, caller))
    }

    /// How many of a kind there are.
    pub fn count(&self, kind: Kind) -> usize {
        self.lock().iter().filter(|((of, _), _)| *of == kind).map(|(_, count)| count).sum()
    }

    fn lock(&self) -> MutexGuard<'_, Counts> {
        self.counts.lock().ignore_poison()
    }
}

impl Drop for Turn {
    fn drop(&mut self) {
        let mut counts = self.turns.lock();
        if let Some(count) = counts.get_mut(&self.whose) {
            *count -= 1;
            if *count == 0 {
                counts.remove(&self.whose);
            }
        }
        drop(counts);
        self.turns.free.notify_waiters();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn one_caller_has_half_and_all_have_the_rest_until_places_are_given_back() {
        let turns = Turns::default();
        let half = Kind::Archives.most() / 2;
        let take = |who: &str| turns.take(Kind::Archives, who);
        let mut first: Vec<Turn> = (0..half).map(|_| take("root").unwrap()).collect();
        let refused = take("root").err().unwrap();
        assert_eq!(refused.message, "16 copies are under way for root on this server, and no more may: end some first");
        assert!(turns.take(Kind::Logs, "root").is_ok(), "another kind has its own places");
        let _second: Vec<Turn> = (0..half).map(|_| take("server s2").unwrap()).collect();
        let refused = take("server s3").err().unwrap();
        assert_eq!(refused.message, "32 copies are under way on this server, and no more may: end some first");
        first.pop();
        assert!(take("server s3").is_ok());
        drop(first);
        assert_eq!(turns.count(Kind::Archives), half);
        assert_eq!(turns.lock().len(), 1, "who has none is forgotten");
    }

    #[tokio::test(start_paused = true)]
    async fn what_ends_by_itself_waits_for_a_place_but_not_for_ever() {
        let turns = Turns::default();
        let half = Kind::Uploads.most() / 2;
        let mut taken: Vec<Turn> = (0..half).map(|_| turns.take(Kind::Uploads, "root").unwrap()).collect();
        let waiting = {
            let turns = turns.clone();
            async move { turns.wait(Kind::Uploads, "root").await }
        };
        let first = taken.pop();
        let given_back = async {
            tokio::time::sleep(PATIENCE / 2).await;
            drop(first);
        };
        let (turn, ()) = tokio::join!(waiting, given_back);
        assert!(turn.is_ok());
        let refused = turns.wait(Kind::Uploads, "root").await.err().unwrap();
        assert_eq!(refused.message, "32 uploads are under way for root on this server, and no more may: end some first");
    }
}

//! Limits the attached clients that have closed their input. Until the program prints something, such a client cannot be told from
//! one that was killed, and those would use up the 16 attachments that a container allows.

use api::{Error, InstanceId};
use base::sync::IgnorePoison as _;
use bytes::Bytes;
use std::sync::Mutex;
use tokio::sync::{
    mpsc::{self, Receiver},
    oneshot,
};

const PER_CONTAINER_MAX: usize = 12;

/// The clients of all containers, oldest first. Dropping a sender disconnects its client.
#[derive(Default)]
pub struct HalfClosed(Mutex<Vec<(InstanceId, oneshot::Sender<()>)>>);

impl HalfClosed {
    /// Returns a channel, and a future that copies the client's input into it. After the input has closed, the future waits
    /// until the client must make room for newer ones, and returns the error to show it.
    pub fn watch(&self, instance: InstanceId, mut input: Receiver<Bytes>) -> (Receiver<Bytes>, impl Future<Output = Error>) {
        let (sender, receiver) = mpsc::channel(1);
        let replaced = async move {
            while let Some(bytes) = input.recv().await {
                sender.send(bytes).await.ok();
            }
            drop(sender);
            self.add(instance).await.ok();
            Error::conflict(format!("detached, because {PER_CONTAINER_MAX} newer clients without input are attached"))
        };
        (receiver, replaced)
    }

    fn add(&self, instance: InstanceId) -> oneshot::Receiver<()> {
        let (mut clients, (sender, receiver)) = (self.0.lock().ignore_poison(), oneshot::channel());
        clients.retain(|(_, client)| !client.is_closed());
        clients.push((instance, sender));
        if let Some(oldest) = (0..clients.len()).rev().filter(|index| clients[*index].0 == instance).nth(PER_CONTAINER_MAX) {
            clients.remove(oldest);
        }
        receiver
    }
}

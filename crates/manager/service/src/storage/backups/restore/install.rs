//! Carries out the restore of a volume, database, container or job. Nothing is replaced before all data is fetched and verified.
//!
//! The fetched data lives as long as the backup sessions, which end with the manager. A new manager fetches the rest again.

use super::{
    Delivery, check, images,
    records::RecordRestore,
    source::{fetch, snapshot_of},
    workload::WorkloadRestore,
};
use crate::storage::{
    backups::{
        BackupContext, instance,
        replay::Replay,
        session::Session,
        work::{VolumeOnServer, Work},
    },
    database_volumes,
};
use api::{
    Result, Timestamp,
    backup::{Point, contents, session::Order},
    trash::DefinitionKey,
};
use operation::Context;
use plan::storage::trash::restored_definition;

/// One step's view of a restore.
pub struct Installer<'a> {
    pub job: &'a BackupContext,
    pub ctx: &'a Context<Work>,
    pub point: &'a Point,
    /// The time at which the replay of a database's transaction log stops.
    pub at: Option<Timestamp>,
    /// The part of the restore that is not yet installed.
    pub rest: WorkloadRestore,
}

impl Installer<'_> {
    pub async fn restore_images(&self) -> Result<()> {
        let Some(template) = self.rest.template() else { return Ok(()) };
        let server = self.rest.deliveries.first().map_or_else(|| self.job.reader_server(), |delivery| delivery.server.clone());
        let mut session = Session::open(self.job, &server).await?;
        images::restore(&mut session, self.point, self.rest.target.name(), template).await?;
        session.close().await;
        Ok(())
    }

    /// Opens a backup session for each delivery, and downloads its data into the session's scratch directory. Does nothing if the
    /// sessions are open.
    pub async fn download(&self, sessions: &mut Vec<Session>) -> Result<()> {
        for Delivery { origin, server, volumes } in self.rest.deliveries.iter().skip(sessions.len()) {
            let mut session = Session::open(self.job, server).await?;
            let files = self.rest.container.as_ref().map(|(workload, _)| contents::container(&workload.name));
            let items: Vec<_> = volumes.keys().map(|name| contents::volume(name)).chain(files).collect();
            if !items.is_empty() {
                fetch(&mut session, snapshot_of(self.point, origin)?, items).await?;
            }
            if let Some((at, volume)) = self.at.zip(volumes.keys().next()) {
                Replay { point: self.point, at }.stage(&mut session, volume).await?;
            }
            sessions.push(session);
        }
        Ok(())
    }

    /// Restores the missing configs and secrets, and installs the volumes.
    pub async fn install(&self, sessions: &mut Vec<Session>) -> Result<()> {
        if self.rest.template().is_none() && self.rest.deliveries.iter().all(|delivery| delivery.volumes.is_empty()) {
            return Ok(());
        }
        self.download(sessions).await?;
        // The cluster may have changed during the download.
        self.rest.admit(self.job.cluster_state(), &self.ctx.data()?.restored)?;
        restore_records(self.job, self.ctx, &self.rest.records).await?;
        for (session, delivery) in sessions.iter_mut().zip(&self.rest.deliveries) {
            self.install_volumes(session, delivery).await?;
        }
        Ok(())
    }

    /// Installs the fetched volumes on the server, and waits until the server has reported them.
    async fn install_volumes(&self, session: &mut Session, delivery: &Delivery) -> Result<()> {
        for (from, to) in &delivery.volumes {
            let volume = VolumeOnServer::new(to, &delivery.server);
            self.ctx.update(|work| work.restored.installing = Some(volume.clone())).await?;
            let storage = self.job.cluster_state().volumes.get(to).map(|record| record.storage.clone());
            session.order::<()>(Order::InstallVolume { from: from.clone(), to: to.clone(), storage }).await?;
            instance::wait_for_state(self.job.cluster(), |state| check::has_volume(state, to, &delivery.server)).await;
            let installed = self.ctx.transact(|txn, work| {
                work.restored.installed.extend(work.restored.installing.take());
                let image = self.rest.images.get(to).map(String::as_str);
                if let Some(kept) = restored_definition(&txn.state(), to, image, txn.now()) {
                    txn.put_at(DefinitionKey::Volume(to).key(), &kept)?;
                }
                database_volumes::stage_restored(txn, to, &delivery.server)
            });
            installed.await?;
        }
        Ok(())
    }

    /// Creates the job, or the container with its own files. A container whose files may be incomplete is created again.
    pub async fn create(&self, sessions: &mut Vec<Session>) -> Result<()> {
        if self.ctx.data()?.restored.is_complete {
            return Ok(());
        }
        if let Some(job) = &self.rest.job {
            let created = self.ctx.transact(|txn, work| {
                (work.restored.created, work.restored.is_complete) = (Some(txn.now()), true);
                self.rest.stage_job(txn, job)
            });
            return created.await;
        }
        self.download(sessions).await?;
        let Some(((workload, saved), session)) = self.rest.container.as_ref().zip(sessions.first_mut()) else { return Ok(()) };
        let created = self.ctx.transact(|txn, work| {
            let spec = self.rest.stage_container(txn, saved, &work.restored)?;
            work.restored.created = Some(spec.created);
            Ok(spec)
        });
        let spec = created.await?;
        instance::install_files(session, &spec, workload).await?;
        self.ctx.update(|work| work.restored.is_complete = true).await
    }
}

/// Writes configs and secrets in one commit, except those that the restore has written before.
pub async fn restore_records(job: &BackupContext, ctx: &Context<Work>, records: &[RecordRestore]) -> Result<()> {
    let stored = ctx.transact(|txn, work| {
        for record in records {
            if !work.restored.records.contains(&record.summary()) && record.stage(txn, job)? {
                work.restored.records.insert(record.summary());
            }
        }
        Ok(())
    });
    stored.await
}

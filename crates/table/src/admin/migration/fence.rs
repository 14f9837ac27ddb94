//! Blocks writes to the source of a migration, for a limited time.
//!
//! Invariant: the switch follows only a round that began and ended behind the same fence.

use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::try_join;
use mnemon_control::FENCE_LIMIT;
use tokio::time::{Instant, timeout_at};

use super::fencing::MoveFence;
use super::target::Target;
use super::{Copying, Migration};
use crate::admin::Admin;
use crate::error::TableError;
use crate::router::remote::{FencePurpose, StagingStep};
use crate::router::row_stream::RowStream;
use crate::schema::Placement;
use crate::table::Table;

/// After this many fences have been lifted, the next one has no time limit. Writes may be outpacing the copy.
pub(super) const LIFTED_MAX: u8 = 3;

/// Blocks writes to the source until it is dropped.
pub(super) enum Fenced<'m> {
    Local(LocalLock<'m>),
    Replicated(MoveFence),
    /// The target's session holds the fence.
    InSession,
}

impl<'m> Migration<'m, '_> {
    /// Fences the source and copies the last changes to a quorum of the target's nodes. Returns `false` if the fence
    /// was lifted because that did not succeed within its time limit.
    pub(super) async fn fenced_round(
        &self,
        streams: &mut [RowStream],
        copying: &mut Copying<'m>,
    ) -> Result<bool, TableError> {
        let Some(limit) = self.fence_limit(copying) else {
            self.fence(copying, FencePurpose::Move).await?;
            self.last_round(streams, copying).await?;
            copying.write_deferred(self.source).await?;
            return self.await_quorum(copying.target.groups(self.admin)).await.map(|()| true);
        };
        let until = Instant::now() + limit;
        let (mut fence, mut copied) = (None, Ok(()));
        if let Ok(fenced) = timeout_at(until, self.fence(copying, FencePurpose::Move)).await {
            fenced?;
            fence = copying.fenced.take();
            let mut round = pin!(self.last_round(streams, copying));
            copied = if let Ok(copied) = timeout_at(until, &mut round).await {
                copied
            } else {
                fence = None;
                // The streams do not return this round's rows again, so it must finish.
                round.await
            };
        }
        if fence.is_some() && copied.is_ok() {
            copied = copying.write_deferred(self.source).await;
            // The target had a quorum before the fence. If it now takes long, one of its nodes is probably stopping.
            let until = until.min(Instant::now() + limit / 4);
            let quorum = timeout_at(until, self.await_quorum(copying.target.groups(self.admin)));
            if copied.is_ok() && !matches!(quorum.await, Ok(Ok(()))) {
                fence = None;
            }
        }
        if fence.is_none() {
            tracing::warn!(
                table = self.before.name(),
                ?limit,
                "the switch of a table took too long and was postponed; writes continue"
            );
            copying.lifted_fences += 1;
        }
        copying.fenced = fence;
        copied.map(|()| copying.fenced.is_some())
    }

    /// Staged rows have no limit, because they are in the source's group and stall only when the source does.
    fn fence_limit(&self, copying: &Copying<'m>) -> Option<Duration> {
        let is_limited = copying.fenced.is_none()
            && copying.lifted_fences < LIFTED_MAX
            && !matches!(copying.target, Target::Staged(_));
        is_limited.then(|| FENCE_LIMIT * (1 << copying.lifted_fences))
    }

    async fn last_round(
        &self,
        streams: &mut [RowStream],
        copying: &mut Copying<'m>,
    ) -> Result<(), TableError> {
        debug_assert!(
            streams.iter().all(|stream| stream.has_ended_round),
            "the last round begins behind the fence"
        );
        try_join(self.copy_changes(streams, copying), self.check_schema()).await.map(drop)
    }

    /// Fences the source, unless it is already fenced.
    pub(super) async fn fence(
        &self,
        copying: &mut Copying<'m>,
        purpose: FencePurpose,
    ) -> Result<(), TableError> {
        if copying.fenced.is_some() {
            return Ok(());
        }
        copying.fenced = Some(if let Target::Staged(staging) = &copying.target {
            staging.run(StagingStep::Fence).await.map(|()| Fenced::InSession)?
        } else if *self.before.placement() == Placement::Local {
            Fenced::Local(LocalLock::take(self.admin, self.source).await?)
        } else {
            let id = self.attempt.fence(copying.lifted_fences);
            Fenced::Replicated(self.admin.fence(self.before.name(), id, purpose).await?)
        });
        Ok(())
    }
}

/// Blocks writes to a local table. Dropping this unblocks them, unless the table was given up.
pub(super) struct LocalLock<'m> {
    admin: &'m Admin,
    table: Arc<Table>,
    is_kept: bool,
}

impl<'m> LocalLock<'m> {
    pub(super) async fn take(admin: &'m Admin, table: &Arc<Table>) -> Result<Self, TableError> {
        let (lock, local) = (Self { admin, table: table.clone(), is_kept: false }, table.first_version());
        // This waits for running commits.
        local.set_version(local.next_schema_version(), true).await?;
        Ok(lock)
    }

    /// Leaves a table locked, because its handles now lead to its successor.
    pub(super) fn keep(mut self) {
        self.is_kept = true;
    }

    /// Durably marks the table as replaced. It then stays locked until the outcome of its job is known, even across
    /// a restart.
    pub(super) async fn give_up(self) -> Result<(), TableError> {
        self.admin.local.mark_given_up(&self.table, true)?;
        self.admin.local.own_is_synced().await
    }
}

impl Drop for LocalLock<'_> {
    fn drop(&mut self) {
        let local = self.table.first_version();
        if !self.is_kept && !local.is_given_up() {
            drop(local.set_version(local.next_schema_version(), false));
        }
    }
}

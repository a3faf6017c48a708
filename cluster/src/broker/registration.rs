//! The metadata commands that a broker proposes about itself: to register, to go online, to report the state of its
//! replicas, and to perform a controlled shutdown.

use std::time::Duration;

use tidegate_model::error::Error;
use tidegate_model::metadata::command::{Command, CommandRejection, CommandResult, PartitionId};
use tidegate_model::metadata::image::{Node, NodeState};
use tidegate_model::metadata::name_nodes;
use tidegate_model::metadata::quorum::QuorumError;
use tokio::time::{sleep, timeout};

use super::Broker;
use crate::membership::node_lease::GRACE_PERIOD;
use crate::partition::HAND_OVER_MAX;

/// The pause before a metadata change is proposed to the controller again.
const RETRY_PAUSE: Duration = Duration::from_millis(100);
/// The minimum time between two checks for leaderless partitions whose log end offsets this node must report to the
/// controller.
const REPORT_PAUSE: Duration = Duration::from_millis(20);
/// How often a node checks whether it must give up leaderships, for example because a log has failed.
const RESIGN_INTERVAL: Duration = Duration::from_millis(500);
/// How long a stopping node waits for the controller to elect new leaders for its partitions.
const STOP_TIMEOUT: Duration = Duration::from_secs(3);

impl Broker {
    /// Moves this node's leaderships to other in-sync replicas, and removes the node from the in-sync replicas. Call
    /// this before [`Broker::drain`]. If no controller responds, it gives up after a few seconds.
    pub async fn hand_over(&self) {
        let Some(Node { node_id, broker_epoch, .. }) =
            self.own_node().filter(|_| self.metadata().image.nodes.len() > 1)
        else {
            return;
        };
        let proposing = self.propose_patiently(Command::StopNode { node_id, broker_epoch });
        let Ok(Ok(decision)) = timeout(STOP_TIMEOUT, proposing).await else {
            return tracing::warn!(
                "no controller responded in time; this node's partitions get new leaders once it is fenced"
            );
        };

        let Ok(version) = decision else { return };

        // The extra `STOP_TIMEOUT` allows for the disk, which may still be busy at the end of a hand-over.
        if timeout(HAND_OVER_MAX + STOP_TIMEOUT, self.partitions().wait_for_open_roles(version)).await.is_err() {
            tracing::warn!("stopping before all partitions are handed over; their pending writes will fail");
        }
    }

    pub(super) async fn register(&self) -> Result<(), Error> {
        let config = self.config();
        let command = Command::RegisterNode {
            node_id: config.node_id,
            client_address: config.client_address.clone(),
            peer_address: config.peer_address.clone(),
            rack: config.rack.clone(),
            directory_id: self.inner.directory_id,
            process: self.inner.process.clone(),
        };
        let refused = |refusal| Error::ClusterChangeRefused(format!("the node was not registered: {refusal}"));
        self.propose_patiently(command).await?.map_err(refused)?;
        let image = self.metadata().image;
        if image.nodes.len() == 1 && !image.topics.is_empty() {
            self.propose_patiently(Command::AgeLeaderEpochs { now: self.now() }).await?.map_err(refused)?;
        }
        self.advertise_kafka().await
    }

    /// Stores in the cluster's metadata the address at which Kafka clients reach this node.
    async fn advertise_kafka(&self) -> Result<(), Error> {
        if let Some(address) = self.config().kafka_address.clone()
            && let Some(Node { node_id, broker_epoch, kafka_address: None, .. }) = self.own_node()
        {
            // A rejection means that another process has registered. This process then registers again.
            let _ = self.propose_patiently(Command::AdvertiseKafka { node_id, broker_epoch, address }).await?;
        }
        Ok(())
    }

    /// Puts the node online once its logs are open, and starts the background tasks that keep it online.
    pub(super) async fn go_online(&self) -> Result<(), Error> {
        let lost = self.partitions().unreported_losses().clone().unwrap_or_default();
        self.unfence(lost).await?;
        *self.partitions().unreported_losses() = None;

        while self.report_logs().await? {}
        // The node can be elected from now on, so it must not wait for the logs of a topic that was created meanwhile.
        self.partitions().wait_for_open_roles(self.metadata().version).await;
        let _ = timeout(GRACE_PERIOD, self.node_lease().until_expired_is(false)).await;

        self.inner.partitions.spawn(|_| self.clone().keep_reporting());
        self.inner.partitions.spawn(|_| self.clone().report_health());
        self.inner.partitions.spawn(|_| self.clone().run_compaction());
        self.inner.partitions.spawn(|_| self.clone().check_indexed_records());
        self.inner.partitions.spawn(|_| self.clone().expire_keys());
        self.inner.partitions.spawn(|_| self.clone().expire_streams());
        self.inner.partitions.spawn(|_| self.clone().resign());
        self.inner.partitions.spawn(|_| self.clone().replace_damaged());
        self.inner.partitions.spawn(|_| self.clone().abort_orphans());
        if self.config().peer_address.is_some() {
            self.inner.partitions.spawn(|_| self.clone().stay_online());
            self.inner.partitions.spawn(|_| self.clone().propose_in_sync());
        }
        Ok(())
    }

    /// Asks the controller to put this fenced node back online, and waits until it has done so.
    async fn unfence(&self, lost: Vec<PartitionId>) -> Result<(), Error> {
        while let Some(node) = self.own_node().filter(|node| node.state == NodeState::Fenced) {
            if node.process != self.inner.process {
                // The registration of an earlier process was delayed.
                self.register().await?;
                continue;
            }
            let lost = lost.clone();
            let failed = self.partitions().failed();
            let _ = self
                .propose_patiently(Command::UnfenceNode { node_id: node.node_id, since: node.since, lost, failed })
                .await?;
        }
        Ok(())
    }

    /// Whenever the controller fences this node, asks the controller to put the node back online.
    async fn stay_online(self) {
        let mut metadata = self.inner.metadata.clone();
        let node_id = self.config().node_id;
        while metadata
            .wait_for(|now| now.image.nodes.get(&node_id).is_some_and(|node| node.state == NodeState::Fenced))
            .await
            .is_ok()
        {
            if self.is_draining() {
                return;
            }
            self.wait_for_links().await;
            tracing::warn!("the controller has fenced this node; asking to go online again");
            if let Err(error) = self.unfence(Vec::new()).await {
                return tracing::error!(%error, "failed to go online again, so the node stays fenced");
            }
            sleep(RETRY_PAUSE).await;
        }
    }

    /// Waits until this node and every online node can reach each other.
    async fn wait_for_links(&self) {
        let cut = self.cut_links();
        if !cut.is_empty() {
            tracing::warn!("this node stays fenced until it and {} can reach each other", name_nodes(&cut));
        }
        while !self.cut_links().is_empty() {
            sleep(RETRY_PAUSE).await;
        }
    }

    /// Reports the log ends of leaderless partitions to the controller. Returns whether there was anything to report.
    async fn report_logs(&self) -> Result<bool, Error> {
        let image = self.metadata().image;
        let node_id = self.config().node_id;
        let Some(since) = image.online_since(node_id) else { return Ok(false) };

        let logs = self.partitions().verified_reports(&image).await;
        if logs.is_empty() {
            return Ok(false);
        }
        Ok(self.propose_patiently(Command::ReportLogs { node_id, since, logs }).await?.is_ok())
    }

    async fn keep_reporting(self) {
        let mut changes = self.partitions().any_role_change();
        loop {
            changes.mark_unchanged();
            match self.report_logs().await {
                Ok(true) => {}
                // This cannot fail, because the sender is owned by the partitions.
                Ok(false) => _ = changes.changed().await,
                Err(error) => return tracing::error!(%error, "stopped reporting log ends to the controller"),
            }
            // A failover changes thousands of roles, and each report looks at all partitions.
            sleep(REPORT_PAUSE).await;
        }
    }

    /// Proposes pending changes of the in-sync replicas to the controller, batching them into as few commands as
    /// possible.
    async fn propose_in_sync(self) {
        loop {
            let changes = self.partitions().proposals().take().await;
            if let Err(error) = self.propose_patiently(Command::AlterInSync { changes }).await {
                return tracing::error!(%error, "this node can no longer change its partitions' in-sync replicas");
            }
        }
    }

    /// Resigns the leadership of partitions whose logs on this node are damaged or have failed, or whose disk is
    /// stalled or full.
    pub(super) async fn resign(self) {
        let mut scanned = None;
        loop {
            sleep(RESIGN_INTERVAL).await;
            let partitions = self.partitions().resignations(&mut scanned);
            if !partitions.is_empty() {
                tracing::warn!(
                    partitions = partitions.len(),
                    "the node gives up the leadership of partitions whose logs are damaged, failed, stalled or full"
                );
                // A failed proposal is made again in the next round.
                let _ = self.quorum().propose(Command::Resign { partitions }).await;
            }
        }
    }

    /// Discards this node's damaged replicas so that they are copied again from their leaders. This is a separate task
    /// because it waits for the disk.
    async fn replace_damaged(self) {
        loop {
            sleep(RESIGN_INTERVAL).await;
            self.discard_damaged().await;
        }
    }

    async fn discard_damaged(&self) {
        self.partitions().remove_damaged_files().await;
        let partitions = self.partitions().close_damaged().await;
        if !partitions.is_empty()
            && let Ok(Ok(version)) =
                self.propose(Command::DiscardReplicas { node_id: self.config().node_id, partitions }).await
        {
            self.partitions().wait_for_version(version).await;
        }
        self.partitions().discard().await;
    }

    /// Retries a proposal until the quorum accepts or rejects it. The command must be safe to apply twice.
    ///
    /// # Errors
    /// [`Error::Quorum`] if the metadata store of this node has stopped.
    pub(super) async fn propose_patiently(&self, command: Command) -> Result<Result<u64, CommandRejection>, Error> {
        loop {
            match self.quorum().propose(command.clone()).await {
                Ok(CommandResult::Done { version }) => return Ok(Ok(version)),
                Ok(CommandResult::Refused(rejection)) => return Ok(Err(rejection)),
                Err(error @ (QuorumError::Stopped(_) | QuorumError::Start(_))) => return Err(error.into()),
                Err(QuorumError::NotLeader { .. } | QuorumError::Timeout) => sleep(RETRY_PAUSE).await,
            }
        }
    }

    fn own_node(&self) -> Option<Node> {
        self.metadata().image.nodes.get(&self.config().node_id).cloned()
    }
}

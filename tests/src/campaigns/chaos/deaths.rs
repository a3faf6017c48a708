//! Kills the node and starts it again on the same directory and another port while a client works.

use std::time::Duration;

use anyhow::{Context, ensure};
use tempfile::TempDir;
use tokio::task::{JoinHandle, spawn_blocking};

use crate::process::Process;
use crate::proxy::{Proxy, Random};

/// How often the node has ended.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct Deaths {
    /// By `kill -9`.
    pub kills: u64,
    /// By SIGTERM, with a clean shutdown.
    pub stops: u64,
}

/// The interval for checking the number of responses, for which there is no event.
const POLL: Duration = Duration::from_millis(2);

/// A node with its directory and the bad network in front of it.
#[derive(Debug)]
pub(super) struct Scene {
    data: TempDir,
    /// `None` while the node is not running.
    node: Option<Process>,
    proxy: Proxy,
    random: Random,
    deaths: Deaths,
}

impl Scene {
    pub(super) async fn start(seed: u64) -> anyhow::Result<Self> {
        let data = tempfile::Builder::new().prefix("chaos-").tempdir()?;
        let node = start(&data).await?;
        let proxy = Proxy::start(node.address(), seed).await?;
        Ok(Self { data, node: Some(node), proxy, random: Random::new(seed), deaths: Deaths::default() })
    }

    pub(super) const fn proxy(&self) -> &Proxy {
        &self.proxy
    }

    /// The node, without the network.
    pub(super) fn node(&self) -> anyhow::Result<&Process> {
        self.node.as_ref().context("the node is between two lives")
    }

    pub(super) const fn deaths(&self) -> Deaths {
        self.deaths
    }

    /// Kills the node repeatedly until the work is done, each time after about `answers` responses.
    pub(super) async fn kill_during<T>(&mut self, mut work: JoinHandle<T>, answers: u64) -> anyhow::Result<T> {
        loop {
            let kill = next_kill(&self.proxy, answers, &mut self.random);
            tokio::select! {
                outcome = &mut work => return Ok(outcome?),
                () = kill => {}
            }
            match self.random.below(4) {
                0 => self.stop_and_start().await?,
                // Sometimes the port is closed for a while, so that connections are refused.
                1 => self.kill_and_start(true).await?,
                _ => self.kill_and_start(false).await?,
            }
        }
    }

    /// Kills the node once more and starts it again, without a client.
    pub(super) async fn restart_without_clients(&mut self) -> anyhow::Result<()> {
        self.proxy.set_gone(true).await?;
        self.kill()?;
        self.node = Some(start(&self.data).await?);
        Ok(())
    }

    /// Stops the node cleanly. Returns its directory.
    pub(super) async fn finish(mut self) -> anyhow::Result<TempDir> {
        self.stop().await?;
        Ok(self.data)
    }

    async fn kill_and_start(&mut self, is_refusing: bool) -> anyhow::Result<()> {
        self.proxy.unset_node();
        self.kill()?;
        self.deaths.kills += 1;
        if is_refusing {
            self.proxy.set_gone(true).await?;
        }
        self.come_back().await?;
        if is_refusing {
            self.proxy.set_gone(false).await?;
        }
        Ok(())
    }

    async fn stop_and_start(&mut self) -> anyhow::Result<()> {
        self.proxy.unset_node();
        self.stop().await?;
        self.deaths.stops += 1;
        self.come_back().await
    }

    async fn come_back(&mut self) -> anyhow::Result<()> {
        let node = start(&self.data).await?;
        self.proxy.set_node(node.address());
        self.node = Some(node);
        Ok(())
    }

    fn kill(&mut self) -> anyhow::Result<()> {
        self.node.take().context("the node is between two lives")?.kill()
    }

    async fn stop(&mut self) -> anyhow::Result<()> {
        let node = self.node.take().context("the node is between two lives")?;
        node.terminate()?;
        let (status, said) = spawn_blocking(move || node.wait()).await??;
        ensure!(status.success(), "the node did not stop well ({status}); it said:\n{said}");
        Ok(())
    }
}

async fn start(data: &TempDir) -> anyhow::Result<Process> {
    let path = data.path().to_owned();
    spawn_blocking(move || Process::start(&path)).await?.context("the node does not start")
}

/// Waits for between half and one and a half times this many responses.
async fn next_kill(proxy: &Proxy, answers: u64, random: &mut Random) {
    let enough = proxy.counts().answers + answers / 2 + random.below(answers + 1);
    while proxy.counts().answers < enough {
        tokio::time::sleep(POLL).await;
    }
}

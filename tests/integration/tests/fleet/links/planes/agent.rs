//! A real agent reads a real monitor.

use anyhow::{Context, Result};
use etcd_sync_harness::daemon::Daemon;
use etcd_sync_harness::etcd::ClusterOptions;
use etcd_sync_harness::exact::WAIT_TIMEOUT;
use etcd_sync_harness::fleet::{NAMESPACE, Program};
use etcd_sync_harness::link::Link;
use etcd_sync_pair::Side;
use serde_json::{Value, json};

use super::parent::{ID_LABEL, NO_HEARTBEATS, POLL_PAUSE, Parent, TOKEN};
use super::responses::Responses;

const ROLE: &[u8] = b"/etcd-sync/role";
const INTERVAL: &str = "--monitor-interval=500ms";

pub async fn link_status_matches_the_monitor(parent: &mut Parent) -> Result<()> {
    let pair = Link::start(ClusterOptions::default(), ClusterOptions::default()).await?;
    pair.primary.put(b"/registry/configmaps/apps/first", b"1").await?;
    let token_file = parent.token_file.display();
    let monitor =
        pair.monitor(&["--check-interval=1s", "--deep-check-interval=0", &format!("--token-file={token_file}")])?;
    let agent_token = parent.folder.path().join("agent-token");
    std::fs::write(&agent_token, "not-the-token-of-the-monitor")?;
    let url = format!("--monitor=http://127.0.0.1:{}", monitor.port());
    let token = format!("--monitor-token-file={}", agent_token.display());
    let flags = [&url, &token, INTERVAL, "--primary-name=east", "--standby-name=west"];
    let program = parent.site.agent(NAMESPACE, &parent.site, &flags).await?;
    let cluster = parent.site.await_ready(&parent.site, &program).await?;
    let path = format!("/apis/fleet.etcd-sync.io/v1alpha1/namespaces/{}/links/etcd-sync", cluster.namespace);
    let mut agent = Agent { parent, program, path: &path };

    agent.await_cannot_tell("the monitor answered 401: check --monitor-token-file").await?;
    std::fs::write(&agent_token, TOKEN)?;
    let daemon = pair.daemon(&[])?;
    agent.await_healthy().await?;
    let (_, state) =
        monitor.http_with("/api/state", &[("Authorization", &format!("Bearer {TOKEN}"))], WAIT_TIMEOUT).await?;

    // A deleted Link comes back.
    parent.site.api().delete(&path).await?;
    agent.await_healthy().await?;
    let link = parent.site.api().need(&path).await?;
    assert_eq!(link["spec"], json!({"link": "default", "primary": "east", "standby": "west"}));
    assert_eq!(link["metadata"]["labels"][ID_LABEL], cluster.id);
    let table = parent.site.plane.kubectl(&["get", "lnk", "-A"]).await?;
    let table = table.split_whitespace().collect::<Vec<_>>().join(" ");
    assert!(table.starts_with("NAMESPACE NAME PRIMARY STANDBY ROLE LAG HEADROOM VERDICT CHECKED AGE"), "{table}");
    assert!(table.contains("etcd-sync east west"), "{table}");

    daemon.terminate(WAIT_TIMEOUT).await?;
    agent.pause_difference_and_outage(&pair).await?;
    agent.response_limits(state).await.context("the limits of a response")?;
    assert!(!agent.program.lines().concat().contains(TOKEN));

    drop(agent);
    parent.restart_hub("--heartbeat-timeout=1s").await?;
    let is_silent = |row: &Value| row["state"] == "Silent" && row["cluster"]["lastHeartbeatMs"].is_u64();
    parent.await_rows("the agent is silent", |rows| rows.iter().any(is_silent)).await?;
    parent.command(&[], 2).await?;
    parent.site.api().delete(&path).await?;
    parent.await_rows("the Link is gone", <[Value]>::is_empty).await?;
    assert!(!parent.get("/metrics").await?.contains("etcd_sync_fleet_link_"));
    parent.restart_hub(NO_HEARTBEATS).await
}

struct Agent<'a> {
    parent: &'a Parent,
    program: Program,
    path: &'a str,
}

impl Agent<'_> {
    async fn pause_difference_and_outage(&self, pair: &Link) -> Result<()> {
        self.await_state("NoLeader", 1).await?;

        let wrong_primary = self.parent.site.etcd.as_ref().context("the parent has an etcd")?;
        let daemon =
            Daemon::start(&[wrong_primary.flags(Side::Primary), pair.standby.flags(Side::Standby)].concat(), &[])?;
        self.await_state("Paused", 1).await?;
        pair.primary.put(b"/registry/configmaps/apps/payroll", b"1").await?;
        self.await_status(json!({"verdict": "NotConsistent", "missed": 1, "surplus": 0, "lagRevisions": 1, "rank": 0}))
            .await?;
        self.await_state("NotConsistent", 1).await?;
        let has_reason = || async {
            let link = self.parent.site.api().need(self.path).await?.to_string();
            assert!(!link.contains("payroll"), "{link}");
            Ok((!link.contains("this pair was made with cluster")).then_some(link))
        };
        self.program.await_until("the Link explains the pause", has_reason).await?;

        daemon.terminate(WAIT_TIMEOUT).await?;
        let _daemon = pair.daemon(&[])?;
        self.await_healthy().await?;

        // After the primary fails, `missed` still comes from the monitor's last comparison.
        pair.primary.kill_all()?;
        self.await_status(json!({"verdict": "CannotTell", "missed": 0, "lagSeconds": null, "lagRevisions": null}))
            .await?;
        self.await_state("CannotTell", 2).await?;

        pair.standby.delete(ROLE).await?;
        self.await_status(json!({"pausedReason": "the standby's role is missing"})).await
    }

    async fn response_limits(&mut self, state: String) -> Result<()> {
        let server = Responses::start().await?;
        self.program.stop().await?;
        self.program.restart_with(&[&format!("--monitor=http://{}", server.address), INTERVAL]).await?;
        let padded = |bytes: usize| state.clone() + &" ".repeat(bytes - state.len());
        // Without a last report, the counts are unknown.
        let accepted = json!({"role": "standby", "missed": null});
        server.set(padded((8 << 20) + 1), 0);
        self.await_cannot_tell("the monitor's response is larger than 8 MiB").await?;
        server.set(padded(8 << 20), 0);
        self.await_status(accepted.clone()).await?;
        server.set("<html>".to_owned(), 0);
        self.await_cannot_tell("the response is not a monitor's: check --monitor").await?;
        server.set(state.clone(), 5_500);
        self.await_cannot_tell("the monitor did not answer within 5 s").await?;
        server.set(state, 4_500);
        self.await_status(accepted).await
    }

    async fn await_healthy(&self) -> Result<()> {
        self.await_status(json!({
            "role": "standby", "phase": "streaming", "verdict": "Consistent", "lagSeconds": 0, "lagRevisions": 0,
            "missed": 0, "surplus": 0, "waiting": 0, "mismatched": null, "pausedReason": null, "message": null,
        }))
        .await?;
        self.await_state("Consistent", 0).await
    }

    async fn await_cannot_tell(&self, message: &str) -> Result<()> {
        self.await_status(json!({"verdict": "CannotTell", "message": message, "role": null, "missed": null})).await
    }

    /// Waits for these fields of the status. Null means absent.
    async fn await_status(&self, expected: Value) -> Result<()> {
        let check = || async {
            tokio::time::sleep(POLL_PAUSE).await;
            let status = self.parent.site.api().need(self.path).await?["status"].take();
            let differs = expected.as_object().into_iter().flatten().any(|(field, value)| status[field] != *value);
            Ok(differs.then(|| status.to_string()))
        };
        self.program.await_until(&format!("the Link has {expected}"), check).await
    }

    async fn await_state(&self, state: &str, code: i32) -> Result<()> {
        self.parent.await_rows(state, |rows| rows.iter().any(|row| row["state"] == state)).await?;
        let check =
            || async { self.parent.command(&[], code).await.map(|text| (!text.contains(state)).then_some(text)) };
        self.program.await_until(&format!("the command shows {state}"), check).await
    }
}

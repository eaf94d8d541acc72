//! Values that a rejoin saved on the old primary are restored to the new one.

use anyhow::{Result, ensure};

use super::*;

const LOST: &str = "/registry/configmaps/team-a/lost";
const CHANGED: &str = "/registry/configmaps/team-a/changed";

#[tokio::test]
async fn values_saved_on_standby_are_restored_to_primary() -> Result<()> {
    let (link, _daemon) = start_caught_up_link().await?;
    let folder = tempfile::tempdir()?;
    link.primary.kill_all()?;
    let output = run(&link, "failover", folder.path(), &["--yes", "--accept-unchecked"]).await?;
    ensure!(output.is_complete(), "{output:?}");
    link.primary.restart_all().await?;
    // Simulate the state after a rejoin that ran in a pod.
    link.primary.put(&link.keys.role, "standby").await?;
    for key in [LOST, CHANGED] {
        link.primary.put(&link.keys.saved_entry(key.as_bytes()), "old").await?;
    }
    link.standby.put(CHANGED, "new").await?;

    let refused = link.run("restore", &["--saved", "--yes"]).await?;
    ensure!(refused.code == Some(1) && refused.contains_text("--other-values=restore"), "{refused:?}");
    let output = link.run("restore", &["--saved", "--yes", "--other-values=restore"]).await?;
    ensure!(output.code == Some(1) && output.stdout.contains("1  removed from the saved values"), "{output:?}");
    let value = async |key: &str| anyhow::Ok(link.standby.get(key).await?.map(|kv| kv.value));
    ensure!(value(LOST).await?.is_some_and(|value| value == "old"), "it is not back");
    ensure!(value(CHANGED).await?.is_some_and(|value| value == "new"), "a newer value was replaced");
    ensure!(link.standby.get(&link.keys.local_entry(LOST.as_bytes())).await?.is_none(), "the primary has no copies");
    let saved = async |key: &str| anyhow::Ok(link.primary.get(&link.keys.saved_entry(key.as_bytes())).await?.is_some());
    ensure!(!saved(LOST).await? && saved(CHANGED).await?, "what is back is saved no longer, and the other still is");
    Ok(())
}

//! The printed command undoes the mistake, and only that.

use super::*;

const PLAIN: [&str; 2] = ["--prefix=none", "--plain-prefix=/gateway/"];

#[tokio::test]
async fn command_for_deleted_routes_leaves_later_changes_alone() -> Result<()> {
    let routes: Vec<String> = (0..30).map(|number| format!("/gateway/routes/{number:02}")).collect();
    let token = "/gateway/keys/revoked".to_owned();
    let (link, _daemon) = start_link(&[&routes[..], std::slice::from_ref(&token)].concat(), &PLAIN).await?;
    for route in &routes[..12] {
        link.primary.delete(route).await?;
    }
    link.await_caught_up(WAIT_TIMEOUT).await?;
    let [printed] = &printed_flags(&link, &PLAIN).await?[..] else { anyhow::bail!("there is not exactly one burst") };
    ensure!([&printed[0], &printed[2], &printed[4], &printed[5]] == ["--to", "--until", "--below", "/gateway/routes/"]);
    link.primary.put(&routes[0], "created again").await?;
    for key in [&token, &routes[0], &routes[20]] {
        link.primary.delete(key).await?;
    }

    let output = restore_with(&link, printed, &PLAIN).await?;
    ensure!(output.contains_text("11 restored") && output.contains_text("1 skipped: changed again"), "{output:?}");
    for key in [&token, &routes[0], &routes[20]] {
        ensure!(link.primary.get(key).await?.is_none(), "{key} is back");
    }
    Ok(())
}

#[tokio::test]
async fn status_of_a_plain_key_that_looks_like_an_object_is_repaired_and_reverted() -> Result<()> {
    let key = "/gateway/state";
    let value = |status: &str| json!({"kind": "Route", "metadata": {"uid": "1"}, "status": status}).to_string();
    let (link, _daemon) = start_link(&[key.to_owned()], &PLAIN).await?;
    link.primary.put(key, value("open")).await?;
    link.await_caught_up(WAIT_TIMEOUT).await?;
    link.standby.put(key, value("edited on the standby")).await?;
    crate::plain::await_value(&link.standby, key.as_bytes(), Some(&value("open"))).await?;
    let to = to_now(&link).await?;
    link.primary.put(key, value("closed")).await?;

    let output = run_in_pod(&link, &[&["rewind", "restore", &to, "--revert-edits"], &PLAIN[..]].concat()).await?;
    ensure!(output.code == Some(0), "{output:?}");
    ensure!(link.primary.get(key).await?.is_some_and(|kv| kv.value == value("open")), "{output:?}");
    Ok(())
}

#[tokio::test]
async fn list_takes_short_names_and_says_what_it_cannot_see() -> Result<()> {
    let keys = config_maps("shop", 2);
    let (link, daemon) = start_link(&keys, &[]).await?;
    link.primary.delete(&keys[0]).await?;
    link.await_caught_up(WAIT_TIMEOUT).await?;
    daemon.terminate(WAIT_TIMEOUT).await?;
    for (flag, text) in [
        ("--kind=cm", &keys[0][..]),
        ("--namespace=default", "Changes in the namespace default are not recorded"),
        ("--kind=po", "Changes in the kind po are not recorded"),
        ("--below=/other/", "Changes in the prefix /other/ are not recorded"),
        ("--name=001", "No synchronizer runs"),
    ] {
        let listed = rewind(&link, "list", &[flag]).await?;
        ensure!(listed.code == Some(0) && listed.contains_text(text), "{listed:?}");
    }
    let listed = rewind(&link, "list", &["--namespace=shop", "--kind=cm", "--below=/registry/"]).await?;
    ensure!(!listed.contains_text("are not recorded"), "{listed:?}");
    Ok(())
}

//! Clients write to either cluster during a rejoin.

use super::*;

/// The deletions far exceed the resync limit, and the new primary is under load.
#[tokio::test(flavor = "multi_thread")]
async fn confirmed_deletions_apply_while_new_primary_is_in_use() -> Result<()> {
    let link = start_failed_over_link(1_000).await?;
    delete_all(&link.primary.client(), &config_keys(400)).await?;
    for i in 0..50 {
        link.standby.put(key(&format!("mine-{i:02}")), SECRET).await?;
    }
    // Compact past the revision of the promotion.
    link.primary.compact(link.primary.revision().await?).await?;
    let planned = json_of(&rejoin(&link, &["--dry-run", "-o", "json"]).await?)?;
    assert_eq!(planned["plan"]["onlyHere"]["count"], 400);
    assert_eq!(planned["plan"]["onlyHere"]["keys"][0]["origin"], "unknown");
    let text = rejoin(&link, &["--dry-run", "--limit=3"]).await?.stdout;
    ensure!(text.contains("has: 400 (--limit 0 lists all)") && text.contains("and not synchronized: 50"), "{text}");

    let stop = Arc::new(AtomicBool::new(false));
    let (ended, client) = (Arc::clone(&stop), link.primary.client());
    let live = tokio::spawn(async move {
        let mut writes = 0u64;
        while !ended.load(Ordering::Relaxed) {
            let key = Bytes::from(format!("/registry/configmaps/team-a/live-{:02}", writes % 40));
            let op = match writes % 7 {
                0 => Op::Delete { key },
                _ => Op::Put { key, value: format!("{SECRET} {writes}").into(), lease: 0 },
            };
            if client.txn(Txn { success: vec![op], ..Txn::default() }).await.is_ok() {
                writes += 1;
            }
            tokio::time::sleep(Duration::from_millis(2)).await;
        }
        writes
    });
    let folder = tempfile::tempdir()?;
    let file = folder.path().join("saved.jsonl");
    let before = stored_values(&link).await?;
    let output = rejoin(&link, &[&format!("--backup={}", file.display()), "--yes", "-o", "json"]).await?;
    stop.store(true, Ordering::Relaxed);
    ensure!(live.await? > 10, "too few writes");
    assert_eq!(output.code, Some(0), "{}{}", output.stdout, output.stderr);
    let printed = json_of(&output)?;
    assert_eq!((&printed["result"]["saved"], &printed["result"]["proof"]["complete"]), (&450.into(), &true.into()));
    let daemon = link.daemon(&["--checkpoint-interval=100ms"])?;
    link.await_equal(WAIT_TIMEOUT).await?;
    daemon.terminate(WAIT_TIMEOUT).await?;
    ensure!(
        read(&file) == removed_or_replaced_values(&before, &stored_values(&link).await?),
        "not exactly what is lost is saved"
    );
    Ok(())
}

/// Clients keep writing to the old primary. Every acknowledged write must survive or be saved.
#[tokio::test(flavor = "multi_thread")]
async fn acknowledged_writes_are_kept_or_saved_during_rejoin() -> Result<()> {
    let link = start_failed_over_link(2_000).await?;
    write_divergent_changes(&link).await?;
    let (stop, clients) = start_writers(&link)?;
    let folder = tempfile::tempdir()?;
    let before = stored_values(&link).await?;
    let backup = format!("--backup={}", folder.path().join("saved").display());
    let output = rejoin(&link, &[&backup, "--yes", "-o", "json"]).await?;
    stop.store(true, Ordering::Relaxed);
    let acknowledged = clients.await?;
    println!("{} keys written meanwhile", acknowledged.len());
    let printed = json_of(&output)?;
    ensure!(printed["error"].is_null() && printed["result"]["laterSaved"].as_u64() > Some(0), "{printed}");
    let untouched = before.into_iter().filter(|(key, _)| !acknowledged.contains_key(key)).collect();
    // Writes after the copy are edits of a standby, and are reverted.
    let number = |value: &Bytes| String::from_utf8_lossy(value).rsplit(' ').next().and_then(|last| last.parse().ok());
    let newest: Option<u64> = all_saved_values(folder.path())?.iter().filter_map(|(_, value)| number(value)).max();
    let meanwhile = acknowledged.into_iter().filter(|(_, value)| number(value) <= newest).collect();
    assert_eq!(lost_writes(&link, folder.path(), &meanwhile).await?, Vec::<Bytes>::new(), "acknowledged meanwhile");
    assert_eq!(lost_writes(&link, folder.path(), &untouched).await?, Vec::<Bytes>::new(), "acknowledged before");
    Ok(())
}

/// Writes to the old primary until stopped. The task returns the last acknowledged value of each key.
fn start_writers(link: &Link) -> Result<(Arc<AtomicBool>, tokio::task::JoinHandle<Values>)> {
    let stop = Arc::new(AtomicBool::new(false));
    let (ended, client) = (Arc::clone(&stop), link.standby.client());
    let clients = tokio::spawn(async move {
        let (mut last, mut count) = (Values::new(), 0u64);
        while !ended.load(Ordering::Relaxed) {
            count += 1;
            let name = match count % 3 {
                0 => format!("late-{count}"),
                _ => format!("settings-{:04}", count % 2_000),
            };
            let (key, value) = (Bytes::from(key(&name)), Bytes::from(format!("{SECRET} late {count}")));
            let put = Op::Put { key: key.clone(), value: value.clone(), lease: 0 };
            if client.txn(Txn { success: vec![put], ..Txn::default() }).await.is_ok() {
                last.insert(key, value);
            }
            tokio::time::sleep(Duration::from_millis(1)).await;
        }
        last
    });
    Ok((stop, clients))
}

/// Returns the writes that are neither in etcd nor in a complete file.
async fn lost_writes(link: &Link, folder: &Path, values: &Values) -> Result<Vec<Bytes>> {
    let (saved, now) = (all_saved_values(folder)?, stored_values(link).await?);
    let is_kept_or_saved =
        |key: &Bytes, value: &Bytes| now.get(key) == Some(value) || saved.contains(&(key.clone(), value.clone()));
    Ok(values.iter().filter(|(key, value)| !is_kept_or_saved(key, value)).map(|(key, _)| key.clone()).collect())
}

#[tokio::test(flavor = "multi_thread")]
async fn failure_to_save_stops_the_copy() -> Result<()> {
    let link = start_failed_over_link(2_000).await?;
    let folder = tempfile::tempdir()?;
    let path = folder.path().join("saved");
    // Occupy all file names for concurrent writes.
    let names = || {
        (1..=99).map(|number| {
            format!("{}.later{}", path.display(), if number == 1 { String::new() } else { number.to_string() })
        })
    };
    names().try_for_each(|name| std::fs::write(name, ""))?;
    let (stop, clients) = start_writers(&link)?;
    let backup = format!("--backup={}", path.display());
    let failed = rejoin(&link, &[&backup, "--yes"]).await?;
    ensure!(failed.code == Some(2) && failed.stderr.contains("cannot be saved, so the copy was stopped"), "{failed:?}");
    ensure!(link.candidates().await?.is_empty(), "the synchronizer was not ended");
    names().try_for_each(std::fs::remove_file)?;
    stop.store(true, Ordering::Relaxed);
    let acknowledged = clients.await?;
    let output = rejoin(&link, &[&backup, "--yes"]).await?;
    assert_eq!(output.code, Some(0), "{}{}", output.stdout, output.stderr);
    assert_eq!(lost_writes(&link, folder.path(), &acknowledged).await?, Vec::<Bytes>::new());
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn concurrent_writes_are_saved_on_termination() -> Result<()> {
    // Enough keys that the copy is still running when the primary is suspended.
    let link = start_failed_over_link(20_000).await?;
    let (folder, copies) = (tempfile::tempdir()?, tempfile::tempdir()?);
    let path = folder.path().join("saved");
    let mut process = start(&link, copies.path(), &["--yes", &format!("--backup={}", path.display())])?;
    await_role(&link).await?;
    // Stall the copy.
    link.primary.pause_member(0)?;
    let (stop, clients) = start_writers(&link)?;
    let later = folder.path().join("saved.later");
    await_true("something is saved", WAIT_TIMEOUT, || async { Ok(later.exists()) }).await?;
    stop.store(true, Ordering::Relaxed);
    let acknowledged = clients.await?;
    process.signal(Signal::SIGTERM)?;
    let status = process.wait(WAIT_TIMEOUT).await?;
    link.primary.resume_member(0)?;
    ensure!(status.code() == Some(2), "{status}");
    let saved = read(&later);
    for (key, value) in &acknowledged {
        ensure!(saved.get(key) == Some(value), "{key:?} is not saved");
    }
    let run = only_run(&link).await?;
    ensure!(run.note(Step::Converge).is_some_and(|note| note["laterSavedIn"].is_string()), "{run:?}");
    Ok(())
}

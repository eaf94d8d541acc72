//! Compares the reader with an etcd that is restored from the same file.

use etcd_sync_core::etcd::kv::KeyRange;
use etcd_sync_core::etcd::request::{Op, ReadRange, Txn};
use etcd_sync_harness::data::Random;
use etcd_sync_harness::soak;
use etcd_sync_harness::tools::EtcdVersion;
use etcd_sync_snapshot::file::{Checksum, Snapshot};

use super::*;

#[tokio::test]
async fn random_histories_read_as_a_restored_etcd_serves_them() -> Result<()> {
    compare_histories(EtcdVersion::V3_6, soak::rounds(3, 40)).await
}

#[tokio::test]
async fn random_histories_of_other_versions_read_as_a_restored_etcd_serves_them() -> Result<()> {
    let rounds = soak::rounds(1, 20);
    tokio::try_join!(compare_histories(EtcdVersion::V3_5, rounds), compare_histories(EtcdVersion::V3_7, rounds))
        .map(drop)
}

#[tokio::test]
async fn small_compacted_and_bumped_databases_have_the_revision_of_a_restored_etcd() -> Result<()> {
    let site = Site::start().await?;
    let etcd = &site.etcd;
    compare(&site.save().await?, etcd).await?;
    etcd.put("kept", "").await?;
    etcd.put("deleted", "value").await?;
    etcd.compact(etcd.delete("deleted").await?).await?;
    let file = site.save().await?;
    compare(&file, etcd).await?;

    etcd.restore_in_place_with(&file, &["--bump-revision=1000", "--mark-compacted"]).await?;
    ensure!(etcd.revision().await? > 1000);
    compare(&site.save().await?, etcd).await
}

async fn compare_histories(version: EtcdVersion, rounds: usize) -> Result<()> {
    let seed = soak::seed()?;
    let mut random = Random::new(seed);
    let site = Site {
        etcd: Cluster::start(ClusterOptions { version, ..ClusterOptions::default() }).await?,
        folder: tempfile::tempdir()?,
    };
    for round in 0..rounds {
        for _ in 0..random.range(200..400) {
            change(&site.etcd, &mut random).await?;
        }
        let file = site.save().await?;
        site.etcd.restore_in_place(&file).await?;
        compare(&file, &site.etcd).await.map_err(|error| error.context(format!("seed {seed}, round {round}")))?;
    }
    Ok(())
}

async fn change(etcd: &Cluster, random: &mut Random) -> Result<()> {
    let key = |number: usize| [b"/key\xff\0/", number.to_string().as_bytes()].concat();
    let first = random.range(0..300);
    match random.range(0..100) {
        0 => drop(etcd.etcdctl(&["defrag"]).await?),
        1..3 => {
            etcd.put(key(first), "brief").await?;
            etcd.compact(etcd.delete(key(first)).await? - i64::from(random.one_in(2))).await?;
        }
        3..5 => drop(etcd.put(key(first), random.text(100).repeat(random.range(100..14_000))).await?),
        5..45 => drop(etcd.delete(key(first)).await?),
        _ => {
            let numbers = first..first + random.range(1..8);
            let puts = numbers.map(|number| {
                let value = random.bits().to_le_bytes().repeat(random.range(0..400));
                Op::Put { key: key(number).into(), value: value.into(), lease: 0 }
            });
            etcd.client().txn(Txn { success: puts.collect(), ..Txn::default() }).await?;
        }
    }
    Ok(())
}

async fn compare(file: &Path, etcd: &Cluster) -> Result<()> {
    let served =
        etcd.client().read(ReadRange { range: KeyRange::all(), limit: 0, keys_only: false, revision: 0 }).await?;
    let snapshot = Snapshot::open(file, false)?.expect("the file is a snapshot");
    let read = snapshot
        .index(|_| true)?
        .into_values()
        .map(|location| snapshot.read(location))
        .collect::<Result<Vec<_>, _>>()?;
    ensure!(
        snapshot.checksum == Checksum::Correct && snapshot.survey.revision == served.revision,
        "{:?}",
        snapshot.survey
    );
    ensure!(read == served.kvs, "{} keys were read, and {} are served", read.len(), served.kvs.len());
    Ok(())
}

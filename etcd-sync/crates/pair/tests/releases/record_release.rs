//! Makes the recordings of a release, and checks that none lacks a stage.

use std::collections::BTreeSet;

use anyhow::{Result, ensure};

use crate::build::Build;
use crate::recording::{guarded, stages, testdata};
use crate::{FIRST, GUARDED_RELEASES, LAST, RELEASES, guarded_scenario, scenario};

/// If `UPDATE_RECORDINGS` names the commit of a release, the result becomes its test data.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "runs in make soak"]
async fn last_release_can_be_recorded() -> Result<()> {
    let updated = std::env::var("UPDATE_RECORDINGS").ok();
    let release = updated.as_deref().unwrap_or(LAST);
    let build = Build::of_release(release)?;
    let scratch = tempfile::tempdir()?;
    let directory = |name: &str| {
        let directory = if updated.is_some() { testdata(name, "") } else { scratch.path().join(name) };
        std::fs::create_dir_all(&directory)?;
        directory.canonicalize()
    };
    scenario::record(&build, &directory(release)?).await?;
    if GUARDED_RELEASES.contains(&release) {
        guarded_scenario::record(&build, &directory(&guarded(release))?).await?;
    }
    Ok(())
}

#[test]
fn no_recording_lacks_a_stage() -> Result<()> {
    let plain = RELEASES.map(|release| (release.to_owned(), &scenario::STAGES[..]));
    let with_guards = GUARDED_RELEASES.map(|release| (guarded(release), &guarded_scenario::STAGES[..]));
    for (recording, expected) in plain.into_iter().chain(with_guards) {
        let mut expected = BTreeSet::from_iter(expected.iter().copied());
        if recording == FIRST {
            // This release could not pause a kind.
            expected.remove("kind-paused");
        }
        let found = stages(&recording)?;
        ensure!(found.keys().eq(&expected), "{recording} has the stages {:?}", found.keys());
    }
    Ok(())
}

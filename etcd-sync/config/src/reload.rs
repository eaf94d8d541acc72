//! New rules while a program runs. Everything in a process relies on one scope, so it stops as on SIGTERM and starts again in its own place.

use std::time::Duration;

use common_runtime::Shutdown;
use tokio::task::spawn_blocking;
use tokio::time::sleep;
use tracing::{error, info};

use crate::config::Config;
use crate::rules_file::RulesFile;

const INTERVAL: Duration = Duration::from_secs(2);

/// A wish to stop that also comes when `--rules-file` has other rules. With a mistake in them the old ones stay.
pub fn on_new_rules(config: &Config, mut stop: Shutdown) -> Shutdown {
    let Some(file) = config.rules_file.clone() else { return stop };
    let (switch, part) = stop.child();
    let in_force = config.scope.fingerprint();
    tokio::spawn(async move {
        tokio::select! {
            () = changed(&file, &in_force) => file.restart.request(),
            () = stop.requested() => return,
        }
        drop(switch);
        // A signal that comes while the work ends is not lost.
        stop.requested().await;
        file.restart.cancel();
    });
    part
}

async fn changed(file: &RulesFile, in_force: &str) {
    let mut last = Ok(in_force.to_owned());
    loop {
        sleep(INTERVAL).await;
        let file = file.clone();
        let read = move || file.scope().map(|scope| scope.fingerprint()).map_err(|error| error.to_string());
        let Ok(found) = spawn_blocking(read).await else { continue };
        match &found {
            // Twice the same: half a file, while an editor writes it, would bring in what its other half excludes.
            Ok(scope) if scope != in_force && found == last => {
                return info!("the rules have changed; restarting with the new rules");
            }
            Err(why) if found != last => {
                error!(
                    "cannot load the new rules, so the old rules still apply. Commands do not start until you correct \
                     this: {why}"
                )
            }
            _ => {}
        }
        last = found;
    }
}

//! Compares the clock of each server with this machine's.

use std::time::Duration;

use common_text::age;
use etcd_sync_model::findings::{Checked, Level, Report, WarningId};

use super::SwitchObservation;

/// The clock skew that causes a warning. It is far below the 300 s that TSIG allows, because newly issued certificates
/// and tokens are rejected at a much smaller skew.
const CLOCK_WARN_MS: u64 = 2_000;
const CLOCK_FAIL_MS: u64 = 60_000;

pub fn check(seen: &SwitchObservation, report: &mut Report) -> Checked {
    let clocks = &seen.connections.clocks;
    for clock in clocks {
        // Ignore a skew within the measurement error.
        let skew_ms = clock.ahead_ms.unsigned_abs().saturating_sub(clock.accuracy_ms);
        if skew_ms <= CLOCK_WARN_MS {
            continue;
        }
        let side = if clock.ahead_ms < 0 { "behind" } else { "ahead of" };
        let time = age(Duration::from_millis(clock.ahead_ms.unsigned_abs()));
        let evidence = format!("the clock of {} is {time} {side} this machine's", clock.server);
        let fix = "synchronize the clocks of both machines (NTP, chrony). Signed DNS updates and certificates depend \
                   on them";
        let level = if skew_ms > CLOCK_FAIL_MS { Level::Fail } else { Level::Warn };
        report.raise(level, WarningId::ClockSkew.about(&[&clock.server, &time, &side]), evidence, fix);
    }
    report.otherwise_pass(match clocks.len() {
        0 => "no other machine reports its time".to_owned(),
        1 => format!("the clock of {} agrees with this machine's", clocks[0].server),
        count => format!("the clocks of {count} servers agree with this machine's"),
    });
    Ok(())
}

//! The space that a rejoin or a discard needs in the cluster that becomes the standby.

use anyhow::Result;
use etcd_sync_model::saved::Location;
use etcd_sync_pair::cluster::space::{NEGLIGIBLE_GROWTH_BYTES, SpaceBudget, least_growth};
use etcd_sync_pair::pair::Pair;

use crate::output::show;
use crate::output::site::Site;
use crate::output::text::labelled;
use crate::saved::backup::Backup;
use crate::switch::space;

/// The most that the database grows, in bytes.
#[derive(Clone, Copy, Debug, Default)]
pub struct Growth {
    /// By the values that are saved, if they are saved in etcd.
    pub saved: u64,
    /// By the values that are copied, and by the objects that wait again.
    pub written: u64,
}

impl Growth {
    pub fn add(&mut self, other: Growth) {
        self.saved += other.saved;
        self.written += other.written;
    }

    /// Adds the space to the plan, and refuses if it must use the reserve. A copy in key order usually needs much less
    /// than the estimate, and it pauses before it fills the database. So a copy that may fit is tried.
    pub async fn show_and_check(self, pair: &Pair, backup: &Backup, standby: &Site) -> Result<()> {
        backup.show_and_check_space(pair, self.saved).await?;
        let saved_in_etcd = if backup.location() == Location::Etcd { self.saved } else { 0 };
        let most = SpaceBudget::for_promotion(&pair.standby).estimate(self.written + saved_in_etcd).await;
        if self.written > NEGLIGIBLE_GROWTH_BYTES {
            show(&space::text(Some(&most)));
        }
        // Even the smallest copy pauses if the database's file has reached the reserve.
        let mut least = most;
        least.growth_bytes = least_growth(most.growth_bytes).max(1);
        space::check(Some(&least), standby)?;
        if most.check().is_err() {
            let note = format!(
                "The copy may not fit. It then pauses before etcd reaches its quota. To avoid that, first raise etcd's \
                 --quota-backend-bytes{}, or compact and defragment it.",
                standby.after("on")
            );
            show(&labelled("NOTE: ", &note));
        }
        Ok(())
    }
}

//! The feeds of both clusters together.

use common_etcd::Etcd;
use common_object::encryption::EncryptedResources;
use common_runtime::Shutdown;
use etcd_sync_catalog_core::decode;
use etcd_sync_catalog_core::feed::Feed;
use etcd_sync_catalog_store::{Batch, Clusters, Redaction, Store};
use etcd_sync_config::Config;
use etcd_sync_config::reload::on_change;
use etcd_sync_core::link::side::Side;
use tokio::task::JoinSet;
use tracing::{error, warn};

use crate::args::PairArgs;
use crate::check::{self, CheckReport};
use crate::decryption::Decryption;
use crate::error::Error;
use crate::follower::Follower;
use crate::resume::Resume;
use crate::roles::Roles;
use crate::rows::RowBuilder;
use crate::site::ClusterFeedConfig;
use crate::writer::now;

/// Maximum number of attempts of a check whose revision etcd compacts.
const CHECK_ATTEMPTS: usize = 3;

/// The validated flags of a pair.
#[derive(Debug)]
pub struct Pair {
    args: PairArgs,
    config: Config,
    decryption: Decryption,
}

impl Pair {
    /// Validates the flags and reads the files that they name. Nothing is sent yet.
    pub fn new(args: PairArgs) -> Result<Pair, Error> {
        let config = args.config()?;
        let decryption = Decryption::load(config.encryption_config.clone())?;
        Ok(Pair { args, config, decryption })
    }

    /// The names of the clusters that have a feed, the primary's first.
    pub fn names(&self) -> Vec<String> {
        Side::BOTH.iter().filter_map(|side| self.args.name(*side)).map(str::to_owned).collect()
    }

    /// The value of `--primary-proxy`, with its files.
    pub fn primary_proxy(&self) -> Option<&common_net::Proxy> {
        self.config.primary.proxy()
    }

    /// A client of the standby's etcd, if it has a feed.
    pub fn standby(&self) -> Result<Option<Etcd>, Error> {
        Ok(self.args.name(Side::Standby).map(|_| self.config.standby.etcd()).transpose()?)
    }

    /// Checks that the feeds can start with these options, without contacting a cluster.
    pub fn validate(&self, options: &decode::Options) -> Result<(), Error> {
        decode::Decoder::new(options)?;
        self.sites(&self.config, options).map(drop)
    }

    /// The resources that `--encryption-config` encrypted at the start.
    pub fn encrypted_resources(&self) -> EncryptedResources {
        self.decryption.resources()
    }

    /// Runs the feeds, and redacts and maintains the rows of `clusters`, until the shutdown. The feeds outlast failures
    /// of etcd and of the database, and restart when the rules or the encrypted resources change.
    pub async fn run(
        &self,
        store: &Store,
        options: &decode::Options,
        clusters: Clusters,
        shutdown: Shutdown,
    ) -> Result<(), Error> {
        let mut reloaded = None;
        let mut decryption = self.decryption.clone();
        while !shutdown.is_requested() {
            match self.args.config() {
                Ok(config) => reloaded = Some(config),
                Err(error) => error!("cannot load the new rules, so the old rules still apply: {error}"),
            }
            let config = reloaded.as_ref().unwrap_or(&self.config);
            decryption.reload();
            let options = decode::Options { encrypted: decryption.resources(), ..options.clone() };
            let redaction = Redaction::new(&options, clusters)?;
            let mut stop = on_change(config, shutdown.clone(), decryption.clone().await_other_resources());
            // Redact first, because the old bytes of a row that a feed replaces would stay in the database's files.
            // `redact_and_maintain` reports a failure, and tries again.
            tokio::select! {
                _ = store.redact(&redaction) => {}
                () = stop.requested() => continue,
            }
            if let Err(error) = self.clear_old_aliases(store).await {
                warn!("cannot clear the aliases of clusters that have left the pair: {error}");
            }
            let roles = Roles::new(self.args.name(Side::Standby), self.args.name(Side::Primary));
            let mut feeds = JoinSet::new();
            for site in self.sites(config, &options)? {
                feeds.spawn(Follower::new(site, store.clone(), decryption.clone(), roles.clone()).run(stop.clone()));
            }
            tokio::join!(feeds.join_all(), store.redact_and_maintain(&redaction, stop));
        }
        Ok(())
    }

    /// Compares the rows of one of [`Pair::names`] with its etcd.
    pub async fn check(&self, store: &Store, name: &str) -> Result<CheckReport, Error> {
        let no_feed = || Error::NoVerdict("the database has no feed with this name".to_owned());
        let side = Side::BOTH.into_iter().find(|side| self.args.name(*side) == Some(name)).ok_or_else(no_feed)?;
        for _ in 0..CHECK_ATTEMPTS {
            let snapshot = store.snapshot(name).await?;
            let feed = snapshot.feed().cloned().ok_or_else(no_feed)?;
            let options = Resume::of(&feed).settings.map(|settings| settings.decoder).unwrap_or_default();
            let site = ClusterFeedConfig::new(&self.args, &self.config, side, &options)?.ok_or_else(no_feed)?;
            match check::compare(&site, snapshot, &feed, &mut RowBuilder::new(self.decryption.clone())).await {
                Err(Error::Etcd(common_etcd::Error::Compacted { .. })) => {}
                result => return result,
            }
        }
        let reason = "etcd has compacted the catalog's revision. Check that `run` follows the cluster. If the check \
                      takes minutes, set --read-keys-per-second and --read-bytes-per-second to 0";
        Err(Error::NoVerdict(reason.to_owned()))
    }

    fn sites(&self, config: &Config, options: &decode::Options) -> Result<Vec<ClusterFeedConfig>, Error> {
        Side::BOTH
            .into_iter()
            .filter_map(|side| ClusterFeedConfig::new(&self.args, config, side, options).transpose())
            .collect()
    }

    /// Clears the aliases of clusters that are no longer in the pair.
    async fn clear_old_aliases(&self, store: &Store) -> Result<(), Error> {
        let names = self.names();
        let feeds = store.feeds().await?;
        let has_left = |feed: &&Feed| feed.alias.is_some() && names.len() == 2 && !names.contains(&feed.cluster);
        for feed in feeds.iter().filter(has_left) {
            let problem = Some("the cluster is no longer named by --primary-name or --standby-name".to_owned());
            let feed = Feed { alias: None, local: false, problem, saved_ms: 0, ..feed.clone() };
            store.apply(Batch { feed: &feed, changes: &[], kinds: &[], now_ms: now() }).await?;
        }
        Ok(())
    }
}

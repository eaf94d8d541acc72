//! Every command and every route of the monitor, and the catalog's commands, on a cluster of real shape.

mod catalog_steps;
mod meter;
mod raw;
mod session;
mod shape;
mod steps;

use std::time::Duration;

use anyhow::Result;
use futures_util::future::try_join_all;

use self::raw::RawClient;
use self::session::Session;
use self::shape::Shape;
use self::steps::Step;
use crate::args::FULL_SCALE;
use crate::costs::{Cost, Measurement, Network, Outcome, Row};
use crate::report::Section;
use crate::{Args, WAIT};

/// The large shape is this many times the usual one.
const LARGE_FACTOR: usize = 10;

/// The time limit of a step falls with the scale, down to this.
const STEP_TIME_MIN: Duration = Duration::from_secs(120);

/// A trial up to this scale spends most of its time waiting, so all its pairs run at once.
const CONCURRENT_SCALE_MAX: u8 = 10;

pub async fn measure(args: &Args) -> Result<Section> {
    measure_steps(args, |_| steps::all()).await
}

pub async fn measure_catalog(args: &Args) -> Result<Section> {
    let steps = |network| if network == Network::Slow { catalog_steps::reading_etcd() } else { catalog_steps::all() };
    measure_steps(args, steps).await
}

/// The steps on the slow link must be the first ones of those on loopback.
async fn measure_steps(args: &Args, steps: fn(Network) -> Vec<Step>) -> Result<Section> {
    let mut section = Section::new(format!("The shapes of seed {}, at {}% of their size", args.seed, args.scale));
    let units = usize::from(args.scale);
    let usual = Shape::generate("usual", args.seed, units)?;
    let large = Shape::generate("large", args.seed, units * LARGE_FACTOR)?;
    let networks = args.networks();

    let raw = measure_raw(&large, &networks, steps).await?;
    let pairs = Vec::from_iter(networks.iter().flat_map(|&network| [(&usual, network), (&large, network)]));
    let runs = measure_pairs(args, &pairs, steps).await?;
    for (index, job) in steps(Network::Loopback).iter().filter_map(Step::job).enumerate() {
        for ((&network, [usual, large]), raw) in networks.iter().zip(runs.as_chunks::<2>().0).zip(&raw) {
            let Some(&raw) = raw.get(index) else { continue };
            section.costs.push(Row {
                job: job.name.clone(),
                network,
                growth: job.growth,
                usual: usual[index],
                large: large[index],
                raw,
            });
        }
    }
    Ok(section)
}

/// For each link, the raw client's cost of each job.
async fn measure_raw(shape: &Shape, networks: &[Network], steps: fn(Network) -> Vec<Step>) -> Result<Vec<Vec<Cost>>> {
    let mut client = RawClient::start(shape).await?;
    let mut costs = Vec::new();
    for &network in networks {
        let costs = costs.push_mut(Vec::new());
        for job in steps(network).iter().filter_map(Step::job) {
            let cost = client.cost(&job.need, network).await?;
            Measurement { outcome: Outcome::Completed, cost, rss_bytes: None }.log(&job.name, network, "raw");
            costs.push(cost);
        }
    }
    Ok(costs)
}

/// For each pair, a measurement of each job. The pairs on the slow link mostly wait, so they run at once.
async fn measure_pairs(
    args: &Args,
    pairs: &[(&Shape, Network)],
    steps: fn(Network) -> Vec<Step>,
) -> Result<Vec<Vec<Measurement>>> {
    let time_limit = (WAIT * u32::from(args.scale) / u32::from(FULL_SCALE)).max(STEP_TIME_MIN);
    let mostly_waits = |network| network == Network::Slow || args.scale <= CONCURRENT_SCALE_MAX;
    let mut runs = Vec::new();
    for concurrent in pairs.chunk_by(|first, second| mostly_waits(first.1) && mostly_waits(second.1)) {
        // No job begins before all these pairs are filled.
        let starts = concurrent.iter().map(|&(shape, network)| Session::start(args, shape, network, time_limit));
        let sessions = try_join_all(starts).await?;
        let lists = Vec::from_iter(concurrent.iter().map(|&(_, network)| steps(network)));
        runs.extend(try_join_all(sessions.into_iter().zip(&lists).map(|(session, steps)| session.run(steps))).await?);
    }
    Ok(runs)
}

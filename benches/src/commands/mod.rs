//! Every command and every route of the monitor on a cluster of real shape, beside a raw client.

mod meter;
mod raw;
mod session;
mod shape;
mod steps;

use std::time::Duration;

use anyhow::Result;
use futures_util::stream::{self, StreamExt, TryStreamExt};

use self::session::Session;
use self::shape::Shape;
use self::steps::{Job, Step};
use crate::args::FULL_SCALE;
use crate::costs::{Measurement, Network, Row};
use crate::report::Section;
use crate::{Args, WAIT};

const NETWORKS: [Network; 2] = [Network::Loopback, Network::Slow];

/// The large shape is this many times the usual one.
const LARGE_FACTOR: usize = 10;

/// The time limit of a step falls with the scale, down to this.
const STEP_TIME_MIN: Duration = Duration::from_secs(120);

pub async fn measure(args: &Args) -> Result<Section> {
    let mut section = Section::new(format!("The shapes of seed {}, at {}% of their size", args.seed, args.scale));
    let units = usize::from(args.scale);
    let usual = Shape::generate("usual", args.seed, units)?;
    let large = Shape::generate("large", args.seed, units * LARGE_FACTOR)?;
    let steps = steps::all();
    let jobs: Vec<&Job> = steps.iter().filter_map(Step::job).collect();
    let time_limit = (WAIT * u32::from(args.scale) / u32::from(FULL_SCALE)).max(STEP_TIME_MIN);

    let pairs = NETWORKS.map(|network| [(&usual, network), (&large, network)]).concat();
    // The smallest trial spends most of its time waiting.
    let at_once = if args.scale == 1 { pairs.len() } else { 1 };
    let run = async |(shape, network)| Session::start(args, shape, network, time_limit).await?.run(&steps).await;
    let runs: Vec<Vec<Measurement>> = stream::iter(pairs).map(run).buffered(at_once).try_collect().await?;
    let mut raw = Vec::new();
    for network in NETWORKS {
        raw.push(raw::measure(&large, network, jobs.iter().map(|job| &job.need[..])).await?);
    }

    for (index, job) in jobs.iter().enumerate() {
        for ((network, [usual, large]), raw) in NETWORKS.into_iter().zip(runs.as_chunks::<2>().0).zip(&raw) {
            section.costs.push(Row {
                job: job.name.clone(),
                network,
                growth: job.growth,
                usual: usual[index],
                large: large[index],
                raw: raw[index],
            });
        }
    }
    Ok(section)
}

//! The speed of the decoder: `cargo test --release -p etcd-sync-catalog-core throughput -- --ignored --nocapture`.

use std::hint::black_box;
use std::time::Instant;

use super::*;

#[test]
#[ignore = "measures"]
fn throughput() {
    const ROUNDS: u32 = 10_000;
    let decoder = decoder();
    for (name, value) in SAMPLES {
        let key = name.replace('+', "/");
        let start = Instant::now();
        for _ in 0..ROUNDS {
            assert_eq!(black_box(decoder.etcd_value(origin(&key), Ok(value))).unwrap().row.row.flag, None);
        }
        println!("{key}: {} bytes, {:.0}/s", value.len(), f64::from(ROUNDS) / start.elapsed().as_secs_f64());
    }
}

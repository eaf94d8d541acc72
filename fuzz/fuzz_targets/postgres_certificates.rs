//! No certificate or revocation list causes a panic, and no expired or unsigned server certificate is accepted.
#![no_main]

use libfuzzer_sys::fuzz_target;

fuzz_target!(|input: &[u8]| etcd_sync_catalog_store::fuzz_certificates(input));

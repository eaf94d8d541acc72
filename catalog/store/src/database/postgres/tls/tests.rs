//! The choice between webpki and the fallback, and a short, seeded version of the fuzz target.

use std::hash::{BuildHasher, BuildHasherDefault, DefaultHasher};
use std::time::Duration;

use rustls::pki_types::UnixTime;
use webpki::Error;

use super::chain::ChainRefusal;
use super::chain::VerifiedBy::{self, Fallback, Webpki};
use super::fallback::Form;
use super::fuzz::Sample;
use super::trust::Problem;
use super::{parse, revocation};

const MUTATIONS_PER_SAMPLE: usize = 200;

/// Valid chains. `fuzz/README.md` describes how to create them.
const SAMPLES: &[(&[u8], VerifiedBy)] = &[
    (include_bytes!("testdata/webpki.der"), Webpki),
    (include_bytes!("testdata/webpki-lists.der"), Webpki),
    (include_bytes!("testdata/webpki-constraints.der"), Webpki),
    (include_bytes!("testdata/self-signed.der"), Fallback(Form::SelfSigned)),
    (include_bytes!("testdata/version-1.der"), Fallback(Form::Version1)),
    (include_bytes!("testdata/authority.der"), Fallback(Form::AuthorityAsServer)),
    (include_bytes!("testdata/policy.der"), Fallback(Form::CriticalExtension)),
    (include_bytes!("testdata/spelling.der"), Fallback(Form::IssuerSpelling)),
    (include_bytes!("testdata/constraints.der"), Fallback(Form::NameConstraint)),
    (include_bytes!("testdata/rollover.der"), Webpki),
    (include_bytes!("testdata/long.der"), Fallback(Form::LongChain)),
];

#[test]
fn only_the_listed_forms_pass_without_webpki() {
    for &(bytes, expected) in SAMPLES {
        assert_eq!(Sample::parse(bytes).verify(), Ok(expected));
    }
}

#[test]
fn an_unrelated_certificate_does_not_enable_the_fallback() {
    // Only webpki notices that this wildcard covers a name that its CA excludes.
    let mut sample = Sample::parse(include_bytes!("testdata/excluded-wildcard.der"));
    assert_eq!(sample.verify(), Err(Problem::ForbiddenName));
    let version_1 = Sample::parse(include_bytes!("testdata/version-1.der")).certificates.remove(0);
    sample.certificates.insert(1, version_1);
    assert_eq!(sample.verify(), Err(Problem::ForbiddenName));
}

#[test]
fn a_bad_signature_an_expiry_and_a_revocation_are_final() {
    let time = UnixTime::since_unix_epoch(Duration::ZERO);
    for error in [
        Error::InvalidSignatureForPublicKey,
        Error::InvalidCrlSignatureForPublicKey,
        Error::CertExpired { time, not_after: time },
        Error::CertNotValidYet { time, not_before: time },
        Error::CertRevoked,
    ] {
        assert!(matches!(ChainRefusal::from(error.clone()), ChainRefusal::Final(_)), "{error}");
    }
}

#[test]
fn no_form_is_accepted_outside_its_validity() {
    for &(bytes, form) in SAMPLES {
        for seconds in [0, 1 << 33] {
            let sample =
                Sample { now: UnixTime::since_unix_epoch(Duration::from_secs(seconds)), ..Sample::parse(bytes) };
            assert_eq!(sample.verify(), Err(Problem::Expired), "{form:?}");
        }
    }
}

#[test]
fn mutated_chains_never_panic_and_never_pass_with_changed_content() {
    let seed = std::env::var("ETCD_SYNC_SEED").unwrap_or_default();
    let mut draws = 0_u64;
    let mut random = |bound: usize| {
        draws += 1;
        BuildHasherDefault::<DefaultHasher>::new().hash_one((&seed, draws)) as usize % bound
    };
    for &(bytes, form) in SAMPLES {
        let original = Sample::parse(bytes);
        for round in 0..MUTATIONS_PER_SAMPLE {
            let mut sample = original.clone();
            let index = random(sample.certificates.len() + sample.lists.len());
            match index.checked_sub(sample.certificates.len()) {
                None => sample.certificates[index] = mutate(&sample.certificates[index], &mut random).into(),
                Some(index) => sample.lists[index] = mutate(&sample.lists[index], &mut random).into(),
            }
            if sample.verify().is_ok() {
                assert_eq!(
                    signed_content(&sample),
                    signed_content(&original),
                    "{form:?}, seed {seed:?}, round {round}"
                );
            }
        }
    }
}

fn mutate(original: &[u8], random: &mut impl FnMut(usize) -> usize) -> Vec<u8> {
    let mut bytes = original.to_vec();
    let position = random(bytes.len());
    match random(8) {
        0 => bytes.truncate(position),
        1 => bytes.insert(position, random(256) as u8),
        2 | 3 => bytes[position] = random(256) as u8,
        _ => bytes[position] ^= 1 << random(8),
    }
    bytes
}

/// The signed bytes and the signatures of everything but the trusted certificate.
fn signed_content(sample: &Sample) -> Vec<Vec<u8>> {
    let certificates = sample.certificates[..sample.certificates.len() - 1].iter().filter_map(parse);
    let certificates = certificates.map(|it| [it.tbs_certificate.as_ref(), &it.signature_value.data[..]].concat());
    let lists = revocation::parse_lists(&sample.lists).into_iter();
    certificates.chain(lists.map(|it| [it.tbs_cert_list.as_ref(), &it.signature_value.data[..]].concat())).collect()
}

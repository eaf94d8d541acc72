//! Checks that the standby's API server can decrypt the primary's values. One value that it cannot decrypt breaks its
//! cache of the whole resource.

use std::collections::{BTreeMap, BTreeSet};

use common_text::count;
use etcd_sync_core::link::side::{Side, Sides};
use etcd_sync_core::object::encryption::{EncryptedBy, KeyUse};
use etcd_sync_model::findings::{Check, Checked, Finding, Report, Warning, WarningId};
use etcd_sync_model::read_error::ReadError;

use super::CopyObservation;
use super::context::CopyContext;
use crate::preflight::sources::samples::{Decrypts, Sample};

const SAME_CONFIG: &str = "set --encryption-config to the file that BOTH API servers use. It must hold every key \
                           that encrypts the primary's values";

#[derive(Clone, Debug, Default)]
pub struct Input {
    pub is_first_sync: bool,
    /// Whether `--encryption-config` is set.
    pub encryption_config: bool,
    pub allow_unproved_encryption: bool,
    pub primary_samples: Vec<Sample>,
    pub standby_samples: Vec<Sample>,
    pub probe: Probe,
}

/// The state of the test Secret, which shows how the standby's API server encrypts new values.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum Probe {
    /// The standby's API server is not configured, or does not answer.
    #[default]
    Impossible,
    /// Not created yet. Only `etcd-sync run` creates it.
    Pending,
    Failed(String),
    /// Created, and added to the standby's samples.
    Created,
}

pub async fn read(context: &CopyContext<'_>) -> Result<Input, ReadError> {
    let (samples, standby_api) = tokio::join!(context.samples(), context.api(Side::Standby));
    let Sides { primary: primary_samples, standby: standby_samples } = samples?.clone();
    let can_probe = context.answers.primary && matches!(standby_api, Ok(Some(_)));
    Ok(Input {
        is_first_sync: context.clients.is_first_sync,
        encryption_config: context.clients.encryption.config.is_some(),
        allow_unproved_encryption: context.allow_unproved_encryption,
        primary_samples,
        standby_samples,
        probe: if can_probe { Probe::Pending } else { Probe::Impossible },
    })
}

pub fn check(seen: &CopyObservation, report: &mut Report) -> Checked {
    report.require(&seen.encryption).map(|input| report.add(decide(input)))
}

pub(super) fn decide(input: &Input) -> Vec<Finding> {
    let sampled = count(input.primary_samples.len() as u64, "sampled value");
    let encrypted = |samples: &[Sample]| samples.iter().any(|sample| sample.encrypted_by.is_some());
    let mut findings = if input.encryption_config {
        with_config(input)
    } else if encrypted(&input.primary_samples) || encrypted(&input.standby_samples) {
        without_config(input)
    } else {
        Vec::new()
    };
    if findings.is_empty() {
        let evidence = match (encrypted(&input.primary_samples), encrypted(&input.standby_samples)) {
            (true, _) => {
                format!("the standby's API server has the keys of --encryption-config, which decrypts the {sampled}")
            }
            (false, true) => {
                format!(
                    "none of {sampled} is encrypted, and the standby's API server can read \
                     unencrypted values"
                )
            }
            (false, false) => format!("none of {sampled} is encrypted"),
        };
        findings.push(Finding::pass(Check::Encryption, evidence));
    }
    findings
}

/// Whether a test Secret on the standby could supply the missing proof. False if a value is already known to be
/// undecryptable.
pub fn lacks_proof(input: &Input) -> bool {
    let own = input.standby_samples.iter().filter(|sample| sample.is_written_locally);
    let wrong = input.primary_samples.iter().chain(own).any(|sample| matches!(sample.decrypts, Decrypts::No(_)));
    !wrong && !unproved_values(input).is_empty()
}

fn with_config(input: &Input) -> Vec<Finding> {
    let mut findings = Vec::new();
    for (sample, reason, more) in
        first_of_each_resource(&input.primary_samples, |decrypts| matches!(decrypts, Decrypts::No(_)))
    {
        let evidence = format!("the primary's {} {}{more}", describe_sample(sample), describe_failure(sample, reason));
        findings.push(Finding::fail(Check::Encryption, evidence, SAME_CONFIG));
    }
    for (sample, reason, more) in
        first_of_each_resource(&input.primary_samples, |decrypts| matches!(decrypts, Decrypts::Unknown(_)))
    {
        let evidence =
            format!("the primary's {} could not be decrypted just now ({reason}){more}", describe_sample(sample));
        let warning = WarningId::KmsUnavailable.about(&[&describe_sample(sample), &reason, &more]);
        findings.push(fail_unless_allowed(input, warning, evidence, "check that the KMS plugin answers"));
    }
    let undecryptable = first_of_each_resource(&input.standby_samples, |decrypts| matches!(decrypts, Decrypts::No(_)));
    for (sample, reason, more) in undecryptable {
        let evidence = format!("the standby's {} {}{more}", describe_sample(sample), describe_failure(sample, reason));
        findings.push(if sample.is_written_locally {
            Finding::fail(
                Check::Encryption,
                format!("{evidence}. The standby's API server therefore uses a different configuration"),
                SAME_CONFIG,
            )
        } else {
            // This value was copied before the primary's keys changed.
            Finding::warn(
                Check::Encryption,
                WarningId::UnreadableCopy.about(&[&describe_sample(sample), &describe_failure(sample, reason), &more]),
                evidence,
                "this value is an earlier copy from the primary. The synchronizer will write it again",
            )
        });
    }
    if findings.is_empty() {
        findings.extend(missing_proof_finding(input));
    }
    findings
}

/// The primary's encrypted values for which there is no proof that the standby's API server has the key. The proof is a
/// value that the standby encrypted with that key, or with its successor in `--encryption-config`.
fn unproved_values(input: &Input) -> Vec<&Sample> {
    let own = input.standby_samples.iter().filter(|sample| sample.is_written_locally);
    let used: BTreeSet<usize> = own.filter_map(|sample| sample.key_use.as_ref()).map(|key| key.number).collect();
    let is_proved = |key: &KeyUse| used.contains(&key.number) || !key.write_keys.is_disjoint(&used);
    let values = input.primary_samples.iter();
    values.filter(|sample| sample.key_use.as_ref().is_some_and(|key| !is_proved(key))).collect()
}

/// Reports values that `--encryption-config` decrypts, although the standby's API server may use another file.
fn missing_proof_finding(input: &Input) -> Option<Finding> {
    let values = unproved_values(input);
    let encryption_keys: BTreeSet<&EncryptedBy> =
        values.iter().filter_map(|sample| sample.encrypted_by.as_ref()).collect();
    if encryption_keys.is_empty() {
        return None;
    }
    let resources: BTreeSet<&str> = values.iter().map(|sample| sample.resource.as_str()).collect();
    let resources = resources.into_iter().collect::<Vec<_>>().join(", ");
    let own = input.standby_samples.iter().filter(|sample| sample.is_written_locally);
    let own: BTreeSet<&EncryptedBy> = own.filter_map(|sample| sample.encrypted_by.as_ref()).collect();
    let no_value = "The standby holds no encrypted value of its own";
    let (id, seen, detail) = match (&input.probe, own.is_empty()) {
        (_, false) => (WarningId::OtherKeyInUse, "It has encrypted its own values with ", names(&own)),
        (Probe::Created, true) => (WarningId::TestSecretUnencrypted, "It does not encrypt a new Secret", String::new()),
        (Probe::Failed(reason), true) => (
            WarningId::TestSecretFailed,
            "The standby holds no encrypted value of its own, and a test Secret could not be created there: ",
            reason.clone(),
        ),
        (Probe::Impossible | Probe::Pending, true) => (WarningId::NoEncryptedValue, no_value, String::new()),
    };
    let warning = id.about(&[&resources, &names(&encryption_keys), &detail]);
    let evidence = format!(
        "it is not proved that the standby's API server can decrypt the primary's {resources} (encrypted with {}). \
         {seen}{detail}",
        names(&encryption_keys)
    );
    let fix = "use the same encryption configuration for both API servers. After you change its keys, create a \
                Secret on the standby";
    Some(match (&input.probe, own.is_empty()) {
        (Probe::Pending, _) => Finding::warn(
            Check::Encryption,
            warning,
            evidence,
            "to prove it, `run` creates and deletes a test Secret through the standby's API server before it copies \
             anything",
        ),
        // After the first sync, a warning is enough: the standby already has such values, and they are read back
        // through its API server after the copy.
        _ if !input.is_first_sync => Finding::warn(Check::Encryption, warning, evidence, fix),
        (Probe::Impossible, true) => fail_unless_allowed(
            input,
            warning,
            evidence,
            "create a Secret in kube-system on the standby, or set --standby-api-server so that `run` can create a \
             test Secret",
        ),
        _ => fail_unless_allowed(input, warning, evidence, fix),
    })
}

fn without_config(input: &Input) -> Vec<Finding> {
    let mut findings = Vec::new();
    let primary = by_resource(&input.primary_samples);
    let standby = by_resource(&input.standby_samples);
    let none = KeysInUse::default();
    let fix = "set --encryption-config to the EncryptionConfiguration of the API servers";
    let mut unproved_resources = Vec::new();
    for (resource, on_primary) in &primary {
        let on_standby = standby.get(resource).unwrap_or(&none);
        if on_primary.keys.is_empty() {
            if !on_standby.keys.is_empty() && !on_standby.plain {
                let evidence = format!(
                    "{resource} are encrypted on the standby ({}), but not on the primary. It is not proved that the \
                     standby's API server can read unencrypted values, which needs the identity provider",
                    names(&on_standby.keys)
                );
                let warning = WarningId::IdentityProviderUnproved.about(&[&resource, &names(&on_standby.keys)]);
                findings.push(fail_unless_allowed(input, warning, evidence, fix));
            }
        } else if (on_standby.plain || !on_standby.keys.is_empty()) && on_primary.keys.is_disjoint(&on_standby.keys) {
            let on_standby =
                if on_standby.keys.is_empty() { "not encrypted".to_owned() } else { names(&on_standby.keys) };
            findings.push(Finding::fail(
                Check::Encryption,
                format!(
                    "{resource} are encrypted differently on the two clusters (primary: {}; standby: {on_standby})",
                    names(&on_primary.keys)
                ),
                "use the primary's encryption configuration for both API servers, then pass it with \
                 --encryption-config",
            ));
        } else {
            unproved_resources.push((*resource, on_primary));
        }
    }
    if !unproved_resources.is_empty() {
        let encryption_keys: BTreeSet<&EncryptedBy> =
            unproved_resources.iter().flat_map(|(_, seen)| seen.keys.iter().copied()).collect();
        let resources: Vec<&str> = unproved_resources.iter().map(|(resource, _)| *resource).collect();
        let evidence = format!(
            "the primary's {} are encrypted with {}, and it is not proved that the standby's API server can decrypt \
             them. Keys with the same name can still differ",
            resources.join(", "),
            names(&encryption_keys)
        );
        let warning = WarningId::NoEncryptionConfig.about(&[&resources.join(", "), &names(&encryption_keys)]);
        findings.push(fail_unless_allowed(input, warning, evidence, fix));
    }
    findings
}

/// A missing proof is a failure, or a warning with `--allow-unproved-encryption`.
fn fail_unless_allowed(input: &Input, mut warning: Warning, evidence: String, fix: &str) -> Finding {
    if input.allow_unproved_encryption {
        warning.subjects.push("--allow-unproved-encryption".to_owned());
        let evidence = format!("{evidence} (accepted with --allow-unproved-encryption)");
        Finding::warn(Check::Encryption, warning, evidence, fix)
    } else {
        Finding::fail(
            Check::Encryption,
            evidence,
            format!(
                "{fix}. If you are sure that the standby's API server can read these values, pass \
                 --allow-unproved-encryption"
            ),
        )
    }
}

#[derive(Default)]
struct KeysInUse<'a> {
    keys: BTreeSet<&'a EncryptedBy>,
    plain: bool,
}

/// Groups the values that the cluster's own API server wrote. Copies are no evidence of its configuration.
fn by_resource(samples: &[Sample]) -> BTreeMap<&str, KeysInUse<'_>> {
    let mut all: BTreeMap<&str, KeysInUse<'_>> = BTreeMap::new();
    for sample in samples.iter().filter(|sample| sample.is_written_locally) {
        let seen = all.entry(&sample.resource).or_default();
        match &sample.encrypted_by {
            Some(encrypted_by) => drop(seen.keys.insert(encrypted_by)),
            None => seen.plain = true,
        }
    }
    all
}

/// For each resource: the first matching sample, its decryption error, and a suffix that counts the other matches.
fn first_of_each_resource(samples: &[Sample], matches: impl Fn(&Decrypts) -> bool) -> Vec<(&Sample, &str, String)> {
    let mut found: BTreeMap<(&str, bool), (&Sample, usize)> = BTreeMap::new();
    for sample in samples.iter().filter(|sample| matches(&sample.decrypts)) {
        found.entry((&sample.resource, sample.is_written_locally)).or_insert((sample, 0)).1 += 1;
    }
    let described = found.into_values().map(|(sample, count)| {
        let reason = match &sample.decrypts {
            Decrypts::No(reason) | Decrypts::Unknown(reason) => reason.as_str(),
            Decrypts::NotTried | Decrypts::Yes => "",
        };
        (
            sample,
            reason,
            if count > 1 { format!(" (and {} more of {})", count - 1, sample.resource) } else { String::new() },
        )
    });
    described.collect()
}

fn describe_sample(sample: &Sample) -> String {
    match &sample.encrypted_by {
        Some(encrypted_by) => format!("{}, encrypted with {encrypted_by},", sample.key),
        None => format!("{}, not encrypted,", sample.key),
    }
}

fn describe_failure(sample: &Sample, reason: &str) -> String {
    match sample.encrypted_by {
        Some(_) => format!("cannot be decrypted with --encryption-config ({reason})"),
        None => format!("cannot be read with --encryption-config ({reason})"),
    }
}

fn names(encryption_keys: &BTreeSet<&EncryptedBy>) -> String {
    encryption_keys.iter().map(|encrypted_by| encrypted_by.to_string()).collect::<Vec<_>>().join(", ")
}

//! Builds the Job of one attempt.

use k8s_openapi::api::batch::v1::Job;
use kube::ResourceExt;
use kvfleet_api::backup::{CONSENT_VARIABLE, IMPLIED_CLUSTER_VARIABLE, POD_UID_VARIABLE, PREFERRED_WRITER_VARIABLE};
use kvfleet_crds::{KvRestore, variant_name};
use serde_json::json;

use super::{
    observe::{ANNOTATION_ATTEMPT, ANNOTATION_INPUTS, ANNOTATION_OVERWRITES, ANNOTATION_STANDBY, failed_attempts, job_name},
    validate::Validated,
};
use crate::{
    error::Error,
    hash,
    kvbackup::{
        job::{self, JobOptions},
        pod,
    },
};

/// Time for a standby to finish its round, which takes at most 20 s.
const STANDBY_GRACE_SECONDS: i64 = 30;

/// Builds a Job that runs once, on `node` if that is set. The operator does the retries, so that status shows each failure.
pub fn build(restore: &KvRestore, validated: &Validated, node: Option<String>) -> Result<Job, Error> {
    let mut template = pod::template(&validated.workload, flags(restore, validated))?;
    if let Some(writer) = &validated.preferred_writer {
        pod::set_variable(&mut template, PREFERRED_WRITER_VARIABLE, writer);
    }
    if validated.source_id.is_some() && restore.spec.from.cluster_id.is_none() {
        pod::set_variable(&mut template, IMPLIED_CLUSTER_VARIABLE, "true");
    }
    if let Some(consent) = &validated.consent {
        pod::set_variable(&mut template, CONSENT_VARIABLE, &json!(consent).to_string());
        pod::set_uid_variable(&mut template, POD_UID_VARIABLE);
    }
    let options = JobOptions {
        backoff_limit: 0,
        deadline_seconds: None,
        node,
    };
    let mut job = job::build(&validated.workload, job_name(restore), template, options);
    job.annotations_mut().extend([
        (ANNOTATION_ATTEMPT.to_owned(), failed_attempts(restore).to_string()),
        (ANNOTATION_INPUTS.to_owned(), validated.inputs_hash.clone()),
    ]);
    if overwrites(validated) {
        job.annotations_mut().insert(ANNOTATION_OVERWRITES.to_owned(), "true".to_owned());
    }
    if let Some(mode) = &restore.spec.standby {
        job.annotations_mut().insert(ANNOTATION_STANDBY.to_owned(), variant_name(mode));
        let spec = job.spec.get_or_insert_default().template.spec.get_or_insert_default();
        spec.termination_grace_period_seconds = Some(STANDBY_GRACE_SECONDS);
        for container in &mut spec.containers {
            container.liveness_probe = Some(pod::liveness_probe());
        }
    }
    Ok(job)
}

fn overwrites(validated: &Validated) -> bool {
    validated.consent.as_ref().is_some_and(|consent| consent.expires_ms > 0)
}

fn flags(restore: &KvRestore, validated: &Validated) -> Vec<String> {
    let spec = &restore.spec;
    let mut flags = vec![format!("--transfer={}", transfer_id(restore))];
    flags.extend(validated.source_id.iter().map(|id| format!("--cluster-id={id}")));
    flags.extend(spec.from.writer.iter().map(|writer| format!("--writer={}", writer.trim())));
    flags.extend(
        spec.standby
            .iter()
            .map(|mode| format!("--standby={}", variant_name(mode).to_lowercase())),
    );
    flags.extend(spec.time.iter().map(|time| format!("--time={}", time.0)));
    // Validation has compared the acknowledgement with this id.
    if overwrites(validated) {
        flags.push(format!("--overwrite={}", validated.cluster_id));
    }
    flags.extend(spec.tenants.iter().flatten().map(|tenant| match &tenant.into {
        Some(into) => format!("--tenant={}={into}", tenant.name),
        None => format!("--tenant={}", tenant.name),
    }));
    flags
}

/// Hashes the name and the fields that decide the result. The members remember the id, so it must be the same in every release: another
/// one would repeat a completed restore that is applied again. It omits `standby`, because a promotion continues the same transfer.
pub fn transfer_id(restore: &KvRestore) -> String {
    let spec = &restore.spec;
    let from = &restore.spec.from;
    let source = (
        &from.backup_ref,
        from.repository.as_ref().map(ToString::to_string),
        &from.cluster_id,
    );
    let tenants: Vec<_> = spec.tenants.iter().flatten().map(|tenant| (&tenant.name, &tenant.into)).collect();
    let time = spec.time.as_ref().map(|time| time.0.as_millisecond());
    let fields = json!([restore.name_any(), source, time, tenants, spec.acknowledge_data_loss]);
    format!(
        "kvrestore-{}",
        hash::short(format!("{fields}{}", from.writer.as_deref().unwrap_or_default()).as_bytes())
    )
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::restore::{
        fixtures::{FROM_BACKUP, ID, config, observed},
        validate::validate,
    };

    fn flags_of(spec: &str) -> Vec<String> {
        let observed = observed(&format!("{FROM_BACKUP}, {spec}"));
        flags(&observed.restore, &validate(&observed, &config()).unwrap())
    }

    #[test]
    fn records_are_overwritten_only_with_the_acknowledgement() {
        assert_eq!(flags_of("")[1..], [format!("--cluster-id={ID}")]);
        let spec = format!("time: '2026-12-01T10:30:00.25+01:00', acknowledgeDataLoss: {ID}, tenants: [{{name: a}}, {{name: b, into: c}}]");
        assert_eq!(
            flags_of(&spec)[2..].join(" "),
            format!("--time=2026-12-01T09:30:00.25Z --overwrite={ID} --tenant=a --tenant=b=c")
        );
    }

    #[test]
    fn backup_ref_prefers_its_writer_and_only_implies_its_cluster() {
        let job = |spec: &str| {
            let observed = observed(spec);
            json!(build(&observed.restore, &validate(&observed, &config()).unwrap(), None).unwrap()).to_string()
        };
        let implied = job(FROM_BACKUP);
        let chosen = job(&format!("from: {{backupRef: daily, clusterId: {ID}, writer: w}}"));
        assert!(implied.contains(IMPLIED_CLUSTER_VARIABLE) && implied.contains(r#"PREFERRED_WRITER","value":"backup-uid""#));
        assert!(!chosen.contains(IMPLIED_CLUSTER_VARIABLE) && chosen.contains("--writer=w"));
    }

    #[test]
    fn transfer_id_depends_on_name_and_request_only() {
        let mut restore = KvRestore::clone(&observed(FROM_BACKUP).restore);
        let id = transfer_id(&restore);
        assert_eq!(id, "kvrestore-a6f78d28f430ef46");
        restore.metadata.uid = Some("recreated".to_owned());
        restore.spec.pod.image = Some("example.org/kvbackup:2".to_owned());
        assert_eq!(transfer_id(&restore), id);
        restore.metadata.name = Some("again".to_owned());
        assert_ne!(transfer_id(&restore), id);
        for other in [
            "time: '2026-12-01T09:30:00Z'",
            "tenants: [{name: a}]",
            &format!("acknowledgeDataLoss: {ID}"),
        ] {
            assert_ne!(flags_of(other)[0], flags_of("")[0], "{other}");
        }
    }
}

//! Guards against stored specs with which no pod can run. The CRD rejects these values, but not in an object that already has them.

use kvfleet_crds::{
    KvClusterSpec,
    cluster::{Image, MAX_CORES, MAX_LIMIT_CORES, MIN_LIMIT_MIB},
};
use serde_json::json;

use super::{objects::template, observe::Observed, plan::rollout, validate::Validated};
use crate::{config::split_image, error::Error, runtime::apply::quantity::amount};

/// Replaces the pod fields of a spec that fails [`check`] with the last good template, so members keep running and are still repaired.
///
/// # Errors
/// The error of [`check`], if no template is known to work.
pub fn or_last_good(validated: Validated, observed: &Observed) -> Result<Validated, Error> {
    let Err(error) = check(&validated.spec) else { return Ok(validated) };
    let last_good = rollout::recorded(observed).and_then(|rollout| rollout.last_good.as_ref());
    last_good.and_then(|good| template::restore(&validated, good)).ok_or(error)
}

/// # Errors
/// [`Error::InvalidSpec`] for the first value with which no pod can run.
pub fn check(spec: &KvClusterSpec) -> Result<(), Error> {
    let invalid = |field, problem: String| {
        let problem = format!("{problem}. The change is not rolled out");
        Err(Error::InvalidSpec { field, problem })
    };
    let requests = &spec.resources.requests;
    let limits = &spec.resources.limits;
    let min_limit = (MIN_LIMIT_MIB << 20) as f64;
    for (field, name) in [
        ("resources.limits.memory", "memory"),
        ("resources.limits.ephemeral-storage", "ephemeral-storage"),
    ] {
        if let Some(limit) = limits.get(name)
            && amount(&json!(limit)).is_some_and(|bytes| bytes > 0.0 && bytes < min_limit)
        {
            let advice = "write a size such as 512Mi, because `m` means thousandths of a byte and a bare number means bytes";
            return invalid(
                field,
                format!("no member can run with {}, which is below {MIN_LIMIT_MIB}Mi: {advice}", limit.0),
            );
        }
    }
    // Without a request, Kubernetes requests the limit.
    let max_limit = if requests.contains_key("cpu") { MAX_LIMIT_CORES } else { MAX_CORES };
    for (field, amounts, max_cores) in [
        ("resources.requests.cpu", requests, MAX_CORES),
        ("resources.limits.cpu", limits, max_limit),
    ] {
        if let Some(cpu) = amounts.get("cpu")
            && amount(&json!(cpu)).is_some_and(|cores| cores > max_cores as f64)
        {
            return invalid(field, format!("no node has {} cores: write 500m for half a core", cpu.0));
        }
    }
    match &spec.image.repository {
        Some(repository) if !is_repository(repository, &spec.image) => invalid(
            "image.repository",
            format!("{repository} is not a repository: write it in lower case, without a scheme, and put a tag into image.tag"),
        ),
        _ => Ok(()),
    }
}

/// A tag in the repository makes a valid reference only beside a digest and without `image.tag`.
fn is_repository(text: &str, image: &Image) -> bool {
    let (repository, tag) = split_image(text);
    let path = repository.split_once('/').map_or(repository, |(_registry, path)| path);
    let is_component = |part: &str| !part.is_empty() && !part.contains(|letter: char| letter.is_ascii_uppercase() || letter == ':');
    (tag.is_empty() || (image.digest.is_some() && image.tag.is_none())) && path.split('/').all(is_component)
}

#[cfg(test)]
mod tests {
    use kvfleet_crds::cluster::{Formation, Rollout, ShardStatus};

    use super::*;
    use crate::cluster::{
        fixtures::{config, observed},
        validate::validate,
    };

    fn with(fields: &str) -> Observed {
        observed(&format!("{{storage: {{size: 1Gi}}, {fields}}}"))
    }

    #[test]
    fn unrunnable_value_is_named_in_error() {
        for (fields, expected) in [
            ("resources: {limits: {memory: 512m}}", Some("resources.limits.memory")),
            ("resources: {limits: {memory: '512'}}", Some("resources.limits.memory")),
            ("resources: {limits: {ephemeral-storage: 100m}}", Some("ephemeral-storage")),
            ("resources: {requests: {cpu: 500M}}", Some("resources.requests.cpu")),
            ("resources: {limits: {cpu: '5000'}}", Some("resources.limits.cpu")),
            ("resources: {requests: {cpu: 500m}, limits: {cpu: '5000'}}", None),
            ("image: {repository: 'kvfleet-node:dev'}", Some("image.tag")),
            ("image: {repository: 'https://example.org/kvnode'}", Some("scheme")),
            ("image: {repository: example.org/Team/kvnode}", Some("lower case")),
            ("resources: {requests: {memory: 512m}, limits: {memory: '0', cpu: '64'}}", None),
            ("image: {repository: 'Example.org:5000/kvnode'}", None),
            ("image: {repository: 'kvnode:1', digest: 'sha256:0'}", None),
        ] {
            let message = check(&with(fields).cluster.spec).err().map(|error| error.to_string());
            assert_eq!(message.is_some(), expected.is_some(), "{fields}");
            assert!(message.unwrap_or_default().contains(expected.unwrap_or_default()), "{fields}");
        }
    }

    #[test]
    fn stored_unrunnable_value_is_not_rolled_out() {
        let good = template::record(&validate(&with("resources: {limits: {memory: 1Gi}}"), &config()).unwrap());
        let mut observed = with("resources: {limits: {memory: 512m}}");
        let validated = |observed: &Observed| or_last_good(validate(observed, &config()).unwrap(), observed);
        assert!(matches!(validated(&observed), Err(Error::InvalidSpec { .. })));
        observed.status.shards = vec![ShardStatus {
            rollout: Some(Rollout {
                last_good: Some(good.clone()),
                ..Rollout::default()
            }),
            ..ShardStatus::new(0, Formation::Formed)
        }];
        assert_eq!(template::record(&validated(&observed).unwrap()), good);
    }
}

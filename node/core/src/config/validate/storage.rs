//! Validates the storage engine, the data directory and the memory limit.

use std::path::PathBuf;

use kvfleet_units::quantity;

use crate::{
    config::{arguments::RawValue, error::ConfigError, validated::DataLocation, value},
    runtime::memory::MIN_LIMIT,
};

pub(super) fn is_memory(text: &str) -> Result<bool, String> {
    match text.trim() {
        "file" => Ok(false),
        "memory" => Ok(true),
        _ => Err("must be file or memory".to_owned()),
    }
}

pub(super) fn single_node_data(raw: Option<RawValue>, dev: bool, name: &str) -> Result<DataLocation, ConfigError> {
    match raw {
        Some(raw) => raw.parse(value::path).map(DataLocation::Persistent),
        None if dev => Ok(DataLocation::Temporary),
        None => Ok(DataLocation::Persistent(PathBuf::from(format!("kvnode-{name}")))),
    }
}

/// Rejects an explicit data directory, which implies that the data should persist.
pub(super) fn data_in_memory(data_dir: Option<RawValue>) -> Result<DataLocation, ConfigError> {
    match data_dir {
        None => Ok(DataLocation::InMemory),
        Some(raw) => Err(ConfigError::Conflict {
            field: raw.field,
            with: "engine",
            reason: "the memory engine does not use a data directory; remove one of the two settings",
        }),
    }
}

pub(super) fn parse_memory_limit(text: &str) -> Result<u64, String> {
    let bytes = value::quantity(&as_quantity(text))?;
    if bytes < MIN_LIMIT {
        return Err(format!(
            "must be at least {}, which a member needs for the largest request and its smallest caches",
            quantity::format(MIN_LIMIT)
        ));
    }
    Ok(bytes)
}

/// The upper bound is the highest `maxValueSize`. 0 is rejected, because it could mean either always or never.
pub(super) fn parse_page_above(text: &str) -> Result<u64, String> {
    Some(value::quantity(&as_quantity(text))?)
        .filter(|bytes| (1..=8 << 20).contains(bytes))
        .ok_or_else(|| "must be from 1 to 8Mi, such as 16Ki; leave it unset to page only above the tenant's maxValueSize".to_owned())
}

/// Rewrites the spellings of other tools, such as `2g`, `512 MB` and `1GiB`, as a Kubernetes quantity.
fn as_quantity(text: &str) -> String {
    let number = text.trim_end_matches(|character: char| character.is_ascii_alphabetic());
    let unit = text.strip_prefix(number).unwrap_or_default().to_ascii_uppercase();
    let unit = match unit.strip_suffix('B').unwrap_or(&unit) {
        "K" => "k".to_owned(),
        unit => unit.replace('I', "i"),
    };
    format!("{}{unit}", number.trim_end())
}

pub(super) fn parse_worker_keys(text: &str) -> Result<Vec<String>, String> {
    let patterns: Vec<_> = text
        .split(',')
        .map(str::trim)
        .filter(|pattern| !pattern.is_empty())
        .map(str::to_owned)
        .collect();
    if patterns.len() > 32
        || patterns
            .iter()
            .any(|pattern| pattern.len() > 128 || pattern.contains([' ', '\t', '\n', '"', '\'', ';']))
    {
        return Err("write a*,b*: at most 32 patterns of at most 128 bytes, without spaces, quotes or semicolons".to_owned());
    }
    Ok(patterns)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn page_threshold_accepts_common_spellings_within_its_bounds() {
        for (text, bytes) in [
            ("1", 1),
            ("64B", 64),
            ("16Ki", 16_384),
            ("16 KiB", 16_384),
            ("16kb", 16_000),
            ("8Mi", 8 << 20),
        ] {
            assert_eq!(parse_page_above(text), Ok(bytes), "{text}");
        }
        for text in ["0", "8388609", "16Mi"] {
            assert!(parse_page_above(text).unwrap_err().contains("from 1 to 8Mi"), "{text}");
        }
        for text in ["", "true", "-1", "1.5"] {
            assert!(parse_page_above(text).unwrap_err().contains("is not a quantity"), "{text}");
        }
    }

    #[test]
    fn common_spellings_are_accepted() {
        for (spellings, bytes) in [
            (
                &["1Gi", "1GiB", "1 GiB", "1gi", "1024Mi", "1048576KiB", "1073741824", "1073741824 B"][..],
                1 << 30,
            ),
            (
                &["1.5G", "1.5g", "1.5 GB", "1500m", "1500mb", "1500000K", "15e8"][..],
                1_500_000_000,
            ),
        ] {
            for text in spellings {
                assert_eq!(parse_memory_limit(text), Ok(bytes), "{text}");
            }
        }
        for text in ["", "much", "-1Gi", "50%", "1 Gi B", "1Gigs", "１Gi"] {
            assert!(parse_memory_limit(text).unwrap_err().starts_with("is not a quantity"), "{text}");
        }
    }

    #[test]
    fn small_limit_is_refused_with_the_smallest_that_works() {
        for text in ["0", "512", "256Mi", "320M", "335544319"] {
            assert!(
                parse_memory_limit(text).unwrap_err().starts_with("must be at least 320Mi,"),
                "{text}"
            );
        }
        assert_eq!(parse_memory_limit("320Mi"), Ok(MIN_LIMIT));
    }
}

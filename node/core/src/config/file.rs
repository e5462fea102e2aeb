//! Reads the YAML file of `--config`.

use std::path::Path;

use kvfleet_units::encoding;

use super::{arguments::FileSettings, error::ConfigError, yaml};

/// Reads the file. Invalid YAML, an unknown field and a non-scalar value are rejected with their location.
pub(super) fn read(path: &Path) -> Result<FileSettings, ConfigError> {
    let bytes = std::fs::read(path).map_err(|source| ConfigError::Unreadable {
        path: path.to_owned(),
        source,
    })?;
    let text = encoding::decode(&bytes).map_err(|error| error.to_string());
    text.and_then(|text| parse(&text)).map_err(|message| ConfigError::File {
        path: path.to_owned(),
        message,
    })
}

pub(super) fn parse(text: &str) -> Result<FileSettings, String> {
    // An empty file, or one of comments only, sets nothing.
    yaml::parse(text).map(Option::unwrap_or_default)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::scalar::Scalar;

    #[test]
    fn quoted_and_unquoted_scalars_are_equal() {
        let settings = parse("shard: 3\nmaxBatch: \"17\"\ndev: true\nname: ~\n").expect("known fields");
        assert_eq!(settings.shard, Some(Scalar("3".into())));
        assert_eq!(settings.max_batch, Some(Scalar("17".into())));
        assert_eq!(settings.dev, Some(Scalar("true".into())));
        assert_eq!(settings.name, None);
    }

    #[test]
    fn empty_file_sets_nothing() {
        assert!(parse("# nothing\n").expect("no fields").name.is_none());
    }

    #[test]
    fn unknown_field_is_reported_with_its_line() {
        let message = parse("shard: 0\ndataDirectory: /x\n").expect_err("no such field");
        assert!(
            message.contains("dataDirectory") && message.contains("line 2") && message.contains("dataDir"),
            "{message}"
        );
    }

    #[test]
    fn list_instead_of_scalar_is_rejected() {
        let message = parse("listen: [a, b]\n").expect_err("a list");
        assert!(message.contains("listen"), "{message}");
    }
}

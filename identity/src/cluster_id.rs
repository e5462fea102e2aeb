//! The cluster id: a UUID that a cluster's data directories, certificates and peer frames carry. The operator or `kvnode certs` generates
//! it.

use std::{fmt, str::FromStr};

/// The unique id of a cluster. It is used to detect frames, data directories and certificates of other clusters.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct ClusterId([u8; 16]);

/// The text is not a UUID.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("`{found}` is not a cluster id: use a UUID such as 7b0c3f0e-52a5-4d6e-9b1c-0d9a4c2e8f11")]
pub struct ClusterIdError {
    found: String,
}

/// Positions of the hyphens in a UUID.
const HYPHENS: [usize; 4] = [8, 13, 18, 23];

impl ClusterId {
    /// Creates an id from its bytes.
    pub const fn from_bytes(bytes: [u8; 16]) -> Self {
        ClusterId(bytes)
    }

    /// Returns the bytes, in the order in which they appear in the text.
    pub const fn as_bytes(&self) -> &[u8; 16] {
        &self.0
    }
}

impl FromStr for ClusterId {
    type Err = ClusterIdError;

    fn from_str(text: &str) -> Result<Self, ClusterIdError> {
        let hyphenated = text.len() == 36 && HYPHENS.iter().all(|index| text.as_bytes().get(*index) == Some(&b'-'));
        let digits = text.replace('-', "");
        match u128::from_str_radix(&digits, 16) {
            // `from_str_radix` would accept a leading `+` in place of a digit.
            Ok(number) if hyphenated && digits.len() == 32 && !digits.starts_with('+') => Ok(ClusterId(number.to_be_bytes())),
            _ => Err(ClusterIdError { found: text.to_owned() }),
        }
    }
}

impl fmt::Display for ClusterId {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (index, byte) in self.0.iter().enumerate() {
            // After bytes 4, 6, 8 and 10 a UUID has a hyphen.
            if matches!(index, 4 | 6 | 8 | 10) {
                formatter.write_str("-")?;
            }
            write!(formatter, "{byte:02x}")?;
        }
        Ok(())
    }
}

impl fmt::Debug for ClusterId {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, formatter)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn uuid_round_trips() {
        let text = "7b0c3f0e-52a5-4d6e-9b1c-0d9a4c2e8f11";
        let id: ClusterId = text.parse().unwrap();
        assert_eq!(id.to_string(), text);
        assert_eq!(id.as_bytes()[..4], [0x7b, 0x0c, 0x3f, 0x0e]);
        assert_eq!(text.to_uppercase().parse::<ClusterId>().unwrap(), id);
    }

    #[test]
    fn malformed_id_is_rejected_and_quoted() {
        for text in [
            "",
            "7b0c3f0e52a54d6e9b1c0d9a4c2e8f11",
            "7b0c3f0e-52a5-4d6e-9b1c-0d9a4c2e8f1",
            "7b0c3f0e-52a5-4d6e-9b1c-0d9a4c2e8g11",
            "7b0c3f0-e52a5-4d6e-9b1c-0d9a4c2e8f11",
            "-b0c3f0e-52a5-4d6e-9b1c-0d9a4c2e8f11",
        ] {
            assert!(
                text.parse::<ClusterId>().unwrap_err().to_string().contains(&format!("`{text}`")),
                "{text}"
            );
        }
    }
}

//! The identity of a cluster: a UUID that its data directories, certificates and peer frames carry.
//!
//! In: the text of `clusterId`. Out: sixteen bytes that can be compared. Absent: making one (the operator and `kvnode certs` do).

use std::{fmt, str::FromStr};

/// The id of a cluster. Two clusters never share one, so a frame, a directory or a certificate of another cluster is told apart.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct ClusterId([u8; 16]);

/// The text is no UUID.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("`{found}` is no cluster id: use a UUID such as 7b0c3f0e-52a5-4d6e-9b1c-0d9a4c2e8f11")]
pub struct ClusterIdError {
    found: String,
}

/// Where the hyphens of a UUID stand.
const HYPHENS: [usize; 4] = [8, 13, 18, 23];

impl ClusterId {
    /// The id with these bytes.
    pub const fn from_bytes(bytes: [u8; 16]) -> Self {
        ClusterId(bytes)
    }

    /// The bytes, in the order of the text.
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
            // A sign would be taken for a digit.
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
#[allow(clippy::unwrap_used)]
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

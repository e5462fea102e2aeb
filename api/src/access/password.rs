//! The form in which a grant's password is sent to members.

use std::fmt;

use serde::{Deserialize, Deserializer, Serialize, Serializer, de::Error};

/// The HMAC-SHA-256 of a password, keyed with the tenant's name. In JSON it has 64 hexadecimal digits. `Debug` hides it.
#[derive(Clone, Copy, PartialEq, Eq)]
pub struct PasswordHmac(pub [u8; 32]);

impl fmt::Debug for PasswordHmac {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str("<password hash>")
    }
}

impl Serialize for PasswordHmac {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_str(&self.0.map(|byte| format!("{byte:02x}")).concat())
    }
}

impl<'de> Deserialize<'de> for PasswordHmac {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let digit = |byte: &u8| char::from(*byte).to_digit(16);
        let byte = |pair: &[u8]| u8::try_from(digit(pair.first()?)? * 16 + digit(pair.get(1)?)?).ok();
        let bytes: Option<Vec<u8>> = String::deserialize(deserializer)?.as_bytes().chunks(2).map(byte).collect();
        let hash = bytes.and_then(|bytes| bytes.try_into().ok()).map(PasswordHmac);
        hash.ok_or_else(|| D::Error::custom("a password's hash must have 64 hexadecimal digits"))
    }
}

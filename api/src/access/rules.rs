//! The permissions of a credential: either everything in its tenant, or rules that allow reads and writes by key prefix.

use serde::{Deserialize, Serialize};

/// Bounds of permissions, grants, tokens and users.
pub mod bounds {
    /// Maximum number of rules of one credential.
    pub const RULES: usize = 16;
    /// Maximum length of a rule's prefix in bytes.
    pub const PREFIX_BYTES: usize = 256;
    /// Maximum length of the name of a grant, token, user or issuer.
    pub const NAME_BYTES: usize = 63;
    /// Maximum number of grants of one tenant.
    pub const GRANTS: usize = 32;
    /// Maximum number of claims that one grant requires.
    pub const CLAIMS: usize = 9;
    /// Maximum size of all grants of one tenant as JSON, in bytes.
    pub const GRANTS_BYTES: usize = 32 << 10;
    /// Maximum number of unexpired tokens of one tenant.
    pub const TOKENS: usize = 1_000;
    /// Maximum number of users of one tenant.
    pub const USERS: usize = 500;
    /// Maximum number of sessions of one user. A further login ends the oldest.
    pub const SESSIONS: usize = 10;
    /// Number of changes that a tenant's audit trail retains. It retains as many logins, separately.
    pub const AUDIT_ENTRIES: usize = 1_000;
    /// Minimum length of a password in Unicode scalar values.
    pub const PASSWORD_MIN: usize = 12;
    /// Maximum length of a password in Unicode scalar values.
    pub const PASSWORD_MAX: usize = 256;
    /// Default lifetime of a token in seconds: 720 hours.
    pub const TOKEN_TTL_DEFAULT: u64 = 720 * 3_600;
    /// Maximum lifetime of a token in seconds: 8760 hours.
    pub const TOKEN_TTL_MAX: u64 = 8_760 * 3_600;
    /// Lifetime of a session's access token in seconds.
    pub const ACCESS_TOKEN_TTL: u64 = 15 * 60;
    /// Lifetime of a session in seconds, counted from its login.
    pub const SESSION_TTL: u64 = 30 * 24 * 3_600;
    /// Seconds for which a refresh may be repeated with the previous refresh token.
    pub const REFRESH_RETRY: u64 = 30;
}

/// A field with an invalid value.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct InvalidField {
    /// A JSON pointer to the field, relative to the validated value.
    pub pointer: String,
    /// The requirement that the value violates.
    pub detail: String,
}

impl InvalidField {
    /// Creates the error for the field at `pointer`.
    pub fn new(pointer: impl Into<String>, detail: impl Into<String>) -> Self {
        InvalidField {
            pointer: pointer.into(),
            detail: detail.into(),
        }
    }

    /// Makes the pointer relative to the parent of the validated value, which is at `pointer`.
    #[must_use]
    pub fn within(mut self, pointer: &str) -> Self {
        self.pointer.insert_str(0, pointer);
        self
    }

    /// Returns the field as a manifest writes it: `grants[0].rules` for `/grants/0/rules`.
    pub fn path(&self) -> String {
        let segment = |name: &str| match name.parse::<usize>() {
            Ok(index) => format!("[{index}]"),
            Err(_) => format!(".{name}"),
        };
        let path: String = self.pointer.split('/').skip(1).map(segment).collect();
        path.trim_start_matches('.').to_owned()
    }
}

impl std::fmt::Display for InvalidField {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(formatter, "{}: {}", self.path(), self.detail)
    }
}

impl std::error::Error for InvalidField {}

/// Checks the name of a grant, token, user or issuer, which is the field at `pointer`.
///
/// # Errors
/// Fails unless the name matches `[a-z0-9][a-z0-9._@-]{0,62}`.
pub fn check_name(pointer: &str, name: &str) -> Result<(), InvalidField> {
    let is_alphanumeric = |byte: u8| byte.is_ascii_lowercase() || byte.is_ascii_digit();
    let is_valid = name.len() <= bounds::NAME_BYTES
        && name.bytes().next().is_some_and(is_alphanumeric)
        && name.bytes().all(|byte| is_alphanumeric(byte) || b"._@-".contains(&byte));
    let detail = "must have 1 to 63 lower-case letters, digits and `._@-`, and start with a letter or a digit";
    if is_valid {
        Ok(())
    } else {
        Err(InvalidField::new(pointer, detail))
    }
}

/// A kind of access to records.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
#[non_exhaustive]
pub enum Scope {
    /// Read records.
    Read,
    /// Write and delete records.
    Write,
}

/// Allows access to the keys that start with a prefix.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct Rule {
    /// The allowed kinds of access; at least one.
    pub scopes: Vec<Scope>,
    /// Compared bytewise with the start of a key. Empty means all keys.
    #[serde(default)]
    pub prefix: String,
}

impl Rule {
    /// Creates a rule with these scopes.
    pub fn new(scopes: impl Into<Vec<Scope>>, prefix: impl Into<String>) -> Self {
        Rule {
            scopes: scopes.into(),
            prefix: prefix.into(),
        }
    }

    /// Creates a rule that allows reads.
    pub fn read(prefix: impl Into<String>) -> Self {
        Rule::new([Scope::Read], prefix)
    }

    /// Creates a rule that allows writes.
    pub fn write(prefix: impl Into<String>) -> Self {
        Rule::new([Scope::Write], prefix)
    }

    /// Creates a rule that allows reads and writes.
    pub fn read_write(prefix: impl Into<String>) -> Self {
        Rule::new([Scope::Read, Scope::Write], prefix)
    }
}

/// The permissions of a credential. The two fields are inlined in the JSON object that describes the credential.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Permissions {
    /// Allows everything in the tenant, including the management of tokens and users.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub admin: bool,
    /// The rules of a credential that is not an admin. Rules only allow, and they add up.
    #[serde(default, skip_serializing_if = "Vec::is_empty", deserialize_with = "crate::tolerant::deserialize")]
    pub rules: Vec<Rule>,
}

impl Permissions {
    /// Creates permissions from their two fields, without validating them.
    pub fn new(admin: bool, rules: Vec<Rule>) -> Self {
        Permissions { admin, rules }
    }

    /// Returns the permissions of an admin.
    pub fn admin() -> Self {
        Permissions::new(true, Vec::new())
    }

    /// Returns permissions with these rules.
    pub fn rules(rules: impl Into<Vec<Rule>>) -> Self {
        Permissions::new(false, rules.into())
    }

    /// Checks the permissions against their bounds.
    ///
    /// # Errors
    /// The first invalid field.
    pub fn validate(&self) -> Result<(), InvalidField> {
        if self.admin && !self.rules.is_empty() {
            return Err(InvalidField::new(
                "/rules",
                "an admin may do everything; set either `admin` or `rules`",
            ));
        }
        if !self.admin && !(1..=bounds::RULES).contains(&self.rules.len()) {
            return Err(InvalidField::new("/rules", "give 1 to 16 rules, or set `admin` to true"));
        }
        for (index, rule) in self.rules.iter().enumerate() {
            if !(1..=2).contains(&rule.scopes.len()) {
                return Err(InvalidField::new(format!("/rules/{index}/scopes"), "list `read`, `write` or both"));
            }
            if rule.prefix.len() > bounds::PREFIX_BYTES || rule.prefix.contains('\0') {
                let detail = "must have at most 256 bytes, and no NUL character";
                return Err(InvalidField::new(format!("/rules/{index}/prefix"), detail));
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn invalid_permissions_name_the_field() {
        let path = |permissions: Permissions| permissions.validate().err().map(|error| error.path());
        assert_eq!(path(Permissions::admin()), None);
        assert_eq!(path(Permissions::rules(vec![Rule::read("x".repeat(256)); 16])), None);
        for (permissions, expected) in [
            (Permissions::default(), "rules"),
            (Permissions::new(true, vec![Rule::read("")]), "rules"),
            (Permissions::rules(vec![Rule::read(""); 17]), "rules"),
            (Permissions::rules([Rule::read(""), Rule::new([], "a")]), "rules[1].scopes"),
            (Permissions::rules([Rule::write("é".repeat(129))]), "rules[0].prefix"),
        ] {
            assert_eq!(path(permissions).as_deref(), Some(expected));
        }
    }

    #[test]
    fn names_follow_their_pattern() {
        for name in ["a", "0", "ada.l@example.org", "a_b-c", &"a".repeat(63)] {
            assert_eq!(check_name("/name", name), Ok(()));
        }
        for name in ["", "Ada", ".a", "@me", "a b", "a/b", "é", "a\n", &"a".repeat(64)] {
            assert!(check_name("/name", name).is_err(), "{name:?}");
        }
    }
}

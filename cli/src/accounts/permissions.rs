//! The flags that give a token or a user its permissions, and the same notation for output.

use kvfleet_api::access::{Permissions, Rule, Scope, bounds, check_name};

use crate::{
    error::{Error, Result},
    output::{self, Output},
};

#[derive(Debug, clap::Args)]
#[group(required = true, multiple = false)]
pub struct PermissionFlags {
    /// Allow r, w or rw on the keys with a prefix, such as rw:orders/, or on all keys, such as r. Repeatable
    #[arg(long, value_name = "ACCESS[:PREFIX]", value_parser = parse_rule)]
    allow: Vec<Rule>,
    /// Allow everything in the tenant, including the management of tokens and users
    #[arg(long)]
    admin_rights: bool,
}

impl PermissionFlags {
    /// Warns about each rule that may have lost its prefix, or a part of it.
    pub fn permissions(self, output: Output) -> Result<Permissions> {
        if self.allow.len() > bounds::RULES {
            let message = format!(
                "--allow may be given {} times; use shorter prefixes that cover several",
                bounds::RULES
            );
            return Err(Error::usage(message));
        }
        for rule in &self.allow {
            let described = describe(&Permissions::rules([rule.clone()]));
            if rule.prefix.is_empty() {
                output.note(format_args!("warning: --allow without a prefix gives {described} of the tenant"));
            } else if !rule.prefix.contains(char::is_alphanumeric) {
                // `rw:$APP/` becomes `rw:/`, which covers every key that is written as a path.
                output.note(format_args!(
                    "warning: the prefix of --allow {described} has no name; check for an unset shell variable"
                ));
            }
        }
        Ok(Permissions::new(self.admin_rights, self.allow))
    }
}

fn parse_access(text: &str) -> Option<Vec<Scope>> {
    match text.trim().to_lowercase().as_str() {
        "r" | "ro" | "read" => Some(vec![Scope::Read]),
        "w" | "write" => Some(vec![Scope::Write]),
        "rw" | "wr" | "readwrite" | "read-write" | "read,write" => Some(vec![Scope::Read, Scope::Write]),
        _ => None,
    }
}

fn parse_rule(text: &str) -> std::result::Result<Rule, String> {
    let (access, prefix) = text.split_once(':').map_or((text, None), |(access, prefix)| (access, Some(prefix)));
    let scopes = parse_access(access).ok_or("start with r, w or rw, as in rw:orders/")?;
    let starts_rule = |part: &str| part.split_once(':').is_some_and(|(access, _)| parse_access(access).is_some());
    match prefix {
        // An unset shell variable must not allow all keys.
        Some("") => Err(format!("the prefix is empty; to allow all keys, write {access} without a colon")),
        Some(prefix) if prefix.ends_with('*') => Err(format!("a prefix is not a pattern; remove the `*`, or write {access} for all keys")),
        Some(prefix) if prefix.split(',').skip(1).any(starts_rule) => Err("give each rule its own --allow".to_owned()),
        Some(prefix) if prefix.starts_with(char::is_whitespace) => Err("remove the space after the colon".to_owned()),
        Some(prefix) if prefix.len() > bounds::PREFIX_BYTES => Err(format!("the prefix may have {} bytes", bounds::PREFIX_BYTES)),
        prefix => Ok(Rule::new(scopes, prefix.unwrap_or_default())),
    }
}

/// Parses the name of a token or a user. Like a login, it ignores case and surrounding spaces.
pub fn parse_name(text: &str) -> std::result::Result<String, String> {
    let name = text.trim().to_ascii_lowercase();
    check_name("", &name).map_err(|error| format!("a name {}", error.detail))?;
    Ok(name)
}

/// Formats permissions as `admin`, or in the notation of `--allow`. A rule without a prefix says that it covers all keys.
pub fn describe(permissions: &Permissions) -> String {
    if permissions.admin {
        return "admin".to_owned();
    }
    let rule = |rule: &Rule| {
        let letter = |scope, letter| if rule.scopes.contains(&scope) { letter } else { "" };
        let access = format!("{}{}", letter(Scope::Read, "r"), letter(Scope::Write, "w"));
        match rule.prefix.as_str() {
            "" => format!("{access} on all keys"),
            prefix if prefix.contains(' ') => format!("{access}:{}", output::quoted(prefix)),
            prefix => format!("{access}:{}", output::key(prefix)),
        }
    };
    permissions.rules.iter().map(rule).collect::<Vec<_>>().join(", ")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rule_is_printed_as_it_is_written() {
        for text in ["w:a", "rw:orders/", "r:user:1,2:", "rw:é"] {
            assert_eq!(describe(&Permissions::rules([parse_rule(text).unwrap()])), text);
        }
        assert_eq!(parse_rule("Read:A"), Ok(Rule::read("A")));
    }

    #[test]
    fn ambiguous_rule_is_rejected() {
        for text in ["", "rw:", "orders/", "orders/:rw", "x:a", "rw:*", "r:a/*", "r:a/,w:b/", "r: a"] {
            assert!(parse_rule(text).is_err(), "{text}");
        }
    }
}

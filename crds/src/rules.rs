//! Builders for the CEL rules in `x-kubernetes-validations`. Each rule has a message that the user sees when it fails.

use kube::core::{Reason, Rule};
use kvfleet_units::UnitError;

/// The rules on one node of the schema.
pub(crate) type Rules = Vec<Rule>;

/// The syntax of a byte quantity: digits, then at most one unit, which is required after a fraction. The pattern is kept short and leaves
/// the exact units to `isQuantity`, because the API server estimates a rule's cost from the pattern length and rejects a CRD that exceeds
/// its budget. `[A-k]` excludes the fractional units (m, n, u).
const QUANTITY: &str = r"^\d*(\.?\d+[A-k](\w|\+\d)?\d?)?$";

/// The syntax of `kvfleet_units::duration`. It also matches the empty string, which is below every minimum.
const DURATION: &str = r"^(\d*\.?\d+w)?(\d*\.?\d+d)?(\d*\.?\d+(ms|s|m|h))*$";

/// A CEL test for the name of an object.
pub(crate) const OBJECT_NAME: &str = r"self.matches(r'^[a-z0-9]([-a-z0-9]*[a-z0-9])?(\.[a-z0-9]([-a-z0-9]*[a-z0-9])?)*$')";

/// Returns a CEL expression for a well-formed duration in nanoseconds. CEL's `duration` has no unit above hours, so weeks and days are
/// parsed as hours and multiplied.
fn nanoseconds(expression: &str) -> String {
    let hours = |unit: char| format!("int(duration('0' + {expression}.find('[0-9.]+{unit}').replace('{unit}', '') + 'h'))");
    let rest = format!("int(duration('0s' + {expression}.find('([0-9.]+(ms|s|m|h))*$')))");
    format!("(168 * {} + 24 * {} + {rest})", hours('w'), hours('d'))
}

pub(crate) fn rule(rule: &str, message: &str) -> Rules {
    vec![Rule::new(rule).message(message)]
}

/// A transition rule, which compares with the stored object and forbids the change itself.
pub(crate) fn transition(rule: &str, message: &str) -> Rules {
    vec![Rule::new(rule).message(message).reason(Reason::FieldValueForbidden)]
}

/// A rule that is stricter than in an earlier release. It passes while the value is unchanged, so a stored object stays editable.
/// Kubernetes' own ratcheting is not enough: in 1.30 it does not cover writes of status.
pub(crate) fn ratcheted(rule: &str, message: &str) -> Rules {
    unless_unchanged(rule, "oldSelf.value() == self", message)
}

/// Like [`ratcheted`], for one entry of a map. It passes if the entry is absent.
pub(crate) fn ratcheted_entry(key: &str, rule: &str, message: &str) -> Rules {
    let unchanged = format!("'{key}' in oldSelf.value() && oldSelf.value()['{key}'] == self['{key}']");
    unless_unchanged(&format!("!('{key}' in self) || {rule}"), &unchanged, message)
}

fn unless_unchanged(rule: &str, unchanged: &str, message: &str) -> Rules {
    let rule = format!("{rule} || (oldSelf.hasValue() && {unchanged})");
    vec![Rule::new(rule).message(message).optional_old_self(true)]
}

/// The optional `field` of an object may not change, appear or disappear.
pub(crate) fn immutable(field: &str, message: &str) -> Rules {
    at_field(field, transition(&is_unchanged(field), message))
}

/// Returns the CEL test of [`immutable`].
pub(crate) fn is_unchanged(field: &str) -> String {
    format!("has(self.{field}) == has(oldSelf.{field}) && (!has(self.{field}) || self.{field} == oldSelf.{field})")
}

/// Returns a CEL test for a well-formed quantity. Cross-field rules use it to leave malformed values to the field's own rule.
pub(crate) fn is_quantity(expression: &str) -> String {
    format!("isQuantity(string({expression}))")
}

/// Lists the first `count` candidates that are within the bounds, so that a message suggests only values that pass its rule.
fn examples<T: Ord>(candidates: &[&str], count: usize, [min, max]: [&str; 2], parse: fn(&str) -> Result<T, UnitError>) -> String {
    let range = parse(min).ok()..=parse(max).ok();
    let valid = candidates
        .iter()
        .copied()
        .filter(|candidate| range.contains(&parse(candidate).ok()));
    valid.take(count).collect::<Vec<_>>().join(", ")
}

/// Requires the quantity `field` to be well formed and between `min` and `max`.
pub(crate) fn quantity(field: &str, min: &str, max: &str) -> Rules {
    // Each conversion to a string and each parse counts against the API server's cost budget.
    let parsed = format!("[quantity(self)].all(q, q.compareTo(quantity('{min}')) >= 0 && q.compareTo(quantity('{max}')) <= 0)");
    // CEL's `asInteger` fails for large quantities such as 1Pi, so the bounds are converted here.
    let [min_bytes, max_bytes] = [min, max].map(|bound| kvfleet_units::quantity::parse(bound).expect("a bound is a quantity"));
    let integer = format!("int(self) >= {min_bytes} && int(self) <= {max_bytes}");
    let number = examples(&["4096", "65536", "1073741824"], 1, [min, max], kvfleet_units::quantity::parse);
    let with_unit = examples(
        &["512Mi", "1.5Gi", "64Ki", "1.5Mi", "4Ki"],
        2,
        [min, max],
        kvfleet_units::quantity::parse,
    );
    rule(
        &format!("type(self) == int ? {integer} : self.matches(r'{QUANTITY}') && isQuantity(self) && {parsed}"),
        &format!("{field} must be a whole number of bytes from {min} to {max}, or a number with a unit: {number}, {with_unit}"),
    )
}

/// Requires the duration `field` to be well formed and between `min` and `max`.
pub(crate) fn duration(field: &str, min: &str, max: &str) -> Rules {
    let examples = examples(
        &["500ms", "1.5h", "1d12h", "7.5s", "1m30s"],
        3,
        [min, max],
        kvfleet_units::duration::parse,
    );
    rule(
        &format!(
            "self.matches(r'{DURATION}') && [{}].all(n, n >= int(duration('{min}')) && n <= int(duration('{max}')))",
            nanoseconds("self")
        ),
        &format!("{field} must be a duration from {min} to {max}, with the units w, d, h, m, s or ms, largest first: {examples}"),
    )
}

/// Like [`duration`], but also accepts zero.
pub(crate) fn duration_or_zero(field: &str, min: &str, max: &str) -> Rules {
    rule(
        &format!(
            "self != '' && self.matches(r'{DURATION}') && [{}].all(n, n == 0 || (n >= int(duration('{min}')) && n <= int(duration('{max}'))))",
            nanoseconds("self")
        ),
        &format!("{field} must be 0s, or a duration from {min} to {max} with the units w, d, h, m or s, largest first: 90m, 1d12h"),
    )
}

/// Requires `field` to be the name of an object of this kind.
pub(crate) fn object_name(field: &str, kind: &str) -> Rules {
    rule(
        OBJECT_NAME,
        &format!("{field} must be the name of a {kind}: lower-case letters, digits, `-` and `.`"),
    )
}

/// Requires `larger` to be at least `times` the duration `smaller`. Both must always be set. As in [`duration_order`], malformed values are
/// left to their own rules.
pub(crate) fn duration_ratio(larger: &str, times: usize, smaller: &str, message: &str) -> Rules {
    let ratio = format!(
        "!self.{smaller}.matches(r'{DURATION}') || !self.{larger}.matches(r'{DURATION}') || {} >= {times} * {}",
        nanoseconds(&format!("self.{larger}")),
        nanoseconds(&format!("self.{smaller}"))
    );
    at_field(larger, rule(&ratio, message))
}

/// Requires `smaller` to be at most `larger`. Both are optional durations of one object. A malformed value is left to its field's own rule,
/// so that a typo produces only one message.
pub(crate) fn duration_order(smaller: &str, larger: &str, message: &str) -> Rules {
    let order = format!(
        "!has(self.{smaller}) || !has(self.{larger}) || !self.{smaller}.matches(r'{DURATION}') \
         || !self.{larger}.matches(r'{DURATION}') || {} <= {}",
        nanoseconds(&format!("self.{smaller}")),
        nanoseconds(&format!("self.{larger}"))
    );
    at_field(smaller, rule(&order, message))
}

/// Reports violations of `rules` at `field`, relative to the object that they are attached to.
pub(crate) fn at_field(field: &str, rules: Rules) -> Rules {
    rules.into_iter().map(|rule| rule.field_path(format!(".{field}"))).collect()
}

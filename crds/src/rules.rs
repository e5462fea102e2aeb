//! CEL validation rules, as values of `x-kubernetes-validations`.
//!
//! In: a rule and the message that a user reads when it fails. Out: [`Rules`], which the schema takes as they are.
//! Absent: evaluation, which is the API server's.

use kube::core::{Reason, Rule};

/// The rules on one place of the schema.
pub(crate) type Rules = Vec<Rule>;

/// What a Kubernetes quantity of bytes looks like here: digits, then at most one unit.
/// `isQuantity` says which units there are: the API server estimates a rule's cost by the length of its pattern, and refuses a CRD above a budget.
/// `[A-k]` leaves out the units of fractions (m, n, u).
const QUANTITY: &str = r"^\d{1,18}([A-k]\w?\d?)?$";

/// What a duration looks like.
const DURATION: &str = "^([0-9]+(ms|s|m|h))+$";

/// One rule with its message.
pub(crate) fn rule(rule: &str, message: &str) -> Rules {
    vec![Rule::new(rule).message(message)]
}

/// A rule that compares with the stored object: the change itself is what is refused.
pub(crate) fn transition(rule: &str, message: &str) -> Rules {
    vec![Rule::new(rule).message(message).reason(Reason::FieldValueForbidden)]
}

/// A rule that is stricter than in an earlier release. It passes while the value is unchanged, so a stored object stays editable.
/// Kubernetes' own ratcheting is not enough: in 1.30 it does not cover writes of status.
pub(crate) fn ratcheted(rule: &str, message: &str) -> Rules {
    unless_stored(rule, "oldSelf.value() == self", message)
}

/// As [`ratcheted`], for one entry of a map. It passes if the entry is absent.
pub(crate) fn ratcheted_entry(key: &str, rule: &str, message: &str) -> Rules {
    let unchanged = format!("'{key}' in oldSelf.value() && oldSelf.value()['{key}'] == self['{key}']");
    unless_stored(&format!("!('{key}' in self) || {rule}"), &unchanged, message)
}

fn unless_stored(rule: &str, unchanged: &str, message: &str) -> Rules {
    let rule = format!("{rule} || (oldSelf.hasValue() && {unchanged})");
    vec![Rule::new(rule).message(message).optional_old_self(true)]
}

/// The optional `field` of an object may not change, appear or disappear.
pub(crate) fn fixed(field: &str, message: &str) -> Rules {
    let rule = format!("has(self.{field}) == has(oldSelf.{field}) && (!has(self.{field}) || self.{field} == oldSelf.{field})");
    at(field, transition(&rule, message))
}

/// Whether what this expression names is well formed: the rules between fields leave others to the field's own rule.
pub(crate) fn is_quantity(expression: &str) -> String {
    format!("isQuantity(string({expression}))")
}

/// The quantity `field` is whole, and lies between `least` and `most`.
pub(crate) fn quantity(field: &str, least: &str, most: &str) -> Rules {
    // Each conversion to a string and each parse counts against the API server's cost budget.
    let parsed = format!("[quantity(self)].all(q, q.compareTo(quantity('{least}')) >= 0 && q.compareTo(quantity('{most}')) <= 0)");
    let integer = format!("int(self) >= quantity('{least}').asInteger() && int(self) <= quantity('{most}').asInteger()");
    rule(
        &format!("type(self) == int ? {integer} : self.matches(r'{QUANTITY}') && isQuantity(self) && {parsed}"),
        &format!("{field} must be a whole number of bytes from {least} to {most}, with a unit if you like: 65536, 64Ki, 10Gi"),
    )
}

/// The duration `field` is well formed, and lies between `least` and `most`.
pub(crate) fn duration(field: &str, least: &str, most: &str) -> Rules {
    rule(
        &format!("self.matches('{DURATION}') && duration(self) >= duration('{least}') && duration(self) <= duration('{most}')"),
        &format!("{field} must be a duration from {least} to {most}, written as numbers with units: 500ms, 30s, 1h30m"),
    )
}

/// `larger` is at least `times` the duration `smaller`, both always set. As in [`duration_order`], malformed ones are
/// left to their own rules.
pub(crate) fn duration_ratio(larger: &str, times: usize, smaller: &str, message: &str) -> Rules {
    // CEL cannot multiply durations, but it can add them.
    let sum = vec![format!("duration(self.{smaller})"); times].join(" + ");
    let ratio =
        format!("!self.{smaller}.matches('{DURATION}') || !self.{larger}.matches('{DURATION}') || duration(self.{larger}) >= {sum}");
    at(larger, rule(&ratio, message))
}

/// `smaller` is at most `larger`, both optional durations of one object. A malformed one is left
/// to the rule of its own field, so that a typing error gives one message and not two.
pub(crate) fn duration_order(smaller: &str, larger: &str, message: &str) -> Rules {
    let order = format!(
        "!has(self.{smaller}) || !has(self.{larger}) || !self.{smaller}.matches('{DURATION}') \
         || !self.{larger}.matches('{DURATION}') || duration(self.{smaller}) <= duration(self.{larger})"
    );
    at(smaller, rule(&order, message))
}

/// The same rules, whose violation names a field of the object that they stand on.
pub(crate) fn at(field: &str, rules: Rules) -> Rules {
    rules.into_iter().map(|rule| rule.field_path(format!(".{field}"))).collect()
}

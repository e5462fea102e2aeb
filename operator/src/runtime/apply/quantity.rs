//! Compares Kubernetes quantities by value. The API server normalizes them: it stores `1024Mi` as `1Gi`, and `0.5` as `500m`.

use serde_json::Value;

pub fn are_equal(one: &Value, other: &Value) -> bool {
    let amounts = amount(one).zip(amount(other));
    // Decimal fractions are not exact in binary.
    amounts.is_some_and(|(one, other)| (one - other).abs() <= one.abs() * 4.0 * f64::EPSILON)
}

/// Returns the quantity in its base unit: bytes or cores.
pub fn amount(quantity: &Value) -> Option<f64> {
    let text = quantity.as_str()?;
    let number = text.trim_end_matches(|character: char| character.is_ascii_alphabetic());
    let unit = text.strip_prefix(number)?;
    let decimal = ["n", "u", "m", "", "k", "M", "G", "T", "P", "E"]
        .into_iter()
        .zip((-3..).map(|power| 1e3_f64.powi(power)));
    let binary = ["Ki", "Mi", "Gi", "Ti", "Pi", "Ei"]
        .into_iter()
        .zip((1..).map(|power| 1_024_f64.powi(power)));
    let (_, factor) = decimal.chain(binary).find(|(name, _)| *name == unit)?;
    Some(number.parse::<f64>().ok()? * factor)
}

//! The improved estimator of Otmar Ertl, "New cardinality estimation algorithms for HyperLogLog sketches" (2017), which Redis uses too.

use std::f64::consts::LN_2;
use std::iter::successors;

/// The value of a register whose hash had only zeros in the 50 bits above the index.
const SATURATED: usize = 51;
/// Neighbouring registers are often equal. Each lane has its own counters, so that an increment does not wait for the previous one.
const LANES: usize = 8;

/// Counts the registers by value. Their number must be a multiple of [`LANES`].
fn histogram(registers: &[u8]) -> [u32; SATURATED + 1] {
    let mut counts = [[0; LANES]; 1 << u8::BITS];
    for group in registers.as_chunks::<LANES>().0 {
        for (lane, value) in group.iter().enumerate() {
            if let Some(count) = counts.get_mut(usize::from(*value)).and_then(|lanes| lanes.get_mut(lane)) {
                *count += 1;
            }
        }
    }
    std::array::from_fn(|value| counts.get(value).into_iter().flatten().sum())
}

pub(crate) fn estimate(registers: &[u8]) -> i64 {
    let size = registers.len() as f64;
    let [empty, ordinary @ .., saturated] = histogram(registers).map(f64::from);
    if empty == size {
        return 0;
    }
    let sum = ordinary
        .iter()
        .rfold(size * tau(1.0 - saturated / size), |sum, count| (sum + count) / 2.0);
    (0.5 / LN_2 * size * size / (sum + size * sigma(empty / size))).round() as i64
}

/// The weights 2, 4, 8 and so on. Later terms of both series are below the precision of a double.
fn weights() -> impl Iterator<Item = f64> {
    (1..u64::BITS).map(|exponent| (1_u64 << exponent) as f64)
}

/// The correction for empty registers: x + Σ x^(2^k) · 2^(k-1).
fn sigma(x: f64) -> f64 {
    let powers = successors(Some(x * x), |power| Some(power * power));
    powers.zip(weights()).fold(x, |sum, (power, weight)| sum + power * weight / 2.0)
}

/// The correction for saturated registers: (1 - x - Σ (1 - x^(2^-k))² · 2^-k) / 3.
fn tau(x: f64) -> f64 {
    let roots = successors(Some(x.sqrt()), |root| Some(root.sqrt()));
    roots
        .zip(weights())
        .fold(1.0 - x, |sum, (root, weight)| sum - (1.0 - root).powi(2) / weight)
        / 3.0
}

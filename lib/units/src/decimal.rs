//! Exact arithmetic on the decimal number in front of a unit: `15`, `1.5` or `.5`.

/// An unsigned decimal number, kept as digits so that scaling it is exact.
pub(crate) struct Decimal<'a> {
    whole: &'a str,
    fraction: &'a str,
}

/// The product of a [`Decimal`] and a unit.
pub(crate) struct Scaled {
    pub(crate) floor: u128,
    pub(crate) has_remainder: bool,
}

impl<'a> Decimal<'a> {
    /// Splits the leading number from the rest of `text`. `None` if there is none, or if it ends in a point.
    pub(crate) fn split(text: &'a str) -> Option<(Self, &'a str)> {
        let digits = |text: &'a str| text.split_at(text.find(|c: char| !c.is_ascii_digit()).unwrap_or(text.len()));
        let (whole, rest) = digits(text);
        match rest.strip_prefix('.').map(digits) {
            Some((fraction, rest)) => (!fraction.is_empty()).then_some((Decimal { whole, fraction }, rest)),
            None => (!whole.is_empty()).then_some((Decimal { whole, fraction: "" }, rest)),
        }
    }

    pub(crate) fn has_fraction(&self) -> bool {
        !self.fraction.is_empty()
    }

    /// Multiplies by `factor`. `None` on overflow.
    pub(crate) fn times(&self, factor: u64) -> Option<Scaled> {
        let factor = u128::from(factor);
        // Long multiplication from the last digit: the carry stays below `factor`, however many digits there are.
        let mut carry = 0;
        let mut has_remainder = false;
        for digit in self.fraction.bytes().rev() {
            let product = u128::from(digit - b'0') * factor + carry;
            has_remainder |= product % 10 != 0;
            carry = product / 10;
        }
        let whole: u128 = if self.whole.is_empty() { 0 } else { self.whole.parse().ok()? };
        let floor = whole.checked_mul(factor)?.checked_add(carry)?;
        Some(Scaled { floor, has_remainder })
    }
}

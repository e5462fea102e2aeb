//! Parses the lines of the Prometheus text format.

/// One value of one series.
#[derive(Debug, PartialEq)]
pub struct Line<'a> {
    pub name: &'a str,
    labels: Vec<(&'a str, &'a str)>,
    pub value: f64,
}

impl<'a> Line<'a> {
    /// Returns `None` for a comment, a malformed line, and a value that is not finite.
    pub fn parse(line: &'a str) -> Option<Self> {
        let (name, mut rest) = line.split_at(line.find(['{', ' ']).filter(|_| !line.starts_with('#'))?);
        let mut labels = Vec::new();
        if let Some(mut list) = rest.strip_prefix('{') {
            while !list.starts_with('}') {
                let (label, quoted) = list.split_once("=\"")?;
                let (value, after) = quoted.split_at(closing_quote(quoted)?);
                labels.push((label, value));
                list = after.strip_prefix('"')?.trim_start_matches(',');
            }
            rest = list.strip_prefix('}')?;
        }
        let value: f64 = rest.split_whitespace().next()?.parse().ok()?;
        value.is_finite().then_some(Line { name, labels, value })
    }

    /// Returns a label's value with its escapes, or an empty string.
    pub fn label(&self, name: &str) -> &'a str {
        self.labels.iter().find(|(label, _)| *label == name).map_or("", |(_, value)| value)
    }
}

fn closing_quote(text: &str) -> Option<usize> {
    let mut is_escaped = false;
    text.bytes().position(|byte| {
        let closes = byte == b'"' && !is_escaped;
        is_escaped = byte == b'\\' && !is_escaped;
        closes
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn label_may_hold_braces_commas_and_quotes() {
        let line = Line::parse(r#"total{route="/{tenant}, \"a\\",code=""} 1.5e3 1700000000"#).unwrap();
        assert_eq!(
            (line.name, line.label("route"), line.value),
            ("total", r#"/{tenant}, \"a\\"#, 1_500.0)
        );
    }

    #[test]
    fn malformed_line_is_skipped() {
        for line in ["", "# TYPE 1", "a", "a{b=\"c} 1", "a{b} 1", "a NaN", "a{", "<html> é"] {
            assert_eq!(Line::parse(line), None, "{line}");
        }
    }
}

//! Strict parsing of query strings. A handler takes each parameter by name, and any parameter left over is rejected, so that an unsupported
//! option never appears to have worked.

use percent_encoding::percent_decode;

use super::reject;
use crate::protocol::problem::Failure;

/// The parameters that have not been taken yet.
pub(in crate::http) struct Query {
    params: Vec<(String, String)>,
}

impl Query {
    pub(in crate::http) fn parse(query: Option<&str>) -> Result<Self, Failure> {
        let pairs = query.unwrap_or_default().split('&').filter(|pair| !pair.is_empty());
        let params = pairs.map(|pair| {
            let (name, value) = pair.split_once('=').unwrap_or((pair, ""));
            Ok((decode(name, name)?, decode(name, value)?))
        });
        Ok(Query {
            params: params.collect::<Result<_, Failure>>()?,
        })
    }

    /// Takes the value of a parameter that may occur only once.
    pub(in crate::http) fn take(&mut self, name: &str) -> Result<Option<String>, Failure> {
        let Some(index) = self.params.iter().position(|(key, _)| key == name) else {
            return Ok(None);
        };
        let (_, value) = self.params.remove(index);
        if self.params.iter().any(|(key, _)| key == name) {
            return Err(reject::parameter(name, "may be given only once"));
        }
        Ok(Some(value))
    }

    /// Takes all values of a parameter, in order.
    pub(in crate::http) fn take_all(&mut self, name: &str) -> Vec<String> {
        let all = std::mem::take(&mut self.params).into_iter();
        let (taken, rest): (Vec<_>, Vec<_>) = all.partition(|(key, _)| key == name);
        self.params = rest;
        taken.into_iter().map(|(_, value)| value).collect()
    }

    /// Takes an unsigned integer.
    pub(in crate::http) fn number(&mut self, name: &str) -> Result<Option<u64>, Failure> {
        let Some(text) = self.take(name)? else { return Ok(None) };
        let number = text
            .parse()
            .map_err(|_| reject::parameter(name, "must be a whole number, in decimal digits"))?;
        Ok(Some(number))
    }

    /// Takes a boolean in any common spelling; false if absent.
    pub(in crate::http) fn flag(&mut self, name: &str) -> Result<bool, Failure> {
        let Some(text) = self.take(name)? else { return Ok(false) };
        kvfleet_units::boolean::parse(&text).map_err(|_| reject::parameter(name, "must be true or false"))
    }

    /// Rejects any parameter that was not taken.
    pub(in crate::http) fn finish(self) -> Result<(), Failure> {
        match self.params.first() {
            None => Ok(()),
            Some((name, _)) => Err(reject::parameter(name, "this endpoint has no such parameter")),
        }
    }
}

/// Decodes form encoding: `+` is a space, which is how every library encodes one.
fn decode(name: &str, text: &str) -> Result<String, Failure> {
    if !text.bytes().any(|byte| matches!(byte, b'%' | b'+')) {
        return Ok(text.to_owned());
    }
    if !has_valid_escapes(text) {
        return Err(reject::parameter(name, "a `%` must be followed by two hexadecimal digits"));
    }
    let spaced = text.replace('+', " ");
    let decoded = percent_decode(spaced.as_bytes()).decode_utf8();
    Ok(decoded.map_err(|_| reject::parameter(name, "must be UTF-8"))?.into_owned())
}

/// Whether every `%` is followed by two hexadecimal digits.
pub(in crate::http) fn has_valid_escapes(raw: &str) -> bool {
    raw.split('%').skip(1).all(|after| {
        let digits = after.as_bytes().get(..2);
        digits.is_some_and(|digits| digits.iter().all(u8::is_ascii_hexdigit))
    })
}

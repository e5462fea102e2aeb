//! Types that describe an endpoint: its parameters, its body and its responses.

use crate::error::Code;

/// One endpoint: a method on a path.
#[derive(Clone, Copy, Debug)]
pub struct Call {
    /// The HTTP method. Every GET also serves HEAD, without the body.
    pub method: &'static str,
    /// A path template from [`path`](crate::path).
    pub path: &'static str,
    /// The OpenAPI operation id, which generated clients use as a name.
    pub id: &'static str,
    /// A one-line description.
    pub summary: &'static str,
    /// The accepted query parameters.
    pub query: &'static [Parameter],
    /// The accepted headers, in addition to those that every endpoint accepts.
    pub headers: &'static [Parameter],
    /// The request body.
    pub body: Body,
    /// The successful responses.
    pub answers: &'static [Response],
    /// The possible errors, in addition to `COMMON_ERRORS`.
    pub errors: &'static [Code],
}

/// A query parameter or a header.
#[derive(Clone, Copy, Debug)]
pub struct Parameter {
    /// The name on the wire.
    pub name: &'static str,
    /// A description, including the format and the default.
    pub about: &'static str,
    /// The type of the value.
    pub form: ParameterType,
}

/// The type of a parameter's value.
#[derive(Clone, Copy, Debug)]
pub enum ParameterType {
    /// A string.
    Text,
    /// A string. The parameter may be repeated.
    Texts,
    /// A non-negative integer.
    Number,
    /// `true` or `false`.
    Flag,
    /// One of these strings.
    OneOf(&'static [&'static str]),
}

/// The type of a request body.
#[derive(Clone, Copy, Debug)]
pub enum Body {
    /// No body.
    None,
    /// A raw value of any media type.
    Value,
    /// JSON of this schema.
    Json(&'static str),
    /// A new value, a JSON merge patch or a JSON patch.
    Patch,
    /// NDJSON, one record per line.
    Lines,
}

/// A successful response.
#[derive(Clone, Copy, Debug)]
pub struct Response {
    /// The HTTP status.
    pub status: u16,
    /// A description of the case in which it is returned.
    pub about: &'static str,
    /// The response body.
    pub body: ResponseBody,
}

/// The type of a response body.
#[derive(Clone, Copy, Debug)]
pub enum ResponseBody {
    /// No body.
    Nothing,
    /// The value as it was written, or its envelope.
    Value,
    /// JSON of this schema.
    Json(&'static str),
    /// Markdown.
    Page,
    /// An HTML page, or a file that it loads.
    Html,
    /// NDJSON, one record per line.
    Lines,
}

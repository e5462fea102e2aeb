//! The exporter's HTTP client. It rereads the CA and header files for each request, so rotating them needs no restart, and it logs the cause
//! of a failure, which the exporter discards.

use std::{
    path::{Path, PathBuf},
    time::Duration,
};

use async_trait::async_trait;
use axum::http::{HeaderMap, HeaderName, HeaderValue, Request, Response};
use bytes::Bytes;
use kvfleet_units::encoding;
use opentelemetry_http::{HttpClient, HttpError};
use reqwest::{Certificate, Client, redirect};

use crate::{config::OtlpConfig, locked::Locked};

/// Timeout of one attempt.
const TIMEOUT: Duration = Duration::from_secs(5);
const CA_FILE: &str = "otlpCaFile";
const HEADERS_FILE: &str = "otlpHeadersFile";

#[derive(Debug, thiserror::Error)]
#[error("{setting}: {} {problem}", path.display())]
struct FileError {
    setting: &'static str,
    path: PathBuf,
    problem: String,
}

impl FileError {
    fn new(setting: &'static str, path: &Path, problem: impl Into<String>) -> Self {
        let path = path.to_owned();
        let problem = problem.into();
        FileError { setting, path, problem }
    }
}

#[derive(Debug)]
pub(super) struct Transport {
    config: OtlpConfig,
    /// The client, and the text of the CA file that it was built with.
    client: Locked<Option<(Option<String>, Client)>>,
    /// The cause of the last attempt's failure. Only a change is logged.
    failure: Locked<Option<String>>,
}

#[async_trait]
impl HttpClient for Transport {
    async fn send_bytes(&self, request: Request<Bytes>) -> Result<Response<Bytes>, HttpError> {
        let url = request.uri().to_string();
        let result = self.send(request).await;
        let failure = match &result {
            Ok(response) if response.status().is_success() => None,
            Ok(response) => Some(format!("the response is {}", response.status())),
            Err(error) => {
                let chain = std::iter::successors(Some(&**error as &dyn std::error::Error), |error| error.source());
                Some(chain.map(ToString::to_string).collect::<Vec<_>>().join(": "))
            }
        };
        let mut last = self.failure.lock();
        if *last != failure {
            match &failure {
                Some(error) => tracing::warn!(error, collector = url, "cannot export telemetry"),
                None => tracing::info!(collector = url, "the collector accepts telemetry again"),
            }
            *last = failure;
        }
        result
    }
}

impl Transport {
    pub(super) fn new(config: OtlpConfig) -> Self {
        Transport {
            config,
            client: Locked::default(),
            failure: Locked::default(),
        }
    }

    async fn send(&self, mut request: Request<Bytes>) -> Result<Response<Bytes>, HttpError> {
        if let Some(path) = &self.config.headers_file {
            let headers = parse_headers(&read(HEADERS_FILE, path).await?);
            let headers = headers.map_err(|problem| FileError::new(HEADERS_FILE, path, problem))?;
            request.headers_mut().extend(headers);
        }
        let ca_pem = match &self.config.ca_file {
            Some(path) => Some(read(CA_FILE, path).await?),
            None => None,
        };
        let client = self.client(ca_pem)?;
        client.send_bytes(request).await
    }

    fn client(&self, ca_pem: Option<String>) -> Result<Client, HttpError> {
        let mut cached = self.client.lock();
        if let Some((_, client)) = cached.as_ref().filter(|(built_with, _)| *built_with == ca_pem) {
            return Ok(client.clone());
        }
        // reqwest uses the process's default provider. An error means that it is installed already.
        let _ = kvfleet_identity::crypto_provider().install_default();
        // A redirect or a proxy would send the headers, which hold credentials, to another host.
        let builder = Client::builder().timeout(TIMEOUT).redirect(redirect::Policy::none()).no_proxy();
        let builder = match ca_pem.as_ref().zip(self.config.ca_file.as_ref()) {
            Some((pem, path)) => {
                let certificates = Certificate::from_pem_bundle(pem.as_bytes()).ok().filter(|found| !found.is_empty());
                let problem = "holds no PEM certificate: put the collector's CA there";
                builder.tls_certs_only(certificates.ok_or_else(|| FileError::new(CA_FILE, path, problem))?)
            }
            None if self.config.is_https() => builder,
            // Loading the system's authorities fails in an image that has none.
            None => builder.tls_certs_only([]),
        };
        let client = builder.build()?;
        *cached = Some((ca_pem, client.clone()));
        Ok(client)
    }
}

async fn read(setting: &'static str, path: &Path) -> Result<String, FileError> {
    let bytes = tokio::fs::read(path).await;
    let bytes = bytes.map_err(|error| FileError::new(setting, path, format!("cannot be read: {error}")))?;
    encoding::decode(&bytes).map_err(|problem| FileError::new(setting, path, problem.to_string()))
}

/// Parses one `Name: value` for each line. An error gives only the line's number, because the text is secret.
fn parse_headers(text: &str) -> Result<HeaderMap, String> {
    let parse = |line: &str| {
        let (name, value) = line.split_once(':')?;
        let mut value = HeaderValue::from_bytes(value.trim().as_bytes()).ok()?;
        value.set_sensitive(true);
        Some((name.trim().parse::<HeaderName>().ok()?, value))
    };
    let mut headers = HeaderMap::new();
    for (line, number) in text.lines().zip(1..) {
        if !line.trim().is_empty() && !line.starts_with('#') {
            let (name, value) = parse(line).ok_or_else(|| format!("has an invalid header in line {number}: write Name: value"))?;
            let appended = headers.try_append(name, value);
            appended.map_err(|_| "has too many headers: keep those that the collector needs")?;
        }
    }
    Ok(headers)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_header_file_has_one_header_per_line_and_errors_do_not_quote_it() {
        let headers = parse_headers("# vendor\r\nAuthorization: Basic YTpi==\r\n\r\nX-Scope-OrgID:a:b \r\n").expect("two headers");
        assert_eq!(headers.len(), 2);
        assert_eq!(headers["authorization"], "Basic YTpi==");
        assert_eq!(headers["x-scope-orgid"], "a:b");
        let problem = parse_headers("A: b\napi-key=secret\n").expect_err("no colon");
        assert_eq!(problem, "has an invalid header in line 2: write Name: value");
    }
}

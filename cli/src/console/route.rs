//! The URLs of the pages.

use std::collections::HashMap;

use kube::ResourceExt;
use kvfleet_crds::Tenant;
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};
use reqwest::Url;

const ENCODED: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'.').remove(b'_').remove(b'/').remove(b':');
pub const DEFAULT_DELIMITER: &str = "/";

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Route {
    Fleet { filter: String },
    Tenants { filter: String },
    Backups { filter: String },
    Backup(BackupId, RestoreQuery),
    Cluster(ClusterId),
    Member(ClusterId, String),
    Log(ClusterId, String, LogQuery),
    Tenant(TenantRef, TenantPage),
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ClusterId {
    pub namespace: String,
    pub name: String,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TenantId {
    pub namespace: String,
    pub name: String,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct BackupId {
    pub namespace: String,
    pub name: String,
}

/// The choices for the restore command.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct RestoreQuery {
    /// As the user has typed it. `None` is the newest recovery point.
    pub time: Option<String>,
    /// `None` is all tenants.
    pub tenant: Option<String>,
    /// The id of an earlier cluster in the repository.
    pub source: Option<String>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct LogQuery {
    pub filter: String,
    pub only_warnings: bool,
    pub container: Container,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Container {
    #[default]
    Current,
    /// The one that ran before the last restart.
    Previous,
}

/// A tenant, and the credential to use for it.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct TenantRef {
    /// `None` is the tenant of `--endpoint` or of the given token.
    pub id: Option<TenantId>,
    pub grant: Option<String>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum TenantPage {
    Overview,
    Access,
    Keys(KeyQuery),
}

/// The state of the key browser.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct KeyQuery {
    pub prefix: String,
    /// Empty for a flat list.
    pub delimiter: String,
    pub cursor: Option<String>,
    /// The selected key.
    pub key: Option<String>,
    pub format: Option<ValueFormat>,
    /// Shows the largest folders and keys. Another number starts a new scan.
    pub size_scan: Option<u32>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ValueFormat {
    Text,
    Json,
    Hex,
}

impl ValueFormat {
    pub const ALL: [ValueFormat; 3] = [ValueFormat::Text, ValueFormat::Json, ValueFormat::Hex];

    pub fn label(self) -> &'static str {
        match self {
            ValueFormat::Text => "Text",
            ValueFormat::Json => "JSON",
            ValueFormat::Hex => "Hex",
        }
    }
}

impl Default for KeyQuery {
    fn default() -> Self {
        KeyQuery {
            prefix: String::new(),
            delimiter: DEFAULT_DELIMITER.to_owned(),
            cursor: None,
            key: None,
            format: None,
            size_scan: None,
        }
    }
}

impl KeyQuery {
    /// Returns the first page of a prefix, with no key selected.
    pub fn at(&self, prefix: &str) -> Self {
        KeyQuery {
            prefix: prefix.to_owned(),
            delimiter: self.delimiter.clone(),
            ..KeyQuery::default()
        }
    }

    pub fn select(&self, key: Option<&str>) -> Self {
        KeyQuery {
            key: key.map(str::to_owned),
            format: None,
            ..self.clone()
        }
    }

    /// Returns `text` up to and including its last delimiter.
    pub fn folder_of<'a>(&self, text: &'a str) -> &'a str {
        if self.delimiter.is_empty() {
            return "";
        }
        let last = text.rfind(&self.delimiter);
        last.and_then(|start| text.get(..start + self.delimiter.len())).unwrap_or_default()
    }
}

impl ClusterId {
    pub fn of_tenant(tenant: &Tenant) -> Self {
        let reference = &tenant.spec.cluster_ref;
        ClusterId {
            namespace: reference.namespace.clone().or_else(|| tenant.namespace()).unwrap_or_default(),
            name: reference.name.clone(),
        }
    }

    pub fn url(&self) -> String {
        Route::Cluster(self.clone()).url()
    }

    pub fn member_url(&self, pod: &str) -> String {
        Route::Member(self.clone(), pod.to_owned()).url()
    }

    pub fn log_url(&self, pod: &str, query: LogQuery) -> String {
        Route::Log(self.clone(), pod.to_owned(), query).url()
    }
}

impl BackupId {
    pub fn url(&self, query: RestoreQuery) -> String {
        Route::Backup(self.clone(), query).url()
    }
}

impl TenantId {
    pub fn of(tenant: &Tenant) -> Self {
        TenantId {
            namespace: tenant.namespace().unwrap_or_default(),
            name: tenant.name_any(),
        }
    }

    pub fn url(self) -> String {
        let id = Some(self);
        TenantRef { id, grant: None }.url(TenantPage::Overview)
    }
}

impl TenantRef {
    pub fn url(&self, page: TenantPage) -> String {
        Route::Tenant(self.clone(), page).url()
    }

    pub fn keys_url(&self, query: KeyQuery) -> String {
        self.url(TenantPage::Keys(query))
    }
}

impl Route {
    /// Parses a path with its query. Names are limited to the characters of Kubernetes names, because they go into selectors.
    pub fn parse(text: &str) -> Option<Self> {
        let url = Url::parse(&format!("http://console/{}", text.strip_prefix('/')?)).ok()?;
        let is_allowed = |byte: u8| byte.is_ascii_lowercase() || byte.is_ascii_digit() || b"-./".contains(&byte);
        if !url.path().bytes().all(is_allowed) {
            return None;
        }

        let query: HashMap<_, _> = url.query_pairs().collect();
        let text = |name: &str| query.get(name).map(ToString::to_string);
        let filled = |name: &str| text(name).filter(|text| !text.is_empty());
        let filter = text("q").unwrap_or_default();

        // Only the paths of a tenant continue after this match.
        let segments: Vec<_> = url.path_segments()?.filter(|segment| !segment.is_empty()).collect();
        let (id, rest) = match segments.as_slice() {
            [] => return Some(Route::Fleet { filter }),
            ["tenants"] => return Some(Route::Tenants { filter }),
            ["backups"] => return Some(Route::Backups { filter }),
            ["backups", namespace, name] => {
                let namespace = namespace.to_string();
                let name = name.to_string();
                let [time, tenant, source] = ["time", "tenant", "source"].map(filled);
                return Some(Route::Backup(BackupId { namespace, name }, RestoreQuery { time, tenant, source }));
            }
            ["clusters", namespace, name, rest @ ..] => {
                let namespace = namespace.to_string();
                let name = name.to_string();
                return match rest {
                    [] => Some(Route::Cluster(ClusterId { namespace, name })),
                    ["members", pod] => Some(Route::Member(ClusterId { namespace, name }, pod.to_string())),
                    ["members", pod, "log"] => {
                        let query = LogQuery {
                            filter,
                            only_warnings: text("level").as_deref() == Some("warn"),
                            container: match text("container").as_deref() {
                                Some("previous") => Container::Previous,
                                _ => Container::Current,
                            },
                        };
                        Some(Route::Log(ClusterId { namespace, name }, pod.to_string(), query))
                    }
                    _ => None,
                };
            }
            ["tenants", namespace, name, rest @ ..] => {
                let namespace = namespace.to_string();
                let name = name.to_string();
                (Some(TenantId { namespace, name }), rest)
            }
            ["tenant", rest @ ..] => (None, rest),
            _ => return None,
        };

        let is_chosen = |format: &ValueFormat| text("view").is_some_and(|view| view.eq_ignore_ascii_case(format.label()));
        let page = match rest {
            [] => TenantPage::Overview,
            ["access"] => TenantPage::Access,
            ["keys"] => TenantPage::Keys(KeyQuery {
                prefix: text("prefix").unwrap_or_default(),
                delimiter: text("delimiter").unwrap_or_else(|| DEFAULT_DELIMITER.to_owned()),
                cursor: filled("cursor"),
                key: filled("key"),
                format: ValueFormat::ALL.into_iter().find(is_chosen),
                size_scan: text("largest").and_then(|number| number.parse().ok()),
            }),
            _ => return None,
        };
        let grant = filled("grant");
        Some(Route::Tenant(TenantRef { id, grant }, page))
    }

    /// Returns the path with its query.
    pub fn url(&self) -> String {
        let filled = |text: &String| Some(text.clone()).filter(|text| !text.is_empty());
        let (path, query) = match self {
            Route::Fleet { filter } => ("/".to_owned(), vec![("q", filled(filter))]),
            Route::Tenants { filter } => ("/tenants".to_owned(), vec![("q", filled(filter))]),
            Route::Cluster(ClusterId { namespace, name }) => (format!("/clusters/{namespace}/{name}"), vec![]),
            Route::Member(cluster, pod) => (format!("{}/members/{pod}", cluster.url()), vec![]),
            Route::Log(cluster, pod, log) => (
                format!("{}/log", cluster.member_url(pod)),
                vec![
                    ("q", filled(&log.filter)),
                    ("level", log.only_warnings.then(|| "warn".to_owned())),
                    ("container", (log.container == Container::Previous).then(|| "previous".to_owned())),
                ],
            ),
            Route::Backups { filter } => ("/backups".to_owned(), vec![("q", filled(filter))]),
            Route::Backup(BackupId { namespace, name }, RestoreQuery { time, tenant, source }) => (
                format!("/backups/{namespace}/{name}"),
                vec![("time", time.clone()), ("tenant", tenant.clone()), ("source", source.clone())],
            ),
            Route::Tenant(tenant, page) => {
                let base = tenant.id.as_ref().map(|id| format!("/tenants/{}/{}", id.namespace, id.name));
                let mut query = vec![("grant", tenant.grant.clone())];
                let suffix = match page {
                    TenantPage::Overview => "",
                    TenantPage::Access => "/access",
                    TenantPage::Keys(keys) => {
                        query.extend([
                            ("prefix", filled(&keys.prefix)),
                            ("delimiter", Some(keys.delimiter.clone()).filter(|text| text != DEFAULT_DELIMITER)),
                            ("cursor", keys.cursor.clone()),
                            ("key", keys.key.clone()),
                            ("view", keys.format.map(|format| format.label().to_lowercase())),
                            ("largest", keys.size_scan.map(|number| number.to_string())),
                        ]);
                        "/keys"
                    }
                };
                (format!("{}{suffix}", base.as_deref().unwrap_or("/tenant")), query)
            }
        };

        let pair = |(name, value): (&str, Option<String>)| Some(format!("{name}={}", utf8_percent_encode(&value?, ENCODED)));
        let query = query.into_iter().filter_map(pair).collect::<Vec<_>>().join("&");
        if query.is_empty() { path } else { format!("{path}?{query}") }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn any_key_survives_its_url() {
        let key = "../a b+c&d=#%2F\r\n\"<é>";
        let query = KeyQuery {
            delimiter: String::new(),
            ..KeyQuery::default().at(key).select(Some(key))
        };
        let route = Route::Tenant(TenantRef::default(), TenantPage::Keys(query));
        assert_eq!(Route::parse(&route.url()), Some(route));
    }

    #[test]
    fn name_cannot_extend_a_selector() {
        assert!(Route::parse("/clusters/a/b").is_some());
        assert_eq!(Route::parse("/clusters/a/b,c=d"), None);
        assert_eq!(Route::parse("/clusters/a%2Fb/c"), None);
    }
}

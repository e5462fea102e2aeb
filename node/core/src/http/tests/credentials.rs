//! Sets up every kind of credential for a tenant, through the same files, commands and endpoints as production.

use kvfleet_api::{
    access::{AccessSettings, Grant, Holder, Issuer, Permissions, TenantAccess},
    tenant::TenantConfig,
    tenant::{TenantReport, TenantRequest},
};
use kvfleet_identity::Signer;
use serde_json::json;

use super::*;
use crate::{
    auth::{tests::CLUSTER, unix_seconds},
    fixtures::config,
    state::Command,
};

pub(super) const PASSWORD: &str = "correct horse battery";
const KUBERNETES_URL: &str = "https://kubernetes.default.svc.cluster.local";
const CORP_URL: &str = "https://id.example.org";

pub(super) fn new_signer() -> Signer {
    Signer::from_pem(&Signer::generate().unwrap()).unwrap()
}

/// The keys of a cluster with two external issuers.
pub(super) struct Issuers {
    pub(super) token_key: Signer,
    pub(super) kubernetes: Signer,
    pub(super) corp: Signer,
    /// The client whose member holds the files.
    entry: Client,
}

impl Issuers {
    /// Writes `token.key` and `access.json` for the port of `entry`.
    pub(super) fn install(entry: &Client, shards: u32) -> Self {
        let pem = Signer::generate().unwrap();
        std::fs::write(entry.member.data_dir().join("token.key"), &pem).unwrap();
        let issuers = Issuers {
            token_key: Signer::from_pem(&pem).unwrap(),
            kubernetes: new_signer(),
            corp: new_signer(),
            entry: entry.clone(),
        };
        issuers.write_settings(|settings| settings.shards = shards);
        issuers
    }

    pub(super) fn write_settings(&self, change: impl FnOnce(&mut AccessSettings)) {
        let jwks = |signer: &Signer| serde_json::to_value(signer.published()).unwrap();
        let mut settings = AccessSettings::default();
        settings.kubernetes = Some(Issuer::new("kubernetes", KUBERNETES_URL, "kvfleet/db/demo", jwks(&self.kubernetes)));
        settings.issuers = vec![Issuer::new("corp", CORP_URL, "kvfleet", jwks(&self.corp))];
        change(&mut settings);
        std::fs::write(
            self.entry.member.data_dir().join("access.json"),
            serde_json::to_vec(&settings).unwrap(),
        )
        .unwrap();
        assert_eq!(self.entry.port.auth.report().errors, [""; 0]);
    }

    pub(super) fn service_account_claims(namespace: &str, name: &str) -> Value {
        let sub = format!("system:serviceaccount:{namespace}:{name}");
        json!({"iss": KUBERNETES_URL, "aud": ["kvfleet/db/demo"], "sub": sub, "exp": unix_seconds() + 3_600})
    }

    pub(super) fn oidc_claims(groups: &[&str]) -> Value {
        json!({"iss": CORP_URL, "aud": "kvfleet", "sub": "ada", "groups": groups, "exp": unix_seconds() + 3_600})
    }

    /// Returns the token of a ServiceAccount in the namespace `apps`.
    pub(super) fn service_account(&self, name: &str) -> String {
        self.kubernetes.sign(&Issuers::service_account_claims("apps", name))
    }

    pub(super) fn oidc(&self, groups: &[&str]) -> String {
        self.corp.sign(&Issuers::oidc_claims(groups))
    }
}

pub(super) fn token_grant(name: &str, permissions: Permissions) -> Grant {
    Grant::new(name, Holder::Token, permissions)
}

/// A grant for the ServiceAccount `apps/<name>`.
pub(super) fn service_account_grant(name: &str, permissions: Permissions) -> Grant {
    let namespace = "apps".to_owned();
    let account = name.to_owned();
    Grant::new(name, Holder::ServiceAccount { namespace, name: account }, permissions)
}

/// A grant for the group `<name>` of the issuer `corp`.
pub(super) fn group_grant(name: &str, permissions: Permissions) -> Grant {
    let issuer = "corp".to_owned();
    let claim = "groups".to_owned();
    let value = name.to_owned();
    Grant::new(name, Holder::Oidc { issuer, claim, value }, permissions)
}

/// A tenant with the admin grant `ops`.
pub(super) struct TestTenant {
    /// Has the token of `ops`, and sends its requests to the entry port.
    pub(super) admin: Client,
    /// The member that holds the tenant.
    pub(super) home: Arc<TestMember>,
    shard: u32,
    report: Option<TenantReport>,
}

impl TestTenant {
    /// Creates the tenant `acme` on a new member.
    pub(super) async fn start(grants: Vec<Grant>) -> (Self, Issuers) {
        let entry = Client::new().await;
        let issuers = Issuers::install(&entry, 1);
        (TestTenant::create(&entry, &entry, 0, "acme", grants).await, issuers)
    }

    pub(super) async fn create(entry: &Client, home: &Client, shard: u32, name: &'static str, grants: Vec<Grant>) -> Self {
        let mut tenant = TestTenant {
            admin: entry.at_tenant(name),
            home: Arc::clone(&home.member),
            shard,
            report: None,
        };
        tenant.declare(grants, |_, _| {}).await;
        tenant.admin = tenant.grant("ops");
        tenant
    }

    /// Replaces the configuration and the grants other than `ops`.
    pub(super) async fn declare(&mut self, mut grants: Vec<Grant>, change: impl FnOnce(&mut TenantConfig, &mut TenantAccess)) {
        let name = self.admin.tenant;
        let mut config = TenantConfig {
            owner: format!("tests/{name}"),
            ..config(&format!("uid-of-{name}"), TenantLimits::default())
        };
        grants.push(token_grant("ops", Permissions::admin()));
        let mut access = TenantAccess::new(grants);
        change(&mut config, &mut access);
        let response = self
            .home
            .command(Command::put_tenant(name.to_owned(), TenantRequest { access, ..config.into() }))
            .await;
        self.report = Some(response.tenant_report().unwrap_or_else(|| panic!("{response:?}")));
    }

    pub(super) fn with_token(&self, token: impl Into<String>) -> Client {
        Client {
            token: token.into(),
            ..self.admin.clone()
        }
    }

    pub(super) fn own(&self) -> Client {
        let claims = self.report.as_ref().unwrap().own_claims(&CLUSTER.to_string(), self.shard);
        self.with_token(self.admin.member.signer.token(&claims.unwrap()))
    }

    pub(super) fn grant(&self, name: &str) -> Client {
        let claims = self.report.as_ref().unwrap().grant_claims(&CLUSTER.to_string(), self.shard, name);
        self.with_token(self.admin.member.signer.token(&claims.unwrap()))
    }

    /// Creates a token, and returns its client and its id.
    pub(super) async fn issue(&self, permissions: &Permissions) -> (Client, String) {
        let created = self.admin.post("tokens", with_fields(permissions, json!({"name": "test"}))).await;
        assert_eq!(created.status, 201, "{:?}", created.body);
        (self.with_token(text(&created, "token")), text(&created, "id"))
    }

    pub(super) async fn register(&self, name: &str, permissions: &Permissions) {
        let body = with_fields(permissions, json!({"username": name, "password": PASSWORD}));
        let created = self.admin.post("/api/v1/auth/register", body).await;
        assert_eq!(created.status, 201, "{:?}", created.body);
    }

    pub(super) async fn try_login(&self, name: &str, password: &str) -> TestResponse {
        let body = json!({"tenant": self.admin.tenant, "username": name, "password": password});
        self.with_token("").post("/api/v1/auth/login", body).await
    }

    /// Returns clients with the access token and the refresh token of a new session.
    pub(super) async fn login(&self, name: &str) -> (Client, Client) {
        self.session(&self.try_login(name, PASSWORD).await)
    }

    pub(super) fn session(&self, response: &TestResponse) -> (Client, Client) {
        assert_eq!(response.status, 200, "{:?}", response.body);
        (
            self.with_token(text(response, "access_token")),
            self.with_token(text(response, "refresh_token")),
        )
    }

    pub(super) fn revision(&self) -> u64 {
        self.home.app.latest_view().revision()
    }
}

fn with_fields(permissions: &Permissions, mut body: Value) -> Value {
    let Value::Object(fields) = serde_json::to_value(permissions).unwrap() else {
        unreachable!()
    };
    body.as_object_mut().unwrap().extend(fields);
    body
}

pub(super) fn text(response: &TestResponse, field: &str) -> String {
    response.json()[field].as_str().unwrap().to_owned()
}

/// Returns the status, and the `code` of a problem as it is sent.
pub(super) fn outcome(response: &TestResponse) -> (u16, String) {
    let code = response.status.as_u16().ge(&400).then(|| text(response, "code"));
    (response.status.as_u16(), code.unwrap_or_default())
}

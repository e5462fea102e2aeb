//! A cluster whose tenants and certificates the test manages, as the operator does.

use std::{
    fs,
    net::SocketAddr,
    ops::{Deref, DerefMut},
    path::{Path, PathBuf},
};

use anyhow::{Context, ensure};
use kvfleet_api::{
    access::{Grant, Holder, Permissions, TenantAccess},
    tenant::{DeleteMode, TenantConfig, TenantLimits, TenantReport, TenantRequest},
    token::Claims,
};
use kvfleet_backup::members::{MemberOptions, Members};
use kvfleet_client::{admin::AdminClient, data::Client};
use kvfleet_harness::cluster::{self, Binary, Member, Port};
use kvfleet_identity::{Authority, Pair, Role, Signer};

use super::{TIMEOUT, eventually};

pub fn kvnode() -> PathBuf {
    Binary::under_test().unwrap().path
}

pub struct Cluster {
    pub id: String,
    /// Has the operator's certificate.
    pub admin: AdminClient,
    inner: cluster::Cluster,
}

impl Deref for Cluster {
    type Target = cluster::Cluster;

    fn deref(&self) -> &Self::Target {
        &self.inner
    }
}

impl DerefMut for Cluster {
    fn deref_mut(&mut self) -> &mut Self::Target {
        &mut self.inner
    }
}

impl Cluster {
    /// Starts the members, and waits until all are ready.
    pub async fn start(shards: u32, members_per_shard: usize) -> Self {
        Cluster::start_with(shards, members_per_shard, &[]).await
    }

    /// Passes `arguments` to every member.
    pub async fn start_with(shards: u32, members_per_shard: usize, arguments: &[&str]) -> Self {
        let mut cluster = Cluster::stopped(shards, members_per_shard, arguments);
        cluster.start_all().unwrap();
        cluster.wait_until_ready().await;
        cluster
    }

    /// Generates the certificates, but starts no member.
    pub fn stopped(shards: u32, members_per_shard: usize, arguments: &[&str]) -> Self {
        let builder = cluster::Cluster::builder(members_per_shard).shards(shards).flags(arguments);
        let builder = if members_per_shard > 1 { builder.stable_leader() } else { builder };
        let inner = builder.build().unwrap();
        let id = inner.group.id.clone();
        let admin = inner.group.admin().unwrap();
        Cluster { id, admin, inner }
    }

    /// Starts a stopped member, and waits until all running members are ready.
    pub async fn resume(&mut self, index: usize) {
        self.start_member(index).unwrap();
        self.wait_until_ready().await;
    }

    /// Waits until every running member is ready.
    pub async fn wait_until_ready(&self) {
        for member in self.members.iter().filter(|member| member.process.is_some()) {
            eventually(async || {
                let report = self.admin.members(member.address(Port::Admin)).await?;
                ensure!(report.ready, "not ready: {report:?}");
                Ok(())
            })
            .await;
        }
    }

    /// Returns an address of a running member of a shard.
    pub fn shard_address(&self, shard: u32, port: Port) -> SocketAddr {
        let is_suitable = |member: &&Member| member.shard == shard && member.process.is_some();
        self.members.iter().find(is_suitable).unwrap().address(port)
    }

    pub fn member_options(&self, role: Role, shards: Option<u32>) -> MemberOptions {
        MemberOptions {
            member: self.members.iter().map(|member| member.address(Port::Admin).to_string()).collect(),
            certs: Some(self.certs(role)),
            shards,
        }
    }

    /// Returns the client that `kvbackup` uses, for a cluster of one shard.
    pub async fn discover(&self, role: Role) -> Members {
        let members = Members::new(&self.member_options(role, Some(1)), role).unwrap();
        members.discover().await;
        members
    }

    /// Returns the names of the first shard's tenants.
    pub async fn tenant_names(&self) -> Vec<String> {
        let tenants = eventually(async || Ok(self.admin.tenants(self.shard_address(0, Port::Admin)).await?)).await;
        tenants.into_iter().map(|tenant| tenant.name).collect()
    }

    /// Returns a directory for `--certs` with a certificate of this role.
    pub fn certs(&self, role: Role) -> PathBuf {
        let directory = self.path(&format!("certs-{role:?}"));
        if !directory.exists() {
            self.issue(role, &directory);
        }
        directory
    }

    /// Writes a new certificate and key, and the CA.
    pub fn issue(&self, role: Role, directory: &Path) {
        let certificate = self.text("ca.crt");
        let key = self.text("ca.key");
        let authority = Authority::load(Pair { certificate, key }).unwrap();
        let pair = authority.issue(role.identity(&self.id), &[], None).unwrap();
        fs::create_dir_all(directory).unwrap();
        for (name, content) in [
            ("ca.crt", self.text("ca.crt")),
            ("tls.crt", pair.certificate),
            ("tls.key", pair.key),
        ] {
            fs::write(directory.join(name), content).unwrap();
        }
    }

    fn text(&self, name: &str) -> String {
        String::from_utf8(self.group.certificate(name).unwrap()).unwrap()
    }

    /// Returns `--member` for every member, `--shards`, and `--certs` with a certificate of this role.
    pub fn flags(&self, role: Role) -> Vec<String> {
        let addresses = self.member_options(role, None).member;
        let mut flags: Vec<_> = addresses.iter().map(|address| format!("--member={address}")).collect();
        flags.push(format!("--shards={}", self.members.last().unwrap().shard + 1));
        flags.push(format!("--certs={}", self.certs(role).display()));
        flags
    }

    /// Creates a tenant with the default limits, the uid `uid-NAME` and the owner `default/NAME`.
    pub async fn create_tenant(&self, shard: u32, name: &str) -> Client {
        self.create_tenant_with(shard, name, TenantLimits::default()).await
    }

    pub async fn create_tenant_with(&self, shard: u32, name: &str, limits: TenantLimits) -> Client {
        let config = TenantConfig {
            uid: format!("uid-{name}"),
            owner: format!("default/{name}"),
            generation: 1,
            cluster_generation: 1,
            credential_generation: 1,
            previous_credential_issued_at: None,
            limits,
        };
        self.put_tenant(shard, name, &config).await
    }

    pub async fn put_tenant(&self, shard: u32, name: &str, config: &TenantConfig) -> Client {
        let address = self.shard_address(shard, Port::Admin);
        let request = TenantRequest::from(config.clone());
        let report = eventually(async || Ok(self.admin.put_tenant(address, name, &request).await?)).await;
        self.client_of(shard, &report)
    }

    pub async fn delete_tenant(&self, shard: u32, name: &str) {
        let address = self.shard_address(shard, Port::Admin);
        let uid = self.tenant(shard, name).await.config.uid;
        eventually(async || Ok(self.admin.delete_tenant(address, name, &uid, DeleteMode::Delete).await?)).await;
    }

    /// Waits until the tenant exists.
    pub async fn tenant(&self, shard: u32, name: &str) -> TenantReport {
        let address = self.shard_address(shard, Port::Admin);
        eventually(async || self.admin.tenant(address, name).await?.context("no such tenant")).await
    }

    /// Returns a client with a new token. It retries, and uses a member that is running now.
    pub async fn client(&self, shard: u32, name: &str) -> Client {
        self.client_of(shard, &self.tenant(shard, name).await)
    }

    /// Gives a tenant the grant `admin`, and returns a client that holds it.
    pub async fn admin_client(&self, shard: u32, name: &str) -> Client {
        let address = self.shard_address(shard, Port::Admin);
        let config = self.tenant(shard, name).await.config;
        let access = TenantAccess::new(vec![Grant::new("admin", Holder::Token, Permissions::new(true, Vec::new()))]);
        let request = TenantRequest { access, ..config.into() };
        let report = eventually(async || Ok(self.admin.put_tenant(address, name, &request).await?)).await;
        let mut claims = serde_json::json!(self.claims(shard, &report));
        claims["scope"] = "".into();
        claims["grant"] = "admin".into();
        claims["rev"] = report.grant_revisions["admin"].into();
        self.client_with(shard, name, &self.sign(&claims))
    }

    pub fn token(&self, shard: u32, tenant: &TenantReport) -> String {
        self.sign(&self.claims(shard, tenant))
    }

    fn sign(&self, claims: &impl serde::Serialize) -> String {
        Signer::from_pem(&self.text("jwt.pem")).unwrap().sign(claims)
    }

    fn claims(&self, shard: u32, tenant: &TenantReport) -> Claims {
        Claims {
            iss: self.id.clone(),
            sub: tenant.name.clone(),
            tid: tenant.id,
            scope: "read write admin".to_owned(),
            r#gen: tenant.config.credential_generation,
            iat: tenant.credential_issued_at,
            exp: None,
            shard,
        }
    }

    fn client_of(&self, shard: u32, tenant: &TenantReport) -> Client {
        self.client_with(shard, &tenant.name, &self.token(shard, tenant))
    }

    fn client_with(&self, shard: u32, tenant: &str, token: &str) -> Client {
        let endpoint = format!("http://{}/api/v1/tenants/{tenant}", self.shard_address(shard, Port::Data));
        Client::new(&endpoint, token).unwrap().without_sequences().with_retries(TIMEOUT)
    }
}

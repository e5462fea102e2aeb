//! A cluster on loopback ports, with a temporary directory.

use std::{
    fs,
    net::{Ipv4Addr, SocketAddr},
    path::{Path, PathBuf},
};

use anyhow::{Context, ensure};
use kvfleet_api::{
    access::{Grant, Holder, Permissions, TenantAccess},
    backup::LEVEL_BACKUP,
    tenant::{DeleteMode, TenantConfig, TenantLimits, TenantStatus},
    token::Claims,
};
use kvfleet_client::{
    admin::{AdminClient, AdminTls},
    data::Client,
};
use kvfleet_identity::{Authority, Pair, Role, Signer};
use kvfleet_local_cluster::{
    fleet::Binary,
    group::GroupConfig,
    ports,
    process::{self, Process},
};
use tempfile::TempDir;

use super::{TIMEOUT, eventually};

pub fn kvnode() -> PathBuf {
    Binary::under_test().unwrap().path
}

pub struct Member {
    pub name: String,
    pub shard: u32,
    pub data_dir: PathBuf,
    /// Used by the next start, in addition to the arguments that every member needs.
    pub arguments: Vec<String>,
    pub process: Option<Process>,
    first_port: u16,
}

impl Member {
    pub fn data(&self) -> SocketAddr {
        (Ipv4Addr::LOCALHOST, self.first_port).into()
    }

    pub fn admin(&self) -> SocketAddr {
        (Ipv4Addr::LOCALHOST, self.first_port + 3).into()
    }
}

pub struct Cluster {
    pub id: String,
    /// Ordered by shard.
    pub members: Vec<Member>,
    /// Has the operator's certificate.
    pub admin: AdminClient,
    pub config: GroupConfig,
    directory: TempDir,
}

impl Cluster {
    /// Starts the members, and waits until every shard supports backups.
    pub async fn start(shards: u32, members_per_shard: u32) -> Self {
        Cluster::start_with(shards, members_per_shard, &[]).await
    }

    /// Passes `arguments` to every member.
    pub async fn start_with(shards: u32, members_per_shard: u32, arguments: &[&str]) -> Self {
        let mut cluster = Cluster::stopped(shards, members_per_shard, arguments);
        (0..cluster.members.len()).for_each(|index| cluster.start_member(index));
        cluster.wait_until_ready(LEVEL_BACKUP).await;
        cluster
    }

    /// Generates the certificates, but starts no member.
    pub fn stopped(shards: u32, members_per_shard: u32, arguments: &[&str]) -> Self {
        let directory = TempDir::with_prefix("kvbackup-test-").unwrap();
        let config = GroupConfig::new(&kvnode(), directory.path(), "").unwrap();
        let member = |number: u32| Member {
            name: format!("m{number}"),
            shard: number / members_per_shard,
            data_dir: directory.path().join(format!("m{number}")),
            arguments: arguments.iter().map(|argument| (*argument).to_owned()).collect(),
            process: None,
            first_port: ports::find_free(5).unwrap(),
        };
        let operator = AdminTls {
            ca_pem: config.certificate("ca.crt").unwrap(),
            cert_pem: config.certificate("operator.crt").unwrap(),
            key_pem: config.certificate("operator.key").unwrap(),
        };
        Cluster {
            id: config.id.clone(),
            members: (0..shards * members_per_shard).map(member).collect(),
            admin: AdminClient::new(&operator, &config.id).unwrap(),
            config,
            directory,
        }
    }

    /// Returns a path in the cluster's temporary directory.
    pub fn path(&self, name: &str) -> PathBuf {
        self.directory.path().join(name)
    }

    pub fn start_member(&mut self, index: usize) {
        let member = &self.members[index];
        let group = self.members.iter().filter(|other| other.shard == member.shard);
        let peers: Vec<_> = group
            .map(|peer| format!("{}=127.0.0.1:{}", peer.name, peer.first_port + 4))
            .collect();
        let mut command = process::command(kvnode());
        command
            .args(self.config.member_arguments(&member.name, &member.data_dir))
            .args(ports::listen_arguments(member.first_port))
            .arg(format!("--shard={}", member.shard))
            .arg(format!("--members={}", peers.join(",")))
            .arg(format!("--bootstrap={}", peers[0].starts_with(&format!("{}=", member.name))))
            .arg("--disk-reserve=1Mi")
            .args(&member.arguments);
        let log = self.path(&format!("{}.log", member.name));
        self.members[index].process = Some(Process::start(&mut command, &log).unwrap());
    }

    /// Sends SIGKILL.
    pub fn kill_member(&mut self, index: usize) {
        self.members[index].process.take().unwrap().kill().unwrap();
    }

    /// Sends SIGTERM, and waits for the exit.
    pub fn stop_member(&mut self, index: usize) {
        let mut process = self.members[index].process.take().unwrap();
        process.signal("TERM").unwrap();
        process.wait().unwrap();
    }

    /// Waits until every running member is ready, at this feature level or a higher one.
    pub async fn wait_until_ready(&self, level: u32) {
        for member in self.members.iter().filter(|member| member.process.is_some()) {
            eventually(async || {
                let report = self.admin.members(member.admin()).await?;
                ensure!(report.ready && report.level >= Some(level), "not ready: {report:?}");
                Ok(())
            })
            .await;
        }
    }

    /// Returns a running member of a shard.
    pub fn member_of(&self, shard: u32) -> &Member {
        let is_suitable = |member: &&Member| member.shard == shard && member.process.is_some();
        self.members.iter().find(is_suitable).unwrap()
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
        let (certificate, key) = (self.text("ca.crt"), self.text("ca.key"));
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
        String::from_utf8(self.config.certificate(name).unwrap()).unwrap()
    }

    /// Returns `--member` for every member, `--shards`, and `--certs` with a certificate of this role.
    pub fn flags(&self, role: Role) -> Vec<String> {
        let mut flags: Vec<_> = self.members.iter().map(|member| format!("--member={}", member.admin())).collect();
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
        let address = self.member_of(shard).admin();
        let status = eventually(async || Ok(self.admin.put_tenant(address, name, &config).await?)).await;
        self.client_of(shard, &status)
    }

    pub async fn delete_tenant(&self, shard: u32, name: &str) {
        let (address, uid) = (self.member_of(shard).admin(), self.tenant(shard, name).await.config.uid);
        eventually(async || Ok(self.admin.delete_tenant(address, name, &uid, DeleteMode::Delete).await?)).await;
    }

    /// Waits until the tenant exists.
    pub async fn tenant(&self, shard: u32, name: &str) -> TenantStatus {
        let address = self.member_of(shard).admin();
        eventually(async || self.admin.tenant(address, name).await?.context("no such tenant")).await
    }

    /// Returns a client with a new token. It retries, and uses a member that is running now.
    pub async fn client(&self, shard: u32, name: &str) -> Client {
        self.client_of(shard, &self.tenant(shard, name).await)
    }

    /// Gives a tenant the grant `admin`, and returns a client that holds it.
    pub async fn admin_client(&self, shard: u32, name: &str) -> Client {
        let (address, config) = (self.member_of(shard).admin(), self.tenant(shard, name).await.config);
        let access = TenantAccess::new(vec![Grant::new("admin", Holder::Token, Permissions::new(true, Vec::new()))]);
        let report = self.admin.put_tenant_with_access(address, name, &config, &access).await.unwrap();
        let mut claims = serde_json::json!(self.claims(shard, &report.status));
        (claims["scope"], claims["grant"], claims["rev"]) = ("".into(), "admin".into(), report.grant_revisions["admin"].into());
        self.client_with(shard, name, &self.sign(&claims))
    }

    pub fn token(&self, shard: u32, tenant: &TenantStatus) -> String {
        self.sign(&self.claims(shard, tenant))
    }

    fn sign(&self, claims: &impl serde::Serialize) -> String {
        Signer::from_pem(&self.text("jwt.pem")).unwrap().sign(claims)
    }

    fn claims(&self, shard: u32, tenant: &TenantStatus) -> Claims {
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

    fn client_of(&self, shard: u32, tenant: &TenantStatus) -> Client {
        self.client_with(shard, &tenant.name, &self.token(shard, tenant))
    }

    fn client_with(&self, shard: u32, tenant: &str, token: &str) -> Client {
        let endpoint = format!("http://{}/api/v1/tenants/{tenant}", self.member_of(shard).data());
        Client::new(&endpoint, token).unwrap().with_retries(TIMEOUT)
    }
}

impl Drop for Cluster {
    fn drop(&mut self) {
        for member in self.members.iter().filter(|_| std::thread::panicking()) {
            let log = member.process.as_ref().map(Process::log_tail);
            eprintln!("--- {}\n{}", member.name, log.unwrap_or_default());
        }
    }
}

//! kubectl's global flags that override parts of the kubeconfig. As in kubectl, an empty value counts as unset.

/// The field names differ from those of all commands' arguments, because clap shares the value of a global flag by name.
#[derive(Clone, clap::Args)]
#[command(next_help_heading = "API server, as in kubectl")]
pub struct KubectlFlags {
    /// Impersonate this user or ServiceAccount
    #[arg(long = "as", global = true, value_name = "USER")]
    pub(super) as_user: Option<String>,
    /// Impersonate this group. Repeat it for several
    #[arg(long, global = true, hide_short_help = true, value_name = "GROUP")]
    pub(super) as_group: Vec<String>,
    /// Impersonate this UID
    #[arg(long, global = true, hide_short_help = true, value_name = "UID")]
    pub(super) as_uid: Option<String>,
    #[arg(long, global = true, hide = true, value_name = "KEY=VALUE", value_parser = key_and_value)]
    pub(super) as_user_extra: Vec<(String, String)>,
    #[arg(long = "cluster", global = true, hide = true, value_name = "NAME")]
    pub(super) api_cluster: Option<String>,
    #[arg(long = "user", global = true, hide = true, value_name = "NAME")]
    pub(super) api_user: Option<String>,
    #[arg(short = 's', long = "server", global = true, hide = true, value_name = "URL")]
    pub(super) api_server: Option<String>,
    #[arg(long, global = true, hide = true, value_name = "URL")]
    pub(super) proxy_url: Option<String>,
    #[arg(long, global = true, hide = true, value_name = "NAME")]
    pub(super) tls_server_name: Option<String>,
    #[arg(long, global = true, hide = true, value_name = "FILE")]
    pub(super) certificate_authority: Option<String>,
    #[arg(long, global = true, hide = true, num_args = 0..=1, require_equals = true, default_missing_value = "true")]
    #[arg(value_parser = clap::builder::BoolishValueParser::new())]
    pub(super) insecure_skip_tls_verify: Option<bool>,
    #[arg(long, global = true, hide = true, value_name = "FILE")]
    pub(super) client_certificate: Option<String>,
    #[arg(long, global = true, hide = true, value_name = "FILE")]
    pub(super) client_key: Option<String>,
    #[arg(long = "token", global = true, hide = true, allow_hyphen_values = true, value_name = "TOKEN")]
    pub(super) api_token: Option<String>,
    #[arg(long = "username", global = true, hide = true, value_name = "NAME")]
    pub(super) api_username: Option<String>,
    #[arg(long = "password", global = true, hide = true, allow_hyphen_values = true, value_name = "PASSWORD")]
    pub(super) api_password: Option<String>,
    #[arg(short = 'v', long = "v", global = true, hide = true, value_name = "LEVEL")]
    pub(super) api_verbosity: Option<u8>,
    // These two accept the flags for kubectl's own cache, logs and checks, so that a script can pass one set of flags to both programs.
    #[arg(long = "cache-dir", global = true, hide = true, value_name = "VALUE")]
    #[arg(aliases = ["kuberc", "log-flush-frequency", "profile", "profile-output", "vmodule"])]
    _ignored_values: Vec<String>,
    #[arg(long = "disable-compression", global = true, hide = true, num_args = 0..=1, require_equals = true)]
    #[arg(aliases = ["match-server-version", "warnings-as-errors"], default_missing_value = "true")]
    _ignored_switches: Vec<String>,
}

/// Omits the values, of which some are secret.
impl std::fmt::Debug for KubectlFlags {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        formatter.debug_struct("KubectlFlags").finish_non_exhaustive()
    }
}

impl KubectlFlags {
    /// Returns the flags that select another API server or user than the context's. None is a credential.
    pub fn selectors(&self) -> impl Iterator<Item = (&'static str, Option<String>)> {
        let single = [
            ("server", &self.api_server),
            ("cluster", &self.api_cluster),
            ("user", &self.api_user),
            ("as", &self.as_user),
            ("as-uid", &self.as_uid),
        ];
        let groups = self.as_group.iter().map(|group| ("as-group", Some(group.clone())));
        single.into_iter().map(|(flag, value)| (flag, value.clone())).chain(groups)
    }

    /// Returns the name of a given flag that applies only to requests to the API server.
    pub fn first_given(&self) -> Option<&'static str> {
        let flags = [
            ("--as", self.as_user.is_some()),
            ("--as-group", !self.as_group.is_empty()),
            ("--as-uid", self.as_uid.is_some()),
            ("--as-user-extra", !self.as_user_extra.is_empty()),
            ("--cluster", self.api_cluster.is_some()),
            ("--user", self.api_user.is_some()),
            ("--server", self.api_server.is_some()),
            ("--proxy-url", self.proxy_url.is_some()),
            ("--tls-server-name", self.tls_server_name.is_some()),
            ("--certificate-authority", self.certificate_authority.is_some()),
            ("--insecure-skip-tls-verify", self.insecure_skip_tls_verify.is_some()),
            ("--client-certificate", self.client_certificate.is_some()),
            ("--client-key", self.client_key.is_some()),
            ("--token", self.api_token.is_some()),
            ("--username", self.api_username.is_some()),
            ("--password", self.api_password.is_some()),
            ("-v", self.api_verbosity.is_some()),
        ];
        flags.into_iter().find_map(|(flag, is_given)| is_given.then_some(flag))
    }
}

fn key_and_value(text: &str) -> Result<(String, String), &'static str> {
    let (key, value) = text.split_once('=').filter(|(key, _)| !key.is_empty()).ok_or("use KEY=VALUE")?;
    Ok((key.to_owned(), value.to_owned()))
}

//! Generates the reference page `docs/reference/node-flags.md` from the table of settings.

use std::fmt::Write;

use super::arguments::{TABLE, is_switch};

/// Renders the page. A test compares it with the committed file, and `KVNODE_BLESS=1 dev/cargo test --test process config::` updates
/// that.
pub fn markdown() -> String {
    let mut page = String::from(
        "# Settings of `kvnode`\n\n\
         Generated from the source (`node/core/src/config/arguments.rs`); a test keeps it up to date.\n\n\
         Every setting is a flag, an environment variable, and a field of the YAML file that `--config` (or `KVNODE_CONFIG`) names. The flag\n\
         overrides the variable, which overrides the file. `kvnode --print-config` prints the effective values and their sources.\n\n\
         - An unknown flag, an unknown field or an invalid value stops the process. The message names the setting and the remedy.\n\
         - A duration is numbers with the units `w`, `d`, `h`, `m`, `s` or `ms`, largest first: `1m30s`, `1.5h`, `7d`.\n\
         - A quantity is a whole number of bytes, or a number with a unit: `65536`, `64Ki`, `1.5Gi`.\n\
         - A boolean is `true` or `false`, `yes` or `no`, `on` or `off`, `1` or `0`, in any case. A bare `--flag` means `true`.\n\
         - Files are UTF-8, or UTF-16 with a byte order mark.\n\
         - The column *single-node* has the defaults with `--dev`, or with a `--name` but neither `--config` nor cluster settings.\n\n\
         | flag | variable | field | default | single-node | description |\n|---|---|---|---|---|---|\n",
    );
    for spec in TABLE {
        let cell = |value: Option<&str>| value.map_or(String::from("–"), |text| format!("`{text}`"));
        // A switch accepts a value only after `=`.
        let value = if is_switch(spec.placeholder) {
            "[=BOOL]".to_owned()
        } else {
            format!(" {}", spec.placeholder)
        };
        // Writing into a string does not fail.
        let _ = writeln!(
            page,
            "| `--{}{value}` | `{}` | `{}` | {} | {} | {} |",
            spec.flag,
            spec.variable,
            spec.field,
            cell(spec.default),
            cell(spec.single_node),
            spec.help.replace('|', "\\|")
        );
    }
    page.push_str(
        "\n## Other commands\n\n\
         `kvnode certs --out DIR [--cluster-id UUID] [--host HOST]…` generates the files that a cluster without Kubernetes needs: `ca.crt`, `ca.key`,\n\
         `tls.crt`, `tls.key` (members), `operator.crt`, `operator.key` (admin port), `jwt.pem` (signs tokens) and `jwks.json` (checks them).\n\
         It also generates the following, and adds those that an existing directory lacks: `data.crt`, `data.key` (data port), `data-ca.crt`,\n\
         `data-ca.key` (their authority), `token.key` (signs the tokens that members issue) and `access.json`. The directories `backup` and `transfer` hold\n\
         the certificates of `kvbackup`; they are added only where `ca.key` is. It never overwrites a file.\n\n\
         `kvnode dump-log --data-dir DIR [--from INDEX] [--to INDEX] [--values]` prints a stopped member's log as NDJSON; it only reads.\n\n\
         `kvnode salvage --data-dir DIR --tenant NAME` prints the readable records of a [damaged member](../operations/member-replacement.md#a-damaged-sole-voter).\n\n\
         `kvnode join-token --cluster-id UUID --signing-key FILE [--valid-for DURATION]` prints a single-use token that lets a new member join.\n",
    );
    page
}

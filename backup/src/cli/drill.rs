//! `kvbackup drill`.

use std::path::PathBuf;

use kvfleet_api::backup::MAX_AGE_VARIABLE;
use kvfleet_identity::Role;

use super::{
    report::{self, ReportArguments},
    source::SourceArguments,
    values::{self, MaxAge},
};
use crate::{
    catalog::Scope,
    drill::{self, DrillOptions, ScratchMember},
    error::Result,
    members::{MemberOptions, Members},
    progress::Progress,
};

#[derive(clap::Args)]
pub(super) struct Arguments {
    /// Drill this tenant. Repeatable. Default: all existing ones
    #[arg(long, value_name = "NAME", value_delimiter = ',')]
    tenant: Vec<String>,
    /// Fail if a tenant's newest recovery point is older than this. `none` accepts any age
    #[arg(long, env = MAX_AGE_VARIABLE, default_value = "1h", value_name = "DURATION", value_parser = values::max_age)]
    max_age: MaxAge,
    /// Start the scratch member with this program. Otherwise --member and --certs name an empty member and its operator's certificate
    #[arg(long, value_name = "PATH", required_unless_present = "member", conflicts_with_all = ["member", "certs"])]
    kvnode: Option<PathBuf>,
    #[command(flatten)]
    source: SourceArguments,
    #[command(flatten)]
    members: MemberOptions,
    #[command(flatten)]
    report: ReportArguments,
}

pub(super) async fn run(arguments: Arguments) -> Result<()> {
    let drill = async |progress: &Progress, stop| {
        let options = DrillOptions {
            tenants: arguments.tenant.clone(),
            max_age: arguments.max_age.0,
            member: match &arguments.kvnode {
                Some(program) => ScratchMember::Program(program.clone()),
                None => ScratchMember::Running(Members::new(&arguments.members, Role::Operator)?),
            },
            temp: arguments.source.temp_space()?,
        };
        let scope = Scope {
            is_unlimited: true,
            ..Scope::new(&arguments.tenant, None)
        };
        let backup = report::open(arguments.source.open(scope, progress.findings.clone()), &stop).await?;
        backup.mark_damage(drill::run(&backup, &options, progress, stop).await).await
    };
    arguments.report.run("Drilled", Progress::default(), drill).await
}

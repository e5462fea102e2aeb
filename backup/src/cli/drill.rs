//! `kvbackup drill`.

use std::path::PathBuf;

use kvfleet_identity::Role;

use super::{
    report::{self, ReportArguments},
    source::SourceArguments,
};
use crate::{
    drill::{self, DrillOptions, ScratchMember},
    error::Result,
    members::{MemberOptions, Members},
};

#[derive(clap::Args)]
pub(super) struct Arguments {
    /// Drill this tenant. Repeatable. Default: all existing ones
    #[arg(long, value_name = "NAME", value_delimiter = ',')]
    tenant: Vec<String>,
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
    let drill = async |progress: &_, stop| {
        let options = DrillOptions {
            tenants: arguments.tenant.clone(),
            member: match &arguments.kvnode {
                Some(program) => ScratchMember::Program(program.clone()),
                None => ScratchMember::Running(Members::new(&arguments.members, Role::Operator)?),
            },
            temp: arguments.source.temp_space()?,
        };
        let backup = report::open(&arguments.source, &stop).await?;
        drill::run(&backup, &options, progress, stop).await
    };
    arguments.report.run("Drilled", drill).await
}

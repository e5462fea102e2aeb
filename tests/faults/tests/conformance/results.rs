//! Tests of the Rust types that carry a member's response. The scenarios compare only its JSON.

use anyhow::{Context, bail};
use kvfleet_api::Code;
use kvfleet_client::data::{Error, ExportOptions, OnConflict, PutOptions};
use kvfleet_faults::harness;

use crate::runner::{Member, Route};

#[test]
fn failed_login_has_its_own_code() {
    harness::run(async {
        let member = Member::start(Route::Direct)?;
        let client = member.client("team").await?;

        match client.login("nobody", "correct horse battery").await {
            Err(Error::Refused(problem)) => assert_eq!(problem.code, Code::LoginFailed),
            other => bail!("{other:?}"),
        }
        Ok(())
    });
}

#[test]
fn record_from_an_export_is_imported_with_its_timestamp() {
    harness::run(async {
        let member = Member::start(Route::Direct)?;
        let source = member.client("acme").await?;
        let target = member.client("team").await?;
        let at = |timestamp| PutOptions {
            timestamp: Some(timestamp),
            ..PutOptions::default()
        };
        source.put("a", "one", &at(1_700_000_000_000)).await?;

        let mut export = source.export_records(ExportOptions::default());
        let mut import = target.import_records(OnConflict::Fail);
        import.add(export.next().await?.context("the export is empty")?).await?;
        import.finish().await?;

        match target.put("a", "late", &at(1_699_999_999_999)).await {
            Err(Error::Refused(problem)) => assert_eq!(problem.current_timestamp, Some(1_700_000_000_000)),
            other => bail!("{other:?}"),
        }
        Ok(())
    });
}

//! `GET /admin/members`: this member's status and its view of the group.

use axum::{Json, extract::State};
use kvfleet_api::admin::MemberReport;

use super::context::{AdminContext, storage_used};
use crate::runtime::{memory, threads};

pub(super) async fn report(State(member): State<AdminContext>) -> Json<MemberReport> {
    let status = member.group.status();
    let view = member.views.latest();
    let restart = (memory::needs_restart() || threads::needs_restart()).then_some(MemberReport::MEMORY_LIMIT_LOWERED);
    Json(MemberReport {
        cluster_id: member.identity.cluster.to_string(),
        shard: member.identity.shard,
        id: member.identity.member,
        name: member.name.to_string(),
        version: env!("CARGO_PKG_VERSION").to_owned(),
        format: member.identity.format,
        state: member.health.member_state(status.state),
        reason: restart.map(str::to_owned),
        role: status.role,
        ready: member.health.is_ready(),
        fenced: Some(member.group.is_fenced()),
        term: status.term,
        leader: status.leader,
        last_log_index: status.last_log_index,
        last_log_term: member.log.last().map(|last| last.term),
        trust: Some(member.tls.trust()),
        applied_index: view.applied().map(|applied| applied.index),
        applied_revision: view.revision(),
        members: member.group.member_statuses(),
        change: member.group.running_change(),
        level: view.applied().map(|_| view.level().0),
        level_held_by: member.group.level_held_by(),
        supported_levels: member.supported_levels(),
        storage_used: storage_used(&member.data_dir).await,
        disk: member.group.disk_headroom(),
        tenants: u64::try_from(view.active_tenants()).unwrap_or(u64::MAX),
    })
}

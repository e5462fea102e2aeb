name: a-ca-is-rolled-out-untested
proves: a CA whose certificates fail a handshake reaches no member
file: operator/src/cluster/pki/trust.rs
find: "test_handshakes(&self.validated.cluster_id, &hosts)"
replace: "test_handshakes(&self.validated.cluster_id, &[])"
check: [cargo, test, --locked, -p, kvfleet-operator, --test, fleet, --, ca_is_rolled_out_only]
---
name: a-changed-quantity-counts-as-equal
proves: only equal values keep their earlier notation
file: operator/src/cluster/notation.rs
find: "are_equal(&values(&candidate, defaults), &values(spec, defaults))"
replace: "are_equal(&values(spec, defaults), &values(spec, defaults))"
check: [cargo, test, --locked, -p, kvfleet-operator, --lib, --, other_values_are_rolled_out]
---
name: a-claim-grows-above-the-maximum
proves: autoGrow stops at its maximum
file: operator/src/cluster/plan/volumes/growth.rs
find: |2-
  larger.min(policy
replace: |2-
  larger.max(policy
check: [cargo, test, --locked, -p, kvfleet-operator, --lib, --, full_volume_grows_all_volumes_once_up_to_the_maximum]
---
name: a-claim-is-deleted-without-a-majority
proves: a lost claim is deleted only while a majority has the data
file: operator/src/cluster/plan/volumes/loss.rs
find: |2-
  pod) * 2 >
replace: |2-
  pod) * 3 >
check: [cargo, test, --locked, -p, kvfleet-operator, --lib, --, lost_claim_is_deleted_only_if_a_majority_has_the_data]
---
name: a-claim-of-another-cluster-is-managed
proves: another cluster's claim is neither expanded nor deleted
file: operator/src/cluster/observe/volumes.rs
find: |2-
  id.is_some() && claims
replace: |2-
  id.is_some() || claims
check: [cargo, test, --locked, -p, kvfleet-operator, --lib, --, only_claims_with_matching_name_and_id_count]
---
name: a-closed-window-lets-restarts-through
proves: no restart begins outside the maintenance window
file: operator/src/cluster/plan/rollout.rs
find: "|window| window.is_open(observed.now)"
replace: "|window| window.is_open(observed.now) || true"
check: [cargo, test, --locked, -p, kvfleet-operator, --lib, --, "cluster::simulator::model::rollouts::window_delays_rollout_but_not_replacement"]
---
name: a-copy-of-a-claim-is-adopted
proves: a claim belongs to the cluster only if its name matches exactly
file: operator/src/cluster/observe/claims.rs
find: |2-
  names.claim(names.shard(), *ordinal) == claim
replace: |2-
  claim.contains(&names.claim(names.shard(), *ordinal))
check: [cargo, test, --locked, -p, kvfleet-operator, --lib, --, "cluster::observe::claims::"]
---
name: a-cordoned-member-takes-over
proves: leadership does not move between cordoned nodes
file: operator/src/cluster/plan/volumes/drain.rs
find: "!infra.cordoned.contains(pod) &&"
replace: |2-
  pod != leader &&
check: [cargo, test, --locked, -p, kvfleet-operator, --lib, --, leadership_moves_only]
---
name: a-failed-template-stays-in-the-statefulset
proves: a pod that is lost during a failed rollout returns on the last good template
file: operator/src/cluster/plan/rollout.rs
find: "let has_failed = stuck(observed).is_some() ||"
replace: "let has_failed = hash.is_empty() ||"
check: [cargo, test, --locked, -p, kvfleet-operator, --lib, --, "cluster::simulator::model::rollouts::pod_lost_during_stuck_rollout_gets_last_good_template"]
---
name: a-fence-is-lost-with-its-kvcluster
proves: the claims record the fence of a rebuild
file: operator/src/cluster/execute/fence.rs
find: "ANNOTATION_FENCE: json!(self).to_string(), "
replace: "ANNOTATION_FENCE: self.serial.to_string(), "
check: [cargo, test, --locked, -p, kvfleet-operator, --lib, --, recreated_cluster_finds_each_fence_on_any_claim_of_its_shard]
---
name: a-fenced-member-is-restarted
proves: a fenced member is not restarted
file: operator/src/cluster/plan/budget.rs
find: "self.input.fenced.contains(&slot.pod)"
replace: "slot.pod.is_empty()"
check: [cargo, test, --locked, -p, kvfleet-operator, --lib, --, "cluster::simulator::model::rollouts::fenced_member_is_not_restarted_and_counts_toward_quorum"]
---
name: a-foreign-optional-object-is-deleted
proves: a disabled optional object is deleted only if it belongs to this cluster
file: operator/src/cluster/apply/optional.rs
find: |2-
  owner.uid == validated.owner.uid
replace: |2-
  owner.name == validated.owner.name
check: [cargo, test, --locked, -p, kvfleet-operator, --lib, --, "cluster::apply::optional::"]
---
name: a-group-without-a-statefulset-has-no-pods
proves: a group whose StatefulSet is deleted keeps the pods that its data needs
file: operator/src/cluster/observe/sizing.rs
find: "existing.max(claims::required_pods(names, id, claims))"
replace: "existing.max(claims::required_pods(names, id.filter(|_| false), claims))"
check: [cargo, test, --locked, -p, kvfleet-operator, --lib, --, "cluster::observe::sizing::tests::size_without_set_covers_own_claims"]
---
name: a-leftover-claim-is-deleted
proves: a claim that an earlier operator's scale-down left is kept
file: operator/src/cluster/observe/volumes.rs
find: "ordinal >= count"
replace: "ordinal > count"
check: [cargo, test, --locked, -p, kvfleet-operator, --lib, --, only_claims_that_this_operator]
---
name: a-live-voter-leaves-while-another-is-missing
proves: a live voter is removed only while every remaining voter is reachable and caught up
file: operator/src/cluster/plan/membership.rs
find: "        Some(blocked_by) if next.voter => Some("
replace: "        Some(blocked_by) if next.voter && !next.reachable => Some("
check: [cargo, test, --locked, -p, kvfleet-operator, --lib, --, "membership::"]
---
name: a-lost-node-fails-a-rollout
proves: a pod whose volume is lost does not count against its template
file: operator/src/cluster/plan/rollout.rs
find: "!skipped.contains(&member.pod)"
replace: "skipped.contains(&member.pod) || true"
check: [cargo, test, --locked, -p, kvfleet-operator, --lib, --, lost_node_does_not_fail_the_rollout]
---
name: a-lost-quorum-is-a-missing-member
proves: Ready reports a lost quorum, and a lasting one sets Stalled
file: operator/src/cluster/status/conditions.rs
find: "&& is_about_members {"
replace: "&& !is_about_members {"
check: [cargo, test, --locked, -p, kvfleet-operator, --lib, --, lasting_quorum_loss_sets_stalled]
---
name: a-member-ignores-the-limit-range
proves: the default resources of a member fit the LimitRanges
file: operator/src/cluster/observe/fetch.rs
find: "Ok(ranges) => observed.infra.limit_ranges = ranges,"
replace: "Ok(ranges) => drop(ranges),"
check: [cargo, test, --locked, -p, kvfleet-operator, --test, fleet, --, members_fit_the_limit_range]
---
name: a-member-is-evicted-despite-a-quota
proves: no member is evicted while a quota forbids its new pod
file: operator/src/cluster/observe/admission.rs
find: "if added > 0.0 && needed > hard {"
replace: "if added < 0.0 && needed > hard {"
check: [cargo, test, --locked, -p, kvfleet-operator, --test, fleet, --, member_is_not_evicted_while_a_quota]
---
name: a-new-data-ca-is-served-at-once
proves: a certificate of another CA is served only after the overlap
file: operator/src/cluster/plan/tls.rs
find: "latest.min(since + input.overlap)"
replace: "latest.min(since)"
check: [cargo, test, --locked, -p, kvfleet-operator, --lib, --, "cluster::plan::tls"]
---
name: a-new-default-restarts-pods
proves: a default that a newer operator adds changes no spec hash
file: operator/src/cluster/spec_hash.rs
find: |2-
  json!({"storage": {"size": "1Gi"}})
replace: |2-
  json!({"storage": {"size": "1Gi"}, "spread": "Required"})
check: [cargo, test, --locked, -p, kvfleet-operator, --lib, --, "cluster::objects::platform_tests::"]
---
name: a-new-leader-counts-members-as-dead
proves: a member that a new leader has not reached yet is not removed as dead
file: operator/src/cluster/plan/membership.rs
find: "group.reaches_majority().then(|| remove(dead))"
replace: "Some(remove(dead))"
check: [cargo, test, --locked, -p, kvfleet-operator, --lib, --, "cluster::plan::membership::"]
---
name: a-pod-that-was-ready-is-recreated
proves: a pod that has been ready is not recreated, even if the spec has changed
file: operator/src/cluster/plan/recreate.rs
find: |2-
          outdated && pod.never_ready && !pod.deleting && is_idle()
replace: |2-
          outdated && !pod.deleting && is_idle()
check: [cargo, test, --locked, -p, kvfleet-operator, --lib, --, "cluster::plan::recreate::tests"]
---
name: a-pod-waits-for-a-deleted-claim
proves: the model finds a lost node that is never replaced
file: operator/src/cluster/plan/volumes/loss.rs
find: "claim_missing.first()"
replace: "claim_missing.get(1)"
check: [cargo, test, --locked, -p, kvfleet-operator, --lib, --, plan_is_safe_and_converges_under_random_faults]
---
name: a-primary-is-evicted-while-it-leads
proves: leadership is transferred before a restart
file: operator/src/cluster/plan/restart.rs
find: "Action::TransferLeadership(pod)\n    } else {"
replace: "Action::Evict(pod)\n    } else {"
check: [cargo, test, --locked, -p, kvfleet-operator, --lib, --, "followers_restart_in_sequence_and_primary_last"]
---
name: a-primary-restarts-before-a-follower
proves: a rollout changes the primary only once
file: operator/src/cluster/plan/restart.rs
find: "            is_leader(slot),"
replace: "            is_leader(slot) && false,"
check: [cargo, test, --locked, -p, kvfleet-operator, --lib, --, primary_restarts_last_whatever_its_ordinal]
---
name: a-quarantined-member-is-released-too-early
proves: a quarantined member is released only while all other voters are caught up
file: operator/src/cluster/plan/budget.rs
find: "if !(voter.reachable && voter.caught_up) {"
replace: "if !voter.reachable {"
check: [cargo, test, --locked, -p, kvfleet-operator, --lib, --, "membership::"]
---
name: a-reachable-member-is-recreated
proves: a pod whose member is in the group, or is forming it, is not recreated
file: operator/src/cluster/plan/recreate.rs
find: |2-
          (Some(report), _) => report.state == MemberState::Blank && formation != Formation::Intended,
replace: |2-
          (Some(report), _) => report.state != MemberState::Draining,
check: [cargo, test, --locked, -p, kvfleet-operator, --lib, --, "cluster::plan::recreate::tests"]
---
name: a-rebuild-accepts-any-id
proves: only the id of the cluster acknowledges a loss
file: operator/src/cluster/status/rebuild.rs
find: "observed.status.cluster_id.as_ref() != Some(&request.acknowledge_data_loss)"
replace: "false"
check: [cargo, test, --locked, -p, kvfleet-operator, --lib, --, acknowledgement_must_match_the_cluster_id]
---
name: a-rebuild-fires-at-a-later-loss
proves: a rebuild request is decided once, and is not kept for a later loss
file: operator/src/cluster/status/rebuild.rs
find: "request == Some(&record.request)"
replace: "false"
check: [cargo, test, --locked, -p, kvfleet-operator, --lib, --, request_is_not_kept_for_a_later_loss]
---
name: a-rebuild-fires-in-a-new-kvcluster
proves: a rebuild request left in a manifest is ignored when the KvCluster is recreated
file: operator/src/cluster/status/rebuild.rs
find: "available.is_empty() ||"
replace: "available.is_empty() &&"
check: [cargo, test, --locked, -p, kvfleet-operator, --lib, --, request_in_a_new_kvcluster_is_ignored]
---
name: a-rebuild-ignores-a-quorum
proves: a group with a majority is not rebuilt
file: operator/src/cluster/plan/rebuild.rs
find: "present.count() * 2 >"
replace: "present.count() >"
check: [cargo, test, --locked, -p, kvfleet-operator, --lib, --, group_that_may_have_a_quorum_is_not_rebuilt]
---
name: a-rebuild-spares-unreachable-pods
proves: unreachable pods are fenced too
file: operator/src/cluster/plan/rebuild.rs
find: ".is_none_or("
replace: ".is_some_and("
check: [cargo, test, --locked, -p, kvfleet-operator, --lib, --, other_members_are_fenced_before_the_rebuild_starts]
---
name: a-rebuild-takes-the-longest-log
proves: the survivor is chosen by term first
file: operator/src/cluster/plan/rebuild.rs
find: "(best.last_log_term, best.last_log_index)"
replace: "best.last_log_index"
check: [cargo, test, --locked, -p, kvfleet-operator, --lib, --, newest_log_wins_over_longest]
---
name: a-reconcile-error-is-not-reported
proves: a cluster is never Ready while an error keeps its spec from being applied
file: operator/src/cluster/status/conditions.rs
find: |2-
              Some(failure) if !self.is_transient(failure) => return yes(Reason::APPLYING, not_applied(failure)),
              _ => {}
          }
          if forming {
replace: |2-
              _ => {}
          }
          if forming {
check: [cargo, test, --locked, -p, kvfleet-operator, --lib, --, "cluster::status::tests::any_error_clears_ready_and_permanent_errors_degrade_immediately"]
---
name: a-recorded-eviction-does-not-count
proves: an eviction counts against the budget before any cache shows it
file: operator/src/cluster/plan/budget.rs
find: "if is_restarting || "
replace: "if is_restarting && "
check: [cargo, test, --locked, -p, kvfleet-operator, --lib, --, "cluster::simulator::model::rollouts::eviction_counts_before_it_is_observed"]
---
name: a-rejected-certificate-is-kept
proves: a certificate that no peer accepts is replaced without the admin channel
file: operator/src/cluster/plan/trust.rs
find: "own.is_valid_under(cert, input.now)"
replace: "own.is_signed_by(cert)"
check: [cargo, test, --locked, -p, kvfleet-operator, --lib, --, rotation_replaces_at_once_only]
---
name: a-reported-leader-is-not-confirmed
proves: no pod is removed on the report of a member that others name as leader but that does not report itself as leader
file: operator/src/cluster/observe/members.rs
find: |2-
              .find(|member| member.pod == leader.name && member.report.is_none())?;
replace: |2-
              .find(|member| member.pod == leader.name)?;
check: [cargo, test, --locked, -p, kvfleet-operator, --lib, --, "cluster::observe::sizing::tests::scales_up_immediately_and_down_after_members_leave"]
---
name: a-restart-destroys-the-only-copy
proves: no restart destroys the only copy on a deleted claim
file: operator/src/cluster/observe/volumes.rs
find: |2-
  && volume.in_use &&
replace: |2-
  && !volume.in_use &&
check: [cargo, test, --locked, -p, kvfleet-operator, --lib, --, only_copy_is_not_restarted_but_can_scale_out]
---
name: a-restart-waits-for-no-one
proves: no member is restarted while another is not ready
file: operator/src/cluster/plan/budget.rs
find: "slot.pod_is(|flags| flags.ready)"
replace: "slot.pod_is(|flags| flags.running)"
check: [cargo, test, --locked, -p, kvfleet-operator, --lib, --, "cluster::plan::restart"]
---
name: a-returned-node-counts-as-deleted
proves: the grace period of a missing node restarts when the node is found again
file: operator/src/cluster/observe/missing_nodes.rs
find: "is_missing.then(|| previous.unwrap_or(at))"
replace: "previous.or(is_missing.then_some(at))"
check: [cargo, test, --locked, -p, kvfleet-operator, --lib, --, node_is_deleted_after_ten_seconds_of_continuous_absence]
---
name: a-rewritten-image-is-adopted
proves: an image that an admission webhook wrote is not mistaken for the template's
file: operator/src/cluster/observe/pods.rs
find: "image) == *hash)"
replace: "image).len() == hash.len())"
check: [cargo, test, --locked, -p, kvfleet-operator, --lib, --, running_image_ignores_admission_rewrite]
---
name: a-rollback-of-the-ca-waits
proves: going back to a CA that the members trust waits for none of them
file: operator/src/cluster/plan/trust.rs
find: "is_rollback || !trusted"
replace: "is_rollback && !trusted"
check: [cargo, test, --locked, -p, kvfleet-operator, --lib, --, rollback_to_the_old_ca_waits_for_no_member]
---
name: a-rotation-skips-unreachable-pods
proves: the model finds pods that do not trust each other
file: operator/src/cluster/execute/trust.rs
find: "None => LoadedTls::NoResponse,"
replace: "None => return None,"
check: [cargo, test, --locked, -p, kvfleet-operator, --lib, --, plan_is_safe_and_converges_under_random_faults]
---
name: a-rotation-waits-for-no-backup-agent
proves: a backup agent and the members trust each other throughout a CA rotation
file: operator/src/cluster/plan/trust.rs
find: "input.clients_have_loaded || action == Action::Replace"
replace: "input.clients_have_loaded || action != Action::Replace"
check: [cargo, test, --locked, -p, kvfleet-operator, --lib, --, backup_agent_and_members_trust_each_other]
---
name: a-rotation-waits-for-no-member
proves: each step of a rotation waits until every member has loaded the one before
file: operator/src/cluster/plan/trust.rs
find: "input.lagging().next().is_none()"
replace: "true"
check: [cargo, test, --locked, -p, kvfleet-operator, --lib, --, all_parties_trust_each_other_throughout_a_rotation]
---
name: a-serving-pod-is-force-deleted
proves: a member that the primary can reach keeps its pod, even if its node is deleted
file: operator/src/cluster/plan/volumes/loss.rs
find: "!group.is_reachable(pod) && "
replace: ""
check: [cargo, test, --locked, -p, kvfleet-operator, --lib, --, pod_on_deleted_node_is_force_deleted_only_if_safe]
---
name: a-shard-is-added-beside-old-members
proves: no shard is added to a cluster below the floor
file: operator/src/cluster/shards.rs
find: |2-
  level >= LEVEL_FLOOR
replace: |2-
  level >= 1
check: [cargo, test, --locked, -p, kvfleet-operator, --lib, --, "cluster::shards::"]
---
name: a-shard-with-data-is-left-out
proves: a recreated cluster runs every shard that has data
file: operator/src/cluster/shards.rs
find: |2-
  last_with_data(cluster, status, claims)
replace: |2-
  last_with_data(cluster, status, claims).filter(|_| false)
check: [cargo, test, --locked, -p, kvfleet-operator, --lib, --, "cluster::shards::"]
---
name: a-signing-key-is-dropped-while-secrets-need-it
proves: the old signing key stays until every Tenant's Secrets are signed with the new one
file: operator/src/cluster/pki/signing_key/plan.rs
find: "if input.overlap.is_zero() && tenants.stalled_for"
replace: "if tenants.stalled_for"
check: [cargo, test, --locked, -p, kvfleet-operator, --lib, --, "old_key_is_dropped_only_after_all_secrets_and_the_overlap"]
---
name: a-signing-key-signs-before-members-have-it
proves: a new signing key signs only after every member reports it
file: operator/src/cluster/pki/signing_key/plan.rs
find: "LoadedKeys::NoResponse => true,"
replace: "LoadedKeys::NoResponse => false,"
check: [cargo, test, --locked, -p, kvfleet-operator, --lib, --, "new_key_signs_only_after_every_member_reports_it"]
---
name: a-spec-that-cannot-run-is-rolled-out
proves: a stored value with which no pod can run restarts no member
file: operator/src/cluster/runnable.rs
find: 'template::restore(&validated, good)'
replace: 'template::restore(&validated, good).and(Some(validated))'
check: [cargo, test, --locked, -p, kvfleet-operator, --lib, --, "cluster::runnable::"]
---
name: a-stale-cache-leaves-a-binding-without-owner
proves: the RoleBinding for Secrets is deleted with its KvCluster, even if the cache was stale
file: operator/src/cluster/pki.rs
find: '.chain([own])'
replace: '.chain(std::iter::repeat_n(own, 0))'
check: [cargo, test, --locked, -p, kvfleet-operator, --lib, --, binding_is_owned_by_cluster_missing_from_cache]
---
name: a-stale-claim-gets-a-pod
proves: a recreated KvCluster gets no pod for a claim that exists only in a cache
file: operator/src/cluster/observe/live_claims.rs
find: "surplus(claim).is_none() || live"
replace: "surplus(claim) != Some(0) || live"
check: [cargo, test, --locked, -p, kvfleet-operator, --test, fleet, --, stale_claims_get_no_pods]
---
name: a-stale-kvcluster-is-obeyed
proves: no step is taken for a KvCluster that the API server has a later version of
file: operator/src/cluster/shards.rs
find: "stored.metadata.resource_version == version(cluster, self.written.as_ref())"
replace: "stored.metadata.resource_version.is_some() || version(cluster, None).is_some()"
check: [cargo, test, --locked, -p, kvfleet-operator, --test, fleet, --, cache_from_before_scale_out]
---
name: a-stray-ca-is-propagated
proves: a CA that was added to one Secret manually does not reach the other
file: operator/src/cluster/plan/trust.rs
find: "bundles.iter().all("
replace: "bundles.iter().any("
check: [cargo, test, --locked, -p, kvfleet-operator, --lib, --, extra_ca_in_one_secret_is_removed]
---
name: a-stuck-tenant-keeps-a-leaked-key-valid
proves: with an overlap of zero, no Tenant blocks the removal of the old signing key
file: operator/src/cluster/pki/signing_key/plan.rs
find: "tenants.stalled_for >= TENANT_TIMEOUT"
replace: "tenants.stalled_for >= TENANT_TIMEOUT.max(Duration::MAX)"
check: [cargo, test, --locked, -p, kvfleet-operator, --lib, --, "stuck_tenant_does_not_keep_a_leaked_key_valid"]
---
name: a-successor-is-evicted
proves: only the observed pod is evicted, not a replacement with the same name
file: operator/src/cluster/execute/pods.rs
find: "if live.is_none_or(|live| live.metadata.uid != info.uid) {"
replace: "let _ = info; let info = live.map(|live| live.metadata).unwrap_or_default(); if info.uid.is_none() {"
check: [cargo, test, --locked, -p, kvfleet-operator, --test, fleet, --, stale_pod_does_not_get_its_replacement]
---
name: a-surplus-claim-is-deleted-too-early
proves: a claim that a scale-down left is kept while a voter is missing
file: operator/src/cluster/plan/volumes/loss.rs
find: "is_healthy.then("
replace: "(is_healthy || true).then("
check: [cargo, test, --locked, -p, kvfleet-operator, --lib, --, surplus_claim_is_deleted_last_and_only_in_a_healthy_group]
---
name: a-switchover-runs-in-another-term
proves: a switchover runs only in the term that it names
file: operator/src/cluster/plan/switchover.rs
find: if term != request.term {
replace: if term != request.term && from.is_some() {
check: [cargo, test, --locked, -p, kvfleet-operator, --lib, --, "switchover_for_another_term_is_refused"]
---
name: a-users-request-is-lowered
proves: a user's own expansion of a claim is not withdrawn
file: operator/src/cluster/plan/volumes/growth.rs
find: "volume.is_own_request && !is_rejected"
replace: "!is_rejected"
check: [cargo, test, --locked, -p, kvfleet-operator, --lib, --, reverted_expansion_is_lowered_as_far_as_kubernetes_allows]
---
name: a-withdrawn-fence-returns
proves: the most recently written fence wins
file: operator/src/cluster/execute/fence.rs
find: "|(_, record)| record.serial"
replace: "|(_, record)| record.order.term"
check: [cargo, test, --locked, -p, kvfleet-operator, --lib, --, latest_fence_wins_after_crash_between_two_claims]
---
name: a-zonal-volume-counts-as-local
proves: a network volume is never deleted because its node is lost
file: operator/src/cluster/observe/nodes.rs
find: |2-
  "In" && names_a_node
replace: |2-
  "In" || names_a_node
check: [cargo, test, --locked, -p, kvfleet-operator, --lib, --, only_single_node_affinity_makes_volume_local]
---
name: an-edited-pod-counts-as-current
proves: a pod of a manually edited template is outdated
file: operator/src/cluster/observe/pods.rs
find: "contains_key(ANNOTATION_EDITED)"
replace: "is_empty()"
check: [cargo, test, --locked, -p, kvfleet-operator, --lib, --, only_pods_of_edited_template_are_outdated]
---
name: an-edited-size-is-not-bounded
proves: an edited pod count is capped at the maximum for a cluster
file: operator/src/cluster/observe/sizing.rs
find: "recorded.or(set_size).map(|pods| pods.min(MAX_PODS))"
replace: "recorded.or(set_size)"
check: [cargo, test, --locked, -p, kvfleet-operator, --lib, --, "cluster::observe::sizing::tests::edited_pod_count_is_bounded"]
---
name: an-election-is-a-lost-member
proves: members that respond without a leader are not reported as missing while an election may be in progress
file: operator/src/cluster/status/conditions.rs
find: "&& !(in_election && is_member(polled))"
replace: "&& !(in_election && is_member(polled) && member.ready)"
check: [cargo, test, --locked, -p, kvfleet-operator, --lib, --, "cluster::status::tests::election_keeps_available_for_the_grace_period"]
---
name: an-exposed-cluster-accepts-plain-text
proves: a new cluster behind a load balancer requires TLS
file: operator/src/cluster/pki/access.rs
find: "ServiceType::LoadBalancer => TlsMode::Required"
replace: "ServiceType::LoadBalancer => TlsMode::Optional"
check: [cargo, test, --locked, -p, kvfleet-operator, --lib, --, unset_mode_is_that_of_an_existing_cluster]
---
name: an-image-below-the-level-is-rolled-out
proves: an image that cannot read the data restarts no member
file: operator/src/cluster/plan/rollout.rs
find: "if level > max_level"
replace: "if level > max_level + 1"
check: [cargo, test, --locked, -p, kvfleet-operator, --lib, --, "cluster::simulator::model::rollouts::image_that_cannot_read_the_data_restarts_no_member"]
---
name: an-unreachable-member-counts-as-a-lost-node
proves: an unreachable member on an existing node keeps its pod
file: operator/src/cluster/observe/missing_nodes.rs
find: "node}\")))?.is_none())"
replace: "node}\")))?.is_none() || !node.is_empty())"
check: [cargo, test, --locked, -p, kvfleet-operator, --test, fleet, --, pod_is_force_deleted_only]
---
name: an-upgrade-changes-the-tls-mode
proves: a cluster without a mode in its spec keeps the one that it serves
file: operator/src/cluster/pki/access.rs
find: "spec.tls.mode.or(existing)"
replace: "spec.tls.mode.or(existing.filter(|mode| *mode != TlsMode::Off))"
check: [cargo, test, --locked, -p, kvfleet-operator, --test, fleet, --, new_cluster_encrypts_and_an_existing_one_keeps_its_mode]
---
name: an-upgrade-raises-the-requests
proves: a cluster of an earlier release keeps its default requests
file: operator/src/cluster/observe/pod_defaults.rs
find: ".or(of_set).or(of_pod).unwrap_or(without_record)"
replace: ".or(of_set.and(of_pod).and(None)).unwrap_or(without_record)"
check: [cargo, test, --locked, -p, kvfleet-operator, --lib, --, only_a_new_cluster_gets_the_standard_defaults]
---
name: any-secret-is-copied-to-members
proves: tls.secretName cannot expose a Secret of another type
file: operator/src/cluster/pki/data_certificate.rs
find: "secret.type_.as_deref() != Some(SECRET_TYPE)"
replace: "secret.type_.is_none()"
check: [cargo, test, --locked, -p, kvfleet-operator, --lib, --, "unusable_secret_is_rejected"]
---
name: claim-evictions-exceed-the-budget
proves: members on deleted claims are evicted one at a time
file: operator/src/cluster/plan/volumes/loss.rs
find: |2-
  if is_guarded && let
replace: |2-
  if is_guarded && !serves && let
check: [cargo, test, --locked, -p, kvfleet-operator, --lib, --, members_on_deleted_claims]
---
name: hibernation-drops-a-deleted-claim
proves: pods are not stopped while only they keep a claim
file: operator/src/cluster/observe/hibernation.rs
find: "pods().any(|pod| !pod.deleting)"
replace: "pods().any(|pod| pod.deleting)"
check: [cargo, test, --locked, -p, kvfleet-operator, --lib, --, deleted_claim_blocks_hibernation]
---
name: inherited-metadata-removes-reserved-keys
proves: inherited metadata never removes the operator's labels or annotations from a claim
file: operator/src/cluster/objects/inherited.rs
find: |2-
  .filter(|key| !is_reserved(key))
replace: |2-
  .filter(|key| !is_reserved(key) || !key.is_empty())
check: [cargo, test, --locked, -p, kvfleet-operator, --lib, --, "cluster::objects::inherited::"]
---
name: initial-restore-applies-to-a-running-cluster
proves: initialRestore has no effect on a cluster that was formed without it
file: operator/src/cluster/initial_restore.rs
find: "return observed.status.initial_restore.is_some();"
replace: "return true;"
check: [cargo, test, --locked, -p, kvfleet-operator, --lib, --, wait_begins_only_in_a_new_cluster]
---
name: issuer-keys-outlive-a-change-of-url
proves: the keys of an issuer never verify the tokens of another URL
file: operator/src/cluster/pki/issuers.rs
find: "stored.url == issuer.url"
replace: "stored.name == issuer.name"
check: [cargo, test, --locked, -p, kvfleet-operator, --lib, --, "keys_are_dropped_with_their_issuer_or_its_url"]
---
name: keys-are-deleted-with-their-kvcluster
proves: the CA and the token signing key are kept as long as the volumes
file: operator/src/cluster/pki/store.rs
find: |2-
      if validated.when_deleted == WhenDeleted::Delete {
          return Vec::new();
      }
      let owner
replace: |2-
      if validated.when_deleted != WhenDeleted::Delete {
          return Vec::new();
      }
      let owner
check: [cargo, test, --locked, -p, kvfleet-operator, --lib, --, "cluster::pki::store::tests"]
---
name: only-cached-pods-get-an-owner
proves: a pod that is missing from the cache is also deleted with its KvCluster while the StatefulSet is being replaced
file: operator/src/cluster/execute/volumes.rs
find: "for pod in pods {"
replace: "for pod in pods.into_iter().take(observed.members.iter().flat_map(|member| &member.pod_info).count()) {"
check: [cargo, test, --locked, -p, kvfleet-operator, --test, fleet, --, stale_pods_leave_no_pod]
---
name: plain-http-ends-before-clients-follow
proves: members drop a protocol only after clients have had time to follow their Secrets
file: operator/src/cluster/plan/tls.rs
find: "advertised == input.desired && mode_time.is_some_and(|time| time <= input.now)"
replace: "advertised == input.desired && mode_time.is_some()"
check: [cargo, test, --locked, -p, kvfleet-operator, --lib, --, "cluster::plan::tls"]
---
name: pods-without-a-statefulset-are-not-members
proves: a Secret that members use is not recreated because the StatefulSet is missing
file: operator/src/cluster/observe/pods.rs
find: "observed.has_stateful_set || (has_formation && observed"
replace: "observed.has_stateful_set || (!has_formation && observed"
check: [cargo, test, --locked, -p, kvfleet-operator, --lib, --, "cluster::observe::pods::tests::orphaned_pods_are_members_unless_of_earlier_cluster"]
---
name: shards-roll-together
proves: a shard restarts no member before the earlier ones run the spec
file: operator/src/cluster/plan/rollout.rs
find: "find(|other| other.is_rolling)"
replace: "find(|other| other.is_rolling && false)"
check: [cargo, test, --locked, -p, kvfleet-operator, --lib, --, "cluster::shards::"]
---
name: steady-state-poll-misses-an-unreachable-follower
proves: a follower that the primary can no longer reach ends the steady state
file: operator/src/cluster/steady_state.rs
find: "age < MAX_SILENCE_MS"
replace: "age < MAX_SILENCE_MS * 1_000"
check: [cargo, test, --locked, -p, kvfleet-operator, --lib, --, "cluster::steady_state::tests::"]
---
name: the-data-port-is-open-to-all
proves: the NetworkPolicy allows only what the spec requests
file: operator/src/cluster/objects/network_policy.rs
find: |2-
  type_ != ServiceType::ClusterIP
replace: |2-
  type_ != ServiceType::LoadBalancer
check: [cargo, test, --locked, -p, kvfleet-operator, --lib, --, "cluster::objects::platform_tests::"]
---
name: the-old-data-ca-is-dropped-early
proves: the old CA is advertised until every member serves the new certificate
file: operator/src/cluster/plan/tls.rs
find: "    if !all_have_loaded {"
replace: "    if all_have_loaded && before.ca_bundle.is_none() {"
check: [cargo, test, --locked, -p, kvfleet-operator, --lib, --, "cluster::plan::tls"]
---
name: the-secret-of-other-data-is-used
proves: the keys of another cluster's data are neither used nor overwritten
file: operator/src/cluster/pki/store.rs
find: |2-
          Some(id) if *id == validated.cluster_id => Ok(()),
replace: |2-
          Some(_) => Ok(()),
check: [cargo, test, --locked, -p, kvfleet-operator, --lib, --, "cluster::pki::store::tests"]
---
name: tls-changes-ignore-outdated-secrets
proves: a change of TLS waits until the Tenants' Secrets are written
file: operator/src/cluster/plan/tls.rs
find: "(None, TenantSecrets::Outdated(_)) => None,"
replace: "(None, TenantSecrets::Outdated(_)) => Some(input.now),"
check: [cargo, test, --locked, -p, kvfleet-operator, --lib, --, outdated_tenant_secret_holds_back]
---
name: tls-is-advertised-before-it-is-served
proves: a mode is advertised only after every member serves it
file: operator/src/cluster/plan/tls.rs
find: "if all_have_loaded && served.certificate.is_some() =>"
replace: "if served.certificate.is_some() =>"
check: [cargo, test, --locked, -p, kvfleet-operator, --lib, --, "cluster::plan::tls"]
---
name: unqueried-members-are-reported-as-lost
proves: members that could not be queried are not reported as lost
file: operator/src/cluster/status/conditions.rs
find: |2-
              _ if !self.unreachable.is_empty() && self.ready_voters + self.unreachable.len() >= quorum => {
replace: |2-
              _ if self.ready_voters > quorum => {
check: [cargo, test, --locked, -p, kvfleet-operator, --lib, --, "cluster::status::tests::unreachable_members_are_unknown_and_keep_their_status"]
---
name: unreachable-founders-are-not-waited-for
proves: a formation is not abandoned while members that may hold data are unreachable
file: operator/src/cluster/plan.rs
find: |2-
      let undetermined = input.undetermined();
      if !undetermined.is_empty() {
          return Step::Wait(format!("{problem}: waiting for a response from {}"
replace: |2-
      let undetermined = input.undetermined();
      if undetermined.len() > input.slots.len() {
          return Step::Wait(format!("{problem}: waiting for a response from {}"
check: [cargo, test, --locked, -p, kvfleet-operator, --lib, --, "cluster::plan::tests::"]
---
name: disabled-redis-restarts-members
proves: spec.redis changes no pod while it is disabled
file: operator/src/cluster/spec_hash.rs
find: 'spec.redis.enabled.then_some(&spec.redis)'
replace: 'spec.redis'
check: [cargo, test, --locked, -p, kvfleet-operator, --lib, --, disabled_redis_changes_no_object]
---
name: redis-scripts-stay-on
proves: redis.scripts false reaches the members
file: operator/src/cluster/objects/pod.rs
find: 'redis.scripts.to_string()'
replace: 'redis.enabled.to_string()'
check: [cargo, test, --locked, -p, kvfleet-operator, --lib, --, redis_is_passed_in_a_form]
---
name: the-signing-key-is-created-only-with-the-ca
proves: a cluster forms although the operator crashed between the writes of its CA and its signing key
file: operator/src/cluster/pki.rs
find: "let authority = manager.ensure_authority(authority?).await?;"
replace: |-
  if matches!((&authority, &signing_key), (Ok(Some(_)), Ok(None))) { return Ok(()); }
  let authority = manager.ensure_authority(authority?).await?;
check: [cargo, test, --locked, -p, kvfleet-operator, --test, fleet, --, cluster_and_tenants_are_created_despite]
fails_with: "Formation Caused by: timed out"
---
name: a-cut-off-member-is-selected-as-the-survivor
proves: a member that is cut off gets no traffic while another pod is ready
file: operator/src/cluster/apply/survivor.rs
find: "members.iter().any(|member| member.is_pod_ready())"
replace: "members.iter().all(|member| member.is_pod_ready())"
check: [cargo, test, --locked, -p, kvfleet-operator, --lib, --, survivor_is_selected_only_while_no_pod_is_ready]

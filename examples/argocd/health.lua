-- Argo CD health check for kvfleet's kinds. See docs/operations/status.md for the installation.
--
-- A sync waits for each wave to become Healthy or Degraded, and Argo CD applies no other commit meanwhile. So this script never returns
-- Suspended, and a wait that only a commit may end becomes Degraded after a deadline.
local os = require("os")

-- The operator's own deadline for Stalled.
local DEADLINE_SECONDS = 600
-- The lag at which a standby is no longer Current.
local STANDBY_LAG_SECONDS = 120
-- Each attempt of a restore changes the reason, and so restarts the deadline. This limit takes its place.
local MAX_FAILED_ATTEMPTS = 5
-- Work whose duration grows with the data or the number of members. It has no deadline.
local LONG_WORK = {
  ChangingVolumes = true, FirstFull = true, Loading = true, MovingTenants = true, Rebuilding = true, RemovingShard = true,
  ReplacingMember = true, RollingOut = true, Scaling = true,
}

local status = obj.status or {}
local standby_mode = (obj.spec or {}).standby

local function find(conditions, name)
  for _, condition in ipairs(conditions or {}) do
    if condition.type == name then
      return condition
    end
  end
  return nil
end

local function result(health, condition)
  return { status = health, message = condition.message }
end

-- Argo CD provides no string functions to parse a timestamp, so this compares the text. Its os.date ignores "!" when it is given a time.
-- The current UTC time is therefore read as a local time, and formatted as one.
local function is_older(timestamp, seconds)
  return timestamp ~= nil and timestamp < os.date("%Y-%m-%dT%H:%M:%SZ", os.time(os.date("!*t")) - seconds)
end

local function waiting(condition, since)
  return result(is_older(since, DEADLINE_SECONDS) and "Degraded" or "Progressing", condition)
end

-- Returns the time since which this generation has had this reason. With several shards, only a shard's own condition has that time.
local function reconciling_since(reconciling)
  for _, shard in ipairs(status.shards or {}) do
    local own = find(shard.conditions, "Reconciling")
    if own ~= nil and own.reason == reconciling.reason then
      return own.lastTransitionTime
    end
  end
  return reconciling.lastTransitionTime
end

local function waits_for_window(reconciling)
  for _, shard in ipairs(status.shards or {}) do
    if (shard.rollout or {}).restarting ~= nil then
      return false
    end
  end
  local is_closed = (status.maintenanceWindow or {}).nextOpening ~= nil
  return is_closed and (reconciling.reason == "RollingOut" or reconciling.reason == "ChangingVolumes")
end

local function keeps_failing()
  local failed = status.failedAttempts or {}
  -- A standby's count covers its whole life. `interrupted` starts again when it makes progress.
  local attempts = failed[standby_mode and "interrupted" or "count"] or 0
  return attempts >= MAX_FAILED_ATTEMPTS and #(status.failures or {}) > 0
end

local function of_following_standby(current)
  if current.status == "True" or current.reason == "ClusterHibernated" then
    return result("Healthy", current)
  end
  -- The primary may be lost, so the commit that forces the promotion must not wait for the deadline.
  if is_older(status.oldestPoint, STANDBY_LAG_SECONDS) then
    return result("Degraded", current)
  end
  if current.reason == "Loading" and (status.standby or {}).loading then
    return result("Progressing", current)
  end
  return waiting(current, current.lastTransitionTime)
end

local ready = find(status.conditions, "Ready")
if ready == nil or status.observedGeneration ~= obj.metadata.generation then
  return { status = "Progressing", message = "the operator has not seen this generation yet" }
end
if ready.status == "True" then
  return result("Healthy", ready)
end

-- Stalled and Reconciling are present only while they are true.
local stalled = find(status.conditions, "Stalled")
if stalled ~= nil or keeps_failing() then
  return result("Degraded", stalled or ready)
end

local current = find(status.conditions, "Current")
if standby_mode == "Follow" and current ~= nil then
  return of_following_standby(current)
end

local reconciling = find(status.conditions, "Reconciling")
if reconciling == nil then
  -- The spec asks for this state: paused, hibernated, suspended, or part of a standby.
  return result("Healthy", ready)
end
if waits_for_window(reconciling) then
  return result("Healthy", reconciling)
end
if LONG_WORK[reconciling.reason] then
  return result("Progressing", reconciling)
end
return waiting(reconciling, reconciling_since(reconciling))

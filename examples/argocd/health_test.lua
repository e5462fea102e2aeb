-- Run by `make verify`, from the root of the checkout, with the interpreter that Argo CD uses. tests/argocd runs Argo CD itself.
local script = assert(loadfile("examples/argocd/health.lua"))
local MINUTE, DAY = 60, 86400

local function ago(seconds)
  return os.date("%Y-%m-%dT%H:%M:%SZ", os.time(os.date("!*t")) - seconds)
end

local function condition(name, status, reason, age)
  return { type = name, status = status, reason = reason, message = "why", lastTransitionTime = ago(age or 0) }
end

-- `status` lists the conditions, and has the other fields by name.
local function expect(health, status, spec)
  local object = { metadata = { generation = 2 }, spec = spec or {} }
  if status ~= nil then
    object.status = { observedGeneration = 2, conditions = {} }
    for key, value in pairs(status) do
      local parent = type(key) == "number" and object.status.conditions or object.status
      parent[key] = value
    end
  end

  -- Argo CD has no global `os` or `string`.
  local found = setfenv(script, { obj = object, ipairs = ipairs, require = require })()
  if found.status ~= health or found.message == nil then
    error("expected " .. health .. " with a message, found " .. found.status, 2)
  end
end

local function not_ready(reason)
  return condition("Ready", "False", reason, DAY)
end

local function reconciling(reason, age, fields)
  local status = fields or {}
  table.insert(status, not_ready(reason))
  table.insert(status, condition("Reconciling", "True", reason, age))
  return status
end

-- The status must describe this generation.
expect("Progressing", nil)
expect("Progressing", { observedGeneration = -1 })
expect("Progressing", { condition("Ready", "True", "Ready"), observedGeneration = 1 })
expect("Progressing", { not_ready("Hibernated"), observedGeneration = 1 })
expect("Progressing", { not_ready("InvalidSpec"), condition("Stalled", "True", "InvalidSpec"), observedGeneration = 1 })
expect("Healthy", { condition("Ready", "True", "Ready") })

-- Requested states are Healthy, unless another shard has a problem.
for _, reason in ipairs({ "Hibernated", "Paused", "ClusterHibernated", "ClusterPaused", "Suspended", "Standby" }) do
  expect("Healthy", { not_ready(reason) })
end
expect("Healthy", { not_ready("Paused"), condition("Degraded", "True", "MoveBlocked") })
expect("Degraded", { not_ready("Paused"), condition("Stalled", "True", "SecretLost") })

-- A wait is Progressing until it is Stalled.
expect("Progressing", reconciling("PodBlocked", 40, { condition("Degraded", "True", "PodBlocked") }))
expect("Degraded", { not_ready("PodBlocked"), condition("Degraded", "True", "PodBlocked"), condition("Stalled", "True", "PodBlocked") })

-- Every reason of the operator has a deadline, except these.
local long_work = {
  "ChangingVolumes", "FirstFull", "Loading", "MovingTenants", "Rebuilding", "RemovingShard", "ReplacingMember", "RollingOut", "Scaling",
}
local after_deadline = {}
for reason in assert(io.open("crds/src/conditions.rs")):read("*a"):match("pub struct Reason.*"):gmatch('Self%("(%w+)"%)') do
  after_deadline[reason] = "Degraded"
end
for _, reason in ipairs(long_work) do
  assert(after_deadline[reason], "the operator has no reason " .. reason)
  after_deadline[reason] = "Progressing"
end
for reason, health in pairs(after_deadline) do
  expect("Progressing", reconciling(reason, 9 * MINUTE))
  expect(health, reconciling(reason, 11 * MINUTE))
end

-- With several shards, the deadline starts at the time of the shard that has the reason.
local function shards(age)
  local rolling = { conditions = reconciling("RollingOut", DAY) }
  return { shards = { rolling, { conditions = reconciling("MemberMissing", age) } } }
end
expect("Progressing", reconciling("MemberMissing", DAY, shards(MINUTE)))
expect("Degraded", reconciling("MemberMissing", DAY, shards(11 * MINUTE)))

-- A restart that waits for the maintenance window is a requested state.
local closed = { open = false, nextOpening = ago(-DAY) }
expect("Healthy", reconciling("RollingOut", 0, { maintenanceWindow = closed, shards = { { rollout = {} } } }))
expect("Healthy", reconciling("ChangingVolumes", 0, { maintenanceWindow = closed }))
expect("Progressing", reconciling("RollingOut", 0, { maintenanceWindow = closed, shards = { { rollout = { restarting = {} } } } }))
expect("Progressing", reconciling("RollingOut", 0, { maintenanceWindow = { open = true } }))
expect("Progressing", reconciling("Scaling", 0, { maintenanceWindow = closed }))

-- A restore that keeps failing is Degraded between its attempts.
local function failed(count, interrupted)
  return { failedAttempts = { count = count, interrupted = interrupted }, failures = { { reason = "AccessDenied" } } }
end
expect("Progressing", reconciling("AccessDenied", 0, failed(4, 0)))
expect("Degraded", reconciling("AccessDenied", 0, failed(5, 0)))
expect("Progressing", reconciling("Loading", 0, { failedAttempts = { count = 5, interrupted = 0 } }))
expect("Progressing", reconciling("Waiting", 0, failed(50, 4)), { standby = "Promote" })
expect("Degraded", reconciling("Waiting", 0, failed(50, 5)), { standby = "Promote" })

-- A following standby is judged by Current.
local follow = { standby = "Follow" }
local function not_current(reason, age)
  return condition("Current", "False", reason, age)
end
expect("Healthy", { not_ready("Following"), condition("Current", "True", "UpToDate") }, follow)
expect("Healthy", reconciling("Waiting", DAY, { not_current("ClusterHibernated", DAY), oldestPoint = ago(DAY) }), follow)
expect("Progressing", reconciling("Waiting", 0, { not_current("Waiting") }), follow)
expect("Progressing", { not_ready("Following"), not_current("Loading", DAY), standby = { loading = true } }, follow)
for _, reason in ipairs({ "Behind", "FollowerSilent", "Loading", "RepositoryUnreachable" }) do
  expect("Progressing", { not_ready("Following"), not_current(reason, 9 * MINUTE) }, follow)
  expect("Degraded", { not_ready("Following"), not_current(reason, 11 * MINUTE) }, follow)
end
expect("Progressing", { not_ready("Following"), not_current("FollowerSilent"), oldestPoint = ago(100) }, follow)
expect("Degraded", { not_ready("Following"), not_current("Behind"), oldestPoint = ago(125) }, follow)
expect("Degraded", { not_ready("InvalidSpec"), not_current("ClusterHibernated"), condition("Stalled", "True", "InvalidSpec") }, follow)

-- A promotion is a wait, however far the standby is behind.
expect("Progressing", reconciling("Promoting", 0, { not_current("Behind", DAY), oldestPoint = ago(DAY) }), { standby = "Force" })
expect("Degraded", reconciling("Waiting", 11 * MINUTE, { condition("Current", "True", "UpToDate") }), { standby = "Promote" })

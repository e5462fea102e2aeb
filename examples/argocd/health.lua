-- Argo CD health check for kvfleet's kinds. See docs/operations/status.md for the installation.
local status = obj.status or {}
local conditions = {}
for _, condition in ipairs(status.conditions or {}) do
  conditions[condition.type] = condition
end
local function holds(name)
  return conditions[name] ~= nil and conditions[name].status == "True"
end

local ready = conditions.Ready
if ready == nil or status.observedGeneration ~= obj.metadata.generation then
  return { status = "Progressing", message = "the operator has not seen this generation yet" }
end

local health = "Suspended" -- paused, hibernated or a standby
if holds("Ready") then
  health = "Healthy"
elseif holds("Stalled") or holds("Degraded") then
  health = "Degraded"
elseif holds("Reconciling") then
  health = "Progressing"
elseif ready.reason == "Following" and conditions.Current ~= nil and not holds("Current") then
  return { status = conditions.Current.reason == "Loading" and "Progressing" or "Degraded", message = conditions.Current.message }
end
return { status = health, message = ready.message }

-- Run by `make verify`, from the root of the checkout, with the interpreter that Argo CD uses.
local function expect(health, observed, statuses, reasons)
  local conditions = {}
  for name, status in pairs(statuses) do
    table.insert(conditions, { type = name, status = status, reason = (reasons or {})[name], message = "why" })
  end
  obj = { metadata = { generation = 2 }, status = observed and { observedGeneration = observed, conditions = conditions } }
  local found = dofile("examples/argocd/health.lua").status
  assert(found == health, "expected " .. health .. ", found " .. found)
end

expect("Progressing", nil, {})
expect("Progressing", -1, {})
expect("Progressing", 1, { Ready = "True" })
expect("Progressing", 2, { Ready = "False", Degraded = "False", Reconciling = "True" })
expect("Healthy", 2, { Ready = "True", Degraded = "False" })
expect("Degraded", 2, { Ready = "False", Degraded = "True", Reconciling = "True" })
expect("Degraded", 2, { Ready = "False", Stalled = "True" })
expect("Suspended", 2, { Ready = "False", Degraded = "False" })
expect("Suspended", 2, { Ready = "False", Current = "True" }, { Ready = "Following" })
expect("Progressing", 2, { Ready = "False", Current = "False" }, { Ready = "Following", Current = "Loading" })
expect("Degraded", 2, { Ready = "False", Current = "False" }, { Ready = "Following", Current = "Behind" })

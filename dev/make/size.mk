# The size of a test run (CONTRIBUTING.md, "Test tiers"). Tests and scripts read it from KVFLEET_SIZE.
#   SIZE=quick   fewer seeds and rounds, and no test that is marked as slow
#   SIZE=full    every test, with all its cases
#   SIZE=long    the same, and the fault and upgrade tests run many more rounds, with release builds and their wall-clock limits
# Cross toolchains and conda set SIZE to the path of size(1), which is ignored.
REQUESTED_SIZE := $(strip $(or $(filter-out %size,$(SIZE)),$(KVFLEET_SIZE)))
$(if $(filter __ _quick_ _full_ _long_,_$(REQUESTED_SIZE)_),,$(error the test size is "$(REQUESTED_SIZE)": use SIZE=quick, SIZE=full or SIZE=long))
export override KVFLEET_SIZE := $(or $(REQUESTED_SIZE),quick)

if_quick = $(if $(filter quick,$(KVFLEET_SIZE)),$(1))
unless_quick = $(if $(filter quick,$(KVFLEET_SIZE)),,$(1))
if_long = $(if $(filter long,$(KVFLEET_SIZE)),$(1))
RUST_TIER = $(call unless_quick,--include-ignored)
PYTHON_TIER = $(call if_quick,-m 'not slow')
# For the targets whose default is SIZE=full.
FULL_BY_DEFAULT := $(or $(REQUESTED_SIZE),full)

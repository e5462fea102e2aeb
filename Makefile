# Targets that need a cluster use the kind cluster $(CLUSTER). CONTRIBUTING.md lists their durations.
#   CLUSTER=name    use another kind cluster            WORKERS=3      three worker nodes (cluster-up)
#   KUBECONFIG=f    load, install and uninstall use the current context of this file
# This file also runs with the make 3.81 of macOS, which ignores .SHELLFLAGS. The files in dev/make need a newer make.
SHELL := bash
.SHELLFLAGS := -euo pipefail -c
.DEFAULT_GOAL := help
.NOTPARALLEL:
MAKEFLAGS += --no-print-directory

CLUSTER ?= kvfleet
KIND_CACHE ?= $(or $(XDG_CACHE_HOME),$(HOME)/.cache)/kvfleet-kind
OPTIMIZE ?= no
override OPTIMIZE := $(patsubst 1,yes,$(patsubst 0,no,$(OPTIMIZE)))
$(if $(filter _yes_ _no_,_$(OPTIMIZE)_),,$(error OPTIMIZE is "$(OPTIMIZE)": use OPTIMIZE=yes or OPTIMIZE=no))
export CLUSTER KIND_CACHE OPTIMIZE
# Tests and the demo use only this file and ignore KUBECONFIG, so they never touch the user's current context.
OWN_KUBECONFIG := $(KIND_CACHE)/$(CLUSTER).kubeconfig
HELM := PATH="$(KIND_CACHE)/helm:$$PATH"
BUILT := $(abspath $(or $(CARGO_TARGET_DIR),target))
RELEASE := cargo build --locked --release
CLUSTER_STEPS := KUBECONFIG="$(OWN_KUBECONFIG)" dev/steps
CLI_DIRECTORY = $(patsubst ~/%,$(HOME)/%,$(or $(BIN),$(KIND_CACHE)/cli))

SYSTEM := $(shell uname -s)
MACOS_TARGETS := demo demo-local run member cli images push cluster-up cluster-down load install uninstall
ifeq ($(SYSTEM),Linux)
include dev/make/size.mk dev/make/test.mk dev/make/bench.mk
DEMO_STEPS := cluster-up+programs images load install+cli
else
UNSUPPORTED := $(filter-out help help-all $(MACOS_TARGETS),$(MAKECMDGOALS))
$(if $(UNSUPPORTED),$(error "make $(UNSUPPORTED)" is not available on $(SYSTEM). These targets work on macOS: $(MACOS_TARGETS). The others need Linux))
# The images are compiled in a container, so the host compiles only the plugin. Concurrent steps need Linux.
DEMO_STEPS := cluster-up images load install cli
endif
# No target is a file, although some have the name of a folder.
.PHONY: $(shell sed -nE 's/^([a-z0-9-]+):.*/\1/p' $(MAKEFILE_LIST))

describe = for target in $(1); do sed -nE "s/^$$target:.*\#\# /$$target /p" $(MAKEFILE_LIST); done | sed 's/^benchmark-/NAME=/' \
	| awk 'BEGIN {print "$(2)"} {printf "  %-21s %s\n", $$1, substr($$0, length($$1) + 2)} END {print ""}'
describe_file = $(call describe,$$(sed -nE 's/^([a-z0-9-]+):.*/\1/p' $(1) | uniq),$(2))
ifeq ($(SYSTEM),Linux)
help:
	@$(call describe,demo demo-local run,Try it)
	@$(call describe,build fix verify,Develop)
	@$(call describe,test t integration smoke faults upgrade test-all bench,Test)
	@$(call describe,cli images push,Package)
	@$(call describe,cluster-up cluster-down,Local cluster)
	@echo 'SIZE=quick, full or long sets the size of a test run. Most targets default to quick, and test-all is always full.'
	@echo 'OPTIMIZE=yes puts release builds into the images. make help-all lists the other targets.'
help-all:
	@$(call describe_file,Makefile,Build and run)
	@$(call describe_file,dev/make/test.mk,Test)
	@$(call describe_file,dev/make/bench.mk,Benchmark)
else
help help-all:
	@$(call describe,$(MACOS_TARGETS),On macOS)
	@echo 'The images are always optimized. Tests, linters and benchmarks need Linux.'
endif

demo: ## create a kind cluster, install kvfleet, kubectl kv and examples/quickstart.yaml, then write and read a key
	@dev/preflight rust cluster disk=3
	@$(CLUSTER_STEPS) $(DEMO_STEPS)
	@KUBECONFIG="$(OWN_KUBECONFIG)" dev/demo
demo-local: ## run three members without Kubernetes or root: write a key, kill the leader, read the key
	@dev/preflight rust curl disk=3
	dev/cargo build --bin kvnode
	@dev/demo-local

build: ## compile everything (dev profile)
	dev/cargo build --all-targets
	dev/cargo build --test '*'
programs: ## build the four binaries (dev profile)
	dev/cargo build --bin kvnode --bin kvfleet-operator --bin kvbackup --bin kubectl-kv
run: ## run a single member with a demo tenant, and print a curl command to try
	@dev/cargo run kvnode --dev
member: ## run a single member that keeps its data (DATA=kvnode-dev; FLAGS='--listen=…': see docs/reference/node-flags.md)
	@dev/cargo run kvnode --name=dev --data-dir=$(or $(DATA),kvnode-dev) $(FLAGS)
cli: CLI_PROFILE = $(if $(BIN)$(filter yes,$(OPTIMIZE)),release,debug)
cli: ## install a release build of kubectl-kv and its completion links in BIN (without BIN: the dev build, in the tool cache)
	$(if $(filter release,$(CLI_PROFILE)),$(RELEASE) -p kvfleet-cli,dev/cargo build --bin kubectl-kv)
	@mkdir -p "$(CLI_DIRECTORY)"
	install "$(BUILT)/$(CLI_PROFILE)/kubectl-kv" "$(CLI_DIRECTORY)/"
	@"$(CLI_DIRECTORY)/kubectl-kv" completion install > /dev/null
images: ## build localhost/kvfleet-{operator,node,backup}:dev, not optimized (OPTIMIZE=yes: release builds; BUILD=container: the same, in a container)
	@dev/images/build
push: ## build optimized images, push them to REGISTRY=host/path (TAG=tag), and print the helm install command
	@dev/images/push

cluster-downloads:
	@dev/cluster/build downloads
# At idle priority, to use only the CPU time that concurrent tests leave.
idle-tools:
	@dev/beside 'dev/cluster/build programs' -- true
cluster-up: ## create the kind cluster, on Docker or else on podman (PREBUILT=no: build Kubernetes and helm from source)
	@dev/preflight cluster
	@dev/cluster/up
cluster-down: ## delete the kind cluster
	@dev/cluster/down
load: ## load the images into the kind cluster of $KUBECONFIG
	@dev/cluster/load
install: ## install the chart on the cluster of $KUBECONFIG, and wait until the operator is available
	@dev/cluster/install
uninstall: ## uninstall the chart from the cluster of $KUBECONFIG; CRDs and data are kept
	@dev/cluster/uninstall

features:
	@dev/lint/named-tests

# With the flags of dev/cluster/build, so that the standard library is compiled once.
GO_RUN := CGO_ENABLED=0 go run -trimpath -gcflags all=-dwarf=false
LINT := PATH="$(KIND_CACHE)/bin:$$PATH"
verify: ## check formatting, lints, imports, docs, generated files, packages, workflows, the chart and its alerts; changes no file
	@dev/preflight rust verify disk=5
	@dev/tool ruff mypy shellcheck promtool cargo-deny tsc actionlint > /dev/null
	@dev/cluster/build helm
	cargo fmt --all --check
	$(LINT) dev/lint/scripts
	$(LINT) python3 dev/lint/scripts_test.py --quiet
	$(LINT) tsc --noEmit --allowJs --checkJs --strict --noUncheckedIndexedAccess --noUnusedLocals \
	  --target es2023 --module es2022 --lib es2023,dom cli/assets/console.js
	dev/lint/statements
	dev/lint/named-tests
	dev/lint/links
	$(LINT) actionlint .github/workflows/*.yml
	dev/benchmark-charts --check
	python3 dev/imports_test.py --quiet
	dev/imports $$(dev/crates | sed 's/.*/--most &=0,0,0/')
	! gofmt -l dev/cluster/tools/coredns clients/go tests/access tests/recipes | grep .
	CGO_ENABLED=0 go vet -C clients/go -trimpath ./...
	$(GO_RUN) github.com/yuin/gopher-lua/cmd/glua@v1.1.1 examples/argocd/health_test.lua
	dev/release/chart-defaults --check
	$(HELM) helm lint --quiet --strict charts/kvfleet
	$(LINT) promtool check rules charts/kvfleet/monitoring/alerts.yaml
	$(LINT) promtool test rules dev/lint/alerts_test.yaml
	$(LINT) cargo-deny --locked --log-level error check bans licenses sources
	@! cargo tree --locked -p kvfleet-crds -e normal | grep 'kube-client' || { echo "error: crds pulls in a Kubernetes client: take kube with the feature derive only"; exit 1; }
	dev/cargo package --quiet --no-verify --allow-dirty $$(dev/crates --exclude-unpublished)
	python3 dev/lint/rust_test.py --quiet
	dev/lint/rust
	dev/cargo run mutations --check
	dev/cargo run crdgen --check
fix: ## format the code, apply lint fixes and write the generated files
	dev/cargo run crdgen --write
	dev/release/chart-defaults --write
	dev/benchmark-charts --write
	dev/cargo clippy --all-targets --fix --allow-dirty --allow-staged
	cargo fmt --all
	dev/cargo build --bin kvnode --bin kvfleet-operator
	dev/pytest --python -m metrics.reference
lint-openapi: ## check the OpenAPI document with Redocly and openapi-typescript (needs npm)
	@dev/lint-openapi

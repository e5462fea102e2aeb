# Targets that need a cluster use the kind cluster $(CLUSTER). CONTRIBUTING.md lists their durations.
#   CLUSTER=name    use another kind cluster            WORKERS=3      three worker nodes (cluster-up)
#   KUBECONFIG=f    load, install and uninstall use the current context of this file
# This file also runs with the make 3.81 of macOS, which ignores .SHELLFLAGS. dev/make/test.mk needs a newer make.
SHELL := bash
.SHELLFLAGS := -euo pipefail -c
.DEFAULT_GOAL := help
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
CLI_DIRECTORY = $(patsubst ~/%,$(HOME)/%,$(or $(BIN),$(KIND_CACHE)/cli))

SYSTEM := $(shell uname -s)
MACOS_TARGETS := demo demo-local run member cli images push cluster-up cluster-down load install uninstall
ifeq ($(SYSTEM),Linux)
include dev/make/test.mk
# The programs are compiled while the cluster starts.
DEMO_START := --jobs cluster-up build
else
UNSUPPORTED := $(filter-out help $(MACOS_TARGETS),$(MAKECMDGOALS))
$(if $(UNSUPPORTED),$(error "make $(UNSUPPORTED)" is not available on $(SYSTEM). These targets work on macOS: $(MACOS_TARGETS). The others need Linux))
# The images are compiled in a container, so the host compiles only the plugin.
DEMO_START := cluster-up
endif
# No target is a file, although some have the name of a folder.
.PHONY: $(shell sed -nE 's/^([a-z0-9-]+):.*/\1/p' $(MAKEFILE_LIST))

describe = for target in $(1); do sed -nE "s/^$$target:.*\#\# /$$target /p" $(MAKEFILE_LIST); done \
	| awk 'BEGIN {print "$(2)"} {printf "  %-16s %s\n", $$1, substr($$0, length($$1) + 2)} END {print ""}'
ifeq ($(SYSTEM),Linux)
help:
	@$(call describe,demo demo-local run member,Try it)
	@$(call describe,build fix verify,Develop)
	@$(call describe,$$(sed -nE 's/^([a-z0-9-]+):.*## .*/\1/p' dev/make/test.mk),Test)
	@$(call describe,cli images push,Package)
	@$(call describe,cluster-up cluster-down load install uninstall,Local cluster)
	@echo 'SIZE=full adds the slow tests and more seeds, and KVFLEET_SCALE=10 runs ten times as many rounds.'
	@echo 'OPTIMIZE=yes uses release builds in the images and the tests.'
else
help:
	@$(call describe,$(MACOS_TARGETS),On macOS)
	@echo 'The images are always optimized. Tests, linters and benchmarks need Linux.'
endif

demo: ## create a kind cluster, install kvfleet, kubectl kv and examples/quickstart.yaml, then write and read a key
	@dev/preflight rust cluster disk=3
	@KUBECONFIG="$(OWN_KUBECONFIG)" $(MAKE) $(DEMO_START)
	@KUBECONFIG="$(OWN_KUBECONFIG)" $(MAKE) -j1 images load install cli
	@KUBECONFIG="$(OWN_KUBECONFIG)" dev/demo
demo-local: ## run three members without Kubernetes or root: write a key, kill the leader, read the key
	@dev/preflight rust curl disk=3
	dev/cargo build --bin kvnode
	@dev/demo-local

build: ## build the four programs (dev profile; OPTIMIZE=yes: also release builds of kvnode and kvbackup)
	@dev/preflight rust
	dev/cargo build --bin kvnode --bin kvfleet-operator --bin kvbackup --bin kubectl-kv
	$(if $(filter yes,$(OPTIMIZE)),$(RELEASE) -p kvfleet-node && $(RELEASE) -p kvfleet-backup)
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

# With the flags of dev/cluster/build, so that the standard library is compiled once.
GO_RUN := CGO_ENABLED=0 go run -trimpath -gcflags all=-dwarf=false
LINT := PATH="$(KIND_CACHE)/bin:$$PATH"
verify: ## check formatting, lints, imports, docs, generated files, packages, workflows, the chart, its alerts and the scripts; changes no file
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
	! gofmt -l dev/cluster/tools/coredns clients/go tests/access tests/bench tests/recipes | grep .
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
	dev/pytest dev/tests
fix: ## format the code, apply lint fixes and write the generated files
	dev/cargo run crdgen --write
	dev/release/chart-defaults --write
	dev/benchmark-charts --write
	dev/cargo clippy --all-targets --fix --allow-dirty --allow-staged
	cargo fmt --all
	dev/cargo build --bin kvnode --bin kvfleet-operator
	dev/pytest --python -m metrics.reference

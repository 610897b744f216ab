# The main tasks of this repository. The others are in .ci/make/, by subject. `make` alone lists them all: a comment after
# `##` describes a target, and `##@` names a subject. Every target can be run repeatedly.
SHELL := /bin/bash
.DEFAULT_GOAL := help
MAKEFLAGS += --no-print-directory
# The third-party clients in tests would send requests for loopback to this machine's proxy.
ifneq ($(or $(no_proxy),$(NO_PROXY)),*)
export no_proxy := $(or $(no_proxy),$(NO_PROXY),localhost),localhost,127.0.0.1
export NO_PROXY := $(no_proxy)
endif

PORT ?= 3000
MODE ?= development
MINUTES ?= 5
SECONDS ?= 600
EXAMPLES ?= 300
TIMES ?= 1
# How many cluster tests run at a time. Each starts three nodes; the default suits two cores.
CLUSTER_THREADS ?= 4
UNIT_THREADS ?= 6
CARGO ?= cargo
export CLUSTER_THREADS UNIT_THREADS
# Whether the static binary is built with profile-guided optimisation, as a release is.
GUIDED ?= $(filter dist dist-platform,$(MAKECMDGOALS))
override GUIDED := $(filter-out 0,$(GUIDED))

TARGET := $(abspath $(or $(CARGO_TARGET_DIR),target))
BIN := $(TARGET)/debug/roomcast
RELEASE_BIN := $(TARGET)/release/roomcast
QUICK_BIN := $(TARGET)/quick/roomcast
DEMO := node/demo
# The demo page has a small client of its own. If npm is installed, it uses the official one.
# Each mode has its own data directory.
DATA_development := dev
DATA_production := production
OFFICIAL := $(if $(shell command -v npm),$(DEMO)/node_modules)
INTEROP := cluster-tests/interop
SCRIPT_CHECKS := .ci/scripts
EXAMPLE := node/examples/python
STREAM := node/examples/stream
CONSOLE := node/console
SIM_PACKAGE := -p roomcast-sim --features simulate
OPTIMISED := $(TARGET)/optimised
SIM_BIN := $(OPTIMISED)/debug/sim
# The binary that tests start. Some stages of `make test-all` set TESTED to the optimised one.
TESTED_BIN := $(abspath $(or $(TESTED),$(PREBUILT),$(BIN)))
NPM_CACHE := $(CURDIR)/.tools/npm-cache
NPM_CI := npm ci --no-audit --no-fund --loglevel=error --cache "$(NPM_CACHE)"
# What Cargo reported about the test programs that it built last.
PROGRAMS_FILE := $(TARGET)/test-programs.json
RUST_TESTS := ROOMCAST_BIN="$(TESTED_BIN)" node .ci/test/rust.mjs "$(PROGRAMS_FILE)"

FUZZ := proto/fuzz
FUZZ_TARGETS := frames payload query packet args assembler msgpack offset
AUTOBAHN := $(INTEROP)/autobahn
PYTHON2 ?= python2.7
MANUAL := cluster-tests/manual
BACKENDS := cluster-tests/backends
PUBLISHERS := cluster-tests/publishers
TROUBLES := cluster-tests/troubles
LAUNCHERS := cluster-tests/launchers
GENERATED := $(INTEROP)/generated
SITE := .ci/site
MUTANTS := .ci/mutants
COUNTS := cluster-tests/bench/counts
FIGURES := cluster-tests/bench/figures
# This client needs OpenSSL, so it has its own workspace, lock file and target directory.
INTEROP_RUST := $(INTEROP)/rust_socketio
# Servers that `make bench PEERS=1` measures in the same runs.
PEER_NODE := cluster-tests/bench/peers/socketio
PEER_RUST := cluster-tests/bench/peers/socketioxide
# Socket.IO applications in Node.js.
NODE_BACKEND := client-sdk/node-backend
WEB_CLIENT := client-sdk/web
LOWEST := client-sdk/lowest-versions
WEB_EXAMPLE := $(WEB_CLIENT)/example
# The binary embeds a committed copy of this file, so that it builds without npm.
WEB_BUNDLE := $(WEB_CLIENT)/dist/roomcast.min.js
PYTHON_SDK := client-sdk/python
WHEELS := .tools/wheels
VENV := .tools/venv
PIP := $(VENV)/bin/pip install -q --disable-pip-version-check
# The client generators have their own environment, because their dependencies are not those of the SDK.
GENERATORS := .tools/generators
# python-socketio 4 cannot share an environment with version 5, so its tests put it first on the module path.
SOCKETIO_4 := .tools/python-socketio-4

UNIT := $(CARGO) test --workspace --exclude roomcast-cluster-tests

PYTHON_SOURCE := Cargo.toml proto/proto/api.proto proto/proto/backend.proto \
	$(wildcard $(addprefix $(PYTHON_SDK)/,README.md pyproject.toml *.py src/roomcast/*.py src/roomcast/*/_*.py))

include $(patsubst %,.ci/make/%.mk,examples lint test browser search bench install release)

##@ Main targets

.PHONY: help run example build check fix generate test test-ci cluster sim bench docs

help:
	@awk -F ':.*## ' '/^##@ / { printf "\n%s\n", substr($$0, 5) } /^[a-z0-9-]+:.*## / { printf "  make %-17s %s\n", $$1, $$2 }' $(MAKEFILE_LIST)

run: quick $(OFFICIAL) ## Start three nodes, a load balancer and the demo page on PORT=3000; MODE=production adds tokens
	@echo "The address of the demo page follows; open it in two windows. Ctrl-C stops everything; data stays in roomcast-data."
	@exec $(QUICK_BIN) dev --port $(PORT) --mode $(MODE) --data-dir roomcast-data/$(DATA_$(MODE)) \
		$(if $(OFFICIAL),--client-bundle-dir $(DEMO)/node_modules/socket.io-client/dist)

example: quick $(OFFICIAL) $(VENV)/example ## Start the same cluster with a chat backend in Python (node/examples/python/chat.py)
	@echo "Open http://127.0.0.1:$(PORT)/?namespace=/chat in two windows; @name sends to one person. Ctrl-C stops everything."
	@exec $(EXAMPLE)/run $(VENV)/bin/python $(PORT) \
		$(QUICK_BIN) dev --port $(PORT) $(if $(OFFICIAL),--client-bundle-dir $(DEMO)/node_modules/socket.io-client/dist)

# Uses the same features as the tests, so that Cargo compiles the node only once.
build: ## Build the binary and the load test
	$(CARGO) build -p roomcast -p roomcast-cluster-tests -p roomcast-load --bin roomcast --bin roomcast-bench

check: lint ## The fast check before a commit: Rust formatting, clippy, unit tests and the repository checks
	$(UNIT) --lib --test tidy --test state -- --test-threads=$(UNIT_THREADS)

fix: ## Apply rustfmt and the suggestions of clippy
	$(CARGO) clippy --workspace --all-targets --fix --allow-dirty --allow-staged
	$(CARGO) fmt --all

generate: figures-render build $(WEB_CLIENT)/dist/ready ## Rewrite the generated files: API listings, schemas, reference pages, figures and bundles
	ROOMCAST_REWRITE_PAGES=1 $(UNIT) --lib --test tidy -- generated_pages api::the_documented
	python3 -B helm/tests/keys.py $(BIN)
	cmp -s $(WEB_BUNDLE) $(DEMO)/roomcast.min.js || cp $(WEB_BUNDLE) $(DEMO)/

# .ci/test/stages.mjs lists the stages of test, test-ci and test-all.
test: npm ## Run the unit tests, and real clusters with unmodified clients and kill -9; needs only Rust and Node.js
	@node .ci/test/run.mjs test

test-ci: ## Run the part of test-all that every change must pass
	@.ci/prerequisites
	@node .ci/test/run.mjs test-ci

cluster: test-programs interop ## Tests with real nodes, real clients and kill -9; ONLY=resume:: selects tests
	@$(RUST_TESTS) anyCluster $(ONLY)

sim: sim-program ## Simulate a cluster with faults; SEED=7 runs one seed, SEEDS=1000 searches (docs/internals/testing.md)
	@$(SIM_BIN) run $(SEED:%=--seed %) $(SEEDS:%=--seeds %) $(PLAN:%=--plan %) $(BUG:%=--bug %) $(GATEWAYS:%=--gateways %) $(SCARCE:%=--scarce) $(DAMAGE:%=--damage) $(MIGRATION:%=--migration) $(EDITS:%=--edits) $(KEEP_GOING:%=--keep-going)

bench: $(if $(GUIDED),static bench-program,bench-binaries) $(VENV)/nats $(if $(PEERS),peers) ## Run the benchmarks; ONLY=rooms selects, PEERS=1 adds other servers, JSON=1 prints JSON
	ulimit -n hard && ROOMCAST_BIN=$(if $(GUIDED),$(STATIC_BIN),$(RELEASE_BIN)) NATS_SERVER=$(VENV)/bin/nats-server \
		$(TARGET)/release/bench

docs: $(VENV)/ready ## Build the documentation site, with search, in dist/site
	@$(VENV)/bin/python -B $(SITE)/build.py $(DIST)/site

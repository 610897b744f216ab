# The tasks of this repository. `make` alone lists them. Every target can be run repeatedly.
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
EXAMPLE_VENV := .tools/example-venv
SIM_PACKAGE := -p roomcast-sim --features simulate
SIM_BIN := $(TARGET)/sim/sim
NPM_CI := npm ci --no-audit --no-fund --loglevel=error

FUZZ := proto/fuzz
FUZZ_TARGETS := frames payload query packet args assembler msgpack offset
AUTOBAHN := $(INTEROP)/autobahn
PYTHON2 ?= python2.7
INTEROP_VENV := .tools/interop-venv
NATS_VENV := .tools/nats-venv
OTLP_VENV := .tools/otlp-venv
MANUAL := cluster-tests/manual
MANUAL_VENV := .tools/manual-venv
SITE := .ci/site
SITE_VENV := .tools/site-venv
API_VENV := .tools/api-venv
DENY_VENV := .tools/deny-venv
PYTHON_CHECKS := .tools/python-checks
# This client needs OpenSSL, so it has its own workspace, lock file and target directory.
INTEROP_RUST := $(INTEROP)/rust_socketio
# Servers that `make bench PEERS=1` measures in the same runs.
PEER_NODE := cluster-tests/peers/socketio
PEER_RUST := cluster-tests/peers/socketioxide
# Socket.IO applications in Node.js.
NODE_BACKEND := client-sdk/node-backend
PYTHON_SDK := client-sdk/python
PYTHON_SDK_VENV := .tools/python-sdk-venv
WHEELS := .tools/wheels

# Creates a virtual environment in the target's directory from the requirements in its first prerequisite.
define install-venv
@.ci/need "python3 -c 'import venv, ensurepip'" python3 python3-venv
@echo "pip: installing what $< names into $(@D)"
@python3 -m venv --clear $(@D)
@$(@D)/bin/pip install -q --disable-pip-version-check -r $<
endef

.PHONY: help run example quick build test check generate lint verify fix deny unit cluster interop rust-client balancers chart e2e-k8s \
	guard page page-backend page-console page-polling page-stream picture bench peers flood restarts soak fuzz fuzz-inputs api-fuzz autobahn npm \
	sim sim-planted sim-check sim-program example-stream examples docs bench-programs release test-programs first-version \
	differential bench-node release-node python python-lint

include .ci/release.mk

help: ## List the targets
	@awk -F ':.*## ' '/^[a-z0-9-]+:.*## / { printf "  make %-12s %s\n", $$1, $$2 }' $(MAKEFILE_LIST)
	@echo "  PORT=$(PORT) and MODE=$(MODE) for run; MINUTES=$(MINUTES) for soak and page-polling; SECONDS=$(SECONDS) for fuzz; EXAMPLES=$(EXAMPLES) for api-fuzz;"
	@echo "  SEED, SEEDS, PLAN, BUG, GATEWAYS, KEEP_GOING and LOG for sim (docs/internals/testing.md);"
	@echo "  CLUSTER_THREADS=$(CLUSTER_THREADS) for test and cluster; KINDS=kill,pause for a soak with only these failures; PAGES and TIMES=$(TIMES) for examples"

run: quick $(OFFICIAL) ## Start three nodes, a load balancer and the demo page on PORT; MODE=production runs a chat with tokens
	@echo "The address of the demo page follows; open it in two windows. Ctrl-C stops everything; data stays in roomcast-data."
	@exec $(QUICK_BIN) dev --port $(PORT) --mode $(MODE) --data-dir roomcast-data/$(DATA_$(MODE)) \
		$(if $(OFFICIAL),--page-dir $(DEMO) --client-bundle-dir $(DEMO)/node_modules/socket.io-client/dist)

example: quick $(OFFICIAL) $(EXAMPLE_VENV)/ready ## Start the same cluster with a chat backend in Python (node/examples/python/chat.py)
	@echo "Open http://127.0.0.1:$(PORT)/?namespace=/chat in two windows; @name sends to one person. Ctrl-C stops everything."
	@PYTHONPATH=$(EXAMPLE_VENV)/stubs exec $(EXAMPLE)/run $(EXAMPLE_VENV)/bin/python $(PORT) \
		$(QUICK_BIN) dev --port $(PORT) --page-dir $(DEMO)

example-stream: quick $(OFFICIAL) ## Stream an AI response that continues when its node is killed (docs/guides/streaming.md)
	@.ci/need "python3 --version" python3
	@echo "The address of the page follows; open it in two tabs. Ctrl-C stops everything."
	@exec python3 -B $(STREAM)/start.py $(PORT) \
		$(QUICK_BIN) dev --port $(PORT) --data-dir roomcast-data/stream

# The Python package, and the stubs that programs for roomcast_backend.py import. pip builds the package from its
# source, which must not happen while the wheel is being built.
$(EXAMPLE_VENV)/ready: $(EXAMPLE)/requirements.txt $(WHEELS)/ready
	$(install-venv)
	@mkdir -p $(@D)/stubs
	@$(@D)/bin/python -m grpc_tools.protoc -Iproto/proto --python_out=$(@D)/stubs \
		--grpc_python_out=$(@D)/stubs api.proto backend.proto
	@touch $@

# The profile `quick` in Cargo.toml has the shortest compile time.
quick:
	$(CARGO) build --profile quick -p roomcast

# Uses the same features as the tests, so that Cargo compiles the node only once.
build: ## Build the binary
	$(CARGO) build -p roomcast -p roomcast-cluster-tests --bin roomcast

# Downloads and builds run in parallel first. The tests then have the machine to themselves.
# Without MAKEFLAGS Cargo counts the cores itself.
# A filter in the environment must not shorten the run, and dist/ stays as it is.
test: ## Run everything that must pass before a change lands (.ci/run adds a soak)
	@$(MAKE) -j4 MAKEFLAGS= DIST=$(TARGET)/checked test-programs first-version deny interop docs
	@$(MAKE) -j1 ONLY= PAGES= PREBUILT= LOG= SEEDS= unit guard sim-check cluster python examples chart packaging
	@echo "make test: all passed"

check: lint ## The fast check before a commit: Rust formatting, clippy, unit tests and the repository checks
	$(UNIT) --lib --test tidy --test state -- --test-threads=$(UNIT_THREADS)

generate: ## Rewrite the generated files: API listings, alert rules and the generated reference pages
	ROOMCAST_REWRITE_PAGES=1 $(UNIT) --lib --test tidy -- generated_pages api::the_documented

lint:
	$(CARGO) fmt --all --check
	$(CARGO) clippy --workspace --all-targets -- -D warnings

test-programs: verify
	$(CARGO) test --workspace --no-run
	$(MAKE) sim-program

first-version:
	@.ci/released >/dev/null

verify: lint python-lint $(SCRIPT_CHECKS)/node_modules $(PEER_NODE)/node_modules $(NODE_BACKEND)/dist/ready $(PYTHON_CHECKS)/ready ## Check formatting, lints and types in every language
	$(CARGO) clippy $(SIM_PACKAGE) -- -D warnings
	@for script in $(DEMO)/*.js $(DEMO)/*.mjs $(STREAM)/*.mjs; do node --check $$script || exit 1; done
	$(SCRIPT_CHECKS)/node_modules/.bin/eslint -c $(SCRIPT_CHECKS)/eslint.config.mjs $(DEMO)/client.js $(DEMO)/client.test.mjs \
		$(DEMO)/chat/*.js $(DEMO)/chat.mjs $(PEER_NODE)/*.mjs $(CONSOLE)/*.js $(CONSOLE)/test/console.mjs $(INTEROP)/recorded
	$(SCRIPT_CHECKS)/node_modules/.bin/tsc -p $(SCRIPT_CHECKS)
	$(SCRIPT_CHECKS)/node_modules/.bin/tsc -p $(PEER_NODE)
	cd $(NODE_BACKEND) && npm run --silent lint
	$(PYTHON_CHECKS)/bin/ruff check --quiet --line-length 110 $(EXAMPLE) $(STREAM) $(MANUAL) $(SITE) $(PACKAGING)
	$(PYTHON_CHECKS)/bin/mypy --strict --no-error-summary $(STREAM)
	$(PYTHON_CHECKS)/bin/mypy --strict --no-error-summary $(MANUAL)/run.py
	$(PYTHON_CHECKS)/bin/mypy --strict --no-error-summary $(SITE)
	$(PYTHON_CHECKS)/bin/mypy --strict --no-error-summary $(PACKAGING)

MYPY_SDK := $(abspath $(PYTHON_CHECKS))/bin/mypy --no-error-summary --python-executable $(abspath $(PYTHON_SDK_VENV))/bin/python

python-lint: $(PYTHON_CHECKS)/ready $(PYTHON_SDK_VENV)/installed
	$(PYTHON_CHECKS)/bin/ruff check --quiet $(PYTHON_SDK)
	$(PYTHON_CHECKS)/bin/ruff format --quiet --diff $(PYTHON_SDK)
	cd $(PYTHON_SDK) && $(MYPY_SDK)
	$(MYPY_SDK) --strict --ignore-missing-imports $(EXAMPLE)

$(PYTHON_CHECKS)/ready: .ci/python-requirements.txt
	$(install-venv)
	@touch $@

fix: ## Apply rustfmt and the suggestions of clippy
	$(CARGO) clippy --workspace --all-targets --fix --allow-dirty --allow-staged
	$(CARGO) fmt --all

deny: $(DENY_VENV)/ready ## Check the licences, sources and duplicate versions of dependencies (deny.toml)
	$(DENY_VENV)/bin/cargo-deny --log-level error check bans licenses sources

# A prebuilt cargo-deny.
$(DENY_VENV)/ready: .ci/deny-requirements.txt
	$(install-venv)
	@touch $@

UNIT := $(CARGO) test --workspace --exclude roomcast-cluster-tests

# Unit tests mostly wait, so more run at a time than there are cores. The integration tests start whole nodes.
unit: npm $(NODE_BACKEND)/dist/ready ## Run the unit tests and the single-process integration tests
	$(UNIT) --lib -- --test-threads=$(UNIT_THREADS)
	$(UNIT) --test '*'
	$(UNIT) --doc
	node --test $(DEMO)/*.test.mjs $(NODE_BACKEND)/test/{text,operations}.test.mjs
	python3 -B -m unittest discover -q -s $(STREAM)

guard: ## Count the instructions of hot paths; none may grow by 10%. WRITE=1 records new counts
	@.ci/need "valgrind --version" valgrind
	@.ci/guard $(UNIT) --lib

sim: sim-program ## Simulate a cluster with faults: SEED=7 runs one seed, SEEDS=1000 searches (docs/internals/testing.md)
	@$(SIM_BIN) run $(SEED:%=--seed %) $(SEEDS:%=--seeds %) $(PLAN:%=--plan %) $(BUG:%=--bug %) $(GATEWAYS:%=--gateways %) $(KEEP_GOING:%=--keep-going)

sim-planted: sim-program ## Plant known bugs one at a time, and count the seeds that find each; BUG=name selects one
	@$(SIM_BIN) planted $(SEEDS:%=--seeds %) $(BUG)

sim-check: sim-program ## The simulation's part of `make test`: regression scenarios, fixed seeds and some planted bugs
	@$(SIM_BIN) check cluster-tests/sim/scenarios

sim-program:
	@$(CARGO) build --profile sim $(SIM_PACKAGE)

cluster: build first-version interop ## Tests with real nodes, real clients and kill -9; ONLY=resume:: selects tests
	ROOMCAST_BIN=$(BIN) CARGO="$(CARGO)" .ci/cluster $(CLUSTER_THREADS) $(ONLY)

python: $(if $(PREBUILT),,build) $(PYTHON_SDK_VENV)/installed ## Test the Python wheel against real nodes; ONLY=gap selects tests, SEEDS=100 searches
	ROOMCAST_BIN=$(abspath $(or $(PREBUILT),$(BIN))) $(PYTHON_SDK_VENV)/bin/python -B -m pytest -q -k '$(ONLY)' $(PYTHON_SDK)/tests

$(PYTHON_SDK_VENV)/ready: $(PYTHON_SDK)/requirements-dev.txt $(PYTHON_SDK)/requirements.txt
	$(install-venv)
	@touch $@

$(WHEELS)/ready: $(PYTHON_SDK_VENV)/ready Cargo.toml proto/proto/api.proto proto/proto/backend.proto \
		$(wildcard $(addprefix $(PYTHON_SDK)/,README.md pyproject.toml *.py src/roomcast/*.py src/roomcast/*/_*.py))
	@rm -rf $(@D)
	cd $(PYTHON_SDK) && $(abspath $(PYTHON_SDK_VENV))/bin/python -B -m hatchling build -t wheel -d $(abspath $(@D))
	@touch $@

$(PYTHON_SDK_VENV)/installed $(MANUAL_VENV)/installed: %/installed: %/ready $(WHEELS)/ready
	@$(@D)/bin/pip install -q --disable-pip-version-check --no-index --no-deps --force-reinstall $(WHEELS)/*.whl
	@touch $@

examples: build first-version interop ## Execute the manual's code blocks; PAGES=docs/guides/tls.md selects pages
	@.ci/need "PATH=\$$PATH:/usr/sbin && ip -V && curl -V && openssl version && jq -V && pkill -V" iproute2 curl openssl jq procps
	@node -e 'process.exit(parseInt(process.versions.node) < 20 ? 1 : 0)' || { echo "examples: expected Node.js 20 or later" >&2; exit 1; }
	$(CARGO) build --workspace --examples
	$(MANUAL_VENV)/bin/python -B -m unittest discover -q -s $(MANUAL)
	ROOMCAST_RELEASED_BIN=$$(.ci/released) \
		$(MANUAL_VENV)/bin/python -B $(MANUAL)/run.py --bin $(BIN) --jobs $(CLUSTER_THREADS) --times $(TIMES) $(PAGES)

$(MANUAL_VENV)/ready: $(MANUAL)/requirements.txt $(PYTHON_SDK)/requirements.txt
	$(install-venv)
	@touch $@

docs: $(SITE_VENV)/ready ## Build the documentation site, with search, in dist/site
	@$(SITE_VENV)/bin/python -B $(SITE)/build.py $(DIST)/site

$(SITE_VENV)/ready: $(SITE)/requirements.txt
	$(install-venv)
	@touch $@

interop: $(INTEROP)/node_modules $(INTEROP_VENV)/ready $(API_VENV)/ready $(EXAMPLE_VENV)/ready $(OTLP_VENV)/ready $(MANUAL)/node_modules $(MANUAL_VENV)/installed $(NODE_BACKEND)/dist/ready rust-client balancers ## Install the third-party clients and load balancers that the tests use

# The Rust client is also tested against npm socket.io.
interop: $(PEER_NODE)/node_modules

# The package @roomcast/backend, which its examples use as their dependency.
$(NODE_BACKEND)/dist/ready: $(wildcard $(addprefix $(NODE_BACKEND)/src/,*.ts backend/*.ts cluster/*.ts) proto/proto/*.proto) \
		$(NODE_BACKEND)/build.mjs \
		$(NODE_BACKEND)/node_modules $(NODE_BACKEND)/examples/node_modules
	cd $(NODE_BACKEND) && npm run --silent build
	@touch $@

$(INTEROP_VENV)/ready: $(INTEROP)/python/requirements.txt
	$(install-venv)
	@touch $@

$(OTLP_VENV)/ready: $(INTEROP)/otlp-requirements.txt
	$(install-venv)
	@cd $(@D) && ln -s lib/python3*/site-packages/rotel/rotel-agent .
	@touch $@

$(API_VENV)/ready: $(INTEROP)/api/requirements.txt
	$(install-venv)
	@touch $@

api-fuzz: build $(API_VENV)/ready ## Fuzz the HTTP API from its own document, EXAMPLES for each operation
	ROOMCAST_BIN=$(BIN) API_FUZZ_EXAMPLES=$(EXAMPLES) \
		$(CARGO) test -p roomcast-cluster-tests --test cluster api_fuzz:: -- --nocapture

rust-client:
	@.ci/need "pkg-config --exists openssl && cc --version" build-essential pkg-config libssl-dev
	$(CARGO) build --locked --manifest-path $(INTEROP_RUST)/Cargo.toml --target-dir $(INTEROP_RUST)/target

balancers:
	@.ci/need "PATH=\$$PATH:/usr/sbin && haproxy -v && nginx -v" haproxy nginx

chart: build ## Check the Helm chart with a real Helm, against the binary's own flags
	@.ci/need "python3 -c 'import venv, ensurepip'" python3 python3-venv
	ROOMCAST_BIN=$(BIN) helm/check

e2e-k8s: ## Try the chart on the cluster of KUBECONFIG, with IMAGE: upgrades, drains, lost pods (helm/e2e)
	helm/e2e

page: build $(DEMO)/node_modules ## Play the demo in headless Chromium: two windows, a killed node, and the chat of production mode
	@.ci/need "chromium --version" chromium
	cd $(DEMO) && node screenshot.mjs --bin $(BIN) --kill && node screenshot.mjs --bin $(BIN) --kill --own && \
		node chat.mjs --bin $(BIN) && node chat.mjs --bin $(BIN) --own

page-console: build $(DEMO)/node_modules ## Try the operators' console in Chromium, with 1,000 clients and a killed node
	@.ci/need "chromium --version" chromium
	node $(CONSOLE)/test/console.mjs --bin $(BIN)

page-stream: build $(DEMO)/node_modules ## Kill a node while an AI answer streams into two tabs
	@.ci/need "chromium --version" chromium
	node $(STREAM)/test.mjs --bin $(BIN)

page-backend: build $(DEMO)/node_modules $(EXAMPLE_VENV)/ready ## Play the demo with chat.py as its backend, and kill the backend
	@.ci/need "chromium --version" chromium
	cd $(DEMO) && PYTHONPATH=$(abspath $(EXAMPLE_VENV)/stubs) node backend.mjs --bin $(BIN) \
		--python $(abspath $(EXAMPLE_VENV)/bin/python)

page-polling: build $(DEMO)/node_modules ## A long-polling chat in Chromium for MINUTES, nodes killed and restarted
	@.ci/need "chromium --version" chromium
	cd $(DEMO) && node polling.mjs --bin $(BIN) --minutes $(MINUTES)

picture: build $(DEMO)/node_modules ## Play the demo, and take README's picture (docs/images/page.png)
	@.ci/need "chromium --version" chromium
	cd $(DEMO) && node screenshot.mjs --bin $(BIN) --kill --out $(CURDIR)/docs/images/page.png

bench: $(if $(GUIDED),static bench-programs,release) $(NATS_VENV)/ready $(if $(PEERS),peers) ## Run the benchmarks; PEERS=1 adds other servers, ONLY=rooms selects one, GUIDED=1 uses the release build
	ulimit -n hard && ROOMCAST_BIN=$(if $(GUIDED),$(STATIC_BIN),$(RELEASE_BIN)) NATS_SERVER=$(NATS_VENV)/bin/nats-server \
		$(TARGET)/release/bench

bench-programs:
	$(CARGO) build --release -p roomcast-cluster-tests --bin bench --bin bare

release:
	$(CARGO) build --release -p roomcast -p roomcast-cluster-tests

peers: $(PEER_NODE)/node_modules
	@.ci/need "redis-server --version" redis-server
	$(CARGO) build --release --locked --manifest-path $(PEER_RUST)/Cargo.toml --target-dir $(PEER_RUST)/target

differential: release-node $(NODE_BACKEND)/dist/ready ## Compare @roomcast/backend with Socket.IO in PROGRAMS random applications, from SEED
	cd $(NODE_BACKEND) && ROOMCAST_BIN=$(RELEASE_BIN) node test/differential.test.mjs

bench-node: release-node $(NODE_BACKEND)/dist/ready ## Measure the latency and CPU time of @roomcast/backend beside plain Socket.IO
	cd $(NODE_BACKEND) && ROOMCAST_BIN=$(RELEASE_BIN) node test/benchmark.mjs

release-node:
	$(CARGO) build --release -p roomcast --bin roomcast

flood: release ## Measure how abusive clients affect the others; LIMITS=off disables rate limits
	ROOMCAST_BIN=$(RELEASE_BIN) $(TARGET)/release/flood

restarts: release $(INTEROP)/node_modules ## Measure how restarts and a killed node affect clients; ONLY=rolling or storm
	ROOMCAST_BIN=$(RELEASE_BIN) $(TARGET)/release/restarts

$(NATS_VENV)/ready: $(INTEROP)/nats-requirements.txt
	$(install-venv)
	@touch $@

soak: $(INTEROP)/node_modules ## Inject random faults and membership changes for MINUTES; no event may be lost, duplicated or reordered
	$(CARGO) build -p roomcast -p roomcast-cluster-tests --bins
	ROOMCAST_BIN=$(BIN) MINUTES=$(MINUTES) $(TARGET)/debug/soak

fuzz: ## Fuzz every decoder, one after the other, SECONDS each (proto/fuzz/README.md)
	@$(CARGO) fuzz --version >/dev/null 2>&1 \
		|| { echo "fuzz: installing cargo-fuzz"; $(CARGO) install cargo-fuzz --locked; }
	cd $(FUZZ) && for target in $(FUZZ_TARGETS); do mkdir -p target/corpus/$$target; \
		RUSTC_BOOTSTRAP=1 $(CARGO) fuzz run --fuzz-dir . $$target target/corpus/$$target \
		corpus/$$target -- -max_total_time=$(SECONDS) -max_len=4096 || exit 1; done

fuzz-inputs: ## Fuzz what comes from disks and peers, FUZZ_SECONDS=60 for each fuzzer; SEED=1 repeats a run
	ROOMCAST_FUZZ_SECONDS=$(or $(FUZZ_SECONDS),60) ROOMCAST_FUZZ_SEED=$(or $(SEED),$$(date +%s)000000) \
		$(UNIT) --lib --test state --no-fail-fast -- --show-output ::fuzz_

# The suite runs only on Python 2.7, which Debian no longer ships.
autobahn: $(AUTOBAHN)/packages ## Autobahn's WebSocket suite against the gateway; PYTHON2 names a Python 2.7
	$(CARGO) build -p roomcast --example conformance
	$(AUTOBAHN)/run $(TARGET)/debug/examples/conformance $(PYTHON2)

$(AUTOBAHN)/packages: $(AUTOBAHN)/requirements.txt
	@$(PYTHON2) --version || { echo "autobahn: PYTHON2=… must name a Python 2.7 with pip"; exit 1; }
	@echo "autobahn: installing what $< names into $@"; rm -rf $@
	@$(PYTHON2) -m pip install --quiet --disable-pip-version-check --no-warn-conflicts --target $@ -r $<
	@touch $@

npm:
	@.ci/need "node --version && npm --version" nodejs npm

# Installs the npm packages of a folder.
%/node_modules: %/package.json %/package-lock.json | npm
	@echo "npm: installing what $*/package-lock.json names into $@"
	@cd $* && $(NPM_CI)
	@touch $@

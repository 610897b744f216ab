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
SITE := .ci/site
MUTANTS := .ci/mutants
COUNTS := cluster-tests/counts
FIGURES := cluster-tests/figures
# This client needs OpenSSL, so it has its own workspace, lock file and target directory.
INTEROP_RUST := $(INTEROP)/rust_socketio
# Servers that `make bench PEERS=1` measures in the same runs.
PEER_NODE := cluster-tests/peers/socketio
PEER_RUST := cluster-tests/peers/socketioxide
# Socket.IO applications in Node.js.
NODE_BACKEND := client-sdk/node-backend
WEB_CLIENT := client-sdk/web
WEB_EXAMPLE := $(WEB_CLIENT)/example
# The binary embeds a committed copy of this file, so that it builds without npm.
WEB_BUNDLE := $(WEB_CLIENT)/dist/roomcast.min.js
PYTHON_SDK := client-sdk/python
WHEELS := .tools/wheels
VENV := .tools/venv
PIP := $(VENV)/bin/pip install -q --disable-pip-version-check
# python-socketio 4 cannot share an environment with version 5, so its tests put it first on the module path.
SOCKETIO_4 := .tools/python-socketio-4

.PHONY: help run example quick build test check generate lint verify fix deny cluster interop rust-client balancers chart e2e-k8s \
	guard counts page page-backend page-console page-polling page-stream picture bench peers flood overload restarts soak fuzz fuzz-inputs api-fuzz autobahn npm \
	sim sim-planted sim-check sim-program mutants example-stream examples docs bench-programs release \
	test-ci search-tests cluster-extras \
	test-all main-programs test-programs main-tests local-tests cluster-suite upgrade-tests portable-tests doc-tests script-tests \
	js-client packages releases soak-program page-kill page-chat backends figures figures-render figures-check \
	differential differential-life bench-node bench-python release-node python python-lint client-dependencies web web-search web-lint page-web example-react

include .ci/release.mk

help: ## List the targets
	@awk -F ':.*## ' '/^[a-z0-9-]+:.*## / { printf "  make %-12s %s\n", $$1, $$2 }' $(MAKEFILE_LIST)
	@echo "  PORT=$(PORT) and MODE=$(MODE) for run; MINUTES=$(MINUTES) for soak and page-polling; SECONDS=$(SECONDS) for fuzz; EXAMPLES=$(EXAMPLES) for api-fuzz;"
	@echo "  SEED, SEEDS, PLAN, BUG, GATEWAYS, SCARCE, DAMAGE, KEEP_GOING and LOG for sim (docs/internals/testing.md);"
	@echo "  CLUSTER_THREADS=$(CLUSTER_THREADS) for the tests; KINDS=kill,pause for a soak with only these failures; PAGES and TIMES=$(TIMES) for examples"

run: quick $(OFFICIAL) ## Start three nodes, a load balancer and the demo page on PORT; MODE=production runs a chat with tokens
	@echo "The address of the demo page follows; open it in two windows. Ctrl-C stops everything; data stays in roomcast-data."
	@exec $(QUICK_BIN) dev --port $(PORT) --mode $(MODE) $(if $(filter production,$(MODE)),--strict on) --data-dir roomcast-data/$(DATA_$(MODE)) \
		$(if $(OFFICIAL),--page-dir $(DEMO) --client-bundle-dir $(DEMO)/node_modules/socket.io-client/dist)

example: quick $(OFFICIAL) $(VENV)/example ## Start the same cluster with a chat backend in Python (node/examples/python/chat.py)
	@echo "Open http://127.0.0.1:$(PORT)/?namespace=/chat in two windows; @name sends to one person. Ctrl-C stops everything."
	@PYTHONPATH=$(VENV)/stubs exec $(EXAMPLE)/run $(VENV)/bin/python $(PORT) \
		$(QUICK_BIN) dev --port $(PORT) --page-dir $(DEMO)

example-stream: quick $(OFFICIAL) ## Stream an AI response that continues when its node is killed (docs/guides/recipes.md)
	@.ci/need "python3 --version" python3
	@echo "The address of the page follows; open it in two tabs. Ctrl-C stops everything."
	@exec python3 -B $(STREAM)/start.py $(PORT) \
		$(QUICK_BIN) dev --port $(PORT) --data-dir roomcast-data/stream

example-react: quick $(WEB_CLIENT)/dist/ready $(WEB_EXAMPLE)/node_modules ## Start a React application with chat, presence and an inbox (client-sdk/web/example)
	@echo "The address of the page follows; open it in two tabs. Ctrl-C stops everything."
	@cd $(WEB_EXAMPLE) && ROOMCAST_BIN=$(QUICK_BIN) PORT=$(PORT) DATA_DIR="$(CURDIR)/roomcast-data/react" exec node server/start.mjs

# Each target installs what it needs into this one environment.
$(VENV)/created:
	@.ci/need "python3 -c 'import venv, ensurepip'" python3 python3-venv
	python3 -m venv --clear $(VENV)
	@touch $@

$(VENV)/ready: .ci/requirements.txt $(wildcard $(PYTHON_SDK)/requirements*.txt) | $(VENV)/example
	$(PIP) -r $<
	@cd $(@D) && ln -sf lib/python3*/site-packages/rotel/rotel-agent .
	@touch $@

PYTHON_SOURCE := Cargo.toml proto/proto/api.proto proto/proto/backend.proto \
	$(wildcard $(addprefix $(PYTHON_SDK)/,README.md pyproject.toml *.py src/roomcast/*.py src/roomcast/*/_*.py))

# The Python package from its source, and the stubs that programs for roomcast_backend.py import.
$(VENV)/example: $(EXAMPLE)/requirements.txt $(PYTHON_SOURCE) $(VENV)/created
	$(PIP) -r $<
	@mkdir -p $(@D)/stubs
	@$(@D)/bin/python -m grpc_tools.protoc -Iproto/proto --python_out=$(@D)/stubs \
		--grpc_python_out=$(@D)/stubs api.proto backend.proto
	@touch $@

# The profile `quick` in Cargo.toml has the shortest compile time.
quick:
	$(CARGO) build --profile quick -p roomcast

# Uses the same features as the tests, so that Cargo compiles the node only once.
build: ## Build the binary and the load test
	$(CARGO) build -p roomcast -p roomcast-cluster-tests -p roomcast-load --bin roomcast --bin roomcast-bench

# .ci/test/stages.mjs lists the stages of these three targets.
test: npm ## Run the unit tests, and real clusters with unmodified clients and kill -9; needs only Rust and Node.js
	@node .ci/test/run.mjs test

test-all: ## Run all other tests and checks; STRICT=1 turns a skipped test into a failure
	@.ci/prerequisites
	@node .ci/test/run.mjs test-all

test-ci: ## Run the part of test-all that every change must pass
	@.ci/prerequisites
	@node .ci/test/run.mjs test-ci

check: lint ## The fast check before a commit: Rust formatting, clippy, unit tests and the repository checks
	$(UNIT) --lib --test tidy --test state -- --test-threads=$(UNIT_THREADS)

generate: figures-render build $(WEB_CLIENT)/dist/ready ## Rewrite the generated files: API listings, alert rules, the OpenAPI and chart schemas, the reference pages, the figures and the demo's bundle
	ROOMCAST_REWRITE_PAGES=1 $(UNIT) --lib --test tidy -- generated_pages api::the_documented
	python3 -B helm/tests/keys.py $(BIN)
	cmp -s $(WEB_BUNDLE) $(DEMO)/roomcast.min.js || cp $(WEB_BUNDLE) $(DEMO)/

client-dependencies:
	@set -e; tree=$$($(CARGO) tree -p roomcast-client --edges no-dev --prefix none); \
		if grep -E '^(axum|prost|protox|tonic)[ -]' <<< "$$tree"; then \
			echo "roomcast-client must not depend on the packages above" >&2; exit 1; fi

lint: client-dependencies
	$(CARGO) fmt --all --check
	$(CARGO) clippy --workspace --all-targets --keep-going -- -D warnings

# Cargo builds the binary for the program `cli`.
main-programs: SELECTION := --lib --test state --test tidy --test cli --test cluster
test-programs: SELECTION :=
main-programs test-programs:
	@mkdir -p "$(TARGET)"
	$(CARGO) test --workspace --no-run $(SELECTION) --message-format=json-render-diagnostics >"$(PROGRAMS_FILE)"

# A release that is not in the Git history is no error here. The tests that need it report that they were skipped.
releases: build
	@for release in newest 4845316 b9a3b6e; do .ci/released $$release || [ $$? = 3 ] || exit 1; done

# Only a build of the client alone compiles roomcast-proto without its feature `protobuf`.
verify: lint python-lint web-lint $(SCRIPT_CHECKS)/node_modules $(PEER_NODE)/node_modules $(NODE_BACKEND)/dist/ready ## Check formatting, lints and types in every language
	$(CARGO) clippy $(SIM_PACKAGE) -- -D warnings
	$(CARGO) check -p roomcast-client
	@for script in $(DEMO)/*.js $(DEMO)/*.mjs $(STREAM)/*.mjs; do node --check $$script || exit 1; done
	$(SCRIPT_CHECKS)/node_modules/.bin/eslint -c $(SCRIPT_CHECKS)/eslint.config.mjs $(DEMO)/client.js $(DEMO)/client.test.mjs \
		$(DEMO)/chat/*.js $(DEMO)/chat.mjs $(PEER_NODE)/*.mjs $(CONSOLE)/*.js $(CONSOLE)/test/console.mjs $(INTEROP)/recorded .ci/test $(BACKENDS)
	$(SCRIPT_CHECKS)/node_modules/.bin/tsc -p .ci/test
	$(SCRIPT_CHECKS)/node_modules/.bin/tsc -p $(SCRIPT_CHECKS)
	$(SCRIPT_CHECKS)/node_modules/.bin/tsc -p $(PEER_NODE)
	cd $(NODE_BACKEND) && npm run --silent lint
	$(VENV)/bin/ruff check --quiet --line-length 110 $(EXAMPLE) $(STREAM) $(MANUAL) $(SITE) $(PACKAGING) $(MUTANTS) $(COUNTS) $(FIGURES) $(BACKENDS) helm helm/e2e
	$(VENV)/bin/mypy --strict --no-error-summary $(STREAM)
	$(VENV)/bin/mypy --strict --no-error-summary $(MANUAL)/run.py
	$(VENV)/bin/mypy --strict --no-error-summary $(SITE)
	$(VENV)/bin/mypy --strict --no-error-summary $(PACKAGING)
	$(VENV)/bin/mypy --strict --no-error-summary $(MUTANTS)
	$(VENV)/bin/mypy --strict --no-error-summary $(COUNTS)
	$(VENV)/bin/mypy --strict --no-error-summary $(FIGURES)
	$(VENV)/bin/mypy --strict --no-error-summary --disable-error-code import-untyped helm/tests/chart.py
	MYPYPATH=helm $(VENV)/bin/mypy --strict --no-error-summary helm/e2e

web-lint: $(WEB_CLIENT)/dist/ready
	cd $(WEB_CLIENT) && npm run --silent lint
	@cmp $(WEB_BUNDLE) $(DEMO)/roomcast.min.js || { echo "$(DEMO)/roomcast.min.js is out of date; run: make generate" >&2; exit 1; }

MYPY_SDK := $(abspath $(VENV))/bin/mypy --no-error-summary

python-lint: $(VENV)/installed
	$(VENV)/bin/ruff check --quiet $(PYTHON_SDK)
	$(VENV)/bin/ruff format --quiet --diff $(PYTHON_SDK)
	cd $(PYTHON_SDK) && $(MYPY_SDK)
	$(MYPY_SDK) --strict --ignore-missing-imports $(EXAMPLE)

fix: ## Apply rustfmt and the suggestions of clippy
	$(CARGO) clippy --workspace --all-targets --fix --allow-dirty --allow-staged
	$(CARGO) fmt --all

deny: $(VENV)/ready ## Check the licences, sources and duplicate versions of dependencies (deny.toml)
	$(VENV)/bin/cargo-deny --log-level error check bans licenses sources

UNIT := $(CARGO) test --workspace --exclude roomcast-cluster-tests

# .ci/test/selection.mjs defines these sets of Rust tests.
main-tests: main-programs js-client
	@$(RUST_TESTS) main

local-tests: test-programs
	@$(RUST_TESTS) local

search-tests: test-programs
	@$(RUST_TESTS) searches

cluster-suite: test-programs packages balancers
	@$(RUST_TESTS) clusters

cluster-extras: test-programs interop
	@$(RUST_TESTS) extras

upgrade-tests: test-programs releases packages
	@$(RUST_TESTS) upgrades

portable-tests: test-programs js-client
	@FORCE_PORTABLE=1 $(RUST_TESTS) portable

doc-tests:
	$(CARGO) test --workspace --doc

script-tests: $(NODE_BACKEND)/dist/ready
	node --test .ci/test/*.test.mjs
	node --test $(DEMO)/*.test.mjs $(NODE_BACKEND)/test/{text,operations}.test.mjs
	python3 -B -m unittest discover -q -s $(STREAM)

guard: ## Count the instructions of hot paths; none may grow by 10%. WRITE=1 records new counts
	@.ci/need "valgrind --version" valgrind
	@.ci/guard $(CARGO) test --workspace --lib

sim: sim-program ## Simulate a cluster with faults: SEED=7 runs one seed, SEEDS=1000 searches (docs/internals/testing.md)
	@$(SIM_BIN) run $(SEED:%=--seed %) $(SEEDS:%=--seeds %) $(PLAN:%=--plan %) $(BUG:%=--bug %) $(GATEWAYS:%=--gateways %) $(SCARCE:%=--scarce) $(DAMAGE:%=--damage) $(KEEP_GOING:%=--keep-going)

sim-planted: sim-program ## Plant known bugs one at a time, and count the seeds that find each; BUG=name selects one
	@$(SIM_BIN) planted $(SEEDS:%=--seeds %) $(BUG)

sim-check: sim-program ## The simulation's part of `make test-all`: regression scenarios, fixed seeds and some planted bugs
	@$(SIM_BIN) check cluster-tests/sim/scenarios

sim-program:
	@.ci/reuse "$(TARGET)" "$(OPTIMISED)"
	@$(CARGO) build --config cluster-tests/sim/optimised.toml --target-dir "$(OPTIMISED)" $(SIM_PACKAGE) -p roomcast

mutants: export PATH := $(PATH):$(CURDIR)/.tools/cargo-mutants/bin
mutants: $(VENV)/ready ## Count how many of 240 random mutants the tests catch (docs/internals/testing.md)
	@$(CARGO) mutants --version >/dev/null 2>&1 \
		|| $(CARGO) install cargo-mutants@27.1.0 --locked --debug --root .tools/cargo-mutants
	@.ci/reuse "$(TARGET)" "$(TARGET)/mutants"
	@exec $(VENV)/bin/python -B $(MUTANTS)/run.py "$(TARGET)/mutants" --jobs $(UNIT_THREADS) --only '$(ONLY)' \
		$(SEED:%=--seed %) $(AGAIN:%=--again) $(ALSO:%=--package %)

cluster: test-programs releases interop ## Tests with real nodes, real clients and kill -9; ONLY=resume:: selects tests
	@$(RUST_TESTS) anyCluster $(ONLY)

python: $(if $(PREBUILT),,build) $(VENV)/installed ## Test the Python wheel against real nodes; ONLY=gap selects tests, SEEDS=100 searches
	@.ci/need "redis-server --version" redis-server
	ROOMCAST_BIN=$(TESTED_BIN) $(VENV)/bin/python -B -m pytest -q -k '$(ONLY)' $(PYTHON_SDK)/tests

backends: test-programs $(VENV)/installed $(NODE_BACKEND)/dist/ready ## Test the backend contract with Node.js, Python, webhooks and embedded Rust; ONLY=python selects
	ROOMCAST_BIN=$(TESTED_BIN) EMBEDDED_BIN=$(TARGET)/debug/examples/embedded-backend PYTHON=$(abspath $(VENV))/bin/python \
		node --test-reporter=spec $(BACKENDS)/contract.test.mjs

web: $(if $(PREBUILT),,build) $(WEB_CLIENT)/dist/ready ## Test @roomcast/client against real nodes
	cd $(WEB_CLIENT) && ROOMCAST_BIN=$(TESTED_BIN) node --test --test-concurrency=2 test/*.test.mjs

web-search: $(if $(PREBUILT),,build) $(WEB_CLIENT)/dist/ready ## Run PROGRAMS=2000 random programs with @roomcast/client, from SEED
	cd $(WEB_CLIENT) && ROOMCAST_BIN=$(TESTED_BIN) PROGRAMS=$(or $(PROGRAMS),2000) node test/search.test.mjs

HATCH := $(abspath $(VENV))/bin/python -B -m hatchling build -d $(abspath $(WHEELS))

# The wheel is built from the source distribution. The type check needs the generated stubs in the checkout too.
$(WHEELS)/ready: $(VENV)/ready $(PYTHON_SOURCE)
	@rm -rf $(@D)
	cd $(PYTHON_SDK) && $(HATCH) -t wheel --hooks-only && $(HATCH) -t sdist
	cd $(@D) && tar -xzf *.tar.gz && cd roomcast-*/ && $(HATCH) -t wheel
	@rm -rf $(@D)/roomcast-*/
	@touch $@

$(VENV)/installed: $(WHEELS)/ready
	@$(PIP) --no-index --no-deps --force-reinstall $(WHEELS)/*.whl
	@touch $@

examples: test-programs releases interop ## Execute the manual's code blocks; PAGES=docs/guides/networking.md selects pages
	@.ci/need "PATH=\$$PATH:/usr/sbin && ip -V && curl -V && openssl version && jq -V && pkill -V" iproute2 curl openssl jq procps
	$(VENV)/bin/python -B -m unittest discover -q -s $(MANUAL)
	ROOMCAST_RELEASED_BIN=$$(.ci/released) RUST_EXAMPLES=$(TARGET)/debug/examples BENCH_BIN=$(TARGET)/debug/roomcast-bench \
		$(VENV)/bin/python -B $(MANUAL)/run.py --bin $(TESTED_BIN) --jobs $(CLUSTER_THREADS) --times $(TIMES) $(PAGES)

docs: $(VENV)/ready ## Build the documentation site, with search, in dist/site
	@$(VENV)/bin/python -B $(SITE)/build.py $(DIST)/site

interop: packages rust-client balancers ## Install the third-party clients and load balancers that the tests use

js-client: $(INTEROP)/node_modules

packages: $(VENV)/installed $(NODE_BACKEND)/dist/ready $(WEB_CLIENT)/dist/ready $(SOCKETIO_4)/ready \
	$(addsuffix /node_modules,$(INTEROP) $(MANUAL) $(PEER_NODE) $(DEMO) $(SCRIPT_CHECKS) $(WEB_EXAMPLE))

$(SOCKETIO_4)/ready: $(INTEROP)/python/requirements-v4.txt | $(VENV)/installed
	@rm -rf $(@D)
	$(PIP) --no-deps --target $(@D) -r $<
	@touch $@

# The package @roomcast/backend, which its examples use as their dependency.
$(NODE_BACKEND)/dist/ready: $(wildcard $(addprefix $(NODE_BACKEND)/src/,*.ts backend/*.ts cluster/*.ts) proto/proto/*.proto) \
		$(NODE_BACKEND)/build.mjs \
		$(NODE_BACKEND)/node_modules $(NODE_BACKEND)/examples/node_modules $(NODE_BACKEND)/examples/sails/node_modules
	cd $(NODE_BACKEND) && npm run --silent build
	@touch $@

# The package @roomcast/client.
$(WEB_CLIENT)/dist/ready: $(wildcard $(WEB_CLIENT)/src/*.ts) $(addprefix $(WEB_CLIENT)/,build.mjs tsconfig.json node_modules)
	cd $(WEB_CLIENT) && npm run --silent build
	@touch $@

api-fuzz: build $(VENV)/ready ## Fuzz the HTTP API from its own document, EXAMPLES for each operation
	ROOMCAST_BIN=$(BIN) API_FUZZ_EXAMPLES=$(EXAMPLES) \
		$(CARGO) test -p roomcast-cluster-tests --test cluster api_fuzz:: -- --ignored --nocapture

rust-client:
	@.ci/need "pkg-config --exists openssl && cc --version" build-essential pkg-config libssl-dev
	$(CARGO) build --locked --manifest-path $(INTEROP_RUST)/Cargo.toml --target-dir $(INTEROP_RUST)/target

balancers:
	@.ci/need "PATH=\$$PATH:/usr/sbin && haproxy -v && nginx -v" haproxy nginx

chart: build $(VENV)/ready ## Check the Helm chart with a real Helm, against the binary's own flags
	ROOMCAST_BIN=$(BIN) $(VENV)/bin/python helm/check

e2e-k8s: ## Try the chart on the cluster of KUBECONFIG, with IMAGE and OLD_IMAGE: upgrades, drains, lost pods (helm/e2e)
	helm/e2e

page: page-kill page-chat ## Play the demo in headless Chromium: two windows, a killed node, and the chat of production mode
	cd $(DEMO) && node screenshot.mjs --bin $(BIN) --kill --own && node chat.mjs --bin $(BIN)

page-chat: build $(DEMO)/node_modules
	@.ci/need "chromium --version" chromium
	cd $(DEMO) && node chat.mjs --bin $(TESTED_BIN) --own

page-kill: build $(DEMO)/node_modules
	@.ci/need "chromium --version" chromium
	cd $(DEMO) && node screenshot.mjs --bin $(BIN) --kill

page-web: $(if $(PREBUILT),,build) $(WEB_CLIENT)/dist/ready $(DEMO)/node_modules ## Build the React example from the packed @roomcast/client, and test it in Chromium
	@.ci/need "chromium --version" chromium
	ROOMCAST_BIN=$(TESTED_BIN) npm_config_cache="$(NPM_CACHE)" node --test-reporter=spec $(WEB_CLIENT)/test/browser/example.test.mjs

page-console: build $(DEMO)/node_modules ## Try the operators' console in Chromium, with 1,000 clients and a killed node
	@.ci/need "chromium --version" chromium
	node $(CONSOLE)/test/console.mjs --bin $(BIN)

page-stream: build $(DEMO)/node_modules ## Kill a node while an AI answer streams into two tabs
	@.ci/need "chromium --version" chromium
	node $(STREAM)/test.mjs --bin $(BIN)

page-backend: build $(DEMO)/node_modules $(VENV)/example ## Play the demo with chat.py as its backend, and kill the backend
	@.ci/need "chromium --version" chromium
	cd $(DEMO) && PYTHONPATH=$(abspath $(VENV)/stubs) node backend.mjs --bin $(BIN) \
		--python $(abspath $(VENV)/bin/python)

page-polling: build $(DEMO)/node_modules ## A long-polling chat in Chromium for MINUTES, nodes killed and restarted
	@.ci/need "chromium --version" chromium
	cd $(DEMO) && node polling.mjs --bin $(BIN) --minutes $(MINUTES)

picture: build $(DEMO)/node_modules ## Play the demo, and take README's picture (docs/images/page.png)
	@.ci/need "chromium --version" chromium
	cd $(DEMO) && node screenshot.mjs --bin $(BIN) --kill --out $(CURDIR)/docs/images/page.png

bench: $(if $(GUIDED),static bench-programs,release) $(VENV)/nats $(if $(PEERS),peers) ## Run the benchmarks; PEERS=1 adds other servers, ONLY=rooms selects one, GUIDED=1 uses the release build
	ulimit -n hard && ROOMCAST_BIN=$(if $(GUIDED),$(STATIC_BIN),$(RELEASE_BIN)) NATS_SERVER=$(VENV)/bin/nats-server \
		$(TARGET)/release/bench

bench-programs:
	$(CARGO) build --release -p roomcast-bench --bin bench --bin bare

release:
	$(CARGO) build --release -p roomcast -p roomcast-bench

peers: $(PEER_NODE)/node_modules
	@.ci/need "redis-server --version" redis-server
	$(CARGO) build --release --locked --manifest-path $(PEER_RUST)/Cargo.toml --target-dir $(PEER_RUST)/target

differential: release-node $(NODE_BACKEND)/dist/ready ## Compare @roomcast/backend with Socket.IO in PROGRAMS random applications, from SEED
	cd $(NODE_BACKEND) && ROOMCAST_BIN=$(RELEASE_BIN) node test/differential.test.mjs

differential-life: release-node $(NODE_BACKEND)/dist/ready ## Compare how PROGRAMS random applications start, fail and stop, from SEED
	cd $(NODE_BACKEND) && ROOMCAST_BIN=$(RELEASE_BIN) node test/life_cycle.test.mjs

bench-node: release-node $(NODE_BACKEND)/dist/ready ## Measure the latency and CPU time of @roomcast/backend beside plain Socket.IO
	cd $(NODE_BACKEND) && ROOMCAST_BIN=$(RELEASE_BIN) node test/benchmark.mjs

bench-python: $(if $(PREBUILT),,release-node) $(VENV)/installed ## Compare the speed of the python-socketio client manager with RedisManager
	@.ci/need "redis-server --version" redis-server
	ROOMCAST_BIN=$(abspath $(or $(PREBUILT),$(RELEASE_BIN))) $(VENV)/bin/python -B $(PYTHON_SDK)/tests/manager_benchmark.py

release-node:
	$(CARGO) build --release -p roomcast --bin roomcast

counts: $(if $(TESTED),,release-node) ## Count instructions, allocations, system calls and peer messages per operation, beside the releases; TESTED names binaries
	@[ "$(PASS)" = native ] || .ci/need "valgrind --version" valgrind
	@[ "$(PASS)" = callgrind ] || .ci/need "perf --version && ss -V" linux-perf iproute2
	@.ci/need "python3 --version" python3
	@$(if $(TESTED),,export RELEASED_PROFILE=release ROOMCAST_RELEASED_BIN= && older=$$(.ci/released 4845316) && newer=$$(.ci/released) &&) \
		exec python3 -B $(COUNTS)/run.py $(ONLY:%=--only %) $(PASS:%=--pass %) $(PROFILES:%=--profiles %) $(PATIENT:%=--patient) \
		$(or $(TESTED),"$$older" "$$newer" "$(RELEASE_BIN)")

figures: $(if $(TESTED),,release-node) bench-programs main-programs js-client peers $(VENV)/nats ## Measure for about 25 minutes, and rewrite the performance page and README's figures; TESTED names a binary, ONLY=failover repeats a part
	@.ci/need "valgrind --version && perf --version && ss -V" valgrind linux-perf iproute2
	python3 -B $(FIGURES)/measure.py "$(or $(TESTED),$(RELEASE_BIN))" $(if $(BUILD),--build "$(BUILD)") $(ONLY:%=--only %) \
		--bench "$(TARGET)/release/bench" --nats $(VENV)/bin/nats-server \
		--tests "$$(sed -n 's|.*"executable":"\([^"]*/cluster-[0-9a-f]*\)".*|\1|p' "$(PROGRAMS_FILE)")"
	python3 -B $(FIGURES)/render.py

figures-render:
	python3 -B $(FIGURES)/render.py

figures-check:
	python3 -B -m unittest discover -q -s $(FIGURES)
	python3 -B $(FIGURES)/render.py --check

flood: release ## Measure how abusive clients affect the others; LIMITS=off disables rate limits
	ROOMCAST_BIN=$(RELEASE_BIN) $(TARGET)/release/flood

overload: $(if $(TESTED),bench-programs,release) ## Offer up to ten times the capacity under a memory cap; ONLY=resumes and AT=gateway select, TESTED names a binary
	ulimit -n hard && ROOMCAST_BIN=$(abspath $(or $(TESTED),$(RELEASE_BIN))) $(TARGET)/release/bench overload

restarts: release $(INTEROP)/node_modules ## Measure how restarts and a killed node affect clients; ONLY=rolling or storm
	ROOMCAST_BIN=$(RELEASE_BIN) $(TARGET)/release/restarts

$(VENV)/nats: $(INTEROP)/nats-requirements.txt $(VENV)/created
	$(PIP) -r $<
	@touch $@

soak-program:
	$(CARGO) build -p roomcast -p roomcast-cluster-tests --bins

soak: soak-program js-client ## Inject random faults and membership changes for MINUTES; no event may be lost, duplicated or reordered
	ROOMCAST_BIN=$(TESTED_BIN) MINUTES=$(MINUTES) $(TARGET)/debug/soak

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
	@command -v npm >/dev/null && node -e 'process.exit(parseInt(process.versions.node) < 20 ? 1 : 0)' \
		|| { echo "missing: Node.js 20 or later, with npm" >&2; exit 1; }

# Installs the npm packages of a folder.
%/node_modules: %/package.json %/package-lock.json | npm
	@echo "npm: installing what $*/package-lock.json names into $@"
	@cd $* && $(NPM_CI)
	@touch $@

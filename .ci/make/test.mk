# The tests, and the stages of .ci/test/stages.mjs that have no other subject.

##@ Further tests

.PHONY: test-all test-manual python python-versions web backends publishers chart e2e-k8s autobahn guard sim-check main-programs test-programs main-tests \
	local-tests search-tests cluster-suite cluster-extras portable-tests doc-tests script-tests sim-program

test-all: ## Run every test and check that `make test` omits; STRICT=1 turns a skipped test into a failure
	@.ci/prerequisites
	@node .ci/test/run.mjs test-all

test-manual: test-programs interop ## Execute the manual's code blocks; PAGES=docs/guides/networking.md selects pages, TIMES=10 repeats them
	@.ci/need "PATH=\$$PATH:/usr/sbin && ip -V && curl -V && openssl version && jq -V && pkill -V \
		&& test -x /lib/systemd/systemd && useradd --help && git --version" iproute2 curl openssl jq procps systemd passwd git
	$(VENV)/bin/python -B -m unittest discover -q -s $(MANUAL)
	RUST_EXAMPLES=$(TARGET)/debug/examples BENCH_BIN=$(TARGET)/debug/roomcast-bench \
		$(VENV)/bin/python -B $(MANUAL)/run.py --bin $(TESTED_BIN) --jobs $(CLUSTER_THREADS) --times $(TIMES) $(PAGES)

python: $(if $(PREBUILT),,build) $(VENV)/installed ## Test the Python wheel against real nodes; ONLY=gap selects tests, SEEDS=100 searches
	@.ci/need "PATH=\$$PATH:/usr/sbin && redis-server --version && nginx -v" redis-server nginx
	ROOMCAST_BIN=$(TESTED_BIN) $(VENV)/bin/python -B -m pytest -q -k '$(ONLY)' $(PYTHON_SDK)/tests

python-versions: $(if $(PREBUILT),,build) $(VENV)/installed ## Test the wheel with its lowest and newest dependencies, and with a current Python
	@.ci/need "PATH=\$$PATH:/usr/sbin && redis-server --version && nginx -v" redis-server nginx
	ROOMCAST_BIN=$(TESTED_BIN) $(PYTHON_SDK)/tests/versions/run $(VENV) $(WHEELS)/*.whl

web: $(if $(PREBUILT),,build) $(WEB_CLIENT)/dist/ready ## Test @roomcast/client against real nodes
	@.ci/need "PATH=\$$PATH:/usr/sbin && nginx -v" nginx
	cd $(WEB_CLIENT) && ROOMCAST_BIN=$(TESTED_BIN) node --test --test-concurrency=2 test/*.test.mjs

.PHONY: web-ai
web-ai: $(if $(PREBUILT),,build) $(WEB_CLIENT)/dist/ready ## Test resumable answers with the current AI SDK, which needs Node.js 22
	node=$$(.ci/tool node) && cd $(WEB_CLIENT) \
		&& { "$$node" -e 'process.exit(parseInt(process.versions.node) < 22 ? 1 : 0)' || { echo "missing: Node.js 22 or later, or micromamba" >&2; exit 1; }; } \
		&& ROOMCAST_BIN=$(TESTED_BIN) "$$node" --test --test-concurrency=2 test/ai/*.test.mjs

.PHONY: node-versions
node-versions: $(if $(PREBUILT),,build) $(NODE_BACKEND)/dist/ready $(WEB_CLIENT)/dist/ready $(LOWEST)/node_modules ## Test both npm packages with the lowest and newest versions of their dependencies
	ROOMCAST_BIN=$(TESTED_BIN) node --test-reporter=spec $(LOWEST)/versions.test.mjs

backends: test-programs $(VENV)/installed $(NODE_BACKEND)/dist/ready ## Test the backend contract with Node.js, Python, webhooks and embedded Rust; ONLY=python selects
	ROOMCAST_BIN=$(TESTED_BIN) EMBEDDED_BIN=$(TARGET)/debug/examples/embedded-backend PYTHON=$(abspath $(VENV))/bin/python \
		node --test-reporter=spec $(BACKENDS)/contract.test.mjs

publishers: test-programs $(VENV)/installed $(NODE_BACKEND)/dist/ready $(WEB_CLIENT)/dist/ready ## Test the publisher contract with every SDK; ONLY=Emitter selects
	ROOMCAST_BIN=$(TESTED_BIN) RUST_PUBLISHER_BIN=$(TARGET)/debug/examples/rust-publisher PYTHON=$(abspath $(VENV))/bin/python \
		node --test-reporter=spec $(PUBLISHERS)/contract.test.mjs

.PHONY: generated-clients
generated-clients: $(if $(PREBUILT),,build) $(GENERATORS)/ready ## Generate Go and Python clients from the OpenAPI document, and run them against a node
	@.ci/need "java -version" default-jre-headless
	ROOMCAST_BIN=$(TESTED_BIN) PYTHONPATH=$(LAUNCHERS) $(GENERATORS)/bin/python -B -m unittest discover -q -s $(GENERATED)

chart: build $(VENV)/ready ## Check the Helm chart with a real Helm, against the binary's own flags
	ROOMCAST_BIN=$(BIN) $(VENV)/bin/python helm/check

e2e-k8s: ## Try the chart on the cluster of KUBECONFIG, with IMAGE: restarts, drains, lost pods (helm/e2e)
	helm/e2e

# The suite runs only on Python 2.7, which Debian no longer ships.
autobahn: $(AUTOBAHN)/packages ## Autobahn's WebSocket suite against the gateway; PYTHON2 names a Python 2.7
	$(CARGO) build -p roomcast --example conformance
	$(AUTOBAHN)/run $(TARGET)/debug/examples/conformance $(PYTHON2)

guard: ## Count the instructions of hot paths; none may grow by 10%. WRITE=1 records new counts
	@.ci/need "valgrind --version" valgrind
	@.ci/guard $(CARGO) test --workspace --lib

sim-check: sim-program ## The simulation's part of `make test-all`: regression scenarios, fixed seeds and some planted bugs
	@$(SIM_BIN) check cluster-tests/sim/scenarios

# Cargo builds the binary for the program `cli`.
main-programs: SELECTION := --lib --test state --test tidy --test cli --bin bench --test cluster
test-programs: SELECTION :=
main-programs test-programs:
	@mkdir -p "$(TARGET)"
	$(CARGO) test --workspace --no-run $(SELECTION) --message-format=json-render-diagnostics >"$(PROGRAMS_FILE)"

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

portable-tests: test-programs js-client
	@FORCE_PORTABLE=1 $(RUST_TESTS) portable

doc-tests:
	$(CARGO) test --workspace --doc

script-tests: $(NODE_BACKEND)/dist/ready
	node --test .ci/test/*.test.mjs
	node --test $(DEMO)/*.test.mjs $(NODE_BACKEND)/test/{access,text,operations,outbox,host,version}.test.mjs
	python3 -B -m unittest discover -q -s $(STREAM)

sim-program:
	@.ci/reuse "$(TARGET)" "$(OPTIMISED)"
	@$(CARGO) build --config cluster-tests/sim/optimised.toml --target-dir "$(OPTIMISED)" $(SIM_PACKAGE) -p roomcast

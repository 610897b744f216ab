# The benchmarks in cluster-tests/bench, and those of the SDKs. `bench` is in the Makefile.

##@ Further benchmarks

.PHONY: overload restarts flood counts figures figures-render figures-check bench-node bench-python bench-binaries bench-program \
	release-binary peers

overload: $(if $(TESTED),bench-program,bench-binaries) ## Offer up to ten times the capacity under a memory cap; ONLY=resumes and AT=gateway select, TESTED names a binary
	ulimit -n hard && ROOMCAST_BIN=$(abspath $(or $(TESTED),$(RELEASE_BIN))) $(TARGET)/release/bench overload

restarts: bench-binaries $(INTEROP)/node_modules ## Measure how restarts and a killed node affect clients; ONLY=rolling or storm
	ROOMCAST_BIN=$(RELEASE_BIN) $(TARGET)/release/bench restarts

flood: bench-binaries ## Measure how an abusive customer affects the others; LIMITS=off disables rate limits
	ROOMCAST_BIN=$(RELEASE_BIN) $(TARGET)/release/bench flood

counts: $(if $(TESTED),,release-binary) ## Count instructions, allocations, system calls and peer messages per operation; TESTED names binaries
	@[ "$(PASS)" = native ] || .ci/need "valgrind --version" valgrind
	@[ "$(PASS)" = callgrind ] || .ci/need "perf --version && ss -V" linux-perf iproute2
	@.ci/need "python3 --version" python3
	@exec python3 -B $(COUNTS)/run.py $(ONLY:%=--only %) $(PASS:%=--pass %) $(PROFILES:%=--profiles %) $(PATIENT:%=--patient) \
		$(if $(filter-out 0,$(JSON)),--json) $(or $(TESTED),"$(RELEASE_BIN)")

figures: $(if $(TESTED),,release-binary) bench-program main-programs js-client peers $(VENV)/nats ## Measure for about 40 minutes, and rewrite the performance page and README's figures; TESTED names a binary, ONLY=failover repeats a part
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

bench-node: release-binary $(NODE_BACKEND)/dist/ready ## Measure the latency and CPU time of @roomcast/backend beside plain Socket.IO
	cd $(NODE_BACKEND) && ROOMCAST_BIN=$(RELEASE_BIN) node test/benchmark.mjs

bench-python: $(if $(PREBUILT),,release-binary) $(VENV)/installed ## Compare the speed of the python-socketio client manager with RedisManager
	@.ci/need "redis-server --version" redis-server
	ROOMCAST_BIN=$(abspath $(or $(PREBUILT),$(RELEASE_BIN))) $(VENV)/bin/python -B $(PYTHON_SDK)/tests/manager_benchmark.py

bench-binaries: ## Build the release binary and target/release/bench, whose other suites measure many customers
	$(CARGO) build --release -p roomcast -p roomcast-benchmarks

bench-program:
	$(CARGO) build --release -p roomcast-benchmarks

release-binary:
	$(CARGO) build --release -p roomcast --bin roomcast

peers: $(PEER_NODE)/node_modules
	@.ci/need "redis-server --version" redis-server
	$(CARGO) build --release --locked --manifest-path $(PEER_RUST)/Cargo.toml --target-dir $(PEER_RUST)/target

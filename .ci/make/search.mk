# The tests that run for as long as you let them.

##@ Searches for faults

.PHONY: soak soak-program load-search sim-planted fuzz fuzz-inputs api-fuzz web-search web-rate differential differential-life mutants

soak: soak-program js-client balancers ## Inject random faults for MINUTES=5; no event may be lost, duplicated or reordered. KINDS=kill,pause selects faults
	ROOMCAST_BIN=$(TESTED_BIN) MINUTES=$(MINUTES) $(TARGET)/debug/soak

soak-program:
	$(CARGO) build -p roomcast -p roomcast-cluster-tests --bins

load-search: $(if $(TESTED)$(SHOW),bench-program,bench-binaries) ## Search for loads that break the reference deployment, SEEDS=300 from SEED=1; TESTED names a binary, KEEP_GOING=1 lists all failures, SHOW=1 only prints the plans
	ulimit -n hard && ROOMCAST_BIN=$(abspath $(or $(TESTED),$(RELEASE_BIN))) $(TARGET)/release/bench search

sim-planted: sim-program ## Plant known bugs one at a time, and count the seeds that find each; BUG=name selects one
	@$(SIM_BIN) planted $(SEEDS:%=--seeds %) $(BUG)

fuzz: ## Fuzz every decoder, one after the other, SECONDS=600 each (proto/fuzz/README.md)
	@$(CARGO) fuzz --version >/dev/null 2>&1 \
		|| { echo "fuzz: installing cargo-fuzz"; $(CARGO) install cargo-fuzz --locked; }
	cd $(FUZZ) && for target in $(FUZZ_TARGETS); do mkdir -p target/corpus/$$target; \
		RUSTC_BOOTSTRAP=1 $(CARGO) fuzz run --fuzz-dir . $$target target/corpus/$$target \
		corpus/$$target -- -max_total_time=$(SECONDS) -max_len=4096 || exit 1; done

fuzz-inputs: ## Fuzz what comes from disks and peers, FUZZ_SECONDS=60 for each fuzzer; SEED=1 repeats a run
	ROOMCAST_FUZZ_SECONDS=$(or $(FUZZ_SECONDS),60) ROOMCAST_FUZZ_SEED=$(or $(SEED),$$(date +%s)000000) \
		$(UNIT) --lib --test state --no-fail-fast -- --show-output ::fuzz_

api-fuzz: build $(VENV)/ready ## Fuzz the HTTP API from its own document, EXAMPLES=300 for each operation
	ROOMCAST_BIN=$(BIN) API_FUZZ_EXAMPLES=$(EXAMPLES) \
		$(CARGO) test -p roomcast-cluster-tests --test cluster api_fuzz:: -- --ignored --nocapture

web-search: $(if $(PREBUILT),,build) $(WEB_CLIENT)/dist/ready ## Run PROGRAMS=2000 random programs with @roomcast/client, from SEED
	cd $(WEB_CLIENT) && ROOMCAST_BIN=$(TESTED_BIN) PROGRAMS=$(or $(PROGRAMS),2000) node test/search.test.mjs

web-rate: $(if $(PREBUILT),,build) $(WEB_CLIENT)/dist/ready ## Measure RATE=200 publishes per second of @roomcast/client through a killed node
	cd $(WEB_CLIENT) && ROOMCAST_BIN=$(TESTED_BIN) node test/publish-rate.mjs

differential: release-binary $(NODE_BACKEND)/dist/ready ## Compare @roomcast/backend with Socket.IO in PROGRAMS random applications, from SEED
	cd $(NODE_BACKEND) && ROOMCAST_BIN=$(RELEASE_BIN) node test/differential.test.mjs

differential-life: release-binary $(NODE_BACKEND)/dist/ready ## Compare how PROGRAMS random applications start, fail and stop, from SEED
	cd $(NODE_BACKEND) && ROOMCAST_BIN=$(RELEASE_BIN) node test/life_cycle.test.mjs

mutants: export PATH := $(PATH):$(CURDIR)/.tools/cargo-mutants/bin
mutants: $(VENV)/ready ## Count how many of 240 random mutants the tests catch (docs/internals/testing.md)
	@$(CARGO) mutants --version >/dev/null 2>&1 \
		|| $(CARGO) install cargo-mutants@27.1.0 --locked --debug --root .tools/cargo-mutants
	@.ci/reuse "$(TARGET)" "$(TARGET)/mutants"
	@exec $(VENV)/bin/python -B $(MUTANTS)/run.py "$(TARGET)/mutants" --jobs $(UNIT_THREADS) --only '$(ONLY)' \
		$(SEED:%=--seed %) $(AGAIN:%=--again) $(ALSO:%=--package %)

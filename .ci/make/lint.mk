# The checks that run no node.

##@ Lints

.PHONY: lint lint-all web-lint python-lint deny client-dependencies

lint: client-dependencies ## Check the formatting and lints of Rust
	$(CARGO) fmt --all --check
	$(CARGO) clippy --workspace --all-targets --keep-going -- -D warnings

# Only a build of the client alone compiles roomcast-proto without its feature `protobuf`.
lint-all: lint python-lint web-lint $(SCRIPT_CHECKS)/node_modules $(PEER_NODE)/node_modules $(NODE_BACKEND)/dist/ready ## Check formatting, lints and types in every language
	$(CARGO) clippy $(SIM_PACKAGE) -- -D warnings
	$(CARGO) check -p roomcast-client
	@for script in $(DEMO)/*.js $(DEMO)/*.mjs $(STREAM)/*.mjs; do node --check $$script || exit 1; done
	$(SCRIPT_CHECKS)/node_modules/.bin/eslint -c $(SCRIPT_CHECKS)/eslint.config.mjs $(DEMO)/client.js $(DEMO)/client.test.mjs \
		$(DEMO)/chat/*.js $(DEMO)/chat.mjs $(PEER_NODE)/*.mjs $(CONSOLE)/*.js $(CONSOLE)/test $(INTEROP)/recorded .ci/test $(BACKENDS) $(PUBLISHERS) $(TROUBLES) \
		$(LAUNCHERS) $(LOWEST)
	$(SCRIPT_CHECKS)/node_modules/.bin/tsc -p .ci/test
	$(SCRIPT_CHECKS)/node_modules/.bin/tsc -p $(LAUNCHERS)
	$(SCRIPT_CHECKS)/node_modules/.bin/tsc -p $(SCRIPT_CHECKS)
	$(SCRIPT_CHECKS)/node_modules/.bin/tsc -p $(PEER_NODE)
	cd $(NODE_BACKEND) && npm run --silent lint
	$(VENV)/bin/ruff check --quiet --line-length 110 $(EXAMPLE) $(STREAM) $(MANUAL) $(SITE) $(PACKAGING) $(MUTANTS) $(COUNTS) $(FIGURES) $(BACKENDS) $(PUBLISHERS) $(LAUNCHERS) helm helm/e2e
	$(VENV)/bin/mypy --strict --no-error-summary $(STREAM)
	$(VENV)/bin/mypy --strict --no-error-summary $(MANUAL)/run.py
	$(VENV)/bin/mypy --strict --no-error-summary $(SITE)
	$(VENV)/bin/mypy --strict --no-error-summary $(PACKAGING)
	$(VENV)/bin/mypy --strict --no-error-summary $(MUTANTS)
	MYPYPATH=$(LAUNCHERS) $(VENV)/bin/mypy --strict --no-error-summary $(COUNTS)
	$(VENV)/bin/mypy --strict --no-error-summary $(FIGURES)
	$(VENV)/bin/ruff check --quiet --line-length 110 $(GENERATED)
	MYPYPATH=$(LAUNCHERS) $(GENERATORS)/bin/mypy --strict --no-error-summary $(GENERATED)/*.py
	$(VENV)/bin/mypy --strict --no-error-summary --disable-error-code import-untyped helm/tests/chart.py
	MYPYPATH=helm $(VENV)/bin/mypy --strict --no-error-summary helm/e2e

lint-all: $(GENERATORS)/ready

web-lint: $(WEB_CLIENT)/dist/ready ## Check @roomcast/client, and that the demo has its current bundle
	cd $(WEB_CLIENT) && npm run --silent lint
	@cmp $(WEB_BUNDLE) $(DEMO)/roomcast.min.js || { echo "$(DEMO)/roomcast.min.js is out of date; run: make generate" >&2; exit 1; }

MYPY_SDK := $(abspath $(VENV))/bin/mypy --no-error-summary

python-lint: $(VENV)/installed ## Check the Python package
	$(VENV)/bin/ruff check --quiet $(PYTHON_SDK)
	$(VENV)/bin/ruff format --quiet --diff $(PYTHON_SDK)
	cd $(PYTHON_SDK) && $(MYPY_SDK)
	cd $(PYTHON_SDK) && PYTHONPATH=src $(abspath $(VENV))/bin/lint-imports --no-cache --no-logo
	$(MYPY_SDK) --strict --ignore-missing-imports $(EXAMPLE)

deny: $(VENV)/ready ## Check the licences, sources and duplicate versions of dependencies (deny.toml)
	$(VENV)/bin/cargo-deny --log-level error check bans licenses sources

client-dependencies:
	@set -e; tree=$$($(CARGO) tree -p roomcast-client --edges no-dev --prefix none); \
		if grep -E '^(axum|prost|protox|tonic)[ -]' <<< "$$tree"; then \
			echo "roomcast-client must not depend on the packages above" >&2; exit 1; fi

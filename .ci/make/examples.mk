# The example applications. `run` and `example` are in the Makefile.

##@ Further examples

.PHONY: example-stream example-react quick

example-stream: quick $(OFFICIAL) ## Stream an AI response that continues when its node is killed (docs/guides/recipes.md)
	@.ci/need "python3 --version" python3
	@echo "The address of the page follows; open it in two tabs. Ctrl-C stops everything."
	@exec python3 -B $(STREAM)/start.py $(PORT) \
		$(QUICK_BIN) dev --port $(PORT) --data-dir roomcast-data/stream

example-react: quick $(WEB_CLIENT)/dist/ready $(WEB_EXAMPLE)/node_modules ## Start a React application with chat, presence and an inbox (client-sdk/web/example)
	@echo "The address of the page follows; open it in two tabs. Ctrl-C stops everything."
	@cd $(WEB_EXAMPLE) && ROOMCAST_BIN=$(QUICK_BIN) PORT=$(PORT) DATA_DIR="$(CURDIR)/roomcast-data/react" exec node server/start.mjs

# The profile `quick` in Cargo.toml has the shortest compile time.
quick:
	$(CARGO) build --profile quick -p roomcast

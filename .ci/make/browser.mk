# The tests that drive Chromium.

##@ Tests in a browser

.PHONY: page page-chat page-kill page-web page-console page-stream page-backend page-polling picture

page: page-kill page-chat ## Play the demo in headless Chromium: two windows, a killed node, and the chat of production mode
	cd $(DEMO) && node screenshot.mjs --bin $(BIN) --kill --own && node chat.mjs --bin $(BIN)

page-chat: build $(DEMO)/node_modules
	@.ci/need "chromium --version" chromium
	cd $(DEMO) && node chat.mjs --bin $(TESTED_BIN) --own

page-kill: build $(DEMO)/node_modules
	@.ci/need "chromium --version" chromium
	cd $(DEMO) && node screenshot.mjs --bin $(BIN) --kill

page-web: $(if $(PREBUILT),,build) $(WEB_CLIENT)/dist/ready $(DEMO)/node_modules ## Build the React example from the packed @roomcast/client, and test it in Chromium and Firefox
	@.ci/need "chromium --version" chromium
	@.ci/need "firefox-esr --version || firefox --version" firefox-esr
	for browser in chromium firefox; do \
		ROOMCAST_BIN=$(TESTED_BIN) npm_config_cache="$(NPM_CACHE)" node --test-reporter=spec $(WEB_CLIENT)/test/browser/example.test.mjs $$browser || exit; \
	done

page-console: build $(DEMO)/node_modules ## Try the operators' console in Chromium, with 1,000 clients and a killed node
	@.ci/need "chromium --version" chromium
	ROOMCAST_BIN=$(TESTED_BIN) node --test-reporter=spec $(CONSOLE)/test/access.mjs
	node $(CONSOLE)/test/console.mjs --bin $(BIN)

page-stream: build $(DEMO)/node_modules ## Kill a node while an AI answer streams into two tabs
	@.ci/need "chromium --version" chromium
	node $(STREAM)/test.mjs --bin $(BIN)

page-backend: build $(DEMO)/node_modules $(VENV)/example ## Play the demo with chat.py as its backend, and kill the backend
	@.ci/need "chromium --version" chromium
	cd $(DEMO) && node backend.mjs --bin $(BIN) \
		--python $(abspath $(VENV)/bin/python)

page-polling: build $(DEMO)/node_modules ## A long-polling chat in Chromium for MINUTES=5, nodes killed and restarted
	@.ci/need "chromium --version" chromium
	cd $(DEMO) && node polling.mjs --bin $(BIN) --minutes $(MINUTES)

picture: build $(DEMO)/node_modules ## Play the demo, and take README's picture (docs/images/page.png)
	@.ci/need "chromium --version" chromium
	cd $(DEMO) && node screenshot.mjs --bin $(BIN) --kill --out $(CURDIR)/docs/images/page.png

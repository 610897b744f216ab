# The targets that build, check and publish a release (docs/internals/releasing.md).

##@ Releases

# An existing binary to package, with roomcast-bench in its folder. Without it, the static binaries are built.
PREBUILT ?=
# The registry and owner for the image and the chart, as HOST/OWNER. Registries accept only lower-case names.
REGISTRY ?=
override REGISTRY := $(shell tr A-Z a-z <<< '$(REGISTRY)')
# The platforms whose images `publish-image` expects, as `uname -m` names them.
ARCHES ?= x86_64 aarch64
# Additional flags for `helm push`, `cargo publish`, `npm publish` and `twine upload`.
PUBLISH_FLAGS ?=
# STRICT=1 turns every skipped packaging check into a failure.
export STRICT

VERSION = $(shell sed -n 's/^version = "\(.*\)"/\1/p' Cargo.toml)
HOST = $(shell rustc -vV | sed -n 's/^host: //p')
ARCH = $(shell uname -m)
STATIC_BIN = $(TARGET)/$(HOST)/release/roomcast
PACKAGED_BIN = $(or $(PREBUILT),$(STATIC_BIN))
PACKAGED = $(PACKAGED_BIN) $(dir $(PACKAGED_BIN))roomcast-bench
GUIDE := $(TARGET)/guide/roomcast.profdata
DIST := dist
PACKAGING := .ci/packaging
CRATES := -p roomcast-proto -p roomcast-client
IMAGE_NAME = $(if $(REGISTRY),$(REGISTRY)/)roomcast
IMAGE_ARCHIVE = $(DIST)/roomcast-$(VERSION)-image-$(ARCH).tar
CHART_ARCHIVE = $(DIST)/roomcast-$(VERSION).tgz
# The packages of the scope @roomcast that `publish-npm` uploads.
NPM_PACKAGES ?= backend client
# npm would read a path without a leading slash or dot as the name of a Git repository.
NPM_ARCHIVES = $(NPM_PACKAGES:%=$(abspath $(DIST))/roomcast-%-$(VERSION).tgz)
# Python writes the version 1.0.0-rc.1 as 1.0.0rc1.
WHEEL = roomcast-$(shell sed -E 's/-(a|b|rc)[a-z]*\.?/\1/' <<< '$(VERSION)')-py3-none-any.whl
RELEASE_FILES = $(sort $(shell ls -d $(DIST)/roomcast-*$(VERSION)* $(DIST)/$(WHEEL) 2>/dev/null))
# Reproducible archives.
TAR := tar --sort=name --mtime=@0 --owner=0 --group=0 --numeric-owner --mode=u=rwX,go=rX
PACKAGING_TESTS = ROOMCAST_BIN=$(abspath $(1)) python3 -B $(PACKAGING)/run.py

.PHONY: static image-files image archive chart-archive crates npm-archive web-package wheel sbom dist-platform dist-common checksums dist \
	packaging versions image-check rehearsal advisories registry registry-login publish-image publish-chart publish-crates \
	publish-npm publish-pypi publish-release

# Building

# One binary for every Linux: it needs no system C library and contains no path of the build machine.
build-static = RUSTFLAGS="$(1) -C target-feature=+crt-static --remap-path-prefix=$(or $(CARGO_HOME),$(HOME)/.cargo)=cargo \
	--remap-path-prefix=$(CURDIR)=. --remap-path-prefix=$(TARGET)=target" \
	$(CARGO) build --locked --release --target $(HOST) -p roomcast -p roomcast-load

static: $(if $(GUIDED),$(GUIDE))
	$(call build-static,$(if $(GUIDED),-C profile-use=$(GUIDE)))

# An instrumented build runs the benchmarks. Code that none of them reaches is optimised for size, so many are run.
# On a busy machine, the instrumented nodes can shed a workload's requests or miss its deadline, so each has three attempts.
TRAINING := fan_out rooms latency echo idle resume catch_up publishers doors upgrade
$(GUIDE): Cargo.toml Cargo.lock $(shell find node/src node/*/src proto/src proto/proto -type f) | bench-program
	@.ci/profdata --version >/dev/null
	$(call build-static,-C profile-generate)
	@rm -rf $(@D)
	@ulimit -n hard && for workload in $(TRAINING); do \
		for attempt in 1 2 3; do \
			LLVM_PROFILE_FILE=$(@D)/counts/%m.profraw ROOMCAST_BIN=$(STATIC_BIN) PEERS= RUNS=1 ATTEMPTS=1 PERIOD_S=1 \
				ONLY=$$workload $(TARGET)/release/bench >/dev/null && continue 2; \
			echo "training: attempt $$attempt of $$workload failed" >&2; \
		done; exit 1; done
	.ci/profdata merge -o $@ $(@D)/counts

# The Dockerfile names this folder, so it does not depend on DIST.
image-files: $(if $(PREBUILT),,static)
	@.ci/image-files $(PACKAGED) dist/image

image: image-files ## Build the container image into dist/, without Docker
	@mkdir -p $(DIST)
	@.ci/image Dockerfile . $(IMAGE_ARCHIVE) roomcast:$(VERSION)

archive: $(if $(PREBUILT),,static) ## Build the release archive into dist/: the binaries, the manual and shell completions
	@.ci/archive $(PACKAGED) $(DIST)

# With REGISTRY, the chart's default image is the one that `publish-image` pushes.
chart-archive:
	@mkdir -p $(DIST)
	@set -e -o pipefail; scratch=$$(mktemp -d); trap 'rm -rf $$scratch' EXIT; \
		cp -r helm $$scratch/roomcast; rm -r $$scratch/roomcast/{ci,tests,check,e2e}; \
		sed -i 's,^  repository: roomcast$$,  repository: $(IMAGE_NAME),' $$scratch/roomcast/values.yaml; \
		grep -qxF '  repository: $(IMAGE_NAME)' $$scratch/roomcast/values.yaml; \
		$(TAR) -C $$scratch -c roomcast | gzip -n > $(CHART_ARCHIVE)

crates:
	@mkdir -p $(DIST)
	$(CARGO) package --locked --allow-dirty --no-verify --exclude-lockfile $(CRATES)
	@cp $(TARGET)/package/roomcast-{proto,client}-$(VERSION).crate $(DIST)/

npm-archive: $(NODE_BACKEND)/node_modules
	@mkdir -p $(DIST)
	@cd $(NODE_BACKEND) && npm pack --silent --pack-destination $(abspath $(DIST))

# The script `prepack` would delete and rebuild files that other targets may be reading.
web-package: $(WEB_CLIENT)/dist/ready ## Pack @roomcast/client into dist/
	@mkdir -p $(DIST)
	@cd $(WEB_CLIENT) && npm pack --silent --ignore-scripts --pack-destination $(abspath $(DIST))

wheel: $(WHEELS)/ready ## Build the Python package into dist/
	@mkdir -p $(DIST)
	cp $(WHEELS)/$(WHEEL) $(DIST)/

sbom:
	@mkdir -p $(DIST)
	@CARGO="$(CARGO)" .ci/sbom $(VERSION) $(DIST)/roomcast-$(VERSION).cdx.json \
		|| { [ $$? = 3 ] && [ -z "$(STRICT)" ] && echo "sbom: skipped, install syft or micromamba"; }

dist-platform: archive image

dist-common: chart-archive crates npm-archive web-package wheel sbom

checksums:
	@cd $(DIST) && sha256sum $(or $(notdir $(RELEASE_FILES)),$(error $(DIST) has no files of version $(VERSION))) > SHA256SUMS && cat SHA256SUMS

dist: dist-platform dist-common ## Build all release artifacts for this platform, with checksums, in dist/
	@$(MAKE) checksums

# Checking

packaging: $(if $(PREBUILT),,build) versions balancers ## Check the workflows, compose.yaml, image and archive
	@.ci/need "PATH=\$$PATH:/usr/sbin && ip -V" iproute2
	@$(call PACKAGING_TESTS,$(or $(PREBUILT),$(BIN))) test_versions test_workflows test_archive test_containers

versions:
	@python3 -B $(PACKAGING)/versions.py $(if $(TAG),--tag "$$TAG")

# Runs compose.yaml and `dev` from the image that `make image` has built.
image-check: balancers
	@IMAGE_ARCHIVE=$(abspath $(IMAGE_ARCHIVE)) python3 -B $(PACKAGING)/run.py test_containers

rehearsal: $(NODE_BACKEND)/node_modules $(WEB_CLIENT)/dist/ready $(WHEELS)/ready $(VENV)/twine ## Run the publishing targets against registries on loopback
	@python3 -B $(PACKAGING)/run.py test_publishing

advisories: $(VENV)/ready npm ## Check the dependencies for security advisories; needs the internet
	$(VENV)/bin/cargo-deny --locked check advisories
	cd $(NODE_BACKEND) && npm audit --omit=dev
	cd $(WEB_CLIENT) && npm audit --omit=dev

# Publishing. Except for the crates, these targets upload the files in DIST and build nothing.

registry:
	@[ -n "$(REGISTRY)" ] || { echo "REGISTRY is not set; expected: REGISTRY=HOST/OWNER" >&2; exit 1; }

# Helm also reads the file that crane writes.
registry-login: registry
	@crane=$$(.ci/tool crane) && $$crane auth login $(firstword $(subst /, ,$(REGISTRY))) \
		--username "$$REGISTRY_USER" --password-stdin <<< "$$REGISTRY_PASSWORD"

# Pushes the image of each platform, and then the manifest that lists them all.
publish-image: registry
	@ls $(ARCHES:%=$(DIST)/roomcast-$(VERSION)-image-%.tar) >/dev/null
	@set -e; crane=$$(.ci/tool crane); scratch=$$(mktemp -d); trap 'rm -rf $$scratch' EXIT; \
		for arch in $(ARCHES); do \
			mkdir $$scratch/$$arch; tar -xf $(DIST)/roomcast-$(VERSION)-image-$$arch.tar -C $$scratch/$$arch; \
			$$crane push $$scratch/$$arch $(IMAGE_NAME):$(VERSION)-$$arch; \
		done; \
		$$crane index append $(ARCHES:%=--manifest $(IMAGE_NAME):$(VERSION)-%) --tag $(IMAGE_NAME):$(VERSION)

publish-chart: registry
	@tar -xOf $(CHART_ARCHIVE) roomcast/values.yaml | grep -qxF '  repository: $(IMAGE_NAME)' \
		|| { echo "$(CHART_ARCHIVE) does not use $(IMAGE_NAME); run: make chart-archive REGISTRY=$(REGISTRY)" >&2; exit 1; }
	@crane=$$(.ci/tool crane) && $$crane digest $(IMAGE_NAME):$(VERSION)
	@helm=$$(.ci/tool helm) && $$helm push $(CHART_ARCHIVE) oci://$(REGISTRY)/charts $(PUBLISH_FLAGS)

publish-crates:
	$(CARGO) publish --locked $(CRATES) $(PUBLISH_FLAGS)

# npm rejects a pre-release without an explicit tag.
publish-npm:
	@ls $(NPM_ARCHIVES) >/dev/null
	for archive in $(NPM_ARCHIVES); do \
		npm publish $$archive --access public $(if $(findstring -,$(VERSION)),--tag next) $(PUBLISH_FLAGS) || exit 1; done

publish-pypi: $(VENV)/twine
	$(VENV)/bin/twine upload --non-interactive $(PUBLISH_FLAGS) $(DIST)/$(WHEEL)

$(VENV)/twine: .ci/twine-requirements.txt | $(VENV)/ready
	$(PIP) -r $<
	@touch $@

# The notes are the version's section of the changelog.
publish-release:
	@cd $(DIST) && sha256sum --check --quiet SHA256SUMS
	awk '/^## / { inside = $$2 == "$(VERSION)"; next } inside' CHANGELOG.md \
		| gh release create v$(VERSION) --verify-tag --title "Roomcast $(VERSION)" --notes-file - \
		$(if $(findstring -,$(VERSION)),--prerelease) $(RELEASE_FILES) $(DIST)/SHA256SUMS

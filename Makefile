# Entry points. Each one checks its requirements; scripts/require installs what apt-get has, or says what is missing.
SHELL := bash
.SHELLFLAGS := -euo pipefail -c
.DEFAULT_GOAL := help

# rustup's directory is not on the PATH of every shell.
export PATH := $(PATH):$(or $(CARGO_HOME),$(HOME)/.cargo)/bin

# The path of a pinned program, which tools/build.sh builds once, outside the tree.
tool = "$$(tools/build.sh $(1) | cut -d' ' -f2-)/$(1)"

# The programs that are shipped. Each is the name of a Cargo package and of its binary.
PROGRAMS := $(shell cat packaging/programs.txt)
MACHINE := $(shell uname -m)
MUSL := $(MACHINE)-unknown-linux-musl
DIST_ARCH := $(subst x86_64,amd64,$(subst aarch64,arm64,$(MACHINE)))
STATIC := target/static/$(DIST_ARCH)

# The synchronizer and the monitor, for `make install` and the image etcd-sync-core.
CORE_PROGRAMS := etcd-sync etcd-sync-monitor
CORE := target/core/$(DIST_ARCH)
PREFIX ?= /usr/local

# Release builds log this commit. Debug builds do not get it, so that a commit does not rebuild them.
# It ends with -dirty for a changed checkout. In a source archive, pass BUILD_COMMIT yourself.
BUILD_COMMIT ?= $(shell [ -e .git ] && git describe --always --dirty --abbrev=12 --exclude='*' 2>/dev/null || echo unknown)
RELEASE_CARGO = BUILD_COMMIT='$(BUILD_COMMIT)' cargo

.PHONY: help
help: ## Show this list
	@awk -F ': .*## ' '/^[a-z-]+:.*## / { printf "  make %-22s %s\n", $$1, $$2 }' Makefile

.PHONY: build
build: require-rust ## Build the release programs into target/release
	$(RELEASE_CARGO) build --locked --release $(PROGRAMS:%=-p %)

.PHONY: core
core: require-musl ## Build only the synchronizer and the monitor into target/core
	$(RELEASE_CARGO) build --locked --profile quick --target $(MUSL) $(CORE_PROGRAMS:%=-p %)
	install -D -t $(CORE) $(CORE_PROGRAMS:%="$${CARGO_TARGET_DIR:-target}"/$(MUSL)/quick/%)

# Not empty if the owner of the checkout runs make through sudo. Nothing is built then: root usually has no Rust toolchain, and
# would leave files in target/ that the owner cannot replace.
THROUGH_SUDO := $(filter-out $(shell id -u),$(filter $(SUDO_UID),$(shell stat -c %u .)))

.PHONY: install
install: require-prefix $(if $(THROUGH_SUDO),,core) ## Build the synchronizer and the monitor, and install them into DESTDIR/PREFIX/bin
	@scripts/install $(if $(THROUGH_SUDO),--prebuilt) '$(DESTDIR)' '$(PREFIX)' $(CORE_PROGRAMS:%=$(CORE)/%)

# Fails before the build, which takes minutes.
.PHONY: require-prefix
require-prefix:
	@scripts/install '$(DESTDIR)' '$(PREFIX)'

.PHONY: require-jq
require-jq:
	@scripts/require jq

.PHONY: core-image
core-image: require-jq core ## Build the files of the image etcd-sync-core into target/core, for scripts/publish --core
	install -m 0644 /etc/ssl/certs/ca-certificates.crt $(CORE)
	scripts/dist/licenses $(MUSL) $(CORE) $(CORE_PROGRAMS)

# The catalog runs the component that its link is named after.
BIN := bin
.PHONY: apiserver clustersynchro-manager controller-manager
apiserver: $(BIN)/apiserver ## Build the catalog, and link bin/apiserver to it
clustersynchro-manager: $(BIN)/clustersynchro-manager ## Build the catalog, and link bin/clustersynchro-manager to it
controller-manager: $(BIN)/controller-manager ## Build the catalog, and link bin/controller-manager to it

# With CATALOG=FILE, the links point to that program, and nothing is built.
.PHONY: $(BIN)/apiserver $(BIN)/clustersynchro-manager $(BIN)/controller-manager
$(BIN)/apiserver $(BIN)/clustersynchro-manager $(BIN)/controller-manager: $(if $(CATALOG),,build-catalog)
	mkdir -p $(BIN)
	program="$$(realpath -e "$(or $(CATALOG),$${CARGO_TARGET_DIR:-target}/release/etcd-sync-catalog)")"; ln -sfn "$$program" $@

.PHONY: build-catalog
build-catalog: require-rust
	$(RELEASE_CARGO) build --locked --release -p etcd-sync-catalog

.PHONY: static
static: require-musl ## Build the files of the images into target/static, for scripts/publish
	$(RELEASE_CARGO) build --locked --release --target $(MUSL) $(PROGRAMS:%=-p %)
	install -D -t $(STATIC) $(PROGRAMS:%="$${CARGO_TARGET_DIR:-target}"/$(MUSL)/release/%)
	install -m 0644 /etc/ssl/certs/ca-certificates.crt $(STATIC)
	scripts/dist/licenses $(MUSL) $(STATIC)
	scripts/dist/helm $(STATIC)
	scripts/dist/links target/links

.PHONY: require-musl
require-musl: require-rust
	@scripts/require musl-gcc
	@[ -d "$$(rustc --print target-libdir --target $(MUSL))" ] || rustup target add $(MUSL)

# The generator of completions and man pages uses the profile and the target of `static`, to reuse its compiled crates.
.PHONY: dist
dist: require-dist static ## Build the archive, the .deb, the charts and the krew manifest into target/dist
	rm -rf target/dist target/packaging
	$(RELEASE_CARGO) run --locked --release --target $(MUSL) -p etcd-sync-packaging -- target/packaging
	scripts/dist/archive $(DIST_ARCH) $(STATIC) target/packaging target/dist
	scripts/dist/deb $(DIST_ARCH) $(STATIC) target/packaging target/dist
	scripts/dist/finish target/dist

# The demos check their own requirements. With PROGRAMS_DIR=DIRECTORY, they use the programs there and build none.
.PHONY: demo
demo: ## Two etcds: a first sync, /check, a crash, a restore, a failover and a rejoin. KEEP=1 leaves a pair running
	@demo/run

.PHONY: demo-catalog
demo-catalog: ## Search the pods of a killed primary with the catalog
	@demo/catalog

.PHONY: clusters
clusters: etcd-3.6 kubernetes-1.34 kwok helm net require-rust ## Two management clusters to try things on, with the chart installed, until Ctrl-C (as root)
	cargo build --locked --workspace --bins
	"$${CARGO_TARGET_DIR:-target}/debug/clusters" "$${CLUSTERS:-/tmp/clusters}"

.PHONY: test
test: require-quick-tests ## The synchronizer and the monitor: unit tests, simulations, and each command against real etcds (as any user)
	scripts/suite --quick
	scripts/quick-packages | xargs cargo test --locked --doc
	@echo "make test passed. make test-all (as root) adds Kubernetes, Helm, the catalog, the fleet, DNS, network faults and a browser."

.PHONY: test-all
test-all: require-tests ## All tests, also those against control planes, PostgreSQL, name servers and a browser (as root)
	scripts/suite --no-run
	$(SUITE_AND_LAYOUT)
	scripts/isolate cargo test --locked --offline --workspace --doc
	$(TEST_SCRIPTS)

.PHONY: test-rest
test-rest: require-tests ## The tests that test-all adds to test (as root)
	scripts/suite --rest --no-run
	$(SUITE_AND_LAYOUT) SUITE_OPTIONS=--rest
	$(TEST_SCRIPTS)

# The test of the packages keeps one core busy for minutes, and has no time limits. It runs beside the suite, at a low priority.
SUITE_AND_LAYOUT = $(MAKE) --no-print-directory --jobs --keep-going test-suite test-layout
SUITE_OPTIONS :=
.PHONY: test-suite test-layout

test-suite:
	scripts/suite $(SUITE_OPTIONS)

test-layout:
	nice scripts/isolate tests/packages/layout $(TESTED_PROGRAMS)

# The other tests that are not written in Rust. They use the programs that the suite has built, and mostly wait, so they run at once.
SCRIPT_TESTS := test-pages test-publish test-version test-install test-demo test-demo-catalog
TEST_SCRIPTS = $(MAKE) --no-print-directory --jobs --output-sync --keep-going $(SCRIPT_TESTS)
TESTED_PROGRAMS := "$${CARGO_TARGET_DIR:-target}/debug"
.PHONY: $(SCRIPT_TESTS)

test-pages:
	scripts/isolate node --test tests/e2e-web/*.test.mjs

test-publish:
	scripts/isolate tests/publish $(TESTED_PROGRAMS)

test-version:
	scripts/isolate tests/packages/version

test-install:
	scripts/isolate tests/packages/install-make $(TESTED_PROGRAMS)

test-demo: demo-etcd-3.6
	scripts/isolate tests/demo $(TESTED_PROGRAMS)

test-demo-catalog:
	PROGRAMS_DIR=$(TESTED_PROGRAMS) scripts/isolate demo/catalog

.PHONY: test-kubeadm test-k3s
test-kubeadm: ## Follow the README and the runbook on two real kubeadm clusters (as root)
test-k3s: ## Follow the README on two real k3s servers (as root)
test-kubeadm test-k3s: test-%:
	@tests/kubeadm/run --check-host
	@scripts/require cargo cc protoc
	cargo build --locked --workspace --bins --tests
	tests/kubeadm/run $(TESTED_PROGRAMS) $*

.PHONY: test-argo-cd
test-argo-cd: require-rust net require-argo-cd ## Take the real Argo CD through every way to make a standby (as root)
	scripts/suite --run-ignored only passive::argo_cd

# The parts of `make soak`. Split one that takes over an hour with everything built.
SOAK_FAULTS := $(addprefix soak-faults-,1 2 3 4 5 6 7 8)
SOAK_SUITE := soak-libraries soak-etcd soak-dns soak-life $(SOAK_FAULTS)
SOAK_SUITE += soak-kubernetes soak-charts soak-catalog soak-fleet soak-planning
SOAK_SIMULATION := $(addprefix soak-simulation-,1 2 3 4 5)
SOAK_TESTS := $(SOAK_SUITE) $(SOAK_SIMULATION)
SOAK_SEED := $(or $(ETCD_SYNC_SEED),$(shell echo $$((RANDOM << 15 | RANDOM))))
.PHONY: soak soak-suite soak-simulation $(SOAK_TESTS)
$(SOAK_TESTS): export ETCD_SYNC_SOAK = 1
$(SOAK_TESTS): export ETCD_SYNC_SEED = $(SOAK_SEED)

soak: soak-packages soak-hosts soak-git soak-checkout $(SOAK_TESTS) ## All long tests, with one random seed. docs/development/testing.md lists the parts (hours, as root)
	if tests/kubeadm/run --check-host; then $(MAKE) test-kubeadm test-k3s; fi

soak-suite: $(SOAK_SUITE) ## The Rust tests in their long forms, with more Kubernetes and etcd versions, and earlier releases (as root)

# Together, these filters select every test. The first one takes all that the others do not name.
soak-libraries: SOAK_FILTER = not binary(/^(etcd|kubernetes|charts|catalog|fleet)$$/)
soak-etcd: SOAK_FILTER = binary(etcd) - test(/^(dns::|life::|request_faults::every_fault)/)
soak-dns: SOAK_FILTER = binary(etcd) & test(/^dns::/)
soak-life: SOAK_FILTER = binary(etcd) & test(/^life::/)
$(SOAK_FAULTS): SOAK_FILTER = binary(etcd) & test(/^request_faults::every_fault/)
soak-kubernetes: SOAK_FILTER = binary(kubernetes)
soak-kubernetes: require-argo-cd
soak-charts: SOAK_FILTER = binary(charts)
soak-catalog: SOAK_FILTER = binary(catalog)
soak-fleet: SOAK_FILTER = binary(fleet) - test(/^distribution::planning::/)
soak-planning: SOAK_FILTER = binary(fleet) & test(/^distribution::planning::/)

$(SOAK_FAULTS): export ETCD_SYNC_SHARD = $(@:soak-faults-%=%)/$(words $(SOAK_FAULTS))

$(SOAK_SUITE): require-tests name-servers
	scripts/suite --soak --filterset '$(SOAK_FILTER)'

soak-simulation: $(SOAK_SIMULATION) ## 50,000 seeds of the replication simulation

# Each part takes the next range of seeds.
SEEDS_PER_PART := 10000
$(SOAK_SIMULATION): soak-simulation-%: require-rust
	ETCD_SYNC_SEED=$$((ETCD_SYNC_SEED + ($* - 1) * $(SEEDS_PER_PART))) SIM_SEEDS=$(SEEDS_PER_PART) \
		cargo test --locked --release -p etcd-sync-session --test simulation -- --nocapture

INSTALL_TEST_NEEDS := ip curl git openssl man adduser systemd-analyze
.PHONY: soak-packages soak-hosts soak-git soak-checkout

soak-packages: etcd-3.6 dist ## Install from the archive and the .deb, and synchronize two etcds with each (as root)
	@scripts/require $(INSTALL_TEST_NEEDS)
	tests/packages/install-archive target/dist
	tests/packages/install-deb target/dist

soak-hosts: dist ## Follow the manual on two Debian hosts with systemd, from the .deb to a failover and back (as root)
	@scripts/require debootstrap ip pgrep
	tests/packages/hosts target/dist

soak-git: etcd-3.6 require-dist static
	@scripts/require $(INSTALL_TEST_NEEDS)
	cargo fetch --locked
	tests/packages/install-git $(MUSL) "$${CARGO_TARGET_DIR:-target}"

soak-checkout:
	$(MAKE) install demo demo-catalog DESTDIR='$(CURDIR)/target/installed'

# The release that the parts first-sync and load also measure: 0.7.0. If this is empty, they measure none.
comma := ,
BENCH_RELEASE ?= $(if $(filter first-sync load,$(subst $(comma), ,$(or $(BENCH_ONLY),first-sync))),c69e705d)

.PHONY: bench
bench: etcd-3.6 etcd-3.7 toxiproxy kubernetes-1.34 core ## Measure beside etcdctl make-mirror and raw clients, into docs/benchmarks/README.md
	@scripts/require postgres
	cargo build --locked --release $(patsubst %,-p %,$(filter-out $(CORE_PROGRAMS),$(PROGRAMS))) -p etcd-sync-benches
	$(if $(BENCH_RELEASE),releases="$$(scripts/build-releases --core $(BENCH_RELEASE))"; BENCH_EARLIER_BIN="$$releases/$(BENCH_RELEASE)/etcd-sync") \
		ETCD_SYNC_BIN='$(CURDIR)/$(CORE)/etcd-sync' ETCD_SYNC_MONITOR_BIN='$(CURDIR)/$(CORE)/etcd-sync-monitor' BENCH_PROFILE=quick \
		"$${CARGO_TARGET_DIR:-target}/release/etcd-sync-benches"

# Without the advisories: their database is on GitHub, which not every build machine can reach. If yours can,
# run `make advisories`.
.PHONY: lint
lint: require-rust words structure workflows lint-files docs ## Formatting, linters, words, structure, workflows, the book, licences and banned crates
	cargo fmt --all --check
	cargo clippy --locked --workspace --all-targets -- -D warnings
	$(call tool,cargo-deny) --locked --log-level error check --hide-inclusion-graph licenses bans sources

.PHONY: lint-files
lint-files: tools/lint/node_modules/.package-lock.json ## Lint shell, JavaScript and Go, except the files in scripts/lint-exempt.txt
	@scripts/require shellcheck go git
	tests/lint-files
	scripts/lint-files

.PHONY: docs
docs: ## Build the manual as a book with search: target/book/index.html
	scripts/book $(call tool,mdbook) target/book

.PHONY: advisories
advisories: require-rust ## Known vulnerabilities of the crates in use (needs GitHub)
	$(call tool,cargo-deny) --locked check advisories

.PHONY: workflows
workflows: actionlint ## Check GitHub's workflows, and that their actions are pinned
	$(call tool,actionlint) .github/workflows/*
	@if grep -n 'uses:' .github/workflows/* | grep -vE 'uses: (\./|[^ ]+@[0-9a-f]{40} )'; then \
		echo "pin these actions to a commit: a tag can be moved" >&2; exit 1; fi

.PHONY: structure
structure: ## Check dependencies between crates, pure code, import cycles, and sizes of files
	scripts/structure
	tests/structure

.PHONY: words
words: ## Words that were replaced, in texts and identifiers (scripts/words.txt)
	@scripts/words

TOOLS := etcd demo-etcd-3.6 etcd-3.6 etcd-3.7 kubernetes kubernetes-1.34 kwok prometheus helm kubeconform crds toxiproxy informer pool-operator cert-manager argocd crane actionlint
.PHONY: $(TOOLS)
$(TOOLS):
	@scripts/require go
	tools/build.sh $@

.PHONY: require-quick-tests
require-quick-tests: require-rust
	@scripts/require go curl jq openssl sqlite3

.PHONY: require-tests
require-tests: require-quick-tests net web require-dist crane
	@scripts/require postgres pgbouncer

.PHONY: require-argo-cd
require-argo-cd: argocd
	@scripts/require git redis-server

# Downloads the sources that contain the licence texts, because tests/packages/layout has no network.
.PHONY: require-dist
require-dist: require-rust
	@scripts/require go dpkg-deb jq
	cargo fetch --locked --target "$$(rustc --print host-tuple)"
	CGO_ENABLED=0 go -C tools/helm list -deps helm.sh/helm/v4/cmd/helm >/dev/null

.PHONY: net
net: ## BIND and HAProxy, whose servers the tests run, and network tools
	@scripts/require named nslookup nsupdate haproxy ip curl jq openssl envsubst faketime strace

.PHONY: name-servers
name-servers: net ## Also Knot, PowerDNS, Unbound and dnsmasq, for the long form of the DNS tests
	@scripts/require knotd pdns_server unbound dnsmasq sqlite3

.PHONY: web
web: tests/e2e-web/node_modules/.package-lock.json ## Chromium and its driver, for the tests of the web pages
	@scripts/require $(or $(CHROMIUM),chromium)

.PHONY: require-node
require-node:
	@scripts/require node npm
	@node -e 'process.exit(parseInt(process.versions.node) >= 26 ? 0 : 1)' || \
		{ echo "too old: node $$(node --version). To get it: install Node.js 26 or newer from https://nodejs.org" >&2; exit 1; }

# npm writes this file when it is done.
%/node_modules/.package-lock.json: %/package.json %/package-lock.json | require-node
	cd $* && npm ci --ignore-scripts --no-audit --no-fund || \
		{ echo "npm could not install $*: it needs an npm registry (npm config get registry)" >&2; exit 1; }
	touch $@

.PHONY: packaging
packaging: require-rust ## Shell completions and man pages into target/packaging
	cargo run --locked -p etcd-sync-packaging -- target/packaging

.PHONY: clean
clean: ## Remove target/; the tools' cache outside the tree stays
	cargo clean

.PHONY: clean-workspace
clean-workspace: require-rust
	cargo clean --locked --workspace

# aws-lc-sys needs a C compiler; it needs no cmake on x86_64 and aarch64 Linux. etcd-client needs protoc.
.PHONY: require-rust
require-rust:
	@scripts/require cargo cc protoc

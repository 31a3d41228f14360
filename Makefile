# Conclave: `make up` for a development cluster on this machine, `make check` while you edit, `make test` before you send a change.

SHELL := /bin/bash
.SHELLFLAGS := -euo pipefail -c
.DEFAULT_GOAL := help
MAKEFLAGS += --no-print-directory

# Cargo's own default, so that make, plain cargo and rust-analyzer share one folder.
export CARGO_TARGET_DIR := $(shell realpath -m -- "$(or $(CARGO_TARGET_DIR),target)")
# One set of flags for every build (.cargo/config.toml); an exported RUSTFLAGS would replace it.
unexport RUSTFLAGS CARGO_ENCODED_RUSTFLAGS CARGO_BUILD_RUSTFLAGS
# pkcs11: SoftHSM, one token a node. software: in the nodes' own memory. As at first, once there is a cluster.
export HSM ?= $(or $(shell cat cluster/dev/run/hsm 2>/dev/null),pkcs11)

# The dev profile is for `make up` and all tests, and the release profile for all that we ship or measure (docs/adr/0047).
PROGRAMS := "$(CARGO_TARGET_DIR)"/debug
RELEASE := "$(CARGO_TARGET_DIR)"/release
SHIPPED := "$(CARGO_TARGET_DIR)"/shipped
NEED := cluster/dev/prerequisites.sh
SHIP := cluster/release/programs.sh
STEP := .ci/step
# With --workspace, each dependency has the same features in every build, and compiles once.
ALL := --locked --workspace $(if $(filter yes,$(FIPS)),--features fips)
PRODUCT := $(addprefix --exclude conclave-,abuse benches checker e2e faults fuzz harness model reference sim)
BRIDGE := --locked --manifest-path crates/bridge/Cargo.toml
IS_SLOW_TOO := $(filter yes,$(ALL_TESTS))
# Many tests wait for a disk or a node, so one more runs than there are cores.
NEXTEST := env CONCLAVE_BIN_DIR=$(PROGRAMS) "$$($(NEED) tool cargo-nextest)" nextest run $(ALL) --color never \
	--test-threads $$(($$(nproc) + 1)) $(if $(IS_SLOW_TOO),--run-ignored all)
STARTS_NODES := package(conclave-e2e) or binary_id(conclave-benches::load)
FILTER := all()
# Of chaos/harness/run. The longest come first.
SUITES := releases doors crossings setup hsm inputs console bridge recovery python-client monitoring versus
SLOWEST := $(if $(IS_SLOW_TOO),doors crossings python-client)
SUITES := $(SLOWEST) $(filter-out $(SLOWEST),$(SUITES))
# Debian lacks their servers. A machine that cannot get them does without.
SUITES += $(if $(shell command -v micromamba kube-apiserver),kubernetes) $(if $(shell command -v micromamba || { command -v minio && command -v weed; }),s3)
WITHOUT_SERVER := $(foreach suite,$(filter-out $(SUITES),kubernetes s3),; $(suite), whose server comes with micromamba)
SECOND_TIER := more seeds, replays and model cases, the API docs of internal packages, and packages of the real build: make test-all has these and the slow tests$(WITHOUT_SERVER)
# For work that takes the time in which other steps leave a core idle.
WHEN_IDLE := env --default-signal=INT STEP_MINUTES=80 nice -n 19

.PHONY: help dev up down status clean prerequisites node build programs shipped packages pkcs11 bridge release rolling-upgrade mixed-regions freeze \
	reference docs demo-revoke check test test-all test-clients lint ci

help: ## Shows this.
	@echo "Conclave. Targets:"
	@sed -nE 's/^([a-z0-9-]+):[^#]*## (.*)$$/  make \1\t\2/p' $(MAKEFILE_LIST) | expand -t 24
	@echo "  HSM=software          with make up: no PKCS#11 module, keys in process memory"
	@echo "  FIPS=yes              with make up, build or check: on the FIPS module (docs/operate/fips.md)"
	@echo "  ONLY='NAME…'          with make build or packages: only these programs, such as 'conclaved conclave'"

# --- Running

dev: ## Installs what is missing, builds, and runs one node for development until Ctrl-C.
	@HSM=software $(NEED) up
	@$(MAKE) node
	@$(PROGRAMS)/conclaved dev

up: ## Installs what is missing, builds, starts three nodes, holds the ceremony, shows a key at work.
	@$(NEED) up
	@$(MAKE) node
	@cluster/dev/up.sh

down: ## Stops the nodes; their data stays.
	@cluster/dev/down.sh

status: ## Shows the nodes.
	@cluster/dev/status.sh

clean: ## Stops the nodes and deletes their data and keys.
	@cluster/dev/clean.sh

demo-revoke: ## Revokes a token while a node is cut off, in OpenBao and in Conclave (docs/security/revocation-demo.md).
	@HSM=pkcs11 $(NEED) up
	cargo build $(ALL) --bins
	@benches/revoke/run --binaries $(PROGRAMS)

# --- Building

prerequisites: ## Installs what building and testing need.
	@$(NEED) test

node:
	@[[ -d $(PROGRAMS)/build ]] || echo "conclave: the first build takes 12 to 30 minutes on two cores"
	cargo build $(ALL) --bin conclaved --bin conclaved-setup --bin conclave

build: ## Builds the programs that we ship, into target/release.
	@$(SHIP) $(ONLY)

programs: ## Builds all programs for benchmarks, into target/release.
	cargo build --release $(ALL) --lib --bins --examples

# Shares the compiled code with `build`, but puts the programs into a folder that no other build writes.
shipped:
	@CARGO_BUILD_BUILD_DIR="$(CARGO_TARGET_DIR)" $(SHIP) $(ONLY) -- --target-dir $(SHIPPED)

packages: ## Makes the Debian packages, the archive and the wheels of this checkout, unsigned, in target/packages.
	@$(NEED) packages
	@$(MAKE) shipped
	@rm -f "$(CARGO_TARGET_DIR)"/packages/conclave*.{deb,tar.gz,whl}
	@cluster/debian/package.sh $(SHIPPED)/release "$(CARGO_TARGET_DIR)"/packages $(ONLY)
	@cluster/release/downloads.py $(SHIPPED)/release "$(CARGO_TARGET_DIR)"/packages $(ONLY)

docs: ## Builds the manual as a site with a search, in target/docs.
	@cluster/release/book.py "$(CARGO_TARGET_DIR)"/docs
	@echo conclave: open "$(CARGO_TARGET_DIR)"/docs/index.html in a browser

pkcs11: ## Builds the PKCS#11 module, libconclave_pkcs11.so (docs/guides/pkcs11.md).
	@$(SHIP) conclave-pkcs11
	@echo conclave: the module is $(RELEASE)/libconclave_pkcs11.so

bridge: ## Builds conclave-bridge, which brings keys to AWS, Azure and Google (docs/integrations/cloud-byok.md).
	@$(SHIP) conclave-bridge
	@echo conclave: the bridge is $(RELEASE)/conclave-bridge

release: ## Builds the last commit from scratch, and signs its packages with KEY=FILE (docs/operate/install.md).
	@cluster/release/release.sh $(KEY)

freeze: prerequisites ## Records the interfaces and the stored data of this version, for its release (docs/start/compatibility.md).
	@$(MAKE) tested-programs api-docs
	@chaos/harness/run freeze

reference: ## Writes the pages of docs/reference that describe the gRPC API.
	@HSM=pkcs11 $(NEED) up
	cargo build $(ALL) --bin conclaved --bin conclave --bin reference
	@CONCLAVE_BIN_DIR=$(PROGRAMS) $(PROGRAMS)/reference

# --- Testing

check: ## Format, clippy, and the short Rust tests of all packages but chaos and benches.
	@$(NEED) check
	@.ci/report 'tests with real nodes, and the simulator: make test has them' $(MAKE) format clippy product-tests

test: prerequisites ## The short tests, the releases, the known seeds, and one path with real nodes for each API, program and procedure.
	@.ci/report 'make up and make lint; $(SECOND_TIER)' $(MAKE) tests

test-all: prerequisites ## Lint and all tests, also the slow ones. Installs the programs that they need.
	@$(NEED) test-clients
	@.ci/report 'fuzzing, mutants, planted bugs, openCryptoki and make rolling-upgrade (docs/internals/testing.md)$(WITHOUT_SERVER)' \
		$(MAKE) --keep-going ALL_TESTS=yes test-up lint tests

test-clients: prerequisites ## All unmodified clients of AWS KMS, Vault, KMIP and PKCS#11. A part of test-all.
	@$(NEED) test-clients
	@$(MAKE) ALL_TESTS=yes test-doors

lint: prerequisites format clippy ## Format, clippy, the linters of the scripts, licences and layers.
	@$(STEP) scripts .ci/lint
	@$(STEP) licences "$$($(NEED) tool cargo-deny)" --locked check --allow unused-wrapper bans licenses sources
	@$(STEP) bridge-licences "$$($(NEED) tool cargo-deny)" $(BRIDGE) check --allow license-exception-not-encountered licenses sources
	@$(STEP) layers .ci/layers
	@$(STEP) light-client .ci/light-client

rolling-upgrade: prerequisites node ## Upgrades a cluster, a pair, and a home with its region, under load from old releases. Needs root.
	old=$$(chaos/releases/build); cluster/debian/rolling-upgrade.sh "$$old" $(PROGRAMS)
	old=$$(chaos/releases/build 0.3.0); OLD_PROGRAMS=$$old CONCLAVE_BIN_DIR=$(PROGRAMS) chaos/harness/run releases rolling.PairFrom030
	old=$$(chaos/releases/build 0.2.0); OLD_PROGRAMS=$$old CONCLAVE_BIN_DIR=$(PROGRAMS) chaos/harness/run releases rolling.RegionFrom020

mixed-regions: prerequisites node ## Mixes regions of 0.2.0 with this version, and upgrades a pair of 0.3.0 during a takeover.
	old=$$(chaos/releases/build 0.2.0); OLD_PROGRAMS=$$old CONCLAVE_BIN_DIR=$(PROGRAMS) ALL_TESTS=yes chaos/harness/run releases test_mixed
	old=$$(chaos/releases/build 0.3.0); OLD_PROGRAMS=$$old CONCLAVE_BIN_DIR=$(PROGRAMS) ALL_TESTS=yes chaos/harness/run releases test_takeover

# For .ci/run.
ci:
	@.ci/report '$(SECOND_TIER)' $(MAKE) ci-steps

# The parts of the targets above. Each also runs alone, and first builds what it tests.

SUITE_TARGETS := $(addprefix test-,$(sort $(SUITES) kubernetes s3))
LATER_BUILDS := api-docs tested-bridge $(if $(IS_SLOW_TOO),tested-release)
BUILT := $(addprefix --assume-old=,tested-programs $(LATER_BUILDS))

.PHONY: ci-steps tests format clippy product-tests quick-tests long-tests test-up test-simulation test-debian test-downloads test-scripts test-doctests \
	test-reference tested-programs tested-bridge tested-release api-docs $(SUITE_TARGETS)

# If the work in the background fails, it runs again in its turn, and says why.
ci-steps:
	@STEP_REPORT= $(WHEN_IDLE) $(MAKE) tested-bridge >/dev/null 2>&1 & \
	failed=0; $(MAKE) --keep-going --jobs 2 prerequisites test-up && $(MAKE) --keep-going lint tests || failed=1; \
	wait; exit $$failed

# The long tests judge elections, so no suite runs beside them. They leave the cores idle the most, so they come first, while the
# background has the most to do.
tests: tested-programs
	@$(WHEN_IDLE) $(MAKE) $(BUILT) test-simulation & failed=0; \
	$(MAKE) $(BUILT) long-tests || failed=1; \
	$(MAKE) --keep-going test-doctests quick-tests $(LATER_BUILDS) || failed=1; \
	$(MAKE) $(BUILT) --keep-going --jobs 3 --output-sync $(addprefix test-,debian $(SUITES) downloads reference scripts) || failed=1; \
	wait $$! && exit $$failed

format:
	@$(STEP) format sh -c 'cargo fmt --all --check && cargo fmt --manifest-path crates/bridge/Cargo.toml --check'
	@# `cargo fmt` does not see the modules that the simulator's lists declare.
	@cd chaos/sim/src && rustfmt --check --edition 2024 faults/kinds/*.rs workloads/*.rs workloads/*/mod.rs

# Only campaigns by hand build these features, so nothing else would notice that they no longer compile.
clippy:
	@$(STEP) clippy cargo clippy $(ALL) --all-targets --features next-level,conclave-fuzz/targets --keep-going -- --deny warnings

tested-programs:
	@$(STEP) programs cargo build $(ALL) --lib --bins --examples --tests

# With clippy's driver as the compiler, one pass over the SDKs serves the lints and the program. Cargo locks its folder, so the bridge has its own.
tested-bridge:
	@$(STEP) bridge-program env RUSTC_WORKSPACE_WRAPPER=clippy-driver CLIPPY_ARGS=-Dwarnings cargo build $(BRIDGE) --target-dir "$(CARGO_TARGET_DIR)"/bridge
	@mkdir -p $(PROGRAMS) && ln -f "$(CARGO_TARGET_DIR)"/bridge/debug/conclave-bridge $(PROGRAMS)

tested-release:
	@$(STEP) real-build make shipped

# Only the client has docs among these packages. The others select the features with which clippy has checked the dependencies.
api-docs:
	@$(STEP) api-docs env RUSTDOCFLAGS='-D warnings' cargo doc --no-deps $(if $(IS_SLOW_TOO),$(ALL),--locked $(addprefix --package ,conclave-client conclave-cli conclave-upgrade workspace-hack))

product-tests:
	@$(STEP) tests $(NEXTEST) $(PRODUCT) --filterset '$(FILTER)'

quick-tests:
	@$(STEP) quick-tests $(NEXTEST) --filterset 'not ($(STARTS_NODES)) and ($(FILTER))'

long-tests: tested-programs
	@$(STEP) long-tests $(NEXTEST) --filterset '($(STARTS_NODES)) and ($(FILTER))'

test-doctests:
	@$(STEP) doctests cargo test $(ALL) --doc

# What a new user does first. A cluster that is here already is somebody's, and stays.
test-up:
	@if [[ -e cluster/dev/run ]] || (: </dev/tcp/127.0.0.1/7101) 2>/dev/null; then \
		$(STEP) up echo 'SKIPPED: there is a development cluster already, which make down stops'; \
	else trap cluster/dev/clean.sh EXIT; $(STEP) up make up; fi

# The seeds are the same each time, so that a failure comes from the change and not from chance.
test-simulation: tested-programs
	@$(STEP) model $(PROGRAMS)/model
	@$(STEP) known-seeds $(PROGRAMS)/simulate --known chaos/sim/seeds.txt --every-operation
	@$(STEP) replays $(PROGRAMS)/simulate --seeds $(if $(IS_SLOW_TOO),20,2) --from 1000 --minutes 1 --twice
	@$(STEP) far-members $(PROGRAMS)/simulate --profile far --seeds $(if $(IS_SLOW_TOO),10,1) --from 1 --minutes 3
	@# The leader committed an entry in the last moment of the run, when no follower could have it yet.
	@$(STEP) last-entry-seed $(PROGRAMS)/simulate --profile far --seed 122007027 --minutes 3
	@# A node of the new home that lagged by two switchovers told the standby to erase its copy.
	@$(STEP) pair-seed $(PROGRAMS)/simulate --profile pair --seed 8210154 --minutes 1
	@# Seed 1 finds the planted bugs KeepByCount, OverlookHiddenBytes and TrustRunningJob, and seed 3 TakeOverUnasked.
	@$(STEP) backup-seeds $(PROGRAMS)/simulate --profile backups --seeds $(if $(IS_SLOW_TOO),60,3) --from 1 --minutes 6
	@# A forwarded change once spun without an await, and this seed never ended.
	@$(STEP) spin-seed $(PROGRAMS)/simulate --profile pair --seed 61946989 --minutes 2
	@# Both sites took over, and the merge took old uses for new ones.
	@$(STEP) both-homes-seed $(PROGRAMS)/simulate --profile pair --seed 102100233 --minutes 0.6
	@# The returning site reported its old uses, and home then spared a key that the custodians had agreed to erase.
	@$(STEP) old-uses-seed $(PROGRAMS)/simulate --profile pair --seed 114001044 --minutes 0.6
	@# A second node of the returning site sent its states again, after the first had dropped their base.
	@$(STEP) second-pass-seed $(PROGRAMS)/simulate --profile pair --seed 116003014 --minutes 0.6
	@# A restored home took a region's later copy for outdated. The next seeds have a lagging standby, and a lost switchover.
	@$(STEP) lost-merge-seed $(PROGRAMS)/simulate --profile pair --seed 120001009 --minutes 0.6
	@$(STEP) lag-seed $(PROGRAMS)/simulate --profile pair --seed 120001014 --minutes 0.6
	@$(STEP) lost-switchover-seed $(PROGRAMS)/simulate --profile pair --seed 120001023 --minutes 0.6
	@# A denial follows its key when home has made the key's name an alias.
	@$(STEP) alias-seed $(PROGRAMS)/simulate --profile pair --seed 121001126 --minutes 0.6
	@# A node that lagged sent no tombstone with a write, which then did not find its key.
	@$(STEP) tombstone-seed $(PROGRAMS)/simulate --profile everything --seed 103001005 --minutes 3
	@# A restored home repeats the numbers of a compromised and a destroyed version.
	@$(STEP) repeated-number-seed $(PROGRAMS)/simulate --profile regions --seed 20 --minutes 0.6
	@# A restored home gets its copy from the region of a lost heir.
	@$(STEP) lost-heir-seed $(PROGRAMS)/simulate --profile regions --seed 13 --minutes 0.6
	@$(STEP) partitions $(PROGRAMS)/simulate --profile partitions --seeds $(if $(IS_SLOW_TOO),100,8) --from 1 --minutes 1.5
ifdef IS_SLOW_TOO
	@# A restored home brought back a data key that it had registered and deleted in a split.
	@$(STEP) deleted-data-key-seed $(PROGRAMS)/simulate --profile regions --seed 127002003 --minutes 2
	@$(STEP) seeds $(PROGRAMS)/simulate --seeds 60 --from 1 --minutes 3
	@$(STEP) more-seeds $(PROGRAMS)/simulate --seeds 16 --from 100 --minutes 3
endif

$(SUITE_TARGETS): test-%: tested-programs
	@$(STEP) $* chaos/harness/run $*

test-releases: api-docs
test-bridge: tested-bridge

test-debian: $(if $(IS_SLOW_TOO),tested-release,tested-programs tested-bridge)
	@$(STEP) debian cluster/debian/test.sh $(if $(IS_SLOW_TOO),$(SHIPPED)/release,$(PROGRAMS))

test-downloads: $(if $(IS_SLOW_TOO),tested-release,tested-programs)
	@$(STEP) downloads env CONCLAVE_BIN_DIR=$(if $(IS_SLOW_TOO),$(SHIPPED)/release,$(PROGRAMS)) chaos/harness/run downloads

test-reference: tested-programs
	@$(STEP) reference env CONCLAVE_BIN_DIR=$(PROGRAMS) $(PROGRAMS)/reference --check

test-scripts:
	@$(STEP) release-scripts python3 -B -m unittest discover --verbose cluster/release
	@$(STEP) site env NODE_PATH="$$($(NEED) browser)" node --test --test-reporter=spec docs/site/tests/browser.test.mjs
	@$(STEP) ci-scripts python3 -B -m unittest discover --verbose ./.ci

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

PROGRAMS := "$(CARGO_TARGET_DIR)"/release
NEED := cluster/dev/prerequisites.sh
STEP := .ci/step
# With --workspace, each dependency has the same features in every build, and compiles once.
ALL := --release --locked --workspace
PRODUCT := $(addprefix --exclude conclave-,abuse benches checker e2e faults fuzz harness model sim)
FEATURES := $(if $(filter yes,$(FIPS)),--features fips)
BRIDGE := --locked --manifest-path crates/bridge/Cargo.toml

# Tests share the build folder with the programs, but must not replace them.
APART := env CARGO_BUILD_BUILD_DIR="$(CARGO_TARGET_DIR)" CARGO_TARGET_DIR="$(CARGO_TARGET_DIR)"/unoptimised
# For `make check`, none of our own code is optimised. For `make test`, the libraries are.
CHECKED := $(APART) RUSTC_WORKSPACE_WRAPPER="$(CURDIR)"/.cargo/unoptimised
WRAPPER := RUSTC_WRAPPER="$(CURDIR)"/.cargo/tests
TESTED := $(APART) $(WRAPPER)
TEST_PROFILE := $(foreach it,conclave-benches conclave-contract criterion,--config profile.release.package.$(it).opt-level=0)
LINTED := env RUSTC_WORKSPACE_WRAPPER=clippy-driver CLIPPY_ARGS=-Dwarnings
# Only campaigns by hand build the feature, so nothing else would notice that it no longer compiles.
NEXT_LEVEL := --features next-level
NO_WARNING := --keep-going --color never 2>&1 | awk "1; /^warning/ { w = 1 } END { exit w }"
NEXTEST := CONCLAVE_BIN_DIR=$(PROGRAMS) CONCLAVE_PYTHON="$$($(NEED) python)" \
	"$$($(NEED) tool cargo-nextest)" nextest run $(ALL) --run-ignored all --color never
# The test programs of models, of nodes in one process, and of real nodes.
LONG := beneath memory model node pkcs11 replica access cluster dev guides reference load
IS_LONG := kind(test) and binary(/^($(subst $() ,|,$(LONG)))$$/)
FILTER := all()
SUITES := doctests releases hsm doors inputs debian console setup recovery python-client monitoring kubernetes versus

.PHONY: help dev up down status clean prerequisites node build programs packages pkcs11 bridge release rolling-upgrade freeze demo-revoke \
	check test test-all test-clients test-bridge test-s3 lint clippy quick-tests long-tests test-simulation $(addprefix test-,$(SUITES))

help: ## Shows this.
	@echo "Conclave. Targets:"
	@sed -nE 's/^([a-z-]+):[^#]*## (.*)$$/  make \1\t\2/p' $(MAKEFILE_LIST) | expand -t 24
	@echo "  HSM=software          with make up: no PKCS#11 module, keys in process memory"
	@echo "  FIPS=yes              with make up, build or check: on the FIPS module (docs/operate/fips.md)"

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
	@benches/revoke/run

# --- Building

prerequisites: ## Installs what building and testing need.
	@$(NEED) test

node:
	@[[ -x $(PROGRAMS)/conclaved ]] || echo "conclave: the first build compiles RocksDB: about 15 minutes on two cores"
	cargo build $(ALL) $(FEATURES) --bin conclaved --bin conclave

build: node ## Builds conclaved, conclave, conclave-upgrade and the plugin for Kubernetes.
	cargo build $(ALL) $(FEATURES) --bin conclave-kms-plugin --bin conclave-upgrade

programs: ## Builds all programs, also those for chaos tests and benchmarks.
	cargo build $(ALL) --lib --bins --examples

packages: ## Makes unsigned Debian packages of this checkout, in target/packages.
	@$(NEED) packages
	@$(MAKE) node
	@cluster/debian/package.sh $(PROGRAMS) "$(CARGO_TARGET_DIR)"/packages

# Alone, so that it needs neither RocksDB nor a compiler for C++.
pkcs11: ## Builds the PKCS#11 module, libconclave_pkcs11.so (docs/guides/pkcs11.md).
	cargo build --release --locked --package conclave-pkcs11 $(FEATURES)
	@echo conclave: the module is $(PROGRAMS)/libconclave_pkcs11.so

bridge: ## Builds conclave-bridge, which brings keys to AWS, Azure and Google (docs/integrations/cloud-byok.md).
	cargo build --release $(BRIDGE)
	@echo conclave: the bridge is $(PROGRAMS)/conclave-bridge

release: ## Builds the last commit from scratch, and signs its packages with KEY=FILE (docs/operate/install.md).
	@cluster/release/release.sh $(KEY)

freeze: prerequisites ## Records the interfaces and the stored data of this version, for its release (docs/start/compatibility.md).
	@$(MAKE) tested-programs api-docs
	@chaos/releases/run freeze

# --- Testing

check: ## Format, clippy, and the short Rust tests of all packages but chaos and benches.
	@$(NEED) check
	@$(STEP) format cargo fmt --all --check
	@$(STEP) clippy bash -o pipefail -c '$(CHECKED) cargo build $(ALL) $(FEATURES) $(PRODUCT) --bins --tests $(NO_WARNING)'
	@$(STEP) tests $(CHECKED) PROPTEST_CASES=32 $(NEXTEST) $(FEATURES) $(PRODUCT) --bins --tests --profile check --filterset '$(FILTER)'

test: prerequisites ## All Rust tests, the quick ones first, and then the clients, the console, the packages, the API docs and compatibility.
	@$(MAKE) quick-tests tested-programs
	@# The other tests often wait for nodes. The simulator takes the time that they leave, so its steps have a longer time limit.
	@env --default-signal=INT STEP_MINUTES=70 nice -n 19 $(MAKE) test-simulation & failed=0; \
	$(MAKE) --keep-going --jobs 3 --output-sync $(addprefix test-,$(SUITES)) || failed=1; \
	$(MAKE) long-tests || failed=1; \
	wait $$! && exit $$failed

test-all: ## Everything: lint, test, test-bridge, test-s3 and test-clients, with all imitations of HSMs.
	@ALL_DEVICES=yes $(MAKE) --keep-going lint test test-bridge test-s3 test-clients

lint: prerequisites ## Format, clippy, the linters of the scripts, licences and layers.
	@$(STEP) format cargo fmt --all --check
	@$(STEP) scripts .ci/lint
	@$(STEP) licences "$$($(NEED) tool cargo-deny)" --locked check --allow unused-wrapper bans licenses sources
	@$(STEP) layers .ci/layers
	@$(MAKE) clippy-programs clippy

test-bridge: prerequisites node ## Lints the bridge, and tests it against an emulator of AWS and fakes of Azure and Google.
	@$(STEP) bridge-format cargo fmt --manifest-path crates/bridge/Cargo.toml --check
	@$(STEP) bridge-licences "$$($(NEED) tool cargo-deny)" $(BRIDGE) check --allow license-exception-not-encountered licenses sources
	@$(MAKE) tested-bridge
	@$(STEP) bridge crates/bridge/tests/run

test-s3: prerequisites node ## Tests backups against MinIO, which must be installed, or comes with micromamba.
	@$(STEP) s3 chaos/recovery/run minio

test-clients: prerequisites ## All unmodified clients of AWS KMS, Vault, KMIP and PKCS#11. Installs MariaDB, MongoDB, nginx and Java.
	@$(NEED) test-clients
	@$(MAKE) tested-programs
	@ALL_CLIENTS=yes $(STEP) clients crates/doors/tests/run

rolling-upgrade: prerequisites node ## Upgrades three nodes under load from the last release to this version. Needs root.
	old=$$(chaos/releases/build); cluster/debian/rolling-upgrade.sh "$$old" $(PROGRAMS)

# The parts of the targets above. Each also runs alone.

.PHONY: clippy-programs tested-programs tested-bridge api-docs

# A warning fails only this step, so that tests also run on code that is not finished.
clippy:
	@$(STEP) clippy bash -o pipefail -c '$(TESTED) cargo build $(ALL) $(TEST_PROFILE) --all-targets $(NO_WARNING)'

quick-tests:
	@$(STEP) quick-tests $(TESTED) $(NEXTEST) $(TEST_PROFILE) --filterset 'not ($(IS_LONG)) and ($(FILTER))'

tested-programs:
	@$(STEP) programs env $(WRAPPER) cargo build $(ALL) --exclude conclave-benches --exclude conclave-contract --lib --bins --examples

long-tests:
	@$(STEP) long-tests $(TESTED) $(NEXTEST) $(TEST_PROFILE) --filterset '$(IS_LONG) and ($(FILTER))'

# The seeds are the same each time, so that a failure comes from the change and not from chance.
test-simulation:
	@$(STEP) model $(PROGRAMS)/model
	@$(STEP) seeds $(PROGRAMS)/simulate --seeds 10 --from 100 --minutes 3
	@$(STEP) replays $(PROGRAMS)/simulate --seeds 10 --from 1000 --minutes 1 --twice
	@$(STEP) known-seeds $(PROGRAMS)/simulate --known chaos/seeds.txt --every-operation

# With clippy's driver as the compiler, one pass over the SDKs serves the lints and the program.
tested-bridge:
	@$(STEP) bridge-clippy $(LINTED) cargo build $(BRIDGE)

# Clippy for all that is no test: `clippy` does not see it. The docs reuse what this step compiles.
clippy-programs:
	@$(STEP) clippy-programs $(LINTED) cargo check $(ALL) $(NEXT_LEVEL) --features conclave-fuzz/targets --lib --bins --bench '*' --keep-going

api-docs:
	@$(STEP) api-docs $(LINTED) RUSTDOCFLAGS='-D warnings' cargo doc $(ALL) $(NEXT_LEVEL) --no-deps

test-releases: api-docs
	@$(STEP) releases chaos/releases/run

test-recovery:
	@$(STEP) recovery chaos/recovery/run

test-inputs:
	@$(STEP) inputs chaos/inputs/run

test-setup:
	@$(STEP) setup chaos/setup/run

test-hsm:
	@$(STEP) hsm chaos/hsm/run

test-python-client:
	@$(STEP) python-client crates/client/python/tests/run

test-doors:
	@$(STEP) doors crates/doors/tests/run

test-console:
	@$(STEP) console crates/console/tests/run

# Debian lacks Helm and the API server. As with MinIO, a machine that cannot get them does without.
test-kubernetes:
	@if command -v kube-apiserver micromamba >/dev/null; then $(STEP) kubernetes python3 cluster/kubernetes/test.py $(PROGRAMS); \
	else echo "not run kubernetes: install micromamba, which fetches Helm and the API server"; fi

test-debian:
	@$(STEP) release python3 -B -m unittest discover --verbose cluster/release
	@$(STEP) debian cluster/debian/test.sh $(PROGRAMS)

test-monitoring:
	@$(STEP) monitoring python3 -m unittest discover --verbose cluster/monitoring/tests

test-versus:
	@$(STEP) versus python3 -m unittest discover --verbose benches/versus

test-doctests:
	@$(STEP) doctests $(TESTED) cargo test $(ALL) $(TEST_PROFILE) --doc

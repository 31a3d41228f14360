# Conclave: `make up` for a development cluster on this machine, `make test` for every test.

SHELL := /bin/bash
.SHELLFLAGS := -euo pipefail -c
.DEFAULT_GOAL := help
.PHONY: help dev up down status clean build pkcs11 bridge test test-bridge test-clients prerequisites release rolling-upgrade demo-revoke

# Kept across runs and outside the checkout, since RocksDB takes long to compile.
export CARGO_TARGET_DIR ?= $(HOME)/.cache/conclave/target
# One set of flags for every build (.cargo/config.toml); an exported RUSTFLAGS would replace it.
unexport RUSTFLAGS CARGO_ENCODED_RUSTFLAGS CARGO_BUILD_RUSTFLAGS
# pkcs11: SoftHSM, one token a node. software: in the nodes' own memory. As at first, once there is a cluster.
export HSM ?= $(or $(shell cat cluster/dev/run/hsm 2>/dev/null),pkcs11)

# Only the programs. `--workspace` and the example select the same features of every dependency as `make test` does, so that
# nothing compiles twice.
PROGRAMS := --release --locked --workspace --bin conclaved --bin conclave --bin conclave-kms-plugin --example data_key
BRIDGE := --locked --manifest-path crates/bridge/Cargo.toml

help: ## Shows this.
	@echo "Conclave. Targets:"
	@sed -nE 's/^([a-z-]+):[^#]*## (.*)$$/  make \1\t\2/p' $(MAKEFILE_LIST) | expand -t 24
	@echo "  HSM=software          with make up: no PKCS#11 module, keys in process memory"
	@echo "  FIPS=yes              with make up or make build: on the FIPS module (docs/fips.md)"

dev: ## Installs what is missing, builds, and runs one node for development until Ctrl-C.
	@HSM=software cluster/dev/prerequisites.sh up
	@$(MAKE) --no-print-directory build
	@$(CARGO_TARGET_DIR)/release/conclaved dev

up: ## Installs what is missing, builds, starts three nodes, holds the ceremony, shows a key at work.
	@cluster/dev/prerequisites.sh up
	@$(MAKE) --no-print-directory build
	@cluster/dev/up.sh

down: ## Stops the nodes; their data stays.
	@cluster/dev/down.sh

status: ## Shows the nodes.
	@cluster/dev/status.sh

clean: ## Stops the nodes and deletes their data and keys.
	@cluster/dev/clean.sh

prerequisites: ## Installs what building and testing need.
	@cluster/dev/prerequisites.sh test

build: ## Builds the programs.
	@[[ -x $(CARGO_TARGET_DIR)/release/conclaved ]] || \
		echo "conclave: the first build compiles RocksDB: about 25 minutes on two cores"
	cargo build $(PROGRAMS) $(if $(filter yes,$(FIPS)),--features fips)

# Alone, so that it needs neither RocksDB nor a compiler for C++.
pkcs11: ## Builds the PKCS#11 module, libconclave_pkcs11.so (docs/guides/pkcs11.md).
	cargo build --release --locked --package conclave-pkcs11 $(if $(filter yes,$(FIPS)),--features fips)
	@echo "conclave: the module is $(CARGO_TARGET_DIR)/release/libconclave_pkcs11.so"

bridge: ## Builds conclave-bridge, which brings keys to AWS, Azure and Google (docs/clouds.md).
	cargo build --release $(BRIDGE)
	@echo "conclave: the bridge is $(CARGO_TARGET_DIR)/release/conclave-bridge"

release: ## Builds the last commit from scratch, and signs its packages with KEY=FILE (docs/install.md).
	@cluster/release/release.sh $(KEY)

# The next level first, so that the target folder ends with the real programs.
rolling-upgrade: prerequisites ## Upgrades three nodes under load to a test version with a higher level. Needs root.
	next=$$(mktemp -d); trap 'rm -rf "$$next"' EXIT; \
	cargo build $(PROGRAMS) --features next-level; \
	cp $(CARGO_TARGET_DIR)/release/{conclaved,conclave} "$$next"; \
	cargo build $(PROGRAMS) --bin load; \
	cluster/debian/rolling-upgrade.sh $(CARGO_TARGET_DIR)/release "$$next"

demo-revoke: ## Revokes a token while a node is cut off, in OpenBao and in Conclave (docs/doors/revocation.md).
	@HSM=pkcs11 cluster/dev/prerequisites.sh up
	@benches/revoke/run

test-clients: prerequisites ## Runs all unmodified clients of AWS KMS, Vault, KMIP and PKCS#11 against the doors. Needs npm, and mongod or micromamba.
	cluster/dev/prerequisites.sh test-clients
	cargo build $(PROGRAMS) --lib
	ALL_CLIENTS=yes crates/doors/tests/run

test-bridge: prerequisites ## Tests the bridge against an emulator of AWS, and fakes of Azure and Google.
	cargo build $(PROGRAMS)
	cargo clippy $(BRIDGE) -- -D warnings
	"$$(cluster/dev/prerequisites.sh tool cargo-deny)" $(BRIDGE) check --allow license-exception-not-encountered licenses sources
	cargo build $(BRIDGE)
	crates/bridge/tests/run

test: prerequisites ## Runs every test, with real processes and SoftHSM.
	cargo build --release --locked --workspace --lib --bins --examples
	cargo test --release --locked --workspace --doc --quiet
	python3 -m unittest discover --quiet benches/versus
	crates/client/python/tests/run
	crates/doors/tests/run
	crates/doors/console/tests/run
	"$$(dirname "$$(cluster/dev/prerequisites.sh tool kubernetes-validate)")/python" cluster/kubernetes/test.py $(CARGO_TARGET_DIR)/release
	cluster/debian/test.sh $(CARGO_TARGET_DIR)/release
	python3 -m unittest discover --quiet cluster/monitoring/tests
	@CONCLAVE_PYTHON="$$(cluster/dev/prerequisites.sh python)"; export CONCLAVE_PYTHON; \
	if cargo nextest --version >/dev/null 2>&1; then \
		echo "cargo nextest run"; \
		cargo nextest run --cargo-profile release --locked --workspace; \
	else \
		echo "cargo test (cargo-nextest is not installed, so the tests run one by one)"; \
		RUST_TEST_THREADS=1 cargo test --release --locked --workspace --no-fail-fast --lib --bins --tests; \
	fi

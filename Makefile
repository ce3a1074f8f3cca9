# The commands used in the README and CONTRIBUTING.md.
.PHONY: run test python operator ci bench deps lint docs soak fuzz linear scenarios envtest-assets
.PHONY: chaos chaos-short cluster interop

OPERATOR = integration-tests/operator/Cargo.toml
TARGET = $${CARGO_TARGET_DIR:-$(CURDIR)/target}
CHAOS = PYTHONPATH=integration-tests python3 -B
PYTHON_SUITE = KUBEBUILDER_ASSETS="$(TARGET)/debug" \
	PYTHONPATH="$$HOME/.cache/kube-apiserver-tests/python" python3 -B -m unittest discover integration-tests/python

# Builds and runs the server locally, with its data and a kubeconfig in ./data.
run:
	cargo run --release

# Builds a KUBEBUILDER_ASSETS directory: kube-apiserver, etcd and, if available, kubectl (docs/envtest.md).
envtest-assets:
	tools/envtest-assets

# Installs the test dependencies other than Rust and a C compiler: etcd, kubectl, helm, the Python client, and
# stock Kubernetes programs.
deps:
	tools/install-test-deps

test: deps operator
	cargo test --workspace
	$(PYTHON_SUITE)

# Runs an operator test suite with the official Python client against the debug build.
python: deps
	cargo build
	$(PYTHON_SUITE)

# Runs a kube-rs controller against the server. It is a separate workspace that shares the target directory.
operator:
	CARGO_TARGET_DIR="$${CARGO_TARGET_DIR:-$(CURDIR)/target}" cargo test --manifest-path $(OPERATOR)

# Runs the extended storage tests: hundreds of kills under load, of both the store alone and the server.
# PROFILE=dev builds faster but runs slower.
soak: PROFILE ?= release
soak: deps
	SOAK=1 cargo test --profile $(PROFILE) -p storage -p etcd-server
	cargo build --profile $(PROFILE)
	SOAK=1 cargo test --profile $(PROFILE) -p integration-tests --test suite durability:: -- --nocapture
	SOAK=1 cargo test --profile $(PROFILE) -p integration-tests --test suite envtest:: -- --nocapture --test-threads=1

# Runs control planes under load and faults (docs/high-availability.md). A seed takes about a minute.
SEEDS = 1-100
JOBS = 2
chaos: deps
	cargo build --release
	$(CHAOS) -m chaos "$(TARGET)/release/kube-apiserver" --seeds=$(SEEDS) --jobs=$(JOBS) --max-recovery=5

# Tests the checks of `make chaos`, and runs one seed of each topology against the debug build.
chaos-short: deps
	$(CHAOS) -m unittest discover integration-tests/chaos/tests
	cargo build --workspace
	$(CHAOS) -m chaos "$(TARGET)/debug/kube-apiserver" --seeds=1-6 --jobs=2 --faults=2

# Runs workloads on a kubeadm cluster through server swaps, restarts and etcd faults. Needs root and Debian.
cluster: deps
	cargo build --release
	integration-tests/cluster/run "$(TARGET)/release/kube-apiserver"
	STORE=embedded integration-tests/cluster/run "$(TARGET)/release/kube-apiserver"

# Compares this server with the Go server on everything that Go stores, including an old release.
interop: deps
	cargo build --workspace
	cargo test --workspace --test suite stored_objects -- --ignored

# Runs each fuzzer for a minute, two at a time (needs a C++ compiler, but not nightly).
fuzz:
	bash .ci/fuzz

# Runs only the scenarios that specify the server's guarantees.
scenarios:
	cargo build
	cargo test -p integration-tests --test suite scenarios::

# Checks that the cost of a write is linear in its list sizes (counts steps, not time).
linear:
	bash .ci/linear

lint: deps
	bash .ci/lint-scripts
	cargo fmt --all --check
	cargo fmt --manifest-path $(OPERATOR) --check
	cargo clippy --workspace --all-targets -- -D warnings
	CARGO_TARGET_DIR="$${CARGO_TARGET_DIR:-$(CURDIR)/target}" \
		cargo clippy --manifest-path $(OPERATOR) --all-targets -- -D warnings

docs:
	RUSTDOCFLAGS="-D warnings" cargo doc --workspace --no-deps

bench:
	cargo bench --workspace

ci:
	bash .ci/run

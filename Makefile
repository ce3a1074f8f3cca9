# The commands used in the README and CONTRIBUTING.md. Those of the harnesses are in the file that the last line includes.
.PHONY: try run build install help dist envtest-assets deps test test-extended public-api fuzz scenarios release-check
.PHONY: coverage fuzz-check lint docs manual bench ci test-other-machine

# jemalloc's configure script refuses a build directory with a space in its path.
ifneq ($(word 2,$(CURDIR)),)
ifndef CARGO_TARGET_DIR
CACHED_TARGET := $(HOME)/.cache/kube-apiserver-target/$(firstword $(shell pwd -P | cksum))
export CARGO_TARGET_DIR := $(or $(shell [ -L target ] && cd -P ./target 2>/dev/null && pwd),$(CACHED_TARGET))
ifneq ($(word 2,$(CARGO_TARGET_DIR)),)
$(error jemalloc cannot be built in "$(CARGO_TARGET_DIR)". Set CARGO_TARGET_DIR to a path without a space)
endif
# The link keeps the manual's paths valid. `sudo make install` has another HOME, and finds the build through it.
$(shell [ -e target ] || { mkdir -p "$(CARGO_TARGET_DIR)" && ln -sfn "$(CARGO_TARGET_DIR)" target; })
$(warning This path has a space, so builds go to $(CARGO_TARGET_DIR))
endif
endif
TARGET = $${CARGO_TARGET_DIR:-$(CURDIR)/target}
PYTHON_SUITE = KUBEBUILDER_ASSETS="$(TARGET)/debug" \
	PYTHONPATH="python:$$HOME/.cache/kube-apiserver-tests/python" python3 -B -m unittest discover integration-tests/usage/python
# With a test among its targets, a build has the features of `cargo test --workspace`, and shares its artifacts.
BUILD_DEBUG = cargo build --workspace --bins --test suite
BASIC_PACKAGES = --workspace --exclude=bench --exclude=operator-tests
PACKAGES = $(TARGET)/dist
# Incremental builds cost a clean clone more time and disk than they save.
export CARGO_INCREMENTAL ?= 0
# With huge pages, the Rust compiler takes a tenth less time. The server's own allocator reads another variable.
ifneq ($(wildcard /sys/kernel/mm/transparent_hugepage),)
export MALLOC_CONF ?= thp:always,metadata_thp:always
endif
export PATH := $(PATH):$(HOME)/.cache/kube-apiserver-tests/bin

# Builds and runs the server, with its data and a kubeconfig in ./data. ARGS adds flags, and SERVER names a binary to
# use instead of building one.
run:
	$(or $(SERVER),tools/tuned cargo run --release --) $(ARGS)

# Builds the tests' server, and runs it with an example for each of its three jobs. Its data is in ./try-data, and TRY_PORT
# and LAMP_PORT choose its ports. The packages are those of `tools/run-tests basic`. Cargo therefore selects the same
# features, and `make test` compiles none of this again.
try:
	cargo build $(BASIC_PACKAGES) --bin=kube-apiserver --bin=lamp-apiserver
	@target=$$(cargo metadata --no-deps --format-version=1 | sed 's/.*"target_directory":"\([^"]*\)".*/\1/') && \
		exec deploy/examples/try "$$target/debug"

# Builds the server, as target/release/kube-apiserver.
build:
	tools/tuned cargo build --release --locked

# Installs the server of `make build`, its man page and its completions in PREFIX (/usr/local). DESTDIR is a staging
# directory, and SERVER names another binary. It never builds, so that `sudo make install` does not run cargo as root.
PREFIX ?= /usr/local
BUILT = $(or $(SERVER),$(TARGET)/release/kube-apiserver)
# $(call install_output,ARGUMENTS,FILE) writes what the server prints to FILE in PREFIX/share.
install_output = umask 022 && mkdir -p "$(DESTDIR)$(PREFIX)/share/$(dir $2)" && "$(BUILT)" $1 >"$(DESTDIR)$(PREFIX)/share/$2"
install: $(filter build,$(MAKECMDGOALS))
	@test -x "$(BUILT)" || { echo "$(BUILT) is missing. Run 'make build' first." >&2; exit 1; }
	umask 022 && mkdir -p "$(DESTDIR)$(PREFIX)/bin"
	install -m 755 "$(BUILT)" "$(DESTDIR)$(PREFIX)/bin/kube-apiserver"
	$(call install_output,reference man,man/man1/kube-apiserver.1)
	$(call install_output,completion bash,bash-completion/completions/kube-apiserver)
	$(call install_output,completion zsh,zsh/site-functions/_kube-apiserver)
	$(call install_output,completion fish,fish/vendor_completions.d/kube-apiserver.fish)

# Lists the targets. Each is described by the first sentence of its comment.
help:
	@awk -v main='try run build install test test-extended lint ci dist help' -f tools/make-help.awk $(MAKEFILE_LIST)

# Builds the packages of docs/guides/install.md for this machine. TARGETS names other Rust targets to build, PROFILE the cargo
# profile, and DIST_URL where the files will be served. Needs Debian.
dist:
	tools/debian-packages build-essential ca-certificates debhelper jq python3 umoci valgrind iproute2
	command -v etcd >/dev/null || tools/debian-packages etcd-server
	built=$$(tools/build-dist) && echo "$$built" | xargs -d '\n' tools/packaging/build

# Builds a KUBEBUILDER_ASSETS directory: kube-apiserver, etcd and, if available, kubectl (docs/guides/envtest.md).
envtest-assets:
	tools/envtest-assets

# Installs etcd, stock Kubernetes and the other programs and clients that the extended tests use. Needs no root,
# and writes only below ~/.cache.
deps:
	tools/install-test-deps

# Runs the tests that need only Rust and Python, except the slowest, and names the others.
test:
	tools/run-tests basic

# Runs the basic tests with plain `cargo test`, on what looks like another machine. That has no network, so this builds first.
test-other-machine:
	cargo fetch --locked
	$(BUILD_DEBUG)
	cargo test $(BASIC_PACKAGES) --no-run
	bash .ci/other-machine cargo test $(BASIC_PACKAGES) --no-fail-fast

# Runs the tests that are slow or need other programs. The full-disk tests mount a file system, so they run in namespaces
# of their own. conda-forge has no promtool.
NO_PROMTOOL = $(shell command -v promtool >/dev/null || echo yes)
test-extended: deps
	tools/run-tests extended $(if $(NO_PROMTOOL),--skip promtool)
	unshare --map-root-user --mount cargo test --workspace --test suite --test integration -- --ignored a_full_disk
ifdef KUBE_REFERENCE_DIR
	cargo test --workspace --lib --test suite -- --ignored tests::recorded_ etcd::what_upstreams metrics::the_table_has
endif
	$(PYTHON_SUITE)
	$(if $(KUBE_REFERENCE_DIR),,@echo "SKIPPED: four tests need recordings of the Go server, in KUBE_REFERENCE_DIR")
	@echo "LEFT OUT: the long comparisons with the Go server, which make differential and make interop run"
	$(if $(NO_PROMTOOL),@echo "SKIPPED: the alert rules' test needs promtool from your distribution's Prometheus")

# Measures what the tests and the short harnesses reach, by crate, and lists the functions that never ran. It has a build of
# its own, and is no part of `make ci`.
coverage: deps
	tools/coverage

# Prints the supported Rust names, and fails if they differ from tools/public-api.txt or leak a type. ARGS=--update writes
# that file instead. It documents the workspace, so it is a job of the CI workflow, and no part of `make ci`.
public-api:
	python3 -B -m unittest discover integration-tests/usage/public-api
	names=$$(tools/public-api) && echo "$$names" | $(if $(filter --update,$(ARGS)),cat >tools/public-api.txt,diff -u tools/public-api.txt -)

# Runs each fuzzer for a minute, two at a time (needs a C++ compiler, but not nightly).
fuzz:
	bash .ci/fuzz

# Checks that the fuzzers compile. They include the server's files by path, so moving one can break them.
fuzz-check:
	cargo check --locked --manifest-path fuzz/Cargo.toml --bins --examples

# Runs only the scenarios that specify the server's guarantees. It follows an edit, so it builds incrementally.
# ONLY selects those of integration-tests/scenarios with that text in their file's name or their title.
scenarios: export KUBE_ONLY_SCENARIOS = $(ONLY)
scenarios: export CARGO_INCREMENTAL = 1
scenarios:
	cargo test --workspace --test suite scenarios::$(if $(ONLY),every_scenario)

# Runs the checks that need builds of their own, which `make ci` leaves out.
release-check: docs public-api outside-crate instructions test-other-machine
	bash .ci/library
	tools/hakari generate --diff
	cargo build --locked --workspace --examples
	bash .ci/fuzz 10
	bash .ci/packager

# Checks the format, and runs clippy and the linters for scripts.
lint: deps
	bash .ci/lint-scripts
	cargo fmt --all --check
	cargo clippy --workspace --all-targets -- -D warnings

# Builds the Rust documentation, with warnings denied.
docs:
	RUSTDOCFLAGS="-D warnings" cargo doc --workspace --no-deps

# Builds the manual with mdBook, and checks its links. It installs only mdBook.
manual:
	tools/install-test-deps mdbook
	tools/manual

# Runs the benchmarks of single functions.
bench:
	cargo bench --workspace

# Runs the checks that every change must pass.
ci:
	bash .ci/run

include integration-tests/harnesses.mk

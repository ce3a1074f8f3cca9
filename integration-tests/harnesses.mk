# The targets of the harnesses, which README.md in this directory describes. The Makefile includes this file, so paths are
# relative to the root of the checkout.
.PHONY: dist-check fixtures kine python operator outside-crate bench-in-process soak chaos chaos-short lifecycle
.PHONY: lifecycle-short survival survival-short aggregation aggregation-short cluster differential differential-short
.PHONY: compare agreement crd-releases bench-crd-changes simulation simulation-short ownership ownership-short interop
.PHONY: status-page bench-status recordings bench-bounds bench-serial bench-cluster bench-patches bench-proxy
.PHONY: trial trial-short bench-neighbors safeguards safeguards-short
.PHONY: flag-changes keys swap swap-short harnesses-short programs full-disks memory-bound memory-bound-short
.PHONY: bench-scale bench-standalone bench-simulation bench-validate bench-versions instructions allocations metrics

CHAOS = PYTHONPATH=integration-tests python3 -B
LIFECYCLE = PYTHONPATH="integration-tests:$$HOME/.cache/kube-apiserver-tests/python" python3 -B
BUILD_BENCH = tools/tuned cargo build --release -p kube-apiserver -p bench --bin bench

# Runs the short form of each harness, as CI does. They wait for much of their time, so they run side by side, the longest
# first.
harnesses-short:
	@$(MAKE) --no-print-directory --keep-going --jobs=3 --output-sync \
		recordings differential-short lifecycle-short chaos-short aggregation-short simulation-short ownership-short \
		trial-short survival-short safeguards-short metrics swap-short programs full-disks memory-bound-short

# Installs each result of `make dist` outside the checkout, and runs the README's tour on it. Needs root and Debian.
dist-check: deps
	$(BUILD_DEBUG)
	PATH="$$PATH:$(TARGET)/debug" integration-tests/release/packages/run "$(PACKAGES)"
	WHEELS="$(PACKAGES)" $(PYTHON_SUITE) --pattern=test_wheel.py

# Round-trips upstream's serialization fixtures, which are in KUBE_FIXTURES_DIR.
fixtures:
	cargo test --workspace --test suite -- --ignored fixtures::

# Runs the storage suite on the kine binary that KINE names.
kine:
	cargo test -p storage --test integration -- --ignored kine::

# Tests the Python package and its wheel, with the official client and a kopf operator, against the debug build.
python: deps
	$(BUILD_DEBUG)
	$(PYTHON_SUITE)

# Runs a kube-rs controller against a control plane in its own process.
operator:
	cargo test --workspace --test controller

# Compiles the samples and the manual's Rust programs as outside crates, and those of the last release too.
LAST_RELEASE = 565cfff7
programs:
	python3 -B integration-tests/usage/public-api/programs.py $(LAST_RELEASE)

# Builds programs outside the checkout that use the libraries by a git URL (docs/guides/library.md). USERS selects some of
# those in integration-tests/usage/outside-crate.
outside-crate:
	integration-tests/usage/outside-crate $(USERS)

# Compares the start of a control plane in process with that of a process, and measures its memory.
bench-in-process:
	$(if $(SERVER),,tools/tuned cargo build --release)
	tools/tuned cargo build --release -p bench --example in_process
	@integration-tests/speed/bench/run 600 "$(TARGET)/release/examples/in_process" in-process \
		--server "$(or $(SERVER),$(TARGET)/release/kube-apiserver)" $(ARGS)

# Runs the extended storage tests: hundreds of kills under load, of both the store alone and the server.
# PROFILE=dev builds faster but runs slower. TOKIO_WORKER_THREADS=64 gives the killed processes a large machine's threads.
SOAK_TEST = SOAK=1 cargo test --profile $(PROFILE) --workspace
soak: PROFILE ?= release
soak: deps
	$(SOAK_TEST) --test integration -- --include-ignored --skip ::child --skip a_full_disk \
		crash:: damage:: disk_faults:: every_call:: linear:: model:: snapshots::
	$(SOAK_TEST) --test suite -- --include-ignored --nocapture durability:: killed_deletions::
	$(SOAK_TEST) --test suite -- --include-ignored --test-threads=1 envtest::

# Fills and empties the embedded store on ext4. Needs root, for a loop device. SOAK=1 tries more sizes and orders.
full-disks:
	@if [ -w /dev/loop-control ] && command -v mkfs.ext4 >/dev/null; then \
	    unshare --mount cargo test --workspace --test suite --test integration -- --ignored full::ext4; \
	else echo "SKIPPED: the full store on ext4, which needs root, a loop device and mkfs.ext4"; fi

# Fills a server under a memory limit, and then updates, changes a CRD, restores, undeletes and restarts in generated orders.
# Needs root and cgroup v1. SERVER names a binary to use instead of a release build. ARGS=--help lists the options.
memory-bound: SEEDS = 1-40
memory-bound:
	$(if $(SERVER),,tools/tuned cargo build --release)
	$(CHAOS) -m faults.memory "$(or $(SERVER),$(TARGET)/release/kube-apiserver)" --directory="$(TARGET)/tmp" --seeds=$(SEEDS) $(ARGS)

# Runs one seed of `make memory-bound` on the debug build. It fills the store with custom resources, half of them similar,
# and then updates and restores them, restarts, adds a default to their CRD, and undeletes.
memory-bound-short:
	$(if $(SERVER),,$(BUILD_DEBUG))
	@if [ -w /sys/fs/cgroup/memory/cgroup.procs ]; then \
	    $(CHAOS) -m faults.memory "$(or $(SERVER),$(TARGET)/debug/kube-apiserver)" --directory="$(TARGET)/tmp" \
	        --seeds=262761 --steps=4; \
	else echo "SKIPPED: the server under a memory limit, which needs root and cgroup v1"; fi

# Runs control planes under load and faults (docs/guides/high-availability.md). A seed takes about a minute. SERVER names a
# binary to use instead of a release build.
SEEDS = 1-100
JOBS = 2
chaos: deps
	$(if $(SERVER),,tools/tuned cargo build --release)
	$(CHAOS) -m faults.chaos "$(or $(SERVER),$(TARGET)/release/kube-apiserver)" --seeds=$(SEEDS) --jobs=$(JOBS) --max-recovery=5

# Tests the checks of `make chaos`, and runs one seed of each topology against the debug build.
chaos-short: deps
	$(CHAOS) -m unittest discover integration-tests/faults/chaos/tests
	$(BUILD_DEBUG)
	$(CHAOS) -m faults.chaos "$(TARGET)/debug/kube-apiserver" --seeds=1-6 --jobs=2 --faults=2
	$(CHAOS) -m faults.chaos "$(TARGET)/debug/kube-apiserver" --seeds=2 --histories=8 --faults=$(HISTORY_FAULTS)

# Checks only histories, on each topology, with many clients and threads. The debug build's caches lag the longest. KINE
# names a kine binary to use as the store instead.
.PHONY: chaos-histories
HISTORY_FAULTS = reload-keys,change-crd,restore
chaos-histories: SEEDS = 1-6
chaos-histories: deps
	$(if $(SERVER),,$(BUILD_DEBUG))
	TOKIO_WORKER_THREADS=64 $(CHAOS) -m faults.chaos "$(or $(SERVER),$(TARGET)/debug/kube-apiserver)" --seeds=$(SEEDS) \
		$(if $(KINE),--kine="$(KINE)",--histories=16 --faults=$(HISTORY_FAULTS),$(HISTORY_FAULTS))

# Takes a server through restarts, backups, restores, migrations and key rotations, and compares its objects with a
# model. SERVER names a binary to use instead of a release build. ARGS=--help lists the options.
lifecycle: SEEDS = 1-200
lifecycle: JOBS = 4
lifecycle: deps
	$(if $(SERVER),,tools/tuned cargo build --release)
	$(LIFECYCLE) -m faults.lifecycle "$(or $(SERVER),$(TARGET)/release/kube-apiserver)" --seeds=$(SEEDS) --jobs=$(JOBS) $(ARGS)

# Tests the model of `make lifecycle`, and takes the debug build through every kind of step, with every kind of object.
# It stays out of the last bytes below the size limit, where a CRD has no room to be marked as deleted.
lifecycle-short: deps
	$(LIFECYCLE) -m unittest discover integration-tests/faults/lifecycle/tests
	$(BUILD_DEBUG)
	$(LIFECYCLE) -m faults.lifecycle "$(TARGET)/debug/kube-apiserver" --seeds=2-3 --jobs=2 --steps=15 --shares=2 \
		--every-step

# Takes a continuous backup through an operator's steps (SEEDS) and through S3 faults under load (FAULT_SEEDS), and compares
# restores with a model. SERVER names a binary to use instead of a release build. ARGS=--help lists the options.
survival: SEEDS = 1-200
survival: FAULT_SEEDS = 1-100
survival: JOBS = 16
survival: deps
	$(if $(SERVER),,tools/tuned cargo build --release)
	$(LIFECYCLE) -m faults.survival "$(or $(SERVER),$(TARGET)/release/kube-apiserver)" --seeds=$(SEEDS) \
		--fault-seeds=$(FAULT_SEEDS) --jobs=$(JOBS) $(ARGS)

# Runs two short seeds of `make survival` on the debug build: one with MinIO, and one with a directory.
survival-short: deps
	$(BUILD_DEBUG)
	$(LIFECYCLE) -m faults.survival "$(TARGET)/debug/kube-apiserver" --cases=none --seeds=10,17 --steps=3

# Puts aggregated servers through an operator's mistakes, seeded faults and a rolling restart, and everything that the server
# calls through the faults of a network, beside the Go server. It needs a quiet machine. ARGS=--help lists the options.
aggregation: SEEDS = 1-40
aggregation: deps
	tools/tuned cargo build --release -p kube-apiserver -p samples
	$(LIFECYCLE) -m faults.aggregation "$(TARGET)/release/kube-apiserver" --mistakes --seeds=$(SEEDS) --max-recovery=10 \
		--rollout="$(TARGET)/release/lamp-apiserver" --network=1-8 --go="$$(tools/go-peers)/kube-apiserver" $(ARGS)

# Runs `make aggregation` on the debug build, with one seed for each HTTP version, and without time limits or the Go server.
aggregation-short: deps
	$(BUILD_DEBUG)
	$(LIFECYCLE) -m faults.aggregation "$(TARGET)/debug/kube-apiserver" --mistakes --seeds=1-2 \
		--rollout="$(TARGET)/debug/lamp-apiserver" --requests=300 --network=2

# Interrupts the manual's swap for a kubeadm node at each of its lines, starting from the stock Go server. SERVER names a
# binary to use instead of the debug build. ARGS=--help lists the options.
swap: deps
	$(if $(SERVER),,$(BUILD_DEBUG))
	$(CHAOS) -m faults.swap "$(or $(SERVER),$(TARGET)/debug/kube-apiserver)" --go $(ARGS)

# Runs `make swap` at a few lines, with the debug build in the Go server's place.
swap-short: deps
	$(BUILD_DEBUG)
	$(CHAOS) -m faults.swap "$(TARGET)/debug/kube-apiserver" --short

# Adds, changes and drops each flag that shapes state, on a used data directory. The suite runs a part of it.
flag-changes:
	$(if $(SERVER),,$(BUILD_DEBUG))
	$(CHAOS) -m faults.flag_changes "$(or $(SERVER),$(TARGET)/debug/kube-apiserver)" $(ARGS)

# Replaces and rotates each key as docs/guides/keys.md says, under load, on the embedded store and on replicas. SERVER names
# a binary, beside lamp-apiserver, to use instead of the debug build. ARGS=--help lists the options. Needs root and Debian.
keys: deps
	$(if $(SERVER),,$(BUILD_DEBUG))
	for store in embedded etcd; do \
	    STORE=$$store PYTHONPATH=integration-tests integration-tests/release/cluster/run none \
	        python3 -B -m release.keys "$(or $(SERVER),$(TARGET)/debug/kube-apiserver)" $(ARGS) || exit; \
	done

# Runs the image of `make dist` on a kubeadm cluster, through a comparison, server swaps, an upgrade, restarts and etcd
# faults. Needs root and Debian.
cluster: deps dist
	$(BUILD_DEBUG)
	integration-tests/release/cluster/run "$(PACKAGES)"/*.oci.tar integration-tests/release/cluster/compare "$(TARGET)/debug/lamp-apiserver"
	integration-tests/release/cluster/run "$(PACKAGES)"/*.oci.tar integration-tests/release/cluster/swap-image
	integration-tests/release/cluster/run "$(PACKAGES)"/*.oci.tar integration-tests/release/cluster/upgrade
	integration-tests/release/cluster/run "$(PACKAGES)"/*.oci.tar
	STORE=embedded integration-tests/release/cluster/run "$(PACKAGES)"/*.oci.tar
	FIRST=ours integration-tests/release/cluster/run "$(PACKAGES)"/*.oci.tar integration-tests/release/cluster/statefulset
	integration-tests/release/cluster/run "$(PACKAGES)"/*.oci.tar integration-tests/release/cluster/refusals

# Upgrades a kubeadm cluster of that image under load, from the stock programs in KUBE_PEERS_DIR to those of the next minor
# release in NEXT.
.PHONY: cluster-upgrade
cluster-upgrade: dist
	FIRST=ours integration-tests/release/cluster/run "$(PACKAGES)"/*.oci.tar integration-tests/release/cluster/minor-upgrade "$(NEXT)"

# Tries --read-only and `check --compare` beside the stock Go servers of 1.33 and 1.34, with churn, planted differences and
# errors, and measures the comparison at two sizes. SERVER names a binary, beside lamp-apiserver, to use instead of a release build.
trial: deps
	$(if $(SERVER),,tools/tuned cargo build --release -p kube-apiserver -p samples)
	for version in 1.33.4 1.34.3; do \
	    $(CHAOS) -m compare.trial "$(or $(SERVER),$(TARGET)/release/kube-apiserver)" --peers="$$(tools/go-peers $$version)" \
	        --runs=10 --one-by-one --pods=2000 $(ARGS) || exit; \
	done

# Runs `make trial` on the debug build and one version, with several planted differences in each run, and without the
# measurement. ARGS=--go=PATH names another Go server than 1.34's.
trial-short: deps
	$(BUILD_DEBUG)
	$(CHAOS) -m compare.trial "$(TARGET)/debug/kube-apiserver" $(ARGS)

# Sends generated requests to this server and the stock Go server, and prints each difference as a scenario
# (integration-tests/compare/differential/README.md). SERVER names a binary to use instead of a release build.
differential: deps
	$(if $(SERVER),,tools/tuned cargo build --release)
	$(LIFECYCLE) -m compare.differential "$(or $(SERVER),$(TARGET)/release/kube-apiserver)" $(ARGS)
	$(if $(ARGS),,$(LIFECYCLE) -m compare.differential "$(or $(SERVER),$(TARGET)/release/kube-apiserver)" --families=combinations)
	$(if $(ARGS),,$(LIFECYCLE) -m compare.differential "$(or $(SERVER),$(TARGET)/release/kube-apiserver)" --families=access \
		--profile=all)

# Tests the comparison of `make differential`, and runs a fixed set of its cases against the debug build. Each seed of
# the combinations gives one case.
differential-short: deps
	$(LIFECYCLE) -m unittest discover integration-tests/compare/differential/tests
	$(BUILD_DEBUG)
	$(LIFECYCLE) -m compare.differential "$(TARGET)/debug/kube-apiserver" --requests=3000 --mutate=0.1
	$(LIFECYCLE) -m compare.differential "$(TARGET)/debug/kube-apiserver" --families=combinations \
		--kinds=customresourcedefinitions,deployments --seeds=7,8,12,13 --requests=4 --shrink-seconds=120
	$(LIFECYCLE) -m compare.differential "$(TARGET)/debug/kube-apiserver" --families=access --requests=800

# Runs only the scenarios of `make differential`, against the debug build.
compare: deps
	$(if $(SERVER),,$(BUILD_DEBUG))
	$(LIFECYCLE) -m compare.differential "$(or $(SERVER),$(TARGET)/debug/kube-apiserver)" --families=scenarios $(ARGS)

# Sends one workload to the debug build and the Go server, and compares their metrics. ARGS=--update writes
# integration-tests/tests/metrics.tsv.
metrics: deps
	$(if $(SERVER),,$(BUILD_DEBUG))
	$(CHAOS) -m compare.metrics "$(or $(SERVER),$(TARGET)/debug/kube-apiserver)" "$$(tools/go-peers)/kube-apiserver" $(ARGS)

# Compares the verdicts of `validate` with those of the stock server, on the manifests in the directories SOURCES.
agreement: deps
	$(if $(SERVER),,tools/tuned cargo build --release)
	rm -rf "$(TARGET)/agreement"
	$(LIFECYCLE) -m compare.agreement "$(or $(SERVER),$(TARGET)/release/kube-apiserver)" $(SOURCES) --out="$(TARGET)/agreement"

# Compares the warnings on CRD changes with what the Go server prunes. Each of PROJECTS has a directory for each release.
crd-releases: deps
	$(if $(SERVER),,tools/tuned cargo build --release)
	$(LIFECYCLE) -m compare.crd_changes.releases "$(or $(SERVER),$(TARGET)/release/kube-apiserver)" $(PROJECTS)

# Checks protection and the migration on generated CRD changes (integration-tests/compare/crd_changes/README.md). SERVER names a
# binary to use instead of a release build.
safeguards:
	$(if $(SERVER),,tools/tuned cargo build --release)
	$(CHAOS) -m compare.crd_changes.safeguards "$(or $(SERVER),$(TARGET)/release/kube-apiserver)" $(ARGS)

# Runs `make safeguards` against the debug build, with two seeds for each webhook and some that have found faults.
safeguards-short:
	$(BUILD_DEBUG)
	$(CHAOS) -m compare.crd_changes.safeguards "$(TARGET)/debug/kube-apiserver" --seeds=1-12,14,23,54,57,58,89

# Measures the warnings on CRD changes at 10,000 and 100,000 objects.
bench-crd-changes:
	$(if $(SERVER),,tools/tuned cargo build --release)
	$(LIFECYCLE) -m compare.crd_changes.cost "$(or $(SERVER),$(TARGET)/release/kube-apiserver)" $(ARGS)

# Runs the same workloads on simulated nodes and under the stock controller manager and scheduler, and compares the
# results (integration-tests/compare/simulation/README.md). SERVER names a binary to use instead of a release build.
simulation: deps
	$(if $(SERVER),,tools/tuned cargo build --release)
	$(LIFECYCLE) -m compare.simulation "$(or $(SERVER),$(TARGET)/release/kube-apiserver)" $(ARGS)

# Tests the comparison of `make simulation`, and runs a few of its scenarios against the debug build.
simulation-short: deps
	$(LIFECYCLE) -m unittest discover integration-tests/compare/simulation/tests
	$(BUILD_DEBUG)
	$(LIFECYCLE) -m compare.simulation "$(TARGET)/debug/kube-apiserver" --seeds=1,3 --steps=5 $(ARGS)

# Takes generated graphs of owners apart under our garbage collector and namespace controller, and under the stock ones
# (integration-tests/compare/ownership/README.md). SERVER names a binary to use instead of a release build.
ownership: deps
	$(if $(SERVER),,tools/tuned cargo build --release)
	$(LIFECYCLE) -m compare.ownership "$(or $(SERVER),$(TARGET)/release/kube-apiserver)" $(ARGS)

# Runs each form of owner reference of `make ownership` once, against the debug build.
ownership-short: deps
	$(BUILD_DEBUG)
	$(LIFECYCLE) -m compare.ownership "$(TARGET)/debug/kube-apiserver" --families=reference --seeds=1-25 --steps=2 $(ARGS)

# Compares this server with the Go server on everything that Go stores, including an old release, and on odd responses
# of webhooks.
interop: deps
	cargo test --workspace --test suite -- --ignored reviews:: every_member_defaults retired::old_release all_extreme_values

# Tests the page of `kube-apiserver status` in Chromium, and writes its screenshots. Needs `chromium` on PATH.
status-page:
	$(if $(SERVER),,$(BUILD_DEBUG))
	$(CHAOS) -m release.status.page "$(or $(SERVER),$(TARGET)/debug/kube-apiserver)" "$(TARGET)/status-page"

# Compares the CPU time of a status report with that of one list of 150,000 pods.
bench-status:
	$(if $(SERVER),,tools/tuned cargo build --release)
	$(CHAOS) -m release.status.cost "$(or $(SERVER),$(TARGET)/release/kube-apiserver)" $(ARGS)

# Replays the recordings of the Go server, if they are beside the checkout.
recordings:
ifneq ($(wildcard ../shared/conformance),)
	bash .ci/conformance
	bash .ci/profiles
else
	@echo "SKIPPED: the recordings of the Go server, which are not beside this checkout"
endif

# Compares this server with the Go server, runs a full-size cluster, and measures a stand-alone server and simulated
# nodes (integration-tests/speed/bench/README.md). ARGS adds parts and flags. SERVER and BENCH name binaries to use instead of
# release builds. A run is killed after TIMEOUT seconds.
TIMEOUT = 10800
bench-bounds bench-serial bench-cluster bench-neighbors bench-patches bench-proxy bench-scale bench-standalone bench-simulation bench-validate bench-versions: bench-%: deps
	$(if $(SERVER),,tools/tuned cargo build --release -p kube-apiserver -p etcd-server)
	$(if $(BENCH),,$(BUILD_BENCH))
	@integration-tests/speed/bench/run $(TIMEOUT) "$(or $(BENCH),$(TARGET)/release/bench)" $* --out "$(TARGET)/charts" \
		--server "$(or $(SERVER),$(TARGET)/release/kube-apiserver)" --go "$$(tools/go-peers)/kube-apiserver" $(ARGS)

# Counts the instructions of each operation, and compares them with their ceilings. Needs valgrind.
instructions:
	$(if $(SERVER),,tools/tuned cargo build --release)
	$(if $(BENCH),,$(BUILD_BENCH))
	integration-tests/speed/bench/instructions "$(or $(BENCH),$(TARGET)/release/bench)" \
		"$(or $(SERVER),$(TARGET)/release/kube-apiserver)" $(ARGS)

# Grows every list, map and string of every kind, and fails if allocations grow faster. ARGS=--help lists the options.
.PHONY: cost
cost: deps
	COST_ARGS='--long $(ARGS)' cargo test -p bench --test integration -- --ignored cost::

# Sets the hot paths' ceilings in integration-tests/speed/bench/tests/allocations.tsv to what is measured now.
allocations:
	UPDATE_CEILINGS=1 cargo test --workspace --test integration allocations:: -- --nocapture

# What is done to Cronclave. `make ci` is the gate, and `make soak` has the checks that take hours. All else is a part
# of these, or for people.
#
#   make demo                        three servers and an agent on this machine, and a table
#   make check                       format, lint and unit tests of what changed since main (BASE=REV: since REV)
#   make test-long                   stored plans, hundreds of kills
#   make soak PARTS="hunt fuzz"      only these parts of it: `.ci/soak --list`
#   make demo-kill                   the same, and its leader is killed now and then
#   make lab-serve                   a cluster to break in the browser; make lab: only its files: docs/internals/lab.md
#   make sim SEED=7 N=100            simulated clusters, N of them from SEED on
#   make same BASE=REV               shows that simulated nodes produce the same bytes as at that commit
#   make hunt MINUTES=30             a guided search for violations, under every fault; 2 runs at a time
#   make robustness MINUTES=10       real servers in network namespaces, under faults: docs/internals/reliability.md
#   make quorum                      verifies quorum size and failure tolerance of 1 to 7 servers, and prints the table
#   make lattice                     every crash set, partition and lost disk: docs/internals/quorum.md
#   make sweep                       a fault at every disk operation and packet of short runs
#   make mutants                     plants known faults, each of which a checker has to find; FAULTS="a b": only these
#   make mutants-check               type-checks the copy of the sources that has these faults
#   make mutants-auto N=200          plants so many small changes by itself: which does no test find?
#   make fuzz T=cluster S=60         one fuzz target for S seconds, and the code that it reaches
#   make fuzz-mutants                the target cluster has to find each planted fault of consensus; FAULTS as above
#   make transcripts                 writes the expected output of all examples anew
#   make page                        the page of three servers, tried in Chromium; make test-lab: the lab
#   make test-services               messages of jobs, to real servers: NATS, RabbitMQ, Kafka
#   make test-containers             the executor docker, the images and compose.yaml, with Podman
#   make test-dial-out               an agent without open ports, behind NAT, nginx and a forward proxy
#   make test-half-broken            servers on IPv6 that lose files, hang and change their addresses
#   make test-plugins                plugins of Dkron, with one that is written in Go
#   make test-kubernetes             pods of jobs and the chart, with the API server of Kubernetes
#   make test-systems                checks that the client commands compile for macOS and Windows
#   make test-future                 the tests, with the clock three years ahead
#   make test-rehearsal              a rehearsal, compared with the same faults of real servers
#   make alerts                      the alerts for Prometheus, tried with its own tool
#   make api                         requests made from the API's description, to three servers
#   make dist                        packages with a unit for systemd, in target/dist (needs cargo-deb)
#   make dist-arm64                  the Debian package for 64-bit ARM, on a machine of another kind
#   make static                      an archive with a static binary, in target/dist (needs Docker)
#   make lint-packaging              workflows, the chart and the role for Ansible
#   make systemd                     the Debian package on an emulated machine with systemd
#   make upgrade FROM=REV            three servers of that commit become those of this tree, under load
#   make bench                       what a write costs; bench-peers: beside etcd; bench-failover
#   make bench-change                one change of 100,000 jobs and its undo, also while leaders are killed
#   make bench-fleet AGENTS=200      what real agents cost the leader; KIND=gossip for those with open ports
#   make bench-fleet-sim AGENTS=1000 the same in the simulator
#   make bench-turns                 how long each kind of request holds up the leader
#   make bench-reads                 how many reads a server answers
#   make bench-runs N_JOBS=1000000   what jobs at rest cost, and how late jobs start
#   make bench-many N_JOBS=10000000  snapshots, restarts and changes of settings with that many jobs
#   make bench-page MINUTES=60       what the page costs in Chromium with 100,000 jobs

CARGO ?= cargo
SEED ?= 1
N ?= 20
T ?= cluster
S ?= 60
MINUTES ?= 30
N_JOBS ?= 100000
JOBS ?= 2
# Only what the demo needs, in a directory of its own: whatever else was built stays as it is.
DEMO = $(CARGO) run --locked --profile quick -p cronclave --no-default-features --features server -- demo
SIM = $(CARGO) run --locked --release -q -p cronclave-sim --features sim --
AUTO = $(CARGO) run --locked -q -p cronclave-sim --features auto --bin mutants-auto --
WASM := wasm32-unknown-unknown

.PHONY: alerts api audit check dist dist-arm64 static page ci fmt lint lint-packaging core test test-release test-services test-kubernetes test-plugins transcripts sim systemd hunt lattice sweep mutants mutants-auto doc shipped upgrade fuzz fuzz-asan corpus demo demo-kill bench bench-failover bench-page bench-peers bench-reads bench-runs

# Offline after `cargo fetch`. Warnings are denied by flags and never by RUSTFLAGS, which would
# replace the flags of .cargo/config.toml. Cargo.lock is the one that ships: a build that would
# change it fails.
ci:
	.ci/all

.PHONY: soak lint-go lint-scripts test-both-worlds test-containers test-stress test-long test-package test-plans
soak:
	.ci/soak $(PARTS)

check:
	.ci/check

lint-go:
	.ci/lint-go

.PHONY: lint-page
lint-page:
	.ci/lint-page

lint-scripts:
	.ci/lint-scripts

fmt:
	$(CARGO) fmt --all --check

# Known faults, licences and origins of all libraries.
audit:
	tests/audit/run.sh

# The gate has the same lints, in the pass that compiles the tests: .ci/lint-rustc.
lint:
	$(CARGO) clippy --locked --all-targets --features sim -- -D warnings

# The pure half, alone and for wasm: the simulator's event heap runs in a browser too. Only with -p,
# because features are unified over the workspace.
core:
	$(CARGO) check --locked -p cronclave-core --lib
	@if rustup target list --installed 2>/dev/null | grep -q $(WASM); then \
	  set -x; $(CARGO) check --locked -p cronclave-core --lib --target $(WASM) && \
	  $(CARGO) check --locked -p cronclave-sim-engine --lib --target $(WASM); \
	else tests/skip.sh wasm "Rust's target $(WASM) is not installed"; fi

# The command that the README promises: units, real processes, the corpus of the fuzzers, the quorum table, and
# simulated clusters on a fixed set of seeds. A test that fails keeps no others from running.
TEST = $(CARGO) test --locked --features sim
test:
	$(TEST) --no-fail-fast

test-plans:
	$(TEST) --test simulations -- --include-ignored --skip soak::

test-both-worlds:
	CRONCLAVE_SIM_WORLDS=both $(TEST) --test simulations -- --include-ignored

test-stress:
	$(TEST) --test processes -- --ignored long::

test-long: test-plans test-stress

test-containers:
	$(TEST) -q --no-run --test processes --test rehearsal
	tests/containers/run.sh

test-systems:
	tests/systems.sh

# Builds each crate from the package that would be published, which has no file from outside its folder.
test-package:
	$(CARGO) package --locked --workspace

# Messages of jobs to real servers: NATS, RabbitMQ, Kafka. With the packages and features of `test`,
# whose build it uses.
test-services:
	tests/services/run.sh --features sim

# With the program of `test`. Needs root.
.PHONY: test-dial-out
test-dial-out:
	$(TEST) -q --no-run --test processes
	tests/dial-out/run.sh

# With the program of `test`. Needs root. It takes two minutes, so it is a part of `soak`.
.PHONY: test-half-broken
test-half-broken:
	$(TEST) -q --no-run --test processes
	tests/half-broken/run.sh

# Plugins of Dkron, with one that is built on HashiCorp's library. Needs Go, and the build of `test`.
test-plugins:
	tests/plugins/run.sh

# Pods of jobs and of nodes, with the API server of Kubernetes. Needs Go, and ten minutes for the
# first time: that is why it is not a part of `ci`.
test-kubernetes:
	tests/kubernetes/run.sh --features sim

# The examples in tests/transcripts and sim/scenarios/examples. `git diff` shows what has changed.
transcripts: export CRONCLAVE_TRANSCRIPTS = write
transcripts:
	$(TEST) --test transcripts
	$(TEST) --test simulations transcripts::

# With the programs of `test`. It takes four minutes, so it is a part of `soak`.
.PHONY: test-rehearsal
test-rehearsal:
	$(TEST) -q --no-run --test processes --test rehearsal
	tests/rehearsal/reality.py

alerts:
	tests/alerts.sh

sim:
	CRONCLAVE_SIM_SEED=$(SEED) CRONCLAVE_SIM_COUNT=$(N) $(TEST) --test simulations seeds::

# The options of sim/same.py go into WITH.
.PHONY: same
same:
	sim/same.py $(BASE) --jobs $(JOBS) $(WITH)

# The first half runs what ships. The second one continues with assertions, and prints the branches that it has not reached.
HUNT = hunt --minutes $(shell expr \( $(MINUTES) + 1 \) / 2) --jobs $(JOBS)
hunt:
	$(SIM) $(HUNT)
	program=$$($(AUTO) --build) && "$$program" $(HUNT)

# With the programs of `test`. The options of tests/robustness/run.sh go into WITH.
.PHONY: robustness test-robustness
robustness: MINUTES = 10
robustness:
	$(TEST) -q --no-run --test processes --test simulations
	tests/robustness/run.sh --minutes $(MINUTES) $(WITH)

# Each fault once, and the proof that the judge can fail. Where the system does not allow namespaces,
# tests/skip.sh reports that.
test-robustness:
	ROBUSTNESS_MAY_SKIP=1 $(MAKE) robustness MINUTES=1 WITH="--seed 1 --rate 5 --falsify"

# With the programs of `test`.
.PHONY: quorum
quorum:
	$(TEST) -q --no-run --test simulations
	$(or $(CARGO_TARGET_DIR),target)/debug/cronclave-sim quorum

PAGE ?= docs/internals/quorum.md
lattice:
	$(SIM) lattice --jobs $(JOBS) --page $(PAGE)

sweep:
	$(SIM) sweep --jobs $(JOBS)

# The simulator of `test` builds an edited copy of the sources, with the same libraries.
.PHONY: mutants-check
mutants:
	$(TEST) -q --no-run --test simulations
	$(or $(CARGO_TARGET_DIR),target)/debug/cronclave-sim mutants --jobs $(JOBS) $(FAULTS)

mutants-check:
	$(TEST) -q --no-run --test simulations
	$(or $(CARGO_TARGET_DIR),target)/debug/cronclave-sim mutants --check

# One build holds all changes, each behind a switch. The option `--all` tries every one.
mutants-auto: N = 200
mutants-auto:
	$(AUTO) --count $(N) --jobs $(JOBS)

# Cargo starts each test program with the clock three years ahead. Needs root.
.PHONY: test-future
FUTURE = $(TEST) --no-fail-fast --config 'target."cfg(unix)".runner = "$(CURDIR)/tests/future/run.sh"'
test-future:
	$(FUTURE) --tests
	TZDATA=new $(FUTURE) --test processes -- golden:: released:: status:: zone_rules::

# The tests of the scheduler that take minutes.
.PHONY: test-exhaustive
test-exhaustive:
	$(TEST) --test scheduler -- --ignored soak::

# Private items are documented too, so a link to one leads somewhere. There are no examples: the flag brings
# the libraries of tests in, so that those are used which `lint` has checked already.
doc:
	RUSTDOCFLAGS="--cfg madsim -D warnings -A rustdoc::private-intra-doc-links" \
	  $(CARGO) doc --locked --workspace --no-deps --document-private-items --lib --examples

# What ships has neither madsim nor planted faults. Cargo unifies features over all packages of a
# command, so the tree is that of the build in `dist`, which selects the simulator too. With
# the simulator's features the same question has to find them, or it would find nothing at all.
PLANTED = $(CARGO) tree --locked -e normal -i cronclave-base --depth 0 -f '{p} {f}'
shipped:
	@if $(CARGO) tree --locked -e normal --prefix none | grep -w madsim; then \
	  echo "shipped: the binary depends on madsim, which only sim/ may"; exit 1; \
	else echo "shipped: no madsim in the binary"; fi
	@$(PLANTED) --features sim | grep -q planted-faults || { \
	  echo "shipped: the simulator has no planted faults, or cargo tree does not show them"; exit 1; }
	@if $(PLANTED) | grep planted-faults; then \
	  echo "shipped: the binary is built with planted faults, which only sim/ may have"; exit 1; \
	else echo "shipped: no planted faults in the binary"; fi

# On the stable toolchain. What a fuzzer finds is written to fuzz/artifacts: copy it into
# fuzz/corpus/$(T) under a name that says what it is, and the tests replay it.
fuzz:
	fuzz/run.py $(T) --seconds $(S) $(WITH)

.PHONY: fuzz-mutants
fuzz-mutants:
	fuzz/mutants.py --seed $(SEED) $(FAULTS)

# The same with the address sanitizer, which the stable compiler has but does not show.
fuzz-asan:
	fuzz/run.py $(T) --seconds $(S) --asan

# Deletes the inputs in fuzz/found/$(T) that reach nothing more than the others.
corpus:
	fuzz/run.py $(T) --minimize

# What ships is stripped; its symbols are in an archive beside the packages.
PROGRAMS = --bin cronclave --bin cronclave-rehearse
dist dist-arm64: export CARGO_PROFILE_RELEASE_DEBUG = line-tables-only
dist:
	$(CARGO) build --locked --release $(PROGRAMS)
	packaging/files.sh target/release/cronclave target/dist/files
	packaging/symbols.sh target/release/cronclave target/dist/binary
	$(CARGO) deb --locked --no-build --no-strip -o target/dist
	packaging/rpm.sh target/dist/binary/cronclave target/dist
	tar -C target/dist/binary -czf target/dist/cronclave-packages-$(shell uname -m)-symbols.tar.gz cronclave.debug

# Needs the target and a linker: `rustup target add aarch64-unknown-linux-gnu`, and Debian's gcc-aarch64-linux-gnu
# and libc6-dev-arm64-cross. Manual pages and completions come from a binary that runs here.
dist-arm64: export CARGO_TARGET_AARCH64_UNKNOWN_LINUX_GNU_LINKER = aarch64-linux-gnu-gcc
dist-arm64: export OBJCOPY = aarch64-linux-gnu-objcopy
dist-arm64:
	$(CARGO) build --locked --release --bin cronclave
	packaging/files.sh target/release/cronclave target/dist/files
	$(CARGO) build --locked --release $(PROGRAMS) --target aarch64-unknown-linux-gnu
	packaging/symbols.sh target/aarch64-unknown-linux-gnu/release/cronclave target/dist/binary
	$(CARGO) deb --locked --no-build --no-strip --target aarch64-unknown-linux-gnu -o target/dist

# The binary of the images, which runs on every Linux with this processor.
static:
	rm -rf target/static
	docker build --target files --output target/static .
	packaging/files.sh target/static/*/cronclave target/dist/files
	packaging/archive.sh "$$(dirname target/static/*/cronclave)" target/dist/files target/dist

# Makes the files of a release of the binary that `test` has built, and installs from them.
test-release:
	tests/release.sh

# Installs the tools into target/lint: from Python's package index, and one with Go.
lint-packaging:
	packaging/lint.sh

systemd: dist
	tests/systemd/run.sh target/dist/cronclave_*_amd64.deb

demo:
	$(DEMO)

demo-kill:
	$(DEMO) --kill-leader

# What a write costs: three servers, real sockets, real syncs. On a machine with nothing else to do.
# Builds the commit in a worktree of its own, and says how many writes were refused, and which runs
# were missing or doubled.
upgrade:
	@test -n "$(FROM)" || { echo "make upgrade FROM=REV: REV is the commit to begin with"; exit 2; }
	set -e; tree=$$(mktemp -d); trap 'git worktree remove --force "$$tree"' EXIT; \
	git worktree add --detach "$$tree" $(FROM); \
	(cd "$$tree" && CARGO_TARGET_DIR=$(CURDIR)/target $(CARGO) build --locked --bin cronclave); \
	mkdir -p target/upgrade; cp target/debug/cronclave target/upgrade/
	CRONCLAVE_UPGRADE_FROM=$(CURDIR)/target/upgrade/cronclave \
	  $(TEST) --test processes upgrade -- --nocapture

# With SHOTS=DIR pictures of all screens are stored there: those in docs/page come from it. The binary
# is that of `test`: `cargo build` would choose other features of libraries, and build it once more.
page:
	$(TEST) -q --no-run --test processes
	tests/page/run.sh

.PHONY: lab lab-serve test-lab
LAB_DIR ?= target/lab-site
LAB_HOST ?= 127.0.0.1
lab:
	sim/lab/build.sh "$(LAB_DIR)"

lab-serve: lab
	python3 -m http.server --directory "$(LAB_DIR)" --bind $(LAB_HOST) 8642

# A module without optimisation, compared with the simulator that `test` has built.
test-lab:
	$(TEST) -q --no-run --test simulations
	sim/lab/build.sh target/lab-test quick
	tests/page/run.sh --test --test-concurrency=1 --test-reporter=spec lab/module.test.mjs lab/page.test.mjs

api:
	$(CARGO) build --locked -q --bin cronclave
	tests/api.sh

bench:
	$(CARGO) bench --locked -p cronclave --bench writes

.PHONY: bench-change
bench-change:
	$(CARGO) build --locked --release --bin cronclave
	benches/large_change.py target/release/cronclave $(N_JOBS)

.PHONY: bench-fleet
bench-fleet:
	$(CARGO) build --locked --release --bin cronclave
	benches/fleet.py target/release/cronclave $(or $(AGENTS),200) $(or $(KIND),connect)

.PHONY: bench-fleet-sim
bench-fleet-sim:
	$(CARGO) run --locked --release -q -p cronclave-sim --features cost --bin fleet-cost -- $(or $(AGENTS),1000) \
	  $(if $(filter gossip,$(KIND)),--gossip)

# The same beside etcd, with minimal clients and with those of Go. Needs Go, which builds etcd too.
bench-peers:
	cd benches/peers && go build -buildvcs=false -o ../../target/peers/peers . \
	  && go build -buildvcs=false -o ../../target/peers/etcd go.etcd.io/etcd/server/v3
	PATH=$(CURDIR)/target/peers:$$PATH $(CARGO) bench --locked -p cronclave --bench writes -- \
	  --peers --go $(CURDIR)/target/peers/peers

# The longest turn of a leader for each kind of request at its limits.
.PHONY: bench-turns
bench-turns:
	$(CARGO) bench --locked -p cronclave --bench turns

# How long no write is taken after a leader was killed.
bench-failover:
	$(CARGO) bench --locked -p cronclave --bench failover

# How many reads a server answers, beside a handler that does nothing. Installs wrk from Debian if it is
# not there.
bench-reads:
	command -v wrk >/dev/null || { as_root=$$([ "$$(id -u)" = 0 ] || echo sudo); \
	  $$as_root apt-get update -q && $$as_root apt-get install -yq --no-install-recommends wrk; }
	$(CARGO) bench --locked -p cronclave --bench reads

# How much memory jobs at rest take, how long none starts when the leader dies, and how late jobs
# start that are due together: three servers, real processes. A million jobs need 3 GiB of memory.
bench-runs:
	$(CARGO) bench --locked -p cronclave --bench runs -- --jobs $(N_JOBS)

# What depends on the number of jobs, and how late other jobs are meanwhile. Ten million need 20 GiB.
.PHONY: bench-many
bench-many:
	$(CARGO) bench --locked -p cronclave --bench runs -- --only jobs --jobs $(N_JOBS)

# How soon the list of jobs is there, how it scrolls, and what a page takes that stays open.
bench-page:
	$(CARGO) build --locked --release -q --bin cronclave
	N_JOBS=$(N_JOBS) MINUTES=$(MINUTES) CRONCLAVE=$(CURDIR)/target/release/cronclave \
	  tests/page/run.sh many.mjs

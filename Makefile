# Build, test and benchmark targets. `make help-all` lists them: a line `##@ TEXT` begins a group, and `## TEXT` after a
# target describes it. `make help` fails if a target has no description, and the gate runs it.

export CARGO ?= cargo
SEED ?= 1
N ?= 20
T ?= cluster
S ?= 60
MINUTES ?= 30
N_JOBS ?= 100000
JOBS ?= 2
# Only what the demo needs, in a directory of its own: whatever else was built stays as it is.
DEMO_BUILD = --locked --profile quick -p cronclave --no-default-features --features server
DEMO = $(CARGO) run $(DEMO_BUILD) -- demo
KV = $(CARGO) run --locked --profile quick -p cronclave-consensus --features sim --example kv --
SIM = $(CARGO) run --locked --release -q -p cronclave-sim --features sim --
AUTO = $(CARGO) run --locked -q -p cronclave-sim --features auto --bin mutants-auto --
WASM := wasm32-unknown-unknown
# Tests have two builds, an optimised one and a quick one. Both put their programs into target/debug, so each target
# builds before it runs one of these. If nothing has changed, that only puts the right program back.
TEST = .ci/cargo test --locked --features sim
QUICK_TEST = $(CARGO) quick-test --locked --features sim
SIMULATOR = $(or $(CARGO_TARGET_DIR),target)/debug/cronclave-sim
# Builds target/debug/cronclave as `test` does. `cargo build` would choose other features of libraries, and build them again.
BUILD = $(TEST) -q --no-run --test processes

.PHONY: $(shell sed -n 's/^\([a-z0-9-]*\):.*/\1/p' Makefile)

# The targets that `make help` shows.
COMMON = help help-all demo lab-serve quorum engine check test transcripts same ci soak sim replay hunt lattice mutants \
  fuzz test-long lint dist bench

help: ## List the common targets
help-all: ## List all targets: more tests, linters, packages and benchmarks
help help-all:
	@awk -v all=$(if $(filter help-all,$@),1,0) -v common=" $(COMMON) " '/^##@ / { group = "\n" substr($$0, 5) ":\n" } \
	  /^[a-z][a-z0-9_-]*:/ { \
	    name = substr($$0, 1, index($$0, ":") - 1); \
	    if (!match($$0, /## /)) { if (!/=/) missing = missing " " name } \
	    else if (all || index(common, " " name " ")) { \
	      printf "%s  %-17s %s\n", group, name, substr($$0, RSTART + 3); group = "" } } \
	  BEGIN { print "Usage: make TARGET [VARIABLE=VALUE]...\n" } \
	  END { if (missing) { print "\nAdd a description to these targets:" missing; exit 1 } }' Makefile

##@ Try it

demo: ## Start three servers and an agent on this machine
	$(DEMO)

demo-kill: ## Start the demo, and kill its leader again and again
	$(DEMO) --kill-leader

lab-serve: lab ## Serve a simulated cluster that you can break in the browser
	python3 -m http.server --directory "$(LAB_DIR)" --bind $(LAB_HOST) 8642

quorum: simulator ## Verify quorum size and failure tolerance of 1 to 7 servers
	$(SIMULATOR) quorum

engine: N = 5
engine: ## Verify the same with only the consensus engine, and simulate faults (N=5 seeds a size)
	$(KV) verify $(N)

##@ Develop

check: ## Format, lint and unit tests of what changed since main (BASE=REV)
	.ci/check

# The tests of `cargo test --features sim`, in less time.
test: ## Unit tests, real processes, the fuzz corpus and fixed simulation seeds
	.ci/tests both

# The examples in tests/transcripts and sim/scenarios/examples. `git diff` shows what has changed.
transcripts: export CRONCLAVE_TRANSCRIPTS = write
transcripts: ## Write the expected output of all examples again
	$(QUICK_TEST) --test transcripts
	$(QUICK_TEST) --test simulations transcripts::

# The options of sim/same.py go into WITH.
same: ## Check that simulated nodes behave exactly as at a commit (BASE=REV)
	sim/same.py $(BASE) --jobs $(JOBS) $(WITH)

# Offline after `cargo fetch`. Warnings fail the gate, but never through RUSTFLAGS, which would replace the flags of
# .cargo/config.toml. Cargo.lock is the one that ships: a build that would change it fails.
ci: ## Run the gate: all checks that a change has to pass
	.ci/all

soak: ## Run the checks that take hours (PARTS="hunt fuzz"; .ci/soak --list)
	.ci/soak $(PARTS)

##@ Simulate and fuzz

sim: ## Run simulated clusters (SEED=1 N=20)
	CRONCLAVE_SIM_SEED=$(SEED) CRONCLAVE_SIM_COUNT=$(N) $(TEST) --test simulations seeds::

# Without optimisation, which would take longer than one run. Options of the simulator go into WITH. The lab has only
# the event queue, so a link to it cannot show the run of `make sim`.
REPLAY_WORLD = --world make-sim
REPLAY_SEED = run $(SEED) $(if $(filter --world% --lab%,$(WITH)),,$(REPLAY_WORLD))
replay: ## Show the log of one simulation of `make sim` (SEED=7), or of a plan (PLAN=FILE)
	program=$$(sim/simulator.sh --unoptimised) && \
	  "$$program" $(if $(PLAN),replay $(PLAN),$(REPLAY_SEED)) $(or $(WITH),--log short)

simulator: ## Build the optimised simulator, target/debug/cronclave-sim
	sim/simulator.sh

engine-replay: ## Show the trace of one simulation of `make engine` (SEED=7, or the PLAN that it prints)
	$(KV) replay $(or $(PLAN),$(SEED))

# The first half runs what ships. The second one continues with assertions, and prints the branches that it has not reached.
HUNT = hunt --minutes $(shell expr \( $(MINUTES) + 1 \) / 2) --jobs $(JOBS)
hunt: ## Search for violations under all faults (MINUTES=30 JOBS=2)
	$(SIM) $(HUNT)
	program=$$($(AUTO) --build) && "$$program" $(HUNT)

PAGE ?= docs/internals/quorum.md
lattice: ## Try the failures of `make quorum` on each set of servers, and write the page on quorums
	$(SIM) lattice --jobs $(JOBS) --page $(PAGE)

bugs: ## Write the page of found bugs from the comments in sim/corpus
	sim/bugs.py

sweep: ## Inject a fault at each disk operation and packet of short runs
	$(SIM) sweep --jobs $(JOBS)

# The simulator builds an edited copy of the sources, with the same libraries.
mutants: simulator ## Check that the simulator finds each planted fault (FAULTS="a b")
	$(SIMULATOR) mutants --jobs $(JOBS) $(FAULTS)

mutants-check: simulator ## Check that the planted faults compile
	$(SIMULATOR) mutants --check

# One build holds all changes, each behind a switch. The option `--all` tries every one.
mutants-auto: N = 200
mutants-auto: ## List generated code changes that no test finds (N=200)
	$(AUTO) --count $(N) --jobs $(JOBS)

# On the stable toolchain. What a fuzzer finds is written to fuzz/artifacts: copy it into
# fuzz/corpus/$(T) under a name that says what it is, and the tests replay it.
fuzz: ## Run one fuzz target (T=cluster S=60; WITH=--asan adds the address sanitizer)
	fuzz/run.py $(T) --seconds $(S) $(WITH)

fuzz-mutants: simulator ## Check that the fuzzer finds each planted fault of consensus (FAULTS="a b")
	$(SIMULATOR) mutants --by fuzzer --fuzzer-seed $(SEED) $(FAULTS)

corpus: ## Delete the inputs in fuzz/found that add no coverage (T=cluster)
	fuzz/run.py $(T) --minimize

##@ Long tests

test-long: test-plans test-stress ## Run test-plans and test-stress

test-plans: ## Replay all stored simulation plans
	$(TEST) --test simulations -- --include-ignored --skip soak::

test-stress: ## Kill real servers hundreds of times
	$(TEST) --test processes -- --ignored long::

test-damage: ## Flip a random bit in a file of a real server, 200 times
	$(TEST) --test processes -- --ignored soak::

test-both-worlds: ## Replay all stored plans in both simulated worlds
	CRONCLAVE_SIM_WORLDS=both $(TEST) --test simulations -- --include-ignored

test-exhaustive: ## Check all workflows of four jobs over three nights
	$(TEST) --test scheduler -- --ignored soak::

test-model: ## Check the voting rules, the bootstrap and leases within the large bounds
	$(CARGO) test --locked -p cronclave-model -- --ignored --nocapture --test-threads 1 soak::

FUTURE = $(TEST) --no-fail-fast --config 'target."cfg(unix)".runner = "$(CURDIR)/tests/future/run.sh"'
test-future: ## Run the tests with the clock three years ahead (needs root)
	$(FUTURE) --tests
	TZDATA=new $(FUTURE) --test processes -- golden:: released:: status:: zone_rules::

# With the programs of `test`. The options of tests/robustness/run.sh go into WITH.
robustness: MINUTES = 10
robustness: ## Inject faults into real servers in network namespaces (MINUTES=10)
	$(BUILD) --test simulations
	tests/robustness/run.sh --minutes $(MINUTES) $(WITH)

# Each fault once, and the proof that the judge can fail. Where the system does not allow namespaces,
# tests/skip.sh reports that.
test-robustness: ## Inject each of these faults once
	ROBUSTNESS_MAY_SKIP=1 $(MAKE) robustness MINUTES=1 WITH="--seed 1 --rate 5 --falsify"

test-leases: ## Run jobs with leases on real nodes under faults, for ten minutes
	$(BUILD)
	tests/robustness/run.sh leases $(WITH)

# The options of tests/endings/run.sh go into WITH.
endings: ## End commands of many shapes in all ways on real nodes (needs root)
	$(BUILD)
	tests/endings/run.sh $(WITH)

test-endings: ## Try a sample of these endings
	$(MAKE) endings WITH=--sample

test-half-broken: ## Test servers that lose files, hang and change their addresses (needs root)
	$(BUILD)
	tests/half-broken/run.sh

test-rehearsal: ## Compare a rehearsal with the same faults of real servers
	$(BUILD) --test rehearsal
	tests/rehearsal/reality.py

# The commit gets a build directory of its own, or cargo could later take its crates for those of this tree.
upgrade: ## Test a rolling upgrade from a commit to this tree, under load (FROM=REV)
	@test -n "$(FROM)" || { echo "make upgrade FROM=REV: REV is the commit to begin with"; exit 2; }
	set -e; tree=$$(mktemp -d); trap 'git worktree remove --force "$$tree"' EXIT; \
	git worktree add --detach "$$tree" $(FROM); \
	(cd "$$tree" && CARGO_TARGET_DIR=$(CURDIR)/target/upgrade $(CARGO) build --locked --bin cronclave)
	CRONCLAVE_UPGRADE_FROM=$(CURDIR)/target/upgrade/debug/cronclave \
	  $(TEST) --test processes upgrade -- --nocapture

##@ Tests with other software

# With SHOTS=DIR pictures of all screens are stored there: those in docs/page come from it.
page: ## Test the web UI in Chromium
	$(BUILD)
	tests/page/run.sh

# A module without optimisation, compared with the optimised simulator.
test-lab: simulator ## Test the lab in Chromium
	sim/lab/build.sh target/lab-test quick
	tests/page/run.sh --test --test-concurrency=1 --test-reporter=spec lab/module.test.mjs lab/page.test.mjs

api: ## Send requests that are generated from the OpenAPI description
	$(BUILD)
	tests/api.sh

alerts: ## Test the alert rules with promtool
	tests/alerts.sh

test-services: ## Send messages to real servers such as NATS, RabbitMQ and Kafka
	tests/services/run.sh --features sim

test-containers: ## Test the executor docker, the images and compose.yaml with Podman
	$(BUILD) --test rehearsal
	tests/containers/run.sh

# Pods of jobs and of nodes, with the API server of Kubernetes. Needs Go, and ten minutes for the
# first time: that is why it is not a part of `ci`.
test-kubernetes: ## Test pods and the Helm chart with the API server of Kubernetes
	tests/kubernetes/run.sh --features sim

test-dial-out: ## Test an agent behind NAT, nginx and a forward proxy (needs root)
	$(BUILD)
	tests/dial-out/run.sh

test-plugins: ## Test a Dkron plugin that is written in Go
	$(BUILD)
	tests/plugins/run.sh

##@ Lint

fmt: ## Check the format of the Rust code
	$(CARGO) fmt --all --check
	rustfmt --check --edition 2024 benches/engine/src/main.rs

# The gate has the same lints, in the pass that compiles the tests: .ci/lint-rustc.
lint: ## Run Clippy
	$(CARGO) clippy --locked --all-targets --features sim -- -D warnings
	$(CARGO) clippy $(ENGINE_BENCH) -- -D warnings

lint-bugs: ## Check that the page of found bugs is up to date
	sim/bugs.py --check

lint-go: ## Check the Go code
	.ci/lint-go

lint-page: ## Check the scripts of the web UI
	.ci/lint-page

lint-scripts: ## Check the shell and Python scripts
	.ci/lint-scripts

# Installs the tools into target/lint: from Python's package index, and one with Go.
lint-packaging: ## Check the GitHub workflows, the Helm chart and the Ansible role
	packaging/lint.sh

audit: ## Check advisories, licences and origins of all libraries
	tests/audit/run.sh

# The pure half, alone and for wasm: the simulator's event heap runs in a browser too. Only with -p,
# because features are unified over the workspace.
core: ## Check that the pure crates compile alone and for WebAssembly
	$(CARGO) check --locked -p cronclave-core --lib
	@if rustup target list --installed 2>/dev/null | grep -q $(WASM); then \
	  set -x; $(CARGO) check --locked -p cronclave-core --lib --target $(WASM) && \
	  $(CARGO) check --locked -p cronclave-sim-engine --lib --target $(WASM); \
	else tests/skip.sh wasm "Rust's target $(WASM) is not installed"; fi

# What ships has neither madsim nor planted faults. Cargo unifies features over all packages of a
# command, so the tree is that of the build in `dist`, which selects the simulator too. With
# the simulator's features the same question has to find them, or it would find nothing at all.
PLANTED = $(CARGO) tree --locked -e normal -i cronclave-base --depth 0 -f '{p} {f}'
ENGINE_FEATURES = $(CARGO) tree --locked -i cronclave-consensus --depth 0 -f '{f}'
shipped: ## Check that the program contains no simulator and no planted faults
	@if $(CARGO) tree --locked -e normal --prefix none | grep -w madsim; then \
	  echo "shipped: the binary depends on madsim, which only sim/ may"; exit 1; \
	else echo "shipped: no madsim in the binary"; fi
	@$(PLANTED) --features sim | grep -q planted-faults || { \
	  echo "shipped: the simulator has no planted faults, or cargo tree does not show them"; exit 1; }
	@if $(PLANTED) | grep planted-faults; then \
	  echo "shipped: the binary is built with planted faults, which only sim/ may have"; exit 1; \
	else echo "shipped: no planted faults in the binary"; fi
	@$(ENGINE_FEATURES) -e normal,dev | grep -qw sim || { \
	  echo "shipped: the tests lack the simulator of the engine, or cargo tree does not show it"; exit 1; }
	@if $(ENGINE_FEATURES) -e normal | grep -w sim; then \
	  echo "shipped: the binary is built with the simulator of the engine, which only tests may have"; exit 1; \
	else echo "shipped: no simulator of the engine in the binary"; fi

# The libraries of tests turn on features of other libraries, so a program can compile with them and not without.
compiles: ## Check that the program of `make demo` compiles without the libraries of tests
	$(CARGO) check $(DEMO_BUILD)

compiles-all: ## The same with all executors, as `cargo install` builds it
	$(CARGO) check --locked --profile quick -p cronclave

test-systems: ## Check that the client commands compile for macOS and Windows
	tests/systems.sh

##@ Package

# What ships is stripped; its symbols are in an archive beside the packages.
PROGRAMS = --bin cronclave --bin cronclave-rehearse
dist dist-arm64: export CARGO_PROFILE_RELEASE_DEBUG = line-tables-only
dist: ## Build the Debian and RPM packages in target/dist (needs cargo-deb)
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
dist-arm64: ## Cross-compile the Debian package for 64-bit ARM
	$(CARGO) build --locked --release --bin cronclave
	packaging/files.sh target/release/cronclave target/dist/files
	$(CARGO) build --locked --release $(PROGRAMS) --target aarch64-unknown-linux-gnu
	packaging/symbols.sh target/aarch64-unknown-linux-gnu/release/cronclave target/dist/binary
	$(CARGO) deb --locked --no-build --no-strip --target aarch64-unknown-linux-gnu -o target/dist

# The binary of the images, which runs on every Linux with this processor.
static: ## Build an archive with a static binary in target/dist (needs Docker)
	rm -rf target/static
	docker build --target files --output target/static .
	packaging/files.sh target/static/*/cronclave target/dist/files
	packaging/archive.sh "$$(dirname target/static/*/cronclave)" target/dist/files target/dist

LAB_DIR ?= target/lab-site
LAB_HOST ?= 127.0.0.1
lab: ## Build the files of the lab (LAB_DIR=target/lab-site)
	sim/lab/build.sh "$(LAB_DIR)"

# Private items are documented too, so a link to one leads somewhere. There are no examples: the flag brings
# the libraries of tests in, so that those are used which `lint` has checked already.
doc: ## Build the documentation of the Rust API
	RUSTDOCFLAGS="--cfg madsim -D warnings -A rustdoc::private-intra-doc-links" \
	  $(CARGO) doc --locked --workspace --no-deps --document-private-items --lib --examples

test-release: ## Build the files of a release from the test binary, and install from them
	$(BUILD)
	tests/release.sh

# Most crates build those below them again, with other features of libraries. Nothing of it is used afterwards.
test-package: export CARGO_PROFILE_DEV_DEBUG = false
test-package: export CARGO_INCREMENTAL = 0
test-package: ## Build each crate from the package that would be published
	$(CARGO) package --locked --workspace --exclude cronclave-sim --exclude cronclave-sim-teams --exclude cronclave-lab

systemd: dist ## Test the Debian package on an emulated machine with systemd (needs root)
	tests/systemd/run.sh "$$(ls -t target/dist/cronclave_*_amd64.deb | head -n 1)"

##@ Benchmarks, for an idle machine

bench: ## Cost of a write on three servers
	$(CARGO) bench --locked -p cronclave --bench writes

bench-peers: ## Cost of a write, compared with etcd (needs Go)
	cd benches/peers && go build -buildvcs=false -o ../../target/peers/peers . \
	  && go build -buildvcs=false -o ../../target/peers/etcd go.etcd.io/etcd/server/v3
	PATH=$(CURDIR)/target/peers:$$PATH $(CARGO) bench --locked -p cronclave --bench writes -- \
	  --peers --go $(CURDIR)/target/peers/peers --seconds 10

ENGINE_BENCH = --locked --manifest-path benches/engine/Cargo.toml --target-dir target/engine-bench
bench-engine: ## Cost of an entry in the bare engine, compared with openraft and raft-rs
	$(CARGO) run --release $(ENGINE_BENCH) -- $(WITH)

bench-commands: ## Commands started per second and their delay, compared with the machine alone
	$(CARGO) bench --locked -p cronclave --bench runs -- --only commands $(WITH)

bench-failover: ## Time without writes after the leader is killed
	$(CARGO) bench --locked -p cronclave --bench failover

# How many reads a server answers, beside a handler that does nothing. Installs wrk from Debian if it is
# not there.
bench-reads: ## Reads per second of one server
	command -v wrk >/dev/null || { as_root=$$([ "$$(id -u)" = 0 ] || echo sudo); \
	  $$as_root apt-get update -q && $$as_root apt-get install -yq --no-install-recommends wrk; }
	$(CARGO) bench --locked -p cronclave --bench reads

bench-turns: ## Longest time for which each kind of request blocks the leader
	$(CARGO) bench --locked -p cronclave --bench turns

# Three servers with real processes. A million jobs need 3 GiB of memory. The options of benches/runs/main.rs go into WITH.
bench-runs: ## HTTP jobs, workflows, teams, memory of idle jobs, and start delays (N_JOBS=100000)
	$(CARGO) bench --locked -p cronclave --bench runs -- --jobs $(N_JOBS) $(WITH)

# What depends on the number of jobs, and how late other jobs are meanwhile. Ten million need 20 GiB.
bench-many: ## Snapshots, restarts and changes of settings with many jobs (N_JOBS=100000)
	$(CARGO) bench --locked -p cronclave --bench runs -- --only jobs --jobs $(N_JOBS)

bench-change: ## One large change and its undo, also while leaders are killed (N_JOBS=100000)
	$(CARGO) build --locked --release --bin cronclave
	benches/large_change.py target/release/cronclave $(N_JOBS)

# Needs root. More programs and a choice of cases go into WITH, such as "--program 0.6.0=PATH --etcd --rates 20".
bench-catch-up: ## Catch-up of a new server over slow links (WITH=--etcd compares with etcd)
	$(CARGO) build --locked --release --bin cronclave
	benches/catch_up.py --program 'this tree=target/release/cronclave' $(WITH)

bench-fleet: ## Load of real agents on the leader (AGENTS=200 KIND=connect or gossip)
	$(CARGO) build --locked --release --bin cronclave
	benches/fleet.py target/release/cronclave $(or $(AGENTS),200) $(or $(KIND),connect)

bench-fleet-sim: ## Load of simulated agents on the leader (AGENTS=1000 KIND=connect or gossip)
	$(CARGO) run --locked --release -q -p cronclave-sim --features cost --bin fleet-cost -- $(or $(AGENTS),1000) \
	  $(if $(filter gossip,$(KIND)),--gossip)

bench-page: ## Load time, scrolling and memory of the web UI (N_JOBS=100000 MINUTES=30)
	$(CARGO) build --locked --release -q --bin cronclave
	N_JOBS=$(N_JOBS) MINUTES=$(MINUTES) CRONCLAVE=$(CURDIR)/target/release/cronclave \
	  tests/page/run.sh many.mjs

# Targets for building, testing and installing Roost. Run `make` to list them. They need Rust and some Debian packages, and install
# the packages that are missing. All tests but those of `make check` need root.

SHELL := bash
.SHELLFLAGS := -euo pipefail -c
MAKEFLAGS += --no-print-directory

PREFIX ?= /usr/local
DESTDIR ?=
UNITS ?= /etc/systemd/system
# Cargo uses exactly the versions in Cargo.lock. Run `make LOCKED= …` while you are changing dependencies.
LOCKED ?= --locked

COMMA := ,
TRIPLE := $(shell uname -m)-unknown-linux-gnu
TARGET_DIR := $(if $(CARGO_TARGET_DIR),$(CARGO_TARGET_DIR),target)
RELEASE := $(TARGET_DIR)/$(TRIPLE)/release/roost
DEBUG := $(TARGET_DIR)/debug/roost
# The cross build's directory, and the binaries of a release. An arm64 machine builds only its own.
ARM64 := $(TARGET_DIR)/aarch64-unknown-linux-gnu
CROSS := $(findstring x86_64,$(TRIPLE))
DIST := $(RELEASE) $(if $(CROSS),$(ARM64)/release/roost)
# Coverage instrumentation for libFuzzer. It uses the compiler's own pass, which also works on stable Rust. `--target` keeps it
# out of build scripts and macros.
COVERAGE := -Cpasses=sancov-module -Cllvm-args=-sanitizer-coverage-level=4 -Cllvm-args=-sanitizer-coverage-inline-8bit-counters \
	-Cllvm-args=-sanitizer-coverage-pc-table -Cllvm-args=-sanitizer-coverage-trace-compares
# The number of tests that run at once. Tests with their own cluster spend much of their time waiting, so this is three more than the
# number of processors. For the long tests, which have time limits, it is only one more.
TESTS ?= $(shell expr $$(nproc) + 3)
test-long: TESTS = $(shell expr $$(nproc) + 1)
# Tests that this machine cannot run. They are reported as skipped.
SKIP = $(if $(shell command -v dockerd),,--skip docker_pushes_and_pulls) $(if $(wildcard /sys/fs/cgroup/freezer),,--skip frozen::) \
	$(if $(shell command -v docker),,--skip engine_api) $(if $(HAS_HELM),,--skip helm_manages)
# The seed of the property tests and the other random tests. It is fixed, so that a commit always gives the same result. `new`
# chooses one, as the long tests do by default.
TEST_SEED ?= $(if $(filter test-long,$(MAKECMDGOALS)),new,10)
ifeq ($(TEST_SEED),new)
override TEST_SEED := $(shell echo $$SRANDOM)
endif
export ROOST_TEST_SEED := $(TEST_SEED)
export PROPTEST_RNG_SEED := $(TEST_SEED)
# The releases that the long tests upgrade from.
RELEASES := befae8b 972971a0 c8154d7e
LONG = $(LOCKED) --profile long --workspace --run-ignored $(if $(ALL),all,only) $(if $(AREA),--filterset 'binary(=$(AREA))') -- $(SKIP) $(ONLY)
# By default the crate getrandom finds its system call with dlsym, which fails in a static binary. It then waits for /dev/random,
# which can take many minutes on a virtual machine without a source of entropy. dist/build-arm64 has the same flags.
STATIC := -C target-feature=+crt-static --cfg getrandom_backend="linux_getrandom"
# Code at a fixed address is smaller, and starts without relocations. Frame pointers shorten the unwind tables, which only
# functions that can panic need.
STATIC += -C relocation-model=static -C force-frame-pointers=yes -C force-unwind-tables=no
# Rust's own linker, the default on x86-64, can merge identical functions.
MERGE := $(if $(and $(findstring x86_64,$(TRIPLE)),$(wildcard $(shell rustc --print target-libdir 2>/dev/null)/../bin/gcc-ld)),-C link-arg=-Wl$(COMMA)--icf=all)
# Kubernetes' programs come from conda-forge, unless ROOST_KUBE_TOOLS names a directory that has them.
HAS_HELM := $(or $(ROOST_KUBE_TOOLS),$(shell command -v micromamba))
# Where `make test` writes its report, and `make archive` the built tests.
REPORT := target/nextest/default/junit.xml
ARCHIVE ?= $(TARGET_DIR)/tests.tar.zst
HAS_NEXTEST := $(shell cargo nextest --version 2>/dev/null)
XTASK := $(TARGET_DIR)/debug/xtask
# Runs one step of `test` under a heading, and prints how long it took.
STEP := .ci/step

.DEFAULT_GOAL := help
.PHONY: help packages tools kube-tools releases target-dir build build-arm64 check-macos vm-arm64 tidy lint check test archive test-archive test-long areas sim \
	audit conformance fuzz demo screenshot bench deb dist install uninstall fmt clean

help: ## List the targets
	@awk -F ':.*## ' '/^[a-z0-9-]+:.*## / { printf "  make %-11s %s\n", $$1, $$2 }' $(MAKEFILE_LIST)

packages: ## Install the missing packages from packages.txt
	@.ci/packages packages.txt

# A test installs what it lacks. Doing that beforehand keeps the downloads out of the tests' time limits.
tools: packages ## Install the emulator, Helm, a Python image and the npm packages that tests use, into the user's cache
	@.ci/cached npm browser >/dev/null
	@.ci/cached npm vite >/dev/null
	@.ci/cached vm >/dev/null
	@.ci/cached python-image >/dev/null
	@$(if $(HAS_HELM),.ci/kubernetes/tools helm >/dev/null)

kube-tools: ## Install kubectl, Helm, k9s and kube-apiserver for long tests and benchmarks, with micromamba
	@.ci/kubernetes/tools || echo "the tests that need these programs will fail" >&2

releases: ## Build the earlier releases that long tests upgrade from
	@for commit in $(RELEASES); do .ci/cached release "$$commit"; done

# A new target directory starts with the third-party crates that an earlier checkout has compiled.
target-dir:
	@.ci/packages packages.txt Building
	@if [[ ! -e $(TARGET_DIR)/debug ]]; then \
		compiled=$$(.ci/cached --existing dependencies); mkdir -p $(TARGET_DIR); rm -rf $(TARGET_DIR)/debug.new; \
		[[ -z $$compiled ]] || { cp -a --reflink=auto "$$compiled" $(TARGET_DIR)/debug.new && mv -T $(TARGET_DIR)/debug{.new,}; }; \
	fi

# The binary is statically linked, so it runs on any server of the same architecture, whatever is installed there. It is not
# position-independent, because every command and every container starts it, and relocation would add over a millisecond each
# time.
build: ## Build the static release binary
	@.ci/packages packages.txt Building
	RUSTFLAGS='$(STATIC)' cargo rustc --release $(LOCKED) --package roost --bin roost --target $(TRIPLE) -- $(MERGE)
	@if ldd $(RELEASE) 2>&1 | grep -F '=>'; then echo "$(RELEASE) needs the libraries above: it should be static" >&2 && exit 1; fi
	@echo "$(RELEASE): static, $$(du -h $(RELEASE) | cut -f1)"

build-arm64: ## Cross-compile the static release binary for arm64
	dist/build-arm64 "$$(.ci/cached)/rust-arm64" --release $(LOCKED)

check-macos: ## Type-check the command line and its tests for macOS
	@.ci/packages packages.txt Building
	dist/check-macos "$$(.ci/cached)/rust-macos" $(LOCKED)

# The old binary is removed first, so that the test cannot pass with it after a failed build.
vm-arm64: packages ## Fetch the emulator and build the debug binary for the long test of arm64
	@rm -f $(ARM64)/debug/roost
	@.ci/cached vm arm64 >/dev/null
	dist/build-arm64 "$$(.ci/cached)/rust-arm64" $(LOCKED)

# Linting is part of compiling, because `cargo clippy` would check every crate again. All debug builds name the same wrapper and get
# the features of the whole workspace, so that they share what they compile.
tidy lint check test archive sim demo screenshot conformance: export RUSTC_WORKSPACE_WRAPPER = $(CURDIR)/.ci/lint
demo: export ROOST_LINT = off

tidy: target-dir
	@$(STEP) "formatting" cargo fmt --all --check
	@cargo build --quiet $(LOCKED) --workspace --bin xtask
	@$(STEP) "tidy" $(XTASK) tidy

lint: tidy
	@$(STEP) "clippy, binaries and tests" cargo build $(LOCKED) --workspace --all-targets
	@BUILD=$(abspath $(TARGET_DIR))/debug .ci/cached dependencies >/dev/null

# A unit test that needs root has a name that ends in `_as_root`.
check: tidy ## Check what a change can affect, without root: formatting, tidy, clippy, unit tests and the simulation (SINCE names the commit to compare with; ONLY selects tests)
	@selection=$$($(XTASK) affected $(SINCE)); tests=$$(sed -n 1p <<<"$$selection"); linted=$$(sed -n 2p <<<"$$selection"); \
	if [[ -z $$tests ]]; then echo "The change affects no crate. make test checks scripts and documents." && exit; fi; \
	$(STEP) "clippy and tests' programs" cargo test --no-run $(LOCKED) $$tests $$linted; \
	$(STEP) "tests with the seed $(TEST_SEED)" $(if $(HAS_NEXTEST),cargo nextest run --no-tests pass,cargo test) $(LOCKED) $$tests \
		-- --skip _as_root $(ONLY)

# $(call run_tests,<arguments for nextest>) runs the tests, and then prints their times and failures.
define run_tests
	@rm -f $(REPORT); status=0; \
	$(STEP) "tests with the seed $(TEST_SEED)" cargo nextest run $(1) --test-threads $(TESTS) -- $(SKIP) || status=$$?; \
	[[ ! -e $(REPORT) ]] || python3 .ci/test-times.py $(REPORT); exit $$status
endef

# Installing the tests' programs mostly waits for the network and the disk, so it runs beside the build.
test: target-dir ## Check everything: all that make check can, script linters, kernel tests and black-box tests (TEST_SEED=new tries new random cases)
	@$(MAKE) tools & status=0; $(MAKE) lint || status=$$?; wait $$!; exit $$status
	@$(STEP) "script linters" .ci/lint-scripts
ifdef HAS_NEXTEST
	$(call run_tests,$(LOCKED) --workspace)
else
	@$(STEP) "tests, one program at a time, for cargo-nextest is not installed" cargo test $(LOCKED) --workspace -- $(SKIP)
endif

# These two targets are `make test` for several machines. The checkout must have the same path on each, because tests compile it in.
archive: packages lint ## Lint and build everything, and write the tests to ARCHIVE
	@$(STEP) "script linters" .ci/lint-scripts
	cargo nextest archive $(LOCKED) --workspace --archive-file $(ARCHIVE)

test-archive: tools ## Run the tests in ARCHIVE without building (PART=1/4 selects a quarter)
	$(call run_tests,--archive-file $(ARCHIVE) --extract-to . --extract-overwrite $(if $(PART),--partition slice:$(PART)))

# The tests run the static release binary, because only that one shows whether Roost depends on the libraries of its host.
test-long: target-dir tools kube-tools build ## Run the long tests that make test skips (AREA=storage selects a subject, and ONLY=name some tests; ALL=1 adds the long forms of the others)
	@$(if $(HAS_NEXTEST),,echo "make test-long needs cargo-nextest: cargo install --locked cargo-nextest" >&2 && exit 1)
	@selected=$$(RUSTC_WORKSPACE_WRAPPER=$(CURDIR)/.ci/lint cargo nextest list $(LONG)); \
		[[ $$selected != *previous_release::* ]] || $(MAKE) releases; \
		[[ $$selected != *the_package_on_arm64* ]] || $(MAKE) vm-arm64 || echo "the test of arm64 will fail" >&2
	@echo "TEST_SEED=$(TEST_SEED)"
	@RUSTC_WORKSPACE_WRAPPER=$(CURDIR)/.ci/lint ROOST_BIN=$(abspath $(RELEASE)) ROOST_LONG=1 \
		$(STEP) "long tests" cargo nextest run --test-threads $(TESTS) $(LONG)
	@$(if $(strip $(SKIP)),echo "This machine cannot run these tests: $(filter-out --skip,$(SKIP))")

areas: ## List the subjects that have long tests
	@grep -rlF --include='*.rs' '#[ignore = "long' crates/*/*/tests | cut -d/ -f5 | sed 's/\.rs$$//' | sort -u

sim: target-dir ## Replay a simulated run and print its trace (SEED=7), or run many and list those that fail (SEED=0..20000)
	cargo build $(LOCKED) --workspace --bin roost-sim
	@$(dir $(DEBUG))roost-sim $(or $(SEED),0..500) $(MANAGERS)

audit: ## Check the dependencies with cargo-deny: licences, sources, duplicates, advisories (AUDIT selects checks; advisories need the internet)
	@cargo deny --version >/dev/null 2>&1 || { echo "make audit needs cargo-deny: cargo install --locked cargo-deny" >&2 && exit 1; }
	cargo deny $(LOCKED) check --hide-inclusion-graph $(AUDIT)

conformance: packages target-dir ## Check the API against its OpenAPI document, discovery against Traefik, the Docker API against dockerd, Traefik, Ansible and the devcontainers CLI, Compose files against docker-compose, and the Kubernetes API against kube-apiserver and an operator (API_EXAMPLES sets the examples per operation; CHARTS is a folder of Helm charts to test)
	cargo build $(LOCKED) --workspace --bin roost
	@ROOST=$(DEBUG) .ci/api/run $(TARGET_DIR)/conformance
	@ROOST=$(DEBUG) .ci/traefik/run $(TARGET_DIR)/conformance
	@ROOST=$(DEBUG) .ci/traefik/docker $(TARGET_DIR)/conformance
	@ROOST=$(DEBUG) .ci/docker/run $(TARGET_DIR)/conformance
	@ROOST=$(DEBUG) .ci/compose/run $(TARGET_DIR)/conformance
	@ROOST=$(DEBUG) .ci/clients/run $(TARGET_DIR)/conformance
	@ROOST=$(DEBUG) .ci/kubernetes/run $(TARGET_DIR)/conformance
	@ROOST=$(DEBUG) .ci/kubernetes/programs/operator $(TARGET_DIR)/conformance
	@$(if $(CHARTS),ROOST=$(DEBUG) .ci/kubernetes/programs/charts $(TARGET_DIR)/conformance $(CHARTS),echo "skipped: Helm charts, because CHARTS is not set")

fuzz: packages ## Fuzz every parser (FUZZ_SECONDS per target; FUZZ_JOBS targets at once; FUZZ_TARGETS selects targets)
	@.ci/packages crates/testing/fuzz/packages.txt
	RUSTFLAGS="$(COVERAGE)" cargo build $(LOCKED) --profile fuzz --package fuzz --features libfuzzer --bins --target $(TRIPLE)
	@.ci/fuzz $(TARGET_DIR)/$(TRIPLE)/fuzz $(TARGET_DIR)/fuzzing

# The demo uses the debug binary, as the tests do. It builds faster, and `make test` reuses its libraries.
demo: packages target-dir ## Demonstrate Roost's main use on a sandbox of three servers, then clean up
	cargo build $(LOCKED) --workspace --bin roost
	@ROOST=$(DEBUG) demo/run.sh

screenshot: tools target-dir ## Save screenshots of the web console in target/screenshots, and regenerate docs/console.png
	cargo build $(LOCKED) --workspace --bin roost
	ROOST_SCREENSHOTS=$(abspath $(TARGET_DIR))/screenshots cargo test $(LOCKED) --workspace --test cluster -- --ignored --exact console::tour
	cp $(TARGET_DIR)/screenshots/overview-light.png docs/console.png

bench: packages kube-tools build ## Benchmark the planner, Compose files, user-space WireGuard, service discovery, networks and load balancers, and compare Roost with similar systems
	@.ci/packages bench/packages.txt
	cargo bench $(LOCKED) --package roost-plan
	cargo bench $(LOCKED) --package roost-net --bench wireguard
	@ROOST=$(RELEASE) bench/peers.sh
	@ROOST=$(RELEASE) bench/compose.sh
	@ROOST=$(RELEASE) bench/engine.sh
	@ROOST=$(RELEASE) bench/push.sh
	@ROOST=$(RELEASE) bench/manager.sh
	@ROOST=$(RELEASE) bench/managers.sh
	@ROOST=$(RELEASE) bench/projects.sh
	@ROOST=$(RELEASE) bench/writers.sh
	cargo build --release $(LOCKED) --package roost-hollow
	@ROOST=$(RELEASE) HOLLOW=$(TARGET_DIR)/release/roost-hollow bench/scale.sh
	@ROOST=$(RELEASE) HOLLOW=$(TARGET_DIR)/release/roost-hollow bench/health.sh
	@ROOST=$(RELEASE) HOLLOW=$(TARGET_DIR)/release/roost-hollow ROOST_KUBE_TOOLS=$$(.ci/kubernetes/tools || true) bench/kubeapi.sh
	@ROOST=$(RELEASE) HOLLOW=$(TARGET_DIR)/release/roost-hollow bench/console.sh
	@ROOST=$(RELEASE) bench/discovery.sh
	@ROOST=$(RELEASE) bench/dns.sh
	@ROOST=$(RELEASE) bench/network.sh
	@ROOST=$(RELEASE) bench/managed.sh
	@ROOST=$(RELEASE) bench/failover.sh
	@ROOST=$(RELEASE) bench/builds.sh
	@ROOST=$(RELEASE) bench/first-site.sh
	@ROOST=$(RELEASE) bench/starts.sh
	@ROOST=$(RELEASE) bench/storage.sh
	@ROOST=$(RELEASE) bench/trash.sh

deb: $(if $(BINARY),,build) ## Build the Debian package (BINARY packages that file instead of building one; REVISION sets the package's revision)
	@dist/debian/build "$(or $(BINARY),$(RELEASE))" $(TARGET_DIR)/debian $(REVISION)

dist: $(if $(BINARY),,build $(if $(CROSS),build-arm64)) ## Write the packages, binaries, lists of dependencies and checksums for amd64 and arm64 (BINARY names one or two existing binaries; REVISION as for deb)
	@dist/release $(TARGET_DIR) $(or $(REVISION),1) $(or $(BINARY),$(DIST))

install: build ## Install the binary, systemd unit, completions and man pages (PREFIX, DESTDIR)
	@.ci/packages packages.txt Running
	install -D -m 755 $(RELEASE) $(DESTDIR)$(PREFIX)/bin/roost
	install -d $(DESTDIR)$(UNITS)
	sed 's|/usr/local/bin/roost|$(PREFIX)/bin/roost|' dist/roost.service >$(DESTDIR)$(UNITS)/roost.service
	install -d $(DESTDIR)$(PREFIX)/share/bash-completion/completions $(DESTDIR)$(PREFIX)/share/zsh/site-functions \
		$(DESTDIR)$(PREFIX)/share/fish/vendor_completions.d $(DESTDIR)$(PREFIX)/share/man/man1
	$(RELEASE) completion bash >$(DESTDIR)$(PREFIX)/share/bash-completion/completions/roost
	$(RELEASE) completion zsh >$(DESTDIR)$(PREFIX)/share/zsh/site-functions/_roost
	$(RELEASE) completion fish >$(DESTDIR)$(PREFIX)/share/fish/vendor_completions.d/roost.fish
	$(RELEASE) man $(DESTDIR)$(PREFIX)/share/man/man1
	@if [[ -z "$(DESTDIR)" && -d /run/systemd/system ]]; then systemctl daemon-reload; fi

uninstall: ## Remove the installed files, but keep state and containers (roost down removes those)
	rm -f $(DESTDIR)$(PREFIX)/bin/roost $(DESTDIR)$(UNITS)/roost.service
	rm -f $(DESTDIR)$(PREFIX)/share/bash-completion/completions/roost $(DESTDIR)$(PREFIX)/share/zsh/site-functions/_roost
	rm -f $(DESTDIR)$(PREFIX)/share/fish/vendor_completions.d/roost.fish
	rm -f $(DESTDIR)$(PREFIX)/share/man/man1/roost.1 $(DESTDIR)$(PREFIX)/share/man/man1/roost-*.1
	@if [[ -z "$(DESTDIR)" && -d /run/systemd/system ]]; then systemctl daemon-reload; fi

fmt: ## Format everything
	cargo fmt --all

clean: ## Remove everything that was built
	cargo clean

# All development commands. Run `make` to list them. Each target installs the tools that it needs (see .ci/setup).
SHELL := /bin/bash
.DEFAULT_GOAL := help
.PHONY: help setup setup-python setup-test setup-tools node harness benches run cluster dist demo test test-long test-fast test-suite test-outside \
	verify fix openapi clients docs site sim faults bench fuzz

export PROGRAMS_HOME ?= $(or $(XDG_CACHE_HOME),$(HOME)/.cache)/tidegate/programs
# Rust's own installer may have been run in this very shell.
export PATH := $(PATH):$(HOME)/.cargo/bin:$(PROGRAMS_HOME)/bin
export TIDEGATE_VENV ?= $(CURDIR)/.venv
export TIDEGATE_NODEJS ?= $(CURDIR)/.node
export KAFKA_HOME ?= $(or $(XDG_CACHE_HOME),$(HOME)/.cache)/tidegate/kafka

CARGO := cargo
# How `make run`, `make test` and the benchmarks are built (docs/decisions/build-profiles.md). With --workspace, the dependencies have
# the same features for every target, and are built once.
LOCAL := --profile local --config 'build.rustflags=["-Cllvm-args=-inlinedefault-threshold=100"]' --locked --workspace
# More code generation units take more CPU time, and pay only if cores would be idle.
ifeq ($(shell [ "$$(getconf _NPROCESSORS_ONLN)" -ge 8 ] && echo many),many)
export CARGO_PROFILE_LOCAL_CODEGEN_UNITS ?= 16
endif
TARGET := $(abspath $(or $(CARGO_TARGET_DIR),target))
BIN := $(TARGET)/local
WITH_NODEJS = PATH="$(TIDEGATE_NODEJS)/bin:$$PATH"
# Runs tests with the binary and the libraries of `make run`. TIER=long or TIER=outside runs the tests that `make test` ignores.
TESTS = TIDEGATE=$(BIN)/tidegate RUSTC_WRAPPER=$(CURDIR)/tests/rustc tests/run $(if $(TIER),--tier $(TIER)) $(LOCAL) --exclude tidegate-benches --
SUITES := $(subst _,-,$(basename $(notdir $(wildcard tests/benches/driver/suites/[a-z]*.py))))
DRIVER = tests/benches/run $(BIN) --results $(TARGET)/bench $(if $(BASELINE),--baseline $(BASELINE)) $(ARGS)
CONSOLE_TEST = $(WITH_NODEJS) TIDEGATE=$(BIN)/tidegate FLIGHTS=$(abspath $(FLIGHTS)) SCREENSHOTS=$(abspath $(SCREENSHOTS)) web-console/test.sh

help:
	@grep -hE '^[a-z-]+:.*##' $(MAKEFILE_LIST) | sed -E 's/:[^#]*## /\t/' | expand -t 15

setup:
	@.ci/setup rocksdb console

setup-python:
	@.ci/setup rocksdb python

setup-test:
	@.ci/setup rocksdb console python node

setup-tools: setup-test
	@.ci/setup python-tools

node: setup
	@[ -e $(BIN)/tidegate ] || echo "build: compiling about 350 crates, once (20 minutes on two slow cores; the tidegate crates at the end take more than half of that)" >&2
	@$(CARGO) build $(LOCAL) --bin tidegate

harness: setup
	@$(CARGO) build $(LOCAL) --bin tidegate --bin harness

benches: node
	@$(CARGO) build $(LOCAL) --config 'profile.local.package.tidegate-machines.opt-level=3' --bin bench

run: node ## Start a node on 127.0.0.1:8080 with its data in ./tidegate-data (for example ARGS="--listen 127.0.0.1:9000")
	@exec $(BIN)/tidegate serve $(ARGS)

cluster: node ## Start three nodes on 127.0.0.1:8080 to 8082 with their data in ./tidegate-cluster (for example ARGS="--nodes 5 --port 9000")
	@exec $(BIN)/tidegate dev $(ARGS)

dist: setup ## Build the release binary, which is small and fast but slow to compile (target/dist/tidegate)
	.ci/dist
	@ls -lh $(dir $(BIN))dist/tidegate

demo: node ## Open the flight board example, or the chat example if Java or Maven is missing
	@example=chat; command -v javac > /dev/null && command -v mvn > /dev/null && example=flight-board; \
		TIDEGATE=$(BIN)/tidegate exec examples/$$example/run

test: test/$(or $(WHAT),all) ## Test every feature, and list the tests that were skipped (ARGS=test-name-filter; WHAT=console runs only the browser tests)

test-long: TIER = long
test-long: export TEST_LONG = 1
test-long: setup-tools node ## Run the long tests: more seeds, all browser tests, API fuzzing and the long examples (ARGS=test-name-filter)
	@$(TESTS) $(ARGS)

test-fast: setup ## Run unit tests in an unoptimised build, which recompiles faster after a change (CRATE=cluster ARGS=test-name-filter)
	@$(CARGO) test --locked --lib $(if $(CRATE),-p tidegate-$(CRATE),--workspace) -- $(ARGS)

test-suite: setup ## Run the system tests against an unoptimised node (ARGS=cluster::joins)
	@$(CARGO) build --locked --workspace --bin tidegate
	@$(CARGO) test --locked --workspace --test suite -- $(ARGS)

test-outside: setup-tools node ## Run the tests that need large downloads (ARGS="kafka generated-clients examples kafka-suites kafka-clients kafka-shares kafka-engines stream-clients durable-streams identity-providers autobahn production kubernetes flights site")
	@tests/outside/run $(ARGS)

verify: setup-test ## Run all checks without changing files: formatting, lints, tests, documentation and licences
	@.ci/setup deny
	$(CARGO) fmt --all --check
	$(CARGO) clippy --locked --workspace --all-targets -- -D warnings
	RUSTDOCFLAGS="-D warnings -A rustdoc::private-intra-doc-links" $(CARGO) doc --locked --workspace --no-deps --document-private-items
	$(CARGO) deny --log-level error check licenses bans sources
	@$(MAKE) --no-print-directory test
	RUSTC_WRAPPER=$(CURDIR)/tests/rustc $(CARGO) test $(LOCAL) --bin bench

fix: setup ## Apply formatting and lint fixes, and regenerate openapi.json and the guide's tables
	$(CARGO) clippy --locked --workspace --all-targets --fix --allow-dirty --allow-staged
	$(CARGO) fmt --all
	cd web-console && $(WITH_NODEJS) node_modules/.bin/prettier --log-level warn --write src tests *.ts
	$(MAKE) --no-print-directory openapi docs

openapi: setup-python ## Regenerate openapi/openapi.json, its OpenAPI 3.0.3 copy, asyncapi.json and the generated SDK files
	UPDATE=1 $(CARGO) test --locked --workspace --lib the_committed_documents_are_current
	"$(TIDEGATE_VENV)/bin/python" openapi/downconvert.py openapi/openapi.json > openapi/openapi-3.0.3.json.new
	mv openapi/openapi-3.0.3.json.new openapi/openapi-3.0.3.json
	"$(TIDEGATE_VENV)/bin/python" sdk/generate.py

clients: setup-tools ## Generate TypeScript, Python, Go and Java clients from the OpenAPI document into target/clients (URL=http://… tests them against a node)
	@for language in typescript python go java; do openapi/client.sh $$language $(URL) || [ $$? = 75 ] || exit 1; done

docs: setup ## Regenerate the guide's tables from the code
	UPDATE=1 $(CARGO) test --locked --workspace --test suite --test embedded -- tables:: a_rule_for_scoped_tokens

site: ## Build the searchable documentation site and check its links (target/site; REPOSITORY_URL=… links to the sources)
	@.ci/setup mdbook
	@docs/site.py $(TARGET)/site

sim: setup ## Run the cluster in the deterministic simulator (MINUTES=1 or SEEDS=n on all cores; SEED=n replays one seed; see docs/SIMULATION.md)
	@$(CARGO) build --profile sim --locked -p tidegate-sim
	@exec $(TARGET)/sim/sim

faults: faults/$(or $(WHAT),cluster) ## Inject faults into a cluster of real processes for an hour (WHAT=crash tests the storage instead; WHAT=help lists the settings)

bench: bench/$(or $(WHAT),all) ## Run the benchmarks and update docs/BENCHMARKS.md; takes about an hour (WHAT=write runs one suite; WHAT=help lists them)

# `make bench WHAT=write` makes the target bench/write. A WHAT without a target lists the choices.
test/% faults/% bench/%:
	@echo "make $(@D) WHAT=… takes one of these; the first is the default:"
	@sed -nE 's|^$(@D)/([a-z-]+):[^#]*## |\1\t|p' $(MAKEFILE_LIST) | expand -t 15
	@$(if $(filter bench,$(@D)),printf "%-14s Run only this suite and print its results\n" $(SUITES),true)
	@[ "$*" = help ]

test/all: setup-test node ## Test every feature, and list the tests that were skipped (ARGS=test-name-filter)
	@compgen -G "$(BIN)/deps/suite-*" > /dev/null || echo "test: compiling the tests, once (7 minutes on two slow cores); then they run for 11 to 18 minutes" >&2
	@$(TESTS) $(ARGS)

test/console: node ## Run the console's browser tests (FLIGHTS=path/to/flights.csv.zip for 1,000,000 flights, SCREENSHOTS=folder, ARGS="-g replay")
	@$(CONSOLE_TEST) $(ARGS)

faults/cluster: harness ## Run records, transactions and queues on one cluster under all faults, and look for anomalies (MINUTES=60 ROUNDS=n SEED=n WORKLOADS=records,queues EVENTS=kill,power-cut HOLD=15 NODES=5 ACCOUNTS=1 KEEP=1; KAFKA=1 adds Java and librdkafka clients)
	@$(if $(filter 1,$(KAFKA)),.ci/setup kafka && tests/clients/kafka/clients/install.sh python)
	@exec $(BIN)/harness faults

faults/crash: node ## Run random operations on a simulated faulty disk (SEED=n is the first seed; SECONDS_EACH=60, or 0 to run until a failure), crash at every write, and kill nodes
	SEED=$(or $(SEED),$(shell date +%s)000000) SECONDS_EACH=$(SECONDS_EACH) $(TESTS) history:: --nocapture
	TEST_LONG=1 $(TESTS) crash

faults/timings: harness ## Measure how soon a failed node is replaced, or queues with a million waiting records (ARGS="kill pause partition topics stuck delayed" ROUNDS=100)
	@exec $(BIN)/harness bench $(or $(ARGS),kill pause partition)

bench/all: benches ## Run the jobs that have no results for this build, and write docs/BENCHMARKS.md (BASELINE=path ARGS=--help)
	@.ci/setup kafka peers
	@exec $(DRIVER)

$(addprefix bench/,$(SUITES)): benches
	@.ci/setup kafka peers
	@exec $(DRIVER) $(@F)

bench/instructions: node ## Compare CPU instructions per request with an earlier build; needs valgrind (BASELINE=path)
	@exec tests/benches/scripts/instructions.py $(BIN)/tidegate $(BASELINE)

bench/controller: benches ## Measure metadata operations for 100 nodes and up to a million partitions
	@exec $(BIN)/bench controller

bench/console: node ## Measure the console: first paint, searches, 10,000 topics and the live tail (FLIGHTS=path/to/flights.csv.zip TAIL_SECONDS=600)
	@BENCH=1 $(CONSOLE_TEST) $(ARGS)

# The parts of `make test-outside` that tests/outside/run leaves to make.
outside/kafka-suites: node ## Run the tests of franz-go and librdkafka, the Java client and Kafka's tools (OPTIONS=--help)
	@.ci/setup kafka librdkafka
	TIDEGATE=$(BIN)/tidegate tests/clients/kafka/suites/run.py $(OPTIONS)

outside/kafka-clients: node ## Exchange records between HTTP and ten of Kafka's clients at their default settings (OPTIONS=--help)
	@.ci/setup kafka python
	tests/clients/kafka/clients/install.sh
	TIDEGATE=$(BIN)/tidegate tests/clients/kafka/clients/run.py $(OPTIONS)

outside/kafka-shares: node ## Run the share consumers of Java and confluent-kafka on a queue while nodes are killed
	@.ci/setup kafka python
	tests/clients/kafka/clients/install.sh python
	TIDEGATE=$(BIN)/tidegate tests/clients/kafka/shares/run.py

outside/kafka-engines: node ## Run Streams and Connect with exactly-once while nodes are killed (OPTIONS=--help)
	@.ci/setup java
	tests/clients/kafka/engines/install.sh
	TIDEGATE=$(BIN)/tidegate tests/clients/kafka/engines/run.py $(OPTIONS)

outside/stream-clients: node ## Follow a topic over restarts with six WebSocket and SSE libraries at their default settings
	@.ci/setup java
	$(WITH_NODEJS) tests/clients/streams/run.sh $(BIN)/tidegate

outside/durable-streams: node ## Run the Durable Streams protocol's test suite, and its clients while a leader is killed
	$(WITH_NODEJS) tests/clients/durable-streams/run.sh $(BIN)/tidegate

outside/identity-providers: node ## Test with Keycloak and oidc-provider, including a key rotation and an outage
	@.ci/setup java
	$(WITH_NODEJS) tests/clients/identity-providers/run.sh $(BIN)/tidegate

outside/production: node ## Run the production guide on machines simulated with namespaces, and test the alerts (needs root)
	@.ci/setup prometheus
	tests/outside/production.py $(BIN)/tidegate

outside/kubernetes: node ## Run the Kubernetes guide on a real control plane, and lint the chart and the workflow (needs root)
	@.ci/setup kubernetes
	tests/outside/kubernetes.py $(BIN)/tidegate

outside/flights: node ## Check each aircraft's history after faults and a restore (FLIGHTS=path/to/flights.csv.zip)
	TIDEGATE=$(BIN)/tidegate tests/outside/flights.py $(FLIGHTS)

outside/site: site

outside/autobahn: setup ## Run the Autobahn suite against an echo endpoint on the node's WebSocket code (needs Python 2.7)
	@$(CARGO) build --locked --workspace --features tidegate-api/echo --bin tidegate
	tests/clients/streams/autobahn.sh $(TARGET)/debug/tidegate

fuzz: ## Fuzz the batch decoder, the JSON scanner and the decoder of Kafka's requests (SECONDS_EACH=60)
	@.ci/setup fuzz
	cd types/fuzz && cargo +nightly fuzz run decode_batches -- -max_total_time=$(or $(SECONDS_EACH),60) -max_len=65536 -rss_limit_mb=1024
	cd api/fuzz && cargo +nightly fuzz run scan_json -- -max_total_time=$(or $(SECONDS_EACH),60) -max_len=65536 -rss_limit_mb=1024
	cd api/kafka/fuzz && cargo +nightly fuzz run decode_requests -- -max_total_time=$(or $(SECONDS_EACH),60) -max_len=4096 -malloc_limit_mb=32

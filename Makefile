# Every command a person needs. `make` alone lists them. Each installs what it lacks (see .ci/setup).
SHELL := /bin/bash
.DEFAULT_GOAL := help
.PHONY: help run cluster bench-accounts bench-replicas bench-tls bench-journal bench-journal-nodes faults dist demo test test-fast verify fix crash chaos churn bench bench-groups bench-live bench-console console-test stream-clients autobahn fuzz openapi docs contract clients setup setup-python setup-test

# Rust's own installer may have been run in this very shell.
export PATH := $(PATH):$(HOME)/.cargo/bin
export TIDEGATE_VENV ?= $(CURDIR)/.venv
export TIDEGATE_NODEJS ?= $(CURDIR)/.node

# One profile for everything, so that RocksDB is built once (see Cargo.toml). A crate below `api` is never built alone: with fewer features of what
# RocksDB is built with, it would be built again.
CARGO := cargo
RELEASE := --release --locked
# Always the same two packages, so that their libraries have the same features and are built once for all commands.
SAME := $(RELEASE) -p tidegate-server -p tidegate-tests
BIN := $(or $(CARGO_TARGET_DIR),target)/release
CONSOLE_TEST = PATH="$(TIDEGATE_NODEJS)/bin:$$PATH" TIDEGATE=$(abspath $(BIN))/tidegate FLIGHTS=$(abspath $(FLIGHTS)) SCREENSHOTS=$(abspath $(SCREENSHOTS)) web-console/test.sh

help: ## List the commands
	@grep -hE '^[a-z-]+:.*##' $(MAKEFILE_LIST) | sed -E 's/:[^#]*## /\t/' | expand -t 16

setup:
	@.ci/setup console

setup-python:
	@.ci/setup python

setup-test:
	@.ci/setup console python node

run: setup ## Start a node on 127.0.0.1:8080, its data in ./tidegate-data (ARGS="--listen 127.0.0.1:9000" and the like)
	@$(CARGO) build $(SAME) --bin tidegate
	@exec $(BIN)/tidegate serve $(ARGS)

cluster: setup ## Start three nodes on 127.0.0.1:8080 to 8082, their data in ./tidegate-cluster (ARGS="--nodes 5 --port 9000" and the like)
	@$(CARGO) build $(SAME) --bin tidegate
	@exec $(BIN)/tidegate dev $(ARGS)

dist: setup ## Build the binary that is installed elsewhere: small, and slow to build (target/dist/tidegate)
	$(CARGO) build --profile dist --locked -p tidegate-server --bin tidegate
	@ls -lh $(dir $(BIN))dist/tidegate

demo: setup ## Replay real flights through a node and check that they come out the same (DATA=path/to/flights.csv.zip for all 336,776)
	@$(CARGO) build $(SAME) --bins
	@exec $(BIN)/demo $(DATA)

test: setup-test ## Run every test, the Python oracles and the generated clients included
	$(CARGO) build $(SAME) --bins
	$(CARGO) test $(RELEASE) --workspace

test-fast: setup ## Run what needs no running node: two minutes at most
	$(CARGO) test $(RELEASE) --workspace --lib
	$(CARGO) test $(RELEASE) -p tidegate-tests --test suite tidy::

verify: setup-test ## Everything a reviewer checks, read-only: format, lints, tests, documentation, licences
	@.ci/setup deny
	$(CARGO) fmt --all --check
	$(CARGO) clippy $(RELEASE) --workspace --all-targets -- -D warnings
	$(MAKE) --no-print-directory test
	RUSTDOCFLAGS="-D warnings -A rustdoc::private-intra-doc-links" $(CARGO) doc $(RELEASE) --workspace --no-deps --document-private-items
	$(CARGO) deny --log-level error check licenses bans sources

fix: setup ## Rewrite what can be rewritten: format, lints, openapi.json, the guide's tables
	$(CARGO) clippy $(RELEASE) --workspace --all-targets --fix --allow-dirty --allow-staged
	$(CARGO) fmt --all
	cd web-console && PATH="$(TIDEGATE_NODEJS)/bin:$$PATH" node_modules/.bin/prettier --log-level warn --write src tests *.ts '!src/generated'
	$(MAKE) --no-print-directory openapi docs

openapi: setup-python ## Write openapi/openapi.json anew from the handlers, its copy in 3.0.3, and asyncapi.json
	$(CARGO) run $(RELEASE) -p tidegate-api --example openapi > openapi/openapi.json.new
	"$(TIDEGATE_VENV)/bin/python" openapi/downconvert.py openapi/openapi.json.new > openapi/openapi-3.0.3.json.new
	$(CARGO) run $(RELEASE) -p tidegate-api --example openapi async > openapi/asyncapi.json.new
	mv openapi/asyncapi.json.new openapi/asyncapi.json
	mv openapi/openapi.json.new openapi/openapi.json
	mv openapi/openapi-3.0.3.json.new openapi/openapi-3.0.3.json

contract: setup-test ## Check the contract: lint, its copy in 3.0.3, what would break since the last release
	$(CARGO) test $(RELEASE) -p tidegate-tests --test suite contract::

clients: setup-test ## Make clients in TypeScript, Python, Go and Java from the contract; they come to target/clients (URL=http://… tries them on a node)
	@for language in typescript python go java; do openapi/client.sh $$language $(URL) || [ $$? = 75 ] || exit 1; done

docs: setup ## Write the guide's tables anew from the code
	UPDATE=1 $(CARGO) test $(RELEASE) -p tidegate-tests --test suite guide::tables

crash: setup ## Play random histories on a bad disk (SEED=n to begin at one, SECONDS_EACH=60, 0 is until one fails), cut it off at every write, and kill nodes
	$(CARGO) build $(SAME) --bins
	SEED=$(or $(SEED),$(shell date +%s)000000) SECONDS_EACH=$(SECONDS_EACH) $(CARGO) test $(RELEASE) -p tidegate-storage -p tidegate-cluster -p tidegate-tests --lib history:: -- --nocapture
	$(CARGO) test $(RELEASE) -p tidegate-storage -p tidegate-cluster -p tidegate-tests --lib crash
	$(CARGO) test $(RELEASE) -p tidegate-tests --test suite crash::

chaos: setup-python ## Send records over a bad network to a node that is killed again and again, and check that each is there once (REQUESTS=100000 RECORDS=1000000 KILL_EVERY=3 SEED=n)
	$(CARGO) build $(SAME) --bins
	@SEED=$(or $(SEED),$(shell date +%s)) exec $(BIN)/chaos

bench-replicas: setup ## Measure one replica against three, and forwarded requests; beside three Kafka nodes with KAFKA_HOME (ROUNDS=2)
	$(CARGO) build $(SAME) --bins
	@exec tests/bench-replicas.sh $(BIN)/tidegate

bench-accounts: setup ## Measure produces with and without credentials, and 100,000 ACLs; needs wrk (ROUNDS=20)
	@$(CARGO) build $(SAME) --bin tidegate
	@exec tests/bench-accounts.sh $(BIN)/tidegate

bench-tls: setup ## Measure a large read of stored batches: plain with sendfile against TLS with copying (MIB=512 READS=8 ROUNDS=3)
	@$(CARGO) build $(SAME) --bin tidegate
	@exec tests/bench-tls.sh $(BIN)/tidegate

bench-journal: setup ## Measure small synced appends over 1 to 1,000 partitions; needs wrk (BASELINE=path PEER=path ROUNDS=3)
	@$(CARGO) build $(SAME) --bin tidegate
	@exec tests/bench-journal.sh $(BIN)/tidegate

bench-journal-nodes: setup ## Measure the journal in a cluster, at a start, and beside Kafka (ARGS="replicas start kafka" KAFKA_HOME=…)
	$(CARGO) build $(SAME) --bins
	@exec tests/bench-journal-nodes.sh $(BIN)/tidegate $(ARGS)

faults: setup ## Kill, pause and cut off the controller and other nodes, and check each failover and each record (ROUNDS=100; ARGS="kill pause partition scale leaders records"; for records MINUTES=60 SEED=n EVENTS=kill,power-cut KEEP=1)
	$(CARGO) build $(SAME) --bins
	@exec $(BIN)/faults $(ARGS)

churn: setup-python ## Let the members of a group come and go while the node is killed, and check that each partition has one owner and no record is skipped (MEMBERS=50 PARTITIONS=100 SECONDS=60 PAUSE=120 KILL_EVERY=10 SEED=n)
	$(CARGO) build $(SAME) --bins
	@SEED=$(or $(SEED),$(shell date +%s)) exec $(BIN)/churn

bench: setup ## Measure a node beside its limits, and write docs/BENCHMARKS.md (ARGS="--seconds 1 --only json-1"; TMPDIR=/dev/shm leaves the disk out)
	@$(CARGO) build $(SAME) --bins
	@exec $(BIN)/bench $(or $(ARGS),--write docs/BENCHMARKS.md)

bench-groups: setup ## Measure joining, rebalancing, commits and idle members (KAFKA_HOME=folder KAFKA=host:port measures a broker too)
	@$(CARGO) build $(SAME) --bins
	@ulimit -n hard; exec $(BIN)/groups

bench-live: setup ## Measure live streams beside plain axum and, if installed, nats-server (ARGS="fanout paced producers idle stalled state")
	@$(CARGO) build $(SAME) --bins
	@ulimit -n hard; exec $(BIN)/live $(ARGS)

console-test: setup ## Run the console's browser tests (FLIGHTS=path/to/flights.csv.zip for 1,000,000 flights, SCREENSHOTS=folder, ARGS="-g replay")
	@$(CARGO) build $(SAME) --bin tidegate
	@$(CONSOLE_TEST) $(ARGS)

bench-console: setup ## Measure the console: first paint, searches, 10,000 topics, the tail (FLIGHTS as above, TAIL_SECONDS=600)
	@$(CARGO) build $(SAME) --bin tidegate
	@BENCH=1 $(CONSOLE_TEST) $(ARGS)

stream-clients: setup ## Follow a topic over restarts with six WebSocket and SSE libraries at their default settings (needs Go, Java, Maven, Node, Python)
	@$(CARGO) build $(SAME) --bin tidegate
	tests/clients/streams/run.sh $(BIN)/tidegate

identity-providers: setup ## Try Keycloak and oidc-provider, with a key rotation and an outage (needs Java, Maven, Node, Python)
	@$(CARGO) build $(SAME) --bin tidegate
	tests/clients/identity-providers/run.sh $(BIN)/tidegate

autobahn: setup ## Run the Autobahn suite against an echo endpoint on the node's WebSocket code (needs Python 2.7)
	@$(CARGO) build $(SAME) -p tidegate-api --features tidegate-api/echo --bin tidegate
	tests/clients/streams/autobahn.sh $(BIN)/tidegate

fuzz: ## Fuzz the batch decoder (SECONDS_EACH=60)
	@.ci/setup fuzz
	cd types/fuzz && cargo +nightly fuzz run decode_batches -- -max_total_time=$(or $(SECONDS_EACH),60) -max_len=65536 -rss_limit_mb=1024

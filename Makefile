# `make` lists the targets. run, test, build and generate need only Go and
# make. Other targets install their tools (as root), or skip and say why.

GO ?= go
# .ci/run sets this, so that it can repeat failed tests.
GOTEST ?= $(GO) test
BINARY := mirrormq
# make run: the data directory, and extra flags (ARGS="--restart").
DATA ?= data
ARGS ?=
# ARGS of make bench and make no-worse: more flags of `mirrormq bench compare`.
# make no-worse: the path of the build to compare with. make starved: run that build instead.
OLD ?=
# make crash: how often the broker is killed. make fuzz: seconds for all targets.
ROUNDS ?= 100
FUZZ_SECONDS ?= 60
# make sim: SEED=0 runs SEEDS seeds; any other value runs only that seed.
SEED ?= 0
SEEDS ?= 300
STEPS ?= 60000
# make faults: a pattern that selects tests of internal/systemtest/testcluster.
FAULTS ?= .
# make hosts: flags of its tests.
HOSTS ?= -long
# make members: flags of its test. MEMBERS='-joins 1' takes half a minute.
MEMBERS ?= -joins 5 -grows 2 -long
# make chaos, make rolling: the duration. make standstill: repetitions of each fault.
# make catchup: the number of messages.
DURATION ?= 10m
TIMES ?= 10
MESSAGES ?= 1000000
# make upgrade: the commit of the last release.
LAST_RELEASE ?= 1c9a803e
# make limits, make migration, make delays, make race: all, or short.
PLAY ?= all
# make migration-4: the version of RabbitMQ, and the directory that it is installed into.
RABBIT_4 ?= 4.2.5
RABBIT_4_PREFIX ?= $(or $(XDG_CACHE_HOME),$(HOME)/.cache)/mirrormq-rabbitmq-$(RABBIT_4)
# make released: the name of BINARY's release. SETS=small records only the small data set.
RELEASE ?=
# make packages: the package kinds and platforms. Add tool-sources if you distribute image-rabbitmq.
KINDS ?= archives,deb,rpm,image,image-rabbitmq,sbom
PLATFORMS ?= linux/amd64,linux/arm64,darwin/amd64,darwin/arm64,windows/amd64,windows/arm64
STATICCHECK := honnef.co/go/tools/cmd/staticcheck@v0.8.2

# The build reads its version from the repository. Without a repository it uses VERSION.
VERSION ?=
LDFLAGS := $(if $(VERSION),-ldflags "-X main.version=$(VERSION)")

# From 1.21 on, Go downloads the version that go.mod names. An older one can't read that file.
GO_NEEDED := $(basename $(shell sed -n 's/^go //p' go.mod))
GO_FOUND := $(or $(word 3,$(shell GOTOOLCHAIN=local $(GO) version 2>/dev/null)),no Go)
ifneq ($(and $(filter-out help clean,$(MAKECMDGOALS)),$(filter no go1.1% go1.20%,$(GO_FOUND))),)
$(error MirrorMQ needs Go $(GO_NEEDED) or newer, and found $(GO_FOUND). Install it from https://go.dev/dl/ and put it first in PATH)
endif

.DEFAULT_GOAL := help
.PHONY: help run build test race check check-systems generate conformance smoke sim crash limits chaos faults hosts standstill catchup rolling rabbitmq fuzz bench no-worse scaling clean released upgrade

help: ## list the targets
	@awk -F ':.*## ' '/^[a-z-]+:.*## / { printf "  make %-12s %s\n", $$1, $$2 }' $(MAKEFILE_LIST)

run: build ## build and start three brokers (AMQP 5672…5674, HTTP 15672…15674, data in data)
	./$(BINARY) cluster --data $(DATA) $(ARGS)

build: ## build the static binary ./mirrormq
	CGO_ENABLED=0 $(GO) build -trimpath $(LDFLAGS) -o $(BINARY) .

# Most tests wait for timers or disks, so more of them run at once than there are cores.
SIDE_BY_SIDE ?= -p 4 -parallel 4
# These packages take longest, so they start first.
SLOW_TESTS := ./broker ./broker/tests/... ./client ./internal/backbone ./cli/internal/serve ./log ./bench ./elect ./queue ./internal/systemtest/crashtest
# These packages take a quarter of the tests' time, so they have a target of their own.
SYSTEM_TESTS := ./internal/systemtest/testcluster ./internal/systemtest/install
# except PACKAGES: a command that lists all other packages.
except = $(GO) list ./... | grep -vxF "$$($(GO) list $(1))"
# The tests share the build cache of make build. They build several brokers, which need no debug
# information. make check runs vet, and checks that the code compiles for other systems.
test test-system: export CGO_ENABLED = 0
test test-system: export GOFLAGS := $(shell $(GO) env GOFLAGS 2>/dev/null) -trimpath -ldflags=-w -vet=off
test: ## run the tests (three minutes)
	@echo "Running the tests. The slowest start first, so the first result takes a minute or two."
	@$(GOTEST) $(SIDE_BY_SIDE) -timeout 20m $(SLOW_TESTS) $$($(call except,$(SYSTEM_TESTS) ./internal/lint/systems))

.PHONY: test-system
test-system: ## kill, pause and cut off real brokers, and install the program with Go (a minute)
	$(GOTEST) $(SIDE_BY_SIDE) -timeout 20m $(SYSTEM_TESTS)

# The race detector needs cgo. These tests are skipped or shortened:
# - The long tests of bench and most system tests run other processes, which are built without the detector.
#   SYSTEM_RACE lists the system tests that run brokers in their own process.
# - lint only reads files. The pure packages start no goroutine (lint checks that), and only one test of queue does.
# - The models of log and replicate run on one goroutine, so a few seeds are enough.
# - TestMessagesWaitWhileALinkIsFull has 24 MiB in flight. The detector checks each copied byte,
#   so leaders time out before anything is confirmed.
RACE := $(GOTEST) -race -timeout 20m
NO_RACE := ./internal/systemtest/... ./internal/lint/... ./elect ./internal/topology ./internal/entry
SYSTEM_RACE := ./internal/systemtest/beside ./internal/systemtest/upgrade
# PLAY=short leaves out the packages that start the most clusters, and keeps their two broadest tests.
MOST_CLUSTERS := $(if $(filter short,$(PLAY)),./broker/tests/membership ./cli/internal/serve ./internal/systemtest/upgrade)
race: export CGO_ENABLED = 1
# By default, each process waits for a second before it exits.
race: export GORACE = atexit_sleep_ms=0
race: ## run the tests under the race detector (PLAY=short for most of them)
	$(RACE) -short ./broker $(filter-out $(MOST_CLUSTERS),$(SYSTEM_RACE)) $$($(call except,$(NO_RACE) $(MOST_CLUSTERS) ./client ./log ./queue ./replicate)) -skip '^TestMessagesWaitWhileALinkIsFull$$'
	$(if $(MOST_CLUSTERS),$(RACE) -short ./broker/tests/membership -run 'WithActiveClients$$')
	$(RACE) ./client
	$(RACE) ./queue -run LaterEntriesDoNotChangeASnapshot
	$(RACE) ./log -model.seeds=1 -disk.seeds=1
	$(RACE) ./replicate -sim.runs=2

# This compiles all dependencies for both systems. make check checks only that our code compiles there.
check-systems: ## vet for macOS and Windows, which takes minutes the first time
	GOOS=darwin $(GO) vet ./...
	GOOS=windows $(GO) vet ./...

check: ## gofmt, vet, staticcheck and the rules of internal/lint
	@unformatted=$$(gofmt -l $$(git ls-files '*.go')); \
	if [ -n "$$unformatted" ]; then echo "not formatted: $$unformatted"; exit 1; fi
	$(GO) vet ./...
	GOGC=400 $(GO) run $(STATICCHECK) ./...
	$(GOTEST) -count=1 ./internal/lint/...

generate: ## regenerate the generated code
	$(GO) generate ./...

conformance: build ## the tests of rabbitmq/amqp091-go against our broker
	BINARY=./$(BINARY) internal/systemtest/conformance/run

apitools: build ## run RabbitMQ's management tools against RabbitMQ and our broker
	BINARY=./$(BINARY) internal/systemtest/apitools/run

.PHONY: provisioning
provisioning: build ## apply Ansible's and Puppet's modules twice, to RabbitMQ and our broker (Debian, root; PLAY=short for a part)
	BINARY=./$(BINARY) internal/systemtest/provisioning/run $(filter short,$(PLAY))

.PHONY: rabbitmqctl rabbitmqctl-short
rabbitmqctl: build ## call every command of RabbitMQ's tools on RabbitMQ and on our broker, and compare
	$(GOTEST) -count=1 -v -timeout 30m ./internal/systemtest/rabbitmqctl -binary $(CURDIR)/$(BINARY)

rabbitmqctl-short: build ## the same for eight calls
	$(GOTEST) -count=1 -v -short ./internal/systemtest/rabbitmqctl -binary $(CURDIR)/$(BINARY)

.PHONY: links
links: build ## run shovels and federation between our broker and RabbitMQ, if it is installed
	$(GOTEST) -count=1 -v -parallel 8 -timeout 10m ./internal/systemtest/links -binary $(abspath $(BINARY))

.PHONY: migration migration-4
migration: build ## migrate from RabbitMQ under live clients, kill each side, and go back (PLAY=short for a part)
	$(GOTEST) -count=1 -v -parallel 2 -timeout 30m ./internal/systemtest/migration $(if $(filter short,$(PLAY)),-short) -binary $(abspath $(BINARY))

migration-4: ## the same with RabbitMQ 4, which micromamba installs from conda-forge
	@if [ ! -x "$(RABBIT_4_PREFIX)/lib/rabbitmq/sbin/rabbitmq-server" ]; then \
	command -v micromamba >/dev/null || { echo "migration-4: it needs micromamba to install RabbitMQ $(RABBIT_4): skipped"; exit 0; }; \
	micromamba create -q -y -p "$(RABBIT_4_PREFIX)" --override-channels -c conda-forge rabbitmq-server=$(RABBIT_4) || exit; fi; \
	RABBIT_PREFIX="$(abspath $(RABBIT_4_PREFIX))" $(MAKE) migration

.PHONY: shovel-speed
shovel-speed: build ## measure our shovel, a Go program and RabbitMQ's shovel, and check the ratios (two minutes)
	$(GOTEST) -count=1 -v -timeout 10m ./internal/systemtest/links -run MeasureShovels -speed -binary $(abspath $(BINARY))

dashboards: build ## check the queries of RabbitMQ's dashboards against our brokers, with Prometheus
	$(GOTEST) -count=1 -v ./internal/systemtest/dashboards -binary $(CURDIR)/$(BINARY)

.PHONY: page page-checked page-scale page-shots
page: ## build the operators' page, which is committed (needs npm)
	npm --prefix internal/page/web ci
	npm --prefix internal/page/web run check
	npm --prefix internal/page/web run build

page-checked: build ## type-check, lint and test the page in Chromium, and check that its build is current
	BINARY=./$(BINARY) internal/systemtest/page/run

.PHONY: page-tasks
page-tasks: build ## do ten daily tasks on our page and on RabbitMQ's, and count the clicks and keys
	BINARY=./$(BINARY) internal/systemtest/page/tasks

page-scale: build ## measure an open page on three brokers, and with 50,000 queues and 5,000 connections (eight minutes)
	npm --prefix internal/page/web ci
	cd internal/page/web && node build.mjs test
	$(GOTEST) -count=1 -v -timeout 15m ./internal/systemtest/page -run Measure -binary $(abspath $(BINARY))

page-shots: build ## take screenshots of every view and form at three widths, light and dark (four minutes)
	npm --prefix internal/page/web ci
	cd internal/page/web && node build.mjs test
	$(GOTEST) -count=1 -v -timeout 30m ./internal/systemtest/page -run Shoot -binary $(abspath $(BINARY)) $(ARGS)

smoke: build ## other client libraries against our broker
	$(GO) run ./internal/launch/with -binary ./$(BINARY) -- internal/systemtest/smoke/run

.PHONY: first-programs
first-programs: build ## run the programs of docs/first-program.md, with TLS and restarts (root installs their libraries)
	$(GOTEST) -count=1 -v -parallel 6 ./internal/systemtest/programs -binary $(abspath $(BINARY))

sim: ## simulate SEEDS clusters, or only SEED, for STEPS steps each
	$(GO) test -count=1 -timeout 60m -v -run 'Simulated|SameSeed|RemovedWhileItIsCutOff' ./broker -sim.seed=$(SEED) -sim.seeds=$(SEEDS) -sim.steps=$(STEPS) -sim.jobs=$$(nproc 2>/dev/null || echo 1)

.PHONY: histories
histories: ## print a hash of the history of 50 seeds; moving code must not change them
	@played=$$($(MAKE) -s sim SEEDS=50 STEPS=20000) || { echo "$$played"; exit 1; }; \
	echo "$$played" | grep -oE 'seed [0-9]+: history [0-9a-f]+' | sort -u -k 2n

crash: ## kill a broker under load ROUNDS times, and check that nothing is lost
	$(GOTEST) -count=1 -v -timeout 60m ./internal/systemtest/crashtest -rounds $(ROUNDS)

limits: build ## overload a broker in 1 GiB, and check that it keeps working (PLAY=short for half a minute)
	MIRRORMQ=$(abspath $(BINARY)) $(GOTEST) -count=1 -v -timeout 60m ./internal/systemtest/limits -play $(PLAY)

.PHONY: delays
# ARGS sets other sizes, such as ARGS='-messages 500000 -window 1m'.
FEW_DELAYS := -messages 10000 -burst 10000 -window 1s -rate 1000 -judge=false
delays: build ## measure 5 million delayed messages (about 15 minutes; PLAY=short takes seconds, and checks only the messages)
	$(GOTEST) -count=1 -v -timeout 60m ./internal/systemtest/delays -binary $(abspath $(BINARY)) $(if $(filter short,$(PLAY)),$(FEW_DELAYS)) $(ARGS)

.PHONY: vanish
vanish: build ## break 10,000 connections at once, and measure how long others wait (MIRRORMQ=path for another binary)
	MIRRORMQ=$(abspath $(or $(MIRRORMQ),$(BINARY))) $(GOTEST) -count=1 -v -timeout 60m ./internal/systemtest/limits -run ClientsVanish -play all

.PHONY: windows
windows: ## try the Windows build under Wine (Debian; root installs what is missing)
	$(GOTEST) -count=1 -v -timeout 20m ./internal/systemtest/wine -play

.PHONY: storage
storage: ## make a broker's disk fail under load, and compare its log with the device (Linux, root)
	$(GOTEST) -count=1 -v -timeout 5m ./internal/systemtest/storagetest -rounds 2

chaos: ## inject random faults into three brokers for DURATION; check for lost, doubled or reordered messages
	$(GOTEST) -count=1 -v -timeout 0 ./internal/systemtest/testcluster -run RandomFaults -chaos $(DURATION)

faults: ## run the fault tests on real brokers at full length; FAULTS is a pattern
	$(GOTEST) -count=1 -v -timeout 0 ./internal/systemtest/testcluster -long -rounds 50 -run '$(FAULTS)'

hosts: ## cut single links between brokers on hosts of their own (as root); HOSTS= runs the short form
	$(GOTEST) -count=1 -v -timeout 0 ./internal/systemtest/hosts -play $(HOSTS)

.PHONY: members
members: ## add and remove brokers under load, while others are killed
	$(GOTEST) -count=1 -v -timeout 0 ./internal/systemtest/testcluster -run 'BrokersJoinUnderLoad|GrowsUnderLoad' $(MEMBERS)

joining: ## how long a broker takes to join, beside clients and up to 10 million waiting messages
	$(GOTEST) -count=1 -v -timeout 0 ./internal/systemtest/testcluster -run 'MeasureJoining/$(BACKLOG)' -join-times

.PHONY: two-sites
two-sites: build ## cut two federated clusters apart for a minute, and kill the brokers that run their links
	$(GOTEST) -count=1 -v -timeout 5m ./internal/systemtest/testcluster -run TwoSites -two-sites -binary $(CURDIR)/$(BINARY)

standstill: ## how long clients stand still when a broker of three is lost, TIMES times each
	$(GOTEST) -count=1 -v -timeout 0 ./internal/systemtest/testcluster -run MeasureStandStills -measure $(TIMES)

.PHONY: starved
starved: ## three brokers and 40 busy loops share 60 % of a core for a minute; fails at a pause over 2 s (Linux, root)
	@[ "$$(uname)" = Linux ] || { echo "starved: it needs Linux for a CPU quota: skipped"; exit 0; }; \
	$(GOTEST) -count=1 -v ./internal/systemtest/testcluster -run MeasureStarvedBrokers -starved 1m $(if $(OLD),-binary $(abspath $(OLD)))

catchup: ## measure clients while a mirror catches up on MESSAGES messages
	$(GOTEST) -count=1 -v -timeout 0 ./internal/systemtest/testcluster -run MeasureCatchUp -catchup $(MESSAGES)

rolling: ## kill brokers in turn under the SDK's producers and consumers for DURATION
	$(GOTEST) -count=1 -v -timeout 0 ./client -run RollingKill -args -rolling $(DURATION)

upgrade: ## upgrade a cluster of the last release broker by broker, under load
	$(GOTEST) -count=1 -v -timeout 10m ./internal/systemtest/testcluster -run BrokerByBroker -released $(LAST_RELEASE)

released: ## record test data with the BINARY of RELEASE, which every later version must open
	$(GOTEST) -count=1 -v -timeout 10m ./internal/systemtest/upgrade -run 'WriteDataSets/$(SETS)' -binary $(abspath $(BINARY)) -release '$(RELEASE)'

rabbitmq: ## run the SDK and behaviour tests against RabbitMQ, if it is installed
	@command -v rabbitmq-server >/dev/null || { echo "rabbitmq: no rabbitmq-server here (apt-get install rabbitmq-server): skipped"; exit 0; }; \
	$(GOTEST) -count=1 ./client ./internal/systemtest/beside -args -rabbitmq

fuzz: ## every fuzz target in turn, FUZZ_SECONDS in all
	.ci/fuzz $(FUZZ_SECONDS)

bench: build ## five minutes beside RabbitMQ, JetStream and a null broker; appends to bench/history.jsonl
	./$(BINARY) bench compare --against rabbitmq,jetstream,null --scenario one-broker,cluster,latency --driver lean \
	--rounds 2 --duration 5s --warm-up 1s --commit "$$(git describe --always --dirty --abbrev=12)" \
	--html bench/results.html --history bench/history.jsonl $(ARGS)

# Both builds run from fresh copies. Most of an idle broker's memory is pages of its binary, and their
# number depends on the page cache. With five rounds, a build failed against its own copy.
# Idle brokers get a longer warm-up: about 6 s after its start, a broker releases memory once, and a
# measurement that included this moment only sometimes varied by 20 %.
no-worse: build ## fail if this build is slower or costs more than the build at the path OLD (13 minutes)
	@copies=$$(mktemp -d); trap 'rm -rf "$$copies"' EXIT; cp $(BINARY) "$$copies/new" && cp "$(OLD)" "$$copies/old" || exit; \
	compare() { "$$copies/new" bench compare --against "old=$$copies/old" --no-worse --driver lean --duration 5s "$$@" $(ARGS); }; \
	compare --scenario one-broker,cluster,steady --rounds 9 --warm-up 2s; loaded=$$?; \
	compare --scenario idle --rounds 5 --warm-up 8s && exit $$loaded

.PHONY: handoffs
handoffs: build ## measure lightly loaded brokers beside Go's defaults, the build at OLD, RabbitMQ and JetStream (12 minutes)
	MIRRORMQ=./$(BINARY) OLD=$(abspath $(OLD)) bench/handoffs table $(ARGS)

scaling: build ## measure a message's cost by the number of cores, queues and connections
	MIRRORMQ=./$(BINARY) bench/scaling $(ARGS)

.PHONY: packages packages-same installed
packages: export SOURCE_DATE_EPOCH ?= $(shell git log -1 --format=%ct 2>/dev/null)
packages: ## build the release files into dist: archives, .deb, .rpm, container images
	cd packaging && $(GO) run . -out ../dist -kinds $(KINDS) -platforms $(PLATFORMS) $(if $(VERSION),-version $(VERSION))

packages-same: export CGO_ENABLED = 0
packages-same: ## build packages twice, and compare their bytes
	cd packaging && $(GO) vet . && $(GOTEST) -count=1 -v .

.PHONY: image
image: build ## play compose files and start scripts on the image that replaces RabbitMQ's (Debian, as root)
	$(GOTEST) -count=1 -v -timeout 10m ./internal/systemtest/image -binary $(abspath $(BINARY))

installed: ## install, use, update and remove the .deb here (Debian, as root)
	$(GOTEST) -count=1 -v -timeout 5m ./internal/systemtest/installed -released $(LAST_RELEASE)

clean: ## remove the binary, the data of make run and the packages
	rm -rf $(BINARY) data dist

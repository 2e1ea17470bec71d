# `make` lists the targets. run, test, build and generate need only Go and
# make. Other targets install their tools (as root), or skip and say why.

export GO ?= go
# CI sets this, so that it can repeat a test whose set-up timed out.
export GOTEST ?= $(GO) test
BINARY := mirrormq
# The absolute path of the program that all tests start.
export MIRRORMQ ?= $(CURDIR)/$(BINARY)
# make run: the data directory.
DATA ?= data
# More flags for run, stress, costs, bench, no-worse, and for a suite or a measurement.
ARGS ?=
# make no-worse: the paths of the builds to compare with, separated by blanks. Default: a build of LAST_RELEASE.
OLD ?=
# make sim: SEED=0 runs SEEDS seeds; any other value runs only that seed.
SEED ?= 0
SEEDS ?= 300
STEPS ?= 60000
# make upgrade and make no-worse: the commit of the last release.
export LAST_RELEASE ?= 41d4bf9c
# make released: the name of MIRRORMQ's release. SETS selects data sets, such as SETS=backup.
RELEASE ?=
# make packages: the package kinds and platforms. Add tool-sources if you distribute image-rabbitmq.
KINDS ?= archives,deb,rpm,image,image-rabbitmq,sbom
PLATFORMS ?= linux/amd64,linux/arm64,darwin/amd64,darwin/arm64,windows/amd64,windows/arm64
STATICCHECK := honnef.co/go/tools/cmd/staticcheck@v0.8.2
GOVULNCHECK := golang.org/x/vuln/cmd/govulncheck@v1.11.0

# The build reads its version from the repository. Without a repository it uses VERSION.
VERSION ?=
LDFLAGS := $(if $(VERSION),-ldflags "-w -X main.version=$(VERSION)")
# The tag leaves out urfave/cli's writer of man pages, which takes half a MiB in every idle broker. Only a
# debugger needs the debug information: build for it with plain `go build`. .ci/steps reads this line.
BUILD_FLAGS := -trimpath -tags=urfave_cli_no_docs -gcflags=all=-dwarf=false -ldflags=-w

# From 1.21 on, Go downloads the version that go.mod names. An older one can't read that file.
GO_NEEDED := $(basename $(shell sed -n 's/^go //p' go.mod))
GO_FOUND := $(or $(word 3,$(shell GOTOOLCHAIN=local $(GO) version 2>/dev/null)),no Go)
ifneq ($(and $(filter-out help clean,$(MAKECMDGOALS)),$(filter no go1.1% go1.20%,$(GO_FOUND))),)
$(error MirrorMQ needs Go $(GO_NEEDED) or newer, and found $(GO_FOUND). Install it from https://go.dev/dl/ and put it first in PATH)
endif

.DEFAULT_GOAL := help
.PHONY: help run build test check lint generate costs stress suite measure sim histories upgrade released bench no-worse page manual benchmarks benchmark-page packages release vulnerabilities clean

help:
	@awk -F ':.*## ' '/^##@ / { print gap substr($$0, 5); gap = "\n" } /^[a-z-]+:.*## / { printf "  make %-16s %s\n", $$1, $$2 }' $(MAKEFILE_LIST)

##@ Start here

run: build ## build and start three brokers (AMQP 5672…5674, HTTP 15672…15674, data in data)
	./$(BINARY) cluster $(if $(filter --data --data=%,$(ARGS)),,--data $(DATA)) $(ARGS)

build: ## build the static binary ./mirrormq
	CGO_ENABLED=0 $(GO) build $(BUILD_FLAGS) $(LDFLAGS) -o $(BINARY) .

# Most tests wait for timers or disks, so more of them run at once than there are cores. The tests
# of whole brokers need more CPU time: with four such packages on two cores, their brokers stall for seconds.
SIDE_BY_SIDE ?= -p $(if $(filter all,$(PLAY)),3,4) -parallel 4
# These packages take longest, so they start first.
SLOW_TESTS := ./elect ./queue ./log ./internal/backbone ./internal/systemtest/tour ./broker ./broker/tests/... ./client ./cli/internal/serve ./bench
# The suites system, go-install and scenes, and `make check`, run these packages.
OTHER_TESTS := $(addprefix ./internal/systemtest/,testcluster crashtest upgrade install) ./broker/internal/simulation ./internal/lint/...
# `make sim` plays these long simulations, with the same seeds and more.
LONG_SIMULATIONS := SimulatedConsumersTimeOut|SameSeedGivesSame|RemovedWhileItIsPartitioned
# This script makes the compiler and the linker cheaper.
QUICK_TOOLS := -toolexec "'$(CURDIR)/.ci/compile'"

# The tests and the checks share the build cache of make build. make check runs vet.
TESTING := test check costs stress suite sim upgrade
$(TESTING): export CGO_ENABLED = 0
$(TESTING): export GOFLAGS := $(shell $(GO) env GOFLAGS 2>/dev/null) $(BUILD_FLAGS) -vet=off

test: build ## run the quick tests, in about three minutes; PLAY=all adds those of whole brokers
	$(if $(filter-out all short,$(PLAY)),$(error PLAY=$(PLAY): use all or short))
	@$(GO) run ./internal/systemtest/runtests $(if $(filter all,$(PLAY)),-all) -first '$(SLOW_TESTS)' -except '$(OTHER_TESTS)' \
	$(GOTEST) $(SIDE_BY_SIDE) $(QUICK_TOOLS) -timeout 20m -skip '$(LONG_SIMULATIONS)' $(ARGS)

clean: ## remove the binary, the data of make run and the packages
	rm -rf $(BINARY) data dist

##@ Changing the code

check: ## gofmt, vet, staticcheck and the rules of internal/lint
	@unformatted=$$(gofmt -l $$(git ls-files '*.go')); \
	if [ -n "$$unformatted" ]; then echo "not formatted: $$unformatted"; exit 1; fi
	$(GO) vet ./...
	GOGC=400 $(GO) run $(STATICCHECK) ./...
	$(GOTEST) -count=1 ./internal/lint/...

lint: ## lint the nested Go modules, the scripts, the page and the workflows; ARGS selects from: modules scripts page workflows
	@STATICCHECK=$(STATICCHECK) .ci/lint $(ARGS)

# The gate runs the same tests without -update, and so fails if a page is stale.
generate: ## regenerate the generated code, the Kubernetes manifest, and the pages of commands, arguments, keys and metrics
	$(GO) generate ./...
	$(GO) test ./cli/command ./internal/model/catalogue ./internal/model/rabbitkeys ./broker/internal/api/metrics ./internal/systemtest/kubernetes -run TestTheReferenceIsCurrent -update

costs: ## compare allocations, fsyncs, bytes, packets and round trips with their records; ARGS=-sim.record records them
	$(GOTEST) -count=1 $(QUICK_TOOLS) ./broker/internal/simulation -run TheCostsAreAsRecorded $(ARGS)

page: ## build the operators' page, which is committed (needs npm)
	npm --prefix broker/internal/api/page/web ci
	npm --prefix broker/internal/api/page/web run check
	npm --prefix broker/internal/api/page/web run build

manual: ## build the manual as a site with a search, into dist/manual (needs Node.js 20); BASE=/path/ if it is served below a path
	npm --prefix packaging/manual ci --silent --prefer-offline
	BASE='$(BASE)' npm --prefix packaging/manual run --silent build

##@ Longer tests

stress: build ## repeat the tests of whole brokers beside busy loops for DURATION (30m), and list the failures
	@.ci/stress $(or $(DURATION),30m) $(ARGS)

suite: $(if $(NAME),build) ## run the test suite NAME; without NAME, list the suites
	@.ci/suite suite '$(NAME)' $(ARGS)

sim: ## simulate SEEDS clusters, or only SEED, for STEPS steps each
	$(GO) test -count=1 -timeout 60m -v -run 'Simulated|SameSeed|RemovedWhileItIsPartitioned' ./broker -sim.seed=$(SEED) -sim.seeds=$(SEEDS) -sim.steps=$(STEPS) -sim.jobs=$$(nproc 2>/dev/null || echo 1)

histories: ## print a hash of the history of 50 seeds; moving code must not change them
	@played=$$($(MAKE) -s sim SEEDS=50 STEPS=20000) || { echo "$$played"; exit 1; }; \
	echo "$$played" | grep -oE 'seed [0-9]+: history [0-9a-f]+' | sort -u -k 2n

upgrade: build ## upgrade a cluster of the last release broker by broker, under load
	$(GOTEST) -count=1 -v -timeout 10m -p 1 ./internal/systemtest/testcluster ./internal/systemtest/upgrade -run BrokerByBroker -released $(LAST_RELEASE)

##@ Measurements

measure: $(if $(NAME),build) ## run the measurement NAME; without NAME, list the measurements
	@.ci/suite measure '$(NAME)' $(ARGS)

bench: build ## five minutes beside RabbitMQ, JetStream and a null broker; appends to bench/history.jsonl
	.ci/with-peer bench/override ./$(BINARY) bench compare --against rabbitmq,jetstream,null --scenario typical,one-broker,cluster,latency --driver lean \
	--rounds 2 --duration 5s --warm-up 1s --commit "$$(git describe --always --dirty --abbrev=12)" \
	--html bench/results.html --history bench/history.jsonl $(ARGS)

benchmarks: build ## measure beside RabbitMQ, and write the manual's figures and charts (Linux, root); PLAY=short plays less
	.ci/with-peer $(GO) run ./bench/tables $(if $(filter short,$(PLAY)),-short) -only '$(RUN)' \
	-measure "$$(sed -n 's/^const Version = "\(.*\)"/\1/p' broker/version.go)+$$(git describe --always --dirty=.dirty --abbrev=12 --exclude '*')"

benchmark-page: ## write those figures and charts again, from the results in dist/benchmarks
	$(GO) run ./bench/tables

# All builds run from fresh copies, because the number of a binary's resident pages depends on the page cache.
# The verdict shows those pages, but doesn't judge them. The time limit leaves three minutes for the builds.
no-worse: build ## fail if this build is over a tenth slower than the last release, or the builds at OLD; takes up to 15 minutes
	@copies=$$(mktemp -d); trap 'rm -rf "$$copies"' EXIT; cp $(BINARY) "$$copies/new" || exit; n=0; against=; \
	if [ -z "$(OLD)" ]; then \
		git archive --prefix source/ $(LAST_RELEASE) | tar -x -C "$$copies" || exit; \
		CGO_ENABLED=0 $(GO) build -C "$$copies/source" $(BUILD_FLAGS) -o "$$copies/$(LAST_RELEASE)" . || exit; \
	fi; \
	for path in $(or $(OLD),"$$copies/$(LAST_RELEASE)"); do \
		n=$$((n + 1)); cp "$$path" "$$copies/old$$n" || exit; echo "old$$n is $$path"; \
		against=$${against:+$$against,}old$$n=$$copies/old$$n; \
	done; \
	bench/override "$$copies/new" bench compare --against "$$against" --no-worse --driver lean \
	--scenario typical-100,one-broker,cluster,typical --time-limit 12m $(ARGS)

##@ Releases

released: ## record test data with the program MIRRORMQ of RELEASE, which every later version must open
	$(GOTEST) -count=1 -v -timeout 10m ./internal/systemtest/upgrade -run 'WriteDataSets/$(SETS)' -release '$(RELEASE)'

packages release: export SOURCE_DATE_EPOCH ?= $(shell git log -1 --format=%ct 2>/dev/null)
packages: ## build the release files into dist: archives, .deb, .rpm, container images
	cd packaging && $(GO) run . -out ../dist -kinds $(KINDS) -platforms $(PLATFORMS) $(if $(VERSION),-version $(VERSION))

# The GPL demands the sources of the image's tools beside the image.
release: KINDS := $(KINDS),tool-sources
release: ## build all files of the release whose tag is checked out, into dist/release; uploads nothing
	@KINDS='$(KINDS)' PLATFORMS='$(PLATFORMS)' .ci/release

vulnerabilities: ## look for known vulnerabilities in the code that the program and the SDK call (needs the internet)
	$(GO) run $(GOVULNCHECK) ./...

# Everything is done by go; make only names it. `make help` lists the targets.
SHELL   := /bin/sh
GO      ?= go
PROGRAM := bin/serialspan
DEMO     = bin/serialspan-demo$(shell $(GO) env GOEXE)
VERSION := $(shell git describe --tags --always --dirty --abbrev=7 2>/dev/null | sed 's,^v,,')
BUILT   := $(shell git log -1 --format=%cI 2>/dev/null)
FUZZ    ?= 30s
SOAK    ?= 30m
RELEASE  = $(GO) -C deploy/release run . -repository '$(GITHUB_REPOSITORY)' -registry '$(REGISTRY)' -tag '$(TAG)'

# One set of flags for the program, the tests and the linters, so that they share compiled packages.
# deploy/release and tests/internal/lab repeat them. Our programs are stripped, so they need no DWARF.
export CGO_ENABLED := 0
SHARED_FLAGS := -trimpath -buildvcs=false -gcflags=all=-dwarf=false

# The compiler is quicker if it collects garbage less often. -toolexec keeps the setting away from tests and agents.
SHARED_FLAGS += '-toolexec=env GOGC=$(or $(GOGC),400)'

# The caller's flags come last, so that they take precedence. -pgo=auto stands for the release's profile.
export GOFLAGS := $(SHARED_FLAGS) $(GOFLAGS)
CALLERS_PGO := $(patsubst -pgo=%,%,$(lastword $(filter -pgo=%,$(GOFLAGS))))
PGO ?= $(or $(filter-out auto,$(CALLERS_PGO)),cmd/serialspan/release.pgo)

# A Go before 1.21 cannot fetch a newer one, and says nothing that helps.
OLD := $(shell $(GO) version 2>/dev/null | grep -oE 'go1\.(1?[0-9]|20)(\.[0-9]+)? ')
ifneq ($(OLD),)
$(error $(OLD)is too old, SerialSpan needs 1.27; install it from https://go.dev/doc/install or Debian's backports)
endif

.PHONY: help build demo release push publish gate test test-change test-all stress soak lint tidy fuzz cover bench bench-compare clean

help: ## list these targets
	@sed -n 's/^\([a-z-]*\):.*## /\1\t/p' $(MAKEFILE_LIST) | expand -t 20

# The profile is not named default.pgo, because go test ./... would then compile every package a second time.
# The program speaks only HTTP/1.1, and the tag omits 0.5 MB of code for HTTP/2. deploy/release repeats it.
build: GOFLAGS := -tags=nethttpomithttp2 $(GOFLAGS)
build: ## build bin/serialspan as a static, stripped and reproducible binary; PGO=off compiles faster
	@$(GO) build -pgo=$(PGO) -ldflags '-s -w -X main.release=$(VERSION) -X main.built=$(BUILT)' -o $(PROGRAM) ./cmd/serialspan

# Without PGO the build is quicker, and make test can reuse the compiled packages.
demo: ## run a demo with three agents, simulated devices and two network faults; Ctrl-C stops it
	@echo 'Building the demo. The first build takes about two minutes.'
	@$(GO) build -ldflags '-s -w -X main.release=$(VERSION)' -o $(DEMO) ./cmd/serialspan
	@$(DEMO) demo --outage

release: ## build the packages, images and archives of CHANGELOG.md's newest release into dist/
	@rm -rf dist
	@$(RELEASE)

push: ## upload the images and the Helm chart from dist/ to REGISTRY=HOST[:PORT][/OWNER]
	@$(if $(REGISTRY)$(GITHUB_REPOSITORY),,$(error name the registry: make push REGISTRY=192.168.1.10:5000))
	@$(RELEASE) -push

publish: push ## run push, then create the GitHub release TAG=v1.2.3 from the files in dist/
	@gh release create '$(TAG)' --verify-tag --title 'SerialSpan $(TAG:v%=%)' --notes-file dist/RELEASE_NOTES.md dist/*

gate: ## run lint, test and test-change, as CI does; a skipped test counts as a failure
	@./.ci/run

test: ## run the quick tests, which need only Go; PAUSE=2.5s pauses them as make stress does
	@echo 'Compiling the test runner.'
	@$(GO) run ./tests/internal/gate -pause='$(or $(PAUSE),0)' test

test-change: ## run the part of test-all that CI runs for every commit; also needs root and accepts LANE
	@./tests/with-tools $(GO) run ./tests/internal/gate change '$(LANE)'

test-all: ## run every test that make test omits; needs root on Debian; LANE=NAME selects one lane
	@./tests/with-tools $(GO) run ./tests/internal/gate all '$(LANE)'

stress: ## repeat the tests RUN=NAME,NAME for up to five minutes, under CPU load and with pauses of PAUSE (default 2.5s)
	@./tests/with-tools $(GO) run ./tests/internal/gate -pause='$(or $(PAUSE),2.5s)' stress '$(RUN)'

soak: ## repeat the randomised tests with new seeds for the duration SOAK (default 30m)
	@./tests/with-tools $(GO) run ./tests/internal/gate soak $(SOAK)

lint: ## check the code with gofmt, vet, staticcheck, govulncheck, actionlint, ShellCheck, Ruff and ESLint, and check that make tidy is not due
	@./tests/lint

# The root module comes first, because the Kubernetes module depends on it.
tidy: ## update go.mod and go.sum of the modules that a release is built from
	@for module in . cmd/serialspan-kube deploy/release; do $(GO) -C $$module mod tidy || exit; done

fuzz: ## run each fuzz target for the duration FUZZ (default 30s)
	@$(GO) run ./tests/internal/gate fuzz '$(FUZZ)'

# Filters a list of packages. The exceptions are supportFolders in tests/internal/gate.
OMIT_END_TO_END = awk '!/\/tests(\/[^\/]+)?$$/ || /\/(arch|bench|need|scope|seeds|wait)$$/'

cover: ## print each package's lines of code, exported names, lines of tests and test coverage
	@{ SERIALSPAN_TEST_ALL=1 $(GO) test -cover $$($(GO) list ./... | $(OMIT_END_TO_END)) || echo FAIL; } 2>&1 | $(GO) run ./tests/internal/cover

bench: ## benchmark against ser2net, socat and wireguard-go; accepts ROUNDS=5, PARTS=NAME, CHAINS=NAME and QUICK=1
	@ROUNDS="$(ROUNDS)" CHAINS="$(CHAINS)" QUICK="$(QUICK)" PARTS="$(PARTS)" MEMBERS="$(MEMBERS)" ./tests/bench/run measure

bench-compare: ## benchmark this tree against BASE=REVISION, and report regressions that exceed the noise
	@ROUNDS="$(ROUNDS)" CHAINS="$(CHAINS)" QUICK="$(QUICK)" PARTS="$(PARTS)" MEMBERS="$(MEMBERS)" ./tests/bench/run compare "$(BASE)"

clean: ## delete bin/ and dist/
	@rm -rf bin dist

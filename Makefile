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
export CGO_ENABLED := 0
export GOFLAGS     += -trimpath -buildvcs=false

# A Go before 1.21 cannot fetch a newer one, and says nothing that helps.
OLD := $(shell $(GO) version 2>/dev/null | grep -oE 'go1\.(1?[0-9]|20)(\.[0-9]+)? ')
ifneq ($(OLD),)
$(error $(OLD)is too old, SerialSpan needs 1.26; install it from https://go.dev/doc/install or Debian's backports)
endif

.PHONY: help build demo release push publish gate test test-change test-all stress soak lint fuzz cover bench bench-compare clean

help: ## list the targets
	@sed -n 's/^\([a-z-]*\):.*## /\1\t/p' $(MAKEFILE_LIST) | expand -t 20

build: ## build bin/serialspan: static, stripped, the same bytes for the same commit
	@$(GO) build -ldflags '-s -w -X main.release=$(VERSION) -X main.built=$(BUILT)' -o $(PROGRAM) ./cmd/serialspan

# Without PGO the build is quicker, and make test can reuse the compiled packages.
demo: ## run three agents with simulated devices and two network faults, until Ctrl-C
	@echo 'Building the demo. The first build takes about two minutes.'
	@$(GO) build -pgo=off -ldflags '-s -w -X main.release=$(VERSION)' -o $(DEMO) ./cmd/serialspan
	@$(DEMO) demo --outage

release: ## build packages, images and archives of CHANGELOG.md's newest release in dist/
	@rm -rf dist
	@$(RELEASE)

push: ## put the images and the chart of dist/ into REGISTRY=HOST[:PORT][/OWNER]
	@$(if $(REGISTRY)$(GITHUB_REPOSITORY),,$(error name the registry: make push REGISTRY=192.168.1.10:5000))
	@$(RELEASE) -push

publish: push ## push, and make the GitHub release TAG=v1.2.3 of dist/
	@gh release create '$(TAG)' --verify-tag --title 'SerialSpan $(TAG:v%=%)' --notes-file dist/RELEASE_NOTES.md dist/*

gate: ## what CI runs: lint, test and test-change; no test may skip
	@./.ci/run

test: ## the tests that need only Go
	@$(GO) run ./tests/internal/gate test

test-change: ## the part of test-all that CI runs for each change, as root on Debian; or one LANE=NAME
	@./tests/with-tools $(GO) run ./tests/internal/gate change '$(LANE)'

test-all: ## all other tests, as root on Debian: race detector, hosts, virtual machines, Kubernetes; or one LANE=NAME
	@./tests/with-tools $(GO) run ./tests/internal/gate all '$(LANE)'

stress: ## the tests RUN=NAME,NAME again and again beside busy loops, for five minutes at most
	@./tests/with-tools $(GO) run ./tests/internal/gate stress '$(RUN)'

soak: ## the tests with fresh seeds, again and again for SOAK=30m
	@./tests/with-tools $(GO) run ./tests/internal/gate soak $(SOAK)

lint: ## gofmt, vet, staticcheck, govulncheck, actionlint
	@./tests/lint

fuzz: ## each fuzz target of each module for FUZZ=30s
	@$(GO) run ./tests/internal/gate fuzz '$(FUZZ)'

cover: ## a table per package: lines, exported names, lines of tests, coverage
	@{ SERIALSPAN_TEST_ALL=1 $(GO) test -cover $$($(GO) list ./... | grep -v '/tests$$') || echo FAIL; } 2>&1 | $(GO) run ./tests/internal/cover

bench: ## next to ser2net, socat and wireguard-go: ROUNDS=5 CHAINS=… QUICK=1 (docs/performance.md)
	@ROUNDS="$(ROUNDS)" CHAINS="$(CHAINS)" QUICK="$(QUICK)" PARTS="$(PARTS)" MEMBERS="$(MEMBERS)" ./tests/bench/run measure

bench-compare: ## this tree next to BASE=revision, in turns: what is worse by more than the noise
	@ROUNDS="$(ROUNDS)" CHAINS="$(CHAINS)" QUICK="$(QUICK)" PARTS="$(PARTS)" MEMBERS="$(MEMBERS)" ./tests/bench/run compare "$(BASE)"

clean: ## remove what was built
	@rm -rf bin dist

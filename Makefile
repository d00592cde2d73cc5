# make demo and make test need only Go and make. See README.md and CONTRIBUTING.md.

# The commit is added here, too, because Go may be set to leave it out of programs.
RELEASE := $(shell cat cmd/meshswarm/VERSION)
COMMIT := $(shell git describe --always --exclude '*' --abbrev=7 --dirty=.dirty 2>/dev/null)
VERSION := $(RELEASE)$(and $(filter %-dev,$(RELEASE)),$(COMMIT),+$(COMMIT))
STATICCHECK := honnef.co/go/tools/cmd/staticcheck@v0.8.2
ACTIONLINT := github.com/rhysd/actionlint/cmd/actionlint@v1.7.12
GOVULNCHECK := golang.org/x/vuln/cmd/govulncheck@v1.11.0
MODULES := . tools/dist integration/bench sched/swarmkitbench

# The compiler is faster if it collects garbage only at a limit. -toolexec keeps that from the tests, and does not affect
# the build cache. Go runs a compiler on each processor, so machines with more than four keep the frugal default.
LAZY_GC := '-toolexec=env GOGC=off GOMEMLIMIT=512MiB'
TOOLEXEC := $(and $(filter 1 2 3 4,$(shell nproc 2>/dev/null)),$(LAZY_GC))
USER_GOFLAGS := $(filter-out -trimpath -gcflags=%,$(subst $(LAZY_GC),,$(shell go env GOFLAGS)))

# The same settings for all that is built here, so that each package is compiled once, and once more for the race
# detector. Nothing here needs a debugger's tables.
export GOFLAGS := $(strip $(TOOLEXEC) $(USER_GOFLAGS)) -trimpath -gcflags=all=-dwarf=false

.PHONY: help demo build check test lint engine setup images test-all test-long stress sim chaos upgrade
.PHONY: rows vm vm-lsm vm-nfs vm-arm64 bench dist audit clean laptop windows

# It prints the comments that begin with "##".
help:
	@sed -n 's/^## \{0,1\}//p' Makefile

## make demo        start three nodes, deploy the example, show failures and recovery
demo:
	scripts/demo.sh

## make build       bin/meshswarm, one static binary
build:
	CGO_ENABLED=0 go build -trimpath -ldflags '-s -w -X main.version=$(VERSION)' -o bin/meshswarm ./cmd/meshswarm

## make check       the house rules, go vet, and the unit tests that need no engine
check:
	@scripts/test/run.sh check

## make test        the house rules, unit tests, command scripts, and a swarm of three nodes; needs only Go and make
test:
	@scripts/test/run.sh test

## make lint        gofmt, go vet, staticcheck, actionlint, eslint, tsc and shellcheck
lint:
	@unformatted=$$(gofmt -l $$(git ls-files '*.go')); [ -z "$$unformatted" ] || { echo "gofmt -w $$unformatted"; exit 1; }
	scripts/lint.sh
	CGO_ENABLED=0 go run $(ACTIONLINT) .github/workflows/*.yml
	for m in $(MODULES); do (cd $$m && export CGO_ENABLED=0 && go vet ./... && go run $(STATICCHECK) ./...) || exit; done

## make engine      start the engine for labs (go test ./integration/AREA -run .); scripts/engine.sh stop ends it
engine: build
	scripts/engine.sh start

##
## Longer tests, most of them as root:

## make setup       install what they need, and start Docker
setup:
	@scripts/tools.sh && scripts/setup.sh

## make images      make the example images for the engine or node at DOCKER_HOST
images:
	go run ./integration/internal/images/load

## make rows        the table of tests; ROWS='NAME…' lists the tests of some rows
rows:
	@set -f; CGO_ENABLED=0 go run ./tools/testrunner list $(ROWS)

## make test-all    the rows that have not passed on the last commit, in a fresh checkout; ROWS='NAME…' chooses some
test-all:
	@set -f; scripts/test/rows.sh $(or $(ROWS),all)

## make test-long   the same, with more repetitions and new random cases
test-long:
	@set -f; MESHSWARM_TEST_LONG=1 scripts/test/rows.sh $(or $(ROWS),all)

## make stress      the unit tests, shuffled and under load; ROUNDS=N PACKAGES='./raft ./sched'
stress:
	@scripts/test/run.sh stress

SIM ?= -agents 1000 -tasks 20000

## make sim         the control loop with 1,000 simulated nodes; SIM='-agents 100 -tasks 2000'
sim:
	GOGC=200 go test ./integration/sim -run TestControlLoop -count 1 -timeout 60m -v -args -strict -downlink 100 -patience 10m -report RESULTS.md $(SIM)

ON_DOCKER := MESHSWARM_TEST_ENGINE=$(or $(MESHSWARM_TEST_ENGINE),unix:///var/run/docker.sock)

FAULTS ?= 100
SEED ?= 1

## make chaos       two swarms under load, with 100 random faults each; FAULTS=N SEED=N
chaos: build
	scripts/setup.sh && go run ./integration/internal/images/load
	$(ON_DOCKER) CGO_ENABLED=0 go test ./integration/chaos -run . -count 1 -timeout 0 -v -args -faults $(FAULTS) -seed $(SEED)

## make upgrade     from the last release to this one, node by node, with every change at every step
upgrade: build
	scripts/setup.sh && go run ./integration/internal/images/load && scripts/release/build-last.sh >/dev/null
	$(ON_DOCKER) CGO_ENABLED=0 go test ./integration/upgrade -run TestUpgrade -count 1 -timeout 30m -v -args -whole-upgrade

## make vm          a node under systemd in a virtual machine; also vm-lsm (AppArmor, SELinux), vm-nfs, vm-arm64
vm:
	$(MAKE) dist ARCHS=amd64 LAPTOPS=
	scripts/vm/run.sh

vm-lsm:
	$(MAKE) dist ARCHS=amd64 LAPTOPS=
	LSM=apparmor scripts/vm/run.sh scripts/vm/apparmor.sh
	LSM=selinux scripts/vm/run.sh scripts/vm/selinux.sh

vm-nfs:
	$(MAKE) dist ARCHS=amd64 LAPTOPS=
	NFS=1 scripts/vm/run.sh scripts/vm/nfs.sh

vm-arm64:
	$(MAKE) dist ARCHS=arm64 LAPTOPS=
	scripts/vm/arm64.sh

##
## Benchmarks and releases:

## make bench       the data plane beside its peers, as root; BENCH=-short for one quick round
bench: bench-dataplane

## make bench-help  list all benchmarks and their options; make bench-NAME runs one
bench-%:
	@scripts/bench/run.sh $* $(BENCH)

ARCHS ?= amd64 arm64
LAPTOPS ?= darwin/arm64 darwin/amd64 windows/amd64

## make dist        a release in bin/dist; ARCHS and LAPTOPS choose the platforms, KEY=FILE signs it
dist:
	cd tools/dist && CGO_ENABLED=0 go run -trimpath . -version $(VERSION) -laptops '$(LAPTOPS)' $(if $(KEY),-key $(abspath $(KEY))) $(ARCHS)

## make audit       known vulnerabilities in Go and the dependencies; AUDIT='-db URL' names another database
audit:
	@CGO_ENABLED=0 go run ./tools/advisories '$(MODULES)' go run $(GOVULNCHECK) $(AUDIT)

## make clean       remove bin
clean:
	rm -rf bin

# The binary of macOS and Windows, which has no node, built for Linux. integration/laptop uses it.
laptop:
	CGO_ENABLED=0 go build -tags laptop -trimpath -ldflags '-s -w -X main.version=$(VERSION)' -o bin/meshswarm-laptop \
		./cmd/meshswarm

# integration/systemd runs this binary under Wine.
windows:
	CGO_ENABLED=0 GOOS=windows GOARCH=amd64 go build -trimpath -ldflags '-s -w -X main.version=$(VERSION)' \
		-o bin/meshswarm.exe ./cmd/meshswarm

# make demo and make test need only Go and make. See README.md and CONTRIBUTING.md.

# The commit is added here, too, because Go may be set to leave it out of programs.
RELEASE := $(shell cat cmd/meshswarm/VERSION)
COMMIT := $(shell git describe --always --exclude '*' --abbrev=7 --dirty=.dirty 2>/dev/null)
VERSION := $(RELEASE)$(and $(filter %-dev,$(RELEASE)),$(COMMIT),+$(COMMIT))
STATICCHECK := honnef.co/go/tools/cmd/staticcheck@v0.8.2
ACTIONLINT := github.com/rhysd/actionlint/cmd/actionlint@v1.7.12
GOVULNCHECK := golang.org/x/vuln/cmd/govulncheck@v1.10.0
MODULES := . tools/dist integration/bench sched/swarmkitbench

# The compiler is faster if it collects garbage only at a limit. -toolexec keeps that from the tests, and does not affect
# the build cache. Go runs a compiler on each processor, so machines with more than four keep the frugal default.
LAZY_GC := '-toolexec=env GOGC=off GOMEMLIMIT=512MiB'
TOOLEXEC := $(and $(filter 1 2 3 4,$(shell nproc 2>/dev/null)),$(LAZY_GC))
USER_GOFLAGS := $(filter-out -trimpath -gcflags=%,$(subst $(LAZY_GC),,$(shell go env GOFLAGS)))

# The same settings for all that is built here, so that each package is compiled once, and once more for the race
# detector. Nothing here needs a debugger's tables.
export GOFLAGS := $(strip $(TOOLEXEC) $(USER_GOFLAGS)) -trimpath -gcflags=all=-dwarf=false

.PHONY: help setup build laptop windows dist images engine demo check test stress test-ci test-all test-long lint audit sim chaos upgrade vm vm-lsm vm-nfs vm-arm64 bench bench-sched bench-managers bench-engines bench-relay bench-sites bench-memory bench-overload bench-idle bench-small bench-builds bench-logs clean

help:
	@echo "make demo    start three nodes, deploy the example, show failures and recovery; needs no container engine"
	@echo "make check   the house rules, go vet, and the unit tests that need no engine"
	@echo "make test    house rules, unit tests, command scripts and a swarm of three nodes; needs only Go and make"
	@echo "make stress  the unit tests, shuffled and under load, with their failure rates; ROUNDS=N PACKAGES='./raft ./sched'"
	@echo "make test-all   all tests with every engine and account, and the race detector; as root, installs what it needs"
	@echo "make test-all RESUME=1  only the stages that have not passed yet; also for test-long"
	@echo "make test-long  like test-all, with more repetitions and new random cases"
	@echo "make sim     the whole control loop with 1,000 simulated nodes and 20,000 tasks; SIM='-agents 100 -tasks 2000' for others"
	@echo "make chaos   two swarms under load, with 100 random faults each (as root); FAULTS=N SEED=N for others"
	@echo "make upgrade a swarm goes from the last release to this one, node by node, under changes"
	@echo "make vm      a node without a container engine under systemd, in a virtual machine"
	@echo "make vm-lsm  the set-up for AppArmor, firewalld and SELinux, in virtual machines"
	@echo "make vm-nfs  two nodes that share a home on NFS, through a loss of power, in a virtual machine"
	@echo "make vm-arm64  the arm64 binary with two nodes and a service, on an emulated processor"
	@echo "make go-install  tasks and volumes with a binary from a plain go install, on both engines; as root"
	@echo "make build   bin/meshswarm, one static binary"
	@echo "make dist    bin/dist, a release: binaries, packages, an image, install.sh; ARCHS and LAPTOPS choose the platforms, KEY=FILE signs it"
	@echo "make setup   install what make test-all needs, and start Docker; as root"
	@echo "make images  make the example images, without a registry, for the engine or node at DOCKER_HOST"
	@echo "make engine  start the built-in engine for labs by hand (go test ./integration/AREA -run .); scripts/engine.sh stop ends it"
	@echo "make lint    gofmt, go vet, staticcheck, actionlint; eslint, tsc and shellcheck for new JavaScript and scripts"
	@echo "make audit   known vulnerabilities in Go and the dependencies (govulncheck); needs the network"
	@echo "make bench   the data plane beside its peers, as root; BENCH=-short for one quick round"
	@echo "make bench-sched  the scheduler and swarmkit's on the same loads; BENCH=\"-long -huge\" for the large ones, too"
	@echo "make bench-managers  kill the leader of three managers 50 times; the result goes into docs/reference/measurements.md"
	@echo "make bench-engines  the built-in engine beside Docker, as root; the result goes into docs/reference/measurements.md"
	@echo "make bench-relay    a path through a manager beside the direct one, as root; the result goes there, too"
	@echo "make bench-builds   builds beside \`docker build\`, and an edit beside Compose, as root; it prints tables"
	@echo "make bench-logs     search 1 GB of kept logs beside \`zstdcat | grep\`, and what keeping costs a task; it prints tables"
	@echo "make bench-sites    sites beside Caddy, nginx and Traefik, as root; the result goes there, too"
	@echo "make bench-memory   what slow downloads and idle clients cost, and a manager in 512 MiB under ten times its budget; as root"
	@echo "make bench-overload a stalled leader, slow disks and starved nodes, throttled by control groups (v1); as root"
	@echo "make bench-idle     what idle swarms, tasks and health checks cost, beside the last release and Docker; as root; ONLY=empty WINDOW=1m"
	@echo "make bench-small    100 services on three nodes with 1 GiB and a quarter of a core, under deploys; as root; LASTS=30m"
	@echo "make clean   remove bin"

setup:
	@scripts/tools.sh && scripts/setup.sh

build:
	CGO_ENABLED=0 go build -trimpath -ldflags '-s -w -X main.version=$(VERSION)' -o bin/meshswarm ./cmd/meshswarm

# The binary of macOS and Windows, which has no node, built for Linux. integration/laptop uses it.
laptop:
	CGO_ENABLED=0 go build -tags laptop -trimpath -ldflags '-s -w -X main.version=$(VERSION)' -o bin/meshswarm-laptop \
		./cmd/meshswarm

# integration/systemd runs this binary under Wine.
windows:
	CGO_ENABLED=0 GOOS=windows GOARCH=amd64 go build -trimpath -ldflags '-s -w -X main.version=$(VERSION)' \
		-o bin/meshswarm.exe ./cmd/meshswarm

ARCHS ?= amd64 arm64
LAPTOPS ?= darwin/arm64 darwin/amd64 windows/amd64

dist:
	cd tools/dist && CGO_ENABLED=0 go run -trimpath . -version $(VERSION) -laptops '$(LAPTOPS)' $(if $(KEY),-key $(abspath $(KEY))) $(ARCHS)

images:
	go run ./integration/internal/images/load

engine: build
	scripts/engine.sh start

demo:
	scripts/demo.sh

check:
	@scripts/test/run.sh check

test:
	@scripts/test/run.sh test

stress:
	@scripts/test/run.sh stress

# The second half of .ci/run.
test-ci:
	@scripts/test/run.sh ci

test-all:
	@scripts/test/run.sh all

test-long:
	@scripts/test/run.sh long

SIM ?= -agents 1000 -tasks 20000

sim:
	GOGC=200 go test ./integration/sim -run TestControlLoop -count 1 -timeout 60m -v -args -strict -downlink 100 -patience 10m -report RESULTS.md $(SIM)

ON_DOCKER := MESHSWARM_TEST_ENGINE=$(or $(MESHSWARM_TEST_ENGINE),unix:///var/run/docker.sock)

FAULTS ?= 100
SEED ?= 1

chaos: build
	scripts/setup.sh && go run ./integration/internal/images/load
	$(ON_DOCKER) CGO_ENABLED=0 go test ./integration/chaos -run . -count 1 -timeout 0 -v -args -faults $(FAULTS) -seed $(SEED)

lint:
	@unformatted=$$(gofmt -l $$(git ls-files '*.go')); [ -z "$$unformatted" ] || { echo "gofmt -w $$unformatted"; exit 1; }
	scripts/lint.sh
	CGO_ENABLED=0 go run $(ACTIONLINT) .github/workflows/*.yml
	for m in $(MODULES); do (cd $$m && export CGO_ENABLED=0 && go vet ./... && go run $(STATICCHECK) ./...) || exit; done

# AUDIT='-db URL' names another database.
audit:
	@CGO_ENABLED=0 go run ./tools/advisories '$(MODULES)' go run $(GOVULNCHECK) $(AUDIT)

# Every change at every step, and steps back; the tests do a shorter round.
upgrade: build
	scripts/setup.sh && go run ./integration/internal/images/load && scripts/release/build-last.sh >/dev/null
	$(ON_DOCKER) CGO_ENABLED=0 go test ./integration/upgrade -run TestUpgrade -count 1 -timeout 30m -v -args -whole-upgrade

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

.PHONY: go-install
go-install:
	scripts/test/go-install.sh

bench: build
	scripts/bench/dataplane.sh $(BENCH)

bench-sched:
	go test -run - -bench Schedule -benchtime 3x ./sched
	cd sched/swarmkitbench && go vet ./... && go test -run - -bench . -benchtime 1x -timeout 2h . $(BENCH)

KILLS ?= 50

bench-managers: build
	CGO_ENABLED=0 go test ./integration/managers -run - -bench LeaderDeath -benchtime $(KILLS)x -timeout 30m \
		-args -results docs/reference/measurements.md

ROUNDS ?= 7

bench-engines: build
	go run ./integration/internal/images/load $(patsubst %,meshswarm-example/%:1,load nginx postgres probe redis)
	CGO_ENABLED=0 go test ./integration/engines -run - -bench Engines -benchtime $(ROUNDS)x -timeout 60m -v \
		-args -results docs/reference/measurements.md

bench-builds: build
	scripts/setup.sh && scripts/tools.sh && sh integration/builds/testdata/debian.sh bin/images/debian
	scripts/tools.sh docker-compose && go run ./integration/internal/images/load -make meshswarm-example/shell:1
	CGO_ENABLED=0 go test ./integration/builds -run - -bench 'Builds|Edit' -benchtime 1x -timeout 40m -v -args $(BENCH)

bench-logs: engine
	CGO_ENABLED=0 MESHSWARM_TEST_ENGINE=$${MESHSWARM_TEST_ENGINE:-unix:///tmp/meshswarm-engine-$$(id -u)/node/engine/engine.sock} \
		go test ./integration/services -run - -bench Logs -benchtime 1x -timeout 60m -v -args $(BENCH)

bench-relay: build
	scripts/setup.sh && scripts/tools.sh && go run ./integration/internal/images/load $(patsubst %,meshswarm-example/%:1,load probe)
	CGO_ENABLED=0 go test ./integration/firewalls -run - -bench Relay -benchtime 1x -timeout 30m -v \
		-args -results docs/reference/measurements.md

bench-sites: build
	scripts/tools.sh wrk:wrk h2load:nghttp2-client nginx:nginx knotd:knot
	[ -x bin/proxies/bin/traefik ] || ! command -v micromamba >/dev/null || micromamba create -y -p $(CURDIR)/bin/proxies -c conda-forge traefik caddy
	go run ./integration/internal/images/load $(patsubst %,meshswarm-example/%:1,nginx probe site tools)
	PATH="$(CURDIR)/bin/proxies/bin:$$PATH" CGO_ENABLED=0 go test ./integration/traffic -run - -bench Sites \
		-benchtime 5x -timeout 45m -v -args -results docs/reference/measurements.md

bench-memory: build
	go run ./integration/internal/images/load meshswarm-example/site:1
	CGO_ENABLED=0 go test ./integration/traffic -run - -bench 'SlowDownloads|Overload|IdleClients' -benchtime 1x -timeout 40m -v

bench-overload: build
	go run ./integration/internal/images/load -make meshswarm-example/tools:1
	CGO_ENABLED=0 go test -p 1 ./integration/managers ./integration/nodes -run - -benchtime 1x -timeout 30m \
		-bench 'StalledLeader|SlowDisks|KilledNode|ThrottledNodes'

# ONLY selects among empty, 10-services, 100-services and task. Only a whole run with the default windows is recorded.
bench-idle: build
	scripts/setup.sh && scripts/release/build-last.sh >/dev/null
	CGO_ENABLED=0 go test ./integration/nodes -run - -bench 'Idle/$(ONLY)' -benchtime 1x -timeout 0 -v -args \
		$(if $(WINDOW),-window $(WINDOW)) $(if $(ONLY)$(WINDOW)$(BENCH),$(BENCH),-results docs/reference/measurements.md)

bench-small: build
	CGO_ENABLED=0 go test ./integration/nodes -run - -bench SmallMachines -benchtime 1x -timeout 0 -v -args \
		$(if $(LASTS),-lasts $(LASTS),-results docs/reference/measurements.md)

clean:
	rm -rf bin

# make demo and make test do everything; the other targets are their parts. See README.md and CONTRIBUTING.md.

# The commit is added here, too, because Go may be set to leave it out of programs.
RELEASE := $(shell cat cmd/meshswarm/VERSION)
COMMIT := $(shell git describe --always --exclude '*' --abbrev=7 --dirty=.dirty 2>/dev/null)
VERSION := $(RELEASE)$(and $(filter %-dev,$(RELEASE)),$(COMMIT),+$(COMMIT))
STATICCHECK := honnef.co/go/tools/cmd/staticcheck@v0.8.2

.PHONY: help setup build dist images demo test test-long lint sim upgrade vm vm-lsm vm-arm64 bench bench-sched bench-managers bench-engines bench-relay clean

help:
	@echo "make demo    start three nodes, deploy the example, show failures and recovery; needs no container engine"
	@echo "make test    the tests, the integration tests with a Docker engine among them"
	@echo "make test-long  the same, with the long forms that make test leaves out"
	@echo "make sim     the whole control loop with 1,000 simulated nodes and 20,000 tasks; SIM='-agents 100 -tasks 2000' for others"
	@echo "make upgrade a swarm goes from the released version to this one, node by node, under changes"
	@echo "make vm      a node without a container engine under systemd, in a virtual machine"
	@echo "make vm-lsm  the set-up for AppArmor, firewalld and SELinux, in virtual machines"
	@echo "make vm-arm64  the arm64 program with two nodes and a service, on an emulated processor"
	@echo "make go-install  the main job with a program from a plain go install, on both engines; as root"
	@echo "make build   bin/meshswarm, one static program"
	@echo "make dist    bin/dist, a release: programs, packages, an image, install.sh; KEY=FILE signs it"
	@echo "make setup   make sure that a Docker engine is reachable (installs and starts one if it may)"
	@echo "make images  make the example images, without a registry, for the engine or node at DOCKER_HOST"
	@echo "make lint    gofmt, go vet, staticcheck"
	@echo "make bench   the data plane beside its peers, as root; BENCH=-short for one quick round"
	@echo "make bench-sched  the scheduler and swarmkit's on the same loads; BENCH=\"-long -huge\" for the large ones, too"
	@echo "make bench-managers  kill the leader of three managers 50 times; the result goes into docs/measurements.md"
	@echo "make bench-engines  the built-in engine beside Docker, as root; the result goes into docs/measurements.md"
	@echo "make bench-relay    a way through a manager beside the direct one, as root; the result goes there, too"
	@echo "make clean   remove bin"

setup:
	@scripts/setup.sh

build:
	CGO_ENABLED=0 go build -trimpath -ldflags '-s -w -X main.version=$(VERSION)' -o bin/meshswarm ./cmd/meshswarm

ARCHS ?= amd64 arm64

dist:
	cd dist && CGO_ENABLED=0 go run -trimpath . -version $(VERSION) $(if $(KEY),-key $(abspath $(KEY))) $(ARCHS)

images:
	go run ./integration/images/load

demo:
	scripts/demo.sh

test: build
	scripts/test.sh

test-long: build
	LONG=1 scripts/test.sh

SIM ?= -agents 1000 -tasks 20000

sim:
	GOGC=200 go test ./integration/sim -run TestControlLoop -count 1 -timeout 60m -v -args -slack 1 -downlink 100 -patience 10m -report RESULTS.md $(SIM)

lint:
	@unformatted=$$(gofmt -l $$(git ls-files '*.go')); [ -z "$$unformatted" ] || { echo "gofmt -w $$unformatted"; exit 1; }
	go vet ./...
	go run $(STATICCHECK) ./...
	cd dist && go vet . && go run $(STATICCHECK) .

# Every change at every step, and steps back; the tests do a shorter round.
upgrade: build
	scripts/setup.sh && go run ./integration/images/load && scripts/released.sh >/dev/null
	MESHSWARM_TEST_BINARY=$$PWD/bin/meshswarm go test ./integration -run TestUpgrade -count 1 -timeout 30m -v -args -whole-upgrade

vm:
	$(MAKE) dist ARCHS=amd64
	scripts/vm.sh

vm-lsm:
	$(MAKE) dist ARCHS=amd64
	LSM=apparmor scripts/vm.sh scripts/vm-apparmor-test.sh
	LSM=selinux scripts/vm.sh scripts/vm-selinux-test.sh

vm-arm64:
	$(MAKE) dist ARCHS=arm64
	scripts/vm-arm64.sh

.PHONY: go-install
go-install:
	scripts/test-go-install.sh

bench: build
	scripts/bench.sh $(BENCH)

bench-sched:
	go test -run - -bench Schedule -benchtime 3x ./sched
	cd sched/swarmkitbench && go vet ./... && go test -run - -bench . -benchtime 1x -timeout 2h . $(BENCH)

KILLS ?= 50

# In a network of its own, so that it can run beside a lab.
bench-managers: build
	go test -c -o bin/managers.test ./integration
	unshare $$([ "$$(id -u)" = 0 ] || echo --map-root-user) --net sh -c 'ip link set lo up && cd integration && \
		MESHSWARM_TEST_BINARY=$$PWD/../bin/meshswarm ../bin/managers.test -test.run - -test.bench LeaderDeath -test.benchtime $(KILLS)x \
		-test.timeout 30m -results ../docs/measurements.md'

ROUNDS ?= 7

bench-engines: build
	go run ./integration/images/load $(patsubst %,meshswarm-example/%:1,load nginx postgres probe redis)
	go test -c -o bin/engines.test ./integration
	unshare --net sh -c 'ip link set lo up && cd integration && MESHSWARM_TEST_BINARY=$$PWD/../bin/meshswarm \
		../bin/engines.test -test.run - -test.bench Engines -test.benchtime $(ROUNDS)x -test.timeout 60m -test.v \
		-results ../docs/measurements.md'

bench-relay: build
	scripts/setup.sh && scripts/tools.sh && go run ./integration/images/load $(patsubst %,meshswarm-example/%:1,load probe)
	MESHSWARM_TEST_BINARY=$$PWD/bin/meshswarm go test ./integration -run - -bench Relay -benchtime 1x -timeout 30m -v \
		-args -results ../docs/measurements.md

clean:
	rm -rf bin

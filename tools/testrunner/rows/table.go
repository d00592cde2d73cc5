package rows

import (
	"path"
	"strings"
)

// Table has all rows, in the order in which they run. Give a row about half of Limit on two cores, so that it also
// passes on a busy machine.
var Table = []Row{
	// CI: the README's two commands, and the tests that they leave out.
	{Name: "newcomer", CI: true, Turn: Exclusive, Script: script("bare.sh test demo")},
	{Name: "lint", CI: true, Turn: Idle, Needs: []Need{Tools}, Script: script("idle.sh make -s lint")},
	{Name: "skipped", CI: true, SkippedBy: "newcomer", Tests: Tests{AtOnce: 3}},
	{Name: "simulation", CI: true, Turn: Beside,
		Tests: Tests{Packages: labs("sim"), Args: words("-args -agents 60 -tasks 1000")}},
	{Name: "containers", CI: true, Turn: Beside,
		Tests: Tests{Packages: words("engine agent/worker/executor tools/dist")}},
	{Name: "race", CI: true, Turn: Beside, Setting: raced,
		Tests: Tests{Packages: words("netstack/... mesh/... raft/... agent/rpc/..."), Short: true}},

	// CI: a lab for each feature, on the built-in engine unless the engine is its subject.
	{Name: "load", CI: true, Turn: Exclusive, Setting: onBuiltin,
		Tests: Tests{Packages: labs("deploys traffic upgrade nodes"), Tagged: Alone}},
	{Name: "builds", CI: true, Setting: onBuiltin, // builds have a low priority, and starve beside other labs
		Tests: Tests{Packages: labs("builds")}},
	{Name: "projects", CI: true, Setting: onBuiltin, Tests: Tests{Packages: labs("projects systemd")}},
	{Name: "podman-joins", CI: true, Turn: Beside, Setting: ordinary(Docker),
		Tests: Tests{Packages: labs("engines"), Tagged: Mixed}},
	{Name: "labs-1", CI: true, Setting: onBuiltin, Tests: Tests{AtOnce: 5, Packages: labs(
		"volumes released firewalls runtimes traffic trust certificates faults upgrade recovery power clients guards",
		"attacks deploys")}},
	{Name: "labs-2", CI: true, Setting: onBuiltin, Tests: Tests{AtOnce: 5, Packages: labs(
		"manual managers services engines monitoring compat replication laptop nodes network operating sleep commands",
		"conformance")}},

	// CI: the main job on the other engines.
	{Name: "main-docker", CI: true, Turn: Exclusive, Setting: onDocker, Tests: basic("traffic")},
	{Name: "main-podman", CI: true, Turn: Exclusive, Setting: ordinary(Podman, mainJob...), Tests: basic("traffic")},
	{Name: "main-gvisor", CI: true, Turn: Exclusive, Setting: ordinary(GVisor, mainJob...), Tests: basic("traffic")},
	{Name: "main-closed", CI: true, Turn: Exclusive, Setting: ordinary(Closed, mainJob...), Tests: basic("traffic")},

	// Without privileges.
	{Name: "rootless-volumes-1", Setting: ordinary(Builtin), Tests: shortPart("volumes", 1, 3)},
	{Name: "rootless-volumes-2", Turn: Beside, Setting: ordinary(Builtin), Tests: shortPart("volumes", 2, 3)},
	{Name: "rootless-volumes-3", Turn: Beside, Setting: ordinary(Builtin), Tests: shortPart("volumes", 3, 3)},
	{Name: "rootless-labs", Setting: ordinary(Builtin),
		Tests: Tests{Packages: labs("engines upgrade services clients network"), Short: true, AtOnce: 3}},
	{Name: "rootless-builds", Setting: ordinary(Builtin), Tests: Tests{Packages: labs("builds"), Short: true}},
	{Name: "rootless-upgrade", Turn: Exclusive, Setting: ordinary(Builtin),
		Tests: Tests{Packages: labs("upgrade"), Tagged: Alone, Short: true}},
	{Name: "rootless-docker", Turn: Exclusive, Setting: ordinary(Docker), Tests: basic("traffic services")},
	{Name: "rootless-podman", Turn: Exclusive, Setting: ordinary(Podman, mainJob...), Tests: basic("engines")},
	{Name: "rootless-gvisor", Setting: ordinary(GVisor), Tests: basic("engines network")},
	{Name: "rootless-closed", Turn: Beside, Setting: ordinary(Closed), Tests: basic("network volumes")},
	{Name: "mixed", Setting: ordinary(Docker), Tests: Tests{Packages: labs("engines"), Tagged: Mixed}},

	// All labs on Docker.
	{Name: "docker-load", Turn: Exclusive, Setting: onDocker,
		Tests: Tests{Packages: labs("core deploys traffic upgrade nodes"), Tagged: Alone}},
	{Name: "docker-builds", Setting: onDocker, Tests: Tests{Packages: labs("builds")}},
	{Name: "docker-machines-1", Setting: onDocker, Needs: []Need{ServerImages}, Tests: part("systemd projects", 1, 3)},
	{Name: "docker-machines-2", Turn: Beside, Setting: onDocker, Needs: []Need{ServerImages},
		Tests: part("systemd projects", 2, 3)},
	{Name: "docker-machines-3", Turn: Beside, Setting: onDocker, Needs: []Need{ServerImages},
		Tests: part("systemd projects", 3, 3)},
	{Name: "docker-data", Setting: onDocker, Needs: []Need{ServerImages},
		Tests: Tests{Packages: labs("volumes replication power")}},
	{Name: "docker-releases", Setting: onDocker,
		Tests: Tests{Packages: labs("released upgrade compat manual"), AtOnce: 4}},
	{Name: "docker-faults", Setting: onDocker, Needs: []Need{ServerImages},
		Tests: Tests{Packages: labs("chaos recovery faults managers nodes"), AtOnce: 4}},
	{Name: "docker-network", Setting: onDocker, Needs: []Need{ServerImages}, Tests: Tests{AtOnce: 4,
		Packages: labs("firewalls traffic network guards certificates conformance attacks")}},
	{Name: "docker-engines", Setting: onDocker,
		Tests: Tests{Packages: labs("runtimes engines services"), AtOnce: 3}},
	{Name: "docker-commands", Setting: onDocker,
		Tests: Tests{Packages: labs("laptop deploys clients commands"), AtOnce: 4}},
	{Name: "docker-operation", Setting: onDocker,
		Tests: Tests{Packages: labs("trust monitoring sleep operating"), AtOnce: 4}},
	{Name: "postgres-wal", Setting: onDocker, Needs: []Need{NewestPostgres},
		Tests: Tests{Packages: labs("replication"), Tagged: Postgres, Args: words("-args -postgres newest -seed 2")}},
	{Name: "postgres-recipes", Turn: Beside, Setting: onDocker, Needs: []Need{NewestPostgres},
		Tests: Tests{Packages: labs("volumes"), Tagged: Postgres, Args: words("-args -newest-postgres")}},

	// Unit tests in their long forms.
	{Name: "race-agent", Setting: raced, Tests: Tests{Packages: words("agent/..."), AtOnce: 3}},
	{Name: "race-engine", Setting: raced, Tests: Tests{Packages: words("engine/..."), AtOnce: 3}},
	{Name: "race-network", Setting: raced,
		Tests: Tests{Packages: words("netstack/... mesh/... integration/dataplane"), AtOnce: 3}},
	{Name: "race-swarm", Setting: raced, Tests: Tests{Packages: labs("swarmtest")}},
	{Name: "race-others", Setting: raced, Tests: Tests{AtOnce: 3, Except: commands, Packages: words(
		"sched/... raft/... state/... secrets/... cmd/... internal/... tools/... integration/internal/...")}},
	{Name: "commands", Tests: Tests{Packages: commands}},
	{Name: "benchmarks", Tests: Tests{Packages: labs("bench/...")}},
	{Name: "unraced", Tests: Tests{Packages: words("./..."), Tagged: Unraced}},
	{Name: "fault-seeds", Tests: Tests{Packages: labs("swarmtest"), Tagged: FaultSeeds,
		Args: words("-args -seeds 100"), LongArgs: words("-seeds 500")}},
	{Name: "data-seeds", Turn: Beside, Tests: Tests{Packages: labs("swarmtest"), Tagged: DataSeeds,
		Args: words("-args -seeds 10"), LongArgs: words("-seeds 100")}},
	// With a limit of time instead of inputs, Go's fuzzer sometimes reports the limit itself as a failure.
	{Name: "fuzz", Tests: Tests{Packages: words("./..."), Tagged: Fuzzed,
		Args: words("-fuzztime 5000x -fuzzminimizetime 100x"), LongArgs: words("-fuzztime 100000x")}},
	{Name: "swarmkit", Script: words("go -C sched/swarmkitbench test -vet=off -run ^$ -bench /1000x1000-service",
		"-benchtime 1x")},

	// Other builds and systems.
	{Name: "laptop-binaries", Script: script("laptop.sh")},
	{Name: "laptop-commands", Setting: Setting{Build: ForLaptop},
		Tests: Tests{Packages: words("cmd/meshswarm"), Tagged: Laptop}},
	{Name: "cgo", Setting: Setting{Build: WithCgo}, Tests: Tests{Packages: words("cmd/meshswarm"), Tagged: Cgo}},
	{Name: "installed-docker", Setting: installed(onDocker), Tests: basic("volumes")},
	{Name: "installed-builtin", Turn: Beside, Setting: installed(ordinary(Builtin)), Tests: basic("volumes")},
	{Name: "installed-gvisor", Turn: Exclusive, Setting: installed(ordinary(GVisor)),
		Tests: basic("traffic volumes")},
	{Name: "demo-docker", Turn: Exclusive, Script: words("env CI=true scripts/demo.sh"), Needs: []Need{Dockerd}},
	{Name: "package", Turn: Exclusive, Script: script("dist.sh"), Setting: ordinary(Builtin), Needs: []Need{Debian12},
		Tests: basic("traffic upgrade")},
	{Name: "trixie-1", Turn: Exclusive, Setting: onDocker, Needs: []Need{Debian13},
		Tests: Tests{Packages: labs("systemd manual"), Tagged: Trixie, Part: 1, Of: 2}},
	{Name: "trixie-2", Turn: Exclusive, Setting: onDocker, Needs: []Need{Debian13},
		Tests: Tests{Packages: labs("systemd manual"), Tagged: Trixie, Part: 2, Of: 2}},
}

var (
	onBuiltin = Setting{Engine: Builtin}
	onDocker  = Setting{Engine: Docker}
	raced     = Setting{Build: WithRace}

	// mainJob are the images of the main job.
	mainJob = words("redis web")
	// commands do little at once, and start the binary or read files again and again, which is slow with the race
	// detector.
	commands = words("cmd/meshswarm cmd/internal/stack cmd/compose tools/house")
)

func ordinary(engine Engine, images ...string) Setting {
	return Setting{Engine: engine, Unprivileged: true, Images: images}
}

func installed(s Setting) Setting {
	s.Installed = true
	return s
}

func basic(areas string) Tests { return Tests{Packages: labs(areas), Tagged: Basic, Short: true} }

func part(areas string, number, of int) Tests {
	return Tests{Packages: labs(areas), Part: number, Of: of}
}

func shortPart(areas string, number, of int) Tests {
	tests := part(areas, number, of)
	tests.Short = true
	return tests
}

func words(lines ...string) []string { return strings.Fields(strings.Join(lines, " ")) }

func script(line string) []string { return words("scripts/test/" + line) }

// labs returns the packages of some areas of integration.
func labs(lines ...string) (packages []string) {
	for _, area := range words(lines...) {
		packages = append(packages, path.Join("integration", area))
	}
	return packages
}

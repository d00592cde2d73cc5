package rows

import "slices"

// Need is something that rows need. A run prepares it once.
type Need string

// The needs.
const (
	Tools          Need = "tools"
	Dockerd        Need = "dockerd"
	Programs       Need = "programs"
	Images         Need = "images"
	BuiltinEngine  Need = "builtin-engine"
	ServerImages   Need = "server-images"
	NewestPostgres Need = "newest-postgres"
	GoInstall      Need = "go-install"
	Debian12       Need = "debian-12"
	Debian13       Need = "debian-13"
)

// Preparation says how to meet a need.
type Preparation struct {
	After []Need
	// Do and Undo are shell commands, which run in the checkout. They get the variables ENGINE_DIR (Run.EngineDir) and
	// SCRATCH, a directory for this run. Undo runs at the end, even if Do has failed.
	Do, Undo string
	// Program is one that the run does not install. Without it, `make test-all` leaves out the rows with this need.
	Program string
}

const load = "go run ./integration/internal/images/load"

// Preparations has one for each need.
var Preparations = map[Need]Preparation{
	Tools: {Do: "scripts/tools.sh"},
	Dockerd: {
		After: []Need{Tools},
		Do:    `scripts/setup.sh answers || { touch "$SCRATCH/dockerd" && scripts/setup.sh; }`,
		Undo:  `[ ! -e "$SCRATCH/dockerd" ] || scripts/setup.sh stop`,
	},
	Programs: {Do: "make --no-print-directory build laptop && scripts/release/build-last.sh"},
	Images: {
		After: []Need{Dockerd},
		Do:    load + " && " + load + " -make meshswarm-example/{shell,applications,daemons,apt,languages,mail}:1",
	},
	BuiltinEngine: {
		After: []Need{Programs, Images},
		Do:    `scripts/engine.sh start "$ENGINE_DIR"`,
		Undo:  `scripts/engine.sh stop "$ENGINE_DIR"`,
	},
	ServerImages: {
		After: []Need{Images},
		Do:    load + " -make meshswarm-example/{prometheus,rabbitmq,servers,nameservers,django}:1",
	},
	NewestPostgres: {
		After: []Need{Images}, Do: load + " meshswarm-example/postgres-newest:1", Program: "micromamba",
	},
	GoInstall: {After: []Need{Tools}, Do: "scripts/test/go-install.sh"},
	Debian12:  {After: []Need{Tools}, Do: "scripts/test/dist.sh --prepare"},
	Debian13:  {After: []Need{Tools}, Do: "scripts/test/trixie.sh && make --no-print-directory windows"},
}

// AllNeeds returns the row's own needs, and those that its setting implies.
func (r Row) AllNeeds() []Need {
	needs := slices.Clone(r.Needs)
	if r.Script == nil {
		needs = append(needs, Programs, Dockerd)
	}
	if r.Setting.Engine != "" {
		needs = append(needs, Images)
	}
	if r.Setting.Engine == Builtin && !r.Setting.Unprivileged {
		needs = append(needs, BuiltinEngine)
	}
	if r.Setting.Installed {
		needs = append(needs, GoInstall)
	}
	return needs
}

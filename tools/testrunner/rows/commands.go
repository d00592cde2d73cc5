package rows

import (
	"fmt"
	"path"
	"slices"
	"strings"
)

// Command is a program with its arguments.
type Command struct {
	// Dir is its working directory, from the root of the checkout.
	Dir string
	// Env is added to the run's environment.
	Env  []string
	Args []string
}

// Run is what the commands of all rows have in common.
type Run struct {
	// Checkout is the absolute path of the tested files.
	Checkout string
	// EngineDir is the directory of root's built-in engine (scripts/engine.sh).
	EngineDir string
	// Guard is the command that starts each test program.
	Guard string
	// Long is set in `make test-long`.
	Long bool
}

// Commands returns what runs the row, given all tests of the repository.
func (r Row) Commands(run Run, all []Test) []Command {
	selected := r.Select(all)
	if r.Script != nil {
		args := slices.Clone(r.Script)
		for _, test := range selected {
			args = append(args, test.String())
		}
		return []Command{{Dir: ".", Args: args}}
	}

	var commands []Command
	if r.Tests.Tagged == Fuzzed {
		for _, target := range selected { // Go fuzzes one at a time
			commands = append(commands, r.GoTest(run, ".", "-run=^$", "-fuzz="+names(target), "./"+target.Dir))
		}
		return commands
	}

	for _, module := range distinct(selected, func(t Test) string { return t.Module }) {
		tests := slices.DeleteFunc(slices.Clone(selected), func(t Test) bool { return t.Module != module })
		args := r.filter(tests, all)
		for _, dir := range dirs(tests) {
			args = append(args, packageIn(module, dir))
		}
		commands = append(commands, r.GoTest(run, module, args...))
	}
	return commands
}

// packageIn returns how the go command, run in a module's directory, names the package in dir.
func packageIn(module, dir string) string {
	if module == "." {
		return "./" + dir
	}
	return "." + strings.TrimPrefix(dir, module)
}

// filter returns the flags that choose some tests of their packages. It always has -run, which labs need.
func (r Row) filter(selected, all []Test) []string {
	others := r.leftOut(selected, all)
	switch {
	case len(others) == 0:
		return []string{"-run=."}
	case len(others) < len(selected):
		return []string{"-run=.", "-skip=" + names(others...)}
	}
	return []string{"-run=" + names(selected...)}
}

// leftOut returns the other tests in the programs that have the selected ones.
func (r Row) leftOut(selected, all []Test) (others []Test) {
	hasDir, hasTest := map[string]bool{}, map[string]bool{}
	for _, test := range selected {
		hasDir[test.Dir] = true
		hasTest[test.String()] = true
	}

	for _, test := range all {
		if hasDir[test.Dir] && !hasTest[test.String()] && r.builds(test) {
			others = append(others, test)
		}
	}
	return others
}

// GoTest returns the command that runs tests of a module in the row's setting. selection has a filter, and packages.
func (r Row) GoTest(run Run, module string, selection ...string) Command {
	program := []string{"go", "test", "-exec=" + run.Guard}
	if r.Setting.Unprivileged {
		program = []string{"scripts/test/rootless.sh", string(r.Setting.Engine)}
	}

	flags := []string{"-json", "-vet=off", "-count=1", "-timeout=0", "-parallel=8"} // the row has the limit
	if r.Turn == Exclusive {
		flags = append(flags, "-p=1")
	} else if r.Tests.AtOnce != 0 {
		flags = append(flags, fmt.Sprint("-p=", r.Tests.AtOnce))
	}
	if r.Tests.Short {
		flags = append(flags, "-short")
	}
	switch r.Setting.Build {
	case WithRace:
		flags = append(flags, "-race")
	case ForLaptop:
		flags = append(flags, "-tags="+string(ForLaptop))
	}

	args := slices.Concat(program, flags, selection, r.Tests.Args)
	if run.Long {
		args = append(args, r.Tests.LongArgs...)
	}
	return Command{Dir: module, Env: r.environment(run), Args: args}
}

func (r Row) environment(run Run) []string {
	binary := "bin/meshswarm"
	if r.Setting.Installed {
		binary = "bin/installed/meshswarm"
	}
	env := []string{"MESHSWARM_TEST_STRICT=1", "MESHSWARM_TEST_BINARY=" + path.Join(run.Checkout, binary)}
	if r.CI {
		env = append(env, "MESHSWARM_TEST_ONCE=1")
	}

	switch {
	case r.Setting.Unprivileged:
		env = append(env, "IMAGES="+strings.Join(r.Setting.Images, " "))
	case r.Setting.Engine == Docker:
		env = append(env, "MESHSWARM_TEST_ENGINE=unix:///var/run/docker.sock")
	case r.Setting.Engine == Builtin:
		env = append(env, "MESHSWARM_TEST_ENGINE=unix://"+run.EngineDir+"/node/engine/engine.sock")
	}

	switch r.Setting.Build {
	case WithCgo:
		env = append(env, "CGO_ENABLED=1")
	case WithRace:
		env = append(env, "CGO_ENABLED=1", "GORACE=atexit_sleep_ms=0")
		if !run.Long {
			env = append(env, "RAPID_CHECKS=20") // `make test` gives each property its 100 cases; races show in fewer
		}
	}
	return env
}

// names returns a pattern that matches exactly the names of the tests.
func names(tests ...Test) string {
	return "^(" + strings.Join(distinct(tests, func(t Test) string { return t.Name }), "|") + ")$"
}

func dirs(tests []Test) []string { return distinct(tests, func(t Test) string { return t.Dir }) }

// distinct returns the tests' keys in the order of their first use.
func distinct(tests []Test, key func(Test) string) (keys []string) {
	seen := map[string]bool{}
	for _, test := range tests {
		if k := key(test); !seen[k] {
			seen[k] = true
			keys = append(keys, k)
		}
	}
	return keys
}

package rows

import (
	"go/build"
	"slices"
	"strings"
	"time"
)

// Limit is how long a row may take, without its preparations.
const Limit = 20 * time.Minute

// Engine is what a row's labs run their containers on. A row without labs has none.
type Engine string

// The engines.
const (
	Builtin Engine = "builtin"
	GVisor  Engine = "gvisor" // the built-in engine, with gVisor as its runtime
	Closed  Engine = "closed" // the built-in engine, where namespaces and mounts are forbidden
	Docker  Engine = "docker"
	Podman  Engine = "podman"
)

// Build is a way to compile tests. Its value is the build tag that it sets.
type Build string

// The builds, besides the ordinary one.
const (
	WithRace  Build = "race"
	WithCgo   Build = "cgo"
	ForLaptop Build = "laptop"
)

// Turn says when a row runs.
type Turn int

// The turns.
const (
	// Next begins when the rows above have ended.
	Next Turn = iota
	// Beside begins together with the row above. It is for rows that alone would leave a processor idle.
	Beside
	// Exclusive is like Next, and runs one package at a time, with no row Beside it. Only such a row has the tests that
	// are tagged Alone.
	Exclusive
	// Idle runs beside all rows below, on the processor time that they leave. Its limit counts from their end.
	Idle
)

// Row is a part of `make test-all` that can run by itself.
type Row struct {
	Name string
	// CI marks the rows of .ci/run. Their tests leave out repetitions (skiptest.Once and skiptest.NotInCI).
	CI   bool
	Turn Turn

	Tests   Tests
	Setting Setting

	// Script runs instead of `go test`. It gets the row's tests as further arguments, in the form DIR/NAME.
	Script []string
	// Needs is what it needs besides the programs, engines and images that its setting implies.
	Needs []Need
	// SkippedBy names a row above. This row runs the tests that `make test` has skipped there.
	SkippedBy string
}

// Tests says which tests a row runs, and how.
type Tests struct {
	// Packages are directories, in the order in which they begin. DIR/... has the packages at and below DIR in its
	// module, except those of labs.
	Packages []string
	Except   []string
	// Tagged selects only the tests with this tag.
	Tagged Tag
	// Part and Of divide the tests among several rows: this one has every Of-th test, beginning with number Part.
	Part, Of int

	// Short passes -short.
	Short bool
	// AtOnce is how many packages run at the same time. The default is one for each processor.
	AtOnce int
	// Args are flags of the test programs. In `make test-long`, LongArgs follow them.
	Args, LongArgs []string
}

// Setting is where a row's tests run.
type Setting struct {
	Engine Engine
	// Unprivileged runs the labs, their nodes and their engine under an ordinary account instead of root.
	Unprivileged bool
	// Images are the example images that an unprivileged engine gets. The default is all that labs expect.
	Images []string
	Build  Build
	// Installed tests the program that a plain `go install` builds.
	Installed bool
}

// Select returns the row's tests.
func (r Row) Select(all []Test) []Test {
	var selected []Test
	for _, pattern := range r.Tests.Packages {
		for _, test := range all {
			isExcepted := slices.ContainsFunc(r.Tests.Except, test.isIn)
			if test.isIn(pattern) && !isExcepted && r.suits(test) {
				selected = append(selected, test)
			}
		}
	}
	if r.Tests.Of == 0 {
		return selected
	}

	var share []Test
	for i := r.Tests.Part - 1; i < len(selected); i += r.Tests.Of {
		share = append(share, selected[i])
	}
	return share
}

func (t Test) isIn(pattern string) bool {
	dir, isTree := strings.CutSuffix(pattern, "/...")
	if !isTree {
		return t.Dir == pattern
	}

	isBelow := dir == "." || t.Dir == dir || strings.HasPrefix(t.Dir, dir+"/")
	inItsModule := t.Module == "." || t.Module == dir
	return isBelow && inItsModule && !t.isLab
}

// suits reports whether the row's setting and the test's tags agree.
func (r Row) suits(test Test) bool {
	switch {
	case !r.builds(test):
		return false
	case test.has(Alone) && r.Turn != Exclusive:
		return false
	case r.Tests.Tagged != "":
		return test.has(r.Tests.Tagged)
	case test.has(Mixed), test.has(Trixie):
		return false
	case test.has(OwnEngine) && r.Setting.Engine == Docker:
		return false
	case test.has(OnlyRoot) && r.Setting.Unprivileged:
		return false
	case test.has(Unraced) && r.Setting.Build == WithRace:
		return false
	}
	return true
}

// builds reports whether the row's build includes the test's file.
func (r Row) builds(test Test) bool {
	if test.constraint == nil {
		return true
	}

	set := []string{"linux", "unix", build.Default.GOARCH, string(r.Setting.Build)}
	set = append(set, build.Default.ReleaseTags...)
	if r.Setting.Build == WithRace {
		set = append(set, string(WithCgo))
	}
	return test.constraint.Eval(func(tag string) bool { return slices.Contains(set, tag) })
}

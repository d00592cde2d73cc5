package commands

import (
	"flag"
	"fmt"
	"testing"

	"github.com/meshswarm/meshswarm/integration/internal/lab"
)

var short = flag.Bool("short", false, "use small inputs and one round, and accept results that miss their goals")

// sized returns full, or small with -short.
func sized[T any](full, small T) T {
	if *short {
		return small
	}
	return full
}

// BenchmarkCommands prints one table for all its measurements, and fails if a result misses its goal.
func BenchmarkCommands(b *testing.B) {
	w := newWorld(b)

	var results table
	for _, m := range []struct {
		name    string
		measure func(*testing.B, *world) table
	}{
		{"trips", measureRoundTrips},
		{"ssh", measureOverSSH},
		{"edit", measureBuildEdit},
		{"path", measurePathEdit},
		{"chain", measureFirstDeploy},
		{"scale", measureScaleDown},
		{"cp", measureCopy},
		{"restore", measureRestore},
		{"packs", measureManyPacks},
		{"pull", measurePull},
	} {
		b.Run(m.name, func(b *testing.B) {
			rows := m.measure(b, w)
			b.Logf("\n%s", rows)
			results = append(results, rows...)
		})
	}
	if len(results) == 0 {
		b.Fatal("nothing was measured")
	}

	fmt.Printf("\n%s\n", results)
	if *lab.ResultsFile != "" && !b.Failed() {
		check(b, lab.PutRow(*lab.ResultsFile, tablePattern, results.String()))
	}

	for _, r := range results {
		if r.misses() && !*short {
			b.Errorf("%s: %s, want at most %s", r.name, r.cell(current), r.goal())
		}
	}
}

func check(b *testing.B, err error) {
	b.Helper()
	if err != nil {
		b.Fatal(err)
	}
}

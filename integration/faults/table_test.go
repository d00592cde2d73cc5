package faults

import (
	"cmp"
	"fmt"
	"regexp"
	"slices"
	"testing"
	"time"

	"github.com/meshswarm/meshswarm/agent/api/health"
	"github.com/meshswarm/meshswarm/integration/internal/lab"
	"github.com/meshswarm/meshswarm/internal/testing/skiptest"
)

// fault is a row of the table.
type fault struct {
	name string
	// make breaks a swarm, and returns the API address of the node to ask. It takes lab.Shared if it can, and then
	// undoes in t.Cleanup whatever it has changed besides services, networks, secrets and configs.
	make func(t *testing.T) (host string)
	// cause and remedy are regular expressions. One problem must match both, with its text and its command.
	cause, remedy string
	// codes are those of that problem, and of any other that the fault causes.
	codes []health.Code
	// ownLab says that make starts a lab, which ends the shared one. Such rows come last.
	ownLab bool
}

var table []fault

// add puts rows into the table. A file calls it as `var _ = add(fault{…}, …)`.
func add(rows ...fault) bool {
	table = append(table, rows...)
	return true
}

// problem matches a problem in the output of status: its line, and the indented ones that follow.
var problem = regexp.MustCompile(`(?m)^ *(error|warning|info)\b.*(\n {4,}\S.*)*`)

// TestStatus makes each fault, and expects its cause and its remedy in `meshswarm status`.
func TestStatus(t *testing.T) {
	last := map[bool]int{true: 1}
	slices.SortStableFunc(table, func(a, b fault) int { return cmp.Compare(last[a.ownLab], last[b.ownLab]) })
	for _, f := range table {
		t.Run(f.name, func(t *testing.T) {
			if f.cause == "" || f.remedy == "" {
				t.Fatal("the row lacks a cause or a remedy")
			}
			if f.ownLab {
				skiptest.NotInCI(t)
			}
			cause, remedy := regexp.MustCompile(f.cause), regexp.MustCompile(f.remedy)
			for _, code := range f.codes {
				lab.ExpectProblem(t, code)
			}

			host := f.make(t)
			lab.Eventually(t, time.Minute, "the cause and the remedy in status", func() error {
				// A node that is in no working swarm says why, and fails.
				out, _ := lab.Command(lab.Binary(t), nil, "-H", host, "status")
				for _, p := range problem.FindAllString(out, -1) {
					if cause.MatchString(p) && remedy.MatchString(p) {
						t.Log(p)
						return nil
					}
				}
				return fmt.Errorf("no problem matches %q and %q:\n%s", cause, remedy, out)
			})
		})
	}
}

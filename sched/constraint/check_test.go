package constraint

import (
	"fmt"
	"strings"
	"testing"

	"github.com/meshswarm/meshswarm/state"
)

func TestCheck(t *testing.T) {
	for _, tc := range []struct {
		exprs string // separated by commas
		want  string // part of the error, or ""
	}{
		{"node.id==a", ""},
		{"NODE.Labels.Zone==a,Engine.Labels.x!=b", ""},
		{"node.labels.a==x,node.labels.b==y,node.labels.A==z", ""},
		{"node.labels.a==x,node.labels.a==X", ""},
		{"node.labels.a!=x,node.labels.a!=y", ""},
		{"node.ip==10.0.0.0/8,node.ip==10.1.2.3", ""},
		{"node.ip==10.0.0.0/8,node.ip!=10.1.2.3", ""},
		{"node.platform.arch==amd64,node.platform.arch==x86_64", ""},
		{"node.id", "expected one operator"},
		{"node.id==a b,x", `expected one operator from ==, !=: "x"`},

		{"node.hostnam==a", "did you mean node.hostname?"},
		{"hostname==a", "did you mean node.hostname?"},
		{"role==worker", "did you mean node.role?"},
		{"node.label.zone==a", "did you mean node.labels.zone?"},
		{"node.lables.zone.x==a", "did you mean node.labels.zone.x?"},
		{"labels.zone==a", "did you mean node.labels.zone?"},
		{"engine.label.Zone==a", "did you mean engine.labels.Zone?"},
		{"node.labels==a", "did you mean node.labels.NAME?"},
		{"node.labels.==a", "did you mean node.labels.NAME?"},
		{"node.arch==amd64", "unknown key 'node.arch'"},
		{"colour==red", "the keys are node.id, node.hostname"},

		{"node.labels.a==x,node.labels.a==y", "contradict each other"},
		{"node.labels.a==x,NODE.labels.a!=X", "contradict each other"},
		{"node.labels.a!=x,node.labels.b==x,node.labels.a==x", `"node.labels.a!=x" and "node.labels.a==x"`},
		{"node.role==manager,node.role!=manager", "contradict each other"},
		{"node.role!=manager,node.role!=worker", "contradict each other"},
		{"node.ip==10.0.0.0/8,node.ip==192.0.2.1", "contradict each other"},
		{"node.ip==10.1.2.3,node.ip!=10.0.0.0/8", "contradict each other"},
		{"node.platform.arch==amd64,node.platform.arch!=x86_64", "contradict each other"},

		{"node.role==boss,colour==red", "unknown key"},
		{"node.role==boss", "manager or worker"},
		{"node.ip==here", "want an IP address"},
	} {
		err := Check(strings.Split(tc.exprs, ","))
		_, never := err.(interface{ Unsatisfiable() })
		switch {
		case never != (strings.Contains(tc.want, "contradict") || strings.Contains(tc.want, `" and "`) ||
			tc.exprs == "node.role==boss" || tc.exprs == "node.ip==here"):
			t.Errorf("%s: unsatisfiable is %v: %v", tc.exprs, never, err)
		case tc.want == "" && err != nil:
			t.Errorf("%s: %v", tc.exprs, err)
		case tc.want != "" && (err == nil || !strings.Contains(err.Error(), tc.want)):
			t.Errorf("%s: error %v, want %q", tc.exprs, err, tc.want)
		}
	}
}

// TestUnknownConstraintNeverMatches: no node satisfies a stored constraint that cannot be parsed.
func TestUnknownConstraintNeverMatches(t *testing.T) {
	for _, expr := range []string{"node.hostnam==host1", "node.hostnam!=host1", "no constraint"} {
		c := Parse([]string{expr})
		n := &state.Node{}
		n.Description.Hostname = "host1"
		if c.Match(n) || c.Broken(n) == "" {
			t.Errorf("%s: matches", expr)
		}
	}
}

// A long list is not checked in quadratic time, because the check runs in a request on the leader.
func TestCheckManyAtOnce(t *testing.T) {
	const n = 1000
	for name, expr := range map[string]func(int) string{
		"other values": func(i int) string { return fmt.Sprintf("node.hostname!=h%d", i) },
		"the same":     func(int) string { return "node.ip==10.0.0.0/8" },
		"the same in other words": func(i int) string {
			return fmt.Sprintf("node.ip==10.0.%d.%d/8", i/256, i%256)
		},
		"both kinds": func(i int) string {
			return []string{"node.hostname==h", fmt.Sprintf("node.hostname!=h%d", i)}[i%2]
		},
	} {
		var exprs []string
		var set constraintSet
		comparisons := 0
		for i := range n {
			exprs = append(exprs, expr(i))
			c, err := parseConstraint(expr(i))
			if err != nil {
				t.Fatal(err)
			}
			set.key = c.canonical()
			comparisons += len(set.add(c))
		}
		if err := Check(exprs); err != nil || comparisons > n {
			t.Errorf("%s: %d comparisons for %d constraints, error %v", name, comparisons, n, err)
		}
	}
}

package health

import (
	"strings"
	"testing"
	"time"

	"github.com/meshswarm/meshswarm/state"
)

func TestRecordProblems(t *testing.T) {
	found := recordProblems(map[string]state.HostRecords{
		"b.test": {Problem: "no token", Command: "fix"}, "a.test": {Problem: "no token", Command: "fix"},
		"c.test": {Unused: time.Now()},
	})
	want := map[string]string{"a.test": "warning fix has a DNS problem: no token (2 hosts in all)", "c.test": "info "}
	for _, p := range found {
		got := p.Severity + " " + p.Command + " " + p.Text
		if len(found) != 2 || !strings.HasPrefix(got, want[p.Name]) {
			t.Errorf("%s, of %d: %s", p.Name, len(found), got)
		}
		delete(want, p.Name)
	}
	if len(want) > 0 {
		t.Errorf("missing: %v", want)
	}
}

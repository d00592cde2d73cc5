package volume

import (
	"errors"
	"strings"
	"testing"

	"github.com/meshswarm/meshswarm/agent/api"
	"github.com/meshswarm/meshswarm/state"
)

func TestParseRef(t *testing.T) {
	data := state.PathVolume("/srv/data")

	for _, c := range []struct{ arg, node, want string }{
		{"data", "", "data"}, {"data", "a", "data@a"}, {"data@a", "a", "data@a"},
		{"/srv/data/", "", data}, {"/srv/x/../data@a", "", data + "@a"},
	} {
		if got, err := parseRef(c.arg, c.node); err != nil || got.String() != c.want {
			t.Errorf("parseRef(%q, %q) = %q, %v, want %q", c.arg, c.node, got, err, c.want)
		}
	}

	if _, err := parseRef("data@a", "b"); err == nil {
		t.Error("two different nodes are accepted")
	}
}

func TestErrorsShowThePath(t *testing.T) {
	err := withRef("/srv/data", "a", func(name string) error { return errors.New("volume " + name + " is lost") })
	if want := "/srv/data@a is lost"; err.Error() != want {
		t.Errorf("the error is %q, want %q", err, want)
	}
}

func TestSnapshotsOfNode(t *testing.T) {
	var all []api.Snapshot
	// Set one has gone from a to b, and two from b to c.
	for _, s := range []string{"1 one b", "2 one a", "3 two c", "4 two b"} {
		f := strings.Fields(s)
		all = append(all, api.Snapshot{ID: f[0], Set: f[1], Node: f[2]})
	}

	for node, want := range map[string]string{"a": "12", "b": "12", "c": "34", "d": ""} {
		got := ""
		for _, s := range ofNode(all, node) {
			got += s.ID
		}
		if got != want {
			t.Errorf("node %s has the snapshots %q, want %q", node, got, want)
		}
	}
}

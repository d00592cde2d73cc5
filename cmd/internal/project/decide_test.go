package project

import (
	"strings"
	"testing"

	"github.com/meshswarm/meshswarm/state"
)

// The record outlasts the mounts of a path. Each case deploys it on a node or from a laptop, and later from the other.
func TestRecordDecides(t *testing.T) {
	const data, conf = "'./data:/d'", "'./c:/c:ro'"
	for name, c := range map[string]struct {
		first, last deploy
		want        string
	}{
		"a bind mount": {
			deploy{onNode: true, services: a(data)}, deploy{services: a("") + b(data)}, "b: FIRST/data@/d;",
		},
		"also with x-mount": {
			deploy{onNode: true, services: a(data)}, deploy{services: a(long("./data", "node"))}, "a: FIRST/data@/d;",
		},
		"files that are sent": {
			deploy{files: "c=x", services: a(conf)},
			deploy{onNode: true, files: "c=x", has: "$DIR/c", services: a(conf)}, "a: [.]@/c;",
		},
	} {
		t.Run(name, func(t *testing.T) {
			paths := map[string]state.PathRecord{}
			c.first.dir = writeCheckout(t, c.first.files)
			c.first.paths, c.last.paths = paths, paths

			stack, _ := c.first.run(t, nil)
			stack, _ = deploy{services: a(""), paths: paths}.run(t, stack)
			_, got := c.last.run(t, stack)
			if want := strings.Replace(c.want, "FIRST", c.first.dir, 1); !strings.Contains(got, want) {
				t.Errorf("got\n%s\nwant %q", got, want)
			}
		})
	}
}

func TestOtherCheckoutWithoutRecord(t *testing.T) {
	stack, _ := deploy{has: "$DIR/data", services: a("'./data:/d'")}.run(t, nil)
	_, got := deploy{services: a("") + b("'./data:/d'")}.run(t, stack)
	if !strings.Contains(got, "error: ") || !strings.Contains(got, "this path of another checkout") {
		t.Errorf("got\n%s\nwant a refusal", got)
	}
}

// A rollback leaves the record as it is, and the data is where the services have it.
func TestRecordAfterRollback(t *testing.T) {
	d := deploy{services: a("'./data:/d'"), paths: map[string]state.PathRecord{}}
	first, _ := d.run(t, nil)
	deploy{services: a(long("./data", "node")), paths: d.paths}.run(t, first)
	if kind := d.paths["./data"].Kind; kind != "node" {
		t.Fatalf("the record has %q, want node", kind)
	}

	if _, got := d.run(t, first); !strings.Contains(got, "a: s_data@/d;") {
		t.Errorf("got\n%s\nwant the volume", got)
	}
}

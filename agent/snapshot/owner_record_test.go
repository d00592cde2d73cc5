package snapshot_test

import (
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/meshswarm/meshswarm/agent/snapshot"
	"github.com/meshswarm/meshswarm/engine/owners"
)

var owner = owners.Owner{UID: 1, GID: 2}

// attributeOf03 is the attribute as version 0.3 has stored it.
func attributeOf03(e snapshot.Entry) []byte {
	e.Path = "v/f"
	return snapshot.AppendEntry(nil, &e)
}

func TestOwnerRecord(t *testing.T) {
	setuid := owners.Record{Owner: owner, Mode: 0o4755}
	for name, c := range map[string]struct {
		value []byte
		want  owners.Record
	}{
		"a file of 0.3": {
			attributeOf03(snapshot.Entry{Type: 'f', UID: 1, GID: 2, Xattrs: []snapshot.Xattr{{Name: "a", Value: "b"}}}),
			owners.Record{Owner: owner, Mode: 0o755, Xattrs: []owners.Xattr{{Name: "a", Value: "b"}}},
		},
		"a device of 0.3": {
			attributeOf03(snapshot.Entry{Type: 'c', Mode: 0o666, Major: 1, Minor: 3}),
			owners.Record{Mode: 0o666, Device: 'c', Major: 1, Minor: 3},
		},
		"a mode":             {setuid.Encode(0o755), setuid},
		"after a real chmod": {setuid.Encode(0o700), owners.Record{Owner: owner, Mode: 0o755}},
		"half a value":       {setuid.Encode(0o755)[:10], owners.Record{Mode: 0o755}},
	} {
		got, _ := owners.Parse(c.value, 0o100755)
		if diff := cmp.Diff(c.want, got); diff != "" {
			t.Errorf("%s: %s", name, diff)
		}
	}
}

// What owners.Parse accepts is written back unchanged, as an entry of package snapshot.
func FuzzOwnerRecord(f *testing.F) {
	f.Add(owners.Record{Owner: owner, Mode: 0o4755, Xattrs: []owners.Xattr{{Name: "a", Value: "b"}}}.Encode(0o755))
	f.Add(attributeOf03(snapshot.Entry{Type: 'b', Mode: 0o600, UID: 70, Major: 8}))
	f.Fuzz(func(t *testing.T, value []byte) {
		r, ok := owners.Parse(value, 0o755)
		if again, _ := owners.Parse(r.Encode(0o755), 0o755); !cmp.Equal(r, again) {
			t.Fatalf("%+v came back as %+v", r, again)
		}
		if _, err := snapshot.ParseEntry(value); err != nil || !ok {
			return
		}
		e, err := snapshot.ParseEntry(r.Encode(0o755))
		if err != nil || (owners.Owner{UID: e.UID, GID: e.GID}) != r.Owner || len(e.Xattrs) != len(r.Xattrs) {
			t.Fatalf("package snapshot reads %+v as %+v, %v", r, e, err)
		}
	})
}

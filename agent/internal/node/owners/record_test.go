package owners

import (
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/meshswarm/meshswarm/internal/snapshot"
)

// released is the attribute as version 0.3 has stored it.
func released(e snapshot.Entry) []byte {
	e.Path = "v/f"
	return snapshot.AppendEntry(nil, &e)
}

func TestParse(t *testing.T) {
	setuid := Record{Owner: Owner{1, 2}, Mode: 0o4755}
	for name, c := range map[string]struct {
		value []byte
		want  Record
	}{
		"a file of 0.3": {
			released(snapshot.Entry{Type: 'f', UID: 1, GID: 2, Xattrs: []snapshot.Xattr{{Name: "a", Value: "b"}}}),
			Record{Owner: Owner{1, 2}, Mode: 0o755, Xattrs: []Xattr{{"a", "b"}}},
		},
		"a device of 0.3": {
			released(snapshot.Entry{Type: 'c', Mode: 0o666, Major: 1, Minor: 3}),
			Record{Mode: 0o666, Device: 'c', Major: 1, Minor: 3},
		},
		"a mode":             {setuid.Encode(0o755), setuid},
		"after a real chmod": {setuid.Encode(0o700), Record{Owner: Owner{1, 2}, Mode: 0o755}},
		"half a value":       {setuid.Encode(0o755)[:10], Record{Mode: 0o755}},
	} {
		got, _ := Parse(c.value, 0o100755)
		if diff := cmp.Diff(c.want, got); diff != "" {
			t.Errorf("%s: %s", name, diff)
		}
	}
}

// What Parse accepts is written back unchanged, as an entry of package snapshot.
func FuzzParse(f *testing.F) {
	f.Add(Record{Owner: Owner{1, 2}, Mode: 0o4755, Xattrs: []Xattr{{"a", "b"}}}.Encode(0o755))
	f.Add(released(snapshot.Entry{Type: 'b', Mode: 0o600, UID: 70, Major: 8}))
	f.Fuzz(func(t *testing.T, value []byte) {
		r, ok := Parse(value, 0o755)
		if again, _ := Parse(r.Encode(0o755), 0o755); !cmp.Equal(r, again) {
			t.Fatalf("%+v came back as %+v", r, again)
		}
		if _, err := snapshot.ParseEntry(value); err != nil || !ok {
			return
		}
		e, err := snapshot.ParseEntry(r.Encode(0o755))
		if err != nil || (Owner{e.UID, e.GID}) != r.Owner || len(e.Xattrs) != len(r.Xattrs) {
			t.Fatalf("package snapshot reads %+v as %+v, %v", r, e, err)
		}
	})
}

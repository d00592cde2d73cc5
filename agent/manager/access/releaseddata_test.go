package access

import (
	"bytes"
	"os"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"github.com/meshswarm/meshswarm/internal/testing/releaseddatatest"
)

// A node reads the audit log of a released version, and continues it. A node of 0.1 has none, and begins one.
func TestReleasedAuditLog(t *testing.T) {
	releaseddatatest.Each(t, func(t *testing.T, f *releaseddatatest.DataDir) {
		log := &AuditLog{Dir: f.Dir}
		before, err := log.Entries()
		if err != nil {
			t.Fatal(err)
		}
		if f.Has("audit log") {
			f.Compare(t, "audit log", before)
		}
		added := Entry{Time: time.Unix(2e9, 0).UTC(), Who: "ada", Via: ViaAccess, Action: "service update"}
		if err := log.Append(added); err != nil {
			t.Fatal(err)
		}
		after, err := log.Entries()
		if diff := cmp.Diff(append(before, added), after); err != nil || diff != "" {
			t.Errorf("after one more entry: %v\n%s", err, diff)
		}
	})
}

// The access files of a released version are read. integration/released connects with them.
func TestReleasedFiles(t *testing.T) {
	releaseddatatest.EachNamed(t, "builtin", func(t *testing.T, f *releaseddatatest.DataDir) {
		if len(f.AccessFiles) == 0 {
			t.Fatal("there are no access files")
		}
		for name, path := range f.AccessFiles {
			data, err := os.ReadFile(path)
			if err != nil {
				t.Fatal(err)
			}
			file, err := ReadFile(bytes.NewReader(data))
			if err != nil {
				t.Fatalf("%s: %v", name, err)
			}
			want := []Manager{{Name: "builtin", Addr: "127.0.0.64:12378"}}
			if file.Name != name || !cmp.Equal(file.Managers, want) {
				t.Errorf("the file of %s is for %s at %v", name, file.Name, file.Managers)
			}
		}
	})
}

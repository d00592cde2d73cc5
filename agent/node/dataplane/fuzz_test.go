package dataplane

import (
	"encoding/json"
	"os"
	"path/filepath"
	"testing"

	"github.com/meshswarm/meshswarm/agent/node/datadir"
)

// openSealer seals nothing, so that fuzzing reaches what is sealed.
type openSealer struct{}

func (openSealer) Seal(_, plain []byte) []byte           { return plain }
func (openSealer) Open(_, sealed []byte) ([]byte, error) { return sealed, nil }

// FuzzMeshKeys reads a damaged mesh.key: an error, or keys that are saved and read as the same.
func FuzzMeshKeys(f *testing.F) {
	f.Add(make([]byte, 32))
	f.Add(make([]byte, 64))
	f.Add([]byte("short"))
	f.Fuzz(func(t *testing.T, data []byte) {
		dir := t.TempDir()
		if err := os.WriteFile(filepath.Join(dir, datadir.MeshKey), data, 0o600); err != nil {
			t.Fatal(err)
		}
		k, err := LoadMeshKeys(dir, openSealer{})
		if err != nil {
			return
		}
		if err := k.Save(); err != nil {
			t.Fatal(err)
		}
		if again, err := LoadMeshKeys(dir, openSealer{}); err != nil || *again != *k {
			t.Fatalf("saved and read: %v", err)
		}
	})
}

// FuzzAssignments computes the data plane's tables from any assignments that a leader may send or an old disk hold.
func FuzzAssignments(f *testing.F) {
	seed, err := json.Marshal(sample(&testing.T{}).Assignments)
	if err != nil {
		f.Fatal(err)
	}
	f.Add(seed)
	f.Add([]byte(`{"Networks":{"a":{"Subnets":["10.0.0.0/24"]}},"Endpoints":{"x":{"TaskID":"x",` +
		`"Addrs":{"a":["::"]}}},"Nodes":{"n2":{"Mesh":{"PublicKey":"","Endpoint":"1.2.3.4:0"}}}}`))
	f.Fuzz(func(t *testing.T, data []byte) {
		dir := t.TempDir()
		if err := os.WriteFile(filepath.Join(dir, datadir.Assignments), data, 0o600); err != nil {
			t.Fatal(err)
		}
		a, err := datadir.LoadAssignments(dir, openSealer{})
		if err != nil {
			return
		}
		v := view{Assignments: a, self: "n1"}
		if v.tables() == nil {
			t.Fatal("no tables")
		}
		_, _ = v.peers() // an error is fine
	})
}

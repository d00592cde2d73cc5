package agent

import (
	"encoding/json"
	"os"
	"path/filepath"
	"testing"
)

// FuzzMembership reads a damaged node.json: an error, or something that the node can start from or refuses with a
// sentence.
func FuzzMembership(f *testing.F) {
	f.Add([]byte(`{"Managers":["192.0.2.1:2377"],"RaftMember":true,"ListenAddr":"0.0.0.0:2377","DataPathPort":4789,"Labels":{"a":"b"}}`))
	f.Add([]byte(`{"Managers":null,"GenericResources":[{"NamedResourceSpec":{"Kind":"GPU"}},{}]}`))
	f.Add([]byte(`{"ListenAddr":"[::1%x]:99999","MetricsAddr":":"}`))
	f.Fuzz(func(t *testing.T, data []byte) {
		dir := t.TempDir()
		if err := os.WriteFile(filepath.Join(dir, membershipFile), data, 0o600); err != nil {
			t.Fatal(err)
		}
		m, err := loadPersistentState(dir)
		if err != nil {
			return
		}
		s, err := newSettings(m.withFlags(Config{
			DataDir: dir, Socket: "/run/s", Flags: Flags{Hostname: "h", AdvertiseAddr: "192.0.2.1"},
		}))
		if err == nil && !s.advertise.IsValid() {
			t.Fatalf("%+v", s)
		}
	})
}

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
		if err := os.WriteFile(filepath.Join(dir, meshKeyFile), data, 0o600); err != nil {
			t.Fatal(err)
		}
		k, err := loadMeshKeys(dir, openSealer{})
		if err != nil {
			return
		}
		if err := k.save(); err != nil {
			t.Fatal(err)
		}
		if again, err := loadMeshKeys(dir, openSealer{}); err != nil || *again != *k {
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
	f.Add([]byte(`{"Networks":{"a":{"Subnets":["10.0.0.0/24"]}},"Endpoints":{"x":{"TaskID":"x","Addrs":{"a":["::"]}}},"Nodes":{"n2":{"Mesh":{"PublicKey":"","Endpoint":"1.2.3.4:0"}}}}`))
	f.Fuzz(func(t *testing.T, data []byte) {
		dir := t.TempDir()
		if err := os.WriteFile(filepath.Join(dir, assignmentsFile), data, 0o600); err != nil {
			t.Fatal(err)
		}
		a, err := loadAssignments(dir, openSealer{})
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

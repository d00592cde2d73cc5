package config

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/meshswarm/meshswarm/agent/node/datadir"
	"github.com/meshswarm/meshswarm/internal/testing/goldentest"
)

// TestWithFlags: a later start without flags starts the same node; given flags take precedence.
func TestWithFlags(t *testing.T) {
	dir := t.TempDir()
	every := goldentest.Filled[Flags]()
	var m Stored
	m.Remember(Config{Flags: every})
	if err := m.Save(dir); err != nil {
		t.Fatal(err)
	}
	m, err := Load(dir)
	if err != nil {
		t.Fatal(err)
	}
	none := Flags{Labels: map[string]string{}, NoOffloads: []string{}}
	if d := cmp.Diff(every, none.or(m.Flags)); d != "" {
		t.Errorf("without flags (-first +later):\n%s", d)
	}
	m.Remember(Config{
		ListenAddr: "192.0.2.9:3001", DataPathPort: 5001, Labels: map[string]string{"c": "d"},
	})
	if d := cmp.Diff(every, every.or(m.Flags)); d != "" {
		t.Errorf("with flags (-given +taken):\n%s", d)
	}
}

// TestDamagedMembership: the error of a start with a damaged file names the file.
func TestDamagedMembership(t *testing.T) {
	path := filepath.Join(t.TempDir(), datadir.Node)
	if err := os.WriteFile(path, []byte(`{"Managers`), 0o600); err != nil {
		t.Fatal(err)
	}
	if _, err := Load(filepath.Dir(path)); err == nil || !strings.Contains(err.Error(), path+" is damaged") {
		t.Errorf("got %v", err)
	}
}

// TestOwnName: a node without --hostname has the machine's name at each start.
func TestOwnName(t *testing.T) {
	name, err := os.Hostname()
	if err != nil {
		t.Fatal(err)
	}
	var m Stored
	m.Remember(Config{Hostname: name})
	if m.Hostname != "" {
		t.Errorf("the machine's name is kept: %s", m.Hostname)
	}
}

// FuzzMembership reads a damaged node.json: an error, or something that the node can start from or refuses with a
// sentence.
func FuzzMembership(f *testing.F) {
	f.Add([]byte(`{"Managers":["192.0.2.1:2377"],"RaftMember":true,"ListenAddr":"0.0.0.0:2377","DataPathPort":4789,` +
		`"Labels":{"a":"b"}}`))
	f.Add([]byte(`{"Managers":null,"GenericResources":[{"NamedResourceSpec":{"Kind":"GPU"}},{}]}`))
	f.Add([]byte(`{"ListenAddr":"[::1%x]:99999","MetricsAddr":":"}`))
	f.Fuzz(func(t *testing.T, data []byte) {
		dir := t.TempDir()
		if err := os.WriteFile(filepath.Join(dir, datadir.Node), data, 0o600); err != nil {
			t.Fatal(err)
		}
		m, err := Load(dir)
		if err != nil {
			return
		}
		s, err := NewSettings(Config{
			DataDir: dir, Socket: "/run/s", Flags: Flags{Hostname: "h", AdvertiseAddr: "192.0.2.1"}.or(m.Flags),
		})
		if err == nil && !s.Advertise.IsValid() {
			t.Fatalf("%+v", s)
		}
	})
}

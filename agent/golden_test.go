package agent

import (
	"bytes"
	"encoding/json"
	"os"
	"path/filepath"
	"testing"

	"github.com/meshswarm/meshswarm/agent/node/config"
	"github.com/meshswarm/meshswarm/agent/node/datadir"
	"github.com/meshswarm/meshswarm/agent/node/dataplane"
	"github.com/meshswarm/meshswarm/agent/rpc"
	"github.com/meshswarm/meshswarm/agent/rpc/meshport"
	"github.com/meshswarm/meshswarm/agent/worker/imagecopy"
	"github.com/meshswarm/meshswarm/internal/testing/goldentest"
	"github.com/meshswarm/meshswarm/secrets"
	"github.com/meshswarm/meshswarm/secrets/sealedfile"
	"github.com/meshswarm/meshswarm/state"
)

// The data directories of released versions can be read, and the messages between their nodes keep their meaning. The
// routes of the control port are in agent/manager/access_test.go.
func TestGolden(t *testing.T) {
	seal, err := secrets.NewSealer(bytes.Repeat([]byte{7}, secrets.SealKeySize))
	if err != nil {
		t.Fatal(err)
	}
	goldentest.Check(t, "node.json", goldentest.JSON[config.Stored]())
	// state has all of them
	assignments := state.Assignments{Nodes: map[string]state.AssignedNode{"n": {ID: "n", Hostname: "h"}}}
	goldentest.CheckValue(t, "assignments", sealed(t, "assignments",
		func(a state.Assignments, dir string) error { return datadir.AssignmentsSaver(dir, seal)(a) },
		func(dir string) (state.Assignments, error) { return datadir.LoadAssignments(dir, seal) },
	), assignments)
	type keys [2][32]byte
	goldentest.CheckValue(t, "mesh.key", sealed(t, "mesh.key",
		func(k keys, dir string) error {
			kept, err := dataplane.LoadMeshKeys(dir, seal)
			if err != nil {
				return err
			}
			kept.Present, kept.Next = k[0], k[1]
			return kept.Save()
		},
		func(dir string) (keys, error) {
			k, err := dataplane.LoadMeshKeys(dir, seal)
			if err != nil {
				return keys{}, err
			}
			return keys{k.Present, k.Next}, nil
		},
	), keys{{1, 2, 3}, {4, 5, 6}})

	proxy := rpc.HTTPProxy{URL: "http://me:secret@proxy.example:3128", Without: "10.0.0.0/8"}
	goldentest.CheckValue(t, datadir.HTTPProxy, sealed(t, datadir.HTTPProxy,
		func(p rpc.HTTPProxy, dir string) error { return sealedfile.Save(dir, datadir.HTTPProxy, seal, p) },
		func(dir string) (rpc.HTTPProxy, error) {
			return sealedfile.Load[rpc.HTTPProxy](dir, datadir.HTTPProxy, seal)
		},
	), proxy)

	goldentest.Check(t, "release", goldentest.JSON[release]()) // from one agent to the next
	goldentest.Check(t, config.RuntimeFile, goldentest.JSON[config.RuntimeChoice]())
	goldentest.Check(t, "backup", goldentest.JSON[Backup]())
	goldentest.CheckWords(t, map[string]any{
		"node.json": datadir.Node, "certificates": datadir.Certs, "raft": datadir.Raft, "tasks": datadir.Tasks,
		"plugins": datadir.Plugins, "sandboxes": datadir.Sandboxes, "csi": datadir.CSI,
		"2379": imagecopy.Port, "4791": meshport.TaskProxy, "4795": meshport.Volumes, "4796": meshport.PassedTLS,
	})
}

// sealed is how a file of the data directory is kept that cannot be read without a key.
func sealed[T any](
	t *testing.T, name string, save func(v T, dir string) error, load func(dir string) (T, error),
) goldentest.Codec[T] {
	decode := func(data []byte) (v T, err error) {
		dir := t.TempDir()
		if err := os.WriteFile(filepath.Join(dir, name), data, 0o600); err != nil {
			return v, err
		}
		return load(dir)
	}
	return goldentest.Codec[T]{
		Encode: func(v T) ([]byte, error) {
			dir := t.TempDir()
			if err := save(v, dir); err != nil {
				return nil, err
			}
			return os.ReadFile(filepath.Join(dir, name))
		},
		Decode: decode,
		Text: func(data []byte) ([]byte, error) {
			v, err := decode(data)
			if err != nil {
				return nil, err
			}
			return json.Marshal(v)
		},
	}
}

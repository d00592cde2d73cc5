package agent

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/meshswarm/meshswarm/agent/manager/access"
	"github.com/meshswarm/meshswarm/agent/node/config"
	"github.com/meshswarm/meshswarm/agent/node/datadir"
	"github.com/meshswarm/meshswarm/agent/node/dataplane"
	"github.com/meshswarm/meshswarm/agent/volume/csi"
	"github.com/meshswarm/meshswarm/agent/worker"
	"github.com/meshswarm/meshswarm/netstack/sandbox"
	"github.com/meshswarm/meshswarm/secrets"
)

// ReadReleased reads everything in a stopped node's folder but the state of the swarm. The result is by kind, as
// internal/testing/releaseddatatest has it.
func ReadReleased(dir string, unlock []byte) (map[string]any, *secrets.Sealer, error) {
	id, err := secrets.LoadIdentity(filepath.Join(dir, datadir.Certs), unlock)
	if err != nil {
		return nil, nil, err
	}
	seal, err := secrets.NewSealer(id.StorageKeys()...)
	if err != nil {
		return nil, nil, err
	}
	m, err := config.Load(dir)
	if err != nil {
		return nil, nil, err
	}
	a, err := datadir.LoadAssignments(dir, seal)
	if err != nil {
		return nil, nil, err
	}
	keys, err := dataplane.LoadMeshKeys(dir, seal)
	if err != nil {
		return nil, nil, err
	}
	record, err := worker.ReadReleased(filepath.Join(dir, datadir.Tasks), seal)
	if err != nil {
		return nil, nil, err
	}
	volumes, err := csi.ReadReleased(filepath.Join(dir, datadir.CSI))
	if err != nil {
		return nil, nil, err
	}
	sandboxes := map[string]sandbox.Spec{}
	entries, err := os.ReadDir(filepath.Join(dir, datadir.Sandboxes))
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, nil, err
	}
	for _, e := range entries {
		if sandboxes[e.Name()], err = sandbox.ReadSpec(filepath.Join(dir, datadir.Sandboxes, e.Name())); err != nil {
			return nil, nil, err
		}
	}
	audit, err := (&access.AuditLog{Dir: dir}).Entries()
	if err != nil {
		return nil, nil, err
	}
	present, next := keys.Public()
	return map[string]any{
		"identity": map[string]any{
			"NodeID": id.NodeID(), "SwarmID": id.SwarmID(), "Role": id.Role(), "Issuer": id.Peer().Issuer,
			"Trusts": id.Trusts(), "Issued": id.Issued(), "Expiry": id.Expiry(),
			"StorageKeys": id.StorageKeys(), "Lock": id.Lock(),
		},
		"membership": m, "assignments": a, "mesh key": map[string]any{"Present": present, "Next": next},
		"task record": record, "volumes": volumes, "sandboxes": sandboxes, "audit log": audit,
	}, seal, nil
}

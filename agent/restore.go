package agent

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"time"

	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/agent/backup"
	"github.com/meshswarm/meshswarm/agent/manager/dispatch"
	"github.com/meshswarm/meshswarm/agent/node/config"
	"github.com/meshswarm/meshswarm/agent/node/datadir"
	"github.com/meshswarm/meshswarm/raft"
	"github.com/meshswarm/meshswarm/secrets"
	"github.com/meshswarm/meshswarm/secrets/cfssl"
	"github.com/meshswarm/meshswarm/state"
)

// Backup is the header of a backup, which can be read without the passphrase.
type Backup = backup.Header

// Restore makes dataDir the only manager of a swarm with the state of a backup: a new node, which the next start runs.
// It refuses a directory that belongs to a swarm already. Until it has succeeded, the directory belongs to none.
//
// For a backup from an off-site store, storeFile has that store's description, and is otherwise nil. If the backups
// include volumes or images, the restored swarm reads them with that description, because its address and credentials
// may be newer than those in the backup.
func Restore(
	ctx context.Context, dataDir string, in io.Reader, storeFile []byte, passphrase func() ([]byte, error),
) (Backup, error) {
	archive, about, err := backup.Open(in)
	if err != nil {
		return about, err
	}
	if err := mayRestore(dataDir, about.SwarmID); err != nil {
		return about, err
	}
	secret, err := passphrase()
	if err != nil {
		return about, err
	}
	content, err := archive.Open(secret)
	if err != nil {
		return about, err
	}
	store := state.New()
	if err := store.Restore(content); err != nil {
		return about, err
	}
	if c := store.View().Cluster(); c == nil || c.ID != about.SwarmID {
		return about, fmt.Errorf("%w: it holds no state of swarm %s", secrets.ErrArchiveDamaged, about.SwarmID)
	}
	return about, writeRestored(ctx, dataDir, store, storeFile)
}

// mayRestore returns an error if dataDir already belongs to a node.
func mayRestore(dataDir, swarmID string) error {
	id, err := secrets.LoadIdentity(filepath.Join(dataDir, datadir.Certs), nil)
	const then = "end the node, keep or remove that directory, or choose another with --data-dir"
	switch {
	case errors.Is(err, fs.ErrNotExist): // all else in it is left over from a start or a restore that did not finish
		return nil
	case err != nil:
		return fmt.Errorf("%s holds the state of a node already: %s", dataDir, then)
	case id.SwarmID() != swarmID:
		return fmt.Errorf("%s is of node %s in another swarm, %s, and the backup is of swarm %s: %s", dataDir,
			id.NodeID(), id.SwarmID(), swarmID, then)
	}
	return fmt.Errorf("%s is of node %s in this swarm already: %s. A manager that has lost the others needs no "+
		"backup: `meshswarm up --force-new-cluster`",
		dataDir, id.NodeID(), then)
}

// writeRestored writes a manager's files. The certificate comes last, because without it the other files count as
// leftovers.
func writeRestored(ctx context.Context, dataDir string, store *state.Store, storeFile []byte) error {
	key, csr, err := secrets.NewKey()
	if err != nil {
		return err
	}
	now := time.Now()
	c := store.View().Cluster()
	nodeID := state.NewID()
	signed, err := dispatch.Sign(ctx, c, cfssl.New(nil, slog.New(slog.DiscardHandler)), csr, nodeID,
		swarm.NodeRoleManager, now)
	if err != nil {
		return err
	}
	identity, err := secrets.NewIdentity(signed.Roots, signed.Cert, key)
	if err != nil {
		return err
	}
	seal, err := secrets.NewSealer(identity.StorageKeys()...)
	if err != nil {
		return err
	}
	const anywhere = "127.0.0.1:2377" // the first start replaces it by its own
	_, batch := soleManager(store.View(), nodeID, anywhere)
	mark := labelCluster(c, state.LabelRestored, batch.Time.UTC().Format(time.RFC3339Nano))
	restored := mark.Object.(*state.Cluster)
	restored.BeginGeneration("", batch.Time)
	backups := restored.Backups
	if storeFile != nil && backups != nil && (backups.Volumes || backups.Images) {
		backups.Store = storeFile
	}
	batch.Ops = append(batch.Ops, mark, state.Op{Action: state.Create, Object: &state.Node{
		ID:          nodeID,
		Role:        swarm.NodeRoleManager,
		ControlAddr: anywhere,
		CertExpiry:  signed.Expiry,
		Spec: swarm.NodeSpec{
			Annotations:  swarm.Annotations{Labels: map[string]string{}},
			Role:         swarm.NodeRoleManager,
			Availability: swarm.NodeAvailabilityActive,
		},
		Status: swarm.NodeStatus{State: swarm.NodeStateUnknown},
	}})
	if err := store.Apply(raft.NextEpoch(store.Index()), batch); err != nil {
		return fmt.Errorf("begin a new cluster: %w", err)
	}
	if err := os.MkdirAll(dataDir, 0o700); err != nil {
		return err
	}
	if err := datadir.Forget(dataDir); err != nil {
		return err
	}
	if err := raft.Reinitialize(raft.SoleManager{
		NodeID: nodeID,
		Addr:   anywhere,
		Dir:    filepath.Join(dataDir, datadir.Raft),
		Sealer: seal,
	}, store); err != nil {
		return err
	}
	if err := (config.Stored{RaftMember: true, Level: store.View().Level()}).Save(dataDir); err != nil {
		return err
	}
	return identity.Save(filepath.Join(dataDir, datadir.Certs))
}

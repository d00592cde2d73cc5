package dataplane

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"math/rand/v2"
	"os"
	"path/filepath"
	"time"

	"github.com/meshswarm/meshswarm/agent/node/datadir"
	"github.com/meshswarm/meshswarm/internal/ctxtime"
	"github.com/meshswarm/meshswarm/internal/durable"
	"github.com/meshswarm/meshswarm/internal/wakeup"
	"github.com/meshswarm/meshswarm/mesh"
	"github.com/meshswarm/meshswarm/secrets"
	"github.com/meshswarm/meshswarm/secrets/sealedfile"
)

// MeshKeys are the node's WireGuard keys on disk: the current one, and during a change the next. They never leave the
// node.
type MeshKeys struct {
	path          string
	seal          sealedfile.Sealer
	Present, Next mesh.Key // Next is zero while there is none
}

// errDamagedKeys is the error for a file that the node's storage key does not open.
var errDamagedKeys = errors.New("it is damaged or of another node")

// loadOrReplaceMeshKeys is LoadMeshKeys, but replaces a damaged file. That loses nothing: the key protects no stored
// data, and the leader tells the other nodes the new one. A file that cannot be read may be intact, so it stays.
func loadOrReplaceMeshKeys(dir string, s sealedfile.Sealer, log *slog.Logger) (*MeshKeys, error) {
	k, err := LoadMeshKeys(dir, s)
	if !errors.Is(err, errDamagedKeys) {
		return k, err
	}
	log.Warn("the node replaces its mesh key", "err", err)
	return newMeshKeys(filepath.Join(dir, datadir.MeshKey), s)
}

// newMeshKeys makes a key, and stores it at path.
func newMeshKeys(path string, s sealedfile.Sealer) (*MeshKeys, error) {
	key, err := mesh.NewKey()
	if err != nil {
		return nil, fmt.Errorf("make the mesh key: %w", err)
	}
	k := &MeshKeys{path: path, seal: s, Present: key}
	return k, k.Save()
}

// LoadMeshKeys reads the node's keys, or makes one.
func LoadMeshKeys(dir string, s sealedfile.Sealer) (*MeshKeys, error) {
	k := &MeshKeys{path: filepath.Join(dir, datadir.MeshKey), seal: s}
	sealed, err := os.ReadFile(k.path)
	if errors.Is(err, fs.ErrNotExist) {
		return newMeshKeys(k.path, s)
	}
	if err != nil {
		return nil, err
	}
	plain, err := s.Open([]byte(datadir.MeshKey), sealed)
	if err != nil {
		return nil, fmt.Errorf("open %s: %w", k.path, errDamagedKeys)
	}
	const size = len(mesh.Key{})
	if len(plain) != size && len(plain) != 2*size {
		return nil, fmt.Errorf("%s has an unknown format: remove it to make a new key", k.path)
	}
	k.Present = mesh.Key(plain[:size])
	if len(plain) > size {
		k.Next = mesh.Key(plain[size:])
	}
	return k, nil
}

// Save writes the keys to disk.
func (k *MeshKeys) Save() error {
	plain := k.Present[:]
	if k.Next != (mesh.Key{}) {
		plain = append(plain[:len(plain):len(plain)], k.Next[:]...)
	}
	return durable.WriteFile(k.path, k.seal.Seal([]byte(datadir.MeshKey), plain))
}

// Public returns the public keys; next is "" if there is none.
func (k *MeshKeys) Public() (present, next string) {
	if k.Next != (mesh.Key{}) {
		next = k.Next.Public().String()
	}
	return k.Present.Public().String(), next
}

// Rekeyer changes the node's mesh key when its certificate is renewed because of its age, or by another CA. Nodes
// change keys one at a time: the leader accepts a next key from one node only, and the others ask again.
type Rekeyer struct {
	keys *MeshKeys
	// tell sends the public keys to the leader; planned is the next key that the leader has announced to all nodes.
	tell    func(present, next string)
	planned func() string
	// awaitApplied waits until all nodes have applied what this one has received.
	awaitApplied func(ctx context.Context) error
	set          func(mesh.Key) error // mesh.SetKey
	log          *slog.Logger
	due          chan struct{}
}

// Renewed takes each new certificate of the node. It schedules a change of the mesh key if the old certificate was past
// half of its lifetime, or if the new one is from another CA.
func (r *Rekeyer) Renewed(old, id *secrets.Identity) {
	aged := time.Since(old.Issued()) >= old.Expiry().Sub(old.Issued())/2
	if aged || old.Peer().Issuer != id.Peer().Issuer {
		wakeup.Send(r.due)
	}
}

const (
	// rekeyLook is how often the node checks whether the leader has accepted its next key. It sends the key again after
	// about rekeyAsk checks.
	rekeyLook = 200 * time.Millisecond
	rekeyAsk  = 15
	// rekeyPause is the pause after a failed change.
	rekeyPause = 5 * time.Second
)

// Run changes keys until ctx ends. A change that a restart has interrupted is finished.
func (r *Rekeyer) Run(ctx context.Context) error {
	for {
		if r.keys.Next == (mesh.Key{}) {
			select {
			case <-ctx.Done():
				return nil
			case <-r.due:
			}
		}
		err := r.change(ctx)
		if ctx.Err() != nil {
			return nil
		}
		if err != nil {
			r.log.Warn("change the mesh key", "err", err)
			_ = ctxtime.Sleep(ctx, rekeyPause)
		}
	}
}

func (r *Rekeyer) change(ctx context.Context) error {
	if r.keys.Next == (mesh.Key{}) {
		next, err := mesh.NewKey()
		if err != nil {
			return err
		}
		r.keys.Next = next
		if err := r.keys.Save(); err != nil {
			r.keys.Next = mesh.Key{}
			return err
		}
	}
	if err := r.announce(ctx); err != nil {
		return err
	}
	k := r.keys
	old := k.Present
	k.Present, k.Next = k.Next, mesh.Key{}
	if err := k.Save(); err != nil { // a node that starts again must have the key that its peers know
		k.Present, k.Next = old, k.Present
		return err
	}
	if err := r.set(k.Present); err != nil {
		return err
	}
	r.tell(k.Public())
	r.log.Info("the node has another mesh key", "peer", k.Present.Public().String())
	return nil
}

// announce repeats the next key to the leader until the leader has accepted it, and waits until all nodes know it.
func (r *Rekeyer) announce(ctx context.Context) error {
	present, next := r.keys.Public()
	for look := 0; ; look-- {
		if r.planned() == next {
			if err := r.awaitApplied(ctx); err != nil {
				return err
			}
			if r.planned() == next { // not only what was on the disk when the node started
				return nil
			}
		}
		if look <= 0 {
			look = rekeyAsk/2 + rand.N(rekeyAsk)
			r.tell(present, next)
		}
		if err := ctxtime.Sleep(ctx, rekeyLook); err != nil {
			return err
		}
	}
}

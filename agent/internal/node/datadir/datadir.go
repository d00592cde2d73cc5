// Package datadir names the files of a node's data directory, and reads and writes the sealed ones.
package datadir

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/meshswarm/meshswarm/raft"
	"github.com/meshswarm/meshswarm/raft/state"
	"github.com/meshswarm/meshswarm/secrets"
	"github.com/meshswarm/meshswarm/secrets/durable"
)

// Files of the data directory. Those that may hold secrets are sealed with the node's storage key.
const (
	Certs       = "certificates"
	Raft        = "raft"
	Tasks       = "tasks"
	Plugins     = "plugins"   // the user's: sockets of secret drivers
	Sandboxes   = "sandboxes" // agent/docker's
	Seeds       = "seeds"     // agent/docker's
	CSI         = "csi"       // agent/csi's, and the user's: sockets of CSI plugins
	Engine      = "engine"    // the built-in engine's
	Build       = "build"     // the engine that builds for deployers beside Docker or Podman
	Snapshots   = "snapshots" // agent/internal/volume's
	Disk        = "disk"      // agent/internal/volume/disk's
	Programs    = "programs"  // agent/program's
	Logs        = "logs"      // agent/internal/logstore's
	Layers      = "layers"    // agent/image's
	Node        = "node.json"
	Assignments = "assignments"
	HTTPProxy   = "proxy"
	MeshKey     = "mesh.key"
	MeshTime    = "mesh.time"
	SiteKeys    = "site-keys"
	NoBoot      = "no-boot" // agent/config's

	FetchedImages = "fetched-images.json" // agent/image's
	Reported      = "reported.json"       // agent/internal/control/notify's
	SecretEnv     = "secret-env"          // agent/docker's

	earlyProxy    = "proxy.early" // see CarryProxy
	earlyProxyKey = "proxy.early.key"
)

// Sealer encrypts file contents, against readers of the disk (secrets.Sealer).
type Sealer interface {
	Seal(ad, plain []byte) []byte
	Open(ad, sealed []byte) ([]byte, error)
}

// LoadSealed reads what SaveSealed has written. A missing file is the zero value.
func LoadSealed[T any](dir, name string, s Sealer) (v T, err error) {
	var none T
	sealed, err := os.ReadFile(filepath.Join(dir, name))
	if errors.Is(err, fs.ErrNotExist) {
		return none, nil
	}
	if err != nil {
		return none, err
	}
	plain, err := s.Open([]byte(name), sealed)
	if err != nil {
		return none, fmt.Errorf("open %s: %w", name, err)
	}
	if err := json.Unmarshal(plain, &v); err != nil {
		return none, fmt.Errorf("read %s: %w", name, err)
	}
	return v, nil
}

// SaveSealed writes a value to a file that only this node can read.
func SaveSealed(dir, name string, s Sealer, v any) error {
	plain, err := json.Marshal(v)
	if err != nil {
		return err
	}
	return durable.WriteFile(filepath.Join(dir, name), s.Seal([]byte(name), plain))
}

// Forget deletes everything that makes this directory a member of a swarm.
func Forget(dir string) error {
	var errs []error
	for _, f := range []string{Certs, Raft, Tasks, Node, Assignments, MeshKey, Sandboxes, Logs,
		FetchedImages, Layers, HTTPProxy, MeshTime, Reported, SecretEnv, SiteKeys} {
		errs = append(errs, os.RemoveAll(filepath.Join(dir, f)))
	}
	for _, f := range raft.SiblingDirs(filepath.Join(dir, Raft)) {
		errs = append(errs, os.RemoveAll(f))
	}
	return errors.Join(errs...)
}

// IsMember reports whether a node with this data directory is in a swarm.
func IsMember(dir string) bool {
	_, err := secrets.LoadPeer(filepath.Join(dir, Certs))
	return err == nil
}

// LastAssignments returns the assignments that the node with an identity has kept; none if they cannot be read.
func LastAssignments(dir string, id *secrets.Identity) (last state.Assignments) {
	if seal, err := secrets.NewSealer(id.StorageKeys()...); err == nil {
		last, _ = LoadAssignments(dir, seal)
	}
	return last
}

// Package datadir names the files of a node's data directory, and keeps its assignments and proxy there.
package datadir

import (
	"errors"
	"os"
	"path/filepath"

	"github.com/meshswarm/meshswarm/agent/site/cert"
	"github.com/meshswarm/meshswarm/raft"
	"github.com/meshswarm/meshswarm/secrets"
	"github.com/meshswarm/meshswarm/state"
)

// Files of the data directory. Those that may hold secrets are sealed with the node's storage key.
const (
	Certs       = "certificates"
	Raft        = "raft"
	Tasks       = "tasks"
	Plugins     = "plugins"   // the user's: sockets of secret drivers
	Sandboxes   = "sandboxes" // agent/worker/executor's
	Attached    = "attached"  // agent/worker/executor's
	Seeds       = "seeds"     // agent/worker/executor's
	CSI         = "csi"       // agent/volume/csi's, and the user's: sockets of CSI plugins
	Engine      = "engine"    // the built-in engine's
	Build       = "build"     // the engine that builds for deployers beside Docker or Podman
	Snapshots   = "snapshots" // agent/volume's
	Disk        = "disk"      // agent/volume/disk's
	Programs    = "programs"  // agent/node/binary's
	Logs        = "logs"      // agent/logs/logstore's
	Layers      = "layers"    // agent/worker/imagecopy's
	Uploads     = "uploads"   // agent/node/uploadcache's
	Node        = "node.json"
	Assignments = "assignments"
	HTTPProxy   = "proxy"
	MeshKey     = "mesh.key"
	MeshTime    = "mesh.time"
	SiteKeys    = cert.KeysFile
	NoBoot      = "no-boot" // agent/node/config's

	FetchedImages = "fetched-images.json" // agent/worker/imagecopy's
	Reported      = "reported.json"       // agent/manager/notify's
	SecretEnv     = "secret-env"          // agent/worker/executor's

	earlyProxy    = "proxy.early" // see CarryProxy
	earlyProxyKey = "proxy.early.key"
)

// Forget deletes everything that makes this directory a member of a swarm.
func Forget(dir string) error {
	var errs []error
	for _, f := range []string{Certs, Raft, Tasks, Node, Assignments, MeshKey, Sandboxes, Attached, Logs,
		FetchedImages, Layers, HTTPProxy, MeshTime, Reported, SecretEnv, SiteKeys, Uploads} {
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

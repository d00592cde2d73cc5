package agent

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
	certDir         = "certificates"
	raftDir         = "raft"
	tasksDir        = "tasks"
	pluginsDir      = "plugins"   // the user's: sockets of secret drivers
	sandboxesDir    = "sandboxes" // agent/docker's
	csiDir          = "csi"       // agent/csi's, and the user's: sockets of CSI plugins
	programsDir     = "programs"  // agent/program's
	membershipFile  = "node.json"
	assignmentsFile = "assignments"
	httpProxyFile   = "proxy"
	meshKeyFile     = "mesh.key"
	meshTimeFile    = "mesh.time"

	fetchedImagesFile = "fetched-images.json" // agent/image's
)

// sealer encrypts file contents, against readers of the disk (secrets.Sealer).
type sealer interface {
	Seal(ad, plain []byte) []byte
	Open(ad, sealed []byte) ([]byte, error)
}

// persistentState is what a node needs to resume before it has reached a manager. Nothing in it is secret. Its keys are
// those of the released versions.
type persistentState struct {
	// Managers are the newest known control addresses; a session needs one that answers.
	Managers []string `json:"Managers"`
	// RaftMember is set once this manager became a member of raft.
	RaftMember bool `json:"RaftMember"`
	// RaftDamage is why the manager's raft files must not be used any more: the others were asked for a new copy.
	RaftDamage string `json:"Spoiled,omitempty"`
	// Level is the swarm's level, as last received from the leader.
	Level int `json:"Level,omitempty"`
	// ForcingNewCluster is set while this manager is made the only one (--force-new-cluster).
	ForcingNewCluster bool `json:"Anew,omitempty"`
	// Flags are those of the last start that succeeded: a later `up` without flags starts the same node.
	Flags
	Program ProgramFlags `json:"Program,omitzero"`
}

// ProgramFlags are flags of the last start that the program needs before it constructs a node. Those that were not
// given are empty.
type ProgramFlags struct {
	Socket   string `json:"Socket,omitempty"`
	LogLevel string `json:"LogLevel,omitempty"`
}

// LastProgramFlags reads those of the last start with a data directory; there are none if there was no start, or if
// they cannot be read.
func LastProgramFlags(dir string) ProgramFlags {
	m, err := loadPersistentState(dir)
	if err != nil {
		return ProgramFlags{} // the node's start reports it
	}
	return m.Program
}

func loadPersistentState(dir string) (persistentState, error) {
	var m persistentState
	path := filepath.Join(dir, membershipFile)
	b, err := os.ReadFile(path)
	if err != nil {
		return m, err
	}
	if err := json.Unmarshal(b, &m); err != nil {
		return m, fmt.Errorf("%s is damaged: %w: remove it, and start the node with its flags again, a worker "+
			"also with --join MANAGER --token any", path, err)
	}
	return m, nil
}

func (m persistentState) save(dir string) error {
	b, err := json.MarshalIndent(m, "", "  ")
	if err != nil {
		return err
	}
	return durable.WriteFile(filepath.Join(dir, membershipFile), b)
}

// withFlags completes the flags of this start with those of the last one.
func (m persistentState) withFlags(c Config) Config {
	c.Flags = c.Flags.or(m.Flags)
	return c
}

// remember records the flags of this start.
func (m *persistentState) remember(c Config) {
	m.Flags, m.Program = c.Flags, c.Program
	if name, err := os.Hostname(); err == nil && name == c.Hostname {
		m.Hostname = ""
	}
}

// loadAssignments reads the last assignments. A missing or damaged file means no assignments: the next session brings
// them; the error says why.
func loadAssignments(dir string, s sealer) (state.Assignments, error) {
	return loadSealed[state.Assignments](dir, assignmentsFile, s)
}

func saveAssignments(dir string, s sealer, a state.Assignments) error {
	return saveSealed(dir, assignmentsFile, s, a)
}

// loadSealed reads what saveSealed has written. A missing file is the zero value.
func loadSealed[T any](dir, name string, s sealer) (v T, err error) {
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

// saveSealed writes a value to a file that only this node can read.
func saveSealed(dir, name string, s sealer, v any) error {
	plain, err := json.Marshal(v)
	if err != nil {
		return err
	}
	return durable.WriteFile(filepath.Join(dir, name), s.Seal([]byte(name), plain))
}

// forget deletes everything that makes this directory a member of a swarm.
func forget(dir string) error {
	var errs []error
	for _, f := range []string{certDir, raftDir, tasksDir, membershipFile, assignmentsFile, meshKeyFile, sandboxesDir,
		fetchedImagesFile, httpProxyFile, meshTimeFile} {
		errs = append(errs, os.RemoveAll(filepath.Join(dir, f)))
	}
	for _, f := range raft.SiblingDirs(filepath.Join(dir, raftDir)) {
		errs = append(errs, os.RemoveAll(f))
	}
	return errors.Join(errs...)
}

// isMember reports whether a node with this data directory is in a swarm.
func isMember(dir string) bool {
	_, err := secrets.LoadPeer(filepath.Join(dir, certDir))
	return err == nil
}

// checkLevel refuses the data of a newer program's node, before anything is changed.
func (m persistentState) checkLevel(dir string) error {
	if m.Level <= state.Level {
		return nil
	}
	return fmt.Errorf("%s: %w", dir, state.Newer(m.Level))
}

// keepFlags keeps the flags of a node without a swarm for its next start.
func keepFlags(c Config) {
	var m persistentState
	m.remember(c)
	if err := m.save(c.DataDir); err != nil {
		c.Logger.Warn("keep the flags for the next start", "err", err)
	}
}

// HasLeft reports whether a node has run with a data directory, and is in no swarm now.
func HasLeft(dir string) bool {
	_, err := os.Stat(filepath.Join(dir, membershipFile)) // a node without a swarm keeps its flags there
	return err == nil && !isMember(dir)
}

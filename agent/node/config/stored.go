package config

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/meshswarm/meshswarm/agent/node/datadir"
	"github.com/meshswarm/meshswarm/agent/node/hostnet"
	"github.com/meshswarm/meshswarm/agent/rpc"
	"github.com/meshswarm/meshswarm/internal/durable"
	"github.com/meshswarm/meshswarm/secrets/sealedfile"
	"github.com/meshswarm/meshswarm/state"
)

// Stored is what a node needs to resume before it has reached a manager. Nothing in it is secret. Its keys are
// those of the released versions.
type Stored struct {
	// Managers are the control addresses that the node learned when it joined, and those of any later --join. Newer
	// addresses come with its assignments.
	Managers []string `json:"Managers"`
	// RaftMember is set once this manager became a member of raft.
	RaftMember bool `json:"RaftMember"`
	// RaftDamage is why the manager's raft files must not be used any more: the others were asked for the state.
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

// LastProgramFlags returns the ProgramFlags of the last start with a data directory. They are empty if there was no
// start, or if they cannot be read.
func LastProgramFlags(dir string) ProgramFlags {
	st, err := Load(dir)
	if err != nil {
		return ProgramFlags{} // the node's start reports it
	}
	return st.Program
}

// Load reads node.json. The error is fs.ErrNotExist if no node has run with the directory.
func Load(dir string) (Stored, error) {
	var st Stored
	path := filepath.Join(dir, datadir.Node)
	b, err := os.ReadFile(path)
	if err != nil {
		return st, err
	}
	if err := json.Unmarshal(b, &st); err != nil {
		return st, fmt.Errorf("%s is damaged: %w: remove it, and start the node with its flags again, a worker "+
			"also with --join MANAGER --token any", path, err)
	}
	return st, nil
}

// Save writes node.json.
func (st Stored) Save(dir string) error {
	b, err := json.MarshalIndent(st, "", "  ")
	if err != nil {
		return err
	}
	return durable.WriteFile(filepath.Join(dir, datadir.Node), b)
}

// Remember records the flags of this start.
func (st *Stored) Remember(c Config) {
	st.Flags, st.Program = c.Flags, c.Program
	if name, err := os.Hostname(); err == nil && name == c.Hostname {
		st.Hostname = ""
	}
}

// checkLevel refuses the data of a newer program's node, before anything is changed.
func (st Stored) checkLevel(dir string) error {
	if st.Level <= state.Level {
		return nil
	}
	return fmt.Errorf("%s: %w", dir, state.Newer(st.Level))
}

// HasLeft reports whether a node has run with a data directory, and is in no swarm now.
func HasLeft(dir string) bool {
	_, err := os.Stat(filepath.Join(dir, datadir.Node)) // a node without a swarm keeps its flags there
	return err == nil && !datadir.IsMember(dir)
}

// KeepHTTPProxy returns the HTTP proxy of this start's environment, and keeps it for the next one: a node that starts
// at boot often has another environment. An empty HTTPS_PROXY ends its use.
func KeepHTTPProxy(dir string, s sealedfile.Sealer) (rpc.HTTPProxy, error) {
	last, err := sealedfile.Load[rpc.HTTPProxy](dir, datadir.HTTPProxy, s)
	now, set := rpc.ProxyFromEnvironment()
	switch {
	case set && (err != nil || now != last):
		return now, sealedfile.Save(dir, datadir.HTTPProxy, s, now)
	case err != nil:
		return last, fmt.Errorf("the HTTP proxy of the last start: %w: start with HTTPS_PROXY set, or empty for none",
			err)
	}
	return last, nil
}

// Complete merges c with what the last start stored in the data directory. It returns that stored state, c with the
// stored flags and the chosen engine filled in, and the resulting Settings. It changes nothing on disk.
func (c Config) Complete() (old Stored, whole Config, s Settings, err error) {
	if old, err = Load(c.DataDir); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return old, whole, s, err
	}
	if err := old.checkLevel(c.DataDir); err != nil {
		return old, whole, s, err
	}
	whole = c
	whole.Flags = c.Flags.or(old.Flags)
	s, err = NewSettings(whole)
	if errors.Is(err, hostnet.ErrAddrMissing) {
		choosesLater := c.NoSwarm && errors.Is(err, hostnet.ErrAmbiguousAddr)
		if choosesLater || datadir.IsMember(c.DataDir) { // a member waits for its addresses
			err = nil
		}
	}
	if err == nil {
		err = whole.chooseEngine(c.Flags)
	}
	if whole.OCIRuntime == state.GVisor {
		whole.OCIRuntime = RuntimeBuiltin // its stored name
	}
	return old, whole, s, err
}

// KeepFlags stores the flags of a configuration for the next start of a node that is not running.
func KeepFlags(cfg Config) error {
	old, whole, _, err := cfg.Complete()
	if err != nil {
		return err
	}
	old.Remember(whole)
	return old.Save(cfg.DataDir)
}

package agent

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"

	"github.com/meshswarm/meshswarm/agent/engine"
	"github.com/meshswarm/meshswarm/raft/state"
	"github.com/meshswarm/meshswarm/secrets/durable"
)

const (
	// runtimeFile, in the engine's folder, has a runtimeChoice. It outlives node.json, which a failed start does not
	// write, and the end of a membership removes.
	runtimeFile = "runtime.json"
	// conversionLevel is the level from which on no node goes back to version 0.2.
	conversionLevel = 3
	// maxWhy is the length of a reason, which must fit into a node's facts.
	maxWhy = 400
)

// Reasons for a node's runtime.
const (
	whyDefault  = "the default"
	whyChosen   = "chosen with --oci-runtime"
	whyKept     = "kept from version 0.2"
	whyNoNative = "native was impossible: "
)

// runtimeChoice is the runtime of a built-in engine.
type runtimeChoice struct {
	// Runtime is a value of Flags.OCIRuntime. Empty: nothing could run here yet, and the next start chooses again.
	Runtime string `json:"Runtime"`
	Why     string `json:"Why"`
}

// name returns state.Runtime.Name.
func (c runtimeChoice) name() string {
	if c.Runtime == "" || c.Runtime == RuntimeBuiltin {
		return state.GVisor
	}
	return filepath.Base(c.Runtime)
}

// checkRuntime returns why this machine cannot run a runtime, which is a value of Flags.OCIRuntime.
func checkRuntime(runtime string) error {
	switch runtime {
	case RuntimeBuiltin:
		return engine.CheckMachine(true)
	case engine.NativeRuntime:
		return engine.CheckNative()
	}
	_, err := engine.FindNative(runtime)
	return err
}

// lastRuntime returns the runtime that a node had at its last start; the zero value if it had no built-in engine.
func (m persistentState) lastRuntime(dataDir string) (c runtimeChoice, err error) {
	path := filepath.Join(dataDir, engineDir, runtimeFile)
	data, err := os.ReadFile(path)
	if errors.Is(err, fs.ErrNotExist) {
		if m.OCIRuntime != "" {
			return runtimeChoice{m.OCIRuntime, whyChosen}, nil
		}
		if parts, _ := os.ReadDir(filepath.Dir(path)); len(parts) > 1 { // `uninstall` may have left the volumes
			return runtimeChoice{RuntimeBuiltin, whyKept}, nil
		}
		return c, nil
	}
	if err == nil {
		err = json.Unmarshal(data, &c)
	}
	if err != nil {
		return c, fmt.Errorf("read %s: %w: remove it, and start the node with --oci-runtime", path, err)
	}
	return c, nil
}

// chooseRuntime returns the runtime of a start with this --oci-runtime, and whether containers may have another. It
// changes nothing. check is checkRuntime.
func (m persistentState) chooseRuntime(
	dataDir, flag string, check func(string) error,
) (c runtimeChoice, changes bool, err error) {
	last, err := m.lastRuntime(dataDir)
	switch {
	case err != nil:
		return c, false, err
	case flag != "":
		c = runtimeChoice{flag, whyChosen}
	case last.Runtime != "":
		return last, false, nil
	default:
		c = defaultRuntime(check)
	}
	if changes = last != (runtimeChoice{}) && c.name() != last.name(); flag == "" || c.name() == last.name() {
		return c, changes, nil
	}
	if flag == engine.NativeRuntime && isMember(dataDir) && m.Level < conversionLevel &&
		!engine.Convertible(filepath.Join(dataDir, engineDir)) {
		return c, false, errors.New("--oci-runtime native: this node must be able to go back to version 0.2 until " +
			"its swarm has level 3: upgrade all nodes (`meshswarm doctor` names those that are left), let this one " +
			"run with its present runtime until then, and try again")
	}
	if err := check(flag); err != nil {
		return c, false, fmt.Errorf("--oci-runtime %s: %w (see `meshswarm doctor`)", flag, err)
	}
	return c, changes, nil
}

// defaultRuntime chooses the runtime of a new engine.
func defaultRuntime(check func(string) error) runtimeChoice {
	err := check(engine.NativeRuntime)
	if err == nil {
		return runtimeChoice{engine.NativeRuntime, whyDefault}
	}
	why := whyNoNative + err.Error()
	c := runtimeChoice{Why: strings.ToValidUTF8(why[:min(len(why), maxWhy)], "")}
	if check(RuntimeBuiltin) == nil {
		c.Runtime = RuntimeBuiltin
	}
	return c
}

// keepRuntime stores a choice that is not the last one.
func (m persistentState) keepRuntime(dataDir string, c runtimeChoice) error {
	if last, _ := m.lastRuntime(dataDir); last == c {
		return nil
	}
	data, err := json.Marshal(c)
	if err != nil {
		return err
	}
	dir := filepath.Join(dataDir, engineDir)
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return err
	}
	return durable.WriteFile(filepath.Join(dir, runtimeFile), data)
}

// openBuiltin opens the built-in engine with the runtime of this start.
func (d *daemon) openBuiltin(old persistentState) error {
	dataDir, next := d.cfg.DataDir, d.cfg.Parent != nil && d.cfg.Parent.Next
	c, changes, err := old.chooseRuntime(dataDir, d.cfg.OCIRuntime, checkRuntime)
	if err != nil {
		return err
	}
	if changes { // the leader, and the owner, take the node's runtime for that of all its containers
		d.cfg.Logger.Info("the runtime changes: containers stop, and tasks are replaced", "runtime", c.name())
		if err := withBuiltin(dataDir, endContainers); err != nil {
			return fmt.Errorf("stop the containers of the last runtime: %w", err)
		}
	}
	if err := old.keepRuntime(dataDir, c); err != nil {
		return fmt.Errorf("keep the choice of the runtime: %w", err)
	}
	// A node that is about to join may come into a swarm of 0.2.
	free := !d.wasMember && !next && (d.cfg.Join == "" || c.Runtime == engine.NativeRuntime)
	if free || old.Level >= conversionLevel {
		d.allowConversion()
	}
	if d.builtin, err = newBuiltin(dataDir, d.cfg.Version, c.Runtime, d.cfg.Logger); err == nil {
		d.builtin.runtime = c
	}
	return err
}

// allowConversion is called when this node cannot go back to version 0.2 any more.
func (d *daemon) allowConversion() {
	if !d.cfg.usesBuiltin() {
		return
	}
	dir := filepath.Join(d.cfg.DataDir, engineDir)
	if err := errors.Join(os.MkdirAll(dir, 0o700), engine.AllowConversion(dir)); err != nil {
		d.cfg.Logger.Warn("let the built-in engine convert its folder", "err", err)
	}
}

// allowConversionIfFree calls allowConversion for a node that is in no swarm, unless its upgrade may still fail.
func (d *daemon) allowConversionIfFree() {
	if !isMember(d.cfg.DataDir) && (d.takeover == nil || !d.upgrader.onTrial()) {
		d.allowConversion()
	}
}

// runtime returns the built-in engine's; the zero value for another engine.
func (d *daemon) runtime() runtimeChoice {
	if d.builtin == nil {
		return runtimeChoice{}
	}
	return d.builtin.runtime
}

// RuntimeOf returns the runtime that the built-in engine of a data directory has, or would get at its first start, as a
// value of Flags.OCIRuntime, and why. kept is set if that is only because the node comes from version 0.2.
func RuntimeOf(dataDir string) (runtime, why string, kept bool, err error) {
	m, _ := loadPersistentState(dataDir) // a new node has none
	c, _, err := m.chooseRuntime(dataDir, "", checkRuntime)
	return cmp.Or(c.Runtime, RuntimeBuiltin), c.Why, c.Why == whyKept, err
}

// ChangesRuntime reports whether a start with this configuration gives the built-in engine of a node another runtime.
// The error is why that start would be refused. It changes nothing, so the node may be running.
func ChangesRuntime(cfg Config) (bool, error) {
	old, whole, _, err := cfg.complete()
	if err != nil || !whole.usesBuiltin() {
		return false, err
	}
	_, changes, err := old.chooseRuntime(cfg.DataDir, whole.OCIRuntime, checkRuntime)
	return changes, err
}

// KeepFlags has the next start of a node that does not run use the flags of a configuration.
func KeepFlags(cfg Config) error {
	old, whole, _, err := cfg.complete()
	if err != nil {
		return err
	}
	old.remember(whole)
	return old.save(cfg.DataDir)
}

package config

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/meshswarm/meshswarm/agent/node/datadir"
	"github.com/meshswarm/meshswarm/engine"
	"github.com/meshswarm/meshswarm/internal/durable"
	"github.com/meshswarm/meshswarm/state"
	"github.com/meshswarm/meshswarm/state/reason"
)

const (
	// RuntimeFile, in the engine's directory, holds a RuntimeChoice. It is separate from node.json, which is not
	// written by a failed start, and is removed when a membership ends.
	RuntimeFile = "runtime.json"
	// maxWhy limits the length of RuntimeChoice.Why, which must fit into the node's report to the managers.
	maxWhy = 400
)

// Reasons for a node's runtime.
const (
	whyDefault  = "the default"
	whyChosen   = "chosen with --oci-runtime"
	whyKept     = "kept from version 0.2"
	whyNoNative = "native was impossible: "
)

// RuntimeChoice is the runtime of a built-in engine.
type RuntimeChoice struct {
	// Runtime is a value of Flags.OCIRuntime. Empty: nothing could run here yet, and the next start chooses again.
	Runtime string `json:"Runtime"`
	Why     string `json:"Why"`
}

// Name returns the runtime's name as the node reports it in state.Runtime.Name.
func (c RuntimeChoice) Name() string {
	if c.Runtime == "" || c.Runtime == RuntimeBuiltin {
		return state.GVisor
	}
	return filepath.Base(c.Runtime)
}

// Chosen reports whether the node's owner has asked for the runtime.
func (c RuntimeChoice) Chosen() bool { return c.Why == whyChosen }

// RuntimeCheck returns a function that says why this machine cannot run a runtime, which is a value of
// Flags.OCIRuntime, for the node of a data directory. An existing engine keeps its kind of users, real or emulated,
// which affects the result.
func RuntimeCheck(dataDir string) func(runtime string) error {
	dir := ""
	if dataDir != "" {
		dir = filepath.Join(dataDir, datadir.Engine)
	}
	return func(runtime string) error {
		switch {
		case runtime == RuntimeBuiltin:
			runtime = ""
		case !engine.RunsFromDir(runtime):
			if _, err := engine.FindNative(runtime); err != nil {
				return err
			}
		}
		return engine.Check(dir, runtime)
	}
}

// LastRuntime returns the runtime that a node had at its last start; the zero value if it had no built-in engine.
//
// It also reads stored engines from 0.2, which lack RuntimeFile until a start has migrated them. Commands such as
// doctor and up look at a node before that.
func (st Stored) LastRuntime(dataDir string) (RuntimeChoice, error) {
	c, err := readRuntime(dataDir)
	if !errors.Is(err, fs.ErrNotExist) {
		return c, err
	}

	if st.OCIRuntime != "" {
		return RuntimeChoice{st.OCIRuntime, whyChosen}, nil
	}
	parts, _ := os.ReadDir(filepath.Join(dataDir, datadir.Engine))
	if len(parts) > 1 { // `uninstall` may have left the volumes
		return RuntimeChoice{RuntimeBuiltin, whyKept}, nil
	}
	return RuntimeChoice{}, nil
}

// readRuntime reads RuntimeFile.
func readRuntime(dataDir string) (c RuntimeChoice, err error) {
	path := filepath.Join(dataDir, datadir.Engine, RuntimeFile)
	data, err := os.ReadFile(path)
	if err == nil {
		err = json.Unmarshal(data, &c)
	}
	if err != nil {
		return c, fmt.Errorf("read %s: %w: remove it, and start the node with --oci-runtime", path, err)
	}
	c.Why = reason.Clip(c.Why, 2*maxWhy) // data stored by 0.3 has line breaks, which managers refuse
	return c, nil
}

// ChooseRuntime returns the runtime for a start with flag as --oci-runtime. changes reports whether that differs from
// the last runtime, which existing containers may use. It modifies nothing. check is from RuntimeCheck.
func (st Stored) ChooseRuntime(
	dataDir, flag string, check func(string) error,
) (c RuntimeChoice, changes bool, err error) {
	last, err := st.LastRuntime(dataDir)
	switch {
	case err != nil:
		return c, false, err
	case flag != "":
		c = RuntimeChoice{flag, whyChosen}
	case last.Runtime != "":
		return last, false, nil
	default:
		c = defaultRuntime(check)
	}
	changes = last != (RuntimeChoice{}) && c.Name() != last.Name()
	if flag == "" || c.Name() == last.Name() {
		return c, changes, nil
	}
	if err := check(flag); err != nil {
		return c, false, fmt.Errorf("--oci-runtime %s: %w (see `meshswarm doctor`)", flag, err)
	}
	return c, changes, nil
}

// defaults are the runtimes that a new engine tries, in this order.
var defaults = []string{engine.NativeRuntime, RuntimeBuiltin, engine.LandlockRuntime}

// firstRuntime returns the first of the defaults that can run, or "". against lists why the earlier ones cannot,
// without duplicates.
func firstRuntime(check func(string) error) (runtime, against string) {
	var reasons []string
	for _, r := range defaults {
		err := check(r)
		if err == nil {
			runtime = r
			break
		}
		if !slices.Contains(reasons, err.Error()) {
			reasons = append(reasons, err.Error())
		}
	}
	return runtime, strings.Join(reasons, "; ")
}

// defaultRuntime chooses the runtime of a new engine.
func defaultRuntime(check func(string) error) RuntimeChoice {
	runtime, against := firstRuntime(check)
	if runtime == engine.NativeRuntime {
		return RuntimeChoice{runtime, whyDefault}
	}
	return RuntimeChoice{runtime, reason.Clip(whyNoNative+against, maxWhy)}
}

// KeepRuntime writes a choice to RuntimeFile, unless the file has it already.
func KeepRuntime(dataDir string, c RuntimeChoice) error {
	if last, _ := readRuntime(dataDir); last == c {
		return nil
	}
	data, err := json.Marshal(c)
	if err != nil {
		return err
	}
	dir := filepath.Join(dataDir, datadir.Engine)
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return err
	}
	return durable.WriteFile(filepath.Join(dir, RuntimeFile), data)
}

// RuntimeOf returns the runtime that the built-in engine of a data directory has, or would get at its first start, as a
// value of Flags.OCIRuntime, and why.
func RuntimeOf(dataDir string) (runtime, why string, err error) {
	c, err := ChoiceOf(dataDir)
	return cmp.Or(c.Runtime, RuntimeBuiltin), c.Why, err
}

// ChoiceOf is RuntimeOf with the whole choice.
func ChoiceOf(dataDir string) (RuntimeChoice, error) {
	st, _ := Load(dataDir) // a new node has none
	c, _, err := st.ChooseRuntime(dataDir, "", RuntimeCheck(dataDir))
	return c, err
}

// ChangesRuntime reports whether a start with this configuration gives the built-in engine of a node another runtime.
// The error is why that start would be refused. It changes nothing, so the node may be running.
func ChangesRuntime(cfg Config) (bool, error) {
	old, whole, _, err := cfg.Complete()
	if err != nil || !whole.UsesBuiltin() {
		return false, err
	}
	_, changes, err := old.ChooseRuntime(cfg.DataDir, whole.OCIRuntime, RuntimeCheck(cfg.DataDir))
	return changes, err
}

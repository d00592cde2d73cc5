package config

import (
	"cmp"
	"errors"
	"path/filepath"

	"github.com/meshswarm/meshswarm/agent/node/datadir"
	"github.com/meshswarm/meshswarm/engine"
	"github.com/meshswarm/meshswarm/state"
	"github.com/meshswarm/meshswarm/state/reason"
)

// Obstacle is why a built-in engine can start no container.
type Obstacle struct {
	// Cause is one line. It includes the remedy, unless the remedy is simply to lift the limit that it names.
	Cause string
	// Other is a value of --oci-runtime that can run instead; empty if there is none.
	Other string
}

// String returns the text that the node reports to the managers.
func (o Obstacle) String() string {
	if o.Other == "" {
		return o.Cause
	}
	return o.Cause + "; lift that limit, or start the node again with --oci-runtime " + o.Other
}

// Explain turns the error of an engine with this runtime into an Obstacle, and looks for another runtime that could run
// instead. check is from RuntimeCheck.
func (c RuntimeChoice) Explain(err error, check func(string) error) Obstacle {
	const maxCause = 430 // with the remedy it fits into a node's facts
	o := Obstacle{Cause: err.Error()}
	if !errors.Is(err, engine.ErrNoExec) && !errors.Is(err, engine.ErrRealUsers) &&
		!errors.Is(err, engine.ErrNoProcess) {
		switch other, against := firstRuntime(check); {
		case other == "" && c.Runtime == "": // the engine itself has only tried gVisor
			o.Cause = against
		case other == RuntimeBuiltin && c.Name() != state.GVisor:
			o.Other = state.GVisor
		case other != RuntimeBuiltin && other != c.Runtime:
			o.Other = other
		}
	}
	o.Cause = reason.Clip(o.Cause, maxCause)
	return o
}

// FindObstacle returns why a node with this data directory could not start containers if this process started it, and
// the underlying error. The error is nil if there is no obstacle. It changes nothing, so the node may be running.
func FindObstacle(dataDir string) (Obstacle, error) {
	check := RuntimeCheck(dataDir)
	c, err := ChoiceOf(dataDir)
	if err != nil {
		return Obstacle{Cause: err.Error()}, err
	}
	if c.Runtime == RuntimeBuiltin || engine.RunsFromDir(c.Runtime) {
		err = engine.CheckDir(filepath.Join(dataDir, datadir.Engine))
	}
	if err = cmp.Or(err, check(cmp.Or(c.Runtime, RuntimeBuiltin))); err == nil {
		return Obstacle{}, nil
	}
	return c.Explain(err, check), err
}

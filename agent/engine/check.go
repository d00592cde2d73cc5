package engine

import (
	"cmp"
	"fmt"
	"strings"

	"github.com/meshswarm/meshswarm/agent/engine/internal/native"
	"github.com/meshswarm/meshswarm/agent/engine/runsc"
	"github.com/meshswarm/meshswarm/agent/userns"
)

// Obstacle returns why this machine does not let the engine start containers, or nil. Once it has found none, it only
// looks again after a start has failed.
func (e *Engine) Obstacle() error {
	if e.allowed.Load() {
		return nil
	}
	var err error
	switch {
	case e.cfg.Runtime == NativeRuntime:
		err = CheckNative()
	case IsPlain(e.cfg.Runtime):
		err = CheckPlain(e.cfg.Runtime)
	default:
		err = CheckMachine(e.native == nil)
	}
	e.allowed.Store(err == nil)
	return err
}

// CheckMachine returns why this process could not start containers, with gVisor or with crun or runc.
func CheckMachine(gVisor bool) error {
	if err := userns.Check(); err != nil || !gVisor {
		return err
	}
	return runsc.Check()
}

// CheckNative returns why this process could not start containers with the native runtime.
func CheckNative() error {
	if err := userns.Check(); err != nil {
		return err
	}
	ids := userns.Available()
	cmd := native.CheckCommand(ids.Single())
	var text strings.Builder
	cmd.Stderr = &text
	err := ids.Start(cmd)
	if err == nil {
		err = cmd.Wait()
	}
	if err != nil {
		return fmt.Errorf("the native runtime cannot run here: %s",
			cmp.Or(strings.TrimSpace(text.String()), err.Error()))
	}
	return nil
}

// explain puts the machine's reason, if there is one, before the error of a container's start.
func (e *Engine) explain(failure error) error {
	if failure == nil {
		return nil
	}
	e.allowed.Store(false)
	if err := e.Obstacle(); err != nil {
		return fmt.Errorf("%v (`meshswarm doctor` says what to do): %w", err, failure)
	}
	return failure
}

package doctor

import (
	"context"
	"errors"
	"os"

	"github.com/meshswarm/meshswarm/agent/config"
	"github.com/meshswarm/meshswarm/agent/engine"
	"github.com/meshswarm/meshswarm/agent/engine/runsc"
	"github.com/meshswarm/meshswarm/agent/userns"
	"github.com/meshswarm/meshswarm/cmd/internal/local"
	"github.com/meshswarm/meshswarm/raft/state"
)

const useNative = "meshswarm up --detach --oci-runtime native"

// usesBuiltin reports whether the node has the built-in engine, or would get it.
func (d *doctor) usesBuiltin(ctx context.Context) bool {
	return d.namedEngine(ctx) == config.BuiltinAddr(d.dataDir) || d.canUseBuiltin(ctx)
}

// checkRuntime says which runtime the built-in engine has, why, and what it cannot do.
func (d *doctor) checkRuntime(ctx context.Context) []finding {
	const check = "runtime"
	if !d.usesBuiltin(ctx) {
		return nil
	}
	runtime, why, kept, err := config.RuntimeOf(d.dataDir)
	if err != nil {
		return oneFinding(check, stateBroken, "", "%v", err)
	}
	name, limits, err := local.DescribeRuntime(runtime)
	switch {
	case err != nil:
		return oneFinding(check, stateBroken, "meshswarm up --detach --oci-runtime PATH", "%v", err)
	case kept && engine.CheckNative() == nil:
		return oneFinding(check, stateLimited, useNative, "gVisor (%s): slower than the native runtime", why)
	}
	found := oneFinding(check, stateOK, "", "%s (%s)", local.RuntimeWords(name), why)
	if limits != "" {
		found = append(found, oneFinding(check, stateLimited, "", "%s", limits)...)
	}
	if err := engine.CheckMachine(true); err != nil && name != "" {
		found = append(found, oneFinding(check, stateLimited, execMemFix(err), "gVisor cannot run here, so services "+
			"with the label %s need another node: %v", state.LabelRuntime, err)...)
	}
	return found
}

// execMemFix returns the command that lets gVisor run, if SELinux is what keeps it from that.
func execMemFix(err error) string {
	if !errors.Is(err, runsc.ErrNoExecMem) {
		return ""
	}
	// The two families of SELinux policies have different switches.
	for name, value := range map[string]string{"allow_execmem": "on", "deny_execmem": "off"} {
		if _, err := os.Stat("/sys/fs/selinux/booleans/" + name); err == nil {
			return "sudo setsebool -P " + name + " " + value
		}
	}
	return ""
}

// noStartFinding says what to do if the built-in engine can start no container.
func (d *doctor) noStartFinding(why string) []finding {
	fix := "lift that limit where the node is started, such as its unit, and start it again"
	runtime, _, _, _ := config.RuntimeOf(d.dataDir)
	native, gVisor := engine.CheckNative(), engine.CheckMachine(true)
	switch {
	case userns.Check() != nil:
		fix = "allow user namespaces (below), and start the node again"
	case runtime == engine.NativeRuntime && native != nil && gVisor == nil:
		fix = "meshswarm up --detach --oci-runtime gvisor"
	case runtime != config.RuntimeBuiltin || gVisor == nil:
	case execMemFix(gVisor) != "":
		fix = execMemFix(gVisor)
	case native == nil:
		fix = useNative
	default:
		fix = "install crun for meshswarm up --detach --oci-runtime crun, or Podman for --runtime docker"
	}
	return oneFinding("engine", stateBroken, fix, "the built-in one can start no container: %s", why)
}

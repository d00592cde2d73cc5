package local

import (
	"context"
	"fmt"

	"github.com/meshswarm/meshswarm/agent/node/config"
	"github.com/meshswarm/meshswarm/cmd/internal/command"
	"github.com/meshswarm/meshswarm/cmd/internal/nodelock"
	"github.com/meshswarm/meshswarm/engine"
	"github.com/meshswarm/meshswarm/state"
)

// stopForRuntime stops a running node with its tasks, if these options change its runtime and it can start with them.
// If systemd runs the node, it also restarts the unit, and reports started. Otherwise the caller starts it.
func stopForRuntime(ctx context.Context, p *command.Program, o *UpOptions) (started bool, err error) {
	last, err := nodelock.LastOwner(o.DataDir)
	if o.OCIRuntime == "" || err != nil {
		return false, nil
	}
	cfg := o.Config
	cfg.Program = o.programFlags()
	if changes, err := config.ChangesRuntime(cfg); err != nil || !changes {
		return false, err
	}
	if !last.Runs(ctx) {
		fmt.Fprintln(p.Err, "The runtime changes: containers that still run are stopped, and their tasks replaced.")
		return false, nil
	}
	manager := newSystemd()
	inUnit := manager.runs(ctx, last.PID)
	node, err := command.DialHost("unix://" + last.Socket)
	if err != nil {
		return false, err
	}
	defer node.Close()
	fmt.Fprintln(p.Err, "The node stops with its containers, and starts again with the other runtime.")
	if _, err := RequestDown(ctx, node, p.Err); err != nil { // the start stops what still runs
		return false, err
	}
	if err := awaitExit(ctx, node); err != nil || !inUnit {
		return false, err
	}
	lock, err := nodelock.Lock(ctx, o.DataDir, o.Socket)
	if err != nil {
		return false, err
	}
	err = config.KeepFlags(cfg)
	lock.Close()
	if err != nil {
		return false, err
	}
	if _, err := manager.control(ctx, "restart", manager.name()); err != nil {
		return false, err
	}
	return true, awaitUnit(ctx, p, manager, o)
}

// awaitUnit returns when the node that systemd has started answers, and says which runtime it has.
func awaitUnit(ctx context.Context, p *command.Program, manager systemd, o *UpOptions) error {
	if _, err := awaitUnitsNode(ctx, manager, o.DataDir); err != nil {
		return err
	}
	runtime, why, err := config.RuntimeOf(o.DataDir)
	if err != nil {
		return err
	}
	name, limits, _ := DescribeRuntime(runtime)
	info := NodeInfo{Engine: config.RuntimeBuiltin, OCIRuntime: name, RuntimeWhy: why, RuntimeLimits: limits}
	fmt.Fprintf(p.Out, "systemd has started the node again.%s\n", engineUsed(info))
	return nil
}

// RuntimeWords names a runtime in a sentence. Without a name it is gVisor, as in config.Info.
func RuntimeWords(name string) string {
	switch name {
	case "", state.GVisor:
		return "gVisor"
	case engine.NativeRuntime:
		return "the native runtime"
	case engine.LandlockRuntime, engine.UnconfinedRuntime:
		return name + ", which is gVisor without namespaces"
	}
	return name
}

// DescribeRuntime returns the name of a value of --oci-runtime, and what containers cannot do with it here.
func DescribeRuntime(runtime string) (name, limits string, err error) {
	if runtime == config.RuntimeBuiltin {
		return "", "", nil
	} else if engine.IsPlain(runtime) {
		return runtime, engine.PlainLimits(runtime), nil
	}
	n, err := engine.FindNative(runtime)
	if err != nil {
		return "", "", err
	}
	return n.Name, n.Limits(), nil
}

// UseNative is the command that switches a node to the native runtime.
const UseNative = "meshswarm up --detach --oci-runtime native"

// greetNative tells the owner of a node without namespaces the way to the native runtime.
func greetNative(p *command.Program, info NodeInfo, dataDir string) {
	if engine.IsPlain(info.OCIRuntime) && info.StartError == "" {
		fmt.Fprint(p.Out, nativeAdvice(dataDir, config.RuntimeCheck(dataDir)(engine.NativeRuntime), FindClosure()))
	}
}

// nativeAdvice says how to switch to the native runtime. native is the error of that runtime's check. The advice is
// empty if the check fails although user namespaces are available.
func nativeAdvice(dataDir string, native error, closed *Closure) string {
	change := "    " + command.ForNode(UseNative, dataDir, "") + "\n\n"
	switch {
	case native == nil:
		return "The native runtime can run here. To switch to it, which keeps the volumes:\n\n" + change
	case closed == nil:
		return ""
	case closed.Command == "":
		return "For native speed, ask the machine's owner to allow user namespaces (" + closed.Cause +
			"). Then switch, which keeps the " +
			"volumes:\n\n" + change
	}
	return "For native speed, allow user namespaces once as root (" + closed.Cause + "). Then switch, which keeps " +
		"the volumes:\n\n    " + closed.Command + "\n" + change
}

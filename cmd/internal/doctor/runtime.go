package doctor

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"strings"

	"github.com/meshswarm/meshswarm/agent/node/config"
	"github.com/meshswarm/meshswarm/cmd/internal/local"
	"github.com/meshswarm/meshswarm/engine"
	"github.com/meshswarm/meshswarm/engine/gvisor"
	"github.com/meshswarm/meshswarm/state"
)

// usesBuiltin reports whether the node uses the built-in engine, or would fall back to it.
func (d *doctor) usesBuiltin(ctx context.Context) bool {
	return d.namedEngine(ctx) == config.BuiltinAddr(d.dataDir) || d.canUseBuiltin(ctx)
}

// checkRuntime says which runtime the built-in engine uses, why, and what it cannot do.
func (d *doctor) checkRuntime(ctx context.Context) []finding {
	const check = "runtime"
	if !d.usesBuiltin(ctx) {
		return nil
	}
	c, err := config.ChoiceOf(d.dataDir)
	if err != nil {
		return oneFinding(check, stateBroken, "", "%v", err)
	}
	name, limits, err := local.DescribeRuntime(cmp.Or(c.Runtime, config.RuntimeBuiltin))
	if err != nil {
		return oneFinding(check, stateBroken, "meshswarm up --detach --oci-runtime PATH", "%v", err)
	}
	if _, _, err := d.findEngine(ctx); d.checkStart(ctx, err == nil) != nil {
		return nil // checkEngine says why nothing runs
	}
	can := config.RuntimeCheck(d.dataDir)
	words := fmt.Sprintf("%s (%s)", local.RuntimeWords(name), c.Why)
	gVisorByDefault := name == "" && !c.Chosen()
	if engine.IsPlain(name) || gVisorByDefault {
		return slowFinding(words, cmp.Or(limits, "It is slower than the native runtime"),
			can(engine.NativeRuntime), local.FindClosure())
	}
	found := oneFinding(check, stateOK, "", "%s", words)
	if limits != "" {
		found = append(found, oneFinding(check, stateLimited, "", "%s", limits)...)
	}
	if err := can(config.RuntimeBuiltin); err != nil && name != "" {
		found = append(found, oneFinding(check, stateLimited, execMemFix(err), "services with the label %s need "+
			"another node: %v", state.LabelRuntime, err)...)
	}
	return found
}

// checkAppArmor concerns only the runtimes whose programs the machine's kernel executes.
func (d *doctor) checkAppArmor(ctx context.Context) []finding {
	found, isOn := local.CheckAppArmor(d.node.DataDir != "")
	if !isOn || !d.usesBuiltin(ctx) {
		return nil
	}
	c, err := config.ChoiceOf(d.dataDir)
	isGVisor := cmp.Or(c.Runtime, config.RuntimeBuiltin) == config.RuntimeBuiltin || engine.IsPlain(c.Runtime)
	if err != nil || isGVisor {
		return nil
	}
	return []finding{finding(found)}
}

// slowFinding describes a slower runtime that a node uses in place of the native one. native is the reason why the
// native runtime cannot run, or nil if it can now. closed is set if user namespaces are blocked.
func slowFinding(words, limits string, native error, closed *local.Closure) []finding {
	fix := ""
	switch {
	case native == nil:
		fix, limits = local.UseNative, limits+". The native runtime can run here now, and a switch keeps the volumes"
	case closed != nil:
		fix = "for native speed, allow user namespaces (below), and then: " + local.UseNative
	}
	return oneFinding("runtime", stateLimited, fix, "%s. %s", words, limits)
}

// execMemFix returns the command that lets gVisor run, if SELinux is what keeps it from that.
func execMemFix(err error) string {
	if !errors.Is(err, gvisor.ErrNoExecMem) {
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

// checkStart reports a finding if the built-in engine cannot start containers. If the engine runs, the node's own
// report decides, because the node may have other limits than this process.
func (d *doctor) checkStart(ctx context.Context, runs bool) []finding {
	if d.engine != "" {
		return nil
	}
	why := d.node.StartError
	if why == "" && (runs || !d.usesBuiltin(ctx)) {
		return nil
	}
	o, err := config.FindObstacle(d.dataDir)
	why = cmp.Or(why, o.Cause)
	if why == "" {
		return nil
	}
	return oneFinding("engine", stateBroken, startFix(o, err, local.FindClosure()),
		"the built-in engine cannot start containers: %s", why)
}

// startFix returns the remedy for the result of config.FindObstacle, or "" if there is nothing to add to the cause.
func startFix(o config.Obstacle, err error, closed *local.Closure) string {
	var ways []string
	switch {
	case err == nil:
		return "this process has no such limit: lift it where the node is started, such as its unit, and start the " +
			"node again"
	case errors.Is(err, engine.ErrNoExec):
		return "choose another directory with --data-dir"
	case execMemFix(err) != "":
		return execMemFix(err)
	case closed != nil && closed.Command != "":
		ways = append(ways, "allow user namespaces (below), and start the node again")
	}
	if o.Other != "" {
		ways = append(ways, "meshswarm up --detach --oci-runtime "+o.Other)
	}
	return strings.Join(ways, "; or ")
}

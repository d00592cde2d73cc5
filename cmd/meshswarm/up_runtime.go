package main

import (
	"context"
	"fmt"
	"time"

	"github.com/meshswarm/meshswarm/agent"
)

// stopForRuntime stops a running node with its tasks, if these options give it another runtime and it can start with
// them. A node of systemd it also starts again, and reports that.
func (p *program) stopForRuntime(ctx context.Context, o *upOptions) (started bool, err error) {
	last, err := lastOwner(o.DataDir)
	if o.OCIRuntime == "" || err != nil {
		return false, nil
	}
	cfg := o.Config
	cfg.Program = o.programFlags()
	if changes, err := agent.ChangesRuntime(cfg); err != nil || !changes {
		return false, err
	}
	if !last.runs(ctx) {
		fmt.Fprintln(p.err, "The runtime changes: containers that still run are stopped, and their tasks replaced.")
		return false, nil
	}
	manager := newSystemd()
	inUnit := manager.runs(ctx, last.PID)
	node, err := dialHost("unix://" + last.Socket)
	if err != nil {
		return false, err
	}
	defer node.Close()
	fmt.Fprintln(p.err, "The node stops with its containers, and starts again with the other runtime.")
	if _, err := requestDown(ctx, node, p.err); err != nil { // the start stops what still runs
		return false, err
	}
	if err := awaitExit(ctx, node); err != nil || !inUnit {
		return false, err
	}
	lock, err := lockDataDir(ctx, o.DataDir, o.Socket)
	if err != nil {
		return false, err
	}
	err = agent.KeepFlags(cfg)
	if lock.Close(); err != nil {
		return false, err
	}
	if _, err := manager.control(ctx, "restart", unitName); err != nil {
		return false, err
	}
	return true, p.awaitUnit(ctx, manager, o)
}

// awaitUnit returns when the node that systemd has started answers, and says which runtime it has.
func (p *program) awaitUnit(ctx context.Context, manager systemd, o *upOptions) error {
	tick := time.NewTicker(200 * time.Millisecond)
	defer tick.Stop()
	for !(owner{Socket: o.Socket}).answers(ctx) {
		if _, err := manager.control(ctx, "is-active", "--quiet", unitName); err != nil {
			return fmt.Errorf("the node has not started again: its log in %s says why", o.DataDir)
		}
		<-tick.C
	}
	runtime, why, _, err := agent.RuntimeOf(o.DataDir)
	if err != nil {
		return err
	}
	name, limits, _ := describeRuntime(runtime)
	info := nodeInfo{Engine: agent.RuntimeBuiltin, OCIRuntime: name, RuntimeWhy: why, RuntimeLimits: limits}
	fmt.Fprintf(p.out, "systemd has started the node again.%s\n", engineUsed(info))
	return nil
}

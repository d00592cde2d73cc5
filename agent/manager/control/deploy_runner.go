package control

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"runtime/debug"
	"slices"
	"time"

	cerrdefs "github.com/containerd/errdefs"
	"github.com/docker/docker/api/types/container"
	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/agent/api"
	"github.com/meshswarm/meshswarm/agent/deploy"
	"github.com/meshswarm/meshswarm/agent/logs"
	"github.com/meshswarm/meshswarm/internal/ctxtime"
	"github.com/meshswarm/meshswarm/state"
	"github.com/meshswarm/meshswarm/state/reason"
)

const (
	// busyLook is the polling interval while a deploy is unfinished, and idleLook the interval otherwise.
	busyLook = 50 * time.Millisecond
	idleLook = time.Second
	// watchLook is the interval for deploys that have succeeded lately, while the store does not change.
	watchLook = 10 * time.Second

	// The limits for the last lines of a failed task. All deploys wait while they are read.
	lastLinesWait = 3 * time.Second
	lastLineBytes = 1 << 10
)

// RunDeploys carries out the swarm's deploys until ctx ends. The leader runs it for its term.
func (b *Backend) RunDeploys(ctx context.Context, log *slog.Logger) {
	d := deployRunner{Backend: b, log: log}
	for {
		began := time.Now()
		pause := d.pass(ctx)
		if pause > 0 {
			pause = max(pause, 4*time.Since(began)) // a large stack must leave the leader time for other work
		}
		if pause >= idleLook {
			pause = ctxtime.UntilAligned(idleLook)
		}
		select {
		case <-ctx.Done():
			return
		case <-b.Submitted:
		case <-time.After(pause):
		}
	}
}

// deployRunner is the state of RunDeploys. Everything that a new leader needs in order to continue is in the store.
type deployRunner struct {
	*Backend
	log *slog.Logger
	// index is the store's index at the last pass, and looked the time of the last pass over all stacks.
	index  uint64
	looked time.Time
	// watchedIndex and watchedAt are from the last pass over the deploys that have succeeded lately.
	watchedIndex uint64
	watchedAt    time.Time
	// collected is when it last looked for abandoned parts.
	collected time.Time
	// agenda keeps a pass from looking at every stack while the store does not change.
	agenda state.Derived[[][]*state.Deploy]
}

// pass advances each stack whose deploys need a step, and returns the time until the next pass.
func (d *deployRunner) pass(ctx context.Context) (pause time.Duration) {
	c, ok := d.Node.Cluster()
	if !ok || !c.IsLeader() {
		return idleLook
	}
	now := d.Now()
	if now.Sub(d.collected).Abs() >= collectEvery {
		d.collected = now
		if err := collectParts(ctx, c, now); err != nil && ctx.Err() == nil {
			d.log.Warn("the parts of an abandoned deploy are deleted later", "err", err)
		}
	}
	v := c.Store().View()
	stacks := d.agenda.Get(v, func(v state.View) [][]*state.Deploy { return agenda(v, now) })
	if len(stacks) == 0 {
		return idleLook
	}
	changed, due := v.Index() != d.index, now.Sub(d.looked).Abs() >= idleLook/2
	d.index, pause = v.Index(), idleLook
	if due {
		d.looked = now
	}
	watchDue := due && (v.Index() != d.watchedIndex || now.Sub(d.watchedAt).Abs() >= watchLook)
	if watchDue {
		d.watchedIndex, d.watchedAt = v.Index(), now
	}
	for _, history := range stacks {
		unfinished, watched := deploy.NeedsStep(history, now)
		if unfinished {
			pause = min(pause, busyLook)
		}
		hasNews := unfinished && changed
		isDue := (due && unfinished) || (watchDue && watched)
		if !hasNews && !isDue {
			continue
		}
		switch moved, err := d.step(ctx, c, history[0].Stack); {
		case errors.Is(err, state.ErrSequence), ctx.Err() != nil:
		case err != nil:
			d.log.Warn("a step of a deploy has failed, and is tried again", "stack", history[0].Stack, "err", err)
		case moved:
			pause = 0
		}
	}
	return pause
}

// step makes the next move of a stack's deploys. It tries the actions on a copy of the store, as if a client had asked
// for them, and commits their result together with the deploy's progress.
func (d *deployRunner) step(ctx context.Context, c Cluster, stack string) (moved bool, err error) {
	draft := &draftCluster{trialCluster: trialCluster{c, c.Store().Branch()}}
	v := draft.store.View()
	history, sw := v.Deploys(stack), d.stackView(v, stack)
	sw.Nodes = inspector{c, v}
	sw.Admit = func(queued *state.Deploy) error { return d.admitQueued(c, v, queued) }
	defer func() {
		// The deploy is stored, so a panic would end every manager that takes over.
		if cause := recover(); cause != nil {
			d.log.Error("a deploy has met a bug", "stack", stack, "err", cause, "trace", string(debug.Stack()))
			moved, err = false, d.commit(ctx, c, nil, deploy.Abandon(history, sw, fmt.Sprint(cause))...)
		}
	}()
	result := deploy.Step(history, sw)
	if len(result.Deploys) == 0 {
		return false, nil
	}
	running := result.Deploys[0]
	before := history[slices.IndexFunc(history, func(h *state.Deploy) bool { return h.Number == running.Number })]
	entry := d.audit.entry(running, sw.Now)
	var entries []api.AuditEntry
	for _, a := range result.Actions {
		warnings, refusal := d.try(draft, a, before)
		switch {
		case refusal == nil:
		case a.Kind == deploy.KindService:
			err := d.commit(ctx, c, nil, deploy.Refused(history, sw, a, refusal))
			if err == nil {
				d.audit.record(withAction(entry, a, refusal))
			}
			return true, err
		case !cerrdefs.IsNotFound(refusal):
			warnings = []string{fmt.Sprintf("warning: %s %s stays: %v", a.Kind, a.Name, refusal)}
		}
		entries = append(entries, withAction(entry, a, refusal))
		for _, text := range warnings {
			deploy.Say(running, state.DeployMessage{Text: text, Note: true})
		}
	}
	if len(result.Actions) > 0 {
		if refusal := d.checkStepGuards(v, draft.store.View(), before); refusal != nil {
			return true, d.commit(ctx, c, nil, deploy.Refused(history, sw, deploy.Action{}, refusal))
		}
	}
	err = d.commit(ctx, c, draft.ops, result.Deploys...)
	switch {
	case err == nil:
		d.audit.record(entries...)
	case errors.Is(err, state.ErrTooLarge), errors.Is(err, state.ErrInvalid):
		err = d.commit(ctx, c, nil, deploy.Refused(history, sw, deploy.Action{}, err))
	case !c.IsLeader(), ctx.Err() != nil, errors.Is(err, context.DeadlineExceeded):
		// The step may still be committed, and no leader would then make it again.
		for _, e := range entries {
			e.Status = 0
			d.audit.record(e)
		}
	}
	return true, err
}

// try carries out an action of a deploy on the draft, within the scope of the user who submitted it, if any. The scope
// does not apply to an undo, which only restores what the service had before the deploy.
func (d *deployRunner) try(draft *draftCluster, a deploy.Action, of *state.Deploy) (warnings []string, err error) {
	limit := of.Run.Scope
	if a.Undoes {
		limit = nil
	}
	b := *d.For(limit)
	b.Node = draftNode{b.Node, draft}
	b.action = &a
	b.restoring = a.NoHooks
	b.isPartOfDeploy = true
	b.guardChange = deploy.GuardChange(of)
	b.ResolveImage = nil
	switch {
	case a.Kind == deploy.KindSecret:
		return nil, b.RemoveSecret(a.ID)
	case a.Kind == deploy.KindConfig:
		return nil, b.RemoveConfig(a.ID)
	case a.Do == deploy.Remove:
		return nil, b.RemoveService(a.ID)
	case a.Do == deploy.SetSites:
		return nil, b.setSites(a)
	}
	spec := deploy.CloneSpec(a.Spec)
	if a.Do == deploy.Create {
		made, err := b.CreateService(spec, a.Login, false)
		if err != nil {
			return nil, err
		}
		return made.Warnings, nil
	}
	done, err := b.UpdateService(a.ID, a.Version, spec, swarm.ServiceUpdateOptions{EncodedRegistryAuth: a.Login}, false)
	if err != nil {
		return nil, err
	}
	return done.Warnings, nil
}

// commit proposes ops together with the changed entries of a stack's history. When an entry fails, commit first saves
// the last log lines of the failed task in it.
func (d *deployRunner) commit(ctx context.Context, c Cluster, ops []state.Op, entries ...*state.Deploy) error {
	v := c.Store().View()
	var decided []*state.Deploy
	for _, entry := range entries {
		ops = append(ops, updateOp(entry))
		for _, old := range v.Deploys(entry.Stack) {
			if old.Number == entry.Number && old.Outcome != entry.Outcome {
				decided = append(decided, entry)
			}
		}
	}
	for _, entry := range decided {
		if f := entry.Run.Failure; f != nil { // an undo may remove the task
			f.Log = lastLog(ctx, c, v.Task(f.Task))
			d.noteRefusals(ctx, v, entry)
		}
		if entry.Outcome == state.DeploySucceeded {
			d.closeMachines(v, entry)
		}
	}
	ctx, cancel := context.WithTimeout(ctx, RequestTimeout)
	defer cancel()
	if err := propose(ctx, c, state.Batch{Ops: ops, Time: d.Now()}); err != nil {
		return err
	}
	d.audit.forgetEnded(entries...)
	for _, entry := range decided {
		d.log.Info("a deploy has its outcome", "stack", entry.Stack, "deploy", entry.Number, "state", entry.Outcome)
	}
	return nil
}

// lastLog returns the last lines that a task, which may be nil, has written. It returns what it can get in time.
func lastLog(ctx context.Context, c Cluster, t *state.Task) (lines []string) {
	if t == nil || t.NodeID == "" {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, lastLinesWait)
	defer cancel()
	stream, tty, err := c.Logs(ctx, t.NodeID, t.ID,
		container.LogsOptions{ShowStdout: true, ShowStderr: true, Timestamps: true, Tail: deploy.LogTail})
	if err != nil {
		return nil
	}
	defer stream.Close()
	defer context.AfterFunc(ctx, func() { stream.Close() })()
	_ = logs.Each(logs.Records(io.LimitReader(stream, deploy.MaxLogBytes), tty), func(l logs.Line) error {
		lines = append(lines, reason.Clip(string(bytes.TrimRight(l.Text, "\r\n")), lastLineBytes))
		return nil
	})
	return deploy.LastLines(lines)
}

// draftNode is this node with a draft of the swarm's state. Unlike a dry run, it has the content of all secrets.
type draftNode struct {
	LocalNode
	cluster *draftCluster
}

// Cluster implements LocalNode.
func (n draftNode) Cluster() (Cluster, bool) { return n.cluster, true }

// draftCluster applies proposals to a private copy of the store, and collects their ops for one real commit.
type draftCluster struct {
	trialCluster
	ops []state.Op
}

// Propose implements Cluster.
func (c *draftCluster) Propose(ctx context.Context, b state.Batch) (uint64, error) {
	index, err := c.trialCluster.Propose(ctx, b)
	if err != nil {
		return index, err
	}
	isCluster := func(op state.Op) bool { return op.Object.Kind() == state.KindCluster }
	for _, op := range b.Ops {
		if op.Object.Kind() == state.KindPart { // the real commit is split anew
			continue
		}
		// A second update would expect an index of the draft, which the real store never has.
		if i := slices.IndexFunc(c.ops, isCluster); i >= 0 && isCluster(op) {
			c.ops[i].Object = op.Object
		} else {
			c.ops = append(c.ops, op)
		}
	}
	return index, nil
}

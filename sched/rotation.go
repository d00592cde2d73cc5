package sched

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/state"
	"github.com/meshswarm/meshswarm/state/reason"
)

// rotations completes the rotations of secrets and configs: it monitors the updates of the services that have got a new
// version, reverts all of them if one fails, and deletes versions that no service needs any more. All its state is in
// the store, so that the next leader can continue.
type rotations struct{ Config }

// RunRotations is the part of a term that rotates secrets and configs. It returns like Run.
func (l *Leader) RunRotations(ctx context.Context) error {
	r := rotations{l.cfg}
	for {
		view, watch := r.Store.ViewAndWatch()
		err := r.follow(ctx, view, watch)
		watch.Close()
		if ctx.Err() != nil {
			return nil
		}
		if !errors.Is(err, state.ErrLagged) {
			return err
		}
	}
}

func (r rotations) follow(ctx context.Context, v state.View, watch *state.Watch) error {
	for {
		busy, err := r.look(ctx, v)
		if err != nil {
			return err
		}
		for moved := false; !moved; {
			commits, err := watch.Next(ctx)
			if err != nil {
				return err
			}
			for _, c := range commits {
				for _, ch := range c.Changes {
					if busy || ofContent(ch.New) || ofContent(ch.Old) {
						moved = true
					}
				}
				v = c.View
			}
		}
	}
}

func ofContent(o state.Object) bool {
	_, ok := o.(state.Content)
	return ok
}

// look advances each rotation, and deletes the old versions that are no longer needed. busy reports whether any
// rotation or old version is left.
func (r rotations) look(ctx context.Context, v state.View) (busy bool, err error) {
	for _, k := range []state.Kind{state.KindSecret, state.KindConfig} {
		for _, c := range v.Contents(k) {
			var ops []state.Op
			switch line := c.Line(); {
			case line.Rotation != nil:
				ops = r.finishRotation(v, c)
			case line.Successor != "":
				ops = append(rememberEarlier(v, c), retire(v, c)...)
			default:
				continue
			}
			busy = true
			if len(ops) == 0 {
				continue
			}
			_, err := r.Proposer.Propose(ctx, state.Batch{Ops: ops, Time: r.Clock.Now()})
			if err != nil && !refusal(err) { // after a refusal, the store has changed, and the next look handles it
				return busy, fmt.Errorf("rotate %s %s: %w", k, c.Key(), err)
			}
		}
	}
	return busy, nil
}

// finishRotation ends a rotation when all services have been updated, or one of them could not be.
func (r rotations) finishRotation(v state.View, c state.Content) []state.Op {
	pending := false
	for _, id := range c.Line().Rotation.Services {
		s := v.Service(id)
		if s == nil || s.PendingDelete {
			continue
		}
		switch progress(v, s) {
		case failed:
			r.Logger.Warn("rotation reverted", string(c.Kind()), c.Key(), "service", id, "err",
				s.UpdateStatus.Message)
			return r.revertRotation(v, c, s)
		case underWay:
			pending = true
		}
	}
	if pending {
		return nil
	}
	return append(r.end(c), state.ForgetRotated(v, c)...)
}

// end ends a rotation without further changes.
func (r rotations) end(c state.Content) []state.Op {
	r.Logger.Info("rotation ended", string(c.Kind()), c.Key())
	next := c.CloneObject().(state.Content)
	next.Line().Rotation = nil
	return []state.Op{{Action: state.Update, Object: next, Expected: c.Head().Modified}}
}

type updateStage int

const (
	underWay updateStage = iota
	over
	failed
)

// progress returns the progress of a service's update. A service without tasks to replace never starts one.
func progress(v state.View, s *state.Service) updateStage {
	switch {
	case s.Mode().Job(), !s.Stopped.IsZero(), inState(s, swarm.UpdateStateCompleted):
		return over
	case s.UpdateStatus != nil && !inState(s, swarm.UpdateStateUpdating):
		return failed
	case s.UpdateStatus != nil:
		return underWay
	}
	for _, t := range v.TasksByService(s.ID) {
		if t.SpecVersion != s.SpecVersion && underway(t) {
			return underWay
		}
	}
	return over
}

// revertRotation deletes the new version, gives its name back to the previous version, and rolls the services back to
// that. culprit is the service whose update has failed.
func (r rotations) revertRotation(v state.View, c state.Content, culprit *state.Service) []state.Op {
	k, from := c.Kind(), c.Line().Rotation.From
	ops := []state.Op{{Action: state.Delete, Object: c, Expected: c.Head().Modified}}
	i := slices.IndexFunc(v.Contents(k), func(o state.Content) bool { return o.Key() == from })
	if i < 0 { // it was removed, so there is nothing to return to
		return r.end(c)
	}
	o := v.Contents(k)[i]
	old := o.CloneObject().(state.Content)
	a, line := old.Annotations(), old.Line()
	if a.Labels[state.LabelVersionOf] == line.Name {
		delete(a.Labels, state.LabelVersionOf)
	}
	a.Name = line.Name
	*line = state.Lineage{}
	ops = append(ops, state.Op{Action: state.Update, Object: old, Expected: o.Head().Modified, SpecChange: true})
	ops = append(ops, state.ForgetRotated(v, old)...)
	if k == state.KindSecret {
		ops = append(ops, state.ExchangeVolumeSecret(v, c.Key(), from)...)
	}
	for _, s := range v.Services() {
		if state.Uses(&s.Spec, k, c.Key()) || state.Uses(s.PreviousSpec, k, c.Key()) {
			message := whyTakenBack(k, c.Annotations().Name, s, culprit)
			ops = append(ops, r.restore(v, s, k, c.Key(), from, message)...)
		}
	}
	return ops
}

// whyTakenBack returns the message for a service that gets the previous version of a secret or config again, because
// the update of culprit has failed. The culprit keeps its message's note, which may tell its rollback to stop tasks
// first.
func whyTakenBack(k state.Kind, name string, s, culprit *state.Service) reason.Message {
	if culprit.UpdateStatus.State != swarm.UpdateStatePaused {
		return reason.Sprintf("%s %s taken back: service %s was rolled back", k, name, culprit.Spec.Name)
	}
	paused := culprit.UpdateMessage()
	failure := paused.WithNote("")
	message := reason.Sprintf("%s %s taken back due to %s", k, name, cmp.Or(failure.Cause(), failure))
	if s.ID != culprit.ID {
		return reason.Sprintf("%s (service %s)", message, culprit.Spec.Name)
	}
	return message.WithNote(paused.Note)
}

// restore makes a service use the previous version again.
func (r rotations) restore(
	v state.View, old *state.Service, k state.Kind, from, to string, message reason.Message,
) []state.Op {
	s := old.Clone()
	if s.PreviousSpec != nil {
		state.Exchange(s.PreviousSpec, k, from, to)
	}
	if !state.Uses(&s.Spec, k, from) {
		return []state.Op{{Action: state.Update, Object: s, Expected: old.Modified}}
	}
	state.Exchange(&s.Spec, k, from, to)
	s.SpecVersion++
	switch gate := s.PreStart; {
	case s.Mode().Job():
	case gate != nil && compare(&revisionInfo{Revision: cmp.Or(v.Revision(s.ID, gate.Before), &state.Revision{})},
		&revisionInfo{Revision: s.Revision()}) == different:
		// The pending hooks also belong to another change of the spec, which must not begin without them.
		s.PreStart, s.UpdateStatus = &state.PreStart{Before: gate.Before}, nil
	default:
		s.PreviousSpec, s.Rebalance, s.PreStart = nil, nil, nil
		started := swarm.UpdateStatus{State: swarm.UpdateStateRollbackStarted, StartedAt: new(now(r.Clock))}
		s.SetUpdate(started, message, reason.Message{})
	}

	ops := []state.Op{
		{Action: state.Update, Object: s, Expected: old.Modified, SpecChange: true},
		{Action: state.Create, Object: s.Revision()},
	}
	return append(ops, v.KeepFinished(old, s)...)
}

// rememberEarlier records the content of a version that was retired before the swarm kept such records, unless a later
// version has brought that content back.
func rememberEarlier(v state.View, c state.Content) []state.Op {
	if v.Cluster() == nil || v.Cluster().Rotated.IsFull() {
		return nil
	}

	isBack := slices.ContainsFunc(v.Contents(c.Kind()), func(o state.Content) bool {
		isLiveVersion := o.Line().Successor == "" && state.NameOfContent(o) == state.NameOfContent(c)
		return isLiveVersion && bytes.Equal(state.ContentData(o), state.ContentData(c))
	})
	if isBack {
		return nil
	}
	return state.RememberRotated(v, c)
}

// retire deletes a version that has a successor, if no service needs it, not even for a rollback.
func retire(v state.View, c state.Content) []state.Op {
	for _, o := range v.Contents(c.Kind()) {
		if r := o.Line().Rotation; r != nil && r.From == c.Key() {
			return nil
		}
	}
	for _, s := range v.Services() {
		uses := state.Uses(&s.Spec, c.Kind(), c.Key()) || state.Uses(s.PreviousSpec, c.Kind(), c.Key())
		if uses && !s.PendingDelete {
			return nil
		}
	}
	return []state.Op{{Action: state.Delete, Object: c, Expected: c.Head().Modified}}
}

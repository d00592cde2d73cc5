package volume

import (
	"context"
	"encoding/json"
	"errors"
	"maps"
	"slices"
	"strings"

	"github.com/meshswarm/meshswarm/internal/lib/ctxtime"
	"github.com/meshswarm/meshswarm/internal/lib/wakeup"
	"github.com/meshswarm/meshswarm/internal/reason"
	"github.com/meshswarm/meshswarm/raft/state"
)

// tell edits the set's report to the leader, and queues it for sending. A new epoch starts with an empty report, which
// is safe because the jobs of one epoch have ended before those of the next begin.
func (s *set) tell(v *state.VolumeSet, change func(*state.VolumeSetReport)) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.report.Epoch != v.Epoch {
		s.report = state.VolumeSetReport{Set: s.id, Epoch: v.Epoch}
	}
	change(&s.report)
	s.unreported = true
	wakeup.Send(s.dirty)
}

// setError stores an error, which may be nil, in one of the report's fields, and its marks in the report's table.
func setError(r *state.VolumeSetReport, field *string, err error) {
	m := reason.FromError(err)
	*field = m.String()
	r.SetReasons(m)
}

// reported reports whether the leader has received every change that tell has made.
func (s *set) reported() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return !s.unreported
}

// fault makes `status` show that this node cannot do something. what names the action, and completes "it cannot".
// Viewers see it. A call without an error clears the fault.
func (s *set) fault(what string, err error) {
	s.mu.Lock()
	was := s.faults[what]
	delete(s.faults, what)
	if err != nil {
		s.faults[what] = reason.Sprintf("it cannot %s: %s", what, err)
	}
	now := s.faults[what]
	s.mu.Unlock()
	if now == was {
		return
	}
	wakeup.Send(s.dirty)
	if err != nil {
		s.log.Warn("this node cannot "+what, "err", err)
	}
}

// faultLocked returns all faults as one message.
func (s *set) faultLocked() reason.Message {
	byText := func(a, b reason.Message) int { return strings.Compare(a.String(), b.String()) }
	return reason.Join(slices.SortedFunc(maps.Values(s.faults), byText), "; ")
}

// sendReports gives the leader the newest report whenever that differs from the last, until ctx ends.
func (s *set) sendReports(ctx context.Context) {
	var sent string
	var saved uint64 // the terms of the assignments on disk
	for {
		select {
		case <-ctx.Done():
			return
		case <-s.dirty:
		}
		s.mu.Lock()
		fault := s.faultLocked()
		s.report.Fault = fault.String()
		s.report.SetReasons(fault)
		encoded, _ := json.Marshal(s.report) // these types cannot fail
		s.unreported = string(encoded) != sent
		s.mu.Unlock()
		if string(encoded) == sent {
			continue
		}
		var r state.VolumeSetReport
		_ = json.Unmarshal(encoded, &r)
		var unsaved error
		if r.Terms != saved && r.Terms != 0 {
			unsaved = s.n.cfg.Save()
			if unsaved != nil {
				r.Terms = 0 // a restart would bring back older terms. The rest is sent even on a full disk.
			} else {
				saved = r.Terms
			}
		}
		s.fault("store the terms of its lease", unsaved)
		err := errors.Join(unsaved, s.n.cfg.Report(ctx, r))
		if err == nil {
			sent = string(encoded)
			wakeup.Send(s.dirty) // to see whether it is still the newest
			continue
		}
		sent = "" // the report may have arrived despite the error
		if ctxtime.Sleep(ctx, lookEvery) == nil {
			s.log.Debug("report to the leader", "err", err)
			wakeup.Send(s.dirty)
		}
	}
}

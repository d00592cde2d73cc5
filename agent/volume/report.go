package volume

import (
	"context"
	"encoding/json"
	"errors"
	"maps"
	"reflect"
	"slices"
	"strings"
	"time"

	"github.com/meshswarm/meshswarm/internal/ctxtime"
	"github.com/meshswarm/meshswarm/internal/wakeup"
	"github.com/meshswarm/meshswarm/state"
	"github.com/meshswarm/meshswarm/state/reason"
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

// encodeReport returns the newest report, and notes whether it differs from the one that was sent.
func (s *set) encodeReport(sent string) string {
	s.mu.Lock()
	defer s.mu.Unlock()
	fault := s.faultLocked()
	s.report.Fault = fault.String()
	s.report.SetReasons(fault)
	encoded, _ := json.Marshal(s.report) // these types cannot fail
	s.unreported = string(encoded) != sent
	return string(encoded)
}

func decodeReport(encoded string) (r state.VolumeSetReport) {
	_ = json.Unmarshal([]byte(encoded), &r) // it comes from encodeReport
	return r
}

// gatherTime is how long the holder collects the steps of a scheduled snapshot, because each report is a write on every
// manager. A keeper waits twice as long, so that the leader usually knows its copy from the holder by then.
const gatherTime = time.Second

// gatherReport returns the next report. While that only has the progress of scheduled snapshots, it waits for more.
func (s *set) gatherReport(ctx context.Context, sent string) string {
	encoded := s.encodeReport(sent)
	v, _ := s.view()
	if sent == "" || encoded == sent || v.Change != nil {
		return encoded
	}
	wait := min(gatherTime, v.Policy.Every/20)
	if v.Holder != s.n.cfg.NodeID {
		wait *= 2
	}
	over := time.After(wait)
	for isRoutine(decodeReport(sent), decodeReport(encoded)) {
		select {
		case <-ctx.Done():
			return encoded
		case <-over:
			return s.encodeReport(sent)
		case <-s.dirty:
			encoded = s.encodeReport(sent)
		}
	}
	return encoded
}

// isRoutine reports whether next differs from last only by newer snapshots that nothing waits for. It changes both.
func isRoutine(last, next state.VolumeSetReport) bool {
	if next.Status != nil && next.Status.Final != "" {
		return false
	}
	for _, a := range next.Answers {
		if slices.ContainsFunc(next.Copies, func(c state.VolumeCopy) bool { return c.Snapshot == a.Snapshot }) {
			return false
		}
	}
	for _, r := range []state.VolumeSetReport{last, next} {
		if r.Status != nil {
			r.Status.Size, r.Status.Pause, r.Status.Stored = 0, 0, 0
		}
		for i := range r.Copies {
			if c := &r.Copies[i]; c.Snapshot != "" { // the first copy in a place is news
				c.Snapshot, c.SameAs, c.Taken = "any", "", time.Time{}
				c.Sent, c.Stored = 0, 0
			}
		}
	}
	return reflect.DeepEqual(last, next)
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
		encoded := s.gatherReport(ctx, sent)
		if encoded == sent || ctx.Err() != nil {
			continue
		}
		r := decodeReport(encoded)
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
			sent = encoded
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

package volume

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/agent/snapshot"
	"github.com/meshswarm/meshswarm/agent/snapshot/snapshottest"
	"github.com/meshswarm/meshswarm/internal/testing/polltest"
	"github.com/meshswarm/meshswarm/state"
)

// A store that fails for a while gets the WAL again long before its next snapshot is due, even if the holder has lost
// what the store lacks.
func TestStoreCatchesUp(t *testing.T) {
	for _, losesWAL := range []bool{false, true} {
		t.Run(fmt.Sprint("the holder loses WAL: ", losesWAL), func(t *testing.T) {
			w := withPostgres(t, state.WALAlone, func(*fakePostgres) {})
			w.following("keeper", "")
			list := w.withStore(func(p *state.CopyPolicy) { p.OffSiteEvery, p.Keep = time.Hour, "2" })
			first := w.following(state.OffSite, "")
			offSite, _ := snapshot.ParseOffSite([]byte(w.offSite))
			store, dir := offSite.Open("s"), offSite.String()
			w.commit("before", store)
			if err := snapshottest.BeginOutage(dir); err != nil {
				t.Fatal(err)
			}
			w.commit("unsent", w.repository("self"))
			if losesWAL {
				files, _ := filepath.Glob(filepath.Join(w.nodes["self"].cfg.Dir, "s", repoDir, "wal", "*"))
				if err := os.Remove(files[0]); err != nil {
					t.Fatal(err)
				}
				w.postgres(func(p *fakePostgres) { p.unread = []byte("fails") })
			}
			hasFault := func(s *state.VolumeSet) bool {
				return strings.Contains(fmt.Sprint(s.Faults), "cannot send the WAL to outside")
			}
			w.await("the warning", hasFault)
			polltest.Until(t, "the retention", func() bool { return !w.has("self", first) })
			if err := snapshottest.EndOutage(dir); err != nil {
				t.Fatal(err)
			}
			w.await("the end of the warning", func(s *state.VolumeSet) bool {
				return !hasFault(s) && s.Copy(state.OffSite).Following
			})
			w.commit("after", store)
			if ids := list(); !losesWAL && len(ids) != 1 {
				t.Errorf("the store needed further snapshots: %v", ids)
			}
		})
	}
}

// No snapshot is due while the database is stopped, and still each place can restore that time.
func TestStopLeavesNoGap(t *testing.T) {
	usual := minRest
	minRest = 0
	t.Cleanup(func() { minRest = usual })
	w := withPostgres(t, state.WALAlone, func(*fakePostgres) {})
	first := w.following("keeper", "")
	w.withStore(func(p *state.CopyPolicy) { p.Every, p.OffSiteEvery = time.Hour, time.Hour })
	w.following(state.OffSite, "")
	w.endWriter()
	w.await("the final snapshot", func(s *state.VolumeSet) bool { return s.HasFinal(state.OffSite) })
	stopped := time.Now()
	w.changeWriter(func(t *state.AssignedTask) { t.Task.Status.State = swarm.TaskStateRunning })
	w.following("keeper", first)
	store, _ := snapshot.ParseOffSite([]byte(w.offSite))
	for place, src := range map[string]snapshot.Source{
		"the holder": w.repository("self"), "the keeper": w.repository("keeper"), "the store": store.Open("s"),
	} {
		polltest.Until(t, "a span on "+place, func() bool {
			headers, _ := src.Snapshots(t.Context())
			spans, _ := snapshot.Spans(t.Context(), src, headers)
			return slices.ContainsFunc(spans,
				func(s snapshot.Span) bool { return s.Run == "" && s.From.Before(stopped) && s.To.After(stopped) })
		})
	}
}

func TestStalledPlaceGetsNewestSnapshot(t *testing.T) {
	w := newTestSwarm(t, nil)
	list := w.withStore(func(p *state.CopyPolicy) { p.OffSiteEvery, p.OffSiteKeep = time.Hour, "1000" })
	w.await("the first copy", func(s *state.VolumeSet) bool { return s.Copy(state.OffSite).Snapshot != "" })
	w.copied()
	n := w.nodes["self"]
	n.mu.Lock()
	held := n.sets["s"]
	n.mu.Unlock()
	polltest.Until(t, "another snapshot", func() bool {
		held.wal.noteStall(state.OffSite)
		return len(list()) > 1
	})
}

func TestWarningStaysUntilCaughtUp(t *testing.T) {
	w := newTestSwarm(t, func(s *state.VolumeSet) { s.Policy = state.CopyPolicy{} })
	held := newSet(w.nodes["self"], "s") // no job runs on it
	v, _ := held.view()
	to := held.newWALSender(v, state.OffSite)
	for i, step := range []struct {
		lag     time.Duration
		err     error
		missing bool
		want    string
	}{
		{0, nil, true, ""}, {time.Hour, errors.New("refused"), false, "refused"}, {time.Hour, nil, false, "behind"},
		{0, nil, true, "behind"}, {0, nil, false, ""},
	} {
		to.caughtUp, to.reviewed = time.Now().Add(time.Minute-step.lag), 0
		if step.missing {
			to.reviewed = -1
		}
		to.noteError(step.err)
		if got := held.faultLocked().String(); !strings.Contains(got, step.want) || (step.want == "" && got != "") {
			t.Errorf("step %d: the fault is %q, want %q", i, got, step.want)
		}
	}
}

// `backup --verify` compares the end of the WAL in the store with this report.
func TestEndOfUploadedWALIsReported(t *testing.T) {
	w := withPostgres(t, state.WALAlone, func(*fakePostgres) {})
	w.following("keeper", "")
	w.withStore(func(p *state.CopyPolicy) { p.OffSiteEvery = time.Hour })
	w.following(state.OffSite, "")
	offSite, _ := snapshot.ParseOffSite([]byte(w.offSite))
	reach := w.commit("a commit", offSite.Open("s"))
	w.await("the report", func(s *state.VolumeSet) bool { return !s.Copy(state.OffSite).WAL.Before(reach.Time) })
}

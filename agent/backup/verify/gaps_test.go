package verify

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/agent/snapshot/snapshottest"
	"github.com/meshswarm/meshswarm/state"
)

func always(gaps ...state.BackupGap) func(state.View) []state.BackupGap {
	return func(state.View) []state.BackupGap { return gaps }
}

func TestGaps(t *testing.T) {
	for cause, remedy := range map[state.GapCause]string{
		state.GapStateOnly: "`meshswarm backup --volumes`",
		state.GapImage:     "`meshswarm backup --images`",
		state.GapFiles:     "`meshswarm backup --images`",
		state.GapTooLarge:  "`x-backup: true` or `x-backup: false`",
		state.GapUndecided: "`x-backup: true` or `x-backup: false`",
		state.GapNotYet:    "wait until it has arrived",
		state.GapOptedOut:  "",
		state.GapOfOldRule: "",
		state.GapShared:    "",
		state.GapDropped:   "",
	} {
		inBubble(t, func(t *testing.T) {
			w := newWorld(t).history()
			w.Gaps = always(state.BackupGap{Cause: cause, Name: "/srv/media", Service: "db"})

			for _, w.Live = range []func() state.View{w.Live, nil} {
				report := w.verify()
				if len(report.Gaps) != 1 || !strings.Contains(fmt.Sprint(report.Omitted), "/srv/media") {
					t.Errorf("%s: lists %+v and %q, want the gap once", cause, report.Gaps, report.Omitted)
				}
				if report.Passed != (remedy == "") {
					t.Errorf("%s: Passed is %t", cause, report.Passed)
				} else if p := report.FirstFailed(); p != nil && !strings.Contains(p.Remedy, remedy) {
					t.Errorf("%s: the remedy is %q, want %q", cause, p.Remedy, remedy)
				}
			}
		})
	}
}

// A gap counts whichever state has it, unless it only follows from an outdated report in the backup.
func TestGapsOfOneState(t *testing.T) {
	marker := &state.Secret{ID: "marker"}
	for name, c := range map[string]struct {
		cause          state.GapCause
		isLive, passes bool
	}{
		"live":            {cause: state.GapTooLarge, isLive: true},
		"saved":           {cause: state.GapStateOnly},
		"outdated report": {cause: state.GapNotYet, passes: true},
	} {
		inBubble(t, func(t *testing.T) {
			w := newWorld(t).history()
			live := w.Live().With([]state.Object{w.Live().Cluster(), marker})
			w.Live = func() state.View { return live }
			w.Gaps = func(v state.View) []state.BackupGap {
				if isLive := v.Secret(marker.ID) != nil; isLive != c.isLive {
					return nil
				}
				return []state.BackupGap{{Cause: c.cause, Name: "files"}}
			}

			if report := w.verify(); report.Passed != c.passes {
				t.Errorf("%s: got %+v", name, report)
			}
		})
	}
}

// After a deploy, a volume gets a set, then a snapshot, and at last a place in the state's backup.
func TestWaitsForFirstUpload(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		w := newWorld(t)
		w.others = []state.Object{&state.Node{ID: "node", Status: swarm.NodeStatus{State: swarm.NodeStateReady}}}
		w.policyStore = ""
		w.backUp()

		var progress []string
		cfg := w.Config
		cfg.Live = func() state.View { return w.Live() }
		cfg.Gaps = func(v state.View) []state.BackupGap {
			if staysOnSite(v.VolumeSet("set")) {
				return []state.BackupGap{{Cause: state.GapNotYet, Name: "files"}}
			}
			return nil
		}
		cfg.Progress = func(text string) {
			progress = append(progress, text)
			switch text {
			case "Waiting for the first upload of volume files":
				w.policyStore = state.SwarmStore
				w.backUp()
			case "Waiting for the first upload of volume data":
				w.snapshot()
				w.backUp()
			}
		}

		if report := must(Run(t.Context(), cfg)); !report.Passed || len(w.started) != 1 {
			t.Errorf("after %q: got %+v", progress, report)
		}
	})
}

func TestCacheNeverFails(t *testing.T) {
	for target, passes := range map[string]bool{"/var/cache/db": true, "/var/spool": false} {
		w := newWorld(t)
		w.labels = map[string]string{state.LabelKeepUnnamed: "true"}
		kept := state.DataPath{Kind: state.PathKept, Path: target, Volume: "kept", Service: "db", Slot: 1}
		w.others = []state.Object{
			&state.Node{ID: "node", Paths: []state.DataPath{kept}},
			&state.VolumeSet{ID: "other", Holder: "node", Volumes: []string{"kept"},
				Users: []state.VolumeUser{{Service: "db", Slot: 1}}, Policy: state.BackupPolicy(nil)},
		}

		if report := w.history().verify(); report.Passed != passes {
			t.Errorf("without a snapshot of %s: got %+v", target, report)
		}
	}
}

// busyBucket serves the objects of a directory, and refuses as many requests as are left in refusals.
type busyBucket struct {
	dir      string
	refusals atomic.Int32
}

func (b *busyBucket) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	w.Header().Set("Connection", "close") // an open connection would stop the bubble's clock
	if b.refusals.Add(-1) >= 0 {
		w.WriteHeader(http.StatusServiceUnavailable)
		return
	}
	if name, isObject := strings.CutPrefix(r.URL.Path, "/copies/"); isObject {
		http.ServeFile(w, r, filepath.Join(b.dir, name))
		return
	}

	fmt.Fprint(w, "<ListBucketResult>")
	check(filepath.Walk(b.dir, func(name string, info os.FileInfo, err error) error {
		if err == nil && !info.IsDir() {
			fmt.Fprintf(w, "<Contents><Key>%s</Key><Size>%d</Size></Contents>", name[len(b.dir)+1:], info.Size())
		}
		return err
	}))
	fmt.Fprint(w, "</ListBucketResult>")
}

func TestBusyStore(t *testing.T) {
	const forAMinute, forever = 9, 1000 // refusals

	for _, at := range []string{"Checking the swarm's state", "Checking volume data", "Restoring and starting db"} {
		for _, refusals := range []int32{forAMinute, forever} {
			var bucket busyBucket
			server := httptest.NewServer(&bucket)
			t.Cleanup(server.Close)

			inBubble(t, func(t *testing.T) {
				w := newWorld(t).history()
				bucket.dir = w.dir
				w.Store = []byte(snapshottest.Key + "endpoint=" + server.URL +
					"\nbucket=copies\naccess-key-id=a\nsecret-access-key=s")

				var told atomic.Bool
				w.Progress = func(text string) {
					if text == at {
						bucket.refusals.Store(refusals)
					}
					if strings.Contains(text, "The store is busy") {
						told.Store(true)
					}
				}

				report, err := Run(t.Context(), w.Config)
				got := []bool{told.Load(), err == nil && report.Passed, err != nil}
				if want := []bool{true, refusals == forAMinute, refusals == forever}; !slices.Equal(got, want) {
					t.Errorf("with %d refusals at %q: got %+v and %v", refusals, at, report, err)
				}
			})
		}
	}
}

package volumes

import (
	"bytes"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/meshswarm/meshswarm/agent/api"
	"github.com/meshswarm/meshswarm/integration/internal/images"
	"github.com/meshswarm/meshswarm/integration/internal/lab"
	"github.com/meshswarm/meshswarm/internal/ctxtime"
	"github.com/meshswarm/meshswarm/internal/testing/skiptest"
	"github.com/meshswarm/meshswarm/state"
)

// largeDatabase creates 2 GB of tables, and then makes 50 small transactions a second. A low fill factor gives many
// pages for few rows, and few buffers make the server write to all its files from the start, as it would in the end.
// Commits do not wait for the disk, so the writes go on while a snapshot keeps the disk busy.
const largeDatabase = `set -e; export PGDATA=/data/pg PGHOST=/tmp PGUSER=postgres
initdb --no-sync --auth=trust
postgres -k /tmp -c shared_buffers=1MB -c wal_level=minimal -c max_wal_senders=0 -c synchronous_commit=off &
until pg_isready; do sleep 1; done
pgbench --initialize --init-steps dtgp --quiet --fillfactor 10 --scale 15
psql -c checkpoint
echo "the database is filled"
exec pgbench --no-vacuum --skip-some-updates --rate 50 --time 86400`

// BenchmarkLargerThanMemory replicates a PostgreSQL database of 2 GB whose node has 1.5 GiB of memory, with the default
// pause and interval. An iteration lasts from one pause to the next, so use -benchtime 1x or 2x. Before that, it checks
// that a fixed limit that is too short is reported without a pause.
func BenchmarkLargerThanMemory(b *testing.B) {
	lab.AsRoot(b, "make a control group")
	const memory = 1536 << 20
	group := memoryGroup(b, memory)
	k := kindsOfNodes{lab.New(b, 1, 1), map[string]*lab.SoleNode{}}
	k.join(b, "holder", nodeIn(group), "--runtime", "builtin", "--oci-runtime", "native")
	archive := filepath.Join(b.TempDir(), "image.tar")
	k.OnEngine(b, "save", "--output", archive, images.Databases)
	k.others["holder"].Do(b, "image", "load", "--input", archive)
	name := k.volume(b)
	k.On(b, 1, "volume", "create", "--node", "holder", name)
	k.On(b, 1, "service", "create", "--detach", "--name", "db", "--stop-grace-period", "1s", "--restart-condition",
		"none", "--user", "postgres", "--mount", "target=/data,source="+name, images.Databases,
		"sh", "-c", largeDatabase)
	lab.Eventually(b, 10*time.Minute, "the database is filled", func() error {
		if out, _ := k.Run("-H", k.Socket(1), "service", "logs", "db"); !strings.Contains(out, "database is filled") {
			noErrors(b, ctxtime.Sleep(b.Context(), 2*time.Second)) // each look starts a process
			return fmt.Errorf("its log: %s", out)
		}
		return nil
	})
	w := &pauseWatch{b: b, api: api.New(lab.Connect(b, k.Socket(1))), volume: name, proc: serverProc(b, group)}

	// The WAL would make snapshots rarer still.
	k.On(b, 1, "service", "update", "--detach", "--label-add", state.LabelVolumeCopies+"=1",
		"--label-add", state.LabelVolumeWAL+"=false", "--label-add", state.LabelVolumePause+"=200ms", "db")
	refused := w.until("a refusal", func(s state.VolumeSet) bool { return s.Status.OverBudget })
	b.Log(refused.Status.Err)
	if len(w.begun) > 0 {
		b.Errorf("the database was paused in vain for %v", w.paused)
	}
	k.On(b, 1, "service", "update", "--detach", "--label-rm", state.LabelVolumePause, "db")
	copied := func(s state.VolumeSet) bool {
		return len(s.Keepers) > 0 && len(w.begun) > 0 && s.Copy(s.Keepers[0]).Snapshot != "" &&
			s.Copy(s.Keepers[0]).Taken.After(w.begun[len(w.begun)-1].Add(-time.Second))
	}
	set := w.until("the first copy", copied)
	status, _ := k.Run("-H", k.Socket(1), "status") // its exit code depends on the problems
	b.Log(regexp.MustCompile(`.*volume .*`).FindAllString(status, -1))
	for b.Loop() {
		seen := len(w.begun)
		set = w.until("the next copy", func(s state.VolumeSet) bool { return len(w.begun) > seen && copied(s) })
	}

	b.Logf("pauses: %v; bytes in files that were being written: %v", w.paused, w.busy)
	if slices.Min(w.busy) < memory {
		b.Error("a pause could skip files, so it does not show what a database larger than memory costs")
	}
	cycles, paused := len(w.begun)-1, time.Duration(0)
	for _, d := range w.paused[:cycles] {
		paused += d
	}
	total := w.begun[cycles].Sub(w.begun[0])
	percent := 100 * paused.Seconds() / total.Seconds()
	b.ReportMetric(float64(set.Status.Size)/1e9, "GB")
	b.ReportMetric(paused.Seconds()/float64(cycles), "s/pause")
	b.ReportMetric(total.Seconds()/float64(cycles), "s/interval")
	b.ReportMetric(percent, "%paused")
	if percent >= 1 {
		b.Errorf("the database was paused for %v of %v", paused, total)
	}
}

// pauseWatch measures pauses by the state of a process, not by what its node reports.
type pauseWatch struct {
	b            *testing.B
	api          api.Client
	volume, proc string
	begun        []time.Time
	paused       []time.Duration
	busy         []int64 // busyBytes at the start of each pause
}

// until watches until the process runs, and its set is as wanted.
func (w *pauseWatch) until(what string, wanted func(state.VolumeSet) bool) (set state.VolumeSet) {
	began, asked, wasStopped := time.Now(), time.Now(), false
	for range ctxtime.Ticks(w.b.Context(), 20*time.Millisecond) {
		stat, err := os.ReadFile(w.proc + "/stat")
		noErrors(w.b, err)
		stopped := bytes.Contains(stat, []byte(") T "))
		switch {
		case stopped && !wasStopped:
			w.begun = append(w.begun, time.Now())
			w.busy = append(w.busy, w.busyBytes())
		case !stopped && wasStopped:
			w.paused = append(w.paused, time.Since(w.begun[len(w.begun)-1]))
		case time.Since(began) > time.Hour:
			w.b.Fatalf("waiting for %s: %+v", what, set)
		case !stopped && time.Since(asked) > 2*time.Second:
			set, _ = w.api.VolumeSet(w.b.Context(), w.volume) // it may not exist yet
			asked = time.Now()
			if wanted(set) {
				return set
			}
		}
		wasStopped = stopped
	}
	return set
}

// busyBytes returns the size of the tables' files that have changed within the last second. A pause has to read them.
func (w *pauseWatch) busyBytes() (sum int64) {
	since := time.Now().Add(-time.Second)
	files, err := filepath.Glob(w.proc + "/cwd/base/*/*")
	noErrors(w.b, err)
	for _, file := range files {
		if info, err := os.Stat(file); err == nil && info.ModTime().After(since) {
			sum += info.Size()
		}
	}
	return sum
}

// memoryGroup makes a control group of version 1 below the test's own. Its limit includes the page cache.
func memoryGroup(b *testing.B, limit int) (dir string) {
	groups, err := os.ReadFile("/proc/self/cgroup")
	noErrors(b, err)
	own := regexp.MustCompile(`(?m)^\d+:memory:(.*)$`).FindSubmatch(groups)
	if own == nil {
		skiptest.Lacks(b, "the memory controller of cgroup v1")
	}
	dir, err = os.MkdirTemp("/sys/fs/cgroup/memory"+string(own[1]), "meshswarm-test-")
	noErrors(b, err)
	b.Cleanup(func() {
		lab.Eventually(b, time.Minute, "the control group is empty", func() error { return os.Remove(dir) })
	})
	noErrors(b, os.WriteFile(dir+"/memory.limit_in_bytes", fmt.Append(nil, limit), 0))
	return dir
}

// nodeIn is lab.NewSoleNode for a node in a control group. The tasks of the built-in engine inherit that.
func nodeIn(group string) func(testing.TB, *lab.Lab) *lab.SoleNode {
	return func(t testing.TB, l *lab.Lab) *lab.SoleNode {
		inGroup := *l
		inGroup.Binary = filepath.Join(t.TempDir(), "meshswarm")
		script := fmt.Sprintf("#!/bin/sh\necho $$ >'%s/cgroup.procs' && exec '%s' \"$@\"\n", group, l.Binary)
		noErrors(t, os.WriteFile(inGroup.Binary, []byte(script), 0o755))
		return lab.NewSoleNode(t, &inGroup)
	}
}

// serverProc returns the directory in /proc of the PostgreSQL server in a control group.
func serverProc(b *testing.B, group string) string {
	pids, err := os.ReadFile(group + "/cgroup.procs")
	noErrors(b, err)
	for pid := range strings.FieldsSeq(string(pids)) {
		if args, _ := os.ReadFile("/proc/" + pid + "/cmdline"); bytes.Contains(args, []byte("postgres\x00-k\x00")) {
			return "/proc/" + pid
		}
	}
	b.Fatal("the database is not in the control group")
	return ""
}

package disk

import (
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/meshswarm/meshswarm/agent/snapshot"
	"github.com/meshswarm/meshswarm/agent/volume/copier"
	"github.com/meshswarm/meshswarm/agent/volume/pause"
	"github.com/meshswarm/meshswarm/internal/testing/polltest"
)

// counter counts in the files a and z, between which a scan reads "file".
const counter = `i=0; while :; do i=$((i+1)); echo $i >>a; echo $i >>z; echo >>file; done`

func (n *testNode) count(name string) int {
	text, _ := os.ReadFile(n.path(name))
	lines := strings.Fields("0 " + string(text))
	last, _ := strconv.Atoi(lines[len(lines)-1])
	return last
}

func (n *testNode) awaitCounting() {
	n.t.Helper()
	was := n.count("data/z")
	polltest.Until(n.t, "the writer runs", func() bool { return n.count("data/z") > was })
}

// capture captures "data" into a new volume.
func (n *testNode) capture(name string, budget time.Duration) (Captured, error) {
	ctx := n.t.Context()
	in, err := n.Create(ctx, name, []Volume{{Name: name, From: "data"}})
	check(n.t, err)
	defer in.Close()
	c, err := n.Capture(ctx, CaptureOptions{Volumes: data, Budget: budget}, in)
	if err == nil {
		check(n.t, in.Seal(), n.Commit(ctx, name))
	}
	return c, err
}

func TestCaptureIsOfOneInstant(t *testing.T) {
	t.Parallel()
	n := newTestNode(t).with(make([]byte, 4<<20))
	n.run(counter, false)
	n.awaitCounting()
	c, err := n.capture("copy", time.Minute)
	check(t, err)
	a, z := n.count("copy/a"), n.count("copy/z")
	consistent := z > 0 && (a == z || a == z+1)
	if !consistent || c.Pause <= 0 || c.Files != 4 {
		t.Errorf("the counts are %d and %d in %+v", a, z, c)
	}
	n.awaitCounting()
	if _, err := n.capture("late", time.Microsecond); !errors.Is(err, ErrBudget) || n.has("late") {
		t.Errorf("without time for a pause: %v", err)
	}
	n.awaitCounting()
}

func TestUnchangedVolumeIsNotPaused(t *testing.T) {
	t.Parallel()
	n, dir := newTestNode(t).with([]byte("content")), t.TempDir()
	n.run("while :; do sleep 1; done", false)
	change := func(err error) bool {
		check(t, err)
		o := CaptureOptions{Volumes: data, Dir: dir, Parent: Base(dir), Budget: time.Minute}
		c, err := n.Capture(t.Context(), o, snapshot.NewEncoder(io.Discard))
		check(t, err, KeepBase(dir, "parent"))
		if c.Files == 0 || c.Time.IsZero() {
			t.Errorf("the capture is %+v", c)
		}
		return c.Pause > 0
	}
	file := n.path("data/file")
	paused := []bool{
		change(nil), change(nil), change(os.WriteFile(file, []byte("CONTENT"), 0o600)), change(os.Chmod(file, 0o400)),
		change(os.Remove(file)), change(nil),
	}
	if want := []bool{true, false, true, true, true, false}; !slices.Equal(paused, want) {
		t.Errorf("the captures have paused: %v, want %v", paused, want)
	}
}

// A base lists all files of a volume, so an unchanged one is not written again.
func TestUnchangedBaseIsNotWritten(t *testing.T) {
	o := CaptureOptions{Dir: t.TempDir()}
	var last os.FileInfo
	for i, c := range []struct {
		content string
		written bool
	}{{"one", true}, {"one", false}, {"one", false}, {"two", true}} {
		source, id := t.TempDir()+"/base", fmt.Sprint(i)
		check(t, os.WriteFile(source, []byte(c.content), 0o600))
		base, err := os.Open(source)
		check(t, err)
		check(t, o.storeBase(base), base.Close(), KeepBase(o.Dir, id))
		path := o.Dir + "/" + basePrefix + id
		now, errStat := os.Stat(path)
		got, err := os.ReadFile(path)
		check(t, err, errStat)
		if written := !os.SameFile(last, now); written != c.written || string(got) != c.content {
			t.Errorf("base %d is %q, and was written: %v", i, got, written)
		}
		last, o.Parent = now, id
	}
}

// Neither a capture nor the clean-up of an earlier pause lets a fenced writer go on.
func TestPauseOutlastsOthers(t *testing.T) {
	t.Parallel()
	n, ctx := newTestNode(t).with(nil), t.Context()
	pid := n.run(counter, false)
	n.awaitCounting()
	writers, err := n.toPause(ctx, data)
	check(t, err)
	resume, err := n.Pause(ctx, data)
	check(t, err)
	defer resume()
	_, err = n.capture("copy", time.Minute)
	check(t, err, n.resume(ctx, pause.Plan{Containers: writers}))
	if stat, _ := os.ReadFile(fmt.Sprintf("/proc/%d/stat", pid)); !strings.Contains(string(stat), ") T ") {
		t.Errorf("the writer runs: %s", stat)
	}
	resume()
	n.awaitCounting()
}

func TestConverge(t *testing.T) {
	pass := func(mib int64, work time.Duration) copier.Result {
		return copier.Result{Sent: mib << 20, Work: work * time.Millisecond}
	}
	for name, c := range map[string]struct {
		incremental bool
		passes      []copier.Result // all that have to be made
	}{
		"a small volume":       {false, []copier.Result{pass(1, 10)}},
		"changes shrink":       {false, []copier.Result{pass(900, 900), pass(200, 400), pass(10, 300)}},
		"changes stay":         {false, []copier.Result{pass(900, 900), pass(800, 900)}},
		"busy files that fit":  {true, []copier.Result{pass(900, 900)}},
		"many files have come": {true, []copier.Result{pass(900, 3000), pass(1, 10)}},
	} {
		made := 0
		_, err := converge(2*time.Second, c.incremental, func() (copier.Result, error) {
			made++
			if made > len(c.passes) {
				return copier.Result{}, errors.New("one too many")
			}
			return c.passes[made-1], nil
		})
		if err != nil || made != len(c.passes) {
			t.Errorf("%s: %d passes, want %d", name, made, len(c.passes))
		}
	}
}

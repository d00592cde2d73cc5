package snapshot

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"go.uber.org/goleak"
)

func TestMain(m *testing.M) {
	retryDelay = time.Millisecond
	goleak.VerifyTestMain(m)
}

// TestRandomHistory: whatever the passes change, the holder, a keeper and the off-site store restore the same volumes.
func TestRandomHistory(t *testing.T) {
	random, m := rand.New(rand.NewPCG(1, 2)), newModel()
	holder, keeper, offSite := newDir(t), newDir(t), offSiteIn(t, t.TempDir()).Open("set")
	remote, parent := serve(t, keeper), ""
	for i := range 40 {
		now := noon.Add(time.Duration(i) * 10 * time.Hour)
		w, err := holder.NewWriter(t.Context(), parent)
		check(t, err)
		for range 1 + random.IntN(3) {
			randomPass(t, random, m, w)
		}
		h, err := w.Commit(header(1, now))
		check(t, err)
		w.Close()
		parent = h.ID
		wantRestored(t, holder, h.ID, m)
		if i%4 != 3 {
			continue
		}
		_, err = remote.Push(t.Context(), holder, h.ID)
		check(t, err)
		copyTo(t, offSite, remote, h.ID)
		for _, r := range []*Repository{holder, keeper, offSite} {
			check(t, r.Prune(t.Context(), Retention{Keep: Keep{Last: 2}, Epoch: 1, Now: now}))
			wantRestored(t, r, h.ID, m)
		}
		wantRestored(t, remote, h.ID, m)
	}
}

// TestOnlyChangesAreSent: that includes the manifest, which here is far larger than the change.
func TestOnlyChangesAreSent(t *testing.T) {
	m := database(1, 2, 3, 4)
	for i := range 20000 {
		m.Entry(&Entry{Path: fmt.Sprintf("v/%x", noise(uint64(i), 16)), Type: File, ModTime: noon})
	}
	holder := newDir(t)
	remote := serve(t, newDir(t))
	first, err := remote.Push(t.Context(), holder, commit(t, holder, m, header(1, noon)).ID)
	check(t, err)
	m.files["v/table"].blocks[2] = noise(5, BlockSize)
	m.Entry(&Entry{Path: "v/0", Type: File, ModTime: noon})
	h := commit(t, holder, m, header(1, noon))
	second, err := remote.Push(t.Context(), holder, h.ID)
	check(t, err)
	if first < 8*BlockSize || second < BlockSize || second > 2*BlockSize {
		t.Errorf("sent %d bytes at first, and %d for one changed block", first, second)
	}
	if h.Files != 20003 || h.Size != 4*BlockSize {
		t.Errorf("the header has %d files and %d bytes", h.Files, h.Size)
	}
	wantRestored(t, remote, h.ID, m)
}

func TestRestoreRenames(t *testing.T) {
	m, r, h := sample(), newDir(t), header(1, noon)
	m.Entry(&Entry{Path: "other", Type: Dir})
	h.Volumes = append(h.Volumes, Volume{Name: "other"})
	h = commit(t, r, m, h)
	got := newModel()
	check(t, Restore(t.Context(), r, h.ID, map[string]string{"v": "new"}, got))
	if len(got.files) != len(m.files)-1 || got.files["new/hard"].Link != "new/a.b" || got.ended != 1 {
		t.Errorf("restored %q", got.lines())
	}
	if err := Restore(t.Context(), r, h.ID, map[string]string{"w": "w"}, got); !errors.Is(err, ErrNotFound) {
		t.Errorf("a volume that the snapshot lacks: %v", err)
	}
}

func TestWriterRefuses(t *testing.T) {
	file := func(path string, size int64) *Entry { return &Entry{Path: path, Type: File, Size: size} }
	for want, pass := range map[string]func(*Writer){
		"out of order":       func(w *Writer) { w.Entry(file("v/b", 0)); w.Entry(file("v/a", 0)); w.End() },
		"not in a directory": func(w *Writer) { w.Entry(file("v/table/a", 0)); w.End() },
		"has a new length":   func(w *Writer) { w.Entry(file("v/table", 5)); w.End() },
		"wrong length":       func(w *Writer) { w.Entry(file("v/a", 5)); w.Block(0, []byte("a")); w.End() },
		"has not ended":      func(w *Writer) { w.End(); w.Entry(file("v/a", 0)) },
		"0 of 1 volumes":     func(w *Writer) { w.Entry(&Entry{Path: "v", Type: Removed}); w.End() },
		"does not list":      func(w *Writer) { w.Entry(&Entry{Path: "w", Type: Dir}); w.End() },
	} {
		r := newDir(t)
		w, err := r.NewWriter(t.Context(), commit(t, r, database(1), header(1, noon)).ID)
		check(t, err)
		pass(w)
		if _, err := w.Commit(header(1, noon)); !strings.Contains(fmt.Sprint(err), want) || len(ids(t, r)) != 1 {
			t.Errorf("got %v, want %q and no new snapshot", err, want)
		}
		w.Close()
	}
}

func TestClockSetBack(t *testing.T) {
	r := newDir(t)
	commit(t, r, database(1), header(1, noon))
	h := commit(t, r, database(2), header(1, noon.Add(-time.Hour)))
	check(t, r.Prune(t.Context(), Retention{Now: h.Time}))
	if got := ids(t, r); !slices.Equal(got, []string{h.ID}) {
		t.Errorf("kept %v, want the one that was made last, %s", got, h.ID)
	}
}

// spoil changes a byte in the only file that matches; a negative offset counts from the end.
func spoil(t *testing.T, pattern string, offset int) {
	t.Helper()
	names, _ := filepath.Glob(pattern)
	if len(names) != 1 {
		t.Fatalf("%s matches %v", pattern, names)
	}
	data, err := os.ReadFile(names[0])
	check(t, err)
	data[(offset+len(data))%len(data)] ^= 1
	check(t, os.WriteFile(names[0], data, 0o600))
}

func TestDamagedBlockIsNamedAndSentAgain(t *testing.T) {
	holder, keeper, m := newDir(t), newDir(t), database(1, 2, 3)
	h := commit(t, holder, m, header(1, noon))
	copyTo(t, keeper, holder, h.ID)
	check(t, keeper.Prune(t.Context(), Retention{Now: noon}))
	spoil(t, keeper.dir+"/packs/*", BlockSize*3/2)

	got := newModel()
	err := Restore(t.Context(), OpenDir(keeper.dir, "set"), h.ID, nil, got)
	if !errors.Is(err, ErrDamaged) || !strings.Contains(err.Error(), `"v/table"`) || got.ended != 0 {
		t.Fatalf("restoring gave %v, and ended %d passes", err, got.ended)
	}
	// Nobody has read from keeper itself: its scrub finds the damage, and it lasts over a restart.
	err = keeper.Prune(t.Context(), Retention{Now: noon.Add(scrubPeriod)})
	if !errors.Is(err, ErrDamaged) || !strings.Contains(err.Error(), `"v/table"`) {
		t.Fatalf("pruning gave %v", err)
	}
	if again := keeper.Prune(t.Context(), Retention{Now: noon.Add(scrubPeriod)}); !errors.Is(again, ErrDamaged) {
		t.Errorf("the next pruning gave %v", again)
	}
	keeper = OpenDir(keeper.dir, "set")
	if sent := copyTo(t, keeper, holder, h.ID); sent < BlockSize || sent > BlockSize+100 {
		t.Errorf("sent %d bytes for one block", sent)
	}
	wantRestored(t, keeper, h.ID, m)
	check(t, keeper.Prune(t.Context(), Retention{Now: noon}))
}

func TestHolderRepairsItself(t *testing.T) {
	for name, offset := range map[string]int{"block": 100, "manifest": 2*BlockSize + 60, "table": -10} {
		t.Run(name, func(t *testing.T) {
			holder, keeper, m := newDir(t), newDir(t), database(1, 2)
			old := commit(t, holder, m, header(1, noon))
			spoil(t, holder.dir+"/packs/*", offset)
			holder = OpenDir(holder.dir, "set")
			_, err := serve(t, keeper).Push(t.Context(), holder, old.ID)
			if !errors.Is(err, ErrDamaged) || len(ids(t, keeper)) != 0 {
				t.Fatalf("pushing gave %v, and the keeper has %v", err, ids(t, keeper))
			}
			w, err := holder.NewWriter(t.Context(), old.ID)
			check(t, err)
			check(t, w.End())
			if _, err := w.Commit(header(1, noon)); !errors.Is(err, ErrDamaged) {
				t.Fatalf("a snapshot on a damaged parent: %v", err)
			}
			w.Close()
			commit(t, holder, m, header(1, noon))
			check(t, holder.Prune(t.Context(), Retention{Keep: Keep{Last: 2}, Now: noon}))
			wantRestored(t, OpenDir(holder.dir, "set"), old.ID, m)
		})
	}
}

func TestDamagedHeader(t *testing.T) {
	r := newDir(t)
	good, bad := commit(t, r, database(1), header(1, noon)), commit(t, r, database(2), header(1, noon))
	spoil(t, r.dir+"/snapshots/"+bad.ID, 30)
	r = OpenDir(r.dir, "set")
	for range 2 {
		if err := r.Prune(t.Context(), Retention{Now: noon}); !strings.Contains(fmt.Sprint(err), bad.ID) {
			t.Fatalf("pruning gave %v", err)
		}
	}
	check(t, r.Prune(t.Context(), Retention{Now: noon}))
	wantRestored(t, r, good.ID, database(1))
}

// TestEveryWriteMayFail stops a copy and a prune at each of their changes, like a crash or a full disk. After a
// restart, whatever is listed is whole, the spared snapshot is there, and the work can be completed.
func TestEveryWriteMayFail(t *testing.T) {
	holder, content := newDir(t), map[string]*model{}
	var all []string
	for _, m := range []*model{database(1), database(2, 3, 4, 5), database(6, 7), database(2, 8)} {
		all = append(all, commit(t, holder, m, header(1, noon)).ID)
		content[all[len(all)-1]] = m
	}
	work := func(r *Repository) error {
		if _, err := Copy(t.Context(), r, holder, all[3]); err != nil {
			return err
		}
		return r.Prune(t.Context(), Retention{Spared: all[:1], Epoch: 1, Now: noon})
	}
	for allowed := 0; ; allowed++ {
		o := offSiteIn(t, t.TempDir())
		for _, id := range all[:3] {
			copyTo(t, o.Open("set"), holder, id)
		}
		left, r := allowed, o.Open("set")
		r.backend = hooked{r.backend, func() error {
			left--
			if left < 0 {
				return syscall.ENOSPC
			}
			return nil
		}}
		err := work(r)
		r = o.Open("set")
		for _, id := range append(ids(t, r), all[0]) {
			wantRestored(t, r, id, content[id])
		}
		if err == nil {
			if size := packBytes(t, r); allowed < 7 || size > 4*BlockSize || len(ids(t, r)) != 2 {
				t.Errorf("%d changes have left %d bytes, and the snapshots %v", allowed, size, ids(t, r))
			}
			return
		}
		if !errors.Is(err, syscall.ENOSPC) {
			t.Fatal(err)
		}
		check(t, work(r))
		wantRestored(t, r, all[3], content[all[3]])
	}
}

// TestReserve: a copy that would fill a node's disk is refused, and what has arrived of it is removed again.
func TestReserve(t *testing.T) {
	holder, keeper, seeds := newDir(t), newDir(t), make([]uint64, packSize/BlockSize*5/2)
	if free, total := keeper.space(keeper.dir); runtime.GOOS == "linux" && (free == 0 || free > total) {
		t.Errorf("%d of %d bytes are free", free, total)
	}
	keeper.space = func(string) (uint64, uint64) {
		return uint64(maxReserve + packSize*5/4 - packBytes(t, keeper)), 1 << 40
	}
	good := commit(t, holder, database(1), header(1, noon))
	copyTo(t, keeper, holder, good.ID)
	for i := range seeds {
		seeds[i] = uint64(i)
	}
	_, err := Copy(t.Context(), keeper, holder, commit(t, holder, database(seeds...), header(1, noon)).ID)
	if size := packBytes(t, keeper); !errors.Is(err, syscall.ENOSPC) || size > 2*BlockSize {
		t.Errorf("got %v, and %d bytes are left", err, size)
	}
	wantRestored(t, keeper, good.ID, database(1))

	keeper.space = func(string) (uint64, uint64) { return minReserve + packSize, 1 << 40 }
	copyTo(t, keeper, holder, commit(t, holder, database(2), header(1, noon)).ID) // a small change still fits
	if !keeper.Tight() {
		t.Error("the disk does not count as nearly full")
	}
}

func TestSpaceIsBounded(t *testing.T) {
	r, random, seeds := newDir(t), rand.New(rand.NewPCG(3, 4)), make([]uint64, 16)
	for range 40 {
		for range 4 {
			seeds[random.IntN(len(seeds))] = random.Uint64()
		}
		commit(t, r, database(seeds...), header(1, noon))
		check(t, r.Prune(t.Context(), Retention{Now: noon}))
		if size := packBytes(t, r); size > 16*BlockSize*17/10 {
			t.Fatalf("%d bytes for 16 blocks", size)
		}
	}
}

// TestReaderOutlivesPrune: a slow copy neither holds up Prune, nor loses its snapshot to it.
func TestReaderOutlivesPrune(t *testing.T) {
	r := newDir(t)
	commit(t, r, database(1, 2, 3, 4), header(1, noon))
	h := commit(t, r, database(1, 5), header(1, noon))
	opened, from, done, err := r.open(t.Context(), h.ID)
	check(t, err)
	defer done()
	commit(t, r, database(6), header(1, noon))
	check(t, r.Prune(t.Context(), Retention{Now: noon}))
	keeper := newDir(t)
	_, err = keeper.receive(t.Context(), opened, from, func(*Header) error { return nil })
	check(t, err)
	wantRestored(t, keeper, h.ID, database(1, 5))
}

func TestWritersTakeTurns(t *testing.T) {
	r := newDir(t)
	w, err := r.NewWriter(t.Context(), "")
	check(t, err)
	defer w.Close()
	ctx, cancel := context.WithTimeout(t.Context(), 20*time.Millisecond)
	defer cancel()
	if err := r.Prune(ctx, Retention{}); !errors.Is(err, context.DeadlineExceeded) {
		t.Errorf("Prune beside a Writer: %v", err)
	}
}

func TestKeep(t *testing.T) {
	var headers []Header
	for minutes := 0; minutes < 70*24*60; minutes += 20 {
		at := noon.Add(-time.Duration(minutes) * time.Minute)
		headers = append(headers, Header{ID: at.Format("01-02 15:04"), Time: at})
	}
	for text, want := range map[string]string{
		"2":                  "03-04 11:40, 03-04 12:00",
		"hourly=2, daily=2":  "03-03 00:00, 03-04 00:00, 03-04 11:00, 03-04 12:00",
		"weekly=2,monthly=2": "02-01 00:00, 02-23 00:00, 03-01 00:00, 03-02 00:00, 03-04 12:00",
	} {
		k, err := ParseKeep(text)
		check(t, err)
		if got := strings.Join(slices.Sorted(maps.Keys(k.retained(headers, noon))), ", "); got != want {
			t.Errorf("%s retains %s, want %s", text, got, want)
		}
	}
	k, err := ParseKeep("")
	check(t, err)
	before := k.retained(headers, noon)
	for hours := -1000; hours < 1000; hours++ {
		at := noon.Add(time.Duration(hours) * time.Hour)
		headers = slices.Insert(headers, 0, Header{ID: fmt.Sprint(hours), Time: at})
	}
	after := k.retained(headers, noon)
	for id := range before {
		if !after[id] && strings.HasSuffix(id, ":00") {
			t.Errorf("a flood of snapshots has displaced that of %s", id)
		}
	}
	for _, text := range []string{"0", "-1", "last", "last=1,", "yearly=1", "daily=1,daily=2", "1001", "7d"} {
		if _, err := ParseKeep(text); err == nil {
			t.Errorf("%q was accepted", text)
		}
	}
}

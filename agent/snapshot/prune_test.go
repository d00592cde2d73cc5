package snapshot

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"
)

// TestRemoteReaderOutlivesPrune: a snapshot stays readable for as long as another node asks for its blocks.
func TestRemoteReaderOutlivesPrune(t *testing.T) {
	r := newDir(t)
	h := commit(t, r, database(1, 2, 3), header(1, noon))
	opened, from, _, err := serve(t, r).open(t.Context(), h.ID)
	check(t, err)
	_, err = from.read(opened.Root, openBlock)
	check(t, err)
	commit(t, r, database(4), header(1, noon))
	check(t, r.Prune(t.Context(), Retention{Now: time.Now()}))
	reader := newDir(t)
	_, err = reader.receive(t.Context(), opened, from, func(*Header) error { return nil })
	check(t, err)
	wantRestored(t, reader, h.ID, database(1, 2, 3))
	check(t, r.Prune(t.Context(), Retention{Now: time.Now().Add(scrubPeriod)}))
	if size := packBytes(t, r); size > 2*BlockSize {
		t.Errorf("%d bytes stay for a reader that has left", size)
	}
}

// misreading is a backend whose reads of packs go through a function.
type misreading struct {
	backend
	after func(offset int64, data []byte) error
}

func (b misreading) get(ctx context.Context, name string, offset, length int64) ([]byte, error) {
	data, err := b.backend.get(ctx, name, offset, length)
	if err == nil && strings.HasPrefix(name, "packs/") {
		err = b.after(offset, data)
	}
	return data, err
}

// TestReaderOffSiteBesidePrune: the reader follows blocks that a sweep moves, and does not call a removal damage.
func TestReaderOffSiteBesidePrune(t *testing.T) {
	for _, removed := range []bool{false, true} {
		o, holder := offSiteIn(t, t.TempDir()), newDir(t)
		writer, reader := o.Open("set"), o.Open("set")
		var all []string
		for _, m := range []*model{database(1, 2, 3, 4), database(1), database(5)} {
			all = append(all, commit(t, holder, m, header(1, noon)).ID)
			copyTo(t, writer, holder, all[len(all)-1])
		}
		keep := Retention{Epoch: 1, Now: noon, Spared: all[1:2]}
		if removed {
			keep.Spared = nil
		}
		reader.backend = misreading{reader.backend, func(offset int64, _ []byte) error {
			if offset == 0 { // the manifest, after all tables
				return writer.Prune(t.Context(), keep)
			}
			return nil
		}}
		if !removed {
			wantRestored(t, reader, all[1], database(1))
		} else if err := Restore(t.Context(), reader, all[1], nil, newModel()); !errors.Is(err, ErrNotFound) ||
			!strings.Contains(err.Error(), "retention") {
			t.Errorf("reading a snapshot that is removed: %v", err)
		}
	}
}

// TestMisreadTableLosesNothing: a pack stays while its table cannot be read and snapshots lack blocks.
func TestMisreadTableLosesNothing(t *testing.T) {
	r := newDir(t)
	h := commit(t, r, database(1, 2), header(1, noon))
	r = OpenDir(r.dir, "set")
	good := r.backend
	wrong := true
	r.backend = misreading{good, func(_ int64, data []byte) error {
		if wrong {
			clear(data)
		}
		return nil
	}}
	for i := range 3 {
		if err := r.Prune(t.Context(), Retention{Now: noon.Add(time.Duration(i) * time.Hour)}); err == nil {
			t.Error("pruning has noticed nothing")
		}
	}
	wrong = false
	wantRestored(t, r, h.ID, database(1, 2))
}

func TestBadSectorIsSentAgain(t *testing.T) {
	holder, keeper := newDir(t), newDir(t)
	h := commit(t, holder, database(1, 2), header(1, noon))
	copyTo(t, keeper, holder, h.ID)
	check(t, keeper.Prune(t.Context(), Retention{Now: noon}))
	bad := noise(2, 32)
	keeper.blocks.backend = ownDisk{backend: misreading{directory{root: keeper.dir}, func(_ int64, data []byte) error {
		if i := strings.Index(string(data), string(bad)); i >= 0 {
			clear(data[i : i+512])
			return syscall.EIO
		}
		return nil
	}}}
	err := keeper.Prune(t.Context(), Retention{Now: noon.Add(scrubPeriod)})
	if !errors.Is(err, ErrDamaged) || !strings.Contains(fmt.Sprint(err), `"v/table"`) {
		t.Fatalf("pruning gave %v", err)
	}
	keeper.blocks.backend = keeper.backend
	copyTo(t, keeper, holder, h.ID)
	check(t, keeper.Prune(t.Context(), Retention{Now: noon.Add(scrubPeriod)}))
	wantRestored(t, keeper, h.ID, database(1, 2))
}

func TestScrubRepairsHeader(t *testing.T) {
	r := newDir(t)
	h := commit(t, r, database(1), header(1, noon))
	check(t, r.Prune(t.Context(), Retention{Now: noon}))
	check(t, os.Truncate(filepath.Join(r.dir, r.headerName(h.ID)), 10))
	check(t, r.Prune(t.Context(), Retention{Now: noon.Add(scrubPeriod)}))
	wantRestored(t, OpenDir(r.dir, "set"), h.ID, database(1))
}

// An expired header may come back after a power failure, so nothing else goes until its removal is synced.
func TestBlocksStayUntilExpiryIsSynced(t *testing.T) {
	r := newDir(t)
	old := commit(t, r, database(1, 2, 3), header(1, noon))
	commit(t, r, database(4), header(1, noon))
	before := packBytes(t, r)
	disk := r.backend.(ownDisk)
	disk.headers = filepath.Join(disk.headers, old.ID, "below a file") // so that it cannot be synced
	packs, _ := r.blocks.index.list()
	if err := disk.remove(t.Context(), packs[0].name); err == nil || packBytes(t, r) != before {
		t.Errorf("a pack was removed without the sync: %v", err)
	}
}

package snapshot

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"testing"
	"time"
)

func TestBackups(t *testing.T) {
	dir, ctx := t.TempDir(), t.Context()
	o := offSiteIn(t, dir)
	check(t, o.PutBackup(ctx, "other", noon.Add(-time.Hour), []byte("of another swarm")))
	for i := range 8 { // the clock runs backwards
		check(t, o.PutBackup(ctx, "swarm", noon.Add(-time.Duration(i)*time.Second), fmt.Append(nil, "backup ", i)))
	}
	all, err := o.Backups(ctx)
	check(t, err)
	var got []string
	for _, b := range all {
		data, err := o.ReadBackup(ctx, b)
		check(t, err)
		got = append(got, string(data))
	}
	const want = "[backup 7 backup 6 backup 5 backup 4 backup 3 backup 1 backup 0 of another swarm]"
	if fmt.Sprint(got) != want {
		t.Errorf("got %v, want %s", got, want)
	}
	path := filepath.Join(dir, all[0].name())
	if stored, _ := os.ReadFile(path); bytes.Contains(stored, []byte("backup")) {
		t.Error("the backup's header is readable without the store's key")
	}
	check(t, os.Rename(filepath.Join(dir, all[1].name()), path))
	if _, err := o.ReadBackup(ctx, all[0]); err == nil {
		t.Error("an older backup passes for the newest")
	}
}

func TestReadOnlyStore(t *testing.T) {
	dir, ctx, holder := t.TempDir(), t.Context(), newDir(t)
	file := []byte("key=AAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAA=\ndirectory=" + dir)
	production, err := ParseOffSite(file)
	check(t, err)
	first := commit(t, holder, database(1), header(1, noon))
	for _, h := range []Header{first, commit(t, holder, database(2), header(1, noon))} {
		copyTo(t, production.Open("set"), holder, h.ID)
	}
	drill, err := ParseOffSite(ReadOnly(file))
	check(t, err)
	r := drill.Open("set")
	_, copying := Copy(ctx, r, holder, commit(t, holder, database(3), header(2, noon)).ID)
	for what, err := range map[string]error{
		"copy": copying, "prune": r.Prune(ctx, Retention{Epoch: 2, Now: noon}),
		"backup": drill.PutBackup(ctx, "swarm", noon, []byte("x")),
	} {
		if !errors.Is(err, ErrReadOnly) {
			t.Errorf("%s: %v", what, err)
		}
	}
	wantRestored(t, r, first.ID, database(1))
}

// counted is a backend that counts its requests, except for deletions, which are free.
type counted struct {
	backend
	requests chan struct{}
}

func (b counted) put(ctx context.Context, name string, data []byte) error {
	b.requests <- struct{}{}
	return b.backend.put(ctx, name, data)
}

func (b counted) get(ctx context.Context, name string, offset, length int64) ([]byte, error) {
	b.requests <- struct{}{}
	return b.backend.get(ctx, name, offset, length)
}

func (b counted) list(ctx context.Context, prefix string) (map[string]int64, error) {
	b.requests <- struct{}{}
	return b.backend.list(ctx, prefix)
}

// The daily copy of an unchanged volume makes few requests, even if all its packs are due for their check.
func TestIdleRequests(t *testing.T) {
	holder, o := newDir(t), offSiteIn(t, t.TempDir())
	requests := make(chan struct{}, 1<<16)
	o.backend = counted{o.backend, requests}
	r, seeds := o.Open("set"), []uint64{}
	send := func(at time.Time, idle bool) {
		copyTo(t, r, holder, commit(t, holder, database(seeds...), header(1, at)).ID)
		check(t, r.Prune(t.Context(), Retention{Keep: Keep{Last: 2}, Epoch: 1, Now: at, Idle: idle}))
	}
	for i := range uint64(30) { // a pack for each
		seeds = append(seeds, i)
		send(noon, false)
	}
	before := len(requests)
	send(noon.Add(scrubPeriodOffSite), true)
	if n := len(requests) - before; n > 30 {
		t.Errorf("%d requests", n)
	}
}

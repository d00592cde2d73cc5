package snapshot

import (
	"bytes"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/meshswarm/meshswarm/agent/snapshot/snapshottest"
)

// storeIn opens a bucket anew, as a command does.
func storeIn(t testing.TB, b *snapshottest.Bucket) *OffSite {
	t.Helper()
	o, err := ParseOffSite(ReadOnly([]byte(b.File)))
	check(t, err)
	return o
}

// holderOf returns the repository through which a holder writes to a bucket.
func holderOf(t testing.TB, b *snapshottest.Bucket) *Repository {
	t.Helper()
	o, err := ParseOffSite([]byte(b.File))
	check(t, err)
	return o.Open("set")
}

// restoreNewest makes the calls of `volume export --outside`.
func restoreNewest(ctx context.Context, o *OffSite, sink Sink) error {
	headers, _, err := o.Snapshots(ctx)
	if err != nil {
		return err
	}
	r, err := o.Find(ctx, &headers[0])
	if err != nil {
		return err
	}
	return Restore(ctx, r, headers[0].ID, nil, sink)
}

func fileName(i int) string { return fmt.Sprintf("v/%07d", i) }

// commitFiles stores a volume with files of one block each, which do not compress.
func commitFiles(t testing.TB, r *Repository, files, size int) Header {
	t.Helper()
	w, err := r.NewWriter(t.Context(), "")
	check(t, err)
	defer w.Close()

	check(t, w.Entry(&Entry{Path: "v", Type: Dir}))
	for i := range files {
		check(t, w.Entry(&Entry{Path: fileName(i), Type: File, Size: int64(size), ModTime: noon}))
		check(t, w.Block(0, noise(uint64(i), size)))
	}
	check(t, w.End())

	h, err := w.Commit(header(1, noon))
	check(t, err)
	return h
}

// bucketWithFiles is commitFiles for a new bucket.
func bucketWithFiles(t testing.TB, files, size int) (*snapshottest.Bucket, Header) {
	t.Helper()
	b, holder := snapshottest.NewBucket(t), newDir(t)
	h := commitFiles(t, holder, files, size)

	offSite := holderOf(t, b)
	copyTo(t, offSite, holder, h.ID)
	check(t, offSite.Prune(t.Context(), Retention{Epoch: 1, Now: noon}))

	b.Traffic()
	return b, h
}

func TestRequestsForSmallFiles(t *testing.T) {
	const files, size = 20000, 1400
	const stored = files * (size + 200)
	b, h := bucketWithFiles(t, files, size)
	ctx := t.Context()

	for _, c := range []struct {
		name     string
		read     func(*OffSite) error
		requests int
		bytes    int64
	}{
		{"export", func(o *OffSite) error { return restoreNewest(ctx, o, NewEncoder(io.Discard)) }, 20, stored},
		{"list", func(o *OffSite) error { return restoreNewest(ctx, o, Lister(func(*Entry) {})) }, 13, 2 << 20},
		{"one file", func(o *OffSite) error {
			read := func(sink Sink) error { return restoreNewest(ctx, o, sink) }
			return Extract([]string{fileName(100)}, read, newModel())
		}, 13, 1300 << 10},
		{"copy to a node", func(o *OffSite) error {
			_, err := Copy(ctx, newDir(t), o.Open("set"), h.ID)
			return err
		}, 18, stored},
		{"verify", func(o *OffSite) error {
			in, err := o.Inspect(ctx, "set", Retention{})
			if err != nil {
				return err
			}
			return in.Restore(ctx, nil, NewEncoder(io.Discard))
		}, 30, stored + 1<<20},
	} {
		t.Run(c.name, func(t *testing.T) {
			check(t, c.read(storeIn(t, b)))

			got := b.Traffic()
			t.Logf("%+v", got)
			if got.Requests > c.requests || got.Down > c.bytes {
				t.Errorf("made %d requests for %d bytes, want at most %d for %d", got.Requests, got.Down, c.requests,
					c.bytes)
			}
		})
	}
}

// Each of many snapshots has replaced random blocks, so neighbors in the newest are in different packs.
func TestRequestsForScatteredBlocks(t *testing.T) {
	const files, size, snapshots = 2000, 4000, 20
	b, holder, m := snapshottest.NewBucket(t), newDir(t), database()
	offSite, random := holderOf(t, b), rand.New(rand.NewPCG(1, 2))

	for round := range snapshots {
		for i := range files {
			if round == 0 || random.IntN(20) == 0 {
				m.Entry(&Entry{Path: fileName(i), Type: File, Size: size, ModTime: noon})
				m.Block(0, noise(random.Uint64(), size))
			}
		}
		copyTo(t, offSite, holder, commit(t, holder, m, header(1, noon)).ID)
	}
	b.Traffic()

	restored := newModel()
	check(t, restoreNewest(t.Context(), storeIn(t, b), restored))
	wantSame(t, restored, m)

	// A snapshot costs a header, a table, and up to three requests for its share of the manifest and the files.
	got := b.Traffic()
	t.Logf("%+v", got)
	if got.Requests > 5*snapshots || got.Down > 2*files*size {
		t.Errorf("made %d requests for %d bytes, want at most %d for %d", got.Requests, got.Down, 5*snapshots,
			2*files*size)
	}
}

func TestDamageInLargeWindowNamesFile(t *testing.T) {
	b, _ := bucketWithFiles(t, 100, 4000)
	name := b.Names("packs/")[0]
	stored, _ := b.Get(name)
	stored = bytes.Clone(stored)
	stored[len(stored)/2] ^= 1
	b.Put(name, stored)

	got := newModel()
	err := restoreNewest(t.Context(), storeIn(t, b), got)
	if !errors.Is(err, ErrDamaged) || !strings.Contains(err.Error(), `"v/00000`) || got.ended != 0 {
		t.Errorf("restoring gave %v and ended %d passes, want damage in a file, and no end", err, got.ended)
	}
}

// A holder that has the key can store an authentic block under a wrong hash.
func TestLargeWindowVerifiesHashes(t *testing.T) {
	b, _ := bucketWithFiles(t, 3, 100)
	store, err := holderOf(t, b).store(t.Context(), 1)
	check(t, err)
	original := b.Names("packs/")[0]
	stored, _ := b.Get(original)
	rows, err := store.table(t.Context(), pack{name: original, size: int64(len(stored))})
	check(t, err)
	blocks, err := store.readRows(t.Context(), original, rows, checkBlock)
	check(t, err)

	out := packer{store: store}
	for i, r := range rows {
		if r.hash == sha256.Sum256(noise(1, 100)) {
			blocks[i].frame = compressor().EncodeAll(noise(99, 100), nil)
		}
		check(t, out.add(t.Context(), r.hash, blocks[i].frame))
	}
	check(t, out.flush(t.Context()))
	b.Delete(original)

	err = restoreNewest(t.Context(), storeIn(t, b), newModel())
	if !errors.Is(err, ErrDamaged) || !strings.Contains(err.Error(), fileName(1)) {
		t.Errorf("restoring gave %v, want damage in %s", err, fileName(1))
	}
}

// TestReadAheadIsBounded queues many windows' worth of blocks, and compares what is queued with what is visited.
func TestReadAheadIsBounded(t *testing.T) {
	const perLargeWindow = largeWindow / BlockSize
	for _, c := range []struct {
		name      string
		isOffSite bool
		// taken is the number of large windows that other readers have.
		taken              int64
		minAhead, maxAhead int
		maxRead            int
	}{
		{"a keeper", false, 0, 1, batchSize, batchSize},
		{"a bucket", true, 0, 2 * perLargeWindow, windowsAhead * perLargeWindow, perLargeWindow},
		{"a bucket beside one reader", true, windowsAhead, batchSize + 1, perLargeWindow, perLargeWindow},
		{"a bucket beside two", true, windowsAhead + 1, 1, batchSize, batchSize},
	} {
		t.Run(c.name, func(t *testing.T) {
			check(t, largeWindows.Acquire(t.Context(), c.taken))
			defer largeWindows.Release(c.taken)

			read := func(hashes []Hash, _ opener) ([]block, error) {
				if len(hashes) > c.maxRead {
					return nil, fmt.Errorf("asked for %d blocks at once, want at most %d", len(hashes), c.maxRead)
				}
				return make([]block, len(hashes)), nil
			}
			queued, visited, ahead := 0, 0, 0
			queue := readAhead{feed: feed{read: read, isOffSite: c.isOffSite, cancel: func() {}}, open: passBlock}
			queue.visit = func(it item, _ block) error {
				if it.index != int64(visited) {
					return fmt.Errorf("got block %d, want %d", it.index, visited)
				}
				ahead = max(ahead, queued-visited)
				visited++
				return nil
			}
			defer queue.close()

			for i := range int64(10 * perLargeWindow) {
				check(t, queue.add(item{index: i}, BlockSize))
				queued++
			}
			check(t, queue.flush())

			if visited != queued || ahead < c.minAhead || ahead > c.maxAhead {
				t.Errorf("visited %d of %d blocks, and was %d ahead, want %d to %d", visited, queued, ahead, c.minAhead,
					c.maxAhead)
			}
		})
	}
}

func TestReadAheadEndsItsReads(t *testing.T) {
	ctx, cancel := context.WithCancel(t.Context())
	var ended atomic.Int32
	hanging := func([]Hash, opener) ([]block, error) {
		<-ctx.Done()
		ended.Add(1)
		return nil, ctx.Err()
	}

	queue := readAhead{feed: feed{read: hanging, isOffSite: true, cancel: cancel}}
	for _, length := range []int{largeWindow, largeWindow, 1} {
		check(t, queue.add(item{}, length))
	}
	queue.close()

	if ended.Load() != 2 {
		t.Errorf("%d reads have ended, want 2", ended.Load())
	}
	if !largeWindows.TryAcquire(windowsAhead + 1) {
		t.Fatal("some large windows were not released")
	}
	largeWindows.Release(windowsAhead + 1)
}

func BenchmarkRestoreFromBucket(b *testing.B) {
	for _, c := range []struct{ files, size int }{{20000, 1400}, {4000, BlockSize}, {1000000, 100}} {
		b.Run(fmt.Sprintf("%d files of %d bytes", c.files, c.size), func(b *testing.B) {
			bucket, _ := bucketWithFiles(b, c.files, c.size)
			bucket.SetLatency(100 * time.Millisecond)

			for b.Loop() {
				check(b, restoreNewest(b.Context(), storeIn(b, bucket), NewEncoder(io.Discard)))
			}

			traffic := bucket.Traffic()
			b.ReportMetric(float64(traffic.Requests)/float64(b.N), "requests/op")
			b.ReportMetric(float64(traffic.Down)/float64(b.N), "downloaded-B/op")
			b.ReportMetric(float64(traffic.Peak), "peak-requests")
		})
	}
}

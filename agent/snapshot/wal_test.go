package snapshot

import (
	"bytes"
	"context"
	"errors"
	"math/rand/v2"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/meshswarm/meshswarm/agent/snapshot/pgwal"
)

const testSegment = 1 << 20

// postgres is a data directory in the volume v, whose WAL a holder follows.
type postgres struct {
	t      testing.TB
	holder *Repository
	files  map[string][]byte // of the WAL
	start  WALStart
	lsn    uint64
	now    time.Time
}

func newPostgres(t testing.TB, holder *Repository) *postgres {
	return &postgres{
		t: t, holder: holder, files: map[string][]byte{}, lsn: 3*testSegment + 40, now: noon,
		start: WALStart{Run: NewRun(), Dir: "v/data", Timeline: 1, SegmentSize: testSegment},
	}
}

// write adds WAL, a second after the last.
func (p *postgres) write(data []byte) WALPoint {
	p.now = p.now.Add(time.Second)
	next, err := p.holder.AppendWAL(context.Background(), p.start.Run, p.start.Index, p.now, p.lsn, data)
	check(p.t, err)
	p.start.Index = next
	for len(data) > 0 {
		name := pgwal.Segment(1, testSegment, p.lsn)
		if p.files[name] == nil {
			p.files[name] = make([]byte, testSegment)
		}
		n := copy(p.files[name][p.lsn%testSegment:], data)
		p.lsn, data = p.lsn+uint64(n), data[n:]
	}
	return WALPoint{next, p.now}
}

// snapshot stores the directory, with holes for blocks of zeros. Its WAL begins at start.
func (p *postgres) snapshot(epoch uint64, start WALStart) Header {
	m := newModel()
	for _, dir := range []string{"v", "v/data", "v/data/global", "v/data/pg_wal", "v/data/pg_wal/archive_status"} {
		m.Entry(&Entry{Path: dir, Type: Dir, ModTime: noon})
	}
	m.Entry(&Entry{Path: "v/data/global/pg_control", Type: File, Mode: 0o640, UID: 999, ModTime: noon})
	for name, data := range p.files {
		m.Entry(&Entry{Path: "v/data/" + name, Type: File, Mode: 0o640, UID: 999, Size: testSegment, ModTime: noon})
		for i, block := range slices.Collect(slices.Chunk(data, BlockSize)) {
			if !bytes.Equal(block, make([]byte, BlockSize)) {
				m.Block(int64(i), block)
			}
		}
	}
	h := header(epoch, p.now)
	h.WAL = &start
	return commit(p.t, p.holder, m, h)
}

// state returns a copy of the files.
func (p *postgres) state() map[string][]byte {
	files := map[string][]byte{}
	for name, data := range p.files {
		files[name] = bytes.Clone(data)
	}
	return files
}

type walPusher interface {
	PushWAL(context.Context, WALBatch) error
}

// push sends the chunks from an index on.
func (p *postgres) push(to walPusher, index int64) int64 {
	for index < p.start.Index {
		b, err := p.holder.WALFrom(context.Background(), p.start.Run, index)
		check(p.t, err)
		check(p.t, to.PushWAL(context.Background(), b))
		index = b.End().Index
	}
	return index
}

// replay restores a snapshot as the volume w, with its WAL until a time.
func replay(t testing.TB, src Source, h Header, until time.Time) (map[string][]byte, WALPoint, error) {
	t.Helper()
	wal, err := OpenWAL(t.Context(), src, []Header{h})
	check(t, err)
	reach, err := wal.Reach(t.Context(), &h, until)
	check(t, err)
	m, names := newModel(), map[string]string{"v": "w"}
	// A Writer refuses entries and blocks that are out of order.
	ordered, err := newDir(t).NewWriter(t.Context(), "")
	check(t, err)
	defer ordered.Close()
	for _, sink := range []Sink{ordered, m} {
		if err := Restore(t.Context(), src, h.ID, names, wal.Overlay(t.Context(), &h, reach, names, sink)); err != nil {
			return nil, reach, err
		}
	}
	files := map[string][]byte{}
	for path, f := range m.files {
		if f.Size != testSegment {
			continue
		}
		if f.Mode != 0o640 || f.UID != 999 {
			t.Errorf("%s has mode %o and owner %d", path, f.Mode, f.UID)
		}
		data := make([]byte, testSegment)
		for i, block := range f.blocks {
			copy(data[i*BlockSize:], block)
		}
		files[path[len("w/data/"):]] = data
	}
	return files, reach, nil
}

func wantReplayed(t *testing.T, src Source, h Header, until time.Time, want map[string][]byte) WALPoint {
	t.Helper()
	got, reach, err := replay(t, src, h, until)
	check(t, err)
	if len(got) != len(want) {
		t.Fatalf("%d files until %v, want %d", len(got), until, len(want))
	}
	for name := range want {
		if !bytes.Equal(got[name], want[name]) {
			t.Fatalf("%s differs until %v", name, until)
		}
	}
	return reach
}

// Every place restores the WAL as it was at any time, from any earlier snapshot.
func TestWALHistory(t *testing.T) {
	random, p := rand.New(rand.NewPCG(3, 4)), newPostgres(t, newDir(t))
	keeperDir, offSite := t.TempDir(), offSiteIn(t, t.TempDir()).Open("set")
	remote := serve(t, OpenDir(keeperDir, "set"))
	p.write(noise(0, 1000))
	var headers []Header
	var sent int64
	states := map[time.Time]map[string][]byte{}
	for i := range 24 {
		start := p.start
		p.write(noise(uint64(i), []int{0, 100, 3 * BlockSize, 2 * testSegment}[random.IntN(4)]))
		if i%8 == 0 {
			headers = append(headers, p.snapshot(1, start))
			_, err := remote.Push(t.Context(), p.holder, headers[i/8].ID)
			check(t, err)
			copyTo(t, offSite, p.holder, headers[i/8].ID)
		}
		if i%7 == 6 { // the server skips the rest of a file
			p.lsn += testSegment - p.lsn%testSegment
		}
		if i == 12 { // the keeper restarts, and its last answer is lost
			remote, sent = serve(t, OpenDir(keeperDir, "set")), sent-1
		}
		p.push(remote, sent)
		sent = p.push(offSite, sent)
		if i%6 == 5 {
			states[p.now] = p.state()
		}
	}
	for _, src := range []Source{p.holder, remote, offSite} {
		for at, want := range states {
			h := headers[random.IntN(1+int(at.Sub(headers[0].Time).Seconds())/8)]
			if reach := wantReplayed(t, src, h, at.Add(time.Second/2), want); !reach.Time.Equal(at) {
				t.Errorf("reached %v, want %v", reach.Time, at)
			}
		}
		wantReplayed(t, src, headers[2], time.Time{}, p.files)
	}
}

func walFiles(t *testing.T, r *Repository) []string {
	files, err := filepath.Glob(filepath.Join(r.dir, "wal", "*"))
	check(t, err)
	return files
}

func TestDamagedWAL(t *testing.T) {
	for name, c := range map[string]struct {
		// spoil gets two files, which each have two chunks.
		spoil func(first, second string) error
		// valid is the number of chunks that can be replayed. Unless found is set, only the replay notices the damage.
		valid int
		found bool
	}{
		"a torn end":         {func(_, second string) error { return os.Truncate(second, 1500) }, 3, true},
		"an empty last file": {func(_, second string) error { return os.Truncate(second, 0) }, 2, true},
		"a gap":              {func(first, _ string) error { return os.Truncate(first, 1500) }, 1, false},
		"a flipped bit": {func(first, _ string) error {
			data, err := os.ReadFile(first)
			data[1500] ^= 1
			return errors.Join(err, os.WriteFile(first, data, 0o600))
		}, 1, false},
	} {
		t.Run(name, func(t *testing.T) {
			p := newPostgres(t, newDir(t))
			h := p.snapshot(1, p.start)
			var points []WALPoint
			var states []map[string][]byte
			for i := range 4 {
				p.now = p.now.Add(walObjectAge * 2 / 3)
				points, states = append(points, p.write(noise(uint64(i), 1000))), append(states, p.state())
			}
			files := walFiles(t, p.holder)
			check(t, c.spoil(files[0], files[1]))
			_, reach, err := replay(t, p.holder, h, time.Time{})
			short, isShort := errors.AsType[ShortWAL](err)
			if isShort {
				reach = short.Valid
			}
			if isShort == c.found || reach != points[c.valid-1] {
				t.Fatalf("reached %+v (%v), want %+v", reach, err, points[c.valid-1])
			}
			wantReplayed(t, p.holder, h, reach.Time, states[c.valid-1])
		})
	}
}

// A keeper takes WAL only for a snapshot that it would take from the sender.
func TestWALOfAnotherHolder(t *testing.T) {
	p, keeper := newPostgres(t, newDir(t)), newDir(t)
	epoch := uint64(1)
	remote := remoteAt(t, func(w http.ResponseWriter, req *http.Request) {
		keeper.Serve(w, req, func(h Header) error {
			if h.Epoch != epoch {
				return ErrSuperseded
			}
			return nil
		})
	})
	h := p.snapshot(1, p.start)
	p.write(noise(1, 100))
	b, err := p.holder.WALFrom(t.Context(), p.start.Run, 0)
	check(t, err)
	if err := remote.PushWAL(t.Context(), b); !errors.Is(err, ErrNotFound) {
		t.Errorf("without its snapshot: %v", err)
	}
	copyTo(t, keeper, p.holder, h.ID)
	epoch = 2
	copyTo(t, keeper, p.holder, p.snapshot(2, p.start).ID)
	if err := remote.PushWAL(t.Context(), b); !errors.Is(err, ErrSuperseded) || len(walFiles(t, keeper)) > 0 {
		t.Errorf("for a snapshot of the epoch before: %v", err)
	}
}

func TestWALRetention(t *testing.T) {
	p := newPostgres(t, newDir(t))
	var headers []Header
	for range 5 { // almost a day each, with a file for each hour
		headers = append(headers, p.snapshot(1, p.start))
		for range 22 {
			p.now = p.now.Add(time.Hour)
			p.write(noise(1, 100))
		}
	}
	replayable := func(keep int, now time.Time) (n int) {
		check(t, p.holder.Prune(t.Context(), Retention{Keep: Keep{Last: keep}, Epoch: 1, Now: now}))
		points, err := Reaches(t.Context(), p.holder, headers, time.Time{})
		check(t, err)
		if files := walFiles(t, p.holder); len(files) != 22*len(points) {
			t.Errorf("%d files for %d snapshots", len(files), len(points))
		}
		return len(points)
	}
	if n := replayable(5, p.now); n != 3 {
		t.Errorf("%d snapshots have their WAL, want those that reach into the last two days", n)
	}
	if n := replayable(2, p.now); n != 2 {
		t.Errorf("%d snapshots have their WAL, want those that are kept", n)
	}
	p.holder.space = func(string) (free, total uint64) { return 1, 1 << 30 }
	if n := replayable(2, p.now); n != 1 {
		t.Errorf("%d snapshots have their WAL on a full disk", n)
	}
	if n := replayable(2, p.now.AddDate(1, 0, 0)); n != 1 {
		t.Errorf("%d snapshots have their WAL after a year", n)
	}
	wantReplayed(t, p.holder, headers[4], time.Time{}, p.files)
}

// TestFormatOfWAL reads an off-site store with WAL, whose bytes never change.
func TestFormatOfWAL(t *testing.T) {
	dir, err := filepath.Abs("testdata/wal")
	check(t, err)
	p, offSite := newPostgres(t, newDir(t)), offSiteIn(t, dir).Open("set")
	p.write([]byte("first"))
	p.write(nil)
	p.write([]byte("second"))
	headers, err := offSite.Snapshots(t.Context())
	check(t, err)
	if reach := wantReplayed(t, offSite, headers[0], time.Time{}, p.files); reach != (WALPoint{3, p.now}) {
		t.Errorf("reached %+v", reach)
	}
}

//test:tags fuzzed
func FuzzWAL(f *testing.F) {
	f.Add(sealer{}.appendChunks(nil, []chunk{newChunk(0, noon, 8, []byte("WAL")), newChunk(1, noon, 0, nil)}, ""))
	f.Fuzz(func(t *testing.T, stored []byte) {
		chunks := sealer{}.openChunks(stored, "")
		if !bytes.HasPrefix(stored, sealer{}.appendChunks(nil, chunks, "")) {
			t.Error("the chunks are no prefix of the object")
		}
		if o, ok := parseWALObject(string(stored), 1); ok && o.name() != string(stored) {
			t.Errorf("read the name %s", o.name())
		}
	})
}

package snapshot

import (
	"bytes"
	"context"
	"crypto/sha256"
	"fmt"
	"log"
	"maps"
	"math/rand/v2"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"github.com/meshswarm/meshswarm/agent/snapshot/snapshottest"
)

var noon = time.Date(2026, 3, 4, 12, 0, 0, 0, time.UTC)

// model is a Sink that keeps volumes in memory, by the rules in Sink's comment.
type model struct {
	files map[string]*modelFile
	last  *modelFile
	ended int
}

type modelFile struct {
	Entry
	blocks map[int64][]byte
}

func newModel() *model { return &model{files: map[string]*modelFile{}} }

func (m *model) Entry(e *Entry) error {
	m.last = m.files[e.Path]
	if m.last == nil || m.last.Type != e.Type {
		if m.last != nil {
			maps.DeleteFunc(m.files, func(p string, _ *modelFile) bool { return p == e.Path || Below(p, e.Path) })
		}
		m.last = &modelFile{blocks: map[int64][]byte{}}
	}
	m.last.Entry = *e
	maps.DeleteFunc(m.last.blocks, func(i int64, _ []byte) bool { return i >= e.Blocks() })
	if e.Type != Removed {
		m.files[e.Path] = m.last
	}
	return nil
}

func (m *model) Block(index int64, data []byte) error {
	m.last.blocks[index] = bytes.Clone(data)
	return nil
}

func (m *model) Hole(index, count int64) error {
	maps.DeleteFunc(m.last.blocks, func(i int64, _ []byte) bool { return i >= index && i < index+count })
	return nil
}

func (m *model) End() error {
	m.ended++
	return nil
}

func (m *model) paths() []string { return slices.SortedFunc(maps.Keys(m.files), ComparePaths) }

// send sends everything as one pass.
func (m *model) send(t testing.TB, sink Sink) {
	t.Helper()
	for _, p := range m.paths() {
		f := m.files[p]
		check(t, sink.Entry(&f.Entry))
		for _, i := range slices.Sorted(maps.Keys(f.blocks)) {
			check(t, sink.Block(i, f.blocks[i]))
		}
	}
	check(t, sink.End())
}

func (m *model) lines() (lines []string) {
	for _, p := range m.paths() {
		f := m.files[p]
		lines = append(lines, fmt.Sprintf("%q", fmt.Sprintf("%+v", f.Entry)))
		for _, i := range slices.Sorted(maps.Keys(f.blocks)) {
			lines = append(lines, fmt.Sprintf("%d %x", i, sha256.Sum256(f.blocks[i])))
		}
	}
	return lines
}

func check(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func noise(seed uint64, n int) []byte {
	b := make([]byte, n)
	rand.NewChaCha8(sha256.Sum256(fmt.Append(nil, seed))).Read(b)
	return b
}

// sample is a volume with everything that an archive can have.
func sample() *model {
	m := newModel()
	for _, e := range []Entry{
		{Path: "v", Type: Dir, Mode: 0o1750, UID: 999, GID: 4000000000},
		{Path: "v/a", Type: Dir, Mode: 0o700, Xattrs: []Xattr{{"user.a=%25", "\x00\xff\n"}, {"user.empty", ""}}},
		{Path: "v/a/" + strings.Repeat("long", 60), Type: File, Mode: 0o4755, Size: BlockSize + 3},
		{Path: "v/a.b", Type: File, Mode: 0o644},
		{Path: "v/all holes", Type: File, Mode: 0o644, Size: 1 << 20, Sparse: true},
		{Path: "v/fifo", Type: FIFO, Mode: 0o600},
		{Path: "v/hard", Type: HardLink, Mode: 0o644, Link: "v/a.b"},
		{Path: "v/sparse", Type: File, Mode: 0o644, Size: 40*BlockSize + 7, Sparse: true},
		{Path: "v/\xff\n GNU.sparse.x=", Type: Symlink, Mode: 0o777, Link: "/../\xfe"},
	} {
		e.ModTime = noon.Add(123456789)
		m.Entry(&e)
		for i := range e.Blocks() {
			if !e.Sparse || (e.Path == "v/sparse" && (i == 2 || i == 3 || i == 20)) {
				m.Block(i, bytes.Repeat([]byte{byte('a' + i)}, e.BlockLen(i)))
			}
		}
	}
	return m
}

// database is a volume with one file whose blocks are the noise of the given seeds.
func database(seeds ...uint64) *model {
	m := newModel()
	m.Entry(&Entry{Path: "v", Type: Dir, ModTime: noon})
	m.Entry(&Entry{Path: "v/table", Type: File, ModTime: noon, Size: int64(len(seeds)) * BlockSize})
	for i, seed := range seeds {
		m.Block(int64(i), noise(seed, BlockSize))
	}
	return m
}

func header(epoch uint64, at time.Time) Header {
	return Header{Epoch: epoch, Time: at, Volumes: []Volume{{Name: "v"}}}
}

func commit(t testing.TB, r *Repository, m *model, h Header) Header {
	t.Helper()
	w, err := r.NewWriter(t.Context(), "")
	check(t, err)
	defer w.Close()
	m.send(t, w)
	h, err = w.Commit(h)
	check(t, err)
	return h
}

func wantSame(t testing.TB, got, want *model) {
	t.Helper()
	if diff := cmp.Diff(want.lines(), got.lines()); diff != "" {
		t.Fatalf("the volumes differ (-want +got):\n%s", diff)
	}
}

func wantRestored(t testing.TB, src Source, id string, want *model) {
	t.Helper()
	got := newModel()
	check(t, Restore(t.Context(), src, id, nil, got))
	wantSame(t, got, want)
}

func copyTo(t testing.TB, dst *Repository, src Source, id string) int64 {
	t.Helper()
	sent, err := Copy(t.Context(), dst, src, id)
	check(t, err)
	return sent
}

func ids(t testing.TB, src Source) (all []string) {
	t.Helper()
	headers, err := src.Snapshots(t.Context())
	check(t, err)
	for _, h := range headers {
		all = append(all, h.ID)
	}
	return all
}

func newDir(t testing.TB) *Repository { return OpenDir(t.TempDir(), "set") }

func offSiteIn(t testing.TB, dir string) *OffSite {
	t.Helper()
	o, err := ParseOffSite([]byte(snapshottest.Key + "directory=" + dir))
	check(t, err)
	return o
}

// failing fails the test with what is written to it.
type failing struct{ t testing.TB }

func (f failing) Write(text []byte) (int, error) {
	f.t.Error(string(text))
	return len(text), nil
}

func remoteAt(t testing.TB, handler http.HandlerFunc) *Remote {
	server := httptest.NewUnstartedServer(handler)
	server.Config.ErrorLog = log.New(failing{t}, "", 0) // it logs panics
	server.Start()
	t.Cleanup(server.Close)
	return &Remote{Client: server.Client(), URL: server.URL + "/sets/set"}
}

func serve(t testing.TB, r *Repository) *Remote {
	return remoteAt(t, func(w http.ResponseWriter, req *http.Request) {
		r.Serve(w, req, func(Header) error { return nil })
	})
}

func packBytes(t testing.TB, r *Repository) (total int64) {
	t.Helper()
	sizes, err := r.backend.list(t.Context(), "packs/")
	check(t, err)
	for _, size := range sizes {
		total += size
	}
	return total
}

// hooked is a backend that asks before each change.
type hooked struct {
	backend
	before func() error
}

func (b hooked) put(ctx context.Context, name string, data []byte) error {
	if err := b.before(); err != nil {
		return err
	}
	return b.backend.put(ctx, name, data)
}

func (b hooked) clone(ctx context.Context, from, to string) error {
	if err := b.before(); err != nil {
		return err
	}
	return b.backend.clone(ctx, from, to)
}

func (b hooked) remove(ctx context.Context, name string) error {
	if err := b.before(); err != nil {
		return err
	}
	return b.backend.remove(ctx, name)
}

// randomPass sends the same random changes to a model and a sink.
func randomPass(t testing.TB, random *rand.Rand, m *model, sink Sink) {
	var visit func(dir string, depth int)
	both := func(f func(Sink) error) {
		check(t, f(m))
		check(t, f(sink))
	}
	visit = func(dir string, depth int) {
		for _, name := range []string{"a", "a.", "b"} {
			e := &Entry{Path: dir + "/" + name, Type: Type("dddffffxl"[random.IntN(9)]), ModTime: noon,
				UID: random.Uint32()}
			old := m.files[e.Path]
			if e.Type == Symlink {
				e.Link = "target"
			}
			if e.Type == File {
				e.Size = random.Int64N(6)*BlockSize + random.Int64N(2)*100
			}
			if random.IntN(2) == 0 {
				both(func(s Sink) error { return s.Entry(e) })
				for i := int64(0); i < e.Blocks(); i++ {
					resized := old != nil && old.blocks[i] != nil && len(old.blocks[i]) != e.BlockLen(i)
					if choice := random.IntN(5); choice == 0 {
						count := 1 + random.Int64N(e.Blocks()-i)
						both(func(s Sink) error { return s.Hole(i, count) })
						i += count - 1
					} else if choice < 3 || resized {
						data := bytes.Repeat([]byte{byte(random.IntN(40))}, e.BlockLen(i))
						both(func(s Sink) error { return s.Block(i, data) })
					}
				}
			}
			if f := m.files[e.Path]; f != nil && f.Type == Dir && depth < 2 {
				visit(e.Path, depth+1)
			}
		}
	}
	if len(m.files) == 0 {
		both(func(s Sink) error { return s.Entry(&Entry{Path: "v", Type: Dir, ModTime: noon}) })
	}
	visit("v", 0)
	both(Sink.End)
}

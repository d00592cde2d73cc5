package raft

import (
	"bytes"
	"context"
	"errors"
	"io/fs"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	hraft "github.com/hashicorp/raft"

	"github.com/meshswarm/meshswarm/internal/testing/bubbletest"
	"github.com/meshswarm/meshswarm/internal/testing/skiptest"
	"github.com/meshswarm/meshswarm/state"
)

// copyDir copies the directory of a manager.
func copyDir(t *testing.T, from string) string {
	t.Helper()
	to := filepath.Join(t.TempDir(), "raft")
	if err := os.CopyFS(to, os.DirFS(from)); err != nil {
		t.Fatal(err)
	}
	return to
}

func filesOf(t *testing.T, dir string) []string {
	t.Helper()
	var out []string
	err := filepath.WalkDir(dir, func(path string, d fs.DirEntry, err error) error {
		if err == nil && !d.IsDir() {
			out = append(out, path)
		}
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	return out
}

// TestDamagedFiles changes, truncates and empties files at random. A manager must either start with everything that was
// acknowledged, or refuse to start.
func TestDamagedFiles(t *testing.T) {
	bubbletest.Test(t, func(t *testing.T) {
		m := &manager{t: t, dir: filepath.Join(t.TempDir(), "raft")}
		if err := m.run(nil, nil, 15); err != nil {
			t.Fatal(err)
		}
		seed := uint64(1)
		if skiptest.Thorough() {
			seed = rand.Uint64()
		}
		rnd := rand.New(rand.NewPCG(seed, 1))
		refused := 0
		const tries = 40
		for i := range tries {
			again := &manager{t: t, dir: copyDir(t, m.dir), acked: slices.Clone(m.acked)}
			files := filesOf(t, again.dir)
			path := files[rnd.IntN(len(files))]
			what := damage(t, path, rnd, i)
			t.Logf("seed %d, try %d: %s %s", seed, i, what, strings.TrimPrefix(path, again.dir))
			err := again.run(nil, nil, 1)
			var failure *StorageError
			switch {
			case errors.As(err, &failure):
				refused++
			case err != nil:
				t.Errorf("%s: Run: %v", what, err)
			}
			if t.Failed() {
				t.FailNow()
			}
		}
		t.Logf("%d of %d refused", refused, tries)
	})
}

// TestDamagedVersion: with another version in the head, hashicorp/raft would read the managers from another field, find
// none, and elect no leader.
func TestDamagedVersion(t *testing.T) {
	m := &manager{t: t, dir: filepath.Join(t.TempDir(), "raft")}
	if err := m.run(nil, nil, 15); err != nil {
		t.Fatal(err)
	}
	for _, path := range filesOf(t, m.dir) {
		if filepath.Base(path) != "meta.json" {
			continue
		}
		data, err := os.ReadFile(path)
		if err != nil {
			t.Fatal(err)
		}
		older := bytes.Replace(data, []byte(`"Version":1`), []byte(`"Version":0`), 1)
		if bytes.Equal(older, data) {
			t.Fatalf("no version in %s", data)
		}
		if err := os.WriteFile(path, older, 0o600); err != nil {
			t.Fatal(err)
		}
	}
	var failure *StorageError
	if err := m.run(nil, nil, 1); !errors.As(err, &failure) {
		t.Errorf("Run: %v", err)
	}
}

func damage(t *testing.T, path string, rnd *rand.Rand, i int) string {
	t.Helper()
	data, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	what := "a bit of"
	switch used := len(data); {
	case i%8 == 0:
		data, what = data[:rnd.IntN(len(data))], "the end of"
	case i%8 == 1:
		data, what = nil, "all of"
	case i%8 == 2:
		page := rnd.IntN(used) / 4096 * 4096
		clear(data[page:min(page+4096, used)])
		what = "a page of"
	default:
		data[rnd.IntN(used)] ^= 1 << rnd.IntN(8)
	}
	if err := os.WriteFile(path, data, 0o600); err != nil {
		t.Fatal(err)
	}
	return what
}

func TestReinitialize(t *testing.T) {
	m := &manager{t: t, dir: filepath.Join(t.TempDir(), "raft")}
	if err := m.run(nil, nil, 9); err != nil {
		t.Fatal(err)
	}
	s, err := Salvage(m.dir, plainSealer{})
	if err == nil {
		t.Fatal("a state without a swarm was taken")
	}
	if len(s.Store.View().Nodes()) != len(m.acked) || s.Lost != 0 || s.Damage != nil || s.Term == 0 {
		t.Fatalf("salvaged %+v", s)
	}
	index := NextEpoch(s.Store.Index())
	if err := s.Store.Apply(index, nodeBatch("new")); err != nil {
		t.Fatal(err)
	}
	for range 2 { // also over an old state
		if err := Reinitialize(SoleManager{NodeID: "a", Addr: "a:1", Dir: m.dir, Sealer: plainSealer{}},
			s.Store); err != nil {
			t.Fatal(err)
		}
	}
	// The process crashed between the two renames.
	if err := errors.Join(os.Rename(m.dir, m.dir+newSuffix)); err != nil {
		t.Fatal(err)
	}
	if !Exists(m.dir) {
		t.Error("a planted state was lost")
	}
	m.acked = append(m.acked, "new")
	if err := m.run(nil, nil, 9); err != nil {
		t.Fatal(err)
	}
	after, _ := Salvage(m.dir, plainSealer{})
	if after.Store.Index() <= index || after.Term <= epoch {
		t.Errorf("the new cluster is at %d in term %d, planted at %d", after.Store.Index(), after.Term, index)
	}
	for range 2 { // there may be several crashes before anybody notices
		to, err := Discard(m.dir)
		if err != nil || Exists(m.dir) || !Exists(to) {
			t.Errorf("discard: %v", err)
		}
	}
}

// TestReinitializeCutShort: the files of a Reinitialize that was interrupted before the renames never become the state.
func TestReinitializeCutShort(t *testing.T) {
	m := &manager{t: t, dir: filepath.Join(t.TempDir(), "raft")}
	if err := m.run(nil, nil, 2); err != nil {
		t.Fatal(err)
	}
	if err := errors.Join(os.CopyFS(m.dir+newSuffix, os.DirFS(m.dir)),
		os.CopyFS(m.dir+oldSuffix, os.DirFS(m.dir))); err != nil {
		t.Fatal(err)
	}
	if err := m.run(nil, nil, 2); err != nil {
		t.Fatal(err)
	}
	if _, err := Discard(m.dir); err != nil {
		t.Fatal(err)
	}
	if Exists(m.dir) {
		t.Error("an older state came back")
	}
}

// TestOnlyOpened: storage that was created but never written to is not a state.
func TestOnlyOpened(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "raft")
	if err := os.MkdirAll(filepath.Join(dir, snapshotDir), 0o700); err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(filepath.Join(dir, dbFile), nil, 0o600); err != nil || Exists(dir) {
		t.Fatalf("an empty file is a state: %v", err)
	}
	r := newTestRaft(t)
	r.cfg.Dir, r.cfg.Bootstrap = dir, false
	ctx, end := context.WithCancel(t.Context())
	ended := make(chan error, 1)
	go func() { ended <- r.Run(ctx) }()
	<-r.Ready()
	end()
	if err := <-ended; err != nil || Exists(dir) {
		t.Errorf("a log that was only opened is a state: %v", err)
	}
}

// TestSalvageDamaged: everything before the damage is recovered.
func TestSalvageDamaged(t *testing.T) {
	m := &manager{t: t, dir: filepath.Join(t.TempDir(), "raft")}
	if err := m.run(nil, nil, 4); err != nil {
		t.Fatal(err)
	}
	db, err := openDB(filepath.Join(m.dir, dbFile))
	if err != nil {
		t.Fatal(err)
	}
	last, err := db.LastIndex()
	if err != nil {
		t.Fatal(err)
	}
	var l hraft.Log
	if err := db.GetLog(last-1, &l); err != nil {
		t.Fatal(err)
	}
	l.Data = bytes.Clone(l.Data)
	l.Data[3]++
	if err := errors.Join(db.StoreLog(&l), db.Close()); err != nil {
		t.Fatal(err)
	}
	s, _ := Salvage(m.dir, plainSealer{})
	if s.Lost != 2 || s.Damage == nil || len(s.Store.View().Nodes()) != 2 {
		t.Errorf("salvaged %d nodes, lost %d: %v", len(s.Store.View().Nodes()), s.Lost, s.Damage)
	}
}

// FuzzLog reads any file as a log: this must neither hang nor crash the process.
func FuzzLog(f *testing.F) {
	dir := f.TempDir()
	db, err := openDB(filepath.Join(dir, dbFile))
	if err != nil {
		f.Fatal(err)
	}
	l := &sealedLog{inner: db, sealer: plainSealer{}, failStop: newFailStop()}
	if err := errors.Join(l.StoreLog(&hraft.Log{Index: 1, Term: 1, Data: []byte("x")}), db.Close()); err != nil {
		f.Fatal(err)
	}
	whole, err := os.ReadFile(filepath.Join(dir, dbFile))
	if err != nil {
		f.Fatal(err)
	}
	f.Add(uint32(0), []byte("no log"))
	f.Add(uint32(4096), []byte{1, 2, 3})
	f.Add(uint32(3*4096), bytes.Repeat([]byte{255}, 32))
	f.Fuzz(func(t *testing.T, at uint32, with []byte) {
		data := bytes.Clone(whole)
		copy(data[int(at)%len(data):], with)
		dir := t.TempDir()
		if err := os.WriteFile(filepath.Join(dir, dbFile), data, 0o600); err != nil {
			t.Fatal(err)
		}
		_, _ = Salvage(dir, plainSealer{})
		d, err := openDisk(dir, plainSealer{}, nil, newLogger(newTestRaft(t).log))
		if err != nil {
			return
		}
		if err := d.log.read(1, new(hraft.Log)); err == nil {
			_ = d.log.StoreLog(&hraft.Log{Index: 2, Term: 1})
		}
		_ = d.close()
	})
}

// FuzzSnapshot reads damaged snapshot files: the result is an error, or what was written.
func FuzzSnapshot(f *testing.F) {
	store := state.New()
	if err := store.Apply(NextEpoch(0), nodeBatch("kept")); err != nil {
		f.Fatal(err)
	}
	whole := filepath.Join(f.TempDir(), "raft")
	if err := Reinitialize(SoleManager{NodeID: "a", Addr: "a:1", Dir: whole, Sealer: plainSealer{}},
		store); err != nil {
		f.Fatal(err)
	}
	var files []string
	for _, name := range []string{"meta.json", "state.bin"} {
		found, err := filepath.Glob(filepath.Join(whole, snapshotDir, "*", name))
		if err != nil || len(found) != 1 {
			f.Fatalf("%s: %v %v", name, found, err)
		}
		files = append(files, strings.TrimPrefix(found[0], whole))
	}
	f.Add(false, uint32(0), []byte("{}"), false)
	f.Add(false, uint32(30), []byte(`"Index":1e30`), false)
	f.Add(true, uint32(9), []byte{1, 2, 3}, false)
	f.Add(true, uint32(70), []byte(nil), true)
	f.Fuzz(func(t *testing.T, content bool, at uint32, with []byte, cut bool) {
		dir := filepath.Join(t.TempDir(), "raft")
		if err := os.CopyFS(dir, os.DirFS(whole)); err != nil {
			t.Fatal(err)
		}
		path := filepath.Join(dir, files[0])
		if content {
			path = filepath.Join(dir, files[1])
		}
		data, err := os.ReadFile(path)
		if err != nil {
			t.Fatal(err)
		}
		from := int(at) % len(data)
		copy(data[from:], with)
		if cut {
			data = data[:from]
		}
		if err := os.WriteFile(path, data, 0o600); err != nil {
			t.Fatal(err)
		}
		s, err := Salvage(dir, plainSealer{})
		if s.Store != nil && s.Store.Index() != 0 && s.Store.View().Node("kept") == nil {
			t.Errorf("another state: %v", err)
		}
		if d, err := openDisk(dir, plainSealer{}, nil, newLogger(newTestRaft(t).log)); err == nil {
			_ = d.close()
		}
	})
}

// FuzzEntry: a stored entry opens as it was written, and only with its own index, term and type. Whatever else opens as
// an entry, or decodes as a ballot, is stored as the same bytes again.
//
//test:tags fuzzed
func FuzzEntry(f *testing.F) {
	f.Add(plainSealer{}.Seal(logAD(&hraft.Log{Index: 3, Term: 1}), make([]byte, 12)), uint64(3))
	f.Add(ballot{term: 2, voteTerm: 2, candidate: []byte("a")}.encode(), uint64(1))
	f.Add(ballot{term: 2, voteTerm: 3}.encode(), uint64(1))
	f.Add([]byte(nil), uint64(0))
	f.Fuzz(func(t *testing.T, data []byte, index uint64) {
		store := func(data []byte, committed uint64) (stored hraft.Log) {
			disk := hraft.NewInmemStore()
			log := sealedLog{
				inner: disk, sealer: plainSealer{}, failStop: newFailStop(),
				committed: func() uint64 { return committed },
			}
			err := errors.Join(log.StoreLog(&hraft.Log{Index: index, Term: 1, Data: data}), disk.GetLog(index, &stored))
			if err != nil {
				t.Fatal(err)
			}
			return stored
		}
		stored := store(data, index/2)
		l := stored
		if c, err := openEntry(plainSealer{}, index, &l); err != nil || c != index/2 || !bytes.Equal(l.Data, data) {
			t.Errorf("the entry opens as %x, committed up to %d: %v", l.Data, c, err)
		}
		for name, c := range map[string]struct {
			at uint64
			l  hraft.Log
		}{
			"in another place":   {index + 1, stored},
			"with another index": {index + 1, hraft.Log{Index: index + 1, Term: 1, Data: stored.Data}},
			"with another term":  {index, hraft.Log{Index: index, Term: 2, Data: stored.Data}},
			"with another type":  {index, hraft.Log{Index: index, Term: 1, Type: hraft.LogNoop, Data: stored.Data}},
		} {
			if _, err := openEntry(plainSealer{}, c.at, &c.l); err == nil {
				t.Errorf("the entry opens %s", name)
			}
		}
		for _, sealed := range [][]byte{data, plainSealer{}.Seal(logAD(&stored), data)} {
			l := hraft.Log{Index: index, Term: 1, Data: sealed}
			if c, err := openEntry(plainSealer{}, index, &l); err == nil {
				_, _ = state.DecodeBatch(l.Data)
				if again := store(l.Data, c).Data; !bytes.Equal(again, sealed) {
					t.Errorf("%x opens, and is stored as %x", sealed, again)
				}
			}
		}
		if b, err := decodeBallot(data); err == nil && (b.voteTerm > b.term || !bytes.Equal(b.encode(), data)) {
			t.Errorf("%x is taken for the ballot %+v", data, b)
		}
	})
}

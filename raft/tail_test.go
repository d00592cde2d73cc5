package raft

import (
	"bytes"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	hraft "github.com/hashicorp/raft"
	raftboltdb "github.com/hashicorp/raft-boltdb/v2"
	"pgregory.net/rapid"

	"github.com/meshswarm/meshswarm/internal/testing/goldentest"
)

// fakeBolt stands in for bbolt. Its write number failAt fails, and so do all later ones.
type fakeBolt struct {
	hraft.LogStore
	entries        map[uint64]hraft.Log
	values         map[string][]byte
	writes, failAt int
}

func newFakeBolt() *fakeBolt {
	return &fakeBolt{entries: map[uint64]hraft.Log{}, values: map[string][]byte{}}
}

var errCrash = errors.New("crash")

func (b *fakeBolt) write(change func()) error {
	b.writes++
	if b.failAt > 0 && b.writes >= b.failAt {
		return errCrash
	}
	change()
	return nil
}

func (b *fakeBolt) FirstIndex() (first uint64, _ error) {
	for i := range b.entries {
		if first == 0 || i < first {
			first = i
		}
	}
	return first, nil
}

func (b *fakeBolt) LastIndex() (last uint64, _ error) {
	for i := range b.entries {
		last = max(last, i)
	}
	return last, nil
}

func (b *fakeBolt) GetLog(i uint64, l *hraft.Log) error {
	e, ok := b.entries[i]
	if !ok {
		return hraft.ErrLogNotFound
	}
	*l = e
	return nil
}

func (b *fakeBolt) StoreLogs(entries []*hraft.Log) error {
	return b.write(func() {
		for _, e := range entries {
			b.entries[e.Index] = *e
		}
	})
}

func (b *fakeBolt) DeleteRange(from, to uint64) error {
	return b.write(func() {
		for i := from; i <= to; i++ {
			delete(b.entries, i)
		}
	})
}

func (b *fakeBolt) Set(key, v []byte) error          { return b.write(func() { b.values[string(key)] = v }) }
func (b *fakeBolt) SetUint64([]byte, uint64) error   { return errors.ErrUnsupported }
func (b *fakeBolt) GetUint64([]byte) (uint64, error) { return 0, errors.ErrUnsupported }

func (b *fakeBolt) Get(key []byte) ([]byte, error) {
	if v, ok := b.values[string(key)]; ok {
		return v, nil
	}
	return nil, raftboltdb.ErrKeyNotFound
}

type fataler interface {
	Helper()
	Fatal(...any)
}

func noError(t fataler, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// startTail opens a log as a manager's start does.
func startTail(t fataler, b *fakeBolt, dir string) *tailLog {
	t.Helper()
	l := newTailLog(b, b, dir)
	noError(t, l.load())
	noError(t, l.retire())
	l.isEnabled = true
	return l
}

func entryOf(index, term uint64, size int) *hraft.Log {
	return &hraft.Log{
		Index: index, Term: term, Data: bytes.Repeat([]byte{'x'}, size), Extensions: []byte("mark"),
		AppendedAt: time.Unix(1e9, 5).UTC(),
	}
}

// describeLog lists the entries of a log.
func describeLog(t fataler, l hraft.LogStore) string {
	t.Helper()
	first, err := l.FirstIndex()
	noError(t, err)
	last, err := l.LastIndex()
	noError(t, err)
	out := fmt.Sprint(first, "-", last)
	for i := first; i <= last; i++ {
		var e hraft.Log
		if l.GetLog(i, &e) == nil {
			out += fmt.Sprintf(" %d/%d/%d", e.Index, e.Term, len(e.Data))
		}
	}
	return out
}

// randomChange returns a change that hashicorp/raft could make to a log, or that its interface allows.
func randomChange(t *rapid.T, model *fakeBolt, term uint64) func(hraft.LogStore) error {
	first, _ := model.FirstIndex()
	last, _ := model.LastIndex()
	at, next := rapid.Uint64Range(first, last).Draw(t, "index"), last+1
	switch rapid.IntRange(0, 11).Draw(t, "change") {
	case 8:
		return func(l hraft.LogStore) error { return l.DeleteRange(first, at) }
	case 9:
		return func(l hraft.LogStore) error { return l.DeleteRange(at, last) }
	case 10:
		next += 3 // after a snapshot
	case 11:
		next = max(at, 1)
	}
	var entries []*hraft.Log
	for _, size := range rapid.SliceOfN(rapid.SampledFrom([]int{1, 5000, maxRecord / 3}), 1, 4).Draw(t, "sizes") {
		entries = append(entries, entryOf(next+uint64(len(entries)), term, size))
	}
	return func(l hraft.LogStore) error { return l.StoreLogs(entries) }
}

// The log behaves like bbolt alone. After a crash at any write, it has the content from before or after that change.
func TestTailAgainstModel(t *testing.T) {
	dir := t.TempDir()
	rapid.Check(t, func(t *rapid.T) {
		noError(t, os.RemoveAll(filepath.Join(dir, tailFile)))
		b, model := newFakeBolt(), newFakeBolt()
		l := startTail(t, b, dir)
		defer func() { _ = l.close() }()
		for term := range uint64(12) {
			before := describeLog(t, model)
			change := randomChange(t, model, term)
			crashAfter := rapid.IntRange(0, 8).Draw(t, "writes until a crash")
			b.failAt = b.writes + 1 + crashAfter
			err := change(l)
			if err != nil || crashAfter == 8 {
				b.failAt = 0
				noError(t, l.close())
				l = startTail(t, b, dir)
			}
			if errors.Is(err, errCrash) && describeLog(t, l) == before {
				continue
			}
			noError(t, change(model))
			if got, want := describeLog(t, l), describeLog(t, model); got != want {
				t.Fatalf("after %v, the log is\n%s, want\n%s", err, got, want)
			}
		}
		b.failAt = 0
		noError(t, l.retire())
		if got, want := describeLog(t, b), describeLog(t, model); got != want {
			t.Fatalf("after a stop, bbolt has\n%s, want\n%s", got, want)
		}
	})
}

// threeRecords returns the file of a tail before and after its third record, which has three pages.
func threeRecords(t *testing.T) (b *fakeBolt, dir string, before, after []byte) {
	b, dir = newFakeBolt(), t.TempDir()
	l := startTail(t, b, dir)
	for i, size := range []int{10, 10, 2 * tailPage} {
		noError(t, l.StoreLog(entryOf(uint64(i+1), 1, size)))
		data, err := os.ReadFile(l.path)
		noError(t, err)
		before, after = after, data
	}
	noError(t, l.close())
	return b, dir, before, after
}

func loadTail(t *testing.T, b *fakeBolt, dir string, data []byte) (log string, _ error) {
	l := newTailLog(b, b, dir)
	noError(t, os.WriteFile(l.path, data, 0o600))
	err := l.load()
	return describeLog(t, l), err
}

// A power cut during a write costs only that write, whichever of its pages have reached the disk.
func TestTailAfterPowerCut(t *testing.T) {
	b, dir, before, after := threeRecords(t)
	const pages, all = 3, 1<<3 - 1
	for arrived := range all + 1 {
		data := bytes.Clone(before)
		for page := range pages {
			if at := (2 + page) * tailPage; arrived>>page&1 == 1 {
				copy(data[at:at+tailPage], after[at:])
			}
		}
		want := "1-2 1/1/10 2/1/10"
		if arrived == all {
			want = "1-3 1/1/10 2/1/10 3/1/8192"
		}
		if got, err := loadTail(t, b, dir, data); err != nil || got != want {
			t.Errorf("pages %03b: %s, %v", arrived, got, err)
		}
	}
}

// Damage is noticed, even in the newest entry. The log then has the intact entries, and knows its end if it can.
func TestTailDamage(t *testing.T) {
	for _, c := range []struct {
		name      string
		damage    func(b *fakeBolt, data []byte) []byte
		log       string
		uncertain bool
	}{
		{"a bit of the first record", func(_ *fakeBolt, d []byte) []byte { d[30] ^= 1; return d },
			"2-3 2/1/10 3/1/8192", false},
		{"the size of a record", func(_ *fakeBolt, d []byte) []byte { d[tailPage+8] ^= 0x80; return d },
			"1-3 1/1/10 3/1/8192", false},
		{"a bit of the last record", func(_ *fakeBolt, d []byte) []byte { d[3*tailPage] ^= 1; return d },
			"1-3 1/1/10 2/1/10", false},
		{"an erased end", func(_ *fakeBolt, d []byte) []byte { clear(d[tailPage:]); return d }, "1-1 1/1/10", true},
		{"a short file", func(_ *fakeBolt, d []byte) []byte { return d[:tailPage] }, "0-0", true},
		{"the generation", func(b *fakeBolt, d []byte) []byte { b.values[keyTail][3] ^= 1; return d }, "0-0", true},
		{"no generation", func(b *fakeBolt, d []byte) []byte { clear(b.values); return d }, "0-0", true},
	} {
		b, dir, _, data := threeRecords(t)
		got, err := loadTail(t, b, dir, c.damage(b, data))
		if err == nil || !damages(err) || got != c.log || errors.Is(err, errTailEnd) != c.uncertain {
			t.Errorf("%s: %s, %v", c.name, got, err)
		}
	}
	b, _, _, _ := threeRecords(t)
	if err := newTailLog(b, b, t.TempDir()).load(); err == nil || !damages(err) {
		t.Errorf("a missing file: %v", err)
	}
}

// Small entries rarely reach bbolt, but only if the tail is allowed and can be created.
func TestTailSparesBolt(t *testing.T) {
	const entries = 100
	for _, c := range []struct {
		name, dir   string
		isEnabled   bool
		least, most int
	}{
		{"enabled", t.TempDir(), true, 1, entries / 10},
		{"a repair", t.TempDir(), false, entries, entries},
		{"no file can be created", filepath.Join(t.TempDir(), "missing"), true, entries, entries + 1},
	} {
		b := newFakeBolt()
		l := startTail(t, b, c.dir)
		l.isEnabled = c.isEnabled
		for i := range uint64(entries) {
			noError(t, l.StoreLog(entryOf(i+1, 1, 1500)))
		}
		noError(t, l.close())
		if b.writes < c.least || b.writes > c.most {
			t.Errorf("%s: %d writes to bbolt", c.name, b.writes)
		}
	}
}

// A manager that was killed has the entries of its tail, and they are sealed there.
func TestTailAfterKill(t *testing.T) {
	open := func(dir string) *sealedDisk {
		d, err := openDisk(dir, goldentest.Sealer{}, nil, newLogger(slog.New(slog.DiscardHandler)))
		noError(t, err)
		t.Cleanup(func() { noError(t, d.close()) })
		return d
	}
	dir, want := t.TempDir(), entryOf(1, 0, 100)
	d := open(dir)
	d.tail.isEnabled = true
	noError(t, d.log.StoreLog(want))
	if last, _ := d.db.LastIndex(); last != 0 {
		t.Fatal("the entry is not in the tail")
	}
	var got hraft.Log
	noError(t, open(copyDir(t, dir)).log.read(1, &got))
	if diff := cmp.Diff(*want, got); diff != "" {
		t.Error(diff)
	}
	var stored hraft.Log
	noError(t, d.tail.GetLog(1, &stored))
	if bytes.Equal(stored.Data, want.Data) {
		t.Error("the entry is not sealed")
	}
}

// A damaged record stops a manager's start, unless a snapshot has its entries.
func TestDamagedTailAfterSnapshot(t *testing.T) {
	logger := newLogger(slog.New(slog.DiscardHandler))
	dir := t.TempDir()
	d, err := openDisk(dir, plainSealer{}, nil, logger)
	noError(t, err)
	defer func() { noError(t, d.close()) }()
	d.tail.isEnabled = true
	for i := range uint64(3) {
		noError(t, d.log.StoreLog(entryOf(i+1, 0, 100)))
	}
	_, trans := hraft.NewInmemTransport("a")
	sink, err := d.snapshots.Create(hraft.SnapshotVersionMax, 2, 0, hraft.Configuration{}, 1, trans)
	noError(t, err)
	noError(t, sink.Close())
	for record, starts := range []bool{true, true, false} {
		killed := copyDir(t, dir)
		data, err := os.ReadFile(d.tail.path)
		noError(t, err)
		data[record*tailPage+recordHead] ^= 1
		noError(t, os.WriteFile(filepath.Join(killed, tailFile), data, 0o600))
		again, err := openDisk(killed, plainSealer{}, nil, logger)
		if (err == nil) != starts {
			t.Fatalf("record %d: %v", record, err)
		}
		if starts {
			noError(t, errors.Join(again.log.read(3, new(hraft.Log)), again.close()))
		}
	}
}

func TestGoldenTail(t *testing.T) {
	at := position{generation: 7, offset: tailPage}
	goldentest.CheckValue(t, "tail-record", goldentest.Codec[string]{
		Encode: func(text string) ([]byte, error) {
			e := entryOf(5, 2, 0)
			e.Data = []byte(text)
			page, err := at.encode(5, []*hraft.Log{e})
			return bytes.TrimRight(page, "\xff"), err
		},
		Decode: func(data []byte) (string, error) {
			last, entries, _ := at.decode(data)
			if last != 5 || len(entries) != 1 || entries[0].Index != 5 || entries[0].Term != 2 {
				return "", fmt.Errorf("up to %d: %v", last, entries)
			}
			return string(entries[0].Data), nil
		},
		Text: goldentest.Exact,
	}, "content")
	goldentest.CheckWords(t, map[string]any{
		"raft.tail": tailFile, "tail": keyTail, "4096": tailPage, "131072": tailSize,
	})
}

func FuzzTailRecord(f *testing.F) {
	page, _ := position{}.encode(1, []*hraft.Log{entryOf(1, 1, 3)})
	for page[len(page)-1] == 0xff { // the padding
		page = page[:len(page)-1]
	}
	f.Add(page[8:])
	f.Fuzz(func(t *testing.T, record []byte) {
		data := append(make([]byte, 8), record...)
		if len(data) < recordHead {
			return
		}
		sum := position{}.checksum(data)
		for i := range 8 {
			data[i] = byte(sum >> (56 - 8*i))
		}
		if _, _, size := (position{}).decode(data); size > wholePages(len(data)) {
			t.Errorf("%d bytes in %d", size, len(data))
		}
	})
}

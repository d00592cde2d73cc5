package journal

import (
	"bytes"
	"encoding/json"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
	"github.com/google/go-cmp/cmp/cmpopts"
	"pgregory.net/rapid"

	"github.com/meshswarm/meshswarm/internal/durable"
	"github.com/meshswarm/meshswarm/internal/testing/goldentest"
	"github.com/meshswarm/meshswarm/secrets"
)

type entry struct {
	Text string   `json:"Text,omitempty"`
	List []string `json:"List,omitempty"`
}

type sample struct {
	A map[string]entry `json:"A,omitempty"`
	B map[string]int   `json:"B,omitempty"`
}

func newJournal(t testing.TB) *Journal[sample] {
	seal, err := secrets.NewSealer(bytes.Repeat([]byte{7}, secrets.SealKeySize))
	if err != nil {
		t.Fatal(err)
	}
	return &Journal[sample]{Path: filepath.Join(t.TempDir(), "file"), AD: []byte("test"), Sealer: seal}
}

type fataler interface {
	Helper()
	Fatal(...any)
}

func must(t fataler, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func expect(t fataler, j *Journal[sample], want sample) {
	t.Helper()
	got, err := j.Load()
	must(t, err)
	if d := cmp.Diff(want, got, cmpopts.EquateEmpty()); d != "" {
		t.Fatal(d)
	}
}

func content(t fataler, j *Journal[sample]) []byte {
	t.Helper()
	data, err := os.ReadFile(j.Path)
	must(t, err)
	return bytes.TrimRight(data, "\x00")
}

func version(n int) sample { return sample{B: map[string]int{"n": n, fmt.Sprint("only in ", n): 1}} }

// After any sequence of saves, restarts and changes of the form, the file has what was saved last.
func TestLoadsWhatWasSaved(t *testing.T) {
	key := rapid.SampledFrom([]string{"a", "b", "c", ""})
	text := rapid.SampledFrom([]string{"", "x", ".\n", strings.Repeat("long", minChanges/10)})
	entries := rapid.Custom(func(t *rapid.T) entry {
		return entry{text.Draw(t, "text"), rapid.SliceOfN(key, 0, 2).Draw(t, "list")}
	})
	j := newJournal(t)
	rapid.Check(t, func(t *rapid.T) {
		for range 4 {
			v := sample{rapid.MapOf(key, entries).Draw(t, "A"), rapid.MapOf(key, rapid.IntRange(0, 1)).Draw(t, "B")}
			switch rapid.IntRange(0, 20).Draw(t, "event") {
			case 11:
				headless, err := json.Marshal(version(2))
				must(t, err)
				must(t, durable.WriteFile(j.Path, j.Sealer.Seal(j.AD, headless)))
				expect(t, j, version(2))
			case 12:
				must(t, os.RemoveAll(j.Path))
			case 13:
				other := &Journal[sample]{Path: j.Path, AD: j.AD, Sealer: j.Sealer}
				must(t, other.Save(version(1)))
			}
			must(t, j.Save(v))
			expect(t, j, v)
		}
	})
}

// The bytes that a change writes do not depend on the number of entries, even with the file's replacements.
func TestCostOfAChange(t *testing.T) {
	const changes, entrySize = 300, 4000
	for _, entries := range []int{1, 20, 200} {
		j, v := newJournal(t), sample{A: map[string]entry{}}
		for i := range entries {
			v.A[fmt.Sprint(i)] = entry{Text: strings.Repeat("x", entrySize)}
		}
		must(t, j.Save(v))
		whole := j.file.Size()
		var written, replaced, enlarged int64
		for i := range changes {
			before, end := j.file, j.end
			v.A = maps.Clone(v.A)
			v.A["0"] = entry{Text: fmt.Sprintf("%*d", entrySize, i)}
			must(t, j.Save(v))
			switch {
			case !os.SameFile(before, j.file):
				written += j.file.Size()
				replaced++
			case j.file.Size() > before.Size():
				written += j.file.Size() - end
				enlarged++
			default:
				written += j.end - end
			}
			if j.file.Size() > 2*whole+minChanges+growth {
				t.Fatalf("%d entries: the file has grown to %d bytes", entries, j.file.Size())
			}
		}
		if written > 4*entrySize*changes || replaced > changes/40 || enlarged > changes/5 {
			t.Errorf("%d entries: %d bytes for each change; the file was replaced %d times, and enlarged %d times",
				entries, written/changes, replaced, enlarged)
		}
		expect(t, j, v)
		before := content(t, j)
		must(t, j.Save(sample{A: maps.Clone(v.A)}))
		if !bytes.Equal(before, content(t, j)) {
			t.Errorf("%d entries: no change has changed the file", entries)
		}
	}
}

// A crash during a save leaves the old content or the new one, whichever of the unsynced bytes have reached the disk.
func TestInterruptedSave(t *testing.T) {
	j := newJournal(t)
	must(t, j.Save(version(1)))
	must(t, j.Save(version(2)))
	synced := len(content(t, j)) - len(confirmed)
	must(t, j.Save(version(3)))
	data := content(t, j)
	data = data[:len(data)-len(confirmed)]
	for at := synced; at < len(data); at++ {
		lostHead, lostEnd := bytes.Clone(data), bytes.Clone(data)
		clear(lostHead[synced : at+1])
		clear(lostEnd[at:])
		for _, left := range [][]byte{data[:at], lostHead, lostEnd} {
			must(t, os.WriteFile(j.Path, left, 0o600))
			expect(t, j, version(2))
		}
	}
	must(t, os.WriteFile(j.Path, data, 0o600))
	expect(t, j, version(3))
}

// Damage does not set the content back unnoticed. Only the last two bytes look like an interrupted save.
func TestDamageIsAnError(t *testing.T) {
	j := newJournal(t)
	for n := range 3 {
		must(t, j.Save(version(n)))
	}
	data := content(t, j)
	damaged := map[string][]byte{}
	for at := range len(data) - len(fullStop+confirmed) {
		d := bytes.Clone(data)
		d[at] ^= 0x80
		damaged[fmt.Sprint("byte ", at)] = d
	}
	lines := bytes.SplitAfter(data, []byte("\n"))
	damaged["a missing record"] = bytes.Join([][]byte{lines[0], lines[1], lines[3]}, nil)
	damaged["no record"] = lines[0]
	for name, d := range damaged {
		must(t, os.WriteFile(j.Path, d, 0o600))
		if v, err := j.Load(); err == nil {
			t.Errorf("%s: read %v", name, v)
		}
	}
}

func TestNothingInClear(t *testing.T) {
	j := newJournal(t)
	must(t, j.Save(version(1)))
	must(t, j.Save(version(2)))
	j.Sealer = goldentest.Sealer{}
	if _, err := j.Load(); err == nil || bytes.Contains(content(t, j), []byte("only in")) {
		t.Error("the file can be read without its key")
	}
}

type openSealer struct{}

func (openSealer) Seal(_, plain []byte) []byte           { return plain }
func (openSealer) Open(_, sealed []byte) ([]byte, error) { return sealed, nil }

func FuzzLoad(f *testing.F) {
	record := chain{sealer: openSealer{}}.seal([]byte(`{"Set":{"B":{"a":1}},"Remove":{"A":["a"],"C":[""]}}`))
	f.Add(fmt.Appendf(nil, "%s%s\n%[2]s", head, record))
	f.Add([]byte(`{"A":{"a":{}}}`))
	f.Fuzz(func(t *testing.T, data []byte) {
		j := newJournal(t)
		j.Sealer = openSealer{}
		must(t, os.WriteFile(j.Path, data, 0o600))
		if v, err := j.Load(); err == nil {
			must(t, j.Save(v))
			expect(t, j, v)
		}
	})
}

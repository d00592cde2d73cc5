package logstore

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	"github.com/klauspost/compress/zstd"
	"go.uber.org/goleak"

	"github.com/meshswarm/meshswarm/agent/logs"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

var epoch = time.Date(2026, 5, 1, 0, 0, 0, 0, time.UTC)

func at(ms int) time.Time { return epoch.Add(time.Duration(ms) * time.Millisecond) }

// newStore returns a store on a large and empty disk.
func newStore(t *testing.T, size int64) *Store {
	return New(Config{
		Dir: filepath.Join(t.TempDir(), "logs"), Size: size, now: func() time.Time { return epoch },
		space: func(string) (disk, error) { return disk{size: 1 << 40, free: 1 << 39}, nil },
	})
}

func line(ms int, text string) logs.Line {
	return logs.Line{Time: at(ms), Stream: logs.Stdout, Text: []byte(text)}
}

// noise returns n lines, one each millisecond, of which each takes about 100 bytes after compression.
func noise(from, n int) (out []logs.Line) {
	random := rand.NewChaCha8([32]byte{byte(from), byte(from >> 8)})
	for i := from; i < from+n; i++ {
		var data [90]byte
		_, _ = random.Read(data[:])
		out = append(out, line(i, fmt.Sprintf("line %d %x", i, data)))
	}
	return out
}

func add(t *testing.T, s *Store, source logs.Source, lines ...logs.Line) {
	t.Helper()
	if err := s.Append(source.Task, source, logs.Slice(lines...)); err != nil {
		t.Fatal(err)
	}
}

func find(t *testing.T, v *View) (texts []string) {
	t.Helper()
	err := logs.Each(logs.Last(logs.Merge(v.Parts(t.Context())), v.query.Tail), func(l logs.Line) error {
		texts = append(texts, string(l.Text))
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
	return texts
}

func files(t *testing.T, s *Store) (names []string, size int64) {
	t.Helper()
	names, _ = filepath.Glob(s.path("*"))
	for _, name := range names {
		info, err := os.Stat(name)
		if err != nil || info.Mode().Perm() != 0o600 {
			t.Fatalf("%v, %v", info, err)
		}
		size += info.Size()
	}
	return names, size
}

// TestSearch compares searches with a filter over all lines, in a store that was opened again.
func TestSearch(t *testing.T) {
	s := newStore(t, 32<<20)
	all := noise(0, 9000)
	for from := 0; from < len(all); from += 3000 {
		for task := range 3 {
			var own []logs.Line
			for i := from + task; i < from+3000; i += 3 {
				own = append(own, all[i])
			}
			add(t, s, logs.Source{Stack: "shop", Service: "shop_eu_web", Task: fmt.Sprint(task)}, own...)
		}
	}
	add(t, s, logs.Source{Stack: "shop_eu", Service: "shop_eu_web", Task: "other"}, line(5, "line 5 of another stack"))
	s = New(s.cfg)
	for name, q := range map[string]logs.Query{
		"all":                {},
		"times":              {Since: at(2999), Until: at(6001)},
		"text":               {Grep: "line 5"},
		"any case":           {Grep: "LINE 77", IgnoreCase: true},
		"another case":       {Grep: "LINE"},
		"text in the times":  {Grep: "2026-05"},
		"text in the letter": {Grep: "o line"},
		"tail":               {Tail: new(2500)},
		"no tail":            {Tail: new(0)},
		"tail of matches":    {Tail: new(5), Grep: "line 1", Until: at(1500)},
		"too long a tail":    {Tail: new(50), Grep: "line 899"},
	} {
		var want []string
		for m, i := logs.NewMatcher(q), 0; i < len(all); i++ {
			if m.Matches(all[i]) {
				want = append(want, string(all[i].Text))
			}
		}
		if q.Tail != nil {
			want = want[max(0, len(want)-*q.Tail):]
		}
		q.Stack = "shop"
		if got := find(t, s.View(q)); !slices.Equal(got, want) {
			t.Errorf("%s: got %d lines, want %d", name, len(got), len(want))
		}
	}
}

func TestSkippedLinesAreNotRead(t *testing.T) {
	s := newStore(t, 256<<20)
	add(t, s, logs.Source{Task: "a"}, noise(0, 30000)...)
	_, size := files(t, s)
	for name, q := range map[string]logs.Query{
		"since": {Since: at(29990)}, "until": {Until: at(9)}, "tail": {Tail: new(10)},
		"between": {Since: at(15000), Until: at(15009)},
	} {
		v := s.View(q)
		if got := find(t, v); len(got) != 10 || v.read > size/15 {
			t.Errorf("%s: %d lines, for %d of %d bytes", name, len(got), v.read, size)
		}
	}
}

// TestFormat: any reader of zstd gets the lines as text.
func TestFormat(t *testing.T) {
	s := newStore(t, 0)
	add(t, s, logs.Source{Service: "../web", Task: "a"}, line(2, "a\nb"))
	add(t, s, logs.Source{Task: "a"}, logs.Line{Time: at(1), Stream: logs.Stderr, Partial: true, Text: []byte("c")})
	names, _ := files(t, s)
	data, _ := os.ReadFile(names[0])
	plain, _ := zstd.NewReader(nil)
	defer plain.Close()
	text, err := plain.DecodeAll(data, nil)
	const want = "2026-05-01T00:00:00.002000000Z o a b\n2026-05-01T00:00:00.002000000Z E c\n"
	if string(text) != want || len(names) != 1 {
		t.Errorf("%v has %q, %v", names, text, err)
	}
	if got := New(s.cfg).Position("a"); !got.Time.Equal(at(2)) || got.Same != 2 || got.Lines != 2 {
		t.Errorf("position %+v", got)
	}
}

// TestPowerFailure puts back the header that a disk has if it loses power during an append, with any part of the lines.
func TestPowerFailure(t *testing.T) {
	s, source := newStore(t, 0), logs.Source{Task: "a"}
	add(t, s, source, line(1, "one"))
	names, _ := files(t, s)
	before, _ := os.ReadFile(names[0])
	add(t, s, source, line(2, "two"))
	after, _ := os.ReadFile(names[0])
	for _, length := range []int{0, 20, len(before), len(before) + 10, len(after)} {
		if err := os.WriteFile(names[0], append(before, after[len(before):]...)[:length], 0o600); err != nil {
			t.Fatal(err)
		}
		s = New(s.cfg)
		add(t, s, source, []logs.Line{line(1, "one"), line(2, "two")}[s.Position("a").Lines:]...)
		if diff := cmp.Diff([]string{"one", "two"}, find(t, New(s.cfg).View(logs.Query{}))); diff != "" {
			t.Errorf("%d bytes: %s", length, diff)
		}
	}
}

func TestDamagedFrame(t *testing.T) {
	s, source := newStore(t, 0), logs.Source{Service: "web", Task: "a"}
	add(t, s, source, line(1, "first line"))
	add(t, s, source, line(2, "second line"))
	names, _ := files(t, s)
	data, _ := os.ReadFile(names[0])
	if err := os.WriteFile(names[0], bytes.Replace(data, []byte("first"), []byte("frost"), 1), 0o600); err != nil {
		t.Fatal(err)
	}
	got := find(t, s.View(logs.Query{}))
	if len(got) != 2 || got[0] != "second line" || !strings.Contains(got[1], "damaged") {
		t.Errorf("got %q", got)
	}
	if err := os.RemoveAll(s.cfg.Dir); err != nil { // as a user does who needs the space
		t.Fatal(err)
	}
	add(t, s, source, line(3, "third line"))
	if got := find(t, s.View(logs.Query{})); !slices.Equal(got, []string{"third line"}) {
		t.Errorf("after the directory was deleted: %q", got)
	}
}

func FuzzSegment(f *testing.F) {
	s := New(Config{Dir: f.TempDir(), space: func(string) (disk, error) { return disk{}, nil }})
	if err := s.Append("a", logs.Source{}, logs.Slice(line(1, "one"), line(2, "two"))); err != nil {
		f.Fatal(err)
	}
	seed, _ := os.ReadFile(s.path(fileName(origin{Series: "a"}, 0)))
	f.Add(seed)
	f.Add(seed[:len(seed)-3])
	f.Fuzz(func(t *testing.T, data []byte) {
		s := New(Config{Dir: t.TempDir()})
		if err := os.WriteFile(s.path("a"+suffix), data, 0o600); err != nil {
			t.Fatal(err)
		}
		find(t, s.View(logs.Query{Tail: new(1)}))
	})
}

func TestFollow(t *testing.T) {
	s, source := newStore(t, 0), logs.Source{Kind: logs.Requests, Task: "a"}
	add(t, s, source, line(1, "old"), line(2, "last"))
	ctx, cancel := context.WithCancel(t.Context())
	r, w := io.Pipe()
	done := make(chan error)
	go func() {
		done <- s.Search(ctx, logs.Query{Kind: logs.Requests, Tail: new(1), Follow: true}, logs.NewWriter(w, nil))
	}()
	d := logs.NewDecoder(r)
	expect := func(want string, wantErr error) {
		t.Helper()
		if l, err := d.Next(); string(l.Text) != want || err != wantErr {
			t.Fatalf("got %q, %v; want %q", l.Text, err, want)
		}
	}
	expect("last", nil)
	expect("", io.EOF)
	add(t, s, source, line(2, "new"))
	expect("new", nil)
	add(t, s, logs.Source{Kind: logs.Requests, Task: "b"}, line(1, "of another source"))
	expect("of another source", nil)
	cancel()
	s.Close()
	if err := errors.Join(<-done, s.Append("a", source, logs.Slice())); !errors.Is(err, ErrClosed) {
		t.Errorf("after Close: %v", err)
	}
}

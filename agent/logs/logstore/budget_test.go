package logstore

import (
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/meshswarm/meshswarm/agent/logs"
)

func has(t *testing.T, s *Store, text string) bool {
	t.Helper()
	return len(find(t, s.View(logs.Query{Grep: text}))) > 0
}

// TestFairness: a version crashes, and it and the next ones write several times the budget.
func TestFairness(t *testing.T) {
	const budget = 512 << 10
	s := newStore(t, budget)
	web := func(version uint64, task string) logs.Source {
		return logs.Source{Service: "web", Version: version, Task: task}
	}
	add(t, s, logs.Source{Service: "db", Task: "db"}, line(0, "another service"))
	add(t, s, web(1, "good"), line(1, "the good version"))
	add(t, s, web(2, "first"), line(2, "the first crash"))
	if err := s.Protect("first"); err != nil {
		t.Fatal(err)
	}
	add(t, s, web(2, "second"), line(3, "the second crash"))
	s = New(s.cfg)
	for i := range 12 {
		add(t, s, web(uint64(max(2, i-2)), fmt.Sprint("noisy", i)), noise(1000*(i+1), 1000)...)
	}
	for text, want := range map[string]bool{
		"another service": true, "the good version": true, "the first crash": true, "line 12999 ": true,
		"the second crash": false, "line 1000 ": false,
	} {
		if has(t, s, text) != want {
			t.Errorf("%q is kept: want %v", text, want)
		}
	}
	if _, size := files(t, s); size > budget || size < budget/2 {
		t.Errorf("the files have %d bytes", size)
	}
}

// TestVictim has cases that would take many files.
func TestVictim(t *testing.T) {
	segmentOf := func(version uint64, last, size int64, protected bool) *segment {
		sr := &series{Source: logs.Source{Version: version}}
		return &segment{series: sr, Last: last, Size: size * blockSize, Protected: protected}
	}
	var manyDeploys []*segment
	for v := range int64(separateVersions + 3) {
		manyDeploys = append(manyDeploys, segmentOf(uint64(v), v, 10+v/2, false))
	}
	for name, tt := range map[string]struct {
		all  []*segment
		want int
	}{
		"early versions share":      {manyDeploys, 0},
		"recent versions do not":    {manyDeploys[3:], separateVersions - 1},
		"one large first crash":     {[]*segment{segmentOf(1, 1, 9, true), segmentOf(1, 2, 1, false)}, 1},
		"nothing but a first crash": {[]*segment{segmentOf(1, 1, 9, true)}, 0},
		"a later crash is small": {
			[]*segment{segmentOf(1, 1, 2, true), segmentOf(1, 2, 2, true), segmentOf(1, 3, 3, false)}, 2},
		"later crashes are large": {
			[]*segment{segmentOf(1, 1, 2, true), segmentOf(1, 3, 4, true), segmentOf(1, 2, 3, false)}, 1},
	} {
		if got := (weigher{}).victim(tt.all); got != tt.all[tt.want] {
			t.Errorf("%s: got %+v", name, got.extent)
		}
	}
}

func TestAge(t *testing.T) {
	s := newStore(t, 0)
	const day = int(24 * time.Hour / time.Millisecond)
	add(t, s, logs.Source{Task: "a"}, line(-32*day, "too old"), line(-29*day, "recent"))
	add(t, s, logs.Source{Task: "b"}, line(-31*day, "too old"))
	s.trim()
	if names, _ := files(t, s); has(t, s, "too old") || !has(t, s, "recent") || len(names) != 1 {
		t.Errorf("left: %q in %q", find(t, s.View(logs.Query{})), names)
	}
	if s.Position("b").Lines != 1 {
		t.Error("the lines of a running task would be copied again")
	}
	s.Release("b")
	if len(s.series) != 1 {
		t.Errorf("the store remembers %d series", len(s.series))
	}
}

func TestFullDisk(t *testing.T) {
	const size, reserve = 20 << 20, 1 << 20 // the budget is 1 MiB, too
	s, source := newStore(t, 0), logs.Source{Task: "a"}
	others := int64(0)
	s.cfg.space = func(string) (disk, error) {
		_, own := files(t, s)
		return disk{size: size, free: size - others - own}, nil
	}
	add(t, s, source, noise(0, 5000)...)
	others = size - 2*reserve - 200<<10
	add(t, s, source, noise(5000, 10)...)
	if _, own := files(t, s); own > 230<<10 || !has(t, s, "line 5009 ") {
		t.Errorf("on a disk that fills up, the files have %d bytes", own)
	}
	others = size - reserve
	s.trim()
	err := s.Append("a", source, logs.Slice(line(6000, "refused")))
	if !errors.Is(err, ErrDiskFull) || !errors.Is(s.Failure(), ErrDiskFull) || s.Position("a").Lines != 5010 {
		t.Errorf("on a full disk: %v, %v, %+v", err, s.Failure(), s.Position("a"))
	}
	if !has(t, s, "line 5009 ") {
		t.Error("the last lines before the disk was full are gone")
	}
	others = 0
	s.trim()
	if err := s.Failure(); err != nil {
		t.Errorf("with space again: %v", err)
	}
}

func TestOff(t *testing.T) {
	s := newStore(t, 0)
	add(t, s, logs.Source{Task: "a"}, line(1, "before"))
	s.cfg.Size = Off
	add(t, s, logs.Source{Task: "b"}, line(2, "after"))
	s.trim()
	if names, _ := files(t, s); len(names) > 0 {
		t.Errorf("left: %q", names)
	}
}

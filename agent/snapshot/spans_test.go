package snapshot

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"
)

// spansText writes spans as minutes after noon. A broken one ends in "!".
func spansText(spans []Span) string {
	var list []string
	for _, s := range spans {
		text := fmt.Sprintf("%.0f-%.0f", s.From.Sub(noon).Minutes(), s.To.Sub(noon).Minutes())
		if s.Broken {
			text += "!"
		}
		list = append(list, text)
	}
	return strings.Join(list, " ")
}

func wantSpans(t *testing.T, src Source, want string) []Span {
	t.Helper()
	headers, err := src.Snapshots(t.Context())
	check(t, err)
	spans, err := Spans(t.Context(), src, headers)
	check(t, err)
	if got := spansText(spans); got != want {
		t.Errorf("the spans are %q, want %q", got, want)
	}
	return spans
}

// after adds WAL of a size, some time after the last.
func (p *postgres) after(d time.Duration, size int) {
	p.now = p.now.Add(d - time.Second)
	p.write(noise(uint64(p.start.Index), size))
}

func TestMissingWALEndsSpan(t *testing.T) {
	p, dir := newPostgres(t, newDir(t)), t.TempDir()
	store := offSiteIn(t, dir).Open("set")
	var sent int64
	for i := range 6 { // an object for each ten minutes, whose last chunk is small, or as large as can be
		if i%4 == 0 {
			copyTo(t, store, p.holder, p.snapshot(1, p.start).ID)
		}
		p.after(5*time.Minute, 20<<10)
		p.after(5*time.Minute, []int{10, chunkSize}[i%2])
		sent = p.push(store, sent)
	}
	wantSpans(t, store, "0-60")
	object := func(first int) string {
		files, _ := filepath.Glob(filepath.Join(dir, "wal", "*", fmt.Sprintf("*-%d-*", first)))
		return files[0]
	}
	check(t, os.Remove(object(4)))
	spans := wantSpans(t, store, "0-20! 40-60")
	headers, _ := store.Snapshots(t.Context())
	keep := Retention{Keep: Keep{Daily: 7}, Epoch: 1, Now: p.now}
	if got := spansText(keep.Gaps(headers, spans)); got != "20-40" {
		t.Errorf("the gaps are %q", got)
	}
	check(t, os.Truncate(object(2), 100<<10))
	wantSpans(t, store, "0-15! 40-60")

	_, err := FillWAL(t.Context(), store, p.holder, keep, nil)
	check(t, err)
	wantSpans(t, store, "0-60")
	wantReplayed(t, store, headers[1], time.Time{}, p.files)
}

func TestSpansOfAnotherNode(t *testing.T) {
	p := newPostgres(t, newDir(t))
	p.snapshot(1, p.start)
	for range 3 {
		p.after(2*walObjectAge, 100)
	}
	wantSpans(t, serve(t, p.holder), "0-360")
	check(t, os.Remove(walFiles(t, p.holder)[1]))
	wantSpans(t, serve(t, p.holder), "0-120!")
}

// A restart, an accident and a stop: the time before the accident outlasts any number of snapshots.
func TestRetentionKeepsSpans(t *testing.T) {
	for text, want := range map[string]string{"": "0-10 10-20 20-40", "hourly=1": "0-10 10-20 20-40", "2": "39-40"} {
		p := newPostgres(t, newDir(t))
		k, err := ParseKeep(text)
		check(t, err)
		prune := func() { check(t, p.holder.Prune(t.Context(), Retention{Keep: k, Epoch: 1, Now: p.now})) }
		for range 2 {
			p.start.Run, p.start.Index = NewRun(), 0
			for range 10 {
				p.snapshot(1, p.start)
				p.after(time.Minute, 100)
				prune()
			}
		}
		for range 21 {
			h := header(1, p.now)
			h.Postgres = &Postgres{Dirs: []string{"v"}}
			commit(t, p.holder, database(1), h)
			prune()
			p.now = p.now.Add(time.Minute)
		}
		if text == "2" { // it counts the last state before the stop, too
			want = "19-20 " + want
		}
		wantSpans(t, p.holder, want)
		if text == "" {
			p.start.Run, p.start.Index = NewRun(), 0
			p.snapshot(1, p.start)
			for range walAge/time.Hour + 1 {
				p.after(time.Hour, 100)
			}
			prune()
			wantSpans(t, p.holder, "37-40 41-2981")
		}
	}
}

func TestSpansWithinLimits(t *testing.T) {
	// One run of 30 hours, with a snapshot and an object for each.
	run := func(perHour int64) (headers []Header, _ walMap) {
		var pieces []walPiece
		for hour := int64(29); hour >= 0; hour-- {
			at := noon.Add(time.Duration(hour) * time.Hour)
			headers = append(headers, Header{ID: fmt.Sprint(hour), Time: at, WAL: &WALStart{Run: "r", Index: hour}})
			pieces = append(pieces,
				walPiece{walObject{"r", hour, at.UnixNano(), perHour}, WALPoint{hour + 1, at.Add(time.Hour)}})
		}
		return headers, newWALMap(pieces)
	}
	for name, c := range map[string]struct {
		perHour int64
		keep    Keep
		unsent  []WALStart
		tight   bool
		want    string
	}{
		"little WAL":       {perHour: 1, keep: Keep{Weekly: 1}, want: "29 24 12 0, WAL from 0"},
		"short replays":    {perHour: 50 << 20, keep: Keep{Weekly: 1}, want: "29 25 20 15 10 5 0, WAL from 0"},
		"the space limit":  {perHour: 1 << 29, keep: Keep{Weekly: 1}, want: "29 28 27 26 0, WAL from 26"},
		"a full disk":      {perHour: 1, keep: Keep{Weekly: 1}, tight: true, want: "29 0, WAL from 29"},
		"only the last":    {perHour: 1, keep: Keep{Last: 2}, want: "29 28, WAL from 28"},
		"unsent":           {perHour: 1, unsent: []WALStart{{Run: "r", Index: 3}}, want: "29, WAL from 3"},
		"too much of that": {perHour: 1 << 30, unsent: []WALStart{{Run: "r", Index: 3}}, want: "29, WAL from 29"},
	} {
		headers, m := run(c.perHour)
		kept, needed := Retention{Keep: c.keep, Unsent: c.unsent, Now: headers[0].Time}.plan(headers, m, c.tight)
		var ids []string
		for _, h := range kept {
			ids = append(ids, h.ID)
		}
		if got := fmt.Sprintf("%s, WAL from %d", strings.Join(ids, " "), needed["r"]); got != c.want {
			t.Errorf("%s: %s, want %s", name, got, c.want)
		}
	}
}

func TestUnchangedVolumeUsesUpNoHistory(t *testing.T) {
	var headers []Header
	keep := Retention{Keep: Keep{Last: 2, Hourly: 3, Daily: 2}}
	for i := range 200 { // it changes for two hours, and rests for four days
		keep.Now = noon.Add(time.Duration(i) * 30 * time.Minute)
		h := Header{ID: fmt.Sprint(i), Time: keep.Now, Root: []Hash{{byte(min(i, 4))}}}
		headers, _ = keep.plan(append([]Header{h}, headers...), walMap{}, false)
	}
	var ids []string
	for _, h := range headers {
		ids = append(ids, h.ID)
	}
	if got, want := strings.Join(ids, " "), "199 198 24 4 3 2 0"; got != want {
		t.Errorf("%s stay, want %s", got, want)
	}
}

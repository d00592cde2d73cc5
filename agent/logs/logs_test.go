package logs

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"net/url"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
)

var web = &Source{Stack: "shop", Service: "shop_web", ServiceID: "id1", Task: "abcdef", Deploy: 3}

// lines turns "1a 2b" into the line a at second 1 and the line b at second 2.
func lines(text string) (out []Line) {
	for word := range strings.FieldsSeq(text) {
		at := time.Unix(int64(word[0]-'0'), 0)
		out = append(out, Line{Time: at, Stream: Stdout, Text: []byte(word[1:]), Source: web})
	}
	return out
}

func texts(t *testing.T, r Reader) (out string) {
	t.Helper()
	if err := Each(r, func(l Line) error { out += string(l.Text); return nil }); err != nil {
		t.Fatal(err)
	}
	return out
}

func TestMerge(t *testing.T) {
	begun := false
	late := Slice(lines("7f 8g")...)
	r := Merge([]Part{
		{time.Unix(7, 0), ReaderFunc(func() (Line, error) { begun = true; return late.Next() })},
		{time.Unix(2, 0), Slice(lines("3d 9h")...)},
		{time.Unix(1, 0), Slice(lines("1a 3b 3c 4e")...)},
		{time.Unix(1, 0), Slice()},
	})
	if l, _ := r.Next(); string(l.Text) != "a" || begun {
		t.Errorf("the first line is %q; a later part has been read: %v", l.Text, begun)
	}
	if got := texts(t, r); got != "bcdefgh" {
		t.Errorf("got %q", got)
	}
}

func TestLast(t *testing.T) {
	all := append(lines("1a 2b 3_ 3c"), Warn("!"))
	all[2].Stream = Gap
	for n, want := range map[int]string{0: "!", 1: "!c", 2: "!b_c", 9: "!ab_c"} {
		if got := texts(t, Last(Slice(all...), &n)); got != want {
			t.Errorf("the last %d: got %q, want %q", n, got, want)
		}
	}
}

// TestPosition stops after each line of a log with equal and disordered times, and goes on from each earlier line that
// an engine could begin with.
func TestPosition(t *testing.T) {
	log := lines("1a 2b 2c 1d 2e 3f 2g 4h")
	for stop := range log {
		var p Position
		first := 0
		for i, l := range log[:stop] {
			p.Advance(&l)
			if p.Same == 1 {
				first = i
			}
		}
		for from := 0; from <= first; from++ {
			skip, got := p.Skipper(), ""
			for _, l := range log[from:] {
				if !skip(l) {
					got += string(l.Text)
				}
			}
			if want := "abcdefgh"[stop:]; got != want {
				t.Errorf("after %d lines, read again from %d: got %q, want %q", stop, from, got, want)
			}
		}
	}
}

func TestSelects(t *testing.T) {
	for want, queries := range map[bool][]Query{
		true: {
			{}, {Stack: "shop"}, {Service: "shop_web"}, {Service: "id1"}, {Task: "abc"}, {Deploy: 3},
			{Services: []string{"shop_db", "shop_web"}},
		},
		false: {
			{Stack: "sho"}, {Stack: "shop_web"}, {Stack: "blog", Service: "shop_web"}, {Service: "shop"},
			{Services: []string{"shop_db", "shop_worker"}},
		},
	} {
		for _, q := range queries {
			if q.Selects(web) != want {
				t.Errorf("%+v: want %v", q, want)
			}
			q.Kind = Requests
			if q.Selects(web) {
				t.Errorf("%+v selects the output of a task", q)
			}
		}
	}
}

func TestParseQueryRefuses(t *testing.T) {
	for _, text := range []string{"kind=x", "tail=-1", "tail=", "since=1h", "until=", "deploy=0", "follow=yes",
		"after=1", "grep=a&before=-1", "grep=a&after=1001",
		"kind=requests&grep=a&after=1", "since=2026-05-01T12:00:00Z&since=2026-05-01T12:00:00Z",
		"grep=a%0Ab", "grep=" + strings.Repeat("a", MaxGrep+1)} {
		values, _ := url.ParseQuery(text)
		if _, err := ParseQuery("", values); err == nil {
			t.Errorf("%.30s is accepted", text)
		}
	}
}

func FuzzParseQuery(f *testing.F) {
	f.Add("kind=requests&site=a.test&service=b&services=d,e&task=c&deploy=2&grep=a+b&ignore-case=1&tail=0&follow=true")
	f.Add("grep=a&before=1&after=2&since=0001-01-01T00:00:00Z&since=2026-05-01T12:00:00Z@node")
	f.Add("since=2026-05-01T12:00:00.5Z&until=2026-05-02T12:00:00%2B02:00&tail=all")
	f.Fuzz(func(t *testing.T, text string) {
		values, _ := url.ParseQuery(text)
		q, err := ParseQuery("shop", values)
		if err != nil {
			return
		}
		again, err := ParseQuery("shop", q.Values())
		if diff := cmp.Diff(q, again); err == nil && diff != "" {
			t.Error(diff)
		}
	})
}

func TestStream(t *testing.T) {
	sent := []Line{Warn("a node is down"), {Time: time.Unix(1, 2), Stream: Gap, Text: []byte{}, Source: web}}
	for i := range 2*maxSources + 1 {
		sent = append(sent, Line{Time: time.Unix(5, int64(i)), Stream: Stderr, Partial: i%2 == 0,
			Text: []byte("s 1 \xff\r"), Source: &Source{Task: fmt.Sprint(i)}}, lines("6a")[0])
	}
	var wire bytes.Buffer
	w := NewWriter(&wire, nil)
	if err := errors.Join(w.WriteExisting(Slice(sent...)), w.Write(lines("7new")[0]), w.Flush()); err != nil {
		t.Fatal(err)
	}
	cut := bytes.Clone(wire.Bytes()[:bytes.Index(wire.Bytes(), []byte(". end"))])
	d := NewDecoder(&wire)
	var got []Line
	err := Each(d, func(l Line) error { l.Text = bytes.Clone(l.Text); got = append(got, l); return nil })
	if diff := cmp.Diff(sent, got); err != nil || diff != "" {
		t.Errorf("%v, %s", err, diff)
	}
	if got := texts(t, d); got != "new" {
		t.Errorf("after the existing lines: %q", got)
	}
	if err := Each(NewDecoder(bytes.NewReader(cut)), func(Line) error { return nil }); err != io.ErrUnexpectedEOF {
		t.Errorf("a stream without its end: %v", err)
	}
}

func FuzzDecoder(f *testing.F) {
	f.Add("s 0 {\"Task\":\"a\"}\no 0 12 text\nE 0 13 \nw careful\nx later\n. end\n")
	f.Add("o 1 1 no source\n")
	f.Fuzz(func(t *testing.T, text string) {
		_ = Each(NewDecoder(strings.NewReader(text)), func(l Line) error {
			if l.Stream != Warning && l.Source == nil {
				t.Error("a line without a source")
			}
			return nil
		})
	})
}

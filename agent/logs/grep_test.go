package logs

import (
	"fmt"
	"strings"
	"testing"
	"time"
)

func TestMatchesWithoutColors(t *testing.T) {
	const colored = "\x1b[1;31mERROR\x1b[0m\x1b[K payment \x1b[38:5:4muser\x1b[m=42 \x1b(B \x1b[3"
	for grep, want := range map[string]bool{
		"ERROR payment": true, "user=42": true, " (B": false, "[3": true, "31m": false, "error": false,
		"\x1b[1;31mERROR": true, "\x1b[32m": false,
	} {
		if got := NewMatcher(Query{Grep: grep}).Matches(Line{Text: []byte(colored)}); got != want {
			t.Errorf("%q: %v", grep, got)
		}
	}
	if !NewMatcher(Query{Grep: "error Pay", IgnoreCase: true}).Matches(Line{Text: []byte(colored)}) {
		t.Error("no match when the case is ignored")
	}
	if got := string(AppendPlain(nil, []byte("a\x1b[3\nmb\x1b"))); got != "a\x1b[3\nmb\x1b" {
		t.Errorf("unfinished sequences: %q", got)
	}
}

// ofTasks turns "a1 b2" into a line "a1 " of the task a and a line "b2 " of the task b. A word with _ is a gap.
func ofTasks(text string) (out []Line) {
	for i, word := range strings.Fields(text) {
		l := Line{Time: time.Unix(int64(i), 0), Stream: Stdout, Text: []byte(word + " ")}
		l.Source = &Source{Task: word[:1]}
		if strings.Contains(word, "_") {
			l.Stream = Gap
		}
		out = append(out, l)
	}
	return out
}

func TestContext(t *testing.T) {
	for name, tt := range map[string]struct {
		before, after int
		tail          *int
		log, want     string
	}{
		"of the same task": {before: 1, after: 1, log: "a1 a2 b1 a! b2 a3 a4", want: "a2 a! a3"},
		"of two tasks":     {before: 1, after: 1, log: "a1 b1 b! a! a2 b2 b3", want: "b1 b! a1 a! a2 b2"},
		"overlapping":      {before: 2, after: 2, log: "a! a1 a! a2 a3 a4 a! a5", want: "a! a1 a! a2 a3 a4 a! a5"},
		"at the edges":     {before: 3, after: 3, log: "a1 a! a2", want: "a1 a! a2"},
		"not across a gap": {before: 2, after: 2, log: "a1 a_ a2 a! a_ a3", want: "a_ a2 a! a_"},
		"none":             {log: "a1 a! a2", want: "a!"},
		"a tail":           {after: 1, tail: new(3), log: "a! a1 a2 a! a3 a4", want: "a1 a! a3"},
	} {
		grep := NewGrep(Query{Grep: "!", Before: tt.before, After: tt.after, Tail: tt.tail})
		if got := texts(t, grep.Filter(Slice(ofTasks(tt.log)...))); got != tt.want+" " {
			t.Errorf("%s: got %q, want %q", name, got, tt.want)
		}
	}
}

func TestContextHasBoundedMemory(t *testing.T) {
	grep, long := NewGrep(Query{Grep: "!", Before: 1}), make([]byte, MaxText)
	const tasks = 2 * maxHeld / MaxText
	passed := 0
	pass := func(task int, text []byte) {
		l := Line{Time: time.Unix(int64(task), 0), Stream: Stdout, Text: text, Source: &Source{Task: fmt.Sprint(task)}}
		_ = grep.Pass(l, func(Line) error { passed++; return nil })
	}
	for task := range tasks {
		pass(task, long)
	}
	pass(0, []byte("!"))
	pass(tasks-1, []byte("!"))
	if passed != 3 || grep.size > maxHeld+2*MaxText {
		t.Errorf("%d lines, and %d bytes are held; only the latest task should have its context", passed, grep.size)
	}
}

func TestCaseBeyondASCII(t *testing.T) {
	line := Line{Text: []byte("\xff İ Größe ÄÖÜ Ошибка")}
	for grep, want := range map[string]bool{"äöü": true, "GRÖßE": true, "ошибка": true, "aou": false, "äöö": false} {
		if got := NewMatcher(Query{Grep: grep, IgnoreCase: true}).Matches(line); got != want {
			t.Errorf("%s is found: %t", grep, got)
		}
	}
}

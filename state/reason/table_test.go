package reason

import (
	"errors"
	"fmt"
	"io"
	"net/http"
	"slices"
	"strings"
	"testing"
)

// bracketed puts brackets around the private parts of a message, angles around the foreign ones, and braces
// around the unmarked ones.
func bracketed(m Message) (text string) {
	formats := map[Mark]string{MarkPublic: "%s", MarkPrivate: "[%s]", MarkForeign: "<%s>", MarkUnknown: "{%s}"}
	for part, mark := range m.Parts() {
		text += fmt.Sprintf(formats[mark], part)
	}
	return text
}

func TestMarks(t *testing.T) {
	inner := Errorf("read %s: %w", Private("/srv"), io.EOF)
	for want, m := range map[string]Message{
		"[x] on a, 2 times, [x]":   Sprintf("%s on %s, %d times, %[1]s", Private("x"), "a", 2),
		"task: read [/srv]: <EOF>": Sprintf("task: %v", inner),
		"<task: read /srv: EOF>":   FromError(fmt.Errorf("task: %w", inner)),
		"<EOF>":                    FromError(io.EOF),
		"lost: <EOF>":              FromError(fmt.Errorf("%w: %w", Errorf("lost"), io.EOF)),
		"lost[ (EOF)]":             FromError(fmt.Errorf("%w (%w)", Errorf("lost"), io.EOF)),
		"a: [bc…]":                 Sprintf("a: %s", Private("bcde")).Clipped("a: bc…"),
		"a <b>":                    Sprintf("a  %s", Private("b")).Clipped("a b"),
		"{old}, {EOF}":             Sprintf("%s, %v", FromText("old"), io.EOF),
		"{old}":                    FromText("old"),
	} {
		if got := bracketed(TableOf(m).Of(m.String())); got != want {
			t.Errorf("got %q, want %q", got, want)
		}
	}
	if !errors.Is(inner, io.EOF) {
		t.Error("Errorf does not wrap")
	}
}

// TestWrittenMarks: the marks of a foreign part, and those of very many parts, keep their stored form.
func TestWrittenMarks(t *testing.T) {
	if got, want := TableOf(Sprintf("a: %v", io.EOF)), Table(digest("a: EOF")+",marks=3o3u,foreign=1"); got != want {
		t.Errorf("got %q, want %q", got, want)
	}
	many := Join(slices.Repeat([]Message{Private("x")}, maxParts), ",")
	if got := bracketed(TableOf(many).Of(many.String())); !strings.HasPrefix(got, "[x],[x],") {
		t.Errorf("got %q", got)
	}
}

// TestSwarmWords: the messages of healthy tasks and services are public without an entry.
func TestSwarmWords(t *testing.T) {
	if table := TableOf(Public("started"), Public("update completed")); table != "" {
		t.Errorf("they have the table %q", table)
	}
	if got := Table("").Of("preparing"); got != Public("preparing").As(Step) {
		t.Errorf("got %#v", got)
	}
	if got := bracketed(TableOf(Private("started")).Of("started")); got != "[started]" {
		t.Errorf("a task's output is %q", got)
	}
}

func TestHeader(t *testing.T) {
	const text = "network with name a already exists"
	header := http.Header{}
	if got := FromHeader(header, text); got != Foreign(text) {
		t.Errorf("without the header: %#v", got)
	}
	for _, m := range []Message{Public(text).As(NetworkExists), Foreign(text)} {
		SetHeader(header, m)
		if got := FromHeader(header, text); got != m {
			t.Errorf("got %#v, want %#v", got, m)
		}
	}
	SetHeader(header, Message{})
	if got := FromHeader(header, text); got != Foreign(text) {
		t.Errorf("from an engine: %#v", got)
	}
}

func TestTable(t *testing.T) {
	failure := Sprintf("task t1: %s", Private("output")).With(Reason{Code: TaskFailed, ID: "t 1,", Port: 80})
	m := Sprintf("paused due to %s", failure.AsCause()).WithNote(NoteFileLocks).WithNote(NoteInTheWay)
	table := TableOf(Public("other"), m)
	if got := table.Of(m.String()); got != m {
		t.Errorf("got %#v, want %#v", got, m)
	}
	if got := m.WithNote("").Cause(); got != failure {
		t.Errorf("cause: got %#v, want %#v", got, failure)
	}
	if got := table.Of("a text that has replaced it"); got != FromText(got.String()) {
		t.Errorf("the table is applied to another text: %#v", got)
	}
	for _, marks := range []string{"3o", "9o", "2o9999999999o", "-1o5o", ""} {
		damaged := Table(digest("text") + ",marks=" + marks)
		if got := bracketed(damaged.Of("text")); got != "{text}" {
			t.Errorf("marks=%s: got %q", marks, got)
		}
	}
}

// FuzzTable: any entry from a worker gives a message with its text, whose own entry is small and means the same.
func FuzzTable(f *testing.F) {
	f.Add("task t1: output", "code=task-failed,id=t1,port=80,cause=6,marks=9o6x")
	f.Add("text", "note=file-locks,cause=99,port=70000,later=1,marks=2u2u")
	f.Add("text", "code=%zz,marks=2o9999999999o")
	f.Add("update paused due to failure of pre_start task t1", "id="+strings.Repeat("/", maxValue+1))
	f.Fuzz(func(t *testing.T, text, entry string) {
		m := Table(digest(text) + "," + entry).Of(text)
		var joined string
		for part := range m.Parts() {
			joined += part
		}
		if m.String() != text || joined != text {
			t.Fatalf("got %q in the parts %q, want %q", m, joined, text)
		}
		if cause := m.Cause().String(); !strings.HasSuffix(text, cause) {
			t.Errorf("the cause %q does not end the text", cause)
		}
		bare := m.WithNote("") // the text may lack its note
		if cause := bare.Cause().String(); !strings.HasSuffix(bare.String(), cause) {
			t.Errorf("without the note, the cause %q does not end %q", cause, bare)
		}

		stored := TableOf(m)
		if len(stored) > 2048 {
			t.Errorf("the table has %d bytes", len(stored))
		}
		if again := stored.Of(text); bracketed(again) != bracketed(m) {
			t.Errorf("stored as %q, want %q", bracketed(again), bracketed(m))
		}
	})
}

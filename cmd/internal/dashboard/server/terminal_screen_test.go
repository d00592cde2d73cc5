package server

import (
	"fmt"
	"runtime"
	"strings"
	"sync"
	"testing"

	"github.com/google/go-cmp/cmp"
)

// viewer puts frames together as the page does.
type viewer struct {
	*screen
	rows    []row
	top     int
	latest  frame
	answers chan string
}

func newViewer(t testing.TB, rows, columns uint) *viewer {
	v := &viewer{answers: make(chan string, 1)}
	v.screen = newScreen(func(f frame) error {
		length := v.top + f.Scrolled + f.Height
		v.rows = append(v.rows, make([]row, max(0, length-len(v.rows)))...)[:length]
		for i, r := range f.Rows {
			v.rows[v.top+i] = r
		}
		v.top, v.latest = v.top+f.Scrolled, f
		if f.Forget {
			v.rows, v.top = v.rows[v.top:], 0
		}
		return nil
	})
	var running sync.WaitGroup
	running.Go(func() { v.answer(v.answers) })
	t.Cleanup(func() { v.close(); running.Wait() })
	v.resize(rows, columns)
	return v
}

// String has the rows with | between them, or \ after a wrap. The screen follows ^, and its cursor @.
func (v *viewer) String() string {
	var text string
	for i, r := range v.rows {
		if i == v.top {
			text += "^"
		}
		for _, run := range r.Runs {
			text += run.Text
		}
		text += map[bool]string{false: "|", true: `\`}[r.Wrapped]
	}
	return fmt.Sprintf("%s@%d,%d", text, v.latest.X, v.latest.Y)
}

// screens are outputs for 3 rows of 6 columns. After a NUL comes a new size.
var screens = []struct{ name, output, want string }{
	{"scrolling", "1\r\n2\r\n3\r\n4\r\n5", "1|2|^3|4|5|@1,2"},
	{"wrapping", "abcde fg", `^abcde \fg||@2,1`},
	{"a full row does not wrap", "abcdef\r\ng", "^abcdef|g||@1,1"},
	{"a colour at the margin", "abcdef\x1b[31m\x1b[Kg", `^abcdef\g||@1,1`},
	{"no wrapping", "\x1b[?7labcdefgh", "^abcdeh|||@5,0"},
	{"wide characters at the margin", "日本語x日本語", `^日本語\x日本\語|@2,2`},
	{"accents", "e\u0301x", "^e\u0301x|||@2,0"},
	{"the alternate screen", "a\r\nb\x1b[?1049h\x1b[H1\r\n2\r\n3\r\n4", "^2|3|4|@1,2"},
	{"and back", "a\r\nb\x1b[?1049h1\r\n2\r\n3\r\n4\x1b[?1049l", "^a|b||@1,1"},
	{"clear", "1\r\n2\r\n3\r\n4\x1b[H\x1b[2J\x1b[3Jx", "^x|||@1,0"},
	{"erasing the scrollback", "1\r\n2\r\n3\r\n4\x1b[3J", "^2|3|4|@1,2"},
	{"erasing above", "abc\r\ndef\r\nghi\x1b[2;2H\x1b[1J", "^|  f|ghi|@1,1"},
	{"inserting", "ac\b\x1b[4hb\x1b[4lC", "^abC|||@3,0"},
	{"saving the cursor", "a\x1b[s\x1bEb\x1b[uc", "^ac|b||@2,0"},
	{"a count of 0", "ab\x1b[0Dc", "^ac|||@2,0"},
	{"repeating", "a\x1b[7b", `^aaaaaa\aa||@2,1`},
	{"lines", "\x1b(0lqk\x1b(Bq", "^┌─┐q|||@4,0"},
	{"strings", "\x1b]0;title\a\x1b]8;;http://x\x1b\\a\x1b]52;c;eA==\a\x1bPq#\x1b\\b", "^ab|||@2,0"},
	{"a reset", "\x1b[?1049h\x1b[?7la\x1bcabcdefg", `^abcdef\g||@1,1`},
	{"fewer rows", "1\r\n2\r\n3\x002 6", "1|^2|3|@1,1"},
	{"fewer columns", "ab日本\x003 3", "^ab|||@2,0"},
	{"more of both", "1\r\n2\x004 9\x00\x1b[4;9Hx", "^1|2||        x|@8,3"},
	{"fewer rows behind the alternate screen", "1\r\n2\r\n3\x1b[?1049h\x002 6\x00\x1b[?1049l", "1|^2|3|@1,1"},
	{"a saved cursor that no longer fits", "\x1b[3;6H\x1b7\x002 3\x00\x1b8\x1b[K\x1b[@\x1b[Px", "|^|  x|@2,1"},
}

// play gives write the output in pieces of a size.
func (v *viewer) play(output string, size int, write func([]byte)) {
	for i, part := range strings.Split(output, "\x00") {
		var rows, columns uint
		if n, _ := fmt.Sscan(part, &rows, &columns); i%2 == 1 && n == 2 {
			v.resize(max(rows%30, 1), max(columns%100, 2))
			continue
		}
		for ; part != ""; part = part[min(size, len(part)):] {
			write([]byte(part[:min(size, len(part))]))
		}
	}
}

func TestScreen(t *testing.T) {
	for _, c := range screens {
		t.Run(c.name, func(t *testing.T) {
			for _, size := range []int{1, 1000} {
				v := newViewer(t, 3, 6)
				v.play(c.output, size, func(output []byte) { _, _ = v.Write(output) })
				if got := v.String(); got != c.want {
					t.Errorf("in pieces of %d: %q, want %q", size, got, c.want)
				}
			}
		})
	}
}

func TestScreenFrame(t *testing.T) {
	v := newViewer(t, 3, 20)
	fmt.Fprint(v, "unchanged\r\n")
	fmt.Fprint(v, "\x1b[1;31mab\x1b[0;4;38;5;196;48:2::1:2:3mc\x1b[0;7md\x1b[m日\x1b[?1;2004;77h\x1b[6 q\x1b[6n")
	want := frame{
		Rows: map[int]row{1: {Runs: []run{
			{Text: "ab", Color: "var(--c1)", Class: "bold "},
			{Text: "c", Color: "#ff0000", Background: "#010203", Class: "underline"},
			{Text: "d", Color: "var(--paper)", Background: "var(--ink)"},
			{Text: "日", Cells: 2},
		}}},
		Height: 3, X: 6, Y: 1, Cursor: "bar", Modes: map[int]bool{1: true, 7: true, 2004: true},
	}
	if diff := cmp.Diff(want, v.latest); diff != "" {
		t.Error(diff)
	}
	if got := <-v.answers; got != "\x1b[2;7R" {
		t.Errorf("the cursor is reported as %q", got)
	}
}

func TestScreenSurvivesPanic(t *testing.T) {
	v := newViewer(t, 1, 6)
	v.vt.RegisterCsiHandler('z', nil)
	fmt.Fprint(v, "a\x1b[zlost")
	fmt.Fprint(v, "b")
	if got := v.String(); got != "^ab|@2,0" {
		t.Error(got)
	}
}

// TestScreenIsBounded: output that would make the emulator grow, count for long, or wait for a reader of its answers.
func TestScreenIsBounded(t *testing.T) {
	used := func() int {
		var m runtime.MemStats
		runtime.GC()
		runtime.ReadMemStats(&m)
		return int(m.HeapAlloc)
	}
	v := newViewer(t, 50, 200)
	v.send = func(f frame) error {
		if f.Scrolled > maxScrolled+f.Height {
			t.Errorf("%d rows have waited for a frame", f.Scrolled)
		}
		return nil
	}
	var modes, accents, links strings.Builder
	for i := range 200 {
		fmt.Fprintf(&accents, "%c%s", '一'+i, strings.Repeat("\u0301", 5000))
		fmt.Fprintf(&links, "\x1b]8;;%020000d\ax", i)
	}
	for i := range 100_000 {
		fmt.Fprintf(&modes, "\x1b[?%dh", 3000+i)
	}
	scroll := "\x1b[41m" + strings.Repeat("\x1b[50S", 40)
	for name, output := range map[string]string{
		"scrolling": scroll, "the alternate screen": "\x1b[?1049h" + scroll, "modes": modes.String(),
		"accents": accents.String(), "links": links.String(), "queries": strings.Repeat("\x1b[c", 1000),
		"counts": strings.Repeat("x\x1b[2000000000b\x1b[2000000000I\x1b[2000000000Z\x1b[2000000000X", 50),
	} {
		before := used()
		v.play("\x1bc"+output, 32<<10, func(output []byte) { _, _ = v.Write(output) })
		if grown := used() - before; grown > 1_500_000 {
			t.Errorf("%s: %d bytes more", name, grown)
		}
		runtime.KeepAlive(output)
	}
}

// FuzzScreen goes around the recovery from panics, which is for what it has not found.
func FuzzScreen(f *testing.F) {
	for _, c := range screens {
		f.Add(c.output, uint8(3))
	}
	f.Add("\x1b[?69h\x1b[2;4s\x1b[2;3r\x1b[?6h日\x1b[L\x1b[M\x1bM\t\x1b[Z\x1b[3g\x1b[9 q\x1b[38;2m\xff\xe6", uint8(200))
	f.Fuzz(func(t *testing.T, output string, size uint8) {
		v := newViewer(t, 3, 6)
		v.play(output, int(size)+1, func(output []byte) {
			v.parse(output)
			v.flush(keepScrollback)
		})
		for _, r := range v.rows {
			for _, run := range r.Runs {
				if strings.ContainsAny(run.Text, "\x1b\r\n") || (run.Cells > 0 && len(run.Text) > maxCluster) {
					t.Errorf("a row has %q", run.Text)
				}
			}
		}
		if at := v.latest; at.X < 0 || at.X >= v.vt.Width() || at.Y < 0 || at.Y >= at.Height {
			t.Errorf("the cursor is at %d,%d", at.X, at.Y)
		}
	})
}

package main

import (
	"fmt"
	"io"
	"regexp"
	"slices"
	"strings"

	"github.com/moby/term"
)

// display shows named lines that change: in place on a terminal, as new lines elsewhere, or not at all.
type display interface {
	// set sets the text of a line. Lines are in the order in which they were first set. The line "" is shown without a
	// name.
	set(name, text string)
	// flush shows what was set since the last flush.
	flush()
	// close shows the final state.
	close()
}

func newDisplay(out io.Writer, quiet bool) display {
	if quiet {
		return silent{}
	}
	if _, _, ok := terminalSize(out); ok {
		return &liveDisplay{lines: newLines(), out: unfiltered(out), size: func() (int, int) {
			width, height, _ := terminalSize(out)
			return width, height
		}}
	}
	return &plainDisplay{lines: newLines(), out: out}
}

// terminalSize reports whether out is a terminal, and returns its size, or the usual one if it has none.
func terminalSize(out io.Writer) (width, height int, ok bool) {
	f := file(out)
	if f == nil || !term.IsTerminal(f.Fd()) {
		return 80, 24, false
	}
	size, err := term.GetWinsize(f.Fd())
	if err != nil || size.Width == 0 || size.Height == 0 {
		return 80, 24, true
	}
	return int(size.Width), int(size.Height), true
}

type silent struct{}

func (silent) set(string, string) {}
func (silent) flush()             {}
func (silent) close()             {}

// lines keeps texts by name, in order.
type lines struct {
	order   []string
	text    map[string]string
	changed []string
}

func newLines() lines { return lines{text: map[string]string{}} }

func (l *lines) set(name, text string) {
	old, known := l.text[name]
	if known && old == text {
		return
	}
	if !known {
		l.order = append(l.order, name)
	}
	l.text[name] = text
	if !slices.Contains(l.changed, name) {
		l.changed = append(l.changed, name)
	}
}

// labelled formats a line. One without a name is only its text.
func labelled(name, text string) string {
	if name == "" {
		return text
	}
	return name + ": " + text
}

// plainDisplay prints a line whenever its text has changed.
type plainDisplay struct {
	lines
	out io.Writer
}

func (d *plainDisplay) flush() {
	for _, name := range d.changed {
		if text := d.text[name]; text != "" {
			fmt.Fprintln(d.out, labelled(name, strings.TrimRight(text, " ")))
		}
	}
	d.changed = nil
}

func (d *plainDisplay) close() { d.flush() }

// liveDisplay redraws all lines in place.
type liveDisplay struct {
	lines
	out   io.Writer
	size  func() (width, height int)
	drawn int
}

func (d *liveDisplay) flush() {
	if len(d.changed) == 0 {
		return
	}
	d.changed = nil
	width, height := d.size()
	var frame strings.Builder
	if d.drawn > 0 {
		fmt.Fprintf(&frame, "\x1b[%dA", d.drawn)
	}
	shown := d.order
	if len(shown) >= height {
		shown = shown[:height-1]
	}
	for _, name := range shown {
		fmt.Fprintf(&frame, "\r%s\x1b[K\n", ellipsis(printable(labelled(name, d.text[name])), width-1))
	}
	d.drawn = len(shown)
	io.WriteString(d.out, frame.String())
}

func (d *liveDisplay) close() { d.flush() }

var bareShellWord = regexp.MustCompile(`^[\w@%+=:,./-]+$`)

// shellWord quotes a word of a command that a person is to copy, if a shell would change it.
func shellWord(word string) string {
	if bareShellWord.MatchString(word) {
		return word
	}
	return "'" + strings.ReplaceAll(word, "'", `'\''`) + "'"
}

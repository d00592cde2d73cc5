package output

import (
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/moby/term"
)

// Display shows named lines that change: in place on a terminal, as new lines elsewhere, or not at all.
type Display interface {
	// Set sets the text of a line. Lines are in the order in which they were first set. The line "" is shown without a
	// name.
	Set(name, text string)
	// Flush shows what was set since the last flush.
	Flush()
	// Close shows the final state.
	Close()
}

// NewDisplay returns a display that suits the stream, or with quiet one that shows nothing.
func NewDisplay(out io.Writer, quiet bool) Display {
	if quiet {
		return Silent{}
	}
	if _, _, ok := TerminalSize(out); ok {
		return &LiveDisplay{lines: newLines(), out: Unfiltered(out), size: func() (int, int) {
			width, height, _ := TerminalSize(out)
			return width, height
		}}
	}
	return &PlainDisplay{lines: newLines(), out: out}
}

// TerminalSize reports whether out is a terminal, and returns its size, or the usual one if it has none.
func TerminalSize(out io.Writer) (width, height int, ok bool) {
	f := File(out)
	if f == nil || !term.IsTerminal(f.Fd()) {
		return 80, 24, false
	}
	size, err := term.GetWinsize(f.Fd())
	if err != nil || size.Width == 0 || size.Height == 0 {
		return 80, 24, true
	}
	return int(size.Width), int(size.Height), true
}

// Silent is a Display that shows nothing.
type Silent struct{}

// Set implements Display.
func (Silent) Set(string, string) {}
func (Silent) Flush()             {}
func (Silent) Close()             {}

// lines keeps texts by name, in order.
type lines struct {
	Order   []string
	text    map[string]string
	changed []string
}

func newLines() lines { return lines{text: map[string]string{}} }

func (l *lines) Set(name, text string) {
	old, known := l.text[name]
	if known && old == text {
		return
	}
	if !known {
		l.Order = append(l.Order, name)
	}
	l.text[name] = text
	if !slices.Contains(l.changed, name) {
		l.changed = append(l.changed, name)
	}
}

// labelled formats a line as "name: text", or as its text alone if it has no name.
func labelled(name, text string) string {
	if name == "" {
		return text
	}
	return name + ": " + text
}

// PlainDisplay prints a line whenever its text has changed.
type PlainDisplay struct {
	lines
	out io.Writer
}

// Flush implements Display.
func (d *PlainDisplay) Flush() {
	for _, name := range d.changed {
		if text := d.text[name]; text != "" {
			fmt.Fprintln(d.out, labelled(name, strings.TrimRight(text, " ")))
		}
	}
	d.changed = nil
}

func (d *PlainDisplay) Close() { d.Flush() }

// LiveDisplay redraws all lines in place.
type LiveDisplay struct {
	lines
	out   io.Writer
	size  func() (width, height int)
	drawn int
	// footer has the lines below the named ones.
	footer []string
}

// SetFooter shows a text below the lines. It reports false, and shows nothing, if the terminal has no room for it.
func (d *LiveDisplay) SetFooter(text string) bool {
	width, height := d.size()
	footer := strings.Split(strings.TrimSuffix(text, "\n"), "\n")
	isTooWide := slices.ContainsFunc(footer, func(line string) bool { return len(line) >= width })
	if isTooWide || len(footer) > height/2 {
		return false
	}

	d.footer = footer
	d.changed = append(d.changed, "")
	return true
}

// Flush implements Display.
func (d *LiveDisplay) Flush() {
	if len(d.changed) == 0 {
		return
	}
	d.changed = nil
	width, height := d.size()
	var frame strings.Builder
	if d.drawn > 0 {
		fmt.Fprintf(&frame, "\x1b[%dA", d.drawn)
	}
	shown := d.Order
	if room := max(height-1-len(d.footer), 0); len(shown) > room {
		shown = shown[:room]
	}
	for _, name := range shown {
		fmt.Fprintf(&frame, "\r%s\x1b[K\n", Ellipsis(Printable(labelled(name, d.text[name])), width-1))
	}
	for _, line := range d.footer {
		fmt.Fprintf(&frame, "\r%s\x1b[K\n", Printable(line))
	}
	d.drawn = len(shown) + len(d.footer)
	io.WriteString(d.out, frame.String())
}

func (d *LiveDisplay) Close() { d.Flush() }

package server

import (
	"cmp"
	"fmt"
	"image/color"
	"maps"
	"slices"
	"strings"

	uv "github.com/charmbracelet/ultraviolet"
	"github.com/charmbracelet/x/ansi"
)

// frame is what has changed on a screen.
type frame struct {
	// Rows are counted from the top of the previous frame's screen. The first Scrolled ones have left it since, and
	// the next Height ones are the screen now.
	Rows             map[int]row
	Scrolled, Height int
	Forget           bool // the scrollback is erased
	X, Y             int
	Cursor           string // its shape; empty if it is hidden
	Alternate        bool
	Modes            map[int]bool
}

type row struct {
	Runs    []run `json:",omitempty"`
	Wrapped bool  `json:",omitempty"` // the line goes on in the next row
}

// run is text of one style. A non-ASCII character is a run of its own, and Cells is then its width.
type run struct {
	Text              string
	Cells             int    `json:",omitempty"`
	Color, Background string `json:",omitempty"` // in CSS
	Class             string `json:",omitempty"` // of page/styles/terminal.css
}

// wrapMark is a fake hyperlink that marks the last cell before a wrap, and moves with that cell. Real hyperlinks never
// reach the emulator.
var wrapMark = uv.Link{URL: "wrap"}

// What a frame does to the page's scrollback.
const (
	keepScrollback   = false
	forgetScrollback = true
)

// flush sends the page a frame with the rows that have changed since the previous one.
func (s *screen) flush(forget bool) {
	var rows []row
	if s.main == nil {
		for _, line := range s.vt.Scrollback().Lines() {
			rows = append(rows, newRow(line))
		}
	}
	s.vt.ClearScrollback()
	at := s.vt.CursorPosition()
	f := frame{
		Rows: map[int]row{}, Scrolled: len(rows), Height: s.vt.Height(), Forget: forget,
		X: at.X, Y: at.Y, Alternate: s.main != nil, Modes: maps.Clone(s.modes),
	}
	if shape, _ := s.vt.CursorStyle(); !s.vt.CursorHidden() {
		f.Cursor = []string{"block", "underline", "bar"}[min(shape, 2)]
	}
	var line uv.Line
	for y := range f.Height {
		line = s.line(y, line[:0])
		rows = append(rows, newRow(line))
	}
	for i, r := range rows {
		if i >= len(s.sent) || r.Wrapped != s.sent[i].Wrapped || !slices.Equal(r.Runs, s.sent[i].Runs) {
			f.Rows[i] = r
		}
	}
	s.sent = rows[f.Scrolled:]
	s.gone = s.gone || s.send(f) != nil
}

// line appends the cells of a row.
func (s *screen) line(y int, to uv.Line) uv.Line {
	for x := range s.vt.Width() {
		to = append(to, *s.vt.CellAt(x, y))
	}
	return to
}

func newRow(line uv.Line) (r row) {
	for len(line) > 0 && line[len(line)-1] == uv.EmptyCell {
		line = line[:len(line)-1]
	}
	for i := 0; i < len(line); {
		first := line[i]
		var text strings.Builder
		for start := i; i < len(line); i++ {
			if i > start && !shareRun(&first, &line[i]) {
				break
			}
			text.WriteString(line[i].Content)
			r.Wrapped = r.Wrapped || line[i].Link == wrapMark
		}
		if first.Width > 0 { // not the second half of a wide character
			r.Runs = append(r.Runs, newRun(text.String(), first))
		}
	}
	return r
}

// shareRun reports whether two cells can be sent as one run: both have an ASCII character, in the same style.
func shareRun(a, b *uv.Cell) bool {
	return len(a.Content) == 1 && len(b.Content) == 1 && a.Style == b.Style
}

func newRun(text string, first uv.Cell) run {
	style := first.Style
	r := run{Text: text, Color: cssColor(style.Fg), Background: cssColor(style.Bg)}
	if len(first.Content) > 1 {
		r.Cells = first.Width
	}
	if style.Attrs&uv.AttrReverse != 0 {
		ink := cmp.Or(r.Color, "var(--ink)")
		paper := cmp.Or(r.Background, "var(--paper)")
		r.Color, r.Background = paper, ink
	}
	// The order is that of the bits. Nothing blinks.
	for bit, class := range []string{"bold ", "dim ", "italic ", "", "", "", "concealed ", "struck "} {
		if style.Attrs&(1<<bit) != 0 {
			r.Class += class
		}
	}
	if style.Underline != uv.UnderlineNone {
		r.Class += "underline"
	}
	return r
}

func cssColor(c color.Color) string {
	if indexed, ok := c.(ansi.IndexedColor); ok && indexed < 16 {
		c = ansi.BasicColor(indexed)
	}
	switch c := c.(type) {
	case nil:
		return ""
	case ansi.BasicColor:
		return fmt.Sprintf("var(--c%d)", c)
	}
	r, g, b, _ := c.RGBA()
	return fmt.Sprintf("#%02x%02x%02x", r>>8, g>>8, b>>8)
}

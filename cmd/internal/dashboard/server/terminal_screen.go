package server

import (
	"fmt"
	"slices"
	"strings"
	"sync"
	"unicode/utf8"

	vt "charm.land/cvt"
	uv "github.com/charmbracelet/ultraviolet"
	"github.com/charmbracelet/x/ansi"
)

// Limits of a screen. With them, no output makes it take more than some tens of megabytes.
const (
	maxRows, maxColumns = 200, 500
	maxCluster          = 64  // bytes in one cell
	maxScrolled         = 100 // rows that wait for the next frame; the page keeps the scrollback
)

// keptModes are the private modes that the emulator or the page knows. The emulator would store any number.
var keptModes = []int{1, 6, 7, 25, 69, 1000, 1002, 1003, 1006, 1048, 2004}

// alternateScreenModes are the private modes that switch to the alternate screen.
var alternateScreenModes = []int{47, 1047, 1049}

// insertMode is IRM, the only ANSI mode that has an effect here.
const insertMode = 4

// screen emulates a command's terminal, and sends the page what changes. The emulator trusts its input, so the output
// of a task is parsed here first. That also corrects what the emulator does differently from xterm.
type screen struct {
	vt *vt.Emulator
	// send is called with mu held: frames keep their order, and a slow page slows the command down.
	send func(frame) error

	mu     sync.Mutex
	parser *ansi.Parser
	text   []byte // parsed, but not printed yet
	modes  map[int]bool
	insert bool
	last   *uv.Cell // what was printed last, unless the cursor has moved since
	full   bool     // last ends its row
	main   *picture // the saved main screen, while the alternate screen is shown
	sent   []row
	gone   bool
}

// picture is a copy of a screen.
type picture struct {
	lines  []uv.Line
	cursor uv.Position
}

func newScreen(send func(frame) error) *screen {
	s := &screen{vt: vt.NewEmulator(80, 24), send: send, parser: ansi.NewParser(), modes: map[int]bool{7: true}}
	// Titles, links, the clipboard and all other strings have no handler.
	s.parser.SetHandler(ansi.Handler{
		Print:     func(r rune) { s.text = utf8.AppendRune(s.text, r) },
		Execute:   s.control,
		HandleEsc: s.escape,
		HandleCsi: s.sequence,
	})
	return s
}

// Write shows the command's output. It never fails, because the command has to go on until it is hung up.
func (s *screen) Write(output []byte) (int, error) {
	s.change(func() { s.parse(output) })
	return len(output), nil
}

func (s *screen) resize(rows, columns uint) {
	s.change(func() {
		before := s.picture()
		s.vt.Resize(int(columns), int(rows))
		s.restore(before)
	})
}

// answer forwards the emulator's replies to the command's terminal queries, until close. It drops replies when the
// channel is full, because Write would otherwise block.
func (s *screen) answer(to chan<- string) {
	for buffer := make([]byte, 256); ; {
		n, err := s.vt.Read(buffer)
		if err != nil {
			return
		}
		select {
		case to <- string(buffer[:n]):
		default:
		}
	}
}

// close makes the answer method return. No frame is sent after it.
func (s *screen) close() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.gone = true
	_ = s.vt.Close() // never fails
}

// change runs do, and sends a frame. A panic of the emulator loses only the rest of that output.
func (s *screen) change(do func()) {
	s.mu.Lock()
	defer s.mu.Unlock()
	defer func() {
		if recover() != nil {
			s.parser.Reset()
			s.text = nil
			s.emulate("\x18") // cancels the sequence that the emulator was in
		}
	}()
	do()
	s.flush(keepScrollback)
}

func (s *screen) parse(output []byte) {
	for i := 0; i < len(output) && !s.gone; i++ {
		s.parser.Advance(output[i])
	}
	s.print()
}

func (s *screen) emulate(codes string) {
	_, _ = s.vt.WriteString(codes)                          // fails only after Close
	if at := s.vt.CursorPosition(); !at.In(s.vt.Bounds()) { // saved on a larger screen
		_, _ = s.vt.WriteString(ansi.CursorPosition(at.X+1, at.Y+1))
	}
	if s.vt.ScrollbackLen() >= maxScrolled {
		s.flush(keepScrollback)
	}
}

// print wraps the text itself: the emulator loses wide characters at the margin, and does not say where it wraps.
func (s *screen) print() {
	for text := string(s.text); text != ""; {
		cluster, width := ansi.FirstGraphemeCluster(text, ansi.GraphemeWidth)
		text = text[len(cluster):]
		if width == 0 { // an accent that comes later than its letter
			if s.last != nil && len(s.last.Content)+len(cluster) <= maxCluster {
				s.last.Content += cluster
			}
			continue
		}
		if len(cluster) > maxCluster {
			cluster, width = string(utf8.RuneError), 1
		}
		if s.modes[7] && (s.full || s.vt.CursorPosition().X+width > s.vt.Width()) {
			if s.last != nil {
				s.last.Link = wrapMark
			}
			s.emulate("\r\x1bD")
		}
		if s.insert {
			s.emulate(ansi.InsertCharacter(width))
		}
		at := s.vt.CursorPosition()
		s.emulate(cluster)
		s.last, s.full = s.vt.CellAt(at.X, at.Y), at.X+width >= s.vt.Width()
	}
	s.text = s.text[:0]
}

// move passes on codes that may move the cursor.
func (s *screen) move(codes string) {
	s.print()
	s.last, s.full = nil, false
	s.emulate(codes)
}

func (s *screen) control(code byte) {
	if code >= ansi.BS && code <= ansi.CR {
		s.move(string(rune(code)))
	}
}

func (s *screen) escape(cmd ansi.Cmd) {
	s.print()
	switch {
	case cmd.Intermediate() != 0: // chooses a character set
		s.emulate(fmt.Sprintf("\x1b%c%c", cmd.Intermediate(), cmd.Final()))
	case cmd == 'E':
		s.move("\r\x1bD")
	case cmd == 'c':
		s.main, s.modes, s.insert = nil, map[int]bool{7: true}, false
		s.move("\x1bc")
	case strings.IndexByte("78DHM", cmd.Final()) >= 0:
		s.move(fmt.Sprintf("\x1b%c", cmd.Final()))
	}
}

func (s *screen) sequence(cmd ansi.Cmd, params ansi.Params) {
	s.print()
	first, _, _ := params.Param(0, 0)
	switch {
	case cmd.Final() == 'h' || cmd.Final() == 'l':
		params.ForEach(0, func(_, mode int, _ bool) { s.setMode(cmd, mode) })
	case cmd == 'm':
		s.emulate(csi(cmd, params, 0))
	case cmd == 'K' && first == 0 && s.full: // nothing is left of the row; the emulator would erase its last cell
	case cmd == 'u':
		s.move(ansi.RestoreCursor)
	case cmd == 'b' && s.last != nil:
		s.text = append(s.text, strings.Repeat(s.last.Content, min(max(first, 1), maxColumns))...)
	case cmd == 'J' && first == 1: // the emulator also erases to the right of the cursor
		for at, y := s.vt.CursorPosition(), 0; y < at.Y; y++ {
			s.move(ansi.CursorPosition(1, y+1) + ansi.EraseEntireLine + ansi.CursorPosition(at.X+1, at.Y+1))
		}
		s.move(ansi.EraseLineLeft)
	case cmd == 'J' && first == 3: // and here the screen, too
		s.flush(forgetScrollback)
	case cmd < 0x100 && strings.IndexByte("@ABCDEFGILMPSTXZ`ade", cmd.Final()) >= 0: // a count of 0 means 1
		s.move(csi(cmd, params, 1))
	default:
		s.move(csi(cmd, params, 0))
	}
}

// csi returns a control sequence with each number clamped between least and 9999, because the emulator loops that many
// times for some sequences.
func csi(cmd ansi.Cmd, params ansi.Params, least int) string {
	out := []byte{ansi.ESC, '[', cmd.Prefix()}
	params.ForEach(-1, func(i, n int, more bool) {
		if n >= 0 {
			out = fmt.Append(out, min(max(n, least), 9999))
		}
		if more {
			out = append(out, ':')
		} else if i < len(params)-1 {
			out = append(out, ';')
		}
	})
	return strings.ReplaceAll(string(append(out, cmd.Intermediate(), cmd.Final())), "\x00", "")
}

func (s *screen) setMode(cmd ansi.Cmd, mode int) {
	on := cmd.Final() == 'h'
	switch {
	case cmd.Prefix() != '?':
		if mode == insertMode {
			s.insert = on
		}
	case slices.Contains(keptModes, mode):
		s.modes[mode] = on
		s.emulate(fmt.Sprintf("\x1b[?%d%c", mode, cmd.Final()))
	case !slices.Contains(alternateScreenModes, mode): // it is ignored
	case on == (s.main != nil): // that screen is shown already
	// The emulator's own alternate screen has a scrollback of 10,000 rows, which can be neither read nor limited.
	case on:
		s.flush(keepScrollback)
		s.main = s.picture()
		s.move(ansi.EraseEntireDisplay)
	default:
		main := s.main
		s.main = nil
		s.vt.ClearScrollback()
		s.restore(main)
	}
}

func (s *screen) picture() *picture {
	p := &picture{cursor: s.vt.CursorPosition()}
	for y := range s.vt.Height() {
		p.lines = append(p.lines, s.line(y, make(uv.Line, 0, s.vt.Width())))
	}
	return p
}

// restore shows a picture that may have another size. Rows scroll out at the top until the cursor's row fits.
func (s *screen) restore(p *picture) {
	over := max(0, p.cursor.Y+1-s.vt.Height())
	for _, line := range p.lines[:over] {
		s.vt.Scrollback().Push(line)
	}
	all := uv.Buffer{Lines: p.lines[over:]}
	for y := range s.vt.Height() {
		for x := range s.vt.Width() {
			if cell := all.CellAt(x, y); cell == nil || cell.Width > 0 {
				s.vt.SetCell(x, y, cell)
			}
		}
	}
	s.move(ansi.CursorPosition(p.cursor.X+1, p.cursor.Y-over+1))
}

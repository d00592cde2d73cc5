package output

import (
	"fmt"
	"io"
	"os"
	"strings"
	"unicode"
	"unicode/utf8"

	"github.com/moby/term"

	"github.com/meshswarm/meshswarm/internal/lazyregexp"
)

// textWriter shows control characters as text. Names, labels, messages and logs are written by other users and
// machines, and must not control the terminal. The program's standard output and error are textWriters, so a command
// that needs control codes has to use Unfiltered, DataStream or Allowing.
//
// It keeps no state, so a character or sequence that is split between two writes is shown as text, too.
type textWriter struct {
	to io.Writer
	// allowed matches the control codes that pass unchanged. It is anchored at the beginning of the text.
	allowed *lazyregexp.Regexp
}

// What a textWriter lets through.
var (
	LayoutCodes = lazyregexp.New(`^(?:\t|\r?\n)`)
	ColourCodes = lazyregexp.New(`^(?:\t|\r?\n|\x1b\[[0-9;:]*m)`)
	// ProgressCodes adds the codes with which Docker's progress bars move up and down, and clear a line.
	ProgressCodes = lazyregexp.New(`^(?:[\t\r\n]|\x1b\[[0-9;:]*[mABK])`)
)

// Write implements io.Writer.
func (w textWriter) Write(text []byte) (int, error) {
	if _, err := io.WriteString(w.to, EscapeControls(string(text), w.allowed)); err != nil {
		return 0, err
	}
	return len(text), nil
}

// Printable returns a text as one line without control characters.
func Printable(text string) string { return EscapeControls(text, nil) }

// EscapeControls escapes control characters, bidirectional overrides, and bytes that are not UTF-8, except what allowed
// matches. allowed may be nil. JSON stays valid, because the characters that it may contain raw become \uXXXX.
func EscapeControls(text string, allowed *lazyregexp.Regexp) string {
	var out strings.Builder
	out.Grow(len(text))
	for text != "" {
		r, size := utf8.DecodeRuneInString(text)
		switch {
		case r < ' ':
			if allowed != nil && allowed.MatchString(text) {
				size = len(allowed.FindString(text))
				out.WriteString(text[:size])
				break
			}
			fallthrough
		case r == utf8.RuneError && size == 1:
			fmt.Fprintf(&out, `\x%02x`, text[0])
		case unicode.IsControl(r), '\u202a' <= r && r <= '\u202e', '\u2066' <= r && r <= '\u2069':
			fmt.Fprintf(&out, `\u%04x`, r)
		default:
			out.WriteString(text[:size])
		}
		text = text[size:]
	}
	return out.String()
}

// Unfiltered returns the stream behind a textWriter: for archives, a container's terminal, and the program's own codes.
func Unfiltered(w io.Writer) io.Writer {
	if text, ok := w.(textWriter); ok {
		return text.to
	}
	return w
}

// DataStream is for output that a program may read, such as that of a user's template: only a terminal is protected.
func DataStream(w io.Writer) io.Writer { return Allowing(w, LayoutCodes) }

// Allowing is DataStream with other codes that reach a terminal.
func Allowing(w io.Writer, codes *lazyregexp.Regexp) io.Writer {
	if !IsTerminal(w) {
		return Unfiltered(w)
	}
	return textWriter{Unfiltered(w), codes}
}

// ForTerminal returns a stream that passes on only the control codes that this program uses for its layout.
func ForTerminal(w io.Writer) io.Writer { return textWriter{w, LayoutCodes} }

// File returns the file behind a stream, nil if there is none (tests, pipes in memory).
func File(stream any) *os.File {
	if w, ok := stream.(io.Writer); ok {
		stream = Unfiltered(w)
	}
	f, _ := stream.(*os.File)
	return f
}

// IsTerminal reports whether a stream is a terminal.
func IsTerminal(stream any) bool {
	f := File(stream)
	return f != nil && term.IsTerminal(f.Fd())
}

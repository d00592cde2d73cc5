package logs

import (
	"bytes"
	"strings"
	"unicode"
	"unicode/utf8"
)

const escape = 0x1b

// AppendPlain appends a text without its color codes, and without the other control sequences of ECMA-48 that begin
// with ESC [. No sequence spans a newline.
func AppendPlain(to, text []byte) []byte {
	for {
		at := bytes.IndexByte(text, escape)
		if at < 0 {
			return append(to, text...)
		}
		length := sequenceLength(text[at:])
		if length == 0 {
			at++ // a lone ESC stays
		}
		to, text = append(to, text[:at]...), text[at+length:]
	}
}

// sequenceLength returns the length of the control sequence with which text begins, or 0.
func sequenceLength(text []byte) int {
	const introducer = "\x1b["
	if !bytes.HasPrefix(text, []byte(introducer)) {
		return 0
	}
	end := len(introducer)
	for end < len(text) && text[end] >= ' ' && text[end] <= '?' { // parameters and intermediate bytes
		end++
	}
	if end == len(text) || text[end] < '@' || text[end] > '~' {
		return 0
	}
	return end + 1
}

// Matcher compares lines with a query's times and text. It ignores color codes, unless the wanted text has one.
type Matcher struct {
	q            Query
	needle       []byte
	ignoresCodes bool
	// foldsRunes is set if the wanted text has letters beyond ASCII, whose case takes longer to ignore.
	foldsRunes bool
	// These are the buffers of Fold and of Matches.
	folded, line []byte
}

// NewMatcher returns the Matcher of a query.
func NewMatcher(q Query) *Matcher {
	m := &Matcher{q: q, ignoresCodes: !strings.ContainsRune(q.Grep, escape)}
	m.foldsRunes = q.IgnoreCase && strings.ContainsFunc(q.Grep, func(r rune) bool { return r >= utf8.RuneSelf })
	m.needle = m.fold(new([]byte), []byte(q.Grep))
	return m
}

// Fold returns text in the form that Index takes, which is valid until the next call. It has the same length unless
// color codes were removed.
func (m *Matcher) Fold(text []byte) []byte { return m.fold(&m.folded, text) }

func (m *Matcher) fold(buffer *[]byte, text []byte) []byte {
	switch {
	case m.q.Grep == "":
		return text
	case m.ignoresCodes && bytes.IndexByte(text, escape) >= 0:
		*buffer = AppendPlain((*buffer)[:0], text)
	case m.q.IgnoreCase:
		*buffer = append((*buffer)[:0], text...)
	default:
		return text
	}
	folded := *buffer
	if m.q.IgnoreCase {
		for i, c := range folded {
			folded[i] = lower[c]
		}
	}
	if m.foldsRunes {
		lowerRunes(folded)
	}
	return folded
}

// lowerRunes changes letters to lower case in place, apart from the few whose length would change.
func lowerRunes(text []byte) {
	for len(text) > 0 {
		r, size := utf8.DecodeRune(text)
		if small := unicode.ToLower(r); small != r && utf8.RuneLen(small) == size {
			utf8.EncodeRune(text, small)
		}
		text = text[size:]
	}
}

var lower = func() (table [256]byte) {
	for c := range table {
		table[c] = byte(c)
		if c >= 'A' && c <= 'Z' {
			table[c] += 'a' - 'A'
		}
	}
	return table
}()

// Index returns where the wanted text first appears in a result of Fold, or -1.
func (m *Matcher) Index(folded []byte) int { return bytes.Index(folded, m.needle) }

// Matches reports whether a line is wanted. A gap matches any text, because the missing lines may have contained it.
func (m *Matcher) Matches(l Line) bool {
	if l.Stream == Warning {
		return true
	}
	if !m.q.WantsStatus(l) || !m.q.Overlaps(l.Time, l.Time) {
		return false
	}
	return l.Stream == Gap || m.Index(m.fold(&m.line, l.Text)) >= 0
}

package reason

import (
	"cmp"
	"fmt"
	"iter"
	"strconv"
	"strings"
	"unicode/utf8"
)

// Message is a text for users with its reason and its marks. The zero value is no message.
type Message struct {
	Reason
	// Note is set if the text ends with one.
	Note Note

	text string
	// marks has a Mark for each byte of the text. It is empty if the whole text is unmarked.
	marks string
	// cause is the length in bytes of the suffix of text that AsCause has marked, or 0.
	cause int
	// derived is set if FromText has made the message, so that it needs no entry in a Table.
	derived bool
}

// Mark says who may see a part of a message.
type Mark byte

const (
	// MarkPublic is for our own words, and for names, numbers and times.
	MarkPublic Mark = 'o'
	// MarkPrivate is for what only admins see: a task's output, a host path, a value from a spec.
	MarkPrivate Mark = 'x'
	// MarkForeign is for a text that nobody has judged: an engine's, a registry's, the kernel's, or any plain error.
	MarkForeign Mark = 'f'
	// MarkUnknown is for a text that was stored without marks. Only FromText and stored tables produce it.
	MarkUnknown Mark = 'u'
)

// Public returns a message that a viewer may see whole.
func Public(text string) Message { return marked(text, MarkPublic) }

// Private returns a message, or a part for Sprintf, that only admins may see.
func Private(text string) Message { return marked(text, MarkPrivate) }

// Foreign returns a message, or a part for Sprintf, for the words of another program.
func Foreign(text string) Message { return marked(text, MarkForeign) }

func marked(text string, mark Mark) Message {
	return Message{text: text, marks: strings.Repeat(string(mark), len(text))}
}

// Sprintf formats a message. The format and plain arguments are public, so pass only names, numbers and times as such.
// An argument that is a Message or an error keeps its marks, and an error of another origin has MarkForeign. The result
// has the first reason and the first cause among the arguments.
func Sprintf(format string, args ...any) Message {
	var nested []Message
	plain := make([]any, len(args))
	for i, arg := range args {
		if err, ok := arg.(error); ok {
			arg = FromError(err)
		}
		if m, ok := arg.(Message); ok {
			arg = placeholder + strconv.Itoa(len(nested)) + placeholder
			nested = append(nested, m)
		}
		plain[i] = arg
	}
	var parts []Message
	for i, piece := range strings.Split(fmt.Sprintf(format, plain...), placeholder) {
		index, err := strconv.ParseUint(piece, 10, 16)
		isPlaceholder := i%2 == 1 && err == nil
		if isPlaceholder && int(index) < len(nested) {
			parts = append(parts, nested[index])
		} else {
			parts = append(parts, Public(piece))
		}
	}
	return Join(parts, "")
}

// placeholder surrounds the index of a nested message while fmt formats the other arguments.
const placeholder = "\x00"

// Join joins messages with a public separator. The result has their first reason and their first cause.
func Join(parts []Message, separator string) Message {
	var out Message
	var text, marks strings.Builder
	causeAt := -1
	for i, part := range parts {
		if i > 0 {
			text.WriteString(separator)
			marks.WriteString(Public(separator).marks)
		}
		text.WriteString(part.text)
		marks.WriteString(part.allMarks())
		out.Reason = cmp.Or(out.Reason, part.Reason)
		if causeAt < 0 && part.cause > 0 {
			causeAt = text.Len() - part.cause
		}
	}
	out.text, out.marks = text.String(), marks.String()
	if causeAt >= 0 {
		out.cause = len(out.text) - causeAt
	}
	return out
}

func (m Message) allMarks() string {
	if m.marks == "" {
		return strings.Repeat(string(MarkUnknown), len(m.text))
	}
	return m.marks
}

// String returns the whole text, including its private parts.
func (m Message) String() string { return m.text }

// Empty reports whether there is no message.
func (m Message) Empty() bool { return m.text == "" }

// With returns the message with another reason.
func (m Message) With(r Reason) Message {
	m.Reason, m.derived = r, false
	return m
}

// As returns the message with a reason that has only a code.
func (m Message) As(code Code) Message { return m.With(Reason{Code: code}) }

// AsCause marks the message as the cause in any larger message that is built from it: for example, what made an update
// fail, or what a health check found. A cause extends to the end of the larger message.
func (m Message) AsCause() Message {
	m.cause, m.derived = len(m.text), false
	return m
}

// Cause returns the part that AsCause has marked, with the message's reason and note, or no message.
func (m Message) Cause() Message {
	if m.cause == 0 {
		return Message{}
	}
	from := len(m.text) - m.cause
	return Message{Reason: m.Reason, Note: m.Note, text: m.text[from:], marks: m.allMarks()[from:]}
}

// WithNote returns the message with another note at its end, or without one for "".
func (m Message) WithNote(note Note) Message {
	if note == m.Note {
		return m
	}
	if m.Note != "" {
		length := len(noteSeparator + m.Note.Text())
		end := max(0, len(m.text)-length)
		m = Message{Reason: m.Reason, text: m.text[:end], marks: m.allMarks()[:end], cause: max(0, m.cause-length)}
	}
	if note != "" {
		m = Join([]Message{m, Public(note.Text())}, noteSeparator)
		m.Note = note
	}
	return m
}

const noteSeparator = "; "

// Clipped returns the message for a text that was made from this one by cutting off its end, and by replacing single
// bytes with spaces. The marks stay as far as the texts agree. The rest is foreign, unless it is only an ellipsis.
func (m Message) Clipped(text string) Message {
	if text == m.text {
		return m
	}
	same := 0
	for same < min(len(text), len(m.text)) && (text[same] == m.text[same] || text[same] == ' ') {
		same++
	}
	for same > 0 && same < len(text) && !utf8.RuneStart(text[same]) {
		same--
	}
	marks, rest := m.allMarks()[:same], string(MarkForeign)
	if text[same:] == "…" && same > 0 {
		rest = marks[same-1:]
	}
	return m.Reworded(Message{text: text, marks: marks + strings.Repeat(rest, len(text)-same)})
}

// Reworded returns a message with the same reason and note for a text that was made from this one, for example by
// filtering it. The marks no longer fit then, so the caller passes the new text with its own.
func (m Message) Reworded(text Message) Message {
	text.Reason, text.Note, text.derived = m.Reason, m.Note, false
	return text
}

// Parts yields the text in pieces that have one mark each.
func (m Message) Parts() iter.Seq2[string, Mark] {
	return func(yield func(string, Mark) bool) {
		text, marks := m.text, m.allMarks()
		for text != "" {
			n := len(marks) - len(strings.TrimLeft(marks, marks[:1]))
			if !yield(text[:n], Mark(marks[0])) {
				return
			}
			text, marks = text[n:], marks[n:]
		}
	}
}

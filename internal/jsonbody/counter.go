package jsonbody

import (
	"bytes"
	"encoding/json"
	"unicode/utf8"
)

// Two keys get special treatment.
const (
	// envKey has a list of strings wherever Docker's API has it. It is the only list that is long in many services of a
	// deploy, and its elements take no more than fields do, so they count as those.
	envKey = "Env"
	// ownPrefix begins our own labels. Their values are lists again, which are parsed later, so their separators count
	// as elements.
	ownPrefix = "meshswarm"
)

// counter counts the values of one text. It counts an empty list or object as if it had one value.
type counter struct {
	maxElements, maxFields int
	elements, fields       int
}

// count returns an error as soon as a limit is exceeded.
func (c *counter) count(text []byte) error {
	var (
		open      []*int // for each list and object that is open, what its values count towards
		last, key []byte // the last string, and the key of the next value, with their quotes
	)
	for i := 0; i < len(text); i++ {
		switch text[i] {
		case '"':
			last = leadingString(text[i:])
			i += len(last) - 1
			if len(last) > maxString {
				return &Error{maxString, "bytes in a string"}
			}
			if isOwnLabel(key) {
				c.elements += separators(last)
			}
		case ':':
			key = last
			continue
		case '{', '[':
			total := &c.fields
			if text[i] == '[' && string(key) != `"`+envKey+`"` {
				total = &c.elements
			}
			open = append(open, total)
			*total++
		case ',':
			if len(open) > 0 {
				*open[len(open)-1]++
			}
		case '}', ']':
			open = open[:max(len(open)-1, 0)]
		default:
			continue
		}

		key = nil
		switch {
		case c.elements > c.maxElements:
			return &Error{c.maxElements, "elements in its lists"}
		case c.fields > c.maxFields:
			return &Error{c.maxFields, "fields and variables"}
		}
	}
	return nil
}

// leadingString returns the string at the beginning of a text, with its quotes. If it does not end, that is the text.
func leadingString(text []byte) []byte {
	for i := 1; i < len(text); i++ {
		switch text[i] {
		case '\\':
			i++
		case '"':
			return text[:i+1]
		}
	}
	return text
}

// isOwnLabel reports whether a key in quotes begins with ownPrefix, however it is spelled.
func isOwnLabel(key []byte) bool {
	if bytes.IndexByte(key, '\\') < 0 {
		return bytes.HasPrefix(key, []byte(`"`+ownPrefix))
	}

	var plain string
	_ = json.Unmarshal(key, &plain) // the decoder refuses an invalid one
	return bytes.HasPrefix([]byte(plain), []byte(ownPrefix))
}

// separators counts what may separate items in a string. An escape or a character beyond ASCII may be a comma or a
// space.
func separators(text []byte) (n int) {
	for _, b := range text {
		beginsWideRune := b >= utf8.RuneSelf && utf8.RuneStart(b)
		if b == ',' || b == ';' || b == ' ' || b == '\\' || beginsWideRune {
			n++
		}
	}
	return n
}

package reason

import (
	"crypto/sha256"
	"encoding/hex"
	"net/url"
	"strconv"
	"strings"
)

// Table has the reasons and marks for the texts of one object. It is a string, so that it fits into a label. Spaces
// separate its entries, and each entry is the digest of a text with what is known about it:
//
//	5d1f0c2a9be47730,code=task-failed,id=k3x9,cause=41,marks=62o
//
// marks has the lengths of the text's parts, each with its Mark. MarkForeign is written as MarkUnknown, and the key
// foreign says which of the two is meant. Stored tables have that form.
//
// A digest would let a viewer confirm a guess of a private text, so viewers receive a different table, made from the
// texts that they see.
type Table string

// maxParts limits the parts of a message, and maxValue the length of a code or an ID. Tables also come from workers.
const maxParts, maxValue = 64, 128

// TableOf returns the table for an object's messages.
func TableOf(messages ...Message) Table {
	var entries []string
	seen := map[string]bool{}
	for _, m := range messages {
		word, _ := swarmWord(m.text)
		needsEntry := !m.Empty() && !m.derived && m != word
		if !needsEntry || seen[m.text] {
			continue
		}
		seen[m.text] = true
		entries = append(entries, m.entry())
	}
	return Table(strings.Join(entries, " "))
}

// Of returns the Message for a text, with the reason and marks from its entry. Swarm's fixed words need none.
// If the entry of any other text is missing or damaged, Of returns FromText(text).
func (t Table) Of(text string) Message {
	if m, ok := t.find(text); ok {
		return m
	}
	return FromText(text)
}

// find is Of without FromText.
func (t Table) find(text string) (m Message, ok bool) {
	if t == "" || text == "" {
		return swarmWord(text)
	}
	_, rest, found := strings.Cut(string(t), digest(text)+",")
	if !found {
		return swarmWord(text)
	}
	entry, _, _ := strings.Cut(rest, " ")
	return parseEntry(text, entry)
}

func digest(text string) string {
	sum := sha256.Sum256([]byte(text))
	return hex.EncodeToString(sum[:8])
}

func (m Message) entry() string {
	entry := digest(m.text)
	add := func(key, value string) {
		if value != "" && value != "0" {
			entry += "," + key + "=" + url.QueryEscape(value)
		}
	}
	add("code", string(m.Code))
	add("id", m.ID)
	add("port", strconv.Itoa(int(m.Port)))
	add("note", string(m.Note))
	add("cause", strconv.Itoa(m.cause))
	add("marks", m.writtenMarks())
	quotesUnmarked := strings.Contains(m.allMarks(), string(MarkUnknown))
	if strings.Contains(m.marks, string(MarkForeign)) && !quotesUnmarked {
		add("foreign", "1")
	}
	return entry
}

// writtenMarks returns the value of an entry's marks. Whatever exceeds maxParts is joined into one private part.
func (m Message) writtenMarks() (marks string) {
	parts, left := 0, len(m.text)
	for part, mark := range m.Parts() {
		parts++
		if parts == maxParts && len(part) < left {
			return marks + strconv.Itoa(left) + string(MarkPrivate)
		}
		if mark == MarkForeign {
			mark = MarkUnknown
		}
		marks += strconv.Itoa(len(part)) + string(mark)
		left -= len(part)
	}
	return marks
}

// parseEntry skips the keys that it does not know, so that a later version can add some.
func parseEntry(text, entry string) (m Message, ok bool) {
	m.text = text
	for field := range strings.SplitSeq(entry, ",") {
		key, value, _ := strings.Cut(field, "=")
		if key == "marks" {
			m.marks = parseMarks(value, len(text))
			continue
		}
		value, err := url.QueryUnescape(value)
		if err != nil || len(value) > maxValue {
			return m, false
		}
		number, _ := strconv.ParseUint(value, 10, 31)
		switch key {
		case "code":
			m.Code = Code(value)
		case "id":
			m.ID = value
		case "port":
			m.Port = uint16(number)
		case "note":
			m.Note = Note(value)
		case "cause":
			m.cause = min(int(number), len(text))
		case "foreign": // follows the marks
			m.marks = strings.ReplaceAll(m.marks, string(MarkUnknown), string(MarkForeign))
		}
	}
	return m, true
}

// parseMarks returns a mark for each byte of a text, or "" if the parts do not add up to its length.
func parseMarks(parts string, length int) string {
	var marks strings.Builder
	for range maxParts {
		at := strings.IndexAny(parts, string(MarkPublic)+string(MarkPrivate)+string(MarkUnknown))
		if at < 0 {
			break
		}
		n, err := strconv.ParseUint(parts[:at], 10, 31)
		if err != nil || int(n) > length-marks.Len() {
			return ""
		}
		marks.WriteString(strings.Repeat(parts[at:at+1], int(n)))
		parts = parts[at+1:]
	}
	if marks.Len() != length {
		return ""
	}
	return marks.String()
}

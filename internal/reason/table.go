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
// marks has the lengths of the text's parts, each with its Mark. A digest would let a viewer confirm a guess of a
// private text, so viewers receive a different table, made from the texts that they see.
type Table string

// maxParts limits the parts of a message, and maxValue the length of a code or an ID. Tables also come from workers.
const maxParts, maxValue = 64, 128

// TableOf returns the table for an object's messages.
func TableOf(messages ...Message) Table {
	var entries []string
	seen := map[string]bool{}
	for _, m := range messages {
		isBare := m == Message{text: m.text}
		needsEntry := !m.Empty() && !m.derived && !isBare
		if !needsEntry || seen[m.text] {
			continue
		}
		seen[m.text] = true
		entries = append(entries, m.entry())
	}
	return Table(strings.Join(entries, " "))
}

// Of returns the Message for a text, with the reason and marks from its entry. If that is missing or damaged, it
// returns FromText(text).
func (t Table) Of(text string) Message {
	if t == "" || text == "" {
		return FromText(text)
	}
	_, rest, found := strings.Cut(string(t), digest(text)+",")
	if !found {
		return FromText(text)
	}
	entry, _, _ := strings.Cut(rest, " ")
	if m, ok := parseEntry(text, entry); ok {
		return m
	}
	return FromText(text)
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
	var marks string
	for part, mark := range m.Parts() {
		marks += strconv.Itoa(len(part)) + string(mark)
	}
	add("marks", marks)
	return entry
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

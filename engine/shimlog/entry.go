package shimlog

import (
	"bytes"
	"encoding/json"
	"unicode/utf8"

	"github.com/meshswarm/meshswarm/engine/shim"
)

// parseEntry decodes a line of a log's file. The node reads every line that its tasks write, so the form that the shim
// gives most lines has a shortcut, which is several times as fast as package json.
func parseEntry(line []byte) (shim.Entry, bool) {
	if e, ok := parseUsualEntry(line); ok {
		return e, true
	}
	var e shim.Entry
	err := json.Unmarshal(line, &e)
	return e, err == nil
}

// unescaped has the meaning of the letters that may follow a backslash, except u.
var unescaped = [256]byte{'"': '"', '\\': '\\', 'n': '\n', 'r': '\r', 't': '\t'}

func parseUsualEntry(line []byte) (e shim.Entry, ok bool) {
	rest, ok := bytes.CutPrefix(line, []byte(`{"log":"`))
	if !ok {
		return e, false
	}
	text, i := make([]byte, 0, 256), 0
	for ; i < len(rest)-1 && rest[i] != '"'; i++ {
		c := rest[i]
		if c == '\\' {
			i++
			c = unescaped[rest[i]]
		} else if c < ' ' {
			c = 0
		}
		if c == 0 {
			return e, false
		}
		text = append(text, c)
	}
	stamp, isStdout := bytes.CutPrefix(rest[i:], []byte(`","stream":"stdout","time":"`))
	e.Stream = "stdout"
	if !isStdout {
		stamp, ok = bytes.CutPrefix(rest[i:], []byte(`","stream":"stderr","time":"`))
		e.Stream = "stderr"
	}
	stamp, end, _ := bytes.Cut(stamp, []byte(`"`))
	if !ok || !isUsualEnd(end) || !utf8.Valid(text) {
		return e, false
	}
	e.Log = string(text)
	err := e.Time.UnmarshalText(stamp)
	return e, err == nil
}

// isUsualEnd reports whether nothing follows a line's time but its attributes, if it has any.
func isUsualEnd(end []byte) bool {
	end, isClosed := bytes.CutSuffix(end, []byte("}\n"))
	if len(end) == 0 {
		return isClosed
	}

	attrs, hasAttrs := bytes.CutPrefix(end, []byte(`,"attrs":`))
	return isClosed && hasAttrs && json.Valid(attrs)
}

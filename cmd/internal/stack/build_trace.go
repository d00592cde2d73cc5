package stack

import (
	"fmt"
	"io"

	"google.golang.org/protobuf/encoding/protowire"
)

// buildTrace prints the progress of a build. BuildKit sends it as messages of its control API (StatusResponse). This
// type decodes only the steps and the output of their programs.
type buildTrace struct {
	out   io.Writer
	begun map[string]bool // steps, by digest
}

// Field numbers in BuildKit's messages.
const (
	statusVertexes, statusLogs              = 1, 3
	vertexDigest, vertexName, vertexStarted = 1, 3, 5
	vertexError, logText                    = 7, 4
)

// show prints what is new in a message, and ignores fields that it does not know.
func (b *buildTrace) show(message []byte) {
	eachField(message, func(field protowire.Number, part []byte) {
		switch field {
		case statusVertexes:
			text := map[protowire.Number]string{}
			eachField(part, func(field protowire.Number, value []byte) { text[field] = string(value) })
			if _, started := text[vertexStarted]; started && !b.begun[text[vertexDigest]] {
				b.begun[text[vertexDigest]] = true
				fmt.Fprintln(b.out, text[vertexName])
			}
			if problem := text[vertexError]; problem != "" {
				fmt.Fprintln(b.out, problem)
			}
		case statusLogs:
			eachField(part, func(field protowire.Number, value []byte) {
				if field == logText {
					_, _ = b.out.Write(value)
				}
			})
		}
	})
}

// eachField calls do for the fields of a message that are bytes, strings or messages.
func eachField(message []byte, do func(protowire.Number, []byte)) {
	for len(message) > 0 {
		field, kind, n := protowire.ConsumeTag(message)
		if n < 0 {
			return
		}
		message = message[n:]
		size := protowire.ConsumeFieldValue(field, kind, message)
		if size < 0 {
			return
		}
		if kind == protowire.BytesType {
			value, _ := protowire.ConsumeBytes(message)
			do(field, value)
		}
		message = message[size:]
	}
}

package image

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"strings"

	"github.com/charmbracelet/x/ansi"
	"github.com/docker/docker/api/types/build"
	"github.com/docker/docker/pkg/jsonmessage"
	"google.golang.org/protobuf/encoding/protowire"

	"github.com/meshswarm/meshswarm/cmd/internal/output"
)

// buildProgress prints the engine's messages and returns the image's ID. A terminal also shows how far a pull is.
func buildProgress(body io.Reader, out io.Writer) (id string, err error) {
	trace, bar := buildTrace{out: out, begun: map[string]bool{}}, false
	for in := json.NewDecoder(body); ; {
		var m jsonmessage.JSONMessage
		err := in.Decode(&m)
		if bar {
			fmt.Fprint(output.Unfiltered(out), "\r\x1b[K")
		}
		var step []byte
		var made build.Result
		bar = false
		switch {
		case errors.Is(err, io.EOF) && id != "":
			return id, nil
		case err != nil:
			return "", fmt.Errorf("the node has not finished the build: %w", err)
		case m.Error != nil:
			return "", errors.New(strings.TrimSpace(plainText(m.Error.Message)))
		case m.Aux != nil && m.ID == "moby.buildkit.trace" && json.Unmarshal(*m.Aux, &step) == nil:
			trace.show(step)
		case m.Aux != nil && json.Unmarshal(*m.Aux, &made) == nil:
			id = cmp.Or(made.ID, id)
		case m.Progress != nil && m.Progress.Total > 0:
			bar = output.IsTerminal(out)
			if bar {
				fmt.Fprintf(out, "%s: %s %d%%", m.ID, m.Status, 100*m.Progress.Current/m.Progress.Total)
			}
		case m.Status != "":
			fmt.Fprintln(out, strings.TrimPrefix(m.ID+": "+m.Status, ": "))
		default:
			fmt.Fprint(out, plainText(m.Stream))
		}
	}
}

// plainText removes colours and cursor movements from the output of a step. The program's streams escape what is left.
func plainText(text string) string {
	return strings.NewReplacer("\r\n", "\n", "\r", "\n").Replace(ansi.Strip(text))
}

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
					fmt.Fprint(b.out, plainText(string(value)))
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

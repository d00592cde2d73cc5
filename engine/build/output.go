package build

import (
	"bytes"
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/distribution/reference"
	"github.com/docker/docker/pkg/jsonmessage"
	"github.com/opencontainers/go-digest"

	"github.com/meshswarm/meshswarm/engine/build/dockerfile"
)

const (
	// maxStall is how long a client may leave its answer unread, while other builds wait.
	maxStall = 5 * time.Minute
	// maxLine is where a line of a command is broken.
	maxLine = 16 << 10
	// The error of a step has the last tailLines of its output, each cut at tailWidth characters.
	tailLines, tailWidth = 10, 500
	// minMasked is the length of the shortest text that is masked. Masks of shorter ones would reveal them.
	minMasked = 4
)

// output is the answer to a build: Docker's stream of JSON messages. A write that fails ends the request's context.
type output struct {
	w   http.ResponseWriter
	req *request
}

func newOutput(w http.ResponseWriter, req *request) *output {
	w.Header().Set("Content-Type", "application/json")
	return &output{w, req}
}

func (o *output) send(m jsonmessage.JSONMessage) {
	control := http.NewResponseController(o.w)
	_ = control.SetWriteDeadline(time.Now().Add(maxStall))
	_ = json.NewEncoder(o.w).Encode(m)
	_ = control.Flush()
	_ = control.SetWriteDeadline(time.Time{})
}

// progress sends a message unless the client wants only the result.
func (o *output) progress(m jsonmessage.JSONMessage) {
	if !o.req.quiet {
		o.send(m)
	}
}

func (o *output) print(line string) { o.progress(jsonmessage.JSONMessage{Stream: line + "\n"}) }

// finish ends the answer with the image or the error.
func (o *output) finish(image digest.Digest, err error) {
	if err != nil {
		text := err.Error()
		if _, hasLine := errors.AsType[*dockerfile.Error](err); hasLine {
			text = o.req.name + ":" + text
		}
		//lint:ignore SA1019 clients of older versions of the API read only ErrorMessage
		o.send(jsonmessage.JSONMessage{Error: &jsonmessage.JSONError{Message: text}, ErrorMessage: text})
		return
	}
	o.send(jsonmessage.JSONMessage{Aux: new(json.RawMessage(fmt.Sprintf(`{"ID":%q}`, image)))})
	if o.req.quiet {
		o.send(jsonmessage.JSONMessage{Stream: image.String() + "\n"})
	} else if o.req.classic {
		o.print("Successfully built " + image.Encoded()[:12])
		for _, tag := range o.req.tags {
			o.print("Successfully tagged " + reference.FamiliarString(tag))
		}
	}
}

// commandLog passes the output of a command on by lines, with the values of secrets masked.
type commandLog struct {
	print func(line string)
	// masked are the lines of all secrets, the longest first.
	masked [][]byte

	mu      sync.Mutex
	pending []byte
	tail    []string
}

func newCommandLog(secrets map[string][]byte, print func(string)) *commandLog {
	l := &commandLog{print: print}
	for _, value := range secrets {
		for line := range bytes.FieldsFuncSeq(value, func(r rune) bool { return r == '\n' || r == '\r' }) {
			line = bytes.TrimSpace(line)
			if len(line) >= minMasked {
				l.masked = append(l.masked, line)
			}
		}
	}
	slices.SortFunc(l.masked, func(a, b []byte) int { return cmp.Compare(len(b), len(a)) })
	return l
}

// Write implements io.Writer. A carriage return ends a line, too: progress bars have no other end.
func (l *commandLog) Write(p []byte) (int, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.pending = append(l.pending, p...)
	if end := bytes.LastIndexAny(l.pending, "\r\n") + 1; end > 0 {
		l.emit(l.mask(l.pending[:end]))
		l.pending = slices.Delete(l.pending, 0, end)
	}
	keep := 0 // what may be the beginning of a secret
	if len(l.masked) > 0 {
		keep = len(l.masked[0])
	}
	if len(l.pending) > maxLine+keep {
		l.pending = l.mask(l.pending)
		end := max(0, len(l.pending)-keep)
		l.emit(l.pending[:end])
		l.pending = slices.Delete(l.pending, 0, end)
	}
	return len(p), nil
}

func (l *commandLog) mask(text []byte) []byte {
	for _, secret := range l.masked {
		text = bytes.ReplaceAll(text, secret, []byte("****"))
	}
	return text
}

// emit prints the lines of a text that are not empty, indented.
func (l *commandLog) emit(text []byte) {
	var lines []string
	for line := range strings.FieldsFuncSeq(string(text), func(r rune) bool { return r == '\n' || r == '\r' }) {
		lines = append(lines, "  "+line)
	}
	if len(lines) > 0 {
		l.print(strings.Join(lines, "\n"))
		l.tail = append(l.tail, lines[max(0, len(lines)-tailLines):]...)
		l.tail = l.tail[max(0, len(l.tail)-tailLines):]
	}
}

// end prints the rest, and adds the last lines to the command's error, which may be nil.
func (l *commandLog) end(err error) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.emit(l.mask(l.pending))
	l.pending = nil
	if err == nil {
		return nil
	}
	var text strings.Builder
	text.WriteString(string(l.mask([]byte(err.Error()))))
	for _, line := range l.tail {
		text.WriteString(fmt.Sprintf("\n%.*s", tailWidth, line))
	}
	return maskedError{text.String(), err}
}

// maskedError has the text of its cause without secrets.
type maskedError struct {
	text  string
	cause error
}

func (e maskedError) Error() string { return e.text }

// Is compares the cause. There is no Unwrap, which would give out its text.
func (e maskedError) Is(target error) bool { return errors.Is(e.cause, target) }

package service

import (
	"bytes"
	"cmp"
	"fmt"
	"io"
	"strconv"
	"strings"

	"github.com/docker/cli/cli/command/formatter"
	"github.com/docker/docker/pkg/jsonmessage"

	"github.com/meshswarm/meshswarm/agent/logs"
)

const (
	// logSeparator is between the name of a line's task and its text.
	logSeparator = "    | "
	// maxLabels limits the names that are remembered.
	maxLabels = 4096
)

// lineFormat prints the lines of a search as `docker service logs` does, and adds the number of their deploy. The
// number follows the node's name without a space, so that the text stays in the same field for scripts.
type lineFormat struct {
	o         *logsOptions
	slotWidth int
	// aligned pads each name to the longest one so far, for the different services of a stack.
	aligned bool

	width  int
	labels map[*logs.Source]string
	// open is the source of a partial line that was printed last, and stream its stream.
	open   *logs.Source
	stream logs.Stream
}

// append is logview.Printer.Format.
func (f *lineFormat) append(to []byte, l logs.Line) []byte {
	continues := f.open != nil && *f.open == *l.Source && f.stream == l.Stream
	if f.open != nil && !continues && !f.o.raw {
		to = append(to, '\n')
	}
	if !continues {
		to = f.appendPrefix(to, l)
	}
	f.open, f.stream = nil, l.Stream
	if l.Partial && f.o.Grep == "" { // with --grep, the rest of the line may not follow
		f.open = l.Source
		return append(to, l.Text...)
	}
	if !f.o.raw {
		l.Text = bytes.TrimSuffix(l.Text, []byte("\r")) // of a terminal
	}
	return append(append(to, l.Text...), '\n')
}

func (f *lineFormat) appendPrefix(to []byte, l logs.Line) []byte {
	switch {
	case f.o.timestamps:
		to = append(l.Time.UTC().AppendFormat(to, jsonmessage.RFC3339NanoFixed), ' ')
	case f.o.Grep != "" && !f.o.raw: // a line without its neighbors says little without its time
		to = l.Time.Local().AppendFormat(to, "2006-01-02 15:04:05.000 ")
	}
	if f.o.raw {
		return to
	}
	label := f.label(l.Source)
	to = append(to, label...)
	if f.aligned {
		f.width = max(f.width, len(label))
		to = append(to, strings.Repeat(" ", f.width-len(label))...)
	}
	return append(to, logSeparator...)
}

// label returns a name such as "web.1.abc@node1#12".
func (f *lineFormat) label(s *logs.Source) string {
	if label, ok := f.labels[s]; ok {
		return label
	}
	service, node := s.Service, s.Node
	if f.o.noResolve {
		service, node = s.ServiceID, s.NodeID
	}
	label := service + "." + cmp.Or(s.Hook, strconv.Itoa(s.Slot))
	switch {
	case f.o.noTaskIDs:
	case f.o.noTrunc:
		label += "." + s.Task
	default:
		label += "." + formatter.TruncateID(s.Task)
	}
	label += "@" + node
	if s.Deploy != 0 {
		label += fmt.Sprintf("#%d", s.Deploy)
	}
	label += strings.Repeat(" ", max(0, f.slotWidth-digits(s.Slot)))
	if f.labels == nil || len(f.labels) == maxLabels {
		f.labels = map[*logs.Source]string{}
	}
	f.labels[s] = label
	return label
}

// grepWriter implements --grep for Docker's logs route, which cannot search. It passes on the lines whose text matches.
type grepWriter struct {
	w       io.Writer
	matcher *logs.Matcher
	raw     bool
	line    []byte
}

// Write implements io.Writer.
func (g *grepWriter) Write(data []byte) (int, error) {
	for part := range bytes.Lines(data) {
		g.line = append(g.line, part...)
		if !bytes.HasSuffix(part, []byte("\n")) && len(g.line) < logs.MaxText {
			continue
		}
		if err := g.flush(); err != nil {
			return 0, err
		}
	}
	return len(data), nil
}

func (g *grepWriter) flush() (err error) {
	text := g.line
	if !g.raw {
		_, text, _ = bytes.Cut(text, []byte(logSeparator))
	}
	if g.matcher.Matches(logs.Line{Text: text}) {
		_, err = g.w.Write(g.line)
	}
	g.line = g.line[:0]
	return err
}

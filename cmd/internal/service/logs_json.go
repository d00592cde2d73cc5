package service

import (
	"bytes"
	"encoding/json"

	"github.com/docker/docker/pkg/jsonmessage"

	"github.com/meshswarm/meshswarm/agent/logs"
)

// lineJSON is a line of `logs --format json`. Scripts rely on its fields, which docs/reference/logs.md lists.
type lineJSON struct {
	Time                      string
	Stack, Service, ServiceID string
	Task                      string
	Slot                      int
	Hook                      string
	Deploy                    int
	Node, NodeID              string
	Stream                    string
	Partial                   bool
	Text                      string
}

// appendJSON is logview.Printer.Format.
func (o *logsOptions) appendJSON(to []byte, l logs.Line) []byte {
	if !o.raw {
		l.Text = bytes.TrimSuffix(logs.AppendPlain(nil, l.Text), []byte("\r"))
	}
	s := l.Source
	line := lineJSON{
		Time: l.Time.UTC().Format(jsonmessage.RFC3339NanoFixed), Stack: s.Stack, Service: s.Service,
		ServiceID: s.ServiceID, Task: s.Task, Slot: s.Slot, Hook: s.Hook, Deploy: s.Deploy, Node: s.Node,
		NodeID: s.NodeID, Stream: "stdout", Partial: l.Partial, Text: string(l.Text),
	}
	if l.Stream == logs.Stderr {
		line.Stream = "stderr"
	}
	out := bytes.NewBuffer(to)
	encoder := json.NewEncoder(out)
	encoder.SetEscapeHTML(false)
	_ = encoder.Encode(line) // strings and numbers
	return out.Bytes()
}

package dispatch

import (
	"encoding/json"
	"fmt"
	"strconv"

	"github.com/meshswarm/meshswarm/agent/rpc"
	"github.com/meshswarm/meshswarm/sched/assign"
)

// maxPart is the size after which an update continues in another message: a leader that sends all assignments to many
// nodes at once needs no more memory than this for each.
const maxPart = 256 << 10

// updateEncoder encodes one update of a node's assignments: first the messages that it shares with other nodes, then
// one or more downMessages. It writes their JSON by hand, because the rows are already encoded.
type updateEncoder struct {
	send   func(messages ...[]byte) error
	seq    uint64 // of the last delta sent
	index  uint64
	hashes map[string]uint64
	first  *assign.Update // what the next part begins with; nil after that was sent
	rest   [][]byte       // messages that are sent before the next part

	buf     []byte
	empty   bool   // buf has no section yet
	field   string // of the delta: Set, Remove; "" before the first
	section string // the open map or list, "" for none
}

// encode sends an update in as many messages as it needs. It changes seq.
func (e *updateEncoder) encode(u *assign.Update) error {
	e.index = u.Index
	e.hashes = u.Hashes
	e.first = u
	e.rest = u.Shares
	if err := e.begin(); err != nil {
		return err
	}
	for _, rows := range []struct {
		name    string
		entries [][]byte
	}{
		{"Tasks", u.Set.Tasks},
		{"Networks", u.Set.Networks},
		{"Services", u.Set.Services},
		{"Endpoints", u.Set.Endpoints},
		{"Nodes", u.Set.Nodes},
		{"VolumeSets", u.Set.VolumeSets},
	} {
		for _, row := range rows.entries {
			if err := e.item("Set", rows.name, '{', row); err != nil {
				return err
			}
		}
	}
	for _, rows := range []struct {
		name string
		keys []string
	}{
		{"Tasks", u.Remove.Tasks},
		{"Networks", u.Remove.Networks},
		{"Services", u.Remove.Services},
		{"Endpoints", u.Remove.Endpoints},
		{"Nodes", u.Remove.Nodes},
		{"VolumeSets", u.Remove.VolumeSets},
	} {
		for _, k := range rows.keys {
			key, err := json.Marshal(k)
			if err != nil {
				return fmt.Errorf("encode message: %w", err)
			}
			if err := e.item("Remove", rows.name, '[', key); err != nil {
				return err
			}
		}
	}
	return e.end(lastPart)
}

// The arguments of updateEncoder.end.
const (
	lastPart        = false
	morePartsFollow = true
)

func (e *updateEncoder) begin() error {
	e.seq++
	e.buf = append(e.buf[:0], `{"Delta":{"Seq":`...)
	e.buf = strconv.AppendUint(e.buf, e.seq, 10)
	e.buf = append(e.buf, `,"Index":`...)
	e.buf = strconv.AppendUint(e.buf, e.index, 10)
	if u := e.first; u != nil {
		e.first = nil
		if u.Full {
			e.buf = append(e.buf, `,"Full":true`...)
		}
		if len(u.Shares) > 0 {
			e.buf = strconv.AppendInt(append(e.buf, `,"Shares":`...), int64(len(u.Shares)), 10)
		}
		if len(u.Forget) > 0 {
			forget, err := json.Marshal(u.Forget)
			if err != nil {
				return fmt.Errorf("encode message: %w", err)
			}
			e.buf = append(append(e.buf, `,"Forget":`...), forget...)
		}
	}
	e.field, e.section = "", ""
	e.empty = true
	return nil
}

// item appends one element to a section (such as "Tasks") of a field ("Set" or "Remove"). If the current part is full,
// it sends that part first. open is the section's opening bracket.
func (e *updateEncoder) item(field, section string, open byte, data []byte) error {
	if len(data) > rpc.MaxDown/2 {
		return fmt.Errorf("one object of the assignments takes %d bytes: %w", len(data), rpc.ErrMessageSize)
	}
	if !e.empty && len(e.buf)+len(data) > maxPart {
		if err := e.end(morePartsFollow); err != nil {
			return err
		}
		if err := e.begin(); err != nil {
			return err
		}
	}
	if e.field != field {
		e.closeField()
		e.buf = append(append(append(e.buf, `,"`...), field...), `":{`...)
		e.field, e.empty = field, true
	}
	if e.section != section {
		comma := e.section != ""
		e.closeSection()
		if comma {
			e.buf = append(e.buf, ',')
		}
		e.buf = append(append(append(e.buf, '"'), section...), `":`...)
		e.buf = append(e.buf, open)
		e.section = section
	} else {
		e.buf = append(e.buf, ',')
	}
	e.buf = append(e.buf, data...)
	e.empty = false
	return nil
}

func (e *updateEncoder) closeSection() {
	switch {
	case e.section == "":
	case e.field == "Set":
		e.buf = append(e.buf, '}')
	default:
		e.buf = append(e.buf, ']')
	}
	e.section = ""
}

func (e *updateEncoder) closeField() {
	e.closeSection()
	if e.field != "" {
		e.buf = append(e.buf, '}')
	}
	e.field = ""
}

// end closes the current part and sends it. more tells the node that another part follows.
func (e *updateEncoder) end(more bool) error {
	e.closeField()
	e.buf = append(e.buf, '}')
	if more {
		e.buf = append(e.buf, `,"More":true`...)
	} else if len(e.hashes) > 0 {
		hashes, err := json.Marshal(e.hashes)
		if err != nil {
			return fmt.Errorf("encode message: %w", err)
		}
		e.buf = append(append(e.buf, `,"Hashes":`...), hashes...)
	}
	e.buf = append(e.buf, '}')
	messages := append(e.rest[:len(e.rest):len(e.rest)], e.buf)
	e.rest = nil
	return e.send(messages...)
}

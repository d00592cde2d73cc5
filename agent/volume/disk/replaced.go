package disk

import (
	"crypto/sha256"

	"github.com/meshswarm/meshswarm/agent/snapshot"
)

// maxLastBlocks bounds the memory of a lastBlocks. That many blocks fill a spool.
const maxLastBlocks = maxSpool / snapshot.BlockSize

// blockID names a block of a file. It has the hash of the path, because paths can be long.
type blockID struct {
	path  [sha256.Size]byte
	index int64
}

// position is where a sink is in a sequence of passes, which count from 0.
type position struct {
	pass int
	path [sha256.Size]byte
}

func (p *position) enter(e *snapshot.Entry) { p.path = sha256.Sum256([]byte(e.Path)) }

// lastBlocks is a sink that notes the last pass that sets each block.
type lastBlocks struct {
	position
	passes map[blockID]int
}

func (l *lastBlocks) Entry(e *snapshot.Entry) error {
	l.enter(e)
	return nil
}

func (l *lastBlocks) Block(index int64, _ []byte) error {
	if len(l.passes) < maxLastBlocks {
		l.passes[blockID{l.path, index}] = l.pass
	}
	return nil
}

func (*lastBlocks) Hole(_, _ int64) error { return nil }

func (l *lastBlocks) End() error {
	l.pass++
	return nil
}

// withoutReplaced is a sink that passes on a hole for each block that a later pass sets. It cannot leave the block out:
// a pass has to name one whose length changes.
type withoutReplaced struct {
	snapshot.Sink
	position
	later *lastBlocks
}

func (w *withoutReplaced) Entry(e *snapshot.Entry) error {
	w.enter(e)
	return w.Sink.Entry(e)
}

func (w *withoutReplaced) Block(index int64, data []byte) error {
	if w.later.passes[blockID{w.path, index}] > w.pass {
		return w.Hole(index, 1)
	}
	return w.Sink.Block(index, data)
}

func (w *withoutReplaced) End() error {
	w.pass++
	return w.Sink.End()
}

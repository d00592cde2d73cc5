package compose

import (
	"bytes"
	"runtime/metrics"
)

// The YAML library builds a whole document before its nodes can be counted, and 4 MiB of text can be two million of
// them. It has no limit of its own, and no count of characters tells nodes from the content of a long string. So the
// reader that feeds it stops when the parser has allocated several times what the largest valid file needs.
const (
	// freeText is the part of a file that is parsed in any case. Allocations are measured for the whole process, and
	// ordinary files must not fail because of its other work.
	freeText = 256 << 10
	// maxParseMemory is what the rest may allocate, in bytes.
	maxParseMemory = 96 << 20
)

// parseBudget is a reader that feeds a file to the YAML parser, and fails when the parser has allocated too much.
type parseBudget struct {
	text *bytes.Reader
	// limit is the highest allowed result of allocated; 0 while the free part is read.
	limit    uint64
	exceeded bool
}

// Read implements io.Reader.
func (b *parseBudget) Read(to []byte) (int, error) {
	if b.text.Size()-int64(b.text.Len()) >= freeText {
		if b.limit == 0 {
			b.limit = allocated() + maxParseMemory
		}
		b.exceeded = allocated() > b.limit
		if b.exceeded {
			return 0, errTooLarge
		}
	}
	return b.text.Read(to)
}

// allocated returns the bytes that the process has allocated since its start.
func allocated() uint64 {
	sample := []metrics.Sample{{Name: "/gc/heap/allocs:bytes"}}
	metrics.Read(sample)
	return sample[0].Value.Uint64()
}

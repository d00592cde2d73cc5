package delta

import "github.com/cespare/xxhash/v2"

// A chunk ends where the gear hash of its last 64 bytes begins with cutBits zeros, as in FastCDC. That gives 6 KiB on
// average. Only senders cut, so other values would cost one whole upload, and break nothing.
const (
	minChunk = 2 << 10
	maxChunk = 32 << 10
	cutBits  = 12
)

// gear has a fixed random number for each byte.
var gear = func() (table [256]uint64) {
	for i := range table {
		table[i] = xxhash.Sum64([]byte{byte(i)})
	}
	return table
}()

// chunker finds the ends of the chunks in a stream. The zero value is at the start of a chunk.
type chunker struct {
	size int
	hash uint64
}

// next returns how many bytes of data belong to the current chunk, and whether that ends with them.
func (c *chunker) next(data []byte) (n int, ends bool) {
	size, hash := c.size, c.hash
	for i, b := range data {
		size++
		hash = hash<<1 + gear[b]
		isCut := hash>>(64-cutBits) == 0 && size >= minChunk
		if isCut || size == maxChunk {
			*c = chunker{}
			return i + 1, true
		}
	}

	*c = chunker{size: size, hash: hash}
	return len(data), false
}

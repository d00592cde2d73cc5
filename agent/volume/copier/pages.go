package copier

import (
	"github.com/cespare/xxhash/v2"

	"github.com/meshswarm/meshswarm/agent/snapshot"
)

const (
	// allPages is the mask of a block that is sent whole.
	allPages = 0xff
	// maxPageHashes is enough for 8 GiB of blocks, and takes about 20 MiB.
	maxPageHashes = 1 << 17
)

// pageHashes has the hashes of the pages of blocks that were sent, by the hash of the block. It is a cache: a block
// whose earlier content it lacks is sent whole. A nil one remembers nothing.
type pageHashes map[uint64][snapshot.BlockSize / snapshot.PageSize]uint64

// changed returns the pages in which a block differs from its earlier content, whose hash is old. hash is the hash of
// data. The pages overwrite data.
func (p pageHashes) changed(old, hash uint64, data []byte) (mask byte, pages []byte) {
	if p == nil || len(data) < snapshot.BlockSize {
		return allPages, data
	}
	hashes, known := p[old]
	delete(p, old)
	for other := range p {
		if len(p) < maxPageHashes {
			break
		}
		delete(p, other)
	}
	pages = data[:0]
	for i, was := range hashes {
		page := data[i*snapshot.PageSize:][:snapshot.PageSize]
		hashes[i] = xxhash.Sum64(page)
		if !known || hashes[i] != was {
			mask |= 1 << i
			pages = append(pages, page...)
		}
	}
	p[hash] = hashes
	return mask, pages
}

// send writes the result of changed to out, as a whole block or as a patch.
func send(out snapshot.Sink, index int64, mask byte, pages []byte) error {
	if mask == allPages {
		return out.Block(index, pages)
	}
	return out.(snapshot.Patcher).Patch(index, mask, pages)
}

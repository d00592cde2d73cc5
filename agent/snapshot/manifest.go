package snapshot

import (
	"bufio"
	"bytes"
	"crypto/sha256"
	"io"
	"path"
	"slices"
)

const manifestMagic = "MSVM"

// item is a record of a manifest: an entry, or a block of the last entry. In the changes that a Writer notes, it can
// also be a run of holes.
type item struct {
	entry        *Entry
	index, holes int64
	hash         Hash
	// data takes the place of hash in a block that comes from a pass.
	data []byte
}

type itemWriter struct {
	recordWriter
	body []byte
}

func newItemWriter(w io.Writer) *itemWriter {
	return &itemWriter{w: bufio.NewWriter(w), magic: manifestMagic}
}

func (w *itemWriter) write(it item) error {
	tag := byte(tagHash)
	switch {
	case it.entry != nil:
		tag, w.body = tagEntry, AppendEntry(w.body[:0], it.entry)
	case it.holes > 0:
		tag, w.body = tagHole, appendNumbers(w.body[:0], uint64(it.index), uint64(it.holes))
	default:
		w.body = append(appendNumbers(w.body[:0], uint64(it.index)), it.hash[:]...)
	}
	return w.record(tag, w.body, nil)
}

func newItemReader(r io.Reader) *recordReader {
	return &recordReader{r: bufio.NewReader(r), magic: manifestMagic}
}

// item returns the next item, or io.EOF after the last.
func (r *recordReader) item() (it item, err error) {
	tag, body, err := r.next()
	if err != nil {
		return it, err
	}
	f := fields{rest: body}
	switch tag {
	case tagEnd:
		return it, io.EOF
	case tagEntry:
		it.entry, err = ParseEntry(body)
		return it, err
	case tagHole:
		it.index, it.holes = f.size(), f.size()
	case tagHash:
		it.index, it.hash = f.size(), Hash(f.bytes(sha256.Size))
	default:
		f.bad = true
	}
	return it, f.done()
}

// tree checks that the items of a manifest describe the volumes of a header, and counts them.
type tree struct {
	volumes []Volume
	at      cursor
	// dir is the last entry if that is a directory, else its parent.
	dir         string
	roots       int
	files, size int64
}

func (t *tree) check(it item) error {
	e := it.entry
	if e == nil {
		if it.holes > 0 {
			return damaged("a manifest lists holes")
		}
		t.size += int64(t.at.entry.BlockLen(it.index))
		return t.at.span(it.index, 1)
	}
	parent := path.Dir(e.Path)
	followsPrevious := ComparePaths(t.at.entry.Path, e.Path) < 0
	linksForward := e.Type == HardLink && ComparePaths(e.Link, e.Path) >= 0
	switch {
	case e.Type == Removed, !followsPrevious, linksForward:
		return damaged("%.200q is out of order", e.Path)
	case parent == ".":
		if !slices.ContainsFunc(t.volumes, func(v Volume) bool { return v.Name == e.Path }) {
			return damaged("the header does not list volume %q", e.Path)
		}
		t.roots++
	case parent != t.dir && !Below(t.dir, parent): // the parent must be t.dir or one of its ancestors
		return damaged("%.200q is not in a directory", e.Path)
	}
	t.dir = parent
	if e.Type == Dir {
		t.dir = e.Path
	}
	t.files++
	return t.at.enter(e)
}

func (t *tree) end() error {
	if t.roots != len(t.volumes) {
		return damaged("the manifest has %d of %d volumes", t.roots, len(t.volumes))
	}
	return nil
}

// chunker cuts a stream into blocks at places that depend on the last 64 bytes. So a change in a manifest changes only
// the blocks around it, and the others are neither stored nor sent again.
type chunker struct {
	emit func([]byte) error
	buf  []byte
	sum  uint64
}

func (c *chunker) Write(p []byte) (int, error) {
	for _, b := range p {
		c.buf = append(c.buf, b)
		// A rolling hash, as in Gear: each byte is shifted out after 64 steps. After a minimum of 2 KiB, a block ends
		// where the top 13 bits are zero, which happens about once in 8 KiB.
		c.sum = c.sum<<1 + (uint64(b)+1)*0x9e3779b97f4a7c15
		atBoundary := len(c.buf) >= 2048 && c.sum>>51 == 0
		if atBoundary || len(c.buf) == BlockSize {
			if err := c.flush(); err != nil {
				return 0, err
			}
		}
	}
	return len(p), nil
}

func (c *chunker) flush() error {
	if len(c.buf) == 0 {
		return nil
	}
	full := c.buf
	c.buf = c.buf[:0]
	return c.emit(full)
}

// maxChainBatch is how many blocks of a manifest are read from an off-site store together. They have about 10 KiB each.
const maxChainBatch = 32 * batchSize

// chain is an io.Reader of the concatenated data of blocks. It reads their hashes from another reader.
type chain struct {
	hashes io.Reader
	feed   feed
	// batch is the number of blocks to read next. Off-site it grows, so that a reader that stops early gets little.
	batch  int64
	blocks []block
	err    error
}

func (c *chain) Read(p []byte) (int, error) {
	if len(c.blocks) == 0 && c.err == nil {
		var raw []byte
		raw, c.err = io.ReadAll(io.LimitReader(c.hashes, c.batch*sha256.Size))
		switch {
		case c.err != nil:
		case len(raw) == 0:
			c.err = io.EOF
		case len(raw)%sha256.Size != 0:
			c.err = damaged("the list of a manifest's blocks is cut off")
		default:
			c.blocks, c.err = c.feed.read(splitHashes(raw), openBlock)
		}
		if c.feed.isOffSite {
			c.batch = min(4*c.batch, maxChainBatch)
		}
	}
	if c.err != nil {
		return 0, c.err
	}
	n := copy(p, c.blocks[0].data)
	c.blocks[0].data = c.blocks[0].data[n:]
	if len(c.blocks[0].data) == 0 {
		c.blocks = c.blocks[1:]
	}
	return n, nil
}

func splitHashes(raw []byte) (hashes []Hash) {
	for h := range slices.Chunk(raw, sha256.Size) {
		hashes = append(hashes, Hash(h))
	}
	return hashes
}

func joinHashes(hashes []Hash) (raw []byte) {
	for _, h := range hashes {
		raw = append(raw, h[:]...)
	}
	return raw
}

// openManifest returns a reader of the bytes of a snapshot's manifest.
func openManifest(h *Header, from feed) *chain {
	// The blocks of h.Root contain the hashes of the manifest's blocks.
	hashes := &chain{feed: from, batch: batchSize, hashes: bytes.NewReader(joinHashes(h.Root))}
	return &chain{feed: from, batch: batchSize, hashes: hashes}
}

// walk reads and checks the manifest of a snapshot, and calls visit for each item.
func walk(h *Header, from feed, visit func(item) error) error {
	manifest := openManifest(h, from)
	in, t := newItemReader(manifest), tree{volumes: h.Volumes}
	for {
		it, err := in.item()
		switch {
		case err == io.EOF:
			return t.end()
		case err == io.ErrUnexpectedEOF && manifest.err == io.EOF:
			return damaged("the manifest is cut off")
		case err == nil:
			err = t.check(it)
		}
		if err == nil {
			err = visit(it)
		}
		if err != nil {
			return err
		}
	}
}

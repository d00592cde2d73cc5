package snapshot

import (
	"cmp"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io/fs"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/meshswarm/meshswarm/agent/snapshot/pgwal"
)

// Besides its snapshots, a repository can have PostgreSQL's WAL. A run is the WAL that one holder has read from one
// start of the server, without a gap. It consists of numbered chunks, each with the time at which it was read. A
// snapshot that was taken during a run names the first chunk to replay on top of it.

// Postgres says that a snapshot contains PostgreSQL.
type Postgres struct {
	// Dirs has the paths of the data directories.
	Dirs []string `json:"Dirs"`
	// Other is the path of a file beside them in their volumes that is neither hidden nor empty, if there is one.
	Other string `json:"Other,omitempty"`
	// Empty names some or all of the other volumes that have no such file. It is not stored.
	Empty []string `json:"-"`
}

// WALStart is where the WAL of a snapshot begins.
type WALStart struct {
	Run string `json:"Run"`
	// Index is that of the first chunk that the snapshot may lack.
	Index int64 `json:"Index"`
	// Dir is the path of the data directory. Timeline and SegmentSize give the names of the WAL's files.
	Dir         string `json:"Dir"`
	Timeline    uint32 `json:"Timeline"`
	SegmentSize uint64 `json:"SegmentSize"`
}

func (s *WALStart) valid() bool {
	hasValidPosition := ValidID(s.Run) && s.Index >= 0
	return hasValidPosition && validPath(s.Dir) && pgwal.ValidSegmentSize(s.SegmentSize)
}

// NewRun returns the ID for a run.
func NewRun() string { return randomName(6) }

// Run returns the ID of the run that continues the snapshot, or "".
func (h *Header) Run() string {
	if h.WAL == nil {
		return ""
	}
	return h.WAL.Run
}

// WALPoint is a place in a run: the chunks before Index, of which the last was read at Time. The zero value stands for
// a snapshot without WAL.
type WALPoint struct {
	Index int64     `json:"Index"`
	Time  time.Time `json:"Time"`
}

const (
	// chunkSize limits the WAL in a chunk. An object takes no further chunk beyond walObjectSize.
	chunkSize     = 512 << 10
	walObjectSize = 4 << 20
	maxWALObject  = 2 * walObjectSize
	// A chunk has its index, time and position before its data, and a checksum after it.
	chunkHead, chunkTrailer = 24, 4
)

// chunk is a part of a run. One without data only says that there was no new WAL at its time.
type chunk []byte

func newChunk(index int64, read time.Time, lsn uint64, data []byte) chunk {
	c := binary.BigEndian.AppendUint64(nil, uint64(index))
	c = binary.BigEndian.AppendUint64(c, uint64(read.UnixNano()))
	c = binary.BigEndian.AppendUint64(c, lsn)
	if len(data) > 0 {
		c = compressor().EncodeAll(data, c)
	}
	return binary.BigEndian.AppendUint32(c, crc32.Checksum(c, castagnoli))
}

func (c chunk) valid() bool {
	end := len(c) - chunkTrailer
	if end < chunkHead || crc32.Checksum(c[:end], castagnoli) != binary.BigEndian.Uint32(c[end:]) {
		return false
	}
	return c.index() >= 0 && c.index() < maxSize && c.time().Unix() > 0
}

func (c chunk) index() int64    { return int64(binary.BigEndian.Uint64(c)) }
func (c chunk) time() time.Time { return time.Unix(0, int64(binary.BigEndian.Uint64(c[8:]))).UTC() }
func (c chunk) lsn() uint64     { return binary.BigEndian.Uint64(c[16:]) }
func (c chunk) end() WALPoint   { return WALPoint{c.index() + 1, c.time()} }

func (c chunk) data() ([]byte, error) {
	return decompressor().DecodeAll(c[chunkHead:len(c)-chunkTrailer], nil)
}

// appendChunks appends chunks to dst as they are stored in the object name: each sealed, and preceded by its length.
func (s sealer) appendChunks(dst []byte, chunks []chunk, name string) []byte {
	for _, c := range chunks {
		at := len(dst)
		dst = s.seal(append(dst, 0, 0, 0, 0), c, name)
		binary.BigEndian.PutUint32(dst[at:], uint32(len(dst)-at-4))
	}
	return dst
}

// openChunks returns the chunks of an object up to the first that is torn, damaged or out of order.
func (s sealer) openChunks(stored []byte, name string) (chunks []chunk) {
	for len(stored) >= 4 {
		length := int64(binary.BigEndian.Uint32(stored))
		if length > int64(len(stored)-4) {
			break
		}
		c := chunk(s.open(stored[4:][:length], name))
		if !c.valid() {
			break
		}
		if len(chunks) > 0 && c.index() != chunks[len(chunks)-1].index()+1 {
			break
		}
		chunks = append(chunks, c)
		stored = stored[4+length:]
	}
	return chunks
}

// walObject is a stored sequence of chunks. Its name has the index and the time of the first.
type walObject struct {
	run          string
	first, nanos int64
	size         int64
}

func objectFor(run string, first chunk) walObject {
	return walObject{run: run, first: first.index(), nanos: first.time().UnixNano()}
}

func (o walObject) name() string { return fmt.Sprintf("%s-%d-%d", o.run, o.first, o.nanos) }

func parseWALObject(name string, size int64) (o walObject, ok bool) {
	parts := strings.Split(name, "-")
	if len(parts) != 3 || !ValidID(parts[0]) || size < 0 {
		return o, false
	}
	o.run, o.size = parts[0], min(size, maxWALObject)
	o.first, _ = strconv.ParseInt(parts[1], 10, 64) // the comparison below finds errors
	o.nanos, _ = strconv.ParseInt(parts[2], 10, 64)
	return o, o.name() == name
}

// WAL is the runs that a Source had when it was opened. It is for one goroutine.
type WAL struct {
	src  Source
	runs map[string][]walObject // sorted
	// chunks are those of the object that was read last.
	object walObject
	chunks []chunk
}

// OpenWAL lists the WAL of a Source. It makes no request unless one of the Source's headers has a run.
func OpenWAL(ctx context.Context, src Source, headers []Header) (*WAL, error) {
	if !hasRun(headers) {
		return &WAL{src: src}, nil
	}
	return openWAL(ctx, src)
}

func openWAL(ctx context.Context, src Source) (*WAL, error) {
	objects, err := src.listWAL(ctx)
	if err != nil {
		return nil, fmt.Errorf("list the WAL: %w", err)
	}
	slices.SortFunc(objects, func(a, b walObject) int { return cmp.Compare(a.first, b.first) })
	w := &WAL{src: src, runs: map[string][]walObject{}}
	for _, o := range objects {
		w.runs[o.run] = append(w.runs[o.run], o)
	}
	return w, nil
}

// read returns the valid chunks of an object. One that was removed meanwhile has none.
func (w *WAL) read(ctx context.Context, o walObject) ([]chunk, error) {
	if o != w.object {
		chunks, err := w.src.readWAL(ctx, o)
		if err != nil && !errors.Is(err, fs.ErrNotExist) && !errors.Is(err, ErrDamaged) {
			return nil, fmt.Errorf("read the WAL: %w", err)
		}
		if len(chunks) > 0 && chunks[0].index() != o.first {
			chunks = nil
		}
		w.object, w.chunks = o, chunks
	}
	return w.chunks, nil
}

// from returns the chunk of a run with an index, and those that follow it in its object. There may be none.
func (w *WAL) from(ctx context.Context, run string, index int64) ([]chunk, error) {
	for _, o := range slices.Backward(w.runs[run]) {
		if o.first <= index {
			chunks, err := w.read(ctx, o)
			return chunks[min(index-o.first, int64(len(chunks))):], err
		}
	}
	return nil, nil
}

// last returns the point after the last chunk of a run that was read until a time. A zero time is no limit.
func (w *WAL) last(ctx context.Context, run string, until time.Time) (WALPoint, error) {
	inTime := func(t time.Time) bool { return until.IsZero() || !t.After(until) }
	for _, o := range slices.Backward(w.runs[run]) {
		if !inTime(time.Unix(0, o.nanos)) {
			continue
		}
		chunks, err := w.read(ctx, o)
		if err != nil {
			return WALPoint{}, err
		}
		for _, c := range slices.Backward(chunks) {
			if inTime(c.time()) {
				return c.end(), nil
			}
		}
	}
	return WALPoint{}, nil
}

// Reach returns the point to which the WAL can advance a snapshot, but not beyond until, unless that is zero. The
// result is zero if the WAL adds nothing. Reach reads only the end of the run; Overlay finds earlier damage.
func (w *WAL) Reach(ctx context.Context, h *Header, until time.Time) (WALPoint, error) {
	objects := w.runs[h.Run()]
	if len(objects) == 0 || objects[0].first > h.WAL.Index {
		return WALPoint{}, nil
	}
	end, err := w.last(ctx, h.WAL.Run, until)
	if end.Index <= h.WAL.Index || !end.Time.After(h.Time) {
		return WALPoint{}, err
	}
	return end, err
}

// Reaches returns the Reach of those of a Source's snapshots that its WAL takes further, by their IDs.
func Reaches(ctx context.Context, src Source, headers []Header, until time.Time) (map[string]WALPoint, error) {
	w, err := OpenWAL(ctx, src, headers)
	points := map[string]WALPoint{}
	for i := 0; i < len(headers) && err == nil; i++ {
		var point WALPoint
		point, err = w.Reach(ctx, &headers[i], until)
		if point.Index > 0 {
			points[headers[i].ID] = point
		}
	}
	return points, err
}

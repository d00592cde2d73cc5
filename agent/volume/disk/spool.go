package disk

import (
	"bufio"
	"cmp"
	"context"
	"io"
	"os"

	"github.com/klauspost/compress/s2"

	"github.com/meshswarm/meshswarm/agent/snapshot"
	"github.com/meshswarm/meshswarm/agent/volume/copier"
)

// maxSpool is how many bytes of blocks the passes before the pause may put into a spool.
const maxSpool = 2 << 30

// spool buffers a capture's passes in a file, so that a pause never waits for the sink. The copier's base already
// includes these passes, and the sink receives them in flush.
type spool struct {
	copier *process
	sink   snapshot.Sink
	file   *os.File
	// size is where the last whole pass ends, and limit the size up to which scanBeside adds passes.
	size, limit int64
	// second is where the first pass ends.
	second int64
}

func newSpool(p *process, sink snapshot.Sink) (*spool, error) {
	file, err := p.tempFile(diskOnly)
	return &spool{copier: p, sink: sink, file: file, limit: min(maxSpool, freeSpace(p.dir)/4)}, err
}

func (s *spool) close() { _ = s.file.Close() }

// scan adds a pass, or nothing if it fails.
func (s *spool) scan(ctx context.Context, r copier.Request) (copier.Result, error) {
	r.Spool = true
	result, err := s.copier.scanTo(ctx, r, s.file, nil)
	if err != nil {
		return result, cmp.Or(s.truncate(s.size), err)
	}
	s.size, err = s.file.Seek(0, io.SeekCurrent) // the copier has moved it
	s.second = cmp.Or(s.second, s.size)
	return result, err
}

// scanBeside makes a pass while the writers run. A pass that does not fit into the spool goes to the sink directly.
func (s *spool) scanBeside(ctx context.Context, r copier.Request) (copier.Result, error) {
	if room := s.limit - s.size; room > 0 {
		limited := r
		limited.Limit = room
		if result, err := s.scan(ctx, limited); result.Sent <= room {
			return result, err
		}
	}
	if err := s.flush(); err != nil {
		return copier.Result{}, err
	}
	return s.copier.scan(ctx, r, into(s.sink))
}

// flush gives all passes to the sink, without the blocks that a later one replaces.
func (s *spool) flush() error {
	later := &lastBlocks{passes: map[blockID]int{}, position: position{pass: 1}}
	if err := s.decode(s.second, later); err != nil {
		return err
	}
	if err := s.decode(0, &withoutReplaced{Sink: s.sink, later: later}); err != nil {
		return err
	}
	s.second = 0
	return s.truncate(0)
}

// decode gives sink the passes from an offset on.
func (s *spool) decode(from int64, sink snapshot.Sink) error {
	// The buffer grows as needed. By default it starts at 1 MiB, even for a volume that has not changed.
	const firstBuffer = 1 << 10
	compressed := io.NewSectionReader(s.file, from, s.size-from)
	passes := bufio.NewReader(s2.NewReader(compressed, s2.ReaderAllocBlock(firstBuffer)))
	for {
		if _, err := passes.Peek(1); err == io.EOF {
			return nil
		}
		if err := snapshot.Decode(passes, sink); err != nil {
			return err
		}
	}
}

func (s *spool) truncate(size int64) error {
	s.size = size
	_, err := s.file.Seek(size, io.SeekStart)
	return cmp.Or(err, s.file.Truncate(size))
}

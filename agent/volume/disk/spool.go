package disk

import (
	"bufio"
	"cmp"
	"context"
	"fmt"
	"io"
	"os"
	"syscall"

	"github.com/klauspost/compress/s2"

	"github.com/meshswarm/meshswarm/agent/snapshot"
	"github.com/meshswarm/meshswarm/agent/volume/copier"
)

// maxSpool is how many bytes of blocks the passes before the pause may put into a spool.
const maxSpool = 2 << 30

// spool buffers a capture's passes in a file, so that a pause never waits for the sink. The copier's base already
// includes these passes, and the sink receives them in flush. A spool without a sink keeps all passes, for merge.
type spool struct {
	copier *process
	sink   snapshot.Sink
	file   *os.File
	// size is where the last whole pass ends, and limit the size up to which scanBeside adds passes.
	size, limit int64
	// ends has the end of each pass.
	ends []int64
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
	return result, s.endPass(err)
}

// scanWhileRoom is scan for a pass of any size. It fails before the disk is full.
func (s *spool) scanWhileRoom(ctx context.Context, r copier.Request) (copier.Result, error) {
	r.Spool = true
	result, err := s.copier.scan(ctx, r, func(pass io.Reader) error {
		for {
			if _, err := io.CopyN(s.file, pass, spaceStride); err == io.EOF {
				return nil
			} else if err != nil {
				return err
			}

			if room(s.copier.dir) <= 0 {
				return fmt.Errorf("%w: the node's disk has no room for the compressed files", syscall.ENOSPC)
			}
		}
	})
	return result, s.endPass(err)
}

// endPass keeps what was just written as a pass, or removes it if its scan has failed.
func (s *spool) endPass(scanErr error) (err error) {
	if scanErr != nil {
		return cmp.Or(s.truncate(s.size), scanErr)
	}

	s.size, err = s.file.Seek(0, io.SeekCurrent) // the copier has moved it
	s.ends = append(s.ends, s.size)
	return err
}

// scanBeside makes a pass while the writers run. A pass that does not fit into the spool goes to the sink directly.
func (s *spool) scanBeside(ctx context.Context, r copier.Request) (copier.Result, error) {
	if s.sink == nil {
		return s.scanWhileRoom(ctx, r)
	}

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
	if len(s.ends) == 0 {
		return nil
	}

	later := &lastBlocks{passes: map[blockID]int{}, pass: 1}
	if err := s.decode(s.ends[0], later); err != nil {
		return err
	}
	if err := s.decode(0, &withoutReplaced{Sink: s.sink, later: later}); err != nil {
		return err
	}
	s.ends = nil
	return s.truncate(0)
}

// merge gives sink one pass with the result of all passes over a volume.
func (s *spool) merge(volume string, sink snapshot.Sink) error {
	var passes []io.Reader
	var start int64
	for _, end := range s.ends {
		passes = append(passes, s.section(start, end))
		start = end
	}
	return snapshot.Merge(passes, []snapshot.Volume{{Name: volume}}, sink)
}

// section returns the uncompressed passes between two offsets.
func (s *spool) section(start, end int64) io.Reader {
	// The buffer grows as needed. By default it starts at 1 MiB, even for a volume that has not changed.
	const firstBuffer = 1 << 10
	return s2.NewReader(io.NewSectionReader(s.file, start, end-start), s2.ReaderAllocBlock(firstBuffer))
}

// decode gives sink the passes from an offset on.
func (s *spool) decode(from int64, sink snapshot.Sink) error {
	passes := bufio.NewReader(s.section(from, s.size))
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

package disk

import (
	"bufio"
	"cmp"
	"context"
	"io"
	"os"

	"github.com/klauspost/compress/s2"

	"github.com/meshswarm/meshswarm/agent/internal/disk/copier"
	"github.com/meshswarm/meshswarm/internal/snapshot"
)

// maxSpool is how many bytes of blocks the passes beside the writers may put into a spool.
const maxSpool = 2 << 30

// spool is a file with the passes that a copier's base has, and its sink has not got yet.
type spool struct {
	copier *process
	sink   snapshot.Sink
	file   *os.File
	// size is where the last whole pass ends, and limit the size up to which scanBeside adds passes.
	size, limit int64
}

func newSpool(p *process, sink snapshot.Sink) (*spool, error) {
	file, err := p.tempFile(false)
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
	return result, err
}

// scanBeside makes a pass beside the writers. One that does not fit goes to the sink directly.
func (s *spool) scanBeside(ctx context.Context) (copier.Result, error) {
	if room := s.limit - s.size; room > 0 {
		if r, err := s.scan(ctx, copier.Request{Limit: room}); r.Sent <= room {
			return r, err
		}
	}
	if err := s.flush(); err != nil {
		return copier.Result{}, err
	}
	return s.copier.scan(ctx, copier.Request{}, into(s.sink))
}

// flush gives all passes to the sink.
func (s *spool) flush() error {
	passes := bufio.NewReader(s2.NewReader(io.NewSectionReader(s.file, 0, s.size)))
	for {
		if _, err := passes.Peek(1); err == io.EOF {
			return s.truncate(0)
		}
		if err := snapshot.Decode(passes, s.sink); err != nil {
			return err
		}
	}
}

func (s *spool) truncate(size int64) error {
	s.size = size
	_, err := s.file.Seek(size, io.SeekStart)
	return cmp.Or(err, s.file.Truncate(size))
}

package disk

import (
	"context"
	"os"
	"slices"

	"golang.org/x/sys/unix"

	"github.com/meshswarm/meshswarm/agent/volume/copier"
	"github.com/meshswarm/meshswarm/state/reason"
)

// keptBuffer is the size up to which a WALReader keeps its memory for the next batch.
const keptBuffer = 8 << 20

// WALBatch is what PostgreSQL has added to its WAL. Data is valid until the next batch.
type WALBatch struct {
	copier.WAL
	Data []byte
}

// WALReader follows PostgreSQL's WAL through a copier that keeps running. It is for one goroutine.
type WALReader struct {
	copier *process
	shared *os.File // the copier writes each batch there
	buffer []byte
}

// OpenWAL starts a WALReader for volumes. They cannot be removed until it is closed.
func (d *Disk) OpenWAL(ctx context.Context, names []string) (*WALReader, error) {
	fd, err := unix.MemfdCreate("wal", unix.MFD_CLOEXEC)
	if err != nil {
		return nil, reason.Errorf("create a buffer for the WAL: %w", err)
	}
	r := &WALReader{shared: os.NewFile(uintptr(fd), "wal")}
	if r.copier, _, err = d.read(ctx, names); err != nil {
		_ = r.shared.Close()
		return nil, err
	}
	return r, nil
}

// Read returns the new WAL of the server that runs in one of the data directories. An error says why that cannot be
// followed, for users.
func (r *WALReader) Read(ctx context.Context, dirs []string) (b WALBatch, err error) {
	if cap(r.buffer) > keptBuffer {
		r.buffer = nil
		_ = r.shared.Truncate(0) // it only frees memory
	}
	if err := r.copier.request(copier.Request{WAL: dirs}, r.shared); err != nil {
		return b, err
	}
	result, err := r.copier.result(ctx)
	if err != nil {
		return b, err
	}
	r.buffer = slices.Grow(r.buffer[:0], result.WAL.Length)
	b = WALBatch{result.WAL, r.buffer[:result.WAL.Length]}
	_, err = r.shared.ReadAt(b.Data, 0)
	return b, err
}

// Close ends the copier.
func (r *WALReader) Close() {
	r.copier.close()
	_ = r.shared.Close()
}

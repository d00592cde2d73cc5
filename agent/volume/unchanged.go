package volume

import (
	"bytes"
	"context"
	"crypto/sha256"
	"fmt"
	"hash"

	"github.com/meshswarm/meshswarm/agent/snapshot"
)

// isUnchanged reports whether a volume has exactly the files of one of this node's snapshots, and that snapshot is
// intact. A fork would then preserve nothing. The files are compared, because a user may have changed them while the
// node was stopped.
func (s *set) isUnchanged(ctx context.Context, name, id string) bool {
	if id == "" {
		return false
	}
	stored, present := fingerprint{sha256.New()}, fingerprint{sha256.New()}
	err := snapshot.Restore(ctx, s.repository(), id, map[string]string{name: name}, stored)
	if err == nil {
		err = s.n.cfg.Disk.Scan(ctx, []string{name}, present)
	}
	if err != nil {
		s.log.Info("a volume cannot be compared with its final snapshot", "volume", name, "err", err)
		return false
	}
	return bytes.Equal(stored.Sum(nil), present.Sum(nil))
}

// fingerprint is a snapshot.Sink that hashes one pass. It does not distinguish holes from zeros.
type fingerprint struct{ hash.Hash }

func (f fingerprint) Entry(e *snapshot.Entry) error {
	_, err := fmt.Fprintf(f, "entry %q %d %o %d %d %d %d %q %d %d %q\n", e.Path, e.Type, e.Mode, e.UID, e.GID,
		e.ModTime.UnixNano(), e.Size, e.Link, e.Major, e.Minor, e.Xattrs)
	return err
}

func (f fingerprint) Block(index int64, data []byte) error {
	if len(bytes.TrimLeft(data, "\x00")) == 0 {
		return nil
	}
	_, err := fmt.Fprintf(f, "block %d %x\n", index, sha256.Sum256(data))
	return err
}

func (fingerprint) Hole(int64, int64) error { return nil }
func (fingerprint) End() error              { return nil }

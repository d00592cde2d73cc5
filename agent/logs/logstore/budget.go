package logstore

import (
	"cmp"
	"errors"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"

	"golang.org/x/sys/unix"

	"github.com/meshswarm/meshswarm/agent/logs"
	"github.com/meshswarm/meshswarm/internal/filesystem"
)

const (
	defaultSize = 1 << 30
	// maxFiles limits the Store's memory and inodes: each file counts as at least 1/maxFiles of the budget.
	maxFiles = 16384
	// blockSize is the unit in which files take space.
	blockSize = 4 << 10

	// A segment holds this fraction of the budget's size and age.
	segmentsPerSize = 256
	segmentsPerAge  = 30
	minSegment      = 16 << 10
	maxSegment      = 4 << 20

	// maxReserve is the free space below which nothing is written. On a small disk it is a twentieth.
	maxReserve = 512 << 20
	// On a disk that fills up, the Store shrinks down to 1/lastShare of its budget. What remains may explain what
	// happened.
	lastShare = 16

	// separateVersions is how many of a service's versions have a share of their own. Earlier ones share one, so that
	// frequent deploys do not take space from the latest versions.
	separateVersions = 20
)

// ErrDiskFull is the error of a write to a disk that is nearly full.
var ErrDiskFull = errors.New("the disk is nearly full")

// disk is the space of a file system, in bytes.
type disk struct{ size, free int64 }

func diskOf(dir string) (disk, error) {
	var st unix.Statfs_t
	err := filesystem.Stat(dir, &st)
	if errors.Is(err, fs.ErrNotExist) {
		err = filesystem.Stat(filepath.Dir(dir), &st)
	}
	return disk{size: int64(st.Blocks) * int64(st.Bsize), free: int64(st.Bavail) * int64(st.Bsize)}, err
}

func (d disk) reserve() int64 { return min(maxReserve, d.size/20) }

func (s *Store) budget(d disk) int64 {
	switch {
	case s.cfg.Size != 0:
		return max(s.cfg.Size, 0)
	case d.size == 0: // some file systems do not tell
		return defaultSize
	}
	return min(defaultSize, d.size/20)
}

// admit returns the maximum size of a segment, or ErrDiskFull if the disk has too little free space for any write.
func (s *Store) admit() (segmentSize int64, err error) {
	d, err := s.cfg.space(s.cfg.Dir)
	if err != nil {
		return 0, err
	}
	if d.free < d.reserve() {
		return 0, ErrDiskFull
	}
	return min(max(s.budget(d)/segmentsPerSize, minSegment), maxSegment), nil
}

// trim deletes the segments that are too old, and then those that exceed the budget.
func (s *Store) trim() {
	oldest := s.cfg.now().Add(-s.cfg.Age).UnixNano()
	var expired []*segment
	s.mu.Lock()
	for _, seg := range s.segmentsLocked() {
		if seg.Last < oldest && !seg.busy {
			s.dropLocked(seg)
			expired = append(expired, seg)
		}
	}
	s.mu.Unlock()
	for _, seg := range expired {
		s.removeFile(seg)
	}
	s.trimIfFull()
	if _, err := s.admit(); err == nil && errors.Is(s.Failure(), ErrDiskFull) {
		s.noteResult(nil) // without waiting for the next line
	}
}

// trimIfFull deletes segments until the rest fits the budget, and leaves twice the reserve free on the disk.
func (s *Store) trimIfFull() {
	d, err := s.cfg.space(s.cfg.Dir)
	if err != nil {
		return // the next write reports it
	}
	budget := s.budget(d)
	w := weigher{least: max(blockSize, budget/maxFiles)}
	s.mu.Lock()
	used := w.sum(s.segmentsLocked())
	s.mu.Unlock()
	limit := budget
	if d.size != 0 {
		limit = min(budget, max(budget/lastShare, used+d.free-2*d.reserve()))
	}
	for used > limit {
		victim := s.dropVictim(w, limit)
		if victim == nil {
			return
		}
		s.removeFile(victim)
	}
}

// dropVictim takes one segment off the list if the total size exceeds limit, and returns it. It returns nil if the
// total fits, or if the chosen segment is being written: its writer trims again afterwards.
func (s *Store) dropVictim(w weigher, limit int64) *segment {
	s.mu.Lock()
	defer s.mu.Unlock()
	all := s.segmentsLocked()
	if w.sum(all) <= limit {
		return nil
	}
	victim := w.victim(all)
	if victim.busy {
		return nil
	}
	s.dropLocked(victim)
	return victim
}

func (s *Store) segmentsLocked() (all []*segment) {
	for _, sr := range s.series {
		all = append(all, sr.segments...)
	}
	return all
}

func (s *Store) drop(seg *segment) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.dropLocked(seg)
}

func (s *Store) dropLocked(seg *segment) {
	sr := seg.series
	sr.segments = slices.DeleteFunc(sr.segments, func(other *segment) bool { return other == seg })
	s.forgetIfEmptyLocked(sr)
}

func (s *Store) removeFile(seg *segment) {
	if err := os.Remove(s.path(seg.name)); err != nil && !errors.Is(err, fs.ErrNotExist) {
		s.cfg.Logger.Warn("delete old logs", "err", err)
	}
}

// weigher counts segments against the budget. Each one counts as whole blocks, and as no fewer bytes than least.
type weigher struct{ least int64 }

func (w weigher) sum(segments []*segment) (total int64) {
	for _, seg := range segments {
		total += max(w.least, (seg.Size+blockSize-1)/blockSize*blockSize)
	}
	return total
}

// victim returns the segment to delete next: the oldest one of the largest version of the largest service. A large log
// can therefore never displace smaller ones. Protected segments are the exception. Those of a version's earliest crash
// are deleted last, and those of its later crashes only if they take more space than its unprotected segments.
func (w weigher) victim(all []*segment) *segment {
	type service struct {
		kind        logs.Kind
		stack, name string
	}
	ofService := w.largest(groups(all, func(seg *segment) service {
		s := &seg.series.Source
		return service{s.Kind, s.Stack, s.Service}
	}))
	ofVersion := w.largest(versions(ofService))
	var crashes, rest []*segment
	for _, seg := range ofVersion {
		if seg.Protected {
			crashes = append(crashes, seg)
		} else {
			rest = append(rest, seg)
		}
	}
	if len(crashes) == 0 {
		return slices.MinFunc(rest, byAge)
	}
	earliest := slices.MinFunc(crashes, byAge)
	later := slices.DeleteFunc(crashes, func(seg *segment) bool { return seg.series == earliest.series })
	switch {
	case w.sum(later) > w.sum(rest):
		return slices.MinFunc(later, byAge)
	case len(rest) > 0:
		return slices.MinFunc(rest, byAge)
	}
	return earliest
}

// versions groups the segments of a service by version. All versions before the latest separateVersions form one group.
func versions(ofService []*segment) [][]*segment {
	type version struct {
		serviceID string
		number    uint64
	}
	all := groups(ofService, func(seg *segment) version {
		return version{seg.series.Source.ServiceID, seg.series.Source.Version}
	})
	if len(all) <= separateVersions {
		return all
	}
	for _, v := range all {
		slices.SortFunc(v, byAge)
	}
	slices.SortFunc(all, func(a, b []*segment) int { return byAge(b[len(b)-1], a[len(a)-1]) })
	earlier := slices.Concat(all[separateVersions:]...)
	return append(all[:separateVersions], earlier)
}

func groups[K comparable](segments []*segment, key func(*segment) K) [][]*segment {
	byKey := map[K][]*segment{}
	for _, seg := range segments {
		k := key(seg)
		byKey[k] = append(byKey[k], seg)
	}
	return slices.Collect(maps.Values(byKey))
}

// largest returns the group that takes the most space; of equal ones, that with the oldest segment.
func (w weigher) largest(groups [][]*segment) (found []*segment) {
	most := int64(0)
	for _, g := range groups {
		size := w.sum(g)
		if size > most || (size == most && byAge(slices.MinFunc(g, byAge), slices.MinFunc(found, byAge)) < 0) {
			found, most = g, size
		}
	}
	return found
}

func byAge(a, b *segment) int {
	return cmp.Or(cmp.Compare(a.Last, b.Last), cmp.Compare(a.Number, b.Number))
}

package imagestore

import (
	"errors"
	"io"
	"io/fs"
	"os"
	"slices"
	"time"

	"golang.org/x/sys/unix"
)

// Even a copy of the lower layers writes nearly the whole image to the disk. So the next version of an image takes over
// the root file system of an earlier version that no longer runs, and truncates it at the checkpoint. If the earlier
// version is needed again, RootFS rebuilds its file in the same way.

// openingTime is how long a caller of RootFS may take to open the file. Tests change it.
var openingTime = 20 * time.Second

// checkpointRoots returns the paths of the root file systems that have a checkpoint, by its chain. Those of the images
// that were needed longest ago come first.
func (s *Store) checkpointRoots() map[chainID][]string {
	var roots []string
	lastUse := map[string]time.Time{}
	for stem := range s.contents(rootsDir) {
		if last, damaged := s.rootState(stem + rootsSuffix); !damaged {
			roots, lastUse[stem+rootsSuffix] = append(roots, stem+rootsSuffix), last
		}
	}
	slices.SortFunc(roots, func(a, b string) int { return lastUse[a].Compare(lastUse[b]) })
	found := map[chainID][]string{}
	for _, root := range roots {
		f, err := os.Open(root)
		if err != nil {
			continue
		}
		for _, c := range readCheckpoints(f, root) {
			found[c.Chain] = append(found[c.Chain], root)
		}
		f.Close()
	}
	return found
}

func (s *Store) rootState(root string) (lastUse time.Time, damaged bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.rootStateLocked(root)
}

// rootStateLocked returns when a root file system was last asked for, and whether one of its images is damaged.
func (s *Store) rootStateLocked(root string) (lastUse time.Time, damaged bool) {
	for _, e := range s.images {
		if e.root != root {
			continue
		}
		damaged = damaged || e.damaged
		if e.rootAsked.After(lastUse) {
			lastUse = e.rootAsked
		}
	}
	return lastUse, damaged
}

// recycleRoot takes over the first unused file among roots, and resumes the new tree t from that file's checkpoint for
// chain. It returns fs.ErrNotExist if it can take none.
func (s *Store) recycleRoot(t *tree, roots []string, chain chainID) error {
	for _, root := range roots {
		list, err := s.takeIdleRoot(root, chain, t.out.f)
		if errors.Is(err, fs.ErrNotExist) {
			continue
		}
		if err != nil {
			return err
		}
		return t.resumeCheckpoint(list)
	}
	return fs.ErrNotExist
}

// takeIdleRoot is takeRoot for the file of any image that nothing reads, and returns its checkpoints. The last one has
// to be that of the chain, so that the image loses little.
func (s *Store) takeIdleRoot(root string, chain chainID, to *os.File) ([]checkpoint, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	lastUse, _ := s.rootStateLocked(root)
	if s.held[root] > 0 || time.Since(lastUse) < openingTime {
		return nil, fs.ErrNotExist
	}
	from, err := os.OpenFile(root, os.O_RDWR, 0)
	if err != nil {
		return nil, err
	}
	defer from.Close()
	list := readCheckpoints(from, root)
	if len(list) == 0 || list[len(list)-1].Chain != chain {
		return nil, fs.ErrNotExist
	}
	// The kernel grants this lease only if nobody else has the file open, such as a running container.
	if _, err := unix.FcntlInt(from.Fd(), unix.F_SETLEASE, unix.F_WRLCK); err != nil {
		return nil, fs.ErrNotExist
	}
	defer unix.FcntlInt(from.Fd(), unix.F_SETLEASE, unix.F_UNLCK)
	return list, moveRoot(from, to)
}

// copyCheckpoint copies the last file among roots up to its checkpoint for chain, and resumes the new tree t from
// there. It returns fs.ErrNotExist if there is no such file or checkpoint.
func (s *Store) copyCheckpoint(t *tree, roots []string, chain chainID) error {
	if len(roots) == 0 {
		return fs.ErrNotExist
	}
	root := roots[len(roots)-1] // the most likely to be in memory
	op := s.begin()
	defer op.end()
	op.hold(root) // so that nobody takes it
	from, err := os.Open(root)
	if err != nil {
		return err
	}
	defer from.Close()
	list := readCheckpoints(from, root)
	i := slices.IndexFunc(list, func(c checkpoint) bool { return c.Chain == chain })
	if i < 0 { // the file has been made again
		return fs.ErrNotExist
	}
	size := int64(list[i].End) * blockSize
	if err := s.room(size); err != nil {
		return err
	}
	if err := copySparse(t.out.f, from, size); err != nil {
		return err
	}
	return t.resumeCheckpoint(list[:i+1])
}

// resumeCheckpoint makes the tree what it was at the last of its file's checkpoints.
func (t *tree) resumeCheckpoint(list []checkpoint) error {
	start, end := int64(list[len(list)-1].Start), int64(list[len(list)-1].End)
	if err := t.out.f.Truncate(end * blockSize); err != nil {
		return err
	}
	if err := t.readInodes(start, end); err != nil {
		return err
	}
	t.out.checkpoints, t.out.next = list, end
	return nil
}

// copySparse copies the beginning of a file with its holes. The kernel shares the blocks where the file system can.
func copySparse(to, from *os.File, size int64) error {
	for at := int64(0); at < size; {
		start, err := from.Seek(at, unix.SEEK_DATA)
		if err != nil {
			return errors.Join(errDamagedRoot, err) // a checkpoint ends with its inodes, and not with a hole
		}
		end, err := from.Seek(start, unix.SEEK_HOLE)
		if err != nil {
			return err
		}
		at = min(end, size)
		if start >= at {
			break
		}
		_, fromErr := from.Seek(start, io.SeekStart)
		_, toErr := to.Seek(start, io.SeekStart)
		if err := errors.Join(fromErr, toErr); err != nil {
			return err
		}
		if _, err := io.CopyN(to, from, at-start); err != nil {
			return err
		}
	}
	return nil
}

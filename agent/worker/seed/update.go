package seed

import (
	"archive/tar"
	"errors"
	"fmt"
	"io"
	"iter"
	"maps"
	"os"
	"slices"
	"syscall"

	"golang.org/x/sys/unix"

	"github.com/meshswarm/meshswarm/state/projectfiles"
)

// Record is what a node has put into a volume.
type Record struct {
	// Files has each entry as it was last written. A task may have changed or removed it since.
	Files Files `json:"files,omitempty"`
	// Offered has the entries of the last seed that were not written, because of a conflict or their group. A user may
	// have copied one into the volume since.
	Offered Files `json:"offered,omitempty"`
	// Interrupted has the seeds of the updates that have begun since, and have not ended.
	Interrupted []Files `json:"interrupted,omitempty"`
}

// Owner is a user and a group, as containers see them.
type Owner struct {
	UID int `json:"uid"`
	GID int `json:"gid"`
}

// Update merges a seed into a volume. It adds, replaces and removes only what no task has changed, and follows
// projectfiles.Merge. Store.Begin must come first, so that a partial update can be repeated or reversed.
type Update struct {
	// Record does not list Seed as interrupted, unless an earlier attempt was.
	Record Record `json:"record"`
	Seed   Files  `json:"seed"`
	// Owner becomes the owner of the entries that are written. If Former is set, Owner also takes over the unchanged
	// entries that belong to Former.
	Owner  Owner  `json:"owner"`
	Former *Owner `json:"former,omitempty"`
	// Unused says that no task has ever had the volume, and Changed that a task has changed it.
	Unused  bool `json:"unused,omitempty"`
	Changed bool `json:"changed,omitempty"`
	// MountPoints are those of the volume's Version.
	MountPoints []string `json:"mount_points,omitempty"`
}

// Result is the outcome of an Update.
type Result struct {
	// Files and Offered replace the whole Record.
	Files   Files `json:"files"`
	Offered Files `json:"offered,omitempty"`
	// Conflicts are the paths that differ in the seed, and were left alone because a task had changed them, too.
	// Logs, databases and caches do not count.
	Conflicts []string `json:"conflicts,omitempty"`
}

// merge is an Update under way.
type merge struct {
	Update
	root   *os.Root
	result Result
	// removed has the paths that the update itself has removed.
	removed map[string]bool
	// have is the volume before the update, and rules says which entries are left alone.
	have  projectfiles.Contents
	rules *projectfiles.Merge
}

// Apply carries out the update in a directory. archive has the entries of Seed, each after its parent.
func (u Update) Apply(dir string, archive io.Reader) (Result, error) {
	root, err := os.OpenRoot(dir)
	if err != nil {
		return Result{}, err
	}
	defer root.Close()
	self, err := root.Open(top)
	if err != nil {
		return Result{}, err
	}
	defer self.Close()
	// The helper of a node that was killed may still be at work.
	if err := retryInterrupted(func() error { return unix.Flock(int(self.Fd()), unix.LOCK_EX) }); err != nil {
		return Result{}, fmt.Errorf("lock the volume: %w", err)
	}
	m := &merge{Update: u, root: root, result: Result{Files: Files{}, Offered: Files{}}, removed: map[string]bool{}}
	if err := root.RemoveAll(staging); err != nil {
		return Result{}, err
	}
	if len(m.Record.Files) == 0 && !m.Unused {
		m.Record.Files = Files{}
		if err := addStamped(m.Record.Files, root, top, m.Seed); err != nil {
			return Result{}, fmt.Errorf("look for the files of earlier seeds: %w", err)
		}
	}
	if m.have, err = m.contents(dir); err != nil {
		return Result{}, fmt.Errorf("look for the files of tasks: %w", err)
	}
	m.rules = projectfiles.NewMerge(m.have, m.Seed)
	if err := m.removeObsolete(); err != nil {
		return Result{}, err
	}
	if err := m.writeAll(tar.NewReader(archive)); err != nil {
		return Result{}, errors.Join(err, root.RemoveAll(staging))
	}
	m.stampLinks()
	slices.Sort(m.result.Conflicts)
	m.result.Conflicts = slices.Compact(m.result.Conflicts)
	return m.result, unix.Syncfs(int(self.Fd()))
}

func retryInterrupted(call func() error) error {
	for {
		if err := call(); !errors.Is(err, unix.EINTR) {
			return err
		}
	}
}

// removeObsolete removes the unchanged entries that the seed no longer has, or has as another kind.
func (m *merge) removeObsolete() error {
	known := Files{}
	for _, files := range m.Record.seeds() {
		maps.Copy(known, files)
	}
	for _, name := range slices.Backward(known.Names()) {
		wanted := m.Seed[name]
		if m.Record.hasOnly(name, wanted.Kind) {
			continue
		}
		found, err := m.look(name)
		if err != nil {
			return err
		}
		if found.Kind == "" || found.Kind == wanted.Kind {
			continue
		}
		if m.rules.Keeps(name) {
			kept := m.have.Sent[name]
			kept.Stray = true
			m.result.Files[name] = kept
			continue
		}
		if !m.isOurs(name, found) {
			if wanted.Kind == "" {
				m.conflict(name)
			}
			continue
		}
		// A directory stays if a task has files in it.
		err = m.root.Remove(name)
		if err != nil && !errors.Is(err, syscall.ENOTEMPTY) {
			return err
		}
		m.removed[name] = err == nil
	}
	return nil
}

// seeds returns all seeds of which the volume may have entries.
func (r Record) seeds() []Files { return append([]Files{r.Files, r.Offered}, r.Interrupted...) }

// hasOnly reports whether no update has written another kind of entry at a path.
func (r Record) hasOnly(name string, kind projectfiles.Kind) bool {
	return !slices.ContainsFunc(r.seeds(), func(files Files) bool {
		return files[name].Kind != "" && files[name].Kind != kind
	})
}

func (m *merge) writeAll(r *tar.Reader) error {
	for left := maps.Clone(m.Seed); ; {
		h, err := r.Next()
		if errors.Is(err, io.EOF) && len(left) == 0 {
			return nil
		} else if errors.Is(err, io.EOF) {
			return io.ErrUnexpectedEOF
		} else if err != nil {
			return err
		}
		name := projectfiles.CleanName(h.Name)
		if wanted, listed := left[name]; !listed || wanted.Kind != projectfiles.EntryOf(h).Kind {
			return fmt.Errorf("the archive differs from its list at %s", name)
		}
		delete(left, name)
		if err := m.mergeEntry(name, h, r); err != nil {
			return fmt.Errorf("write %s: %w", name, err)
		}
	}
}

// mergeEntry brings one entry of the seed into the volume, unless a task has changed what is there.
func (m *merge) mergeEntry(name string, h *tar.Header, content io.Reader) error {
	wanted := m.Seed[name]
	found, err := m.look(name)
	switch {
	case err != nil:
		return err
	case found.SameContent(wanted):
		return m.keep(name, found)
	case m.rules.Holds(name):
		m.hold(name)
		return nil
	case found.Kind == "" && m.wasRemovedByTask(name):
		m.leave(name)
		return nil
	case found.Kind == Directory, found.Kind != "" && !m.isOurs(name, found):
		m.leave(name)
		return nil
	}
	written, err := m.write(name, found, h, content)
	if err == nil && !written {
		m.leave(name)
	}
	return err
}

// look returns what the volume has at a path, with its hash. It does not follow a link in place of a parent.
func (m *merge) look(name string) (Entry, error) {
	for dir := range parents(name) {
		if parent, err := stat(m.root, dir); err != nil || parent.Kind != Directory {
			return Entry{}, err
		}
	}
	found, err := stat(m.root, name)
	if err == nil && found.Kind == File && m.hasKnownSize(name, found.Size) {
		found.Hash, err = hashFile(m.root, name)
	}
	return found, err
}

// hasKnownSize reports whether a file has the size that its path has in some seed. Other files need no hash, which
// spares reading a large database.
func (m *merge) hasKnownSize(name string, size int64) bool {
	return slices.ContainsFunc(append(m.Record.seeds(), m.Seed), func(files Files) bool {
		return files[name].Kind == File && files[name].Size == size
	})
}

// parents yields the directories between the top and a path, from the top down.
func parents(name string) iter.Seq[string] {
	return func(yield func(string) bool) {
		for i := range len(name) {
			if name[i] == '/' && !yield(name[:i]) {
				return
			}
		}
	}
}

// isOurs reports whether an entry of the volume is as an update has written it.
func (m *merge) isOurs(name string, found Entry) bool {
	return m.Unused || slices.ContainsFunc(m.Record.seeds(), func(files Files) bool {
		return found.SameContent(files[name])
	})
}

// wasRemovedByTask reports whether a missing entry was written earlier, and no update can have removed it.
func (m *merge) wasRemovedByTask(name string) bool {
	recorded := m.Record.Files[name]
	if m.Unused || recorded.Kind == "" || m.removed[name] {
		return false
	}
	return !slices.ContainsFunc(m.Record.Interrupted, func(files Files) bool {
		return files[name].Kind != recorded.Kind
	})
}

// leave records that an entry stays as a task has left it. That is a conflict if the seed has changed it, too.
func (m *merge) leave(name string) {
	recorded, wanted := m.Record.Files[name], m.Seed[name]
	if recorded.Kind != "" {
		m.result.Files[name] = recorded
	}
	if recorded.SameContent(wanted) {
		return
	}
	m.conflict(name)
	if wanted.Kind == File {
		m.result.Offered[name] = wanted
	}
}

// hold records that an entry is left alone because of what tasks have written beside it.
func (m *merge) hold(name string) {
	sent, wanted := m.have.Sent[name], m.Seed[name]
	if sent.Kind != "" {
		m.result.Files[name] = sent
	}
	if wanted.Kind == File && wanted.Origin != "" && !sent.SameContent(wanted) {
		m.result.Offered[name] = wanted
	}
}

func (m *merge) conflict(name string) {
	if !m.rules.Yields(name) {
		m.result.Conflicts = append(m.result.Conflicts, name)
	}
}

// keep records an entry that already has the seed's content, and updates its metadata.
func (m *merge) keep(name string, found Entry) error {
	wanted := m.Seed[name]
	wanted.Modified = found.Modified
	m.result.Files[name] = wanted
	recorded, isRecorded := m.Record.Files[name]
	if !recorded.SameContent(wanted) || recorded.Origin != wanted.Origin {
		stamp(m.root, name, name, wanted)
	}
	if !isRecorded && !m.Changed { // the top, which the engine has created
		return m.setMetadata(name, wanted)
	}
	if m.Former != nil && m.belongsTo(name, m.Former.UID) {
		if err := m.chown(name); err != nil {
			return err
		}
	}
	modeDiffers := slices.ContainsFunc(m.Record.seeds(), func(files Files) bool {
		return files[name].Kind == wanted.Kind && files[name].Mode != wanted.Mode
	})
	if modeDiffers {
		return m.chmod(name, wanted)
	}
	return nil
}

func (m *merge) belongsTo(name string, uid int) bool {
	info, err := m.root.Lstat(name)
	return err == nil && int(info.Sys().(*syscall.Stat_t).Uid) == uid
}

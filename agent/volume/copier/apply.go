package copier

import (
	"errors"
	"fmt"
	"os"
	"path"
	"slices"
	"strings"

	"golang.org/x/sys/unix"

	"github.com/meshswarm/meshswarm/agent/snapshot"
	"github.com/meshswarm/meshswarm/engine/owners"
)

const (
	// maxSyncs is how many files of a pass are synced one by one. A larger pass syncs the whole file system, which also
	// waits for what others have written.
	maxSyncs = 200
	// reserve is what a copy leaves free for the volumes that are in use; on a small disk a twentieth.
	reserve = 64 << 20
	// stride is the number of writes after which the applier looks at the free space, and starts the kernel's
	// writeback.
	stride = 64
)

// applier is the Sink that writes new volumes, which nothing else uses. It opens one element of a path at a time and
// follows no symbolic link, so no entry reaches anything outside its volume.
type applier struct {
	rights
	volumes []Volume

	dirs []*openDir // from a volume's root down to the last entry
	// file is the open file of the last entry, while blocks may follow.
	file  *file
	entry snapshot.Entry
	// links are the paths that were made as hard links. If one becomes a file of its own, it starts empty.
	links         map[string]bool
	syncs, writes int
	buf           []byte

	lost      int
	firstLost string
	grave     bool
}

// openDir is a directory, with the time that it gets when the applier leaves it.
type openDir struct {
	file
	path  string
	owner *Owner // nil unless this pass has its entry
}

func newApplier(may rights) *applier {
	return &applier{rights: may, links: map[string]bool{}, buf: make([]byte, snapshot.BlockSize)}
}

func (a *applier) result() Result {
	r := Result{Lost: a.firstLost, Grave: a.grave}
	if a.lost > 1 {
		r.Lost += fmt.Sprintf(", and metadata of %d more files", a.lost-1)
	}
	return r
}

// graveLoss is the argument of lose for more than the owner of a symbolic link, pipe or socket (Result.Grave).
const graveLoss = true

// lose records metadata that this node cannot keep.
func (a *applier) lose(grave bool, format string, args ...any) {
	a.lost++
	isFirstGrave := grave && !a.grave
	if a.lost == 1 || isFirstGrave {
		a.firstLost, a.grave = fmt.Sprintf(format, args...), grave
	}
}

// Entry implements snapshot.Sink.
func (a *applier) Entry(e *snapshot.Entry) error {
	if err := a.finishFile(); err != nil {
		return err
	}
	if err := a.apply(e); err != nil {
		return fmt.Errorf("write %q: %w", e.Path, err)
	}
	return nil
}

func (a *applier) apply(e *snapshot.Entry) error {
	if e.Path == e.Volume() && e.Type == snapshot.Removed {
		return errors.New("the root of a volume cannot be removed")
	} else if e.Path == e.Volume() {
		return a.applyDir(e)
	}
	parent, err := a.enter(path.Dir(e.Path))
	if err != nil {
		return err
	}
	f := &file{dir: parent.fd, name: path.Base(e.Path), fd: -1}
	switch err := unix.Fstatat(f.dir, f.name, &f.stat, unix.AT_SYMLINK_NOFOLLOW); {
	case errors.Is(err, unix.ENOENT):
	case err != nil:
		return err
	case e.Type == snapshot.Dir && f.is(unix.S_IFDIR):
	case e.Type == snapshot.File && f.is(unix.S_IFREG) && !a.links[e.Path]:
	default:
		if err := f.remove(); err != nil {
			return err
		}
	}
	delete(a.links, e.Path)
	switch e.Type {
	case snapshot.Removed:
		return nil
	case snapshot.Dir:
		return a.applyDir(e)
	case snapshot.HardLink:
		a.links[e.Path] = true
		return a.link(f, e)
	case snapshot.File:
		return a.beginFile(f, e)
	case snapshot.Symlink:
		err = unix.Symlinkat(e.Link, f.dir, f.name)
	default:
		if err = f.mknod(e); errors.Is(err, unix.EPERM) && isDevice(e.Type) {
			return a.beginFile(f, e) // an empty file stands for it
		}
	}
	if err != nil {
		return err
	}
	return errors.Join(a.setMetadata(f, e), f.setTime())
}

func (f *file) mknod(e *snapshot.Entry) error {
	for kind, t := range types {
		if t == e.Type {
			return unix.Mknodat(f.dir, f.name, kind|0o600, int(unix.Mkdev(e.Major, e.Minor)))
		}
	}
	return unix.EINVAL
}

func (f *file) remove() error {
	if !f.is(unix.S_IFDIR) {
		return unix.Unlinkat(f.dir, f.name, 0)
	}
	root, err := os.OpenRoot(path.Dir(f.path()))
	if err != nil {
		return err
	}
	defer root.Close()
	return root.RemoveAll(f.name)
}

func openDirectory(dir int, name string) (int, error) {
	fd, err := unix.Openat(dir, name, unix.O_RDONLY|unix.O_DIRECTORY|unix.O_NOFOLLOW|unix.O_CLOEXEC, 0)
	if errors.Is(err, unix.ENOTDIR) || errors.Is(err, unix.ELOOP) {
		err = fmt.Errorf("%q is a symbolic link or a file, not a directory", name)
	}
	return fd, err
}

// enter makes a directory the last of a.dirs. It creates those on the way that are missing.
func (a *applier) enter(dir string) (*openDir, error) {
	if err := a.leave(dir); err != nil {
		return nil, err
	}
	for _, name := range strings.Split(dir, "/")[len(a.dirs):] {
		d := &openDir{dir: unix.AT_FDCWD, path: name}
		if len(a.dirs) > 0 {
			parent := a.dirs[len(a.dirs)-1]
			d.dir, d.name, d.path = parent.fd, name, parent.path+"/"+name
			if err := unix.Mkdirat(d.dir, name, 0o755); err != nil && !errors.Is(err, unix.EEXIST) {
				return nil, err
			}
		} else if i := slices.IndexFunc(a.volumes, func(v Volume) bool { return v.Name == name }); i >= 0 {
			d.name = a.volumes[i].Dir + "/."
			if err := a.volumes[i].makeStage(); err != nil {
				return nil, err
			}
		} else {
			return nil, fmt.Errorf("there is no volume %s", name)
		}
		var err error
		if d.fd, err = openDirectory(d.dir, d.name); err != nil {
			return nil, err
		}
		a.dirs = append(a.dirs, d)
		if err := unix.Fstat(d.fd, &d.stat); err != nil {
			return nil, err
		}
	}
	return a.dirs[len(a.dirs)-1], nil
}

// leave closes the directories that do not lead to dir, and gives them back their times.
func (a *applier) leave(dir string) error {
	for len(a.dirs) > 0 {
		d := a.dirs[len(a.dirs)-1]
		if d.path == dir || snapshot.Below(dir, d.path) {
			break
		}
		a.dirs = a.dirs[:len(a.dirs)-1]
		if err := errors.Join(d.setTime(), a.sync(d.fd), unix.Close(d.fd)); err != nil {
			return fmt.Errorf("write %q: %w", d.path, err)
		}
	}
	return nil
}

func (a *applier) applyDir(e *snapshot.Entry) error {
	d, err := a.enter(e.Path)
	if err != nil {
		return err
	}
	d.owner = &Owner{e.UID, e.GID}
	return a.setMetadata(&d.file, e)
}

func (a *applier) link(f *file, e *snapshot.Entry) error {
	dir, err := openDirectory(a.dirs[0].fd, ".")
	names := strings.Split(e.Link, "/")[1:]
	for ; err == nil && len(names) > 1; names = names[1:] {
		above := dir
		dir, err = openDirectory(above, names[0])
		_ = unix.Close(above)
	}
	if err == nil {
		defer unix.Close(dir)
		err = unix.Linkat(dir, names[0], f.dir, f.name, 0)
	}
	if err != nil {
		return fmt.Errorf("link to %q: %w", e.Link, err)
	}
	return nil
}

func (a *applier) beginFile(f *file, e *snapshot.Entry) (err error) {
	f.fd, err = unix.Openat(f.dir, f.name, unix.O_WRONLY|unix.O_CREAT|unix.O_NOFOLLOW|unix.O_CLOEXEC, 0o600)
	if err != nil {
		return err
	}
	a.file, a.entry = f, *e
	a.entry.Xattrs = slices.Clone(e.Xattrs)
	return unix.Ftruncate(f.fd, e.Size)
}

// Block implements snapshot.Sink.
func (a *applier) Block(index int64, data []byte) error {
	return a.write(index*snapshot.BlockSize, data)
}

// Patch implements snapshot.Patcher.
func (a *applier) Patch(index int64, mask byte, pages []byte) error {
	for at := index * snapshot.BlockSize; mask != 0; at += snapshot.PageSize {
		if mask&1 != 0 {
			if err := a.write(at, pages[:snapshot.PageSize]); err != nil {
				return err
			}
			pages = pages[snapshot.PageSize:]
		}
		mask >>= 1
	}
	return nil
}

// write writes data at an offset of the last entry.
func (a *applier) write(at int64, data []byte) error {
	a.writes++
	if a.writes%stride == 0 {
		if err := spare(a.file.fd); err != nil {
			return fmt.Errorf("write %q: %w", a.entry.Path, err)
		}
		_ = unix.SyncFileRange(a.file.fd, 0, 0, unix.SYNC_FILE_RANGE_WRITE) // so little is left for the end
	}
	for len(data) > 0 {
		n, err := unix.Pwrite(a.file.fd, data, at)
		if errors.Is(err, unix.EINTR) {
			continue
		} else if err != nil {
			return fmt.Errorf("write %q: %w", a.entry.Path, err)
		}
		data = data[n:]
		at += int64(n)
	}
	return nil
}

// spare fails if no more than the reserve is free on the disk of a file.
func spare(fd int) error {
	var fs unix.Statfs_t
	if unix.Fstatfs(fd, &fs) != nil {
		return nil
	}
	if keep := min(reserve, fs.Blocks*uint64(fs.Bsize)/20); fs.Bavail*uint64(fs.Bsize) < keep {
		return fmt.Errorf("%w: the last %d MiB of the node's disk stay free", unix.ENOSPC, keep>>20)
	}
	return nil
}

// Hole implements snapshot.Sink.
func (a *applier) Hole(index, count int64) error {
	const punch = unix.FALLOC_FL_PUNCH_HOLE | unix.FALLOC_FL_KEEP_SIZE
	if unix.Fallocate(a.file.fd, punch, index*snapshot.BlockSize, count*snapshot.BlockSize) == nil {
		return nil
	}
	clear(a.buf)
	for at, end := index, index+count; at < end; { // the file system cannot punch holes
		from, to := a.file.extent(at, end)
		for at = from; at < to; at++ {
			if err := a.Block(at, a.buf[:a.entry.BlockLen(at)]); err != nil {
				return err
			}
		}
	}
	return nil
}

// finishFile sets the last file's metadata. Writing would have changed some.
func (a *applier) finishFile() error {
	f := a.file
	a.file = nil
	if f == nil {
		return nil
	}
	if err := errors.Join(a.setMetadata(f, &a.entry), f.setTime(), a.sync(f.fd), unix.Close(f.fd)); err != nil {
		return fmt.Errorf("write %q: %w", a.entry.Path, err)
	}
	return nil
}

func (a *applier) sync(fd int) error {
	a.syncs++
	if a.syncs > maxSyncs {
		return nil
	}
	return unix.Fsync(fd)
}

// End implements snapshot.Sink. What the pass has written is on the disk when it returns.
func (a *applier) End() error {
	if err := errors.Join(a.finishFile(), a.leave("")); err != nil {
		return err
	}
	many := a.syncs > maxSyncs
	a.syncs = 0
	if !many {
		return nil
	}
	for _, v := range a.volumes {
		fd, err := openDirectory(unix.AT_FDCWD, v.Dir+"/.")
		if err == nil {
			err = errors.Join(unix.Syncfs(fd), unix.Close(fd))
		}
		if err != nil {
			return fmt.Errorf("write volume %s to the disk: %w", v.Name, err)
		}
	}
	return nil
}

// makeRoom empties the volumes after they have filled the disk. They are of no use then, and an engine needs some room
// to remove them.
func (a *applier) makeRoom() {
	_ = a.finishFile()
	_ = a.leave("")
	for _, v := range a.volumes {
		entries, _ := os.ReadDir(v.Dir)
		for _, e := range entries {
			_ = os.RemoveAll(path.Join(v.Dir, e.Name()))
		}
	}
}

// setTime gives the file the modification time that f.stat has.
func (f *file) setTime() error {
	return unix.UtimesNanoAt(f.dir, f.name, []unix.Timespec{f.stat.Mtim, f.stat.Mtim}, unix.AT_SYMLINK_NOFOLLOW)
}

// setMetadata sets owner, mode and attributes, in this order: a new owner clears setuid bits and capabilities. It
// notes the time for setTime.
func (a *applier) setMetadata(f *file, e *snapshot.Entry) (err error) {
	if f.stat.Mtim, err = unix.TimeToTimespec(e.ModTime); err != nil {
		return err
	}
	kept := owners.Record{UID: e.UID, GID: e.GID, Mode: e.Mode}
	uid, gid, mode := e.UID, e.GID, e.Mode
	standIn := isDevice(e.Type) && f.fd >= 0
	switch {
	case standIn:
		kept.Device = byte(e.Type)
		kept.Major, kept.Minor = e.Major, e.Minor
		uid, gid, mode = 0, 0, 0o600
	case a.bare && e.Type == snapshot.Dir: // later entries and passes write to it
		mode = owners.Unlocked(mode, unix.S_IFDIR)
	case a.bare && e.Type == snapshot.File:
		mode = owners.Unlocked(mode, unix.S_IFREG)
	}
	if !a.single {
		err := unix.Fchownat(f.dir, f.name, int(uid), int(gid), unix.AT_SYMLINK_NOFOLLOW)
		if errors.Is(err, unix.EINVAL) {
			return fmt.Errorf("its owner %d:%d is outside the range of IDs that containers have on this node "+
				"(/etc/subuid, /etc/subgid)", uid, gid)
		} else if err != nil {
			return fmt.Errorf("give it to %d:%d: %w", uid, gid, err)
		}
	}
	if e.Type != snapshot.Symlink {
		if err := unix.Fchmodat(f.dir, f.name, mode, 0); err != nil {
			return err
		}
	}
	if kept.Xattrs, err = a.setXattrs(f, e.Xattrs); err != nil {
		return err
	}
	needsRecord := a.single || standIn || kept.Xattrs != nil
	if !needsRecord {
		return nil
	}
	err = unix.EPERM // only files and directories can have the attribute
	if f.fd >= 0 && (a.single || rootsAlone(uid, mode)) {
		err = f.setXattr(owners.Attribute, kept.Encode(mode))
	}
	parent := a.dirs[len(a.dirs)-1].owner
	switch {
	case err == nil:
	case standIn:
		a.lose(graveLoss, "the device %.200q", e.Path)
	case kept.Xattrs != nil:
		a.lose(graveLoss, "the attribute %.200q of %.200q", kept.Xattrs[0].Name, e.Path)
	case mode != e.Mode:
		a.lose(graveLoss, "the mode %04o of %.200q", e.Mode, e.Path)
	case f.fd >= 0 && e.UID|e.GID != 0:
		a.lose(graveLoss, "the owner %d:%d of %.200q", e.UID, e.GID, e.Path)
	case f.fd < 0 && parent != nil && *parent != Owner{e.UID, e.GID}:
		a.lose(!graveLoss, "the owner %d:%d of %.200q", e.UID, e.GID, e.Path)
	}
	return nil
}

// setXattrs replaces a file's attributes, and returns those that the kernel has refused.
func (a *applier) setXattrs(f *file, all []snapshot.Xattr) (refused []owners.Xattr, err error) {
	old, err := f.xattrNames(a.buf) // also those that a new file has inherited
	for _, name := range old {
		err = errors.Join(err, f.setXattr(name, nil))
	}
	for _, x := range all {
		if x.Name == owners.Attribute || ofMachine(x.Name) {
			continue
		}
		if a.bare && !strings.HasPrefix(x.Name, "user.") { // an ACL would set the mode, and name the machine's users
			refused = append(refused, owners.Xattr(x))
			continue
		}
		switch failed := f.setXattr(x.Name, append([]byte{}, x.Value...)); failed {
		case nil:
		case unix.EPERM, unix.EINVAL, unix.ENOTSUP, unix.E2BIG, unix.ERANGE:
			refused = append(refused, owners.Xattr(x))
		default:
			return nil, fmt.Errorf("attribute %q: %w", x.Name, failed)
		}
	}
	return refused, err
}

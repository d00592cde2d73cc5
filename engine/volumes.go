package engine

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"syscall"
	"time"

	"github.com/docker/docker/api/types/container"
	"github.com/docker/docker/api/types/filters"
	"github.com/docker/docker/api/types/volume"
	"github.com/docker/docker/errdefs"
	"github.com/docker/docker/volume/service/opts"
	"golang.org/x/sys/unix"

	"github.com/meshswarm/meshswarm/engine/native"
	"github.com/meshswarm/meshswarm/engine/owners"
	"github.com/meshswarm/meshswarm/engine/userns"
	"github.com/meshswarm/meshswarm/internal/durable"
)

// volumes are the volumes of Docker's driver "local": directories on the disk, or in memory.
type volumes struct {
	dir string
	// memory is a directory that is never written to a disk, for volumes of type tmpfs and ramfs.
	memory string
	// realOwners is the RealOwners of new volumes.
	realOwners bool

	mu  sync.Mutex
	all map[string]*vol
}

// OwnerStatus is a key in a volume's Status. Its value is the UID:GID that containers see as the owner of the files, if
// the account has a single user. In gVisor it applies to the files without a record (package owners).
const OwnerStatus = "Owner"

// vol is a volume.
type vol struct {
	volumeRecord
	dir    string // with its files
	stored storedJSON
}

// volumeRecord is what is stored of a volume.
type volumeRecord struct {
	Name      string            `json:"name"`
	Created   time.Time         `json:"created"`
	Labels    map[string]string `json:"labels,omitempty"`
	Options   map[string]string `json:"options,omitempty"`
	Anonymous bool              `json:"anonymous,omitempty"`
	// Limited: it is a tmpfs with a limit, which exists only while a container runs. A volume that 0.6 has created is a
	// directory whatever its options are, because running containers may have that.
	Limited bool `json:"limited,omitempty"`
	// Filled is in stored records of 0.3 or earlier, if the volume had a container. Its services may rely on its owner
	// and mode, so an empty directory of an image does not change those.
	Filled bool `json:"filled,omitempty"`
	// Filling: files are being copied from an image. If that was interrupted, they are removed at the next start.
	Filling bool `json:"filling,omitempty"`
	// RealOwners: its files have the owners of a range of user IDs. Else they may all belong to the account.
	RealOwners bool `json:"real_owners,omitempty"`
	// Ranged: it lacks RealOwners, but containers with a range may have given its files away since.
	Ranged bool `json:"ranged,omitempty"`
	// Owner is the owner of all files as the last writing container saw it, while the account has a single user.
	Owner *owner `json:"owner,omitempty"`
	// Users are the IDs of containers that mount it. Those in the file may be out of date.
	Users []string `json:"users,omitempty"`
}

func (v *volumes) dataDir(r volumeRecord) string {
	if inMemory(r) {
		return filepath.Join(v.memory, r.Name)
	}
	return filepath.Join(v.dir, r.Name, "_data")
}

// createLocked returns the volume of this name, and makes it if there is none.
func (v *volumes) createLocked(r volumeRecord, driver string) (*vol, error) {
	if driver != "" && driver != "local" {
		return nil, errdefs.NotFound(fmt.Errorf("the built-in container engine has no volume driver %q: there is only "+
			"local", driver))
	}
	if x := v.all[r.Name]; x != nil {
		return x, nil
	}
	if !validName.MatchString(r.Name) {
		return nil, errdefs.InvalidParameter(fmt.Errorf("%q includes invalid characters for a local volume name, only "+
			"[a-zA-Z0-9][a-zA-Z0-9_.-] are allowed", r.Name))
	}
	options, err := parseVolumeOptions(r)
	if err != nil {
		return nil, err
	}
	r.Limited = len(options.limits) > 0
	x := &vol{volumeRecord: r, dir: v.dataDir(r)}
	x.Created, x.RealOwners = time.Now().UTC(), v.realOwners
	if err := os.MkdirAll(filepath.Join(v.dir, r.Name), 0o711); err != nil {
		return nil, err
	}
	if err := v.makeDir(x); err != nil {
		return nil, err
	}
	if err := v.saveLocked(x); err != nil {
		return nil, err
	}
	if !inMemory(r) {
		if err := durable.SyncDir(v.dir); err != nil {
			return nil, err
		}
	}
	v.all[r.Name] = x
	return x, nil
}

// makeDir makes the directory of a volume's files, if there is none.
func (v *volumes) makeDir(x *vol) error {
	if !inMemory(x.volumeRecord) {
		return makeDirs(x.dir, 0o755)
	}
	if err := os.Mkdir(v.memory, 0o700); err != nil && !errors.Is(err, fs.ErrExist) {
		return err
	}
	// Every account can make directories there: secrets must not get into another one's.
	info, err := os.Lstat(v.memory)
	if err != nil {
		return err
	}
	s, ok := info.Sys().(*syscall.Stat_t)
	ours := ok && int(s.Uid) == os.Getuid()
	if !ours || !info.IsDir() || info.Mode().Perm() != 0o700 {
		return fmt.Errorf("%s does not belong to this account alone: remove it", v.memory)
	}
	options, _ := parseVolumeOptions(x.volumeRecord) // a stored volume may have any
	return makeDirs(x.dir, options.mode)
}

// makeDirs is os.MkdirAll for directories that containers see: the node's umask does not count.
func makeDirs(dir string, mode uint32) error {
	dir = filepath.Clean(dir)
	if exists(dir) {
		return os.MkdirAll(dir, 0) // only says what is in the way
	}
	if above := filepath.Dir(dir); above != dir {
		if err := makeDirs(above, 0o755); err != nil {
			return err
		}
	}
	var st syscall.Stat_t
	if err := cmp.Or(os.MkdirAll(dir, fs.FileMode(mode)&fs.ModePerm), syscall.Stat(dir, &st)); err != nil {
		return err
	}
	if st.Mode&mode == mode {
		return nil
	}
	return syscall.Chmod(dir, st.Mode&0o7777|mode)
}

// use makes the volume if there is none, and marks it as used by a container.
func (v *volumes) use(
	_ context.Context, name, driver string, options, labels map[string]string, container string, anonymous bool,
) (*vol, error) {
	v.mu.Lock()
	defer v.mu.Unlock()
	x, err := v.createLocked(volumeRecord{Name: name, Options: options, Labels: labels, Anonymous: anonymous}, driver)
	if err != nil {
		return nil, err
	}
	if err := v.makeDir(x); err != nil { // in memory, it is gone after the machine's restart
		return nil, err
	}
	if err := v.endFillingLocked(x); err != nil {
		return nil, err
	}
	if !slices.Contains(x.Users, container) {
		x.Users = append(x.Users, container) // load finds the users again, so this needs no write
	}
	if x.stored == nil { // the last write has failed
		return x, v.saveLocked(x)
	}
	return x, nil
}

// filling says how a directory of an image gets into a volume.
type filling struct {
	// subpath is the directory in the volume; empty: its top.
	subpath string
	// bare: the image's directory has no files, only an owner and a mode.
	bare bool
	copy func(to string) error
	// empty looks into a directory that the account may not read.
	empty func() bool
	// shared reports whether another container may have written to the volume during the copy.
	shared func() bool
}

// fill copies from an image into a volume if that is empty, however often it has been used, as Docker does. A copy that
// fails is removed, unless files of other containers could be among it.
func (v *volumes) fill(x *vol, f filling) error {
	v.mu.Lock()
	defer v.mu.Unlock()
	top, err := os.OpenFile(x.dir, unix.O_PATH, 0)
	if err != nil {
		return err
	}
	defer top.Close()
	to := x.dir
	if f.subpath != "" { // a container can replace it with a link at any time
		fd, err := native.Root(top.Fd()).Open(f.subpath, unix.O_PATH|unix.O_DIRECTORY)
		if err != nil {
			return nil // a file is mounted as it is
		}
		defer unix.Close(fd)
		to = owners.Path(fd)
	}
	entries, err := os.ReadDir(to)
	closed := errors.Is(err, fs.ErrPermission) // a container has given it to its user
	switch {
	case len(entries) > 0:
		return nil
	case f.bare && (x.Filled || closed):
		return nil
	case closed && !f.empty():
		return nil
	case err != nil && !closed:
		return err
	}
	removable := f.subpath == "" && !closed && !f.bare
	x.Filling = removable
	if err := v.saveLocked(x); err != nil {
		x.Filling = false
		return err
	}
	if err = f.copy(to); err == nil && !f.bare {
		err = syncFiles(x.dir) // after a loss of power, they would be empty, and count as complete
	}
	if err != nil && removable && !f.shared() {
		return errors.Join(err, v.emptyLocked(x))
	} else if err != nil {
		err = fmt.Errorf("volume %s may have only some of the image's files: %w", x.Name, err)
	}
	x.Filling = false
	return errors.Join(err, v.saveLocked(x))
}

// adopt calls give for a volume whose files may have no real owners yet, with its directory, its containers, and the
// owner for files without a record. That owner is writer, or if writer is nil, the volume's last Owner. Files that stay
// root's may go to a later writer.
func (v *volumes) adopt(name string, writer *owner, give func(dir string, users []string, to owner) error) error {
	v.mu.Lock()
	defer v.mu.Unlock()
	x := v.all[name]
	if x == nil || x.RealOwners {
		return nil
	}
	if writer == nil && x.Owner == nil { // no container has written it with a single user, but the copier may have
		if _, found, err := owners.Read(x.dir, 0); !found && err == nil {
			return nil
		}
	}
	to := *cmp.Or(writer, x.Owner, &owner{})
	givenAway := func() bool {
		info, err := os.Stat(x.dir)
		return err == nil && int(info.Sys().(*syscall.Stat_t).Uid) != os.Getuid()
	}
	if exists(x.dir) && !givenAway() {
		if err := give(x.dir, x.Users, to); err != nil {
			return err
		}
	}
	x.RealOwners, x.Owner = to.UID != 0 || hasOthersFiles(x.dir), nil
	return v.saveLocked(x)
}

// hasOthersFiles reports whether a directory has anything that is not the account's, or that the account cannot look
// into.
func hasOthersFiles(dir string) (found bool) {
	_ = filepath.Walk(dir, func(_ string, info fs.FileInfo, err error) error {
		if errors.Is(err, fs.ErrNotExist) {
			return nil
		}
		found = err != nil || int(info.Sys().(*syscall.Stat_t).Uid) != os.Getuid()
		if found {
			return filepath.SkipAll
		}
		return nil
	})
	return found
}

// noteOwner records whom a container sees as the owner of the files in its volumes.
func (v *volumes) noteOwner(mounts []container.MountPoint, who owner) (err error) {
	v.mu.Lock()
	defer v.mu.Unlock()
	for _, m := range mounts {
		x := v.all[m.Name]
		if x == nil || !m.RW {
			continue
		}
		if x.Owner == nil || *x.Owner != who {
			x.Owner = &who
			err = errors.Join(err, v.saveLocked(x))
		}
	}
	return err
}

// endFillingLocked removes half a copy of an image's files. It keeps the files of a volume that has a container, which
// may have written them: in a record stored by 0.3, Filling can be stale after a loss of power.
func (v *volumes) endFillingLocked(x *vol) error {
	if !x.Filling {
		return nil
	}
	if len(x.Users) == 0 {
		if err := v.emptyLocked(x); err != nil {
			return fmt.Errorf("remove half a copy from volume %s: %w", x.Name, err)
		}
	}
	x.Filling = false
	return v.saveLocked(x)
}

// emptyLocked removes the files of a volume that was not filled completely.
func (v *volumes) emptyLocked(x *vol) error {
	entries, err := os.ReadDir(x.dir)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	for _, e := range entries {
		if err := userns.RemoveAll(filepath.Join(x.dir, e.Name())); err != nil {
			return err
		}
	}
	x.Filling = false
	return v.saveLocked(x)
}

// release marks a volume as not used by a container any more, and removes an anonymous one if that is wanted.
func (v *volumes) release(_ context.Context, name, container string, remove bool) error {
	v.mu.Lock()
	defer v.mu.Unlock()
	x := v.all[name]
	if x == nil {
		return nil
	}
	x.Users = slices.DeleteFunc(x.Users, func(id string) bool { return id == container })
	if remove && x.Anonymous && len(x.Users) == 0 {
		return v.removeLocked(x)
	}
	return nil
}

func (v *volumes) removeLocked(x *vol) error {
	if err := errors.Join(userns.RemoveAll(x.dir), os.RemoveAll(filepath.Join(v.dir, x.Name))); err != nil {
		return err
	}
	delete(v.all, x.Name)
	if inMemory(x.volumeRecord) {
		_ = os.Remove(v.memory) // if it was the last one
	}
	return nil
}

func (x *vol) api() *volume.Volume {
	a := &volume.Volume{
		Name: x.Name, Driver: "local", Mountpoint: x.dir, CreatedAt: x.Created.Format(time.RFC3339), Labels: x.Labels,
		Options: x.Options, Scope: "local",
	}
	if x.Owner != nil {
		a.Status = map[string]any{OwnerStatus: x.Owner.String()}
	}
	return a
}

// Get implements Docker's volume backend.
func (v *volumes) Get(_ context.Context, name string, _ ...opts.GetOption) (*volume.Volume, error) {
	v.mu.Lock()
	defer v.mu.Unlock()
	if x := v.all[name]; x != nil {
		return x.api(), nil
	}
	return nil, errdefs.NotFound(fmt.Errorf("get %s: no such volume", name))
}

// List implements Docker's volume backend.
func (v *volumes) List(_ context.Context, f filters.Args) ([]*volume.Volume, []string, error) {
	v.mu.Lock()
	defer v.mu.Unlock()
	out := []*volume.Volume{}
	for _, name := range slices.Sorted(maps.Keys(v.all)) {
		x := v.all[name]
		wanted := f.Match("name", name) &&
			f.MatchKVList("label", x.Labels) &&
			f.ExactMatch("driver", "local") &&
			is(f, "dangling", len(x.Users) == 0)
		if wanted {
			out = append(out, x.api())
		}
	}
	return out, nil, nil
}

// Create implements Docker's volume backend.
func (v *volumes) Create(_ context.Context, name, driver string, o ...opts.CreateOption) (*volume.Volume, error) {
	var c opts.CreateConfig
	for _, set := range o {
		set(&c)
	}
	r := volumeRecord{Name: name, Labels: c.Labels, Options: c.Options}
	if name == "" {
		r.Name, r.Anonymous = newID(), true
	}
	v.mu.Lock()
	defer v.mu.Unlock()
	if from := c.Options[RenameOption]; from != "" {
		return v.renameLocked(from, name, c.Labels)
	}
	x, err := v.createLocked(r, driver)
	if err != nil {
		return nil, err
	}
	return x.api(), nil
}

// Remove implements Docker's volume backend.
func (v *volumes) Remove(_ context.Context, name string, o ...opts.RemoveOption) error {
	var c opts.RemoveConfig
	for _, set := range o {
		set(&c)
	}
	v.mu.Lock()
	defer v.mu.Unlock()
	x := v.all[name]
	switch {
	case x == nil && c.PurgeOnError:
		return nil
	case x == nil:
		return errdefs.NotFound(fmt.Errorf("get %s: no such volume", name))
	case len(x.Users) > 0:
		return errdefs.Conflict(fmt.Errorf("remove %s: volume is in use - [%s]", name, strings.Join(x.Users, ", ")))
	}
	return v.removeLocked(x)
}

// Prune implements Docker's volume backend: unused anonymous volumes, and all unused ones with the filter all.
func (v *volumes) Prune(_ context.Context, f filters.Args) (*volume.PruneReport, error) {
	v.mu.Lock()
	defer v.mu.Unlock()
	all, err := f.GetBoolOrDefault("all", false)
	if err != nil {
		return nil, errdefs.InvalidParameter(err)
	}
	out := &volume.PruneReport{}
	for _, name := range slices.Sorted(maps.Keys(v.all)) {
		x := v.all[name]
		prunable := len(x.Users) == 0 && (x.Anonymous || all)
		if !prunable || !selects(f, x.Labels, x.Created) {
			continue
		}
		size := sizeOf(x.dir)
		if err := v.removeLocked(x); err != nil {
			return out, err
		}
		out.VolumesDeleted = append(out.VolumesDeleted, name)
		out.SpaceReclaimed += uint64(size)
	}
	return out, nil
}

// usage lists all volumes with their sizes.
func (v *volumes) usage() []*volume.Volume {
	v.mu.Lock()
	var out []*volume.Volume
	for _, x := range v.all {
		a := x.api()
		a.UsageData = &volume.UsageData{RefCount: int64(len(x.Users))}
		out = append(out, a)
	}
	v.mu.Unlock()
	for _, a := range out {
		a.UsageData.Size = sizeOf(a.Mountpoint)
	}
	return out
}

package engine

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/docker/docker/api/types/volume"
	"github.com/docker/docker/errdefs"
	"golang.org/x/sys/unix"

	"github.com/meshswarm/meshswarm/internal/durable"
	"github.com/meshswarm/meshswarm/internal/jsonfile"
)

// volumeFile, in a volume's directory, has its record.
const volumeFile = "volume.json"

// openVolumes reads the volumes in a directory. users maps a volume's name to the IDs of the containers that mount it.
// A volume that cannot be read is only logged.
func openVolumes(dir string, realOwners bool, users map[string][]string, log *slog.Logger) (*volumes, error) {
	v := &volumes{dir: dir, memory: memoryDir(dir), realOwners: realOwners, all: map[string]*vol{}}
	if err := os.MkdirAll(dir, 0o711); err != nil {
		return nil, err
	}
	entries, err := os.ReadDir(dir)
	if err != nil {
		return nil, err
	}
	for _, e := range entries {
		if !validName.MatchString(e.Name()) || e.Type().IsRegular() { // lost+found, for example
			continue
		}
		if err := v.load(e.Name(), users[e.Name()], log); err != nil {
			log.Error("open the volume in "+filepath.Join(dir, e.Name()), "err", err)
		}
	}
	return v, nil
}

// load adds the volume in the directory name, if there is one. It may add the volume and still return an error.
func (v *volumes) load(name string, users []string, log *slog.Logger) (err error) {
	x, path := &vol{}, filepath.Join(v.dir, name, volumeFile)
	removeTemporary(filepath.Dir(path))
	if x.stored, err = os.ReadFile(path); err == nil {
		err = json.Unmarshal(x.stored, &x.volumeRecord)
	}
	if err == nil && x.Name != name {
		err = errors.New("it does not describe this volume")
	}
	if errors.Is(err, fs.ErrNotExist) && len(users) == 0 {
		_ = syscall.Rmdir(v.dataDir(volumeRecord{Name: name})) // if it is empty, a creation did not finish
	}
	if err != nil {
		if !errors.Is(err, fs.ErrNotExist) {
			log.Error("read "+path, "err", err)
		}
		x = v.recover(name)
		if x == nil {
			_ = os.Remove(path)
			_ = syscall.Rmdir(filepath.Dir(path))
			return nil
		}
		err = jsonfile.SetAside(path)
	}
	// The containers decide: the record may name some that are lost, or lack some. That alone needs no write.
	before := x.volumeRecord
	x.Users = users
	x.dir, v.all[name] = v.dataDir(x.volumeRecord), x
	if x.Ranged && !v.realOwners { // the last moment at which a closed directory means another user
		x.RealOwners = x.RealOwners || hasOthersFiles(x.dir)
	}
	x.Ranged = v.realOwners && !x.RealOwners
	if err != nil {
		return err
	}
	if x.stored == nil || x.RealOwners != before.RealOwners || x.Ranged != before.Ranged {
		err = v.saveLocked(x)
	}
	return errors.Join(err, v.endFillingLocked(x))
}

// recover describes a volume without a record by its files; nil if it has none. The volume is not anonymous, so no
// container's removal takes it along, and its files keep their owners.
func (v *volumes) recover(name string) *vol {
	for _, options := range []map[string]string{nil, {"type": "tmpfs"}} {
		r := volumeRecord{Name: name, Options: options, RealOwners: v.realOwners}
		if dir := v.dataDir(r); exists(dir) {
			// Placement compares the ages of volumes with one name, so this one must not look new.
			var s unix.Statx_t
			if unix.Statx(unix.AT_FDCWD, dir, 0, unix.STATX_BTIME, &s) == nil && s.Mask&unix.STATX_BTIME != 0 {
				r.Created = time.Unix(s.Btime.Sec, int64(s.Btime.Nsec)).UTC()
			}
			return &vol{volumeRecord: r}
		}
	}
	return nil
}

// saveLocked stores a volume's record, if it has changed. It waits for the disk, unless the files are in memory.
func (v *volumes) saveLocked(x *vol) error {
	write := durable.WriteJSON
	if inMemory(x.volumeRecord) {
		write = jsonfile.Write
	}
	return x.stored.update(filepath.Join(v.dir, x.Name, volumeFile), x.volumeRecord, write)
}

// removeTemporary removes the records that an engine was writing when it was killed.
func removeTemporary(dir string) {
	entries, _ := os.ReadDir(dir)
	for _, e := range entries {
		if strings.HasPrefix(e.Name(), "."+volumeFile+".") || e.Name() == volumeFile+".tmp" {
			_ = os.Remove(filepath.Join(dir, e.Name()))
		}
	}
}

// hasRealOwners reports whether the files of any volume in a directory belong to a range of user IDs. It may
// have to look at all files of some.
func hasRealOwners(dir string) bool {
	entries, _ := os.ReadDir(dir)
	return slices.ContainsFunc(entries, func(e fs.DirEntry) bool {
		var r volumeRecord
		if err := jsonfile.Read(filepath.Join(dir, e.Name(), volumeFile), &r); err != nil {
			return false
		}
		if r.RealOwners {
			return true
		}
		return r.Ranged && hasOthersFiles((&volumes{dir: dir, memory: memoryDir(dir)}).dataDir(r))
	})
}

// syncFiles writes the files in a volume's data directory to the disk, if it has any. The account may not be allowed to
// open them, or that directory.
func syncFiles(dir string) error {
	if entries, err := os.ReadDir(dir); err == nil && len(entries) == 0 {
		return nil
	}
	above, err := os.Open(filepath.Dir(dir))
	if err != nil {
		return err
	}
	defer above.Close()
	return unix.Syncfs(int(above.Fd()))
}

// RenameOption is a driver option that creates a volume by renaming the one that it names. No container may use that
// volume.
const RenameOption = "meshswarm.rename-from"

// renameLocked gives a volume another name and other labels. After a crash between its two steps, load recovers the
// volume under the new name.
func (v *volumes) renameLocked(from, to string, labels map[string]string) (*volume.Volume, error) {
	x := v.all[from]
	switch {
	case x == nil:
		return nil, errdefs.NotFound(fmt.Errorf("get %s: no such volume", from))
	case !validName.MatchString(to) || inMemory(x.volumeRecord):
		return nil, errdefs.InvalidParameter(fmt.Errorf("volume %s cannot be renamed to %q", from, to))
	case v.all[to] != nil || len(x.Users) > 0:
		return nil, errdefs.Conflict(fmt.Errorf("rename %s: it is in use, or %s exists", from, to))
	}
	if err := os.Rename(filepath.Join(v.dir, from), filepath.Join(v.dir, to)); err != nil {
		return nil, err
	}
	delete(v.all, from)
	x.Name = to
	x.Labels = labels
	x.Anonymous = false
	x.dir, v.all[to] = v.dataDir(x.volumeRecord), x
	return x.api(), errors.Join(durable.SyncDir(v.dir), v.saveLocked(x))
}

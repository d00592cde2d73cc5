package archive

import (
	"io/fs"
	"os"
	"path/filepath"
	"syscall"

	"golang.org/x/sys/unix"

	"github.com/meshswarm/meshswarm/engine/owners"
	"github.com/meshswarm/meshswarm/engine/userns"
)

// adoptee is a file in a volume.
type adoptee struct {
	name string
	*syscall.Stat_t
	// record is the file's recorded owner and mode, or its directory's if the file cannot hold a record.
	record   owners.Record
	recorded bool
}

// walkVolume calls do for all files, and for the root directory last.
func walkVolume(ids userns.IDs, do func(adoptee) error) error {
	var root, dir adoptee
	read := func(f *adoptee, mode uint32) (err error) {
		f.record, f.recorded, err = owners.Read(f.name, mode)
		f.record.UID, f.record.GID = ids.Fit(f.record.UID, f.record.GID)
		return err
	}
	err := filepath.Walk("/", func(name string, info fs.FileInfo, err error) error {
		if err != nil {
			return err
		}
		f := adoptee{name: name, Stat_t: info.Sys().(*syscall.Stat_t)}
		if owners.CanKeep(f.Mode) {
			err = read(&f, f.Mode)
			// A record counts for the files of the account, and for those that an interrupted adoption has changed.
			f.recorded = f.recorded && (f.Uid == 0 || f.Uid == f.record.UID)
		} else {
			if dir.name != filepath.Dir(name) {
				dir.name = filepath.Dir(name)
				err = read(&dir, 0)
			}
			f.record, f.recorded = dir.record, dir.recorded && f.Uid == 0
		}
		if name == "/" || err != nil {
			root = f
			return err
		}
		return do(f)
	})
	if err != nil {
		return err
	}
	return do(root)
}

// adopt gives real owners to the files of a volume that was used with a single user. Those with a record get its owner
// and its mode. The others go to one user, unless some of them have real owners already. The root directory changes
// last, and records are removed after that, so that an adoption can continue after an interruption.
func adopt(ids userns.IDs, to Owner) error {
	others := false
	err := walkVolume(ids, func(f adoptee) error {
		hasRealOwner := owners.CanKeep(f.Mode) && !f.recorded && f.Uid != 0
		if hasRealOwner && int(f.Uid) != to.UID {
			others = true
		}
		return nil
	})
	if err != nil {
		return err
	}
	err = walkVolume(ids, func(f adoptee) error {
		if f.name == "/" {
			unix.Sync()
		}
		switch {
		case f.recorded && f.record.Device != 0: // the file stands for a device only while root owns it
			return nil
		case f.recorded:
			return f.applyRecord()
		case others || to.UID == 0:
			return nil
		}
		return os.Lchown(f.name, to.UID, to.GID)
	})
	if err != nil {
		return err
	}
	return walkVolume(ids, func(f adoptee) error {
		if !f.recorded || !owners.CanKeep(f.Mode) {
			return nil
		}
		if f.record.Device != 0 || len(f.record.Xattrs) > 0 { // only the record can hold these
			return nil
		}
		return unix.Lremovexattr(f.name, owners.Attribute)
	})
}

func (f adoptee) applyRecord() error {
	if err := os.Lchown(f.name, int(f.record.UID), int(f.record.GID)); err != nil || !owners.CanKeep(f.Mode) {
		return err
	}
	if f.Mode&unix.S_IFMT == unix.S_IFREG && f.Mode&0o022 != 0 { // whoever can write it may have made up the record
		f.record.Mode &^= unix.S_ISUID | unix.S_ISGID
	}
	return unix.Chmod(f.name, f.record.Mode)
}

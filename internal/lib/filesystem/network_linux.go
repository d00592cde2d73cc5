package filesystem

import (
	"path/filepath"
	"slices"

	"golang.org/x/sys/unix"
)

// The types in statfs(2) that package unix lacks.
const (
	lustreMagic = 0x0bd00bd0
	gpfsMagic   = 0x47504653
	beegfsMagic = 0x19830326
	panfsMagic  = 0xaad7aaea
	gfs2Magic   = 0x01161970
)

// networkTypes lacks FUSE, because its local and remote file systems have the same type.
var networkTypes = []uint32{
	unix.NFS_SUPER_MAGIC, unix.CIFS_SUPER_MAGIC, unix.SMB2_SUPER_MAGIC, unix.CEPH_SUPER_MAGIC, unix.AFS_SUPER_MAGIC,
	unix.AFS_FS_MAGIC, unix.OCFS2_SUPER_MAGIC, lustreMagic, gpfsMagic, beegfsMagic, panfsMagic, gfs2Magic,
}

// OnNetwork reports whether a path, which need not exist, is on a file system that several machines usually share.
func OnNetwork(path string) bool {
	var s unix.Statfs_t
	for unix.Statfs(path, &s) != nil && path != filepath.Dir(path) {
		path = filepath.Dir(path)
	}
	return slices.Contains(networkTypes, uint32(s.Type))
}

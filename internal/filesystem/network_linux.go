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
	vboxsfMagic = 0x786f4256
)

// networkTypes lacks FUSE, because its local and remote file systems have the same type.
var networkTypes = []uint32{
	unix.NFS_SUPER_MAGIC, unix.CIFS_SUPER_MAGIC, unix.SMB2_SUPER_MAGIC, unix.CEPH_SUPER_MAGIC, unix.AFS_SUPER_MAGIC,
	unix.AFS_FS_MAGIC, unix.OCFS2_SUPER_MAGIC, lustreMagic, gpfsMagic, beegfsMagic, panfsMagic, gfs2Magic,
}

// OnNetwork reports whether a path, which need not exist, is on a file system that several machines usually share.
func OnNetwork(path string) bool { return slices.Contains(networkTypes, typeOf(path)) }

// MayBeShared reports whether a path is on a file system whose type does not tell whether other machines see it: FUSE,
// which includes sshfs and virtiofs, or a directory that a virtual machine has from its host.
func MayBeShared(path string) bool {
	return slices.Contains([]uint32{unix.FUSE_SUPER_MAGIC, unix.V9FS_MAGIC, vboxsfMagic}, typeOf(path))
}

// typeOf returns the type of the file system on which a path is, or would be created.
func typeOf(path string) uint32 {
	var s unix.Statfs_t
	for unix.Statfs(path, &s) != nil && path != filepath.Dir(path) {
		path = filepath.Dir(path)
	}
	return uint32(s.Type)
}

package image

import "io/fs"

// sharedInode finds no hard links on Windows, like docker.
func sharedInode(fs.FileInfo) (id [2]uint64, shared bool) { return id, false }

package shim

import (
	"errors"
	"io/fs"
	"os"
	"path"
	"slices"

	"github.com/opencontainers/runtime-spec/specs-go"
)

// The files that Docker's init layer adds to each container, apart from mount points. Programs look for DockerEnv to
// learn that they run in a container, and some choose their data directory by it. As with BuildKit, the steps of builds
// have neither.
const (
	DockerEnv  = ".dockerenv" // an empty file
	Mtab       = "etc/mtab"   // a symbolic link
	MtabTarget = "/proc/mounts"
)

// MissingInitFiles returns those of DockerEnv and Mtab that a container with these files and mounts has yet to get.
func MissingInitFiles(files fs.FS, mounts []specs.Mount) (names []string) {
	if _, err := fs.Lstat(files, DockerEnv); errors.Is(err, fs.ErrNotExist) {
		names = append(names, DockerEnv)
	}

	etc, err := fs.Lstat(files, path.Dir(Mtab))
	if err == nil && etc.IsDir() {
		// A regular file has the mounts of the machine on which the image was made.
		mtab, err := fs.Lstat(files, Mtab)
		if errors.Is(err, fs.ErrNotExist) || (err == nil && mtab.Mode().IsRegular()) {
			names = append(names, Mtab)
		}
	}

	return slices.DeleteFunc(names, func(name string) bool {
		return slices.ContainsFunc(mounts, func(m specs.Mount) bool { return path.Clean(m.Destination) == "/"+name })
	})
}

// addInitFiles creates the MissingInitFiles in the container's root file system, which is mounted at dir. The runtime
// makes that read-only later.
func (s *shim) addInitFiles(dir string) error {
	bundle, err := ReadBundle(s.dir)
	if err != nil {
		return err
	}

	root, err := os.OpenRoot(dir)
	if err != nil {
		return err
	}
	defer root.Close()

	missing := MissingInitFiles(root.FS(), bundle.Mounts)
	if slices.Contains(missing, DockerEnv) {
		if err := root.WriteFile(DockerEnv, nil, 0o755); err != nil {
			return err
		}
	}
	if !slices.Contains(missing, Mtab) {
		return nil
	}

	if err := root.Remove(Mtab); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return root.Symlink(MtabTarget, Mtab)
}

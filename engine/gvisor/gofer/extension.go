package gofer

import (
	"fmt"

	"github.com/opencontainers/runtime-spec/specs-go"
	"golang.org/x/sys/unix"
	"gvisor.dev/gvisor/pkg/lisafs"
	"gvisor.dev/gvisor/pkg/seccomp"
	"gvisor.dev/gvisor/runsc/cmd/sandboxsetup"
	fsgofer "gvisor.dev/gvisor/runsc/gofer/fs"
	"gvisor.dev/gvisor/runsc/gofer/fs/extension"
)

// Annotations of a container whose account has a single user.
const (
	ownerAnnotation  = "meshswarm.gofer.owner"   // UID:GID of Config
	volumeAnnotation = "meshswarm.gofer.volume:" // and a mount's source
)

// Annotate notes in a container's configuration that its owners are recorded, who owns the files without a record, and
// the sources of the mounts that are volumes.
func Annotate(o *specs.Spec, uid, gid uint32, volumes []string) {
	o.Annotations[ownerAnnotation] = fmt.Sprintf("%d:%d", uid, gid)
	for _, source := range volumes {
		o.Annotations[volumeAnnotation+source] = "true"
	}
}

// ConfigOf returns the owners that Annotate has noted. They are Real if it has not been called.
func ConfigOf(o *specs.Spec) (c Config) {
	_, err := fmt.Sscanf(o.Annotations[ownerAnnotation], "%d:%d", &c.UID, &c.GID)
	c.Real = err != nil
	return c
}

// IsVolume reports whether Annotate has noted a mount as a volume.
func IsVolume(o *specs.Spec, m specs.Mount) bool {
	return o.Annotations[volumeAnnotation+m.Source] != ""
}

// Extension serves the mounts of an annotated container in gVisor's own gofer process, with its namespaces, its chroot
// and its filter. It leaves other containers to gVisor's server.
type Extension struct {
	server *server
	// descriptors is /proc/self/fd, which the chroot does not have.
	descriptors int
}

// Name implements extension.Extension.
func (*Extension) Name() string { return "owners" }

// PrepareGofer is called by gVisor before the chroot.
func (e *Extension) PrepareGofer(c extension.GoferPrepareContext) (_ extension.GoferPrepareResult, err error) {
	if config := ConfigOf(c.Spec); !config.Real {
		config.Sockets = true // as with --host-uds=all
		e.server = newServer(config)
		e.descriptors, err = unix.Open(sandboxsetup.ProcFDBindMount, unix.O_PATH|unix.O_DIRECTORY|unix.O_CLOEXEC, 0)
	}
	return extension.GoferPrepareResult{}, err
}

// SeccompRules implements extension.Extension.
func (e *Extension) SeccompRules() seccomp.SyscallRules {
	if e.server == nil {
		return libcRules()
	}
	return extraRules().Add(unix.SYS_FCHDIR, seccomp.PerArg{seccomp.EqualTo(e.descriptors)})
}

// TryHandleMount implements extension.Extension. path is in the chroot.
func (e *Extension) TryHandleMount(
	o *specs.Spec, m *specs.Mount, path string, readOnly bool,
) (lisafs.ConnectionImpl, lisafs.ConnectionOpts, error) {
	options := fsgofer.ConnectionOpts(readOnly)
	if e.server == nil || m == nil {
		return nil, options, nil
	}
	if err := unix.Fchdir(e.descriptors); err != nil {
		return nil, options, err
	}
	source, err := unix.Open(path, pathFlags, 0)
	if err != nil {
		return nil, options, err
	}
	return e.server.mount(Mount{Source: source, ReadOnly: readOnly, Volume: IsVolume(o, *m)}), options, nil
}

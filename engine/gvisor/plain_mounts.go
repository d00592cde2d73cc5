package gvisor

import (
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"

	"github.com/opencontainers/runtime-spec/specs-go"
	"golang.org/x/sys/unix"
	"gvisor.dev/gvisor/runsc/boot/sentryapi"
	"gvisor.dev/gvisor/runsc/specutils"

	"github.com/meshswarm/meshswarm/engine/gvisor/gofer"
	"github.com/meshswarm/meshswarm/engine/gvisor/sentry"
	"github.com/meshswarm/meshswarm/engine/landlock"
	"github.com/meshswarm/meshswarm/engine/shim"
)

// startGofer gives the sentry the container's file systems, and starts the gofer for those of the machine.
func (p *plain) startGofer(log *os.File) (err error) {
	if err := p.openRoot(); err != nil {
		return fmt.Errorf("open the container's files: %w", err)
	}
	if p.hints, err = sentryapi.NewPodMountHints(p.spec); err != nil {
		return err
	}
	served := gofer.ConfigOf(p.spec)
	for _, m := range p.spec.Mounts {
		if !specutils.HasMountConfig(m) {
			continue
		}
		if h := p.hints.FindMount(m.Source); h != nil && h.IsSandboxLocal() { // gVisor's own, with its content on disk
			p.boot.Mounts = append(p.boot.Mounts, specutils.GoferMountConf{Upper: specutils.AnonOverlay})
			err = p.addStore()
		} else {
			err = p.addMount(&served, m)
		}
		if err != nil {
			return fmt.Errorf("mount %s: %w", m.Destination, err)
		}
	}
	if len(served.Mounts) == 0 {
		return nil
	}
	return p.gofer.start(log, landlock.Owners, []string{sentry.GoferName}, served)
}

// openRoot opens the image, and what the container writes above it.
func (p *plain) openRoot() error {
	const root = "dev.gvisor.spec.rootfs."
	image, err := os.Open(p.spec.Annotations[root+"source"])
	if err != nil {
		return err
	}
	p.boot.Lower, p.boot.Written = []int{p.sentry.give(image)}, -1
	p.boot.Mounts = []specutils.GoferMountConf{{Lower: specutils.Erofs}}
	if path := specutils.RootfsTarUpperPath(p.spec); path != "" {
		written, err := os.Open(path)
		if err != nil {
			return err
		}
		p.boot.Written = p.sentry.give(written)
	}
	if p.spec.Root.Readonly {
		return nil
	}
	p.boot.Mounts[0].Upper = specutils.AnonOverlay
	p.boot.Mounts[0].Size = strings.TrimPrefix(p.spec.Annotations[root+"options"], "size=")
	return p.addStore()
}

// addStore gives the sentry a file without a name for the content of an overlay.
func (p *plain) addStore() error {
	f, err := os.CreateTemp(p.boot.Bundle, "store-")
	if err != nil {
		return err
	}
	p.boot.Stores = append(p.boot.Stores, p.sentry.give(f))
	return os.Remove(f.Name())
}

// addMount lets the gofer reach a mount's source, and connects it with the sentry.
func (p *plain) addMount(served *gofer.Config, m specs.Mount) error {
	source, err := p.openSource(m.Source)
	if err != nil {
		return err
	}
	mount := gofer.Mount{
		Source: p.gofer.give(source), ReadOnly: specutils.IsReadonlyMount(m.Options), Volume: gofer.IsVolume(p.spec, m),
	}
	access := landlock.Write
	if mount.ReadOnly {
		access = landlock.Read
	}
	info, err := source.Stat()
	if err := errors.Join(err, p.gofer.rules.Allow(source, access)); err != nil {
		return err
	}
	// Before version 9, Landlock cannot stop a gofer that may use Unix sockets from connecting to the node's socket. So
	// it may use them only if a mount is not a regular file. Most tasks mount only regular files: those in /etc,
	// secrets and configs.
	served.Sockets = served.Sockets || !info.Mode().IsRegular()
	pair, err := unix.Socketpair(unix.AF_UNIX, unix.SOCK_STREAM|unix.SOCK_CLOEXEC, 0)
	if err != nil {
		return err
	}
	mount.Conn = p.gofer.give(os.NewFile(uintptr(pair[0]), "sentry"))
	served.Mounts = append(served.Mounts, mount)
	p.boot.Lower = append(p.boot.Lower, p.sentry.give(os.NewFile(uintptr(pair[1]), "gofer")))
	p.boot.Mounts = append(p.boot.Mounts, specutils.GoferMountConf{Lower: specutils.Lisafs})
	return nil
}

// openSource opens what a mount shows. A subpath is looked up inside its volume, whatever links that has.
func (p *plain) openSource(path string) (*os.File, error) {
	if i := slices.IndexFunc(p.shim.Subpaths, func(s shim.Subpath) bool { return s.To == path }); i >= 0 {
		return p.shim.Subpaths[i].Open()
	}
	return os.OpenFile(path, unix.O_PATH, 0)
}

package engine

import (
	"archive/tar"
	"bytes"
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path"
	"path/filepath"
	"slices"
	"strings"

	"github.com/docker/docker/api/types/container"
	"github.com/docker/docker/errdefs"
	"golang.org/x/sys/unix"

	"github.com/meshswarm/meshswarm/engine/archive"
	"github.com/meshswarm/meshswarm/engine/landlock"
	"github.com/meshswarm/meshswarm/engine/userns"
)

// mountedFiles runs an archive request on the files of a task's sandbox. A sandbox has no root file system, only
// volumes, in which the node puts secrets and configs before the task starts. The request runs with the user IDs of
// containers, so that files can belong to any of those users.
func (cf *containerFiles) mountedFiles(c *ctr, r archive.Request, in io.Reader, out io.Writer) error {
	i := slices.IndexFunc(c.Mounts, func(m container.MountPoint) bool {
		below, err := filepath.Rel(m.Destination, filepath.Clean(r.Path))
		return err == nil && filepath.IsLocal(below) && m.Source != ""
	})
	if i < 0 {
		return errdefs.Conflict(errors.New("the sandbox of a task has no files of its own"))
	}
	m := c.Mounts[i]
	below, err := filepath.Rel(m.Destination, filepath.Clean(r.Path))
	if err != nil {
		return err
	}
	r.Root, r.Path = m.Source, below
	if !cf.runtimes.ids.Single() || r.Do != archive.Write {
		return runArchive(cf.runtimes.ids, r, in, out)
	}
	r.Owner = &archive.Owner{}
	files, copied := io.Pipe()
	found := make(chan []*tar.Header)
	go func() { found <- headers(files) }()
	err = runArchive(cf.runtimes.ids, r, io.TeeReader(in, copied), out)
	_ = copied.Close()
	written := <-found
	if err != nil {
		return err
	}
	return cf.recordSecrets(c, r, written)
}

// recordSecrets records for gVisor the intended owners of the files that a request has written while the account has a
// single user. It keeps the first owner other than root in c.Secrets, as a hint at who should own the task's other
// files.
func (cf *containerFiles) recordSecrets(c *ctr, r archive.Request, written []*tar.Header) error {
	root, err := os.OpenFile(r.Root, unix.O_PATH, 0)
	if err != nil {
		return err
	}
	defer root.Close()
	var first *owner
	for _, h := range written {
		if err := cf.runtimes.recordOwner(root, path.Join(r.Path, path.Join("/", h.Name)), h.Uid, h.Gid); err != nil {
			return err
		}
		if first == nil && h.Uid != 0 {
			first = &owner{uint32(h.Uid), uint32(h.Gid)}
		}
	}
	cf.table.change(c, func() { c.Secrets = cmp.Or(c.Secrets, first) })
	return nil
}

// headers reads an archive to its end, and returns the headers of its regular files and directories.
func headers(r io.Reader) (all []*tar.Header) {
	for files := tar.NewReader(r); ; {
		h, err := files.Next()
		if err != nil {
			break
		}
		if h.Typeflag == tar.TypeReg || h.Typeflag == tar.TypeDir {
			all = append(all, h)
		}
	}
	_, _ = io.Copy(io.Discard, r)
	return all
}

// runArchive runs an archive request on a directory of the machine, in a child process that is root of a user namespace
// with the containers' IDs. Without user namespaces, the child works beneath r.Root.
func runArchive(ids userns.IDs, r archive.Request, in io.Reader, out io.Writer) error {
	r.Beneath = !ids.InNamespace()
	args, err := r.Args()
	if err != nil {
		return err
	}
	cmd := exec.Command("/proc/self/exe", args...)
	cmd.Args[0] = Name
	var failure bytes.Buffer
	cmd.Stdin, cmd.Stdout, cmd.Stderr = in, out, &failure
	if r.Beneath {
		err = startBeneath(cmd, r.Root)
	} else {
		err = ids.Start(cmd)
	}
	if err != nil {
		return err
	}
	if err := cmd.Wait(); err != nil {
		f := &archive.Failure{}
		if json.Unmarshal(failure.Bytes(), f) == nil {
			return f
		}
		return fmt.Errorf("%w: %s", err, strings.TrimSpace(failure.String()))
	}
	return nil
}

// startBeneath starts this program so that it reaches only one directory, where the machine has Landlock.
func startBeneath(cmd *exec.Cmd, dir string) error {
	rules, err := landlock.New(landlock.NoNetwork)
	if errors.Is(err, landlock.ErrNoLandlock) { // the node has UnconfinedRuntime
		return cmd.Start()
	} else if err != nil {
		return err
	}
	if err := errors.Join(rules.AllowProgram(cmd.Path), rules.AllowPaths(landlock.Write, dir)); err != nil {
		return err
	}
	return rules.Start(cmd, landlock.Owners)
}

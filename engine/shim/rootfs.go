package shim

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"strings"

	"golang.org/x/sys/unix"
)

// Native is what a runtime in the machine's kernel (native, crun, runc) needs: a root file system that the kernel can
// mount. It consists of the image's files, and above them, on the disk, what the container has written.
type Native struct {
	// Tree is the directory with the image's files, or with its highest layer; Lower are the others, downwards. Without
	// a Tree there is no overlay.
	Tree  string   `json:"tree"`
	Lower []string `json:"lower,omitempty"`
	// Unpack is the command line by which this program copies them into the directory that is added as its last
	// argument, for systems without overlays.
	Unpack []string `json:"unpack"`
	// HideCgroups hides /sys/fs/cgroup from the runtime. crun refuses to run where both versions of control groups are
	// in use.
	HideCgroups bool `json:"hide_cgroups,omitempty"`
}

// The directories that hold a container's files.
const (
	changesDir = "changes" // above the image's
	workDir    = "work"    // of the overlay
	copyDir    = "copy"    // all files, without overlays
)

// mountRoot mounts a root file system at to: the image's files, and above them what the container with the directory
// dir has written. With volatile, nothing waits for the disk, and the changes cannot be mounted again.
func (n *Native) mountRoot(dir, to string, volatile bool) error {
	overlay := n.overlay(dir, to, volatile)
	if overlay == nil {
		return nil
	}
	files := filepath.Join(dir, copyDir)
	if _, err := os.Stat(files); errors.Is(err, fs.ErrNotExist) {
		if written, _ := os.ReadDir(filepath.Join(dir, changesDir)); len(written) > 0 { // a copy would hide it
			return fmt.Errorf("mount the container's files: %w", overlay)
		}
		fmt.Fprintf(os.Stderr, "no overlay (%v): copying the image's files\n", overlay)
		if err := n.copy(files); err != nil {
			return fmt.Errorf("mount the image's files: %w; copy them: %w", overlay, err)
		}
	}
	if err := unix.Mount(files, to, "", unix.MS_BIND, ""); err != nil {
		return fmt.Errorf("mount the container's files: %w", err)
	}
	return nil
}

// overlay mounts the image's files with the container's changes.
func (n *Native) overlay(dir, to string, volatile bool) error {
	changes := filepath.Join(dir, changesDir)
	work := filepath.Join(dir, workDir)
	if _, err := os.Stat(filepath.Join(dir, copyDir)); err == nil {
		return errors.New("it began without one")
	}
	if n.Tree == "" {
		return errors.New("the file system of the images has no whiteouts")
	}
	if err := os.MkdirAll(work, 0o700); err != nil {
		return err
	}
	if err := os.Mkdir(changes, 0o755); err == nil {
		if err := os.Chmod(changes, 0o755); err != nil { // it is the root directory, whatever the umask
			return err
		}
	} else if !errors.Is(err, fs.ErrExist) {
		return err
	}
	var lower []string // by descriptor: the options have to fit into a page
	for _, layer := range append([]string{n.Tree}, n.Lower...) {
		f, err := os.Open(layer)
		if err != nil {
			return err
		}
		defer f.Close()
		lower = append(lower, fmt.Sprintf("/proc/self/fd/%d", f.Fd()))
	}
	escape := strings.NewReplacer(`\`, `\\`, `:`, `\:`, `,`, `\,`).Replace
	options := fmt.Sprintf("userxattr,lowerdir=%s,upperdir=%s,workdir=%s",
		strings.Join(lower, ":"), escape(changes), escape(work))
	if volatile {
		options += ",volatile"
	}
	if len(options) >= os.Getpagesize() { // the kernel would cut them
		return fmt.Errorf("the image has %d layers", len(lower)-1)
	}
	return unix.Mount("overlay", to, "overlay", 0, options)
}

// copy makes a directory with the image's files. It fills the directory under another name, so an interrupted copy is
// never used.
func (n *Native) copy(to string) error {
	part := to + ".part"
	if err := errors.Join(os.RemoveAll(part), os.Mkdir(part, 0o755)); err != nil {
		return err
	}
	cmd := exec.Command("/proc/self/exe")
	cmd.Args = append(n.Unpack[:len(n.Unpack):len(n.Unpack)], part)
	if out, err := cmd.CombinedOutput(); err != nil {
		return fmt.Errorf("%w: %s", err, lastLine(out))
	}
	return os.Rename(part, to)
}

package imagestore

import (
	"encoding/gob"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"os/exec"
	"path"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"

	"golang.org/x/sys/unix"

	"github.com/meshswarm/meshswarm/engine/userns"
)

// The names (argv[0]) under which this binary runs as a helper, for work that needs the rights of all owners of an
// image's files. The comments give each helper's arguments.
const (
	unpackName  = "meshswarm-unpack"  // ROOT DIR TO
	arrangeName = "meshswarm-arrange" // LAYER; the steps are its input
	joinName    = "meshswarm-join"    // LAYER
	readName    = "meshswarm-read"    // LAYER PATH
	serveName   = "meshswarm-serve"   // the paths are its input
	measureName = "meshswarm-measure" // DIR
)

func init() {
	known, err := work(os.Args, os.Stdin, os.Stdout)
	if !known {
		return
	}
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
	os.Exit(0)
}

// work runs the helper that args[0] names. known is false if args is not the command line of a helper.
func work(args []string, in io.Reader, out io.Writer) (known bool, err error) {
	is := func(name string, count int) bool { return len(args) == 1+count && args[0] == name }
	switch {
	case is(unpackName, 3):
		return true, unpack(args[1], args[2], args[3])
	case is(arrangeName, 1):
		return true, arrange(args[1], in)
	case is(joinName, 1):
		return true, join(args[1], out)
	case is(readName, 2):
		return true, readContent(args[1], args[2], out)
	case is(serveName, 0):
		return true, serveClosed(in, out)
	case is(measureName, 1):
		return true, measure(args[1])
	}
	return false, nil
}

// asOwners runs a helper as root: in this process if that is root, else in a child in a user namespace with these IDs.
func asOwners(ids userns.IDs, in io.Reader, out io.Writer, args ...string) error {
	if os.Getuid() == 0 {
		_, err := work(args, in, out)
		return err
	}
	var text strings.Builder
	cmd := exec.Command("/proc/self/exe")
	cmd.Args = args
	cmd.Stdin = in
	cmd.Stdout = out
	cmd.Stderr = &text
	if err := ids.Start(cmd); err != nil {
		return withoutNamespace(err, in, out, args)
	}
	err := cmd.Wait()
	if err != nil && text.Len() > 0 {
		return errors.New(strings.TrimSpace(text.String()))
	}
	return err
}

// withoutNamespace runs a helper in this process, on a machine that has stopped allowing user namespaces. It refuses
// the helpers that write an image's files. The account can read most images by itself.
func withoutNamespace(refusal error, in io.Reader, out io.Writer, args []string) error {
	if args[0] == arrangeName || args[0] == unpackName {
		return fmt.Errorf("make a user namespace for the image's files: %w", refusal)
	}
	_, err := work(args, in, out)
	if errors.Is(err, fs.ErrPermission) {
		return fmt.Errorf("%w, and there is no user namespace to read it in (%v): remove the image, and pull, load "+
			"or build it again", err, refusal)
	}
	return err
}

// asOwnersReader returns the output of work that reads files, whichever of the account's IDs they belong to.
func asOwnersReader(args ...string) io.ReadCloser {
	r, w := io.Pipe()
	go func() { w.CloseWithError(asOwners(userns.Available(), nil, w, args...)) }()
	return r
}

// currentOwners returns the IDs that this process can chown files to, or nil if it has only its own.
func currentOwners() *userns.IDs {
	if ids := userns.Current(); os.Getuid() == 0 && !ids.Single() {
		return &ids
	}
	return nil
}

// capabilityAttribute holds a program's file capabilities. No other extended attribute of an image's file is kept,
// because overlayfs would act on some of them.
const capabilityAttribute = "security.capability"

// arranging is the state of arrange while it creates the files in a layer's directory.
type arranging struct {
	store  *os.Root
	layer  string // in the store
	owners *userns.IDs
	parent *os.File // the directory of the last step
}

// arrange carries out the steps for a layer's directory, which is in tempDir.
func arrange(dir string, in io.Reader) error {
	var steps []step
	if err := gob.NewDecoder(in).Decode(&steps); err != nil {
		return err
	}
	store, err := os.OpenRoot(filepath.Dir(filepath.Dir(dir)))
	if err != nil {
		return err
	}
	defer store.Close()
	a := &arranging{store: store, layer: path.Join(tempDir, filepath.Base(dir)), owners: currentOwners()}
	defer func() { _ = a.parent.Close() }()
	for _, s := range steps {
		if err := a.at(s, a.create); err != nil {
			return err
		}
	}
	for _, s := range slices.Backward(steps) { // new files change the time of their directory
		if !s.Link && s.Mode != unix.S_IFCHR {
			if err := a.at(s, a.describe); err != nil {
				return err
			}
		}
	}
	_ = os.Remove(filepath.Join(dir, dataDir)) // if it is empty
	return measure(dir)
}

// at calls do with the directory and the name of a step's file.
func (a *arranging) at(s step, do func(s step, parent int, name string) error) (err error) {
	dir, name := path.Split(path.Join(a.layer, s.Path))
	if a.parent == nil || a.parent.Name() != a.store.Name()+"/"+dir {
		_ = a.parent.Close()
		a.parent, err = a.store.Open(dir)
	}
	if err == nil {
		err = do(s, int(a.parent.Fd()), name)
	}
	if err != nil {
		return fmt.Errorf("%.200q: %w", strings.TrimPrefix(s.Path, treeFiles), err)
	}
	return nil
}

func (a *arranging) create(s step, parent int, name string) error {
	switch kind := s.Mode & unix.S_IFMT; {
	case kind == unix.S_IFDIR:
		return unix.Mkdirat(parent, name, 0o700)
	case kind == unix.S_IFLNK:
		return unix.Symlinkat(s.From, parent, name)
	case kind == unix.S_IFIFO:
		return unix.Mkfifoat(parent, name, 0o600)
	case s.Link:
		return a.store.Link(s.From, path.Join(a.layer, s.Path))
	case kind == unix.S_IFREG:
		return unix.Renameat(unix.AT_FDCWD, filepath.Join(a.store.Name(), a.layer, s.From), parent, name)
	}
	err := unix.Mknodat(parent, name, unix.S_IFCHR, 0)
	if errors.Is(err, unix.EPERM) || errors.Is(err, unix.EOPNOTSUPP) { // in an overlay, for example
		return a.store.WriteFile(path.Join(a.layer, flatFile), nil, 0o600)
	}
	return err
}

// describe sets a file's owner, mode, capabilities and time. The owner comes first, because chown clears capabilities
// and the set-ID bits.
func (a *arranging) describe(s step, parent int, name string) error {
	if a.owners != nil {
		uid, gid := a.owners.Fit(s.UID, s.GID)
		if err := unix.Fchownat(parent, name, int(uid), int(gid), unix.AT_SYMLINK_NOFOLLOW); err != nil {
			return ownerError(uid, gid, err)
		}
	}
	if s.Mode&unix.S_IFMT != unix.S_IFLNK {
		if err := unix.Fchmodat(parent, name, s.Mode&0o7777, 0); err != nil {
			return err
		}
	}
	if value := s.Capabilities; value != "" {
		if len(value) == 24 && value[3] == 3 { // of version 3, which names a user of the machine that built the image
			value = value[:3] + "\x02" + value[4:20]
		}
		f, err := a.store.Open(path.Join(a.layer, s.Path))
		if err != nil {
			return err
		}
		if err := errors.Join(setCapabilities(f, value), f.Close()); err != nil {
			return err
		}
	}
	t := unix.Timespec{Sec: s.Time.Unix(), Nsec: int64(s.Time.Nanosecond())}
	return unix.UtimesNanoAt(parent, name, []unix.Timespec{t, t}, unix.AT_SYMLINK_NOFOLLOW)
}

func ownerError(uid, gid uint32, err error) error {
	return fmt.Errorf("give it to user %d and group %d: %w", uid, gid, err)
}

// noteOutside marks the directory of a layer in which an owner is outside of the account's range, and warns.
func (b *stack) noteOutside(dir string, steps []step) error {
	ids := b.s.sharing.IDs
	i := slices.IndexFunc(steps, func(s step) bool { return ids.Lacks(s.UID, s.GID) })
	if i < 0 || ids.Single() || os.Getuid() == 0 {
		return nil
	}
	uid, gid := ids.Fit(steps[i].UID, steps[i].GID)
	b.s.log.Warn(fmt.Sprintf("an image has owners outside of the account's range of IDs: %.200q of %d:%d goes to %d:%d",
		strings.TrimPrefix(steps[i].Path, treeFiles), steps[i].UID, steps[i].GID, uid, gid))
	return os.WriteFile(filepath.Join(dir, outsideFile), nil, 0o600)
}

// HasOutsideOwners reports whether some files in the directories of an image have another owner than the image gives
// them, because that is outside of the account's range. root is from LayerDirs.
func HasOutsideOwners(root string) bool {
	layers, _ := layersOf(root)
	return slices.ContainsFunc(layers, func(dir string) bool { return exists(filepath.Join(dir, outsideFile)) })
}

// setCapabilities gives a program its capabilities. Like Docker, it continues if the file system supports none.
func setCapabilities(f *os.File, value string) error {
	err := unix.Fsetxattr(int(f.Fd()), capabilityAttribute, []byte(value), 0)
	if err != nil && !errors.Is(err, unix.EOPNOTSUPP) {
		return fmt.Errorf("set its capabilities: %w", err)
	}
	return nil
}

// measure writes the sizeFile of a directory.
func measure(dir string) error {
	root, err := os.OpenRoot(dir)
	if err != nil {
		return err
	}
	defer root.Close()
	size, seen := int64(blockSize), map[uint64]bool{} // with that file
	var add func(name string) error
	add = func(name string) error { // fs.WalkDir refuses names that are no UTF-8
		f, err := root.Open(name)
		if err != nil {
			return err
		}
		list, err := f.Readdir(0)
		_ = f.Close()
		for _, info := range list {
			st := info.Sys().(*syscall.Stat_t)
			if !seen[st.Ino] {
				size += st.Blocks * 512
			}
			if info.IsDir() && err == nil {
				err = add(path.Join(name, info.Name()))
			} else if st.Nlink > 1 {
				seen[st.Ino] = true
			}
		}
		return err
	}
	if err := add("."); err != nil {
		return err
	}
	return root.WriteFile(sizeFile, strconv.AppendInt(nil, size+blockSize, 10), 0o600) // and the directory itself
}

// space returns how many bytes of the disk a file or directory of the store takes; 0 if it is gone.
func space(file string) int64 {
	info, err := os.Lstat(file)
	if err != nil {
		return 0
	}
	if !info.IsDir() {
		return info.Sys().(*syscall.Stat_t).Blocks * 512
	}
	data, err := os.ReadFile(filepath.Join(file, sizeFile))
	if errors.Is(err, fs.ErrNotExist) && asOwners(userns.Available(), nil, nil, measureName, file) == nil {
		data, _ = os.ReadFile(filepath.Join(file, sizeFile))
	}
	size, _ := strconv.ParseInt(string(data), 10, 64)
	return size
}

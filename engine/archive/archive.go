// Package archive reads and writes the files of containers from inside, for `docker cp` and `docker export`.
//
// Only a container itself sees its root file system, its mounts and the owners of its files. So the engine runs this
// program in the container: the runtime executes it from an open file, and the image needs nothing for it. There,
// Docker's own package for archives does what it does in Docker. Main is that process; Request is what the engine
// passes to it.
//
// For a step of a build, the process also makes the mounts (step.go), and turns what the step wrote into a layer
// (layer.go).
package archive

import (
	"archive/tar"
	"bufio"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"math"
	"os"
	"os/signal"
	"path"
	"path/filepath"
	"runtime"
	"strings"
	"syscall"

	"github.com/docker/docker/api/types/container"
	"github.com/moby/go-archive"
	"golang.org/x/sys/unix"

	"github.com/meshswarm/meshswarm/engine/userns"
)

// Command is the argument by which this program becomes the process in a container.
const Command = "archive"

const (
	bufferSize  = 1 << 20
	ballastSize = 8 << 20
)

// Request is what the process does.
type Request struct {
	Do   string `json:"do"`
	Path string `json:"path,omitempty"`
	// Root is the directory that the process uses as /, where no runtime has put it into the container.
	Root string `json:"root,omitempty"`
	// Namespace is the file of a mount namespace, whose root is used instead: the process that Root belongs to may have
	// changed its own.
	Namespace string `json:"namespace,omitempty"`
	// Beneath: the process has no right to change its root, and only works beneath Root. That is for Stat, Read,
	// Write and Size, in a directory that no container can change meanwhile.
	Beneath bool `json:"beneath,omitempty"`
	// Exclude are patterns of files below Path that Read leaves out.
	Exclude []string `json:"exclude,omitempty"`
	// Owner gets the files that Write makes; nil: their owners are those in the archive.
	Owner *Owner `json:"owner,omitempty"`
	// KeepType: Write replaces no directory with another kind of file, nor the other way round.
	KeepType bool `json:"keep_type,omitempty"`
	// After Write, the empty directories in Remove are removed, and Binds are mounted. Stubs are for Layer.
	Remove []string `json:"remove,omitempty"`
	Binds  []Bind   `json:"binds,omitempty"`
	Stubs  []Stub   `json:"stubs,omitempty"`
}

// Owner is a user and a group.
type Owner struct {
	UID int `json:"uid"`
	GID int `json:"gid"`
}

// fit returns the owner, or the one that stands in for it in a range.
func (o Owner) fit(ids userns.IDs) Owner {
	uid, gid := ids.Fit(uint32(o.UID), uint32(o.GID))
	return Owner{int(uid), int(gid)}
}

// What a Request may ask for.
const (
	Stat  = "stat"  // writes a container.PathStat to standard output
	Read  = "read"  // writes the same line, followed by a tar archive
	Write = "write" // extracts the archive that it reads from standard input, below Path
	Hold  = "hold"  // does nothing until it is ended, so that others can run in the container
	Adopt = "adopt" // gives files their recorded owners, and the others to Owner
	Chown = "chown" // gives Root itself to Owner
	Size  = "size"  // writes how many bytes all files have

	Layer        = "layer"        // writes Root, the upper directory of an overlay, as an OCI layer
	Sweep        = "sweep"        // kills the other processes in gVisor
	Capabilities = "capabilities" // see Upper.Executables
)

// Args returns the arguments of the process.
func (r Request) Args() ([]string, error) {
	data, err := json.Marshal(r)
	return []string{Command, string(data)}, err
}

// Failure is why the process has failed. It is on standard error, and the exit code is 1.
type Failure struct {
	Text string `json:"text"`
	// NotFound: there is nothing at the path. Invalid: it cannot be done with this path or archive.
	NotFound bool `json:"not_found,omitempty"`
	Invalid  bool `json:"invalid,omitempty"`
}

func (f *Failure) Error() string { return f.Text }

// Main does what a request asks for if this process was started for it, and does not return then.
func Main() {
	if len(os.Args) != 3 || os.Args[1] != Command {
		return
	}
	var r Request
	err := json.Unmarshal([]byte(os.Args[2]), &r)
	if err == nil { // each call of the kernel is expensive in gVisor
		out := buffered(os.Stdout)
		err = r.run(bufio.NewReaderSize(os.Stdin, bufferSize), out)
		err = errors.Join(err, out.Flush())
	}
	if err == nil {
		os.Exit(0)
	}
	f := &Failure{Text: err.Error(), NotFound: errors.Is(err, fs.ErrNotExist)}
	_ = errors.As(err, &f)
	if errors.Is(err, unix.EROFS) {
		f = &Failure{Text: "the file system at " + r.Path + " is read-only", Invalid: true}
	}
	if errors.Is(err, unix.EBUSY) {
		f = &Failure{Text: "a mounted file, such as a secret, cannot be replaced: " + err.Error(), Invalid: true}
	}
	_ = json.NewEncoder(os.Stderr).Encode(f)
	os.Exit(1)
}

// buffered returns a writer that collects small writes. It hides w's ReadFrom, with which io.Copy would bypass the
// buffer whenever that is empty.
func buffered(w io.Writer) *bufio.Writer {
	return bufio.NewWriterSize(struct{ io.Writer }{w}, bufferSize)
}

func (r Request) run(in io.Reader, out io.Writer) error {
	unix.Umask(0o022)       // for the directories that an archive only implies
	ids := userns.Current() // while /proc is there
	if r.Owner != nil {
		r.Owner = new(r.Owner.fit(ids))
	}
	o := &archive.TarOptions{NoOverwriteDirNonDir: r.KeepType}
	if r.Root != "" && r.Do == Write {
		// Before Linux 6.6, modes are set through /proc/self/fd. The container's /proc does not have this process.
		withProc, done, err := archive.WithProcSelfFD(o)
		if err != nil {
			return fmt.Errorf("prepare to write files: %v", err) // not wrapped: it would count as NotFound
		}
		defer done()
		o = withProc
	}
	name := path.Join("/", r.Path)
	if r.Beneath {
		within, err := FollowLinks(os.DirFS(r.Root), name)
		if err != nil {
			return err
		}
		switch r.Do {
		case Stat, Read, Write, Size:
		default:
			return fmt.Errorf("the request %q needs a user namespace", r.Do)
		}
		name, o.NoLchown = path.Join(r.Root, within), os.Getuid() != 0
	} else if r.Root != "" {
		if err := r.enter(); err != nil {
			return fmt.Errorf("enter the container: %w", err)
		}
	}
	// As in Docker, /dir/. and /dir/ mean something else than /dir where that is a link.
	name = archive.PreserveTrailingDotOrSeparator(name, r.Path)
	switch r.Do {
	case Stat:
		_, err := stat(name, out)
		return err
	case Read:
		return read(name, r.Exclude, out)
	case Write:
		if err := r.write(name, in, o, ids); err != nil {
			return err
		}
		return mountAll(r.Remove, r.Binds)
	case Layer:
		u, err := walkUpper()
		if err != nil {
			return err
		}
		return u.WriteLayer(out, r.Stubs)
	case Sweep:
		return sweep()
	case Capabilities:
		return capabilities(in, out)
	case Size:
		size, _ := SizeOf(name)
		return json.NewEncoder(out).Encode(size)
	case Adopt:
		return adopt(ids, *r.Owner)
	case Chown:
		return os.Lchown("/", r.Owner.UID, r.Owner.GID)
	case Hold:
		ended := make(chan os.Signal, 1)
		signal.Notify(ended, syscall.SIGTERM)
		<-ended
		return nil
	}
	return fmt.Errorf("unknown request %q", r.Do)
}

// enter makes the container's root that of all threads. The calling one also joins its mount namespace: from outside,
// the kernel would let it remove the container's mount points, and write to what they hide.
func (r Request) enter() error {
	if r.Namespace == "" {
		return errors.Join(unix.Chroot(r.Root), os.Chdir("/"))
	}
	namespace, err := os.Open(r.Namespace)
	if err != nil {
		return err
	}
	defer namespace.Close()
	runtime.LockOSThread()
	if err := errors.Join(unix.Unshare(unix.CLONE_FS), unix.Setns(int(namespace.Fd()), unix.CLONE_NEWNS)); err != nil {
		return err
	}
	root, err := os.Open("/")
	if err != nil {
		return err
	}
	defer root.Close()
	others := make(chan error)
	go func() { others <- errors.Join(root.Chdir(), unix.Chroot(".")) }()
	return <-others
}

// stat writes what Docker's API says about a path.
func stat(name string, out io.Writer) (fs.FileInfo, error) {
	info, err := os.Lstat(name)
	if err != nil {
		return nil, err
	}
	s := container.PathStat{
		Name: filepath.Base(name), Size: info.Size(), Mode: info.Mode(), Mtime: info.ModTime(),
	}
	if info.Mode().Type() == fs.ModeSymlink {
		if s.LinkTarget, err = FollowLinks(os.DirFS("/"), name); err != nil {
			return nil, err
		}
	}
	return info, json.NewEncoder(out).Encode(s)
}

func read(name string, exclude []string, out io.Writer) error {
	info, err := stat(name, out)
	if err != nil {
		return err
	}
	dir, base := name, "."
	if !info.IsDir() {
		dir, base = filepath.Split(name)
	}
	o := archive.TarResourceRebaseOpts(base, filepath.Base(name))
	if exclude != nil { // their patterns are relative to the directory, and so are the names in the archive
		o = &archive.TarOptions{ExcludePatterns: exclude}
	}
	r, err := archive.TarWithOptions(dir, o)
	if err != nil {
		return err
	}
	defer r.Close()

	// The archive comes through a pipe, in which two goroutines take turns for each header and file. That is cheap only
	// if they share a thread, and this goroutine may be locked to its own.
	runtime.GOMAXPROCS(1)

	// Package archive allocates 32 KiB for each file, so this small heap would be collected after every few dozen. The
	// ballast allows as much more garbage, and its own pages are not used.
	ballast := make([]byte, ballastSize)
	defer runtime.KeepAlive(ballast)

	copied := make(chan error)
	go func() {
		_, err := io.Copy(out, r)
		copied <- err
	}()
	return <-copied
}

// write unpacks an uncompressed archive. For a compressed one, package archive would run the container's own xz or
// unpigz, with the rights of this process and without the container's seccomp filter.
func (r Request) write(name string, in io.Reader, o *archive.TarOptions, ids userns.IDs) error {
	dir, err := filepath.EvalSymlinks(name)
	if err != nil {
		return err
	}
	if info, err := os.Lstat(dir); err != nil {
		return err
	} else if !info.IsDir() {
		return &Failure{Text: "extraction point is not a directory", Invalid: true} // Docker's text
	}
	if r.Owner != nil {
		o.ChownOpts = &archive.ChownOpts{UID: r.Owner.UID, GID: r.Owner.GID}
	} else if ids.Lacks(math.MaxInt32, math.MaxInt32) {
		fitted, w := io.Pipe()
		defer fitted.Close()
		go func() { // without the buffers, each header and file would wake the thread that enter has locked
			out := bufio.NewWriterSize(w, bufferSize)
			err := fitOwners(ids, in, out)
			w.CloseWithError(errors.Join(err, out.Flush()))
		}()
		return archive.UntarUncompressed(bufio.NewReaderSize(fitted, bufferSize), dir, o)
	}
	return archive.UntarUncompressed(in, dir, o)
}

// fitOwners copies an archive, and replaces the owners that are outside of a range.
func fitOwners(ids userns.IDs, in io.Reader, out io.Writer) error {
	for r, w := tar.NewReader(in), tar.NewWriter(out); ; {
		h, err := r.Next()
		if errors.Is(err, io.EOF) {
			return w.Close()
		} else if err != nil {
			return err
		}
		if h.Typeflag == tar.TypeXGlobalHeader { // Untar ignores it
			continue
		}
		o := Owner{h.Uid, h.Gid}.fit(ids)
		h.Uid, h.Gid, h.Format = o.UID, o.GID, tar.FormatPAX
		if err := w.WriteHeader(h); err != nil {
			return err
		}
		if _, err := io.Copy(w, r); err != nil {
			return err
		}
	}
}

// SizeOf returns the bytes of the files in a directory, and whether this process could read all its directories.
func SizeOf(dir string) (size int64, whole bool) {
	whole = true
	_ = filepath.Walk(dir, func(_ string, info fs.FileInfo, err error) error {
		whole = whole && !errors.Is(err, fs.ErrPermission)
		if err == nil && info.Mode().IsRegular() {
			size += info.Size()
		}
		return nil
	})
	return size, whole
}

// maxLinks bounds the symbolic links in a path.
const maxLinks = 40

// FollowLinks resolves the symbolic links of an absolute path within root. Parts that do not exist are kept as they
// are.
func FollowLinks(root fs.FS, name string) (string, error) {
	at, links := "/", 0
	rest := strings.Split(strings.Trim(path.Clean(name), "/"), "/")
	for len(rest) > 0 {
		next := path.Join(at, rest[0])
		rest = rest[1:]
		target, err := fs.ReadLink(root, strings.TrimPrefix(next, "/"))
		if next == "/" || err != nil { // no link, or nothing is there
			at = next
			continue
		}
		links++
		if links > maxLinks {
			return "", errors.New("too many symbolic links")
		}
		if path.IsAbs(target) {
			at = "/"
		}
		rest = append(strings.Split(strings.Trim(target, "/"), "/"), rest...)
	}
	return at, nil
}

//go:build linux

package binary

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"sync"
	"syscall"

	"golang.org/x/sys/unix"
)

// Errors for a program that is not the one that was named, and for one that this node does not have.
var (
	ErrChecksum = errors.New("wrong checksum")
	ErrUnknown  = errors.New("the node does not have that program, or another upgrade has removed it")
)

// Store manages the binaries of one node.
type Store struct {
	// Dir is where received binaries are kept, in the data directory. Installed is the path of the installed binary,
	// and Running a path of the running one.
	Dir, Installed, Running string

	mu sync.Mutex // held by Stage and Clear

	sumsMu sync.Mutex
	sums   map[fileVersion]string
}

// RunningSum returns the sum of the running program.
func (s *Store) RunningSum() (string, error) { return s.sum(s.Running) }

// InstalledSum returns the sum of the installed program, "" if there is no such file.
func (s *Store) InstalledSum() (string, error) {
	sum, err := s.sum(s.Installed)
	if errors.Is(err, fs.ErrNotExist) {
		return "", nil
	}
	return sum, err
}

// Runs reports whether the running program is the installed one, and has the given sum, unless that is empty.
func (s *Store) Runs(sum string) bool {
	running, err := s.RunningSum()
	installed, _ := s.InstalledSum()
	if err != nil || running != installed {
		return false
	}
	return sum == "" || sum == running
}

// fileVersion identifies the content of a file.
type fileVersion struct {
	dev, ino uint64
	size     int64
	written  syscall.Timespec
}

// sum is like Sum, but caches the result for each version of a file, because hashing a binary takes a third of a
// second.
func (s *Store) sum(path string) (string, error) {
	var st syscall.Stat_t
	if err := syscall.Stat(path, &st); err != nil {
		return "", &fs.PathError{Op: "stat", Path: path, Err: err}
	}
	v := fileVersion{st.Dev, st.Ino, st.Size, st.Mtim}
	s.sumsMu.Lock()
	defer s.sumsMu.Unlock()
	if s.sums[v] == "" {
		sum, err := Sum(path)
		if err != nil {
			return "", err
		}
		if s.sums == nil {
			s.sums = map[fileVersion]string{}
		}
		s.sums[v] = sum
	}
	return s.sums[v], nil
}

// path returns where a program is kept. A sum comes from a request, so it is checked.
func (s *Store) path(sum string) (string, error) {
	if b, err := hex.DecodeString(sum); err != nil || len(b) != sha256.Size {
		return "", fmt.Errorf("%w: %.80q is no SHA-256", ErrChecksum, sum)
	}
	return filepath.Join(s.Dir, sum), nil
}

// Receive stores the binary in r if its SHA-256 is sum. It first removes the binaries that were stored earlier.
func (s *Store) Receive(sum string, r io.Reader) error {
	path, err := s.path(sum)
	if err != nil {
		return err
	}
	if err := os.MkdirAll(s.Dir, 0o700); err != nil {
		return err
	}
	kept, _ := os.ReadDir(s.Dir)
	for _, f := range kept {
		if other, err := s.path(f.Name()); err == nil && other != path { // not one that is being received
			_ = os.Remove(other)
		}
	}
	f, err := os.CreateTemp(s.Dir, "receiving")
	if err != nil {
		return err
	}
	h := sha256.New()
	_, err = io.Copy(io.MultiWriter(f, h), io.LimitReader(r, MaxSize))
	err = errors.Join(err, f.Sync(), f.Close())
	if got := hex.EncodeToString(h.Sum(nil)); err == nil && got != sum {
		err = fmt.Errorf("%w: the program has the SHA-256 %s, not %s", ErrChecksum, got, sum)
	}
	if err == nil {
		err = os.Rename(f.Name(), path)
	}
	if err != nil {
		_ = os.Remove(f.Name())
		_ = os.Remove(s.Dir)
	}
	return err
}

// copyFile copies a file and syncs the copy. After an error it leaves no partial file.
func copyFile(to string, mode fs.FileMode, from string) error {
	in, err := os.Open(from)
	if err != nil {
		return err
	}
	defer in.Close()
	_ = os.Remove(to)
	out, err := os.OpenFile(to, os.O_CREATE|os.O_EXCL|os.O_WRONLY, 0o600)
	if err != nil {
		return err
	}
	_, err = io.Copy(out, in)
	if err = errors.Join(err, out.Chmod(mode), out.Sync(), out.Close()); err != nil {
		_ = os.Remove(to)
	}
	return err
}

// staged is where a new program runs during its trial. Nodes may share an installed program, so each has its own name.
func (s *Store) staged() string {
	node := sha256.Sum256([]byte(s.Dir))
	return filepath.Join(filepath.Dir(s.Installed), fmt.Sprintf(".meshswarm.%x", node[:4]))
}

// Stage returns the path from which the binary with a sum can run: the installed file, or a copy beside it. An empty
// sum means the installed binary. Stage runs the binary to get its Version, which accept may reject. After a Receive
// the running binary is kept, too, so that a later Stage can go back to it.
func (s *Store) Stage(ctx context.Context, sum string, accept func(Version) error) (path string, err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	installed, err := s.InstalledSum()
	if err != nil {
		return "", err
	}
	in := s.Inspect(ctx)
	path, obstacle := s.Installed, in.NotReloadable
	if sum != "" && sum != installed {
		path, obstacle = s.staged(), in.NotReplaceable
	}
	if obstacle != "" {
		return "", errors.New(obstacle)
	}
	if path != s.Installed {
		if err := s.copyBeside(sum); err != nil {
			return "", err
		}
	}
	v, err := Describe(ctx, path)
	if err == nil {
		err = accept(v)
	}
	if _, none := os.Stat(s.Dir); err == nil && none == nil {
		err = s.keepRunning()
	}
	if err != nil {
		_ = os.Remove(s.staged())
		return "", err
	}
	return path, nil
}

func (s *Store) copyBeside(sum string) error {
	from, err := s.path(sum)
	if err != nil {
		return err
	}
	if _, err := os.Stat(from); err != nil {
		return fmt.Errorf("%w: %s", ErrUnknown, sum)
	}
	mode := fs.FileMode(0o755)
	if old, err := os.Stat(s.Installed); err == nil {
		mode = old.Mode().Perm() | 0o500
	}
	return copyFile(s.staged(), mode, from) // a link would keep the data directory's SELinux label
}

func (s *Store) keepRunning() error {
	sum, err := s.RunningSum()
	to := filepath.Join(s.Dir, sum)
	if err == nil && unix.Linkat(unix.AT_FDCWD, s.Running, unix.AT_FDCWD, to, unix.AT_SYMLINK_FOLLOW) != nil {
		err = copyFile(to, 0o600, s.Running)
	}
	if err != nil {
		return fmt.Errorf("keep the old program for a way back: %w", err)
	}
	return nil
}

// Clear removes the programs that were received or kept, and one that an upgrade has left beside the installed one.
func (s *Store) Clear() error {
	s.mu.Lock()
	defer s.mu.Unlock()
	_ = os.Remove(s.staged()) // there is none in a directory that is not the account's
	return os.RemoveAll(s.Dir)
}

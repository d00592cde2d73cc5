package listen

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"net"
	"os"
	"path/filepath"
	"sync"
	"time"

	"github.com/meshswarm/meshswarm/agent/node/handover"
	"github.com/meshswarm/meshswarm/internal/ctxtime"
)

// maxSocketPath is the longest path for sockaddr_un on Linux, without the final zero (unix(7)).
const maxSocketPath = 107

// listenUnix returns the socket of an earlier agent, or opens one.
func listenUnix(ctx context.Context, sockets *handover.Sockets, path string) (net.Listener, error) {
	return sockets.Listen("unix", path, func() (net.Listener, error) { return openUnix(ctx, path) })
}

// openUnix opens the unix socket, which only its owner can access. It removes a stale socket file if no process serves
// it.
func openUnix(ctx context.Context, path string) (net.Listener, error) {
	if len(path) > maxSocketPath {
		return nil, fmt.Errorf("socket path %s has %d bytes, and the system allows %d: choose a shorter one with "+
			"--socket", path, len(path), maxSocketPath)
	}
	if err := os.MkdirAll(filepath.Dir(path), 0o700); err != nil {
		return nil, fmt.Errorf("create the socket's directory: %w: choose another path with --socket", err)
	}
	if err := clearStale(ctx, path); err != nil {
		return nil, err
	}
	ln, err := listenPrivate(path)
	if err != nil {
		return nil, fmt.Errorf("listen on %s: %w", path, err)
	}
	return ln, nil
}

// listenPrivate binds to a temporary name first, so that the socket never has wider permissions than 0600.
func listenPrivate(path string) (*net.UnixListener, error) {
	dir, err := os.MkdirTemp(filepath.Dir(path), ".s")
	if err != nil {
		return nil, err
	}
	defer os.RemoveAll(dir)
	tmp := filepath.Join(dir, "s")
	if len(tmp) > maxSocketPath {
		return bindInPlace(path)
	}
	ln, err := net.ListenUnix("unix", &net.UnixAddr{Name: tmp, Net: "unix"})
	if err != nil {
		return nil, err
	}
	ln.SetUnlinkOnClose(false)
	err = os.Chmod(tmp, 0o600)
	if err == nil {
		err = os.Rename(tmp, path)
	}
	if err != nil {
		ln.Close()
		return nil, err
	}
	return ln, nil
}

// bindInPlace is for paths that are too long for a temporary name beside them.
func bindInPlace(path string) (*net.UnixListener, error) {
	ln, err := net.ListenUnix("unix", &net.UnixAddr{Name: path, Net: "unix"})
	if err != nil {
		return nil, err
	}
	ln.SetUnlinkOnClose(false)
	if err := os.Chmod(path, 0o600); err != nil {
		ln.Close()
		return nil, err
	}
	return ln, nil
}

// socketPoll is how often the socket's file is checked.
const socketPoll = time.Second

// socketListener is the socket's listener. The file may disappear while the node runs, for example with a user's
// runtime directory at the last logout. It is then created again as soon as its directory exists.
type socketListener struct {
	path    string
	sockets *handover.Sockets
	log     *slog.Logger

	mu      sync.Mutex
	current net.Listener
	closed  bool
}

// Accept implements net.Listener.
func (l *socketListener) Accept() (net.Conn, error) {
	for {
		ln, _ := l.state()
		conn, err := ln.Accept()
		if next, closed := l.state(); err == nil || closed || next == ln {
			return conn, err
		}
	}
}

// Close implements net.Listener.
func (l *socketListener) Close() error {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.closed = true
	return l.current.Close()
}

// Addr implements net.Listener.
func (l *socketListener) Addr() net.Addr {
	ln, _ := l.state()
	return ln.Addr()
}

func (l *socketListener) state() (ln net.Listener, closed bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.current, l.closed
}

// replace switches to another listener, unless the socket is closed.
func (l *socketListener) replace(next net.Listener) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.closed {
		_ = next.Close()
		return
	}
	old := l.current
	l.current = next
	_ = old.Close()
}

// watchFile checks the file until ctx ends.
func (l *socketListener) watchFile(ctx context.Context) {
	said := false
	for range ctxtime.AlignedTicks(ctx, socketPoll) {
		if _, err := os.Lstat(l.path); !errors.Is(err, fs.ErrNotExist) || l.sockets.Shared("unix", l.path) {
			continue
		}
		next, err := listenUnix(ctx, l.sockets, l.path)
		switch {
		case err == nil:
			l.log.Info("the socket was gone, and is there again", "addr", l.path)
			l.replace(next)
			said = false
		case !said && ctx.Err() == nil:
			l.log.Warn("the socket is gone, and comes back with its directory", "addr", l.path, "err", err)
			said = true
		}
	}
}

func clearStale(ctx context.Context, path string) error {
	fi, err := os.Lstat(path)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil {
		return fmt.Errorf("look at %s: %w", path, err)
	}
	if fi.Mode().Type() != fs.ModeSocket {
		return fmt.Errorf("%s exists and is no socket: move it away or choose another path with --socket", path)
	}
	d := net.Dialer{Timeout: time.Second}
	if conn, err := d.DialContext(ctx, "unix", path); err == nil {
		conn.Close()
		return fmt.Errorf("another process already serves %s: stop it, or choose another path with --socket", path)
	}
	if err := os.Remove(path); err != nil {
		return fmt.Errorf("remove stale socket: %w", err)
	}
	return nil
}

package gofer

import (
	"fmt"
	"sync"

	"golang.org/x/sys/unix"
	"gvisor.dev/gvisor/pkg/abi/linux"
	"gvisor.dev/gvisor/pkg/lisafs"
	"gvisor.dev/gvisor/pkg/unet"
	fsgofer "gvisor.dev/gvisor/runsc/gofer/fs"

	"github.com/meshswarm/meshswarm/engine/owners"
)

// Mount is what the sentry gets over one connection.
type Mount struct {
	// Source is an O_PATH descriptor of the directory, file or socket.
	Source int `json:"source"`
	// Conn is a SOCK_STREAM socket to the sentry.
	Conn     int  `json:"conn"`
	ReadOnly bool `json:"read_only,omitempty"`
	// Volume: the owner is recorded even if it is Config's default, which may differ for the volume's next task.
	// Other mounts are the user's own directories, and get as few attributes as possible.
	Volume bool `json:"volume,omitempty"`
}

// Config is what a process serves.
type Config struct {
	// UID and GID own those of the account's files that have no record. The files of other accounts are nobody's.
	UID uint32 `json:"uid"`
	GID uint32 `json:"gid"`
	// Real: the process may chown. Owners and modes are the machine's, and nothing is recorded.
	Real bool `json:"real,omitempty"`
	// Sockets lets the process connect to Unix sockets and bind them. Otherwise, sockets that a task binds exist only
	// inside the sentry.
	Sockets bool    `json:"sockets,omitempty"`
	Mounts  []Mount `json:"mounts"`
}

// server is what the mounts of a process share.
type server struct {
	Config
	account owners.Owner // the process' own IDs

	// changing is held while a record or a real mode is read and written back.
	changing sync.Mutex
	// given maps an inode to its owner (type given), for each link, pipe and socket that the task has made or chowned.
	given sync.Map
}

func newServer(c Config) *server {
	return &server{Config: c, account: owners.Owner{UID: uint32(unix.Geteuid()), GID: uint32(unix.Getegid())}}
}

// Serve returns when the sentry has closed all connections. It takes over the process: it changes the umask and the
// working directory, and installs a seccomp filter that allows little else.
func Serve(c Config) error { return serve(c, installFilter) }

func serve(c Config, confine func(sockets bool) error) error {
	unix.Umask(0) // the sentry applies the task's
	if err := unix.Chdir("/proc/self/fd"); err != nil {
		return fmt.Errorf("enter /proc/self/fd: %w", err)
	}
	s, files := newServer(c), lisafs.NewServer()
	var all []*lisafs.Connection
	for i, m := range c.Mounts {
		socket, err := unet.NewSocket(m.Conn)
		if err != nil {
			return fmt.Errorf("serve mount %d: %w", i, err)
		}
		conn, err := files.CreateConnection(socket, fmt.Sprint("/", i), fsgofer.ConnectionOpts(m.ReadOnly), s.mount(m))
		if err != nil {
			return fmt.Errorf("serve mount %d: %w", i, err)
		}
		all = append(all, conn)
	}
	if err := confine(c.Sockets); err != nil {
		return fmt.Errorf("install the file server's seccomp filter: %w", err)
	}
	for _, conn := range all {
		files.StartConnection(conn)
	}
	files.Wait()
	return nil
}

// mount is a lisafs.ConnectionImpl. It supports the messages that gVisor's own does without privileges.
type mount struct {
	lisafs.ConnectionImpl
	*server
	config Mount
}

func (s *server) mount(m Mount) *mount {
	return &mount{fsgofer.NewConnectionImpl(&fsgofer.Config{}), s, m}
}

// Mount implements lisafs.ConnectionImpl.
func (m *mount) Mount(c *lisafs.Connection, node *lisafs.Node) (*lisafs.ControlFD, lisafs.Statx, int, error) {
	fd, err := unix.Dup(m.config.Source)
	if err != nil {
		return nil, lisafs.Statx{}, -1, err
	}
	f, st, err := m.newFile(fd, nil)
	if err != nil {
		return nil, st, -1, err
	}
	node.IncRef()
	f.Init(c, node, linux.FileMode(st.Mode), f)
	return f.FD(), st, -1, nil
}

// defaultOwner owns the account's files that have no record.
func (s *server) defaultOwner() owners.Owner { return owners.Owner{UID: s.UID, GID: s.GID} }

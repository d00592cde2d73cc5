package build

import (
	"context"
	"io"
	"io/fs"
	"time"

	"github.com/docker/docker/api/types/container"
	"github.com/opencontainers/go-digest"

	"github.com/meshswarm/meshswarm/netstack/firewall"
)

// Runner runs the commands of RUN, one at a time, and keeps the directories of cache mounts.
type Runner interface {
	// Check returns why this machine cannot run commands, or nil.
	Check() error
	// Run runs a command, and writes what it has changed to layer, as an OCI layer without compression. When it
	// returns, the container is gone.
	Run(ctx context.Context, r Run, layer io.Writer) error
	// PruneCaches removes the directories of cache mounts that have not been used since a time, and then the least
	// recently used ones until the others have at most limit bytes.
	PruneCaches(limit int64, unusedSince time.Time) (freed int64, err error)
	// CachesSize returns the bytes in the directories of cache mounts.
	CachesSize() int64
}

// Run is one command.
type Run struct {
	// Image has the files. Nothing in its configuration applies.
	Image     digest.Digest
	Args, Env []string
	User, Dir string
	Mounts    []Mount
	// Cache is set for a deployer's build, which shares its cache mounts only with builds that have the same.
	Cache string
	// Filter decides where the command may connect.
	Filter *firewall.Filter
	Limits
	// Output gets both streams of the command. It may be written to concurrently.
	Output io.Writer
}

// Limits are what a request sets for all its commands.
type Limits struct {
	NoNetwork bool
	// ExtraHosts have the form NAME:ADDRESS.
	ExtraHosts []string
	// ShmSize and Memory are in bytes; 0 is the runner's default.
	ShmSize, Memory int64
	Ulimits         []*container.Ulimit
}

// MountType is the type of RUN --mount.
type MountType string

// The types of mounts.
const (
	Bind   MountType = "bind"
	Cache  MountType = "cache"
	Secret MountType = "secret"
	Tmpfs  MountType = "tmpfs"
)

// Mount is a mount of a command. Nothing in it reaches the layer.
type Mount struct {
	Type MountType
	// Target is an absolute path. It is empty for a secret that is only a variable.
	Target   string
	ReadOnly bool
	// Source is an absolute path in Files: what is bound, or what a new cache begins with. Other mounts have no Files.
	Files  fs.FS
	Source string
	// ID names a cache. It is a user's text.
	ID string
	// Data is the value of a secret, and Env the name of a variable that gets it.
	Data []byte
	Env  string
	// UID, GID and Mode are those of a secret's file, or of a new cache's directory.
	UID, GID int
	Mode     uint32
	// Size limits a tmpfs, in bytes; 0 is the runner's default.
	Size int64
}

package command

import (
	"errors"
	"fmt"
	"io/fs"
	"net"
	"os"
	"path/filepath"
	"strings"

	"github.com/adrg/xdg"

	"github.com/meshswarm/meshswarm/cmd/internal/nodelock"
	"github.com/meshswarm/meshswarm/cmd/internal/output"
	"github.com/meshswarm/meshswarm/internal/lazyregexp"
)

// HostEnv is the environment variable with the node's address.
const HostEnv = "MESHSWARM_HOST"

// maxSocketPath is the longest path that a unix socket may have on Linux (sun_path has 108 bytes with the final zero).
const maxSocketPath = 107

// IsRoot reports whether the defaults for the whole machine apply, and not those for an account.
func IsRoot() bool { return os.Geteuid() == 0 }

// DefaultDataDir is where a node keeps what must survive a restart.
func DefaultDataDir() string {
	if IsRoot() {
		return "/var/lib/meshswarm"
	}
	return nodelock.FindHome().DataDir
}

// DefaultSocket is where a node listens and where a client looks for it. For an account without a runtime directory (no
// login session) the socket is in its state directory.
func DefaultSocket() string {
	if IsRoot() {
		return "/run/meshswarm/meshswarm.sock"
	}
	dir := xdg.RuntimeDir
	info, err := os.Stat(dir)
	exists := err == nil && info.IsDir()
	if !exists && os.Getenv("XDG_RUNTIME_DIR") == "" {
		return HomeSocket()
	}
	return socketIn(dir)
}

// HomeSocket is the default socket of an account without a runtime directory.
func HomeSocket() string { return socketIn(nodelock.FindHome().RunDir) }

func socketIn(runtimeDir string) string {
	return filepath.Join(runtimeDir, "meshswarm", "meshswarm.sock")
}

// AccountSocket is where the account's node listens. It can differ from DefaultSocket, because a node that cron has
// started had no runtime directory.
func AccountSocket() string {
	socket := DefaultSocket()
	if _, err := os.Stat(socket); err == nil {
		return socket
	}
	if last, _ := nodelock.LastOwner(DefaultDataDir()); last.Locked && !last.Elsewhere && last.Socket != "" {
		return last.Socket
	}
	// In a shared home, a node from before 0.6 with another data directory has a socket without the machine's label.
	plain := socketIn(filepath.Join(xdg.StateHome, "meshswarm", "run"))
	if socket == HomeSocket() && socket != plain && firstListening([]string{plain}) != "" {
		return plain
	}
	return socket
}

// otherSockets are the default sockets of other accounts' nodes.
func otherSockets() []string {
	if !IsRoot() {
		return []string{"/run/meshswarm/meshswarm.sock"}
	}
	found, _ := filepath.Glob("/run/user/*/meshswarm/meshswarm.sock")
	return found
}

// firstListening returns the first of these sockets on which a node listens, "" if there is none.
func firstListening(sockets []string) string {
	for _, path := range sockets {
		c, err := net.Dial("unix", path)
		if err == nil {
			c.Close()
		}
		if err == nil || errors.Is(err, fs.ErrPermission) {
			return path
		}
	}
	return ""
}

// DefaultLabDir is where the lab keeps its nodes.
func DefaultLabDir() string { return filepath.Join(xdg.StateHome, "meshswarm", "lab") }

// CheckSocketPath refuses a path that is too long for the kernel, with a clearer message.
func CheckSocketPath(path string) error {
	if len(path) <= maxSocketPath {
		return nil
	}
	return fmt.Errorf("socket path %s has %d bytes, the system allows %d: choose a directory with a shorter path", path,
		len(path), maxSocketPath)
}

// UpLine is the command that starts the node of a data directory; "" is the default one. Without its directory, the
// command would start another node, with a new swarm.
func UpLine(dataDir string) string {
	if dataDir == "" || dataDir == DefaultDataDir() {
		return "meshswarm up"
	}
	return "meshswarm up --data-dir " + output.ShellWord(dataDir)
}

var advisedCommand = lazyregexp.New(`\bmeshswarm (up|down|leave|node|swarm|service|status|doctor)\b`)

// ForNode rewrites the commands in a piece of advice so that they act on the node of a data directory, and not on the
// default node. socket is that node's socket, or "" if the user has already named it.
func ForNode(advice, dataDir, socket string) string {
	return advisedCommand.ReplaceAllStringFunc(advice, func(command string) string {
		if command == "meshswarm up" {
			return UpLine(dataDir)
		}
		if socket == "" || socket == AccountSocket() {
			return command
		}
		return strings.Replace(command, " ", " -H "+output.ShellWord("unix://"+socket)+" ", 1)
	})
}

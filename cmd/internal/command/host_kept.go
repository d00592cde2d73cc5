package command

import (
	"crypto/sha256"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/meshswarm/meshswarm/internal/lazyregexp"
)

// A login takes about nine round trips, so ssh keeps its connection for the next command (ControlMaster).

const (
	// keptFor is how long a connection stays after its last command.
	keptFor = time.Minute
	// keptPatience is how long a kept connection may take to start the far end, before a new one replaces it.
	keptPatience = 4 * time.Second
	// maxControlPath is the longest path of a socket on macOS, without the suffix that ssh adds while it creates one.
	maxControlPath = 103 - 17
)

var (
	// unkeepable matches the settings with which no connection is kept. With a ControlPath, the user shares connections
	// already. A forwarding would keep its port, and a proxy would end with the command that has started it.
	unkeepable = lazyregexp.New(
		`(?m)^(controlpath|proxyjump|proxycommand|localforward|remoteforward|dynamicforward|tunnel [^f])`)
	// plainPath matches a path in which ssh expands and splits nothing.
	plainPath = lazyregexp.New(`^/[\w./+-]+$`)
)

// keepOptions returns the options that make ssh share and keep a connection.
func keepOptions(socket string) []string {
	return []string{
		"-o", "ControlMaster=auto",
		"-o", "ControlPath=" + socket,
		"-o", fmt.Sprintf("ControlPersist=%.0f", keptFor.Seconds()),
	}
}

// controlSocket returns the socket of the kept connection for a login, or "" if none may be kept. Its name depends on
// all settings, so a login with another key, agent or check of the host key never gets that connection.
func controlSocket(host string, options []string) string {
	settings, err := askSSH(host, options, "")
	if err != nil || !strings.Contains(settings, "controlmaster false") || unkeepable.MatchString(settings) {
		return ""
	}
	if hasOwnSharing(host) {
		return ""
	}

	dir := controlDir()
	sum := sha256.Sum256([]byte(settings + os.Getenv("SSH_AUTH_SOCK")))
	socket := filepath.Join(dir, fmt.Sprintf("%x", sum[:8]))
	if !plainPath.MatchString(socket) || len(socket) > maxControlPath {
		return ""
	}
	return socket
}

// sharingProbe is a configuration in which the user's and the system's settings take precedence over probeSettings.
const sharingProbe = "Include ~/.ssh/config /etc/ssh/ssh_config\nHost *\n"

var probeSettings = []string{"controlmaster auto", "controlpath /probe", "controlpersist 1"}

// hasOwnSharing reports whether ssh's configuration says anything about shared connections, or may do so. ssh prints
// `ControlMaster no` like its default, so only a different default reveals it.
func hasOwnSharing(host string) bool {
	settings, err := askSSH(host, []string{"-F", "/dev/stdin"}, sharingProbe+strings.Join(probeSettings, "\n")+"\n")
	lines := strings.Split(settings, "\n")
	isOverridden := func(setting string) bool { return !slices.Contains(lines, setting) }
	return err != nil || slices.ContainsFunc(probeSettings, isOverridden)
}

// askSSH returns the settings that ssh would use for a host with these options and this standard input.
func askSSH(host string, options []string, input string) (string, error) {
	args, err := sshArgs(host, append([]string{"-G"}, options...), []string{"true"})
	if err != nil {
		return "", err
	}

	cmd := exec.Command("ssh", args...)
	cmd.Stdin = strings.NewReader(input)
	settings, err := cmd.Output()
	return string(settings), err
}

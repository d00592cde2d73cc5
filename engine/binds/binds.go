// Package binds is what a node and its built-in engine both know about bind mounts: which of them a service has
// declared, and which are closed.
//
// With a range of subordinate IDs, the files of the node's account belong to root in a container. A file is closed if
// it denies the container's user an access that it allows the account. The engine lets certain users of closed mounts
// override file permissions (engine/range.go), and the node tells `deploy` about such mounts beforehand.
package binds

import (
	"encoding/json"
	"os"
	"path"
	"path/filepath"
	"slices"

	"golang.org/x/sys/unix"
)

// Label is on the containers of tasks. It lists the targets of the bind mounts that the service declares, as JSON. The
// container's other bind mounts are the node's own.
const Label = "meshswarm.binds"

// RangeStatus is a key in the DriverStatus of an engine that runs as an ordinary account with a range of IDs. Its value
// is the account's UID.
const RangeStatus = "Account with a range of IDs"

// maxEntries limits the search in a directory, which delays the start of a container.
const maxEntries = 10000

// Record returns the value of Label for the targets of a service's bind mounts.
func Record(targets []string) string {
	clean := []string{}
	for _, target := range targets {
		clean = append(clean, path.Clean(target))
	}
	text, _ := json.Marshal(clean)
	return string(text)
}

// Declared reports whether the user has asked for the bind mount at a clean target, in a container with these labels.
// A container without Label is no task, so all of its mounts are the user's.
func Declared(labels map[string]string, target string) bool {
	text, recorded := labels[Label]
	if !recorded {
		return true
	}
	var targets []string
	return json.Unmarshal([]byte(text), &targets) == nil && slices.Contains(targets, target)
}

// Use is how a user other than root uses a mount.
type Use struct {
	Writes bool
	// RootGroup is set if the user is in group 0, which is the account's group.
	RootGroup bool
}

// Closed reports whether a file belongs to the node's account, and denies the container's user an access that u needs
// and that the account has.
func (u Use) Closed(st unix.Stat_t) bool {
	needed, allowed := st.Mode>>6&7, st.Mode&7
	if !u.Writes {
		needed &^= unix.W_OK
	}
	if u.RootGroup && int(st.Gid) == os.Getgid() {
		allowed = st.Mode >> 3 & 7
	}
	return int(st.Uid) == os.Getuid() && needed&^allowed != 0
}

// AnyClosed reports whether the source of a mount is closed, or is a directory of the account with something closed in
// it, such as a private key. It looks at the upper levels first, and follows no links in the directory.
func (u Use) AnyClosed(source string) bool {
	var st unix.Stat_t
	if unix.Stat(source, &st) != nil || int(st.Uid) != os.Getuid() {
		return false
	}
	if u.Closed(st) {
		return true
	}
	left := maxEntries
	for dirs := []string{source}; len(dirs) > 0 && left > 0; dirs = dirs[1:] {
		for _, name := range names(dirs[0], left) {
			left--
			entry := filepath.Join(dirs[0], name)
			if unix.Lstat(entry, &st) != nil {
				continue
			}
			if u.Closed(st) {
				return true
			}
			if st.Mode&unix.S_IFMT == unix.S_IFDIR {
				dirs = append(dirs, entry)
			}
		}
	}
	return false
}

// names returns up to most names in a directory, and none for anything that the account cannot list.
func names(dir string, most int) []string {
	f, err := os.OpenFile(dir, os.O_RDONLY|unix.O_DIRECTORY, 0)
	if err != nil {
		return nil
	}
	defer f.Close()
	found, _ := f.Readdirnames(most)
	return found
}

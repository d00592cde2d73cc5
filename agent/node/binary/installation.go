//go:build linux

package binary

import (
	"context"
	"encoding/binary"
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"

	"golang.org/x/sys/unix"
)

// Installation says what prevents an upgrade, and what the user can do. Both are empty if nothing does.
type Installation struct {
	// NotReplaceable is why a new binary cannot replace the installed file.
	NotReplaceable string
	// NotReloadable is why the installed binary cannot replace the running one.
	NotReloadable string
}

// Inspect reports what would prevent an upgrade of the installed binary.
func (s *Store) Inspect(ctx context.Context) (in Installation) {
	const then = ", then run `meshswarm upgrade` again"
	had, has := capabilities(s.Running), capabilities(s.Installed)
	if os.Geteuid() == 0 {
		had, has = 0, 0 // they add nothing
	}
	setcap := func(caps uint64) string { return fmt.Sprintf("`sudo setcap %s=ep %s`", capNames(caps), s.Installed) }
	switch _, err := os.Stat(s.Installed); {
	case err != nil:
		in.NotReloadable = fmt.Sprintf("the node's program is gone (%v): install it there%s", err, then)
	case had&^has != 0:
		in.NotReloadable = fmt.Sprintf("%s lacks capabilities that the running program has: run %s%s", s.Installed,
			setcap(had|has), then)
	}
	install, andSetcap := "install FILE "+s.Installed, ""
	if had|has != 0 {
		andSetcap = " and run " + setcap(had|has)
	}
	switch manager := PackageManager(ctx, s.Installed); {
	case manager != "":
		in.NotReplaceable = fmt.Sprintf("%s belongs to a package: install the new one there with `sudo %s install "+
			"./FILE`%s%s", s.Installed, manager, andSetcap, then)
	case unix.Access(filepath.Dir(s.Installed), unix.W_OK) != nil:
		in.NotReplaceable = fmt.Sprintf("the node's account cannot replace %s: install the new program there with "+
			"`sudo %s`%s%s", s.Installed, install, andSetcap, then)
	case andSetcap != "":
		in.NotReplaceable = fmt.Sprintf("%s has capabilities that a new file would lack: install the new program "+
			"there with `%s`%s%s", s.Installed, install, andSetcap, then)
	}
	return in
}

// PackageManager returns "apt" or "dnf" if a package of that kind owns a file, else "".
func PackageManager(ctx context.Context, path string) string {
	ctx, cancel := context.WithTimeout(ctx, checkTimeout)
	defer cancel()
	if _, err := output(ctx, "dpkg", "--search", path); err == nil {
		return "apt"
	}
	// A query would create the database, which on Debian is in the account's home.
	database, err := output(ctx, "rpm", "--eval", "%_dbpath")
	if _, absent := os.Stat(strings.TrimSpace(string(database))); err != nil || absent != nil {
		return ""
	}
	if _, err := output(ctx, "rpm", "--query", "--file", path); err == nil {
		return "dnf"
	}
	return ""
}

// capabilities returns the permitted capabilities of a file, a bit for each (struct vfs_cap_data, capabilities(7)).
func capabilities(path string) uint64 {
	var data [24]byte
	if _, err := unix.Getxattr(path, "security.capability", data[:]); err != nil {
		return 0
	}
	return uint64(binary.LittleEndian.Uint32(data[4:])) | uint64(binary.LittleEndian.Uint32(data[12:]))<<32
}

// capNames formats capabilities for setcap. Those that a node has no use for are written as numbers, which setcap also
// accepts.
func capNames(caps uint64) string {
	known := map[int]string{
		unix.CAP_NET_BIND_SERVICE: "cap_net_bind_service",
		unix.CAP_NET_ADMIN:        "cap_net_admin",
		unix.CAP_NET_RAW:          "cap_net_raw",
	}
	var names []string
	for n := range 64 {
		if name := known[n]; caps&(1<<n) != 0 && name != "" {
			names = append(names, name)
		} else if caps&(1<<n) != 0 {
			names = append(names, strconv.Itoa(n))
		}
	}
	return strings.Join(names, ",")
}

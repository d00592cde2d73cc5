package engine

import (
	"fmt"
	"io"
	"io/fs"
	"strings"

	"github.com/docker/docker/api/types/mount"

	"github.com/docker/docker/errdefs"
	"github.com/moby/sys/user"
	"github.com/opencontainers/runtime-spec/specs-go"
)

// findUser looks up USER[:GROUP] in the image's files.
func findUser(root fs.FS, name string, extra []string) (u specs.User, home string, err error) {
	open := func(name string) io.Reader {
		file, err := root.Open(name)
		if err != nil {
			return strings.NewReader("")
		}
		defer file.Close()
		data, _ := io.ReadAll(io.LimitReader(file, 1<<20))
		return strings.NewReader(string(data))
	}
	found, err := user.GetExecUser(name, &user.ExecUser{Home: "/"}, open("etc/passwd"), open("etc/group"))
	if err != nil {
		return u, "", errdefs.InvalidParameter(fmt.Errorf("user %q of the container: %w", name, err))
	}
	u.UID, u.GID = uint32(found.Uid), uint32(found.Gid)
	groups := found.Sgids
	if len(extra) > 0 {
		more, err := user.GetAdditionalGroups(extra, open("etc/group"))
		if err != nil {
			return u, "", errdefs.InvalidParameter(err)
		}
		groups = append(groups, more...)
	}
	for _, g := range groups {
		u.AdditionalGids = append(u.AdditionalGids, uint32(g))
	}
	return u, found.Home, nil
}

// mappedUser is the user whom the files of volumes and bind mounts belong to, as the container sees them. Without
// privileges, the node can map its account to a single user: the container's own, or if that is root, the owner of a
// volume's folder in the image. Images of databases begin as root, and go on as that user.
func mappedUser(root fs.FS, c *ctr, own specs.User) (who specs.User, err error) {
	if own.UID != 0 {
		return own, nil
	}
	for _, m := range c.Mounts {
		if m.Type != mount.TypeVolume {
			continue
		}
		if info, err := fs.Stat(root, strings.TrimPrefix(m.Destination, "/")); err == nil {
			if uid, gid := ownerOf(info); uid != 0 {
				return specs.User{UID: uint32(uid), GID: uint32(gid)}, nil
			}
		}
	}
	return own, nil
}

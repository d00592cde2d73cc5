package engine

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"slices"
	"strconv"
	"strings"

	cerrdefs "github.com/containerd/errdefs"
	"github.com/docker/docker/api/types/mount"
	"github.com/docker/docker/errdefs"
	"github.com/moby/sys/user"
	"github.com/opencontainers/runtime-spec/specs-go"
	"golang.org/x/sys/unix"

	"github.com/meshswarm/meshswarm/engine/archive"
	"github.com/meshswarm/meshswarm/engine/native"
	"github.com/meshswarm/meshswarm/engine/owners"
)

// findUser looks up USER[:GROUP] in the files of an image or a container.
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
	groups := append([]int{found.Gid}, found.Sgids...) // so that a set-group-ID program cannot shed it (CVE-2022-36109)
	if len(extra) > 0 {
		more, err := user.GetAdditionalGroups(extra, open("etc/group"))
		if err != nil {
			return u, "", errdefs.InvalidParameter(err)
		}
		groups = append(groups, more...)
	}
	for _, g := range groups {
		if !slices.Contains(u.AdditionalGids, uint32(g)) {
			u.AdditionalGids = append(u.AdditionalGids, uint32(g))
		}
	}
	return u, found.Home, nil
}

// liveFiles is an fs.FS of the regular files in a container that runs in the machine's kernel. Its value is the ID of
// the container's first process.
type liveFiles int

// Open implements fs.FS.
func (pid liveFiles) Open(name string) (fs.File, error) {
	root, err := os.Open(fmt.Sprintf("/proc/%d/root", pid))
	if err != nil {
		return nil, err
	}
	defer root.Close()
	fd, err := native.Root(root.Fd()).Open(name, unix.O_PATH)
	if err != nil {
		return nil, err
	}
	defer unix.Close(fd)
	if st := (unix.Stat_t{}); unix.Fstat(fd, &st) != nil || st.Mode&unix.S_IFMT != unix.S_IFREG {
		return nil, fs.ErrInvalid
	}
	return os.Open(fmt.Sprintf("/proc/self/fd/%d", fd))
}

// ownerLabel names the user whom a container's files belong to, where the account has only one.
const ownerLabel = "meshswarm.owner"

// owner is a user and a group.
type owner struct {
	UID uint32 `json:"uid"`
	GID uint32 `json:"gid"`
}

func (o owner) String() string { return fmt.Sprintf("%d:%d", o.UID, o.GID) }

// parseOwner reads the numbers of a user and, if that is not empty, a group.
func parseOwner(user, group string) (owner, error) {
	uid, err := strconv.ParseUint(user, 10, 31)
	gid, gerr := strconv.ParseUint(cmp.Or(group, user), 10, 31)
	return owner{uint32(uid), uint32(gid)}, cmp.Or(err, gerr)
}

func labelledOwner(labels map[string]string) (o owner, given bool, err error) {
	text, given := labels[ownerLabel]
	user, group, _ := strings.Cut(text, ":")
	if o, err = parseOwner(user, group); given && err != nil {
		return o, false, fmt.Errorf("the label %s=%s is not of the form UID or UID:GID, with numbers", ownerLabel, text)
	}
	return o, given, nil
}

// hasRange reports whether the engine uses a range of user IDs and has recorded that in its format. Its volumes may
// then still be from a time with a single user.
func (rt *runtimes) hasRange() bool { return rt.format.Range && !rt.ids.Single() }

// adoptVolumes gives the files in a container's volumes the real owners that they only appeared to have while the
// account had a single user. Files without a recorded owner go to the user to, unless that is root or the mount is
// read-only.
func (l *launcher) adoptVolumes(c *ctr, to owner) error {
	for _, m := range c.Mounts {
		if m.Type != mount.TypeVolume || !l.runtimes.hasRange() {
			continue
		}
		writer := &to
		if !m.RW || to.UID == 0 {
			writer = nil
		}
		if err := l.volumes.adopt(m.Name, writer, l.adopt); err != nil && (writer != nil || !cerrdefs.IsConflict(err)) {
			return fmt.Errorf("give the files of volume %s to their owners: %w", m.Name, err)
		}
	}
	return nil
}

// adopt gives real owners to the files in a volume's directory. users are the IDs of the containers that mount the
// volume: it fails while one of them still runs with a single user.
func (l *launcher) adopt(dir string, users []string, to owner) error {
	l.table.mu.Lock()
	busy := slices.IndexFunc(users, func(id string) bool {
		other := l.table.all[id]
		return other != nil && other.Running && other.IDs != l.ids.Key()
	})
	l.table.mu.Unlock()
	if busy >= 0 {
		return errdefs.Conflict(fmt.Errorf("container %.12s still uses it with a single user: stop that first",
			users[busy]))
	}
	who := &archive.Owner{UID: int(to.UID), GID: int(to.GID)}
	return runArchive(l.ids, archive.Request{Do: archive.Adopt, Root: dir, Owner: who}, nil, nil)
}

// recordOwner records the owner of a new file of the account, with the mode that it has. name is in the directory root.
//
// Root's secrets and root's files in a new volume get a record only in the runtimes without namespaces. In the others
// they seem to be the task's own, which services rely on.
func (rt *runtimes) recordOwner(root *os.File, name string, uid, gid int) error {
	if uid == 0 && !rt.plain() {
		return nil
	}
	fd, err := native.Root(root.Fd()).Open(name, unix.O_PATH|unix.O_NOFOLLOW)
	if err != nil {
		return err
	}
	defer unix.Close(fd)
	var st unix.Stat_t
	if err := unix.Fstat(fd, &st); err != nil || !owners.CanKeep(st.Mode) {
		return err
	}
	r, _, err := owners.Read(owners.Path(fd), st.Mode) // it may have had another name before
	r.Owner = (owners.Owner{UID: uint32(uid), GID: uint32(gid)})
	if err == nil {
		err = owners.Write(owners.Path(fd), st.Mode, r, nil)
	}
	if err != nil && !errors.Is(err, owners.ErrNotKept) {
		return fmt.Errorf("record the owner of %s: %w", name, err)
	}
	return nil
}

// allowSudo gives CAP_SYS_CHROOT to a first process that may use sudo while users are emulated. sudo grants no real
// capability then, and sshd needs this one, so the process must hold it from its start.
func (l *launcher) allowSudo(image fs.FS, p *specs.Process) {
	const chroot = "CAP_SYS_CHROOT"
	c := p.Capabilities
	mayUseSudo := p.User.UID != 0 && !p.NoNewPrivileges
	if !l.ids.Single() || !mayUseSudo || !slices.Contains(c.Bounding, chroot) {
		return
	}
	if _, err := fs.Stat(image, "usr/bin/sudo"); err == nil {
		c.Effective, c.Permitted = []string{chroot}, []string{chroot}
	}
}

package engine

import (
	"cmp"
	"fmt"
	"io/fs"
	"math"
	"os"
	"slices"
	"strconv"
	"strings"

	"github.com/docker/docker/api/types/container"
	"github.com/docker/docker/api/types/mount"
	"github.com/opencontainers/runtime-spec/specs-go"
	"golang.org/x/sys/unix"

	"github.com/meshswarm/meshswarm/engine/binds"
	"github.com/meshswarm/meshswarm/engine/hostdevices"
	"github.com/meshswarm/meshswarm/engine/native/seccomp"
	"github.com/meshswarm/meshswarm/engine/shim"
	"github.com/meshswarm/meshswarm/engine/userns"
)

// With a single user, a container can have any ID, and can do with a bind mount whatever the account can. This file
// keeps such containers running when the account gets a range of IDs.

// limitedToRange reports whether containers have a range of IDs, in which the account is root.
func limitedToRange(ids userns.IDs) bool { return !ids.Single() && os.Getuid() != 0 }

// planRange fills in s.Range with what a container needs beyond the account's range: a user and a group ID outside of
// it, the account's supplementary groups, and the right to override file permissions. first is the user of its first
// process, and who is the result of filesOwner.
func (l *launcher) planRange(c *ctr, image fs.FS, s *shim.Spec, first specs.User, who owner) {
	outside := func(m userns.Map, ids ...uint32) uint32 {
		if i := slices.IndexFunc(ids, m.Lacks); i >= 0 {
			return ids[i]
		}
		return 0
	}
	s.Range = &shim.Range{
		User: first.UID, UID: outside(l.ids.UIDs, first.UID, who.UID),
		GID: outside(l.ids.GIDs, append([]uint32{first.GID, who.GID}, first.AdditionalGids...)...),
	}
	if l.runtimes.of(c) != nil { // gVisor opens sockets as root
		s.Range.Group = first.GID
	}
	if c.build {
		return
	}
	groups, _ := os.Getgroups()
	groups = slices.DeleteFunc(groups, func(g int) bool { return g == os.Getgid() })
	asked := slices.ContainsFunc(groups, func(g int) bool { return slices.Contains(first.AdditionalGids, uint32(g)) })
	for m, st := range c.binds {
		// In Docker, root reads all of another account's directory. Other users get the groups only on a clear sign.
		othersDir := !userns.Map(l.ids.UIDs).HasHost(st.Uid) && st.Mode&unix.S_IFMT == unix.S_IFDIR
		wantsGroups := len(groups) > 0 && (first.UID == 0 || asked)
		forGroup := slices.Contains(groups, int(st.Gid)) && st.Mode>>3&7&^st.Mode != 0
		if forGroup || (othersDir && wantsGroups) {
			s.Range.Groups = true
		}
		if !s.Range.Files && c.needsOverride(image, m, st, first) {
			s.Range.Files = true
		}
	}
}

// planDeviceGroups lets all users of a container keep the account's supplementary groups, if one of its devices needs
// such a group.
func (l *launcher) planDeviceGroups(c *ctr, r *shim.Range, devices []hostdevices.File) {
	if !c.build && slices.ContainsFunc(append(c.boundDevices(), devices...), hostdevices.File.NeedsGroup) {
		r.Groups, r.GroupsForAll = true, true
	}
}

// allowPing lets the groups of a container open ICMP sockets, as Docker does. If the account's own group has a higher
// ID than its range, a network can allow only one of the two, and the container's first process decides.
func (l *launcher) allowPing(c *ctr, s *shim.Spec) {
	r := cmp.Or(s.Range, &shim.Range{})
	switch from, to := userns.Map(l.ids.GIDs).Around(r.Group); {
	case s.Network && s.Supervisor.Users:
		s.Sysctls[shim.PingGroups] = fmt.Sprint(s.GID, s.GID)
	case s.Network:
		s.Sysctls[shim.PingGroups] = fmt.Sprint(userns.Map(l.ids.With(r.UID, r.GID).GIDs).Around(r.Group))
	case from > 0:
		n, err := l.table.networkOwner(c)
		if err == nil && !n.HostConfig.NetworkMode.IsHost() && n.HostConfig.Sysctls[shim.PingGroups] == "" {
			r.Ping = fmt.Sprint(from, to)
		}
	}
}

// binds yields the bind mounts that a container's user has asked for, and their sources. The node's own files, such as
// /etc/hosts and secrets, are never a reason to give a task more.
func (c *ctr) binds(yield func(container.MountPoint, unix.Stat_t) bool) {
	for _, m := range c.Mounts {
		if m.Type != mount.TypeBind || !binds.Declared(c.Config.Labels, m.Destination) {
			continue
		}
		if st := (unix.Stat_t{}); unix.Stat(m.Source, &st) == nil && !yield(m, st) {
			return
		}
	}
}

// needsOverride reports whether a user is meant to use a bind mount, and cannot without overriding file permissions.
// cmd/internal/project predicts the answer for `deploy`.
func (c *ctr) needsOverride(image fs.FS, m container.MountPoint, st unix.Stat_t, u specs.User) bool {
	labelled, _, _ := labelledOwner(c.Config.Labels)
	switch {
	case u.UID == 0:
		return false
	case u.UID == labelled.UID || int(u.UID) == os.Getuid(): // the user stands for the account
		return useOf(m, u).AnyClosed(m.Source)
	}
	return m.RW && useOf(m, u).Closed(st) && c.isDataOf(image, m.Destination, u.UID)
}

func useOf(m container.MountPoint, u specs.User) binds.Use {
	return binds.Use{Writes: m.RW, RootGroup: slices.Contains(u.AdditionalGids, 0)}
}

// isDataOf reports whether a container's image intends a user to write to a path: the path is a VOLUME, or the user
// owns it.
func (c *ctr) isDataOf(image fs.FS, path string, user uint32) bool {
	for volume := range c.Config.Volumes {
		if strings.Trim(volume, "/") == path[1:] {
			return true
		}
	}
	info, err := fs.Stat(image, path[1:])
	uid, _ := ownerOf(info)
	return err == nil && uint32(uid) == user
}

// fitProcess gives a process what planRange has decided for its container.
func (l *launcher) fitProcess(s shim.Spec, p *specs.Process) {
	if s.Range == nil {
		return
	}
	u, c := &p.User, p.Capabilities
	if ids := l.ids.With(s.Range.UID, s.Range.GID); s.Native != nil { // gVisor has all IDs
		for i, g := range u.AdditionalGids {
			u.AdditionalGids[i] = userns.Map(ids.GIDs).Fit(g)
		}
		firstUserOrRoot := u.UID == s.Range.User || u.UID == 0
		if s.Range.Groups && s.Launch && (firstUserOrRoot || s.Range.GroupsForAll) {
			u.AdditionalGids = nil
		}
	}
	if s.Range.Files && u.UID == s.Range.User {
		files := slices.DeleteFunc([]string{"CAP_DAC_OVERRIDE", "CAP_FOWNER"}, func(name string) bool {
			return !slices.Contains(c.Bounding, name)
		})
		c.Effective, c.Permitted = files, files
		c.Inheritable, c.Ambient = files, files
	}
}

// fitTmpfs replaces the uid and gid in the options of a tmpfs, if the container's user namespace does not map them.
func (l *launcher) fitTmpfs(r shim.Range, options []string) {
	ids := l.ids.With(r.UID, r.GID)
	maps := map[string]userns.Map{"uid": ids.UIDs, "gid": ids.GIDs}
	for i, o := range options {
		key, value, _ := strings.Cut(o, "=")
		if id, err := strconv.ParseUint(value, 10, 32); err == nil && maps[key] != nil {
			options[i] = fmt.Sprint(key, "=", maps[key].Fit(uint32(id)))
		}
	}
}

// chownProfile lets chown succeed without effect for an owner that the container lacks. tar and npm restore the owners
// in their archives, and fail if they cannot.
func (l *launcher) chownProfile(r shim.Range) *specs.LinuxSeccomp {
	valid := func(index uint, m userns.Map, also uint32) []specs.LinuxSeccompArg {
		return []specs.LinuxSeccompArg{
			{Index: index, Op: seccomp.OpLessEqual32, Value: uint64(m.Last())},
			{Index: index, Op: specs.OpMaskedEqual, Value: math.MaxUint32, ValueTwo: uint64(also)},
			{Index: index, Op: specs.OpMaskedEqual, Value: math.MaxUint32, ValueTwo: math.MaxUint32}, // no change
		}
	}
	p := &specs.LinuxSeccomp{DefaultAction: specs.ActAllow, Architectures: []specs.Arch{specs.ArchX86, specs.ArchARM}}
	for i, names := range [][]string{{"chown", "lchown", "fchown", "chown32", "lchown32", "fchown32"}, {"fchownat"}} {
		for _, uid := range valid(uint(i+1), l.ids.UIDs, r.UID) {
			for _, gid := range valid(uint(i+2), l.ids.GIDs, r.GID) {
				p.Syscalls = append(p.Syscalls,
					specs.LinuxSyscall{Names: names, Action: specs.ActAllow, Args: []specs.LinuxSeccompArg{uid, gid}})
			}
		}
		p.Syscalls = append(p.Syscalls, specs.LinuxSyscall{Names: names, Action: specs.ActErrno, ErrnoRet: new(uint)})
	}
	return p
}

// blameBinds names the bind mounts that may be why a container has failed, and the remedy.
func (c *ctr) blameBinds() string {
	s, err := shim.ReadSpec(c.dir)
	if err != nil || s.Range == nil {
		return ""
	}
	bundle, err := shim.ReadBundle(c.dir)
	if err != nil || bundle.Process.User.UID == 0 {
		return ""
	}
	var sources []string
	for m, st := range c.binds {
		// Files are often mounted without "ro", although they are only read.
		m.RW = m.RW && st.Mode&unix.S_IFMT == unix.S_IFDIR
		if useOf(m, bundle.Process.User).Closed(st) {
			sources = append(sources, m.Source)
		}
	}
	if len(sources) == 0 {
		return ""
	}
	remedy := fmt.Sprintf("set the label %s=%d", ownerLabel, s.Range.User)
	if s.Range.Files {
		remedy = fmt.Sprintf("use a volume, or run `chown -R %d` on it in a container of root", s.Range.User)
	}
	return fmt.Sprintf("it ran as user %d, but %s belongs to the node's account, which is root in the container. If "+
		"that is the reason, %s, or set user: \"0\"", s.Range.User, strings.Join(sources, " and "), remedy)
}

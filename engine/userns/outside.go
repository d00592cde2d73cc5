package userns

import (
	"slices"
	"syscall"

	"github.com/moby/sys/user"
)

// Map is the users or the groups of a namespace.
//
// A range usually has 65,536 IDs, but images and Compose files also name far higher ones. The last ID of the range
// stands in for all of those. It is 65536 then, which hardly any image uses.
type Map []syscall.SysProcIDMap

// Current returns the users of this process' namespace, for a namespace inside of it; none if /proc does not tell.
func Current() IDs {
	read := func(file string) (m Map) {
		lines, _ := user.ParseIDMapFile(file)
		for _, l := range lines {
			m = append(m, syscall.SysProcIDMap{ContainerID: int(l.ID), HostID: int(l.ID), Size: int(l.Count)})
		}
		return m
	}
	return IDs{UIDs: read("/proc/self/uid_map"), GIDs: read("/proc/self/gid_map")}
}

// Last returns the ID that stands in for those outside of the map, which must not be empty.
func (m Map) Last() uint32 { return uint32(m[len(m)-1].ContainerID + m[len(m)-1].Size - 1) }

func (m Map) index(id uint32) int {
	return slices.IndexFunc(m, func(r syscall.SysProcIDMap) bool {
		return int(id) >= r.ContainerID && int(id)-r.ContainerID < r.Size
	})
}

// Lacks reports whether an ID is outside of the map. An empty map lacks none.
func (m Map) Lacks(id uint32) bool { return len(m) > 0 && m.index(id) < 0 }

// HasHost reports whether an ID of the machine is in the map.
func (m Map) HasHost(id uint32) bool {
	return slices.ContainsFunc(m, func(r syscall.SysProcIDMap) bool {
		return int(id) >= r.HostID && int(id)-r.HostID < r.Size
	})
}

// Fit returns an ID, or the one that stands in for it.
func (m Map) Fit(id uint32) uint32 {
	if m.Lacks(id) {
		return m.Last()
	}
	return id
}

// with returns a map that contains id. If m lacks it, id takes over the host ID of m's last ID.
func (m Map) with(id uint32) Map {
	if !m.Lacks(id) {
		return m
	}
	last := m[len(m)-1]
	last.Size--
	m = append(slices.Clone(m[:len(m)-1]), last,
		syscall.SysProcIDMap{ContainerID: int(id), HostID: last.HostID + last.Size, Size: 1})
	return slices.DeleteFunc(m, func(r syscall.SysProcIDMap) bool { return r.Size == 0 })
}

// Around returns the widest interval of IDs that contains id and in which the host IDs ascend, too. That suits
// ping_group_range, of which the kernel stores only the two ends, as host IDs.
func (m Map) Around(id uint32) (first, last uint32) {
	from := m.index(m.Fit(id))
	to := from
	for from > 0 && m[from-1].HostID < m[from].HostID {
		from--
	}
	for to+1 < len(m) && m[to].HostID < m[to+1].HostID {
		to++
	}
	return uint32(m[from].ContainerID), m[:to+1].Last()
}

// With returns the IDs of a namespace that also maps a user and a group from outside of the range. They replace the
// range's last IDs, and so own the files that were given to those IDs as stand-ins.
func (i IDs) With(uid, gid uint32) IDs {
	i.UIDs, i.GIDs = Map(i.UIDs).with(uid), Map(i.GIDs).with(gid)
	return i
}

// Fit returns an owner, or the one that stands in for it.
func (i IDs) Fit(uid, gid uint32) (uint32, uint32) { return Map(i.UIDs).Fit(uid), Map(i.GIDs).Fit(gid) }

// Lacks reports whether a user or a group is outside of the range.
func (i IDs) Lacks(uid, gid uint32) bool { return Map(i.UIDs).Lacks(uid) || Map(i.GIDs).Lacks(gid) }

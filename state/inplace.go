package state

import (
	"cmp"
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"path"
	"slices"
	"strings"
	"time"

	"github.com/meshswarm/meshswarm/internal/lazyregexp"
)

var notInVolumeName = lazyregexp.New(`[^a-zA-Z0-9_.-]+`)

// PathVolume returns the name under which a path of a machine is among the Volumes of a set, and in its snapshots. It
// is a valid name of a volume, and the same on all nodes: path-data-1f3a5c7e9b.
func PathVolume(at string) string {
	const maxBase = 40

	at = path.Clean(at)
	base := notInVolumeName.ReplaceAllString(path.Base(at), "_")
	sum := sha256.Sum256([]byte(at))

	return "path-" + base[:min(len(base), maxBase)] + "-" + hex.EncodeToString(sum[:5])
}

// Member returns how users know one of the set's Volumes: by its path if it stands for one, and otherwise by its name.
func (s *VolumeSet) Member(volume string) string { return cmp.Or(s.Paths[volume], volume) }

// Members returns the Member of each of the Volumes.
func (s *VolumeSet) Members() (names []string) {
	for _, volume := range s.Volumes {
		names = append(names, s.Member(volume))
	}
	return names
}

// MemberAt returns the one of the Volumes that contains a path of the holder's machine, or "". rest is the path within
// it, and "." for the member itself.
func (s *VolumeSet) MemberAt(at string) (volume, rest string) {
	for _, name := range s.Volumes {
		if dir, isPath := s.Paths[name]; isPath && IsWithin(at, dir) {
			return name, path.Join(".", strings.TrimPrefix(at, dir))
		}
	}
	return "", ""
}

// Ref returns the argument that names the set in commands: VOLUME, or VOLUME@NODE or PATH@NODE if it is InPlace. The
// set must have a volume.
func (s *VolumeSet) Ref() string {
	if !s.InPlace {
		return s.Volumes[0]
	}
	return s.Member(s.Volumes[0]) + "@" + cmp.Or(s.HolderName, s.Holder)
}

// UsedBy reports whether a set is InPlace, and has data of a task's slot. For a global service that is so on any node,
// and a hook counts for all slots of its service.
func (s *VolumeSet) UsedBy(t *Task) bool {
	return s.InPlace && slices.ContainsFunc(s.Users, func(u VolumeUser) bool {
		return u.Service == t.ServiceName && (t.Hook || u.Slot == t.Slot)
	})
}

// WasRestored reports whether the set has come to its holder from a lost node.
func (s *VolumeSet) WasRestored() bool {
	return s.Last != nil && s.Last.Kind == ChangeFailover && s.Last.Err == ""
}

// IsJustRestored reports whether the set was restored so recently that its holder's reports may not show that yet.
func (s *VolumeSet) IsJustRestored(now time.Time) bool {
	return s.WasRestored() && now.Sub(s.Last.Since) < time.Minute
}

// IsWritten reports whether tasks write to one of the Volumes.
func (s *VolumeSet) IsWritten() bool { return len(s.Passive) < len(s.Volumes) }

// SplitVolumeRef splits VOLUME@NODE or PATH@NODE. node is "" if there is none. A path may contain @, too.
func SplitVolumeRef(ref string) (volume, node string) {
	i := strings.LastIndexByte(ref, '@')
	if i < 0 || strings.Contains(ref[i:], "/") {
		return ref, ""
	}
	return ref[:i], ref[i+1:]
}

// InPlaceSets returns the sets that are InPlace, and have a volume of this name.
func (v View) InPlaceSets(volume string) []*VolumeSet {
	return slices.DeleteFunc(v.VolumeSets(),
		func(s *VolumeSet) bool { return !s.InPlace || !slices.Contains(s.Volumes, volume) })
}

// FindVolumeSet returns the set that VOLUME or VOLUME@NODE stands for, or nil. NODE is the name or the ID of the set's
// holder, which may have been removed, or the set's own ID. The error tells a user that there are several.
func (v View) FindVolumeSet(ref string) (*VolumeSet, error) {
	volume, node := SplitVolumeRef(ref)
	if s := v.VolumeSetOf(volume); s != nil && (node == "" || v.isHeldBy(s, node)) {
		return s, nil
	}

	found := slices.DeleteFunc(v.InPlaceSets(volume),
		func(s *VolumeSet) bool { return node != "" && !v.isHeldBy(s, node) })
	used := slices.DeleteFunc(slices.Clone(found), func(s *VolumeSet) bool { return len(s.Users) == 0 })

	switch {
	case len(found) == 0:
		return nil, nil
	case len(found) == 1:
		return found[0], nil
	case len(used) == 1:
		return used[0], nil
	}

	var refs []string
	for _, s := range found {
		holder := s.HolderName
		if node != "" { // they have the same name
			holder = s.Holder
		}
		refs = append(refs, s.Member(volume)+"@"+holder)
	}
	slices.Sort(refs)

	return nil, fmt.Errorf("%d nodes each have their own %s: name one of %s", len(found), found[0].Member(volume),
		strings.Join(refs, ", "))
}

func (v View) isHeldBy(s *VolumeSet, node string) bool {
	if n := v.Node(s.Holder); n != nil && n.Name() == node {
		return true
	}
	return node == s.ID || node == s.Holder || node == s.HolderName
}

// AwaitsRecovery reports whether no holder has reported a set in place since the store was put back to an earlier
// state. Unlike Cluster.Restored, that outlasts `swarm take-over`.
func (s *VolumeSet) AwaitsRecovery() bool { return s.InPlace && s.Recovered && s.Status.Run == "" }

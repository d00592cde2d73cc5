package state

// VolumeSet finds a set by ID.
func (v View) VolumeSet(id string) *VolumeSet { return get[*VolumeSet](v, KindVolumeSet, id) }

// VolumeSetOf finds the set that has a volume.
func (v View) VolumeSetOf(volume string) *VolumeSet {
	return get[*VolumeSet](v, KindVolumeSet, v.owner(volumeKey(volume)))
}

// VolumeSetOn finds the set that is InPlace on a node, and has a volume of this name.
func (v View) VolumeSetOn(nodeID, volume string) *VolumeSet {
	return get[*VolumeSet](v, KindVolumeSet, v.owner(volumeKey(onNode(nodeID, volume))))
}

// onNode qualifies the name of a volume with its node. No volume has a slash in its name.
func onNode(nodeID, volume string) string { return nodeID + "/" + volume }

// VolumeSets lists all sets.
func (v View) VolumeSets() []*VolumeSet { return list[*VolumeSet](v, KindVolumeSet, "") }

func volumeSetClaims(s *VolumeSet) (keys []uniqueKey) {
	for _, name := range s.Volumes {
		if s.InPlace {
			name = onNode(s.Holder, name)
		}
		keys = append(keys, volumeKey(name))
	}
	return keys
}

// volumeKey is not a nameKey, because the case matters in the names of volumes.
func volumeKey(name string) uniqueKey {
	return uniqueKey{class: className, scope: string(KindVolumeSet), name: name}
}

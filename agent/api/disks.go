package api

import "slices"

// DisksWithoutPaths returns a copy of NodeStats.Disks with descriptions in place of the node's paths.
func DisksWithoutPaths(disks []Disk) []Disk {
	disks = slices.Clone(disks)
	for i := range disks {
		disks[i].Path = "the node's data"
		if i > 0 {
			disks[i].Path = "the engine's data"
		}
	}
	return disks
}

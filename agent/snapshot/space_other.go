//go:build !linux

package snapshot

// space is unknown: only nodes write snapshots.
func space(string) (free, total uint64) { return 0, 0 }

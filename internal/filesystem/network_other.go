//go:build !linux

package filesystem

// OnNetwork reports false: only nodes need the answer, and they run on Linux.
func OnNetwork(string) bool { return false }

// MayBeShared reports false, like OnNetwork.
func MayBeShared(string) bool { return false }

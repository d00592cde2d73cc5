//go:build !linux

package filesystem

// OnNetwork reports false: only nodes need the answer, and they run on Linux.
func OnNetwork(string) bool { return false }

//go:build !unix

package command

// controlDir returns "", because OpenSSH for Windows cannot share connections.
func controlDir() string { return "" }

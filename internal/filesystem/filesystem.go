// Package filesystem says whether a file system is on the network, and how much of it this account may still use. It
// also finds files by a pattern, and says whether a directory is empty.
package filesystem

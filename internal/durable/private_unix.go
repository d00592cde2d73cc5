//go:build unix

package durable

import "os"

// MakePrivate keeps other accounts from opening a new file with mode 0600. Here the mode does that.
func MakePrivate(*os.File) error { return nil }

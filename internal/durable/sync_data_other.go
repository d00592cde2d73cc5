//go:build !linux

package durable

import "os"

func file(f *os.File) error { return f.Sync() }

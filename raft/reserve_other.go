//go:build !linux

package raft

import "errors"

func allocate(string, int64) error { return errors.ErrUnsupported }

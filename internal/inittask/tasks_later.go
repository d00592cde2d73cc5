//go:build go1.28

package inittask

func tasks() []*task { return nil }

//go:build go1.27

package slim

func tasks() []*task { return nil }

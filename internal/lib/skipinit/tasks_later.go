//go:build go1.27

package skipinit

func tasks() []*task { return nil }

package wakeup

import "testing"

func TestSignalsAreMerged(t *testing.T) {
	c := make(chan struct{}, 1)
	for range 2 {
		Send(c)
		Send(c)
		if len(c) != 1 {
			t.Fatal("no signal waits")
		}
		<-c
	}
}

package node

import (
	"slices"
	"testing"
	"time"
)

func TestLoginsDuringAReboot(t *testing.T) {
	lasting := func(p presence, seconds int) []presence { return slices.Repeat([]presence{p}, seconds) }
	for name, c := range map[string]struct {
		seen []presence // one for each second
		want []int
	}{
		"the swarm sees the return": {
			slices.Concat(lasting(present, 5), lasting(away, 20), lasting(present, 9)), []int{25},
		},
		"the swarm misses it":   {lasting(present, 40), []int{30}},
		"the node stays locked": {lasting(away, 70), []int{30, 60}},
		"no manager answers":    {lasting(unknown, 35), []int{10, 20, 30}},
	} {
		began := time.Now()
		watch := returnWatch{lastLogin: began}
		var got []int
		for second, p := range c.seen {
			if now := began.Add(time.Duration(second) * time.Second); watch.shouldLogIn(p, now) {
				watch.noteLogin(now)
				got = append(got, second)
			}
		}
		if !slices.Equal(got, c.want) {
			t.Errorf("%s: the logins are in the seconds %v, want %v", name, got, c.want)
		}
	}
}

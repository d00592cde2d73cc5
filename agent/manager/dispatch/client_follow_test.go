package dispatch

import "testing"

func TestWhichAnnouncementsInterrupt(t *testing.T) {
	t.Parallel()
	news := announcement{"new", 7}
	for name, c := range map[string]struct {
		client *target
		want   bool
	}{
		"a session of an earlier term":    {&target{addr: "old", welcomed: true, term: 6}, true},
		"the same manager, elected again": {&target{addr: "new", welcomed: true, term: 6}, true},
		"a session of that term":          {&target{addr: "balancer", welcomed: true, term: 7}, false},
		"a session of a later term":       {&target{addr: "newer", welcomed: true, term: 8}, false},
		"an attempt elsewhere":            {&target{addr: "old"}, true},
		"an attempt there":                {&target{addr: "new"}, false},
		"a repetition during an attempt":  {&target{addr: "balancer", followed: news}, false},
		"a repetition between attempts":   {&target{followed: news}, true},
	} {
		if got := c.client.announce(news); got != c.want {
			t.Errorf("%s: interrupted is %t", name, got)
		}
	}
}

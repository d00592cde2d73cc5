package swarmtest

import (
	"fmt"
	"sync"

	"github.com/meshswarm/meshswarm/sched/locality"
	"github.com/meshswarm/meshswarm/state"
)

// Every test of this package also asks the former rules of placement, and prints each of their differences once.
func init() {
	var mu sync.Mutex
	seen := map[string]bool{}
	answers := 0

	locality.OnAnswer = func(t *state.Task, formerly, now string) {
		mu.Lock()
		defer mu.Unlock()

		answers++
		if answers%1000 == 0 {
			fmt.Println("ANSWERS", answers)
		}

		text := fmt.Sprintf("%s.%d %s: formerly %s, now %s", t.ServiceName, t.Slot, t.ID, formerly, now)
		if formerly != now && !seen[text] {
			seen[text] = true
			fmt.Println("DIFFERENCE", text)
		}
	}
}

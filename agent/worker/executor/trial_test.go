package executor

import (
	"testing"

	"github.com/docker/docker/api/types/container"
)

func TestTrialKeepsTheSwapLimit(t *testing.T) {
	const ofService, ofTrial = 1000, 600
	for name, c := range map[string]struct{ memorySwap, want int64 }{
		"no swap":              {ofService, ofTrial},
		"some swap":            {ofService + 50, ofTrial + 50},
		"the engine's default": {0, 0},
		"no limit":             {-1, 0},
	} {
		host := &container.HostConfig{Memory: ofService, MemorySwap: c.memorySwap}
		confineTrial(host, Engine{MemoryLimit: true}, ofTrial)
		if host.Memory != ofTrial || host.MemorySwap != c.want {
			t.Errorf("%s: memory %d, with swap %d; want %d and %d", name, host.Memory, host.MemorySwap, ofTrial, c.want)
		}
	}
}

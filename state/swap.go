package state

import (
	"fmt"
	"maps"
	"slices"
	"strconv"

	"github.com/docker/docker/api/types/swarm"
	"github.com/docker/go-units"
)

// Labels for SwapBytes and MemorySwappiness, which the specs have only since Docker's API 1.52.
const (
	// LabelSwap is the swap space that a task may use beside its memory limit, such as 0 or 512M; -1 for any amount.
	LabelSwap = "meshswarm.memory.swap"
	// LabelSwappiness is how readily the kernel swaps a task's memory out, from 0 to 100.
	LabelSwappiness = "meshswarm.memory.swappiness"
)

// The kinds of limits for these labels. LimitsOf does not return them: a task runs without them where it must.
const (
	LimitSwap       Limit = "swap"
	LimitSwappiness Limit = "swappiness"
)

// Swap has the values of LabelSwap and LabelSwappiness, nil for a missing label.
type Swap struct{ Bytes, Swappiness *int64 }

// ParseSwap reads the labels of a task's container.
func ParseSwap(labels map[string]string) (s Swap, _ error) {
	if value, ok := labels[LabelSwap]; value == "-1" {
		s.Bytes = new(int64(-1))
	} else if ok {
		n, err := units.RAMInBytes(value)
		if err != nil || n < 0 || n > 1<<60 {
			return Swap{}, fmt.Errorf("%s=%q (SwapBytes): must be a size such as 0 or 512M, or -1 for no limit",
				LabelSwap, value)
		}
		s.Bytes = &n
	}
	if value, ok := labels[LabelSwappiness]; ok {
		n, err := strconv.ParseInt(value, 10, 64)
		if err != nil || n < 0 || n > 100 {
			return Swap{}, fmt.Errorf("%s=%q (MemorySwappiness): must be a number from 0 to 100", LabelSwappiness,
				value)
		}
		s.Swappiness = &n
	}
	return s, nil
}

// The names of the labels among the ignored options of EffectiveSpec.
const (
	optionSwap       = "its swap limit"
	optionSwappiness = "its swappiness"
)

// withoutSwap returns a spec without the swap settings that a node cannot apply, and their names.
func withoutSwap(spec swarm.TaskSpec, d *swarm.NodeDescription) (_ swarm.TaskSpec, ignored []string) {
	drop := func(label string, l Limit, name string) {
		if value, ok := spec.ContainerSpec.Labels[label]; ok && value != "-1" && !CanLimit(d, l) {
			spec.ContainerSpec = new(*spec.ContainerSpec)
			spec.ContainerSpec.Labels = maps.Clone(spec.ContainerSpec.Labels)
			delete(spec.ContainerSpec.Labels, label)
			ignored = append(ignored, name)
		}
	}
	if spec.ContainerSpec != nil {
		drop(LabelSwap, LimitSwap, optionSwap)
		drop(LabelSwappiness, LimitSwappiness, optionSwappiness)
	}
	return spec, ignored
}

// IsSwapOption reports whether an ignored option of EffectiveSpec is a swap setting. Docker, too, only warns of those.
func IsSwapOption(name string) bool { return name == optionSwap || name == optionSwappiness }

// ExplainIgnored returns, for users, which engine ignores these options of EffectiveSpec, and what they can do.
func ExplainIgnored(options []string) (engine, remedy string) {
	if slices.Contains(options, optionUlimits) {
		return "the engine", "rootless Podman applies ulimits from version 5.5 on; until then, remove them from the " +
			"service, and its tasks get the account's limits"
	}
	if slices.ContainsFunc(options, IsSwapOption) {
		return "the engine", "remove that from the service (memswap_limit, mem_swappiness, or the labels " +
			"meshswarm.memory.*), or place the service on nodes without swap space"
	}
	if slices.ContainsFunc(options, IsLogDetail) {
		return "the engine", "Podman adds no details to the lines of a log: remove that from the service, or place " +
			"the service on nodes with another engine"
	}
	return "the built-in engine", "remove that from the service, or place the service on nodes with Docker"
}

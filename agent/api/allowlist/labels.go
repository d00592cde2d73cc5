package allowlist

import (
	"slices"
	"strings"

	"github.com/meshswarm/meshswarm/state"
)

// labels are the labels that may leave the swarm: they group objects, or hold a number, a duration or a keyword. The
// labels of hooks and sites are left out, because they contain commands and headers.
var labels = []string{
	state.LabelStack, state.LabelVersionOf, state.LabelHook, state.LabelRuntime, state.LabelHabits,
	state.LabelSchedule, state.LabelManual, state.LabelRunTimeout,
	state.LabelUpdateOrder, state.LabelUpdateTimeout, state.LabelRebalance, state.LabelSwap, state.LabelSwappiness,
	state.LabelVolumeCopies, state.LabelVolumeEvery, state.LabelVolumeKeep, state.LabelVolumePause,
	state.LabelVolumeFailover, state.LabelVolumeMaxAge, state.LabelVolumeWait, state.LabelWebKeys,
	state.LabelVolumeBackup, state.LabelStackState, state.LabelUpdateSnapshot, state.LabelMayFinish,
}

// Label reports whether the label with a key is listed.
func Label(key string) bool {
	hasListedPrefix := strings.HasPrefix(key, state.LabelPublish) || strings.HasPrefix(key, state.LabelMountBackup)
	return hasListedPrefix || slices.Contains(labels, key)
}

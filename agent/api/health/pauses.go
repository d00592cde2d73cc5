package health

import (
	"time"

	"github.com/meshswarm/meshswarm/state"
)

// briefPause is the longest pause that is not worth a remark. It is the default limit.
const briefPause = 2 * time.Second

// overBudget reports that a snapshot would pause the volume's tasks for longer than allowed, and how to fix that.
func (c *setCheck) overBudget(command string) {
	if c.Policy.AutoPause {
		c.add(Warning, "snapshots", command, "cannot take a snapshot although its pause adapts (%s): if that lasts, "+
			"give %s more memory or a faster disk, or replicate a dump instead", c.Status.Err, c.name(c.Holder))
		return
	}
	c.add(Warning, "snapshots", command, "cannot take a snapshot within its pause limit of %s (%s): set %s=%s "+
		"(`pause: auto` in x-copies) to let the pause and the interval adapt, or raise the limit", c.Policy.Pause,
		c.Status.Err, state.LabelVolumePause, state.PauseAuto)
}

// pauses shows the pause and the interval once the pause is no longer brief.
func (c *setCheck) pauses(command string) {
	pause := c.Status.Pause.Round(10 * time.Millisecond)
	every := max(c.Policy.Every, c.Status.Every)
	percent := 100 * pause.Seconds() / max(every, pause).Seconds()
	const costs = "pauses its tasks for %s for each snapshot, "
	switch {
	case len(c.Users) == 0 || pause <= briefPause:
	case c.Policy.AutoEvery:
		c.add(Info, "pause", command, costs+"and takes one every %s, so that pauses stay below 1%% of the time",
			pause, every)
	case percent < 1:
		c.add(Info, "pause", command, costs+"and takes one every %s", pause, every)
	case c.Policy.AutoPause:
		c.add(Warning, "pause", command, costs+"and takes one every %s, which is %.0f%% of the time: remove %s "+
			"(`every` in x-copies) to let the interval adapt", pause, every, percent, state.LabelVolumeEvery)
	default:
		c.add(Info, "pause", command, costs+"and takes one every %s, which is %.0f%% of the time: set %s=%s "+
			"(`pause: auto` in x-copies) and no %s to let the interval adapt", pause, every, percent,
			state.LabelVolumePause, state.PauseAuto, state.LabelVolumeEvery)
	}
}

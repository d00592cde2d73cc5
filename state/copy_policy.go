package state

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"time"

	"github.com/meshswarm/meshswarm/state/label"
)

// Labels of a service that ask for copies of its volumes. CopyPolicy has their meanings.
const (
	LabelVolumeCopies   = "meshswarm.volumes.copies"
	LabelVolumeEvery    = "meshswarm.volumes.every"
	LabelVolumeKeep     = "meshswarm.volumes.keep"
	LabelVolumePause    = "meshswarm.volumes.pause"
	LabelVolumeFailover = "meshswarm.volumes.failover"
	LabelVolumeMaxAge   = "meshswarm.volumes.max-age"
	LabelVolumeOffSite  = "meshswarm.volumes.outside"
	LabelVolumeKeepers  = "meshswarm.volumes.keepers"

	LabelVolumeOffSiteEvery = "meshswarm.volumes.outside-every"
	LabelVolumeOffSiteKeep  = "meshswarm.volumes.outside-keep"
	// LabelVolumeBefore is a shell command that runs in the service's task before each snapshot.
	LabelVolumeBefore = "meshswarm.volumes.before"
	// LabelVolumeWAL is true or false.
	LabelVolumeWAL = "meshswarm.volumes.wal"
)

// PauseAuto is the value of LabelVolumePause that sets CopyPolicy.AutoPause.
const PauseAuto = "auto"

// WALMode says whether the holder sends PostgreSQL's WAL between snapshots.
type WALMode string

// The values of CopyPolicy.WAL.
const (
	WALOff WALMode = ""
	// WALAlone sends the WAL if tasks write no other files in the database's set. Those would be older than the
	// database after a failover.
	WALAlone WALMode = "alone"
	WALOn    WALMode = "on"
)

// CopyLabels returns the labels that ParseCopyPolicy reads.
func CopyLabels() []string {
	return Labels.Keys(func(r *label.Row) bool { return r.Protection == label.Replication })
}

// maxCopies limits CopyPolicy.Copies.
const maxCopies = 8

// CopyPolicy is what the labels of a service say about copies of its volumes, with the defaults filled in.
type CopyPolicy struct {
	// Copies is the number of other nodes that keep snapshots.
	Copies int `json:"Copies,omitempty"`
	// Every is the time between two snapshots. Zero means that none are taken.
	Every time.Duration `json:"Every,omitempty"`
	// Keep is the retention, as package snapshot reads it; "" is its default.
	Keep string `json:"Keep,omitempty"`
	// Pause is the longest time for which a snapshot pauses the writers.
	Pause time.Duration `json:"Pause,omitempty"`
	// Failover is how long the holder may be lost before the service starts from a copy. Zero means never.
	Failover time.Duration `json:"Failover,omitempty"`
	// MaxAge is by how much a copy may predate the holder's loss in an automatic failover. With AutoEvery it grows
	// (VolumeSet.MaxCopyAge), unless FixedMaxAge says that a label has set it.
	MaxAge      time.Duration `json:"MaxAge,omitempty"`
	FixedMaxAge bool          `json:"FixedMaxAge,omitempty"`
	// OffSite is the name of the secret that describes a directory or bucket for the snapshots, or SwarmStore.
	OffSite string `json:"Outside,omitempty"`
	// OffSiteEvery is the time between two snapshots that are sent off-site; zero sends each. OffSiteKeep is the
	// retention there; "" is Keep.
	OffSiteEvery time.Duration `json:"OutsideEvery,omitempty"`
	OffSiteKeep  string        `json:"OutsideKeep,omitempty"`
	// Keepers has constraints, separated by commas, that nodes must satisfy to get copies.
	Keepers string `json:"Keepers,omitempty"`
	// AutoEvery and AutoPause let the holder go beyond Every and Pause. HolderStatus has the actual values.
	AutoEvery bool    `json:"AutoEvery,omitempty"`
	AutoPause bool    `json:"AutoPause,omitempty"`
	WAL       WALMode `json:"WAL,omitempty"`
}

// Active reports whether snapshots are taken.
func (p CopyPolicy) Active() bool { return p.Every > 0 }

// ParseCopyPolicy reads the labels of a service. The policy is zero if they ask for no copies. It does not check the
// syntax of the retentions and of Keepers.
func ParseCopyPolicy(labels map[string]string) (CopyPolicy, error) {
	p := CopyPolicy{Every: time.Minute, Pause: 2 * time.Second, Keep: labels[LabelVolumeKeep],
		OffSite: labels[LabelVolumeOffSite], Keepers: labels[LabelVolumeKeepers],
		OffSiteKeep: labels[LabelVolumeOffSiteKeep]}
	text, counted := labels[LabelVolumeCopies]
	if counted {
		var err error
		p.Copies, err = strconv.Atoi(text)
		if err != nil || p.Copies < 0 || p.Copies > maxCopies {
			return CopyPolicy{}, fmt.Errorf("label %s: %q is not a number from 0 to %d", LabelVolumeCopies, text,
				maxCopies)
		}
	}
	duration := func(key string, to *time.Duration, least, most time.Duration, example string) (err error) {
		text, ok := labels[key]
		isAuto := key == LabelVolumePause && text == PauseAuto
		if !ok || isAuto {
			return nil
		}
		*to, err = time.ParseDuration(text)
		if err != nil || *to < least || *to > most {
			return fmt.Errorf("label %s: %q is not a time from %s to %s, such as %s", key, text, least, most, example)
		}
		return nil
	}
	const year = 365 * 24 * time.Hour
	if err := cmp.Or(
		duration(LabelVolumeEvery, &p.Every, time.Second, year, "1m"),
		duration(LabelVolumePause, &p.Pause, time.Millisecond, 10*time.Minute, "2s"),
		duration(LabelVolumeFailover, &p.Failover, 5*time.Second, year, "30s"),
		duration(LabelVolumeMaxAge, &p.MaxAge, time.Second, year, "15m"),
		duration(LabelVolumeOffSiteEvery, &p.OffSiteEvery, time.Second, year, "1h"),
		p.parseAdapting(labels),
	); err != nil {
		return CopyPolicy{}, err
	}
	if p.Copies == 0 && p.OffSite == "" {
		i := slices.IndexFunc(CopyLabels(), func(l string) bool { _, ok := labels[l]; return ok })
		if counted || i < 0 || labels[LabelVolumeBackup] == "true" {
			return CopyPolicy{}, nil
		}
		return CopyPolicy{}, fmt.Errorf("label %s has no effect without copies: add %s=1, or %s=SECRET",
			CopyLabels()[i], LabelVolumeCopies, LabelVolumeOffSite)
	}
	if p.Failover > 0 {
		p.FixedMaxAge = p.AutoEvery && p.MaxAge > 0
		p.MaxAge = cmp.Or(p.MaxAge, defaultMaxAge(p.Failover, p.Every))
	}
	if err := cmp.Or(p.checkFailover(), p.checkOffSite(labels)); err != nil {
		return CopyPolicy{}, err
	}
	return p, nil
}

// parseAdapting sets WAL, AutoPause and AutoEvery. They are on where no label says otherwise.
func (p *CopyPolicy) parseAdapting(labels map[string]string) error {
	switch text, ok := labels[LabelVolumeWAL]; {
	case text == "true":
		p.WAL = WALOn
	case ok && text != "false":
		return fmt.Errorf("label %s: %q is neither true nor false", LabelVolumeWAL, text)
	case !ok:
		p.WAL = WALAlone
	}

	pause, fixedPause := labels[LabelVolumePause]
	p.AutoPause = !fixedPause || pause == PauseAuto

	_, fixedEvery := labels[LabelVolumeEvery]
	p.AutoEvery = !fixedEvery
	return nil
}

func (p CopyPolicy) checkOffSite(labels map[string]string) error {
	const noStore = " has no effect without " + LabelVolumeOffSite + ", or " + LabelVolumeBackup + "=true"
	hasStore := p.OffSite != "" || labels[LabelVolumeBackup] == "true"
	switch {
	case !hasStore && p.OffSiteEvery > 0:
		return errors.New("label " + LabelVolumeOffSiteEvery + noStore)
	case !hasStore && p.OffSiteKeep != "":
		return errors.New("label " + LabelVolumeOffSiteKeep + noStore)
	case p.OffSiteEvery > 0 && p.OffSiteEvery < p.Every:
		return fmt.Errorf("label %s: snapshots are taken only every %s: set at least that, or shorten %s",
			LabelVolumeOffSiteEvery, p.Every, LabelVolumeEvery)
	}
	return nil
}

func (p CopyPolicy) checkFailover() error {
	switch {
	case p.Failover == 0 && p.MaxAge > 0:
		return errors.New("label " + LabelVolumeMaxAge + " has no effect without " + LabelVolumeFailover)
	case p.Failover > 0 && p.Copies == 0:
		return fmt.Errorf("label %s needs a copy on another node: add %s=1", LabelVolumeFailover, LabelVolumeCopies)
	case p.Failover > 0 && p.MaxAge <= p.Every:
		return fmt.Errorf("label %s: the copy may be %s old when its holder is lost: set more than that, or shorten %s",
			LabelVolumeMaxAge, p.Every, LabelVolumeEvery)
	}
	return nil
}

package server

import (
	"cmp"
	"math"
	"slices"
	"time"

	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/agent/api"
	"github.com/meshswarm/meshswarm/agent/api/health"
	"github.com/meshswarm/meshswarm/state"
)

// verdict sums up whether the swarm would survive the loss of all machines. The page has the words for each.
type verdict string

const (
	verdictNone            verdict = "none"
	verdictRestored        verdict = "restored" // the swarm only reads its store, until it takes over
	verdictFailing         verdict = "failing"
	verdictRehearsalFailed verdict = "rehearsalFailed"
	verdictGaps            verdict = "gaps"
	verdictUploading       verdict = "uploading"
	verdictUntried         verdict = "untried"
	verdictRehearsed       verdict = "rehearsed"
)

// safetyRow is what the loss of all machines would cost, as in `meshswarm status`.
type safetyRow struct {
	Verdict verdict
	// Saved is the time of the newest backup of the state, and Rehearsed that of the last rehearsal. Both are in
	// milliseconds, and 0 if there is none.
	Saved, Rehearsed int64
	RehearsalError   string `json:",omitempty"`
	// Unstarted names a database that the rehearsal has only read, and says why.
	Unstarted string `json:",omitempty"`
	// Losses has the greatest loss first.
	Losses []lossRow `json:",omitempty"`
	// Missing names the images and project files that a recovery would lack.
	Missing []string `json:",omitempty"`
}

// lossRow has the volumes that would lose the same, such as "the last 5m".
type lossRow struct {
	Loss    string
	Volumes []string
}

// safetyTable returns the table "safety". It has no row if the statistics could not be read.
func safetyTable(nodes []swarm.Node, stats api.Stats, now time.Time) table {
	if stats.Time.IsZero() {
		return table{}
	}
	return table{"": encode(newSafetyRow(nodes, stats, now))}
}

func newSafetyRow(nodes []swarm.Node, stats api.Stats, now time.Time) safetyRow {
	backups := health.Backups(nodes, stats, now)
	row := safetyRow{
		Verdict:        verdictOf(stats, backups),
		Rehearsed:      millis(stats.Verification.Last),
		RehearsalError: stats.Verification.Err,
		Unstarted:      stats.Verification.Unstarted,
		Losses:         lossRows(backups),
	}
	if stats.Backups != nil {
		row.Saved = millis(stats.Backups.Last)
	}

	for _, found := range stats.BackupGaps {
		gap := api.Gap(found)
		if gap.IsImage() && !slices.Contains(row.Missing, gap.Title()) {
			row.Missing = append(row.Missing, gap.Title())
		}
	}
	return row
}

func verdictOf(stats api.Stats, backups []health.Backup) verdict {
	isArriving := func(g state.BackupGap) bool { return api.Gap(g).IsArriving() }
	isUnwanted := func(g state.BackupGap) bool { return g.Cause != state.GapOptedOut && !isArriving(g) }
	awaitsFirstUpload := func(b health.Backup) bool { return b.Loss == nil && b.Every > 0 }
	isUploading := slices.ContainsFunc(stats.BackupGaps, isArriving) || slices.ContainsFunc(backups, awaitsFirstUpload)

	switch {
	case stats.Backups == nil:
		return verdictNone
	case !stats.Restored.IsZero():
		return verdictRestored
	case health.UploadError(stats) != "":
		return verdictFailing
	case stats.Verification.Err != "":
		return verdictRehearsalFailed
	case slices.ContainsFunc(stats.BackupGaps, isUnwanted):
		return verdictGaps
	case isUploading || stats.Backups.Last.IsZero():
		return verdictUploading
	case stats.Verification.Last.IsZero():
		return verdictUntried
	}
	return verdictRehearsed
}

// lossRows groups volumes by what they would lose, because a swarm may have hundreds.
func lossRows(backups []health.Backup) (rows []lossRow) {
	lostSeconds := func(b health.Backup) int64 {
		if b.Loss == nil {
			return math.MaxInt64
		}
		return *b.Loss
	}
	greatestFirst := func(a, b health.Backup) int { return cmp.Compare(lostSeconds(b), lostSeconds(a)) }

	for _, b := range slices.SortedStableFunc(slices.Values(backups), greatestFirst) {
		i := slices.IndexFunc(rows, func(row lossRow) bool { return row.Loss == b.LossText() })
		if i < 0 {
			i = len(rows)
			rows = append(rows, lossRow{Loss: b.LossText()})
		}
		rows[i].Volumes = append(rows[i].Volumes, b.Name())
	}

	for _, row := range rows {
		slices.Sort(row.Volumes)
	}
	return rows
}

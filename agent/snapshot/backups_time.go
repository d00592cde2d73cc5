package snapshot

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"strconv"
	"strings"
	"time"
)

// A backup's ID is the millisecond of its time, unless an earlier backup has a later one because a clock was wrong. The
// ID then follows that backup's, and an object named ID.TIME beside the backup records the time.

func (b Backup) timeName() string { return b.name() + "." + strconv.FormatInt(b.Time.UnixMilli(), 10) }

// recordedTimes returns the times in a listing, by the names of their backups.
func recordedTimes(sizes map[string]int64) map[string]time.Time {
	times := map[string]time.Time{}
	for name := range sizes {
		backupName, text, _ := strings.Cut(name, ".")
		if ms, err := strconv.ParseInt(text, 10, 64); err == nil {
			times[backupName] = time.UnixMilli(ms).UTC()
		}
	}
	return times
}

// readMissingTimes takes the times from the backups themselves where 0.6 has counted up their IDs. It reads stored
// data. all must be sorted.
func (o *OffSite) readMissingTimes(ctx context.Context, all []Backup) error {
	follows := func(i int) bool {
		return i >= 0 && i+1 < len(all) && all[i].dir() == all[i+1].dir() && all[i].order == all[i+1].order+1
	}

	for i, b := range all {
		isCounted := follows(i) || follows(i-1)
		if b.dating != byID || !isCounted {
			continue
		}

		about, err := o.readBackupHeader(ctx, b)
		if errors.Is(err, errUnreadableBackup) || errors.Is(err, fs.ErrNotExist) {
			continue
		}
		if err != nil {
			return err
		}

		all[i].Time = about.Time
		all[i].dating = byHeader
	}
	return nil
}

// backupHeader is a part of backup.Header.
type backupHeader struct {
	NodeID string    `json:"NodeID"`
	Index  uint64    `json:"Index"`
	Time   time.Time `json:"Time"`
}

// readBackupHeader returns what a backup's second line says about it. That needs no passphrase.
func (o *OffSite) readBackupHeader(ctx context.Context, b Backup) (backupHeader, error) {
	data, err := o.ReadBackup(ctx, b)
	if err != nil {
		return backupHeader{}, err
	}

	var top struct {
		About backupHeader `json:"About"`
	}
	_, rest, _ := bytes.Cut(data, []byte("\n"))
	line, _, _ := bytes.Cut(rest, []byte("\n"))
	if json.Unmarshal(line, &top) != nil || top.About.Time.IsZero() {
		return backupHeader{}, fmt.Errorf("backup %s %w", b.ID, errUnreadableBackup)
	}
	return top.About, nil
}

func (o *OffSite) recordTime(ctx context.Context, b Backup) error {
	return o.backend.put(ctx, b.timeName(), []byte(b.ID))
}

// dating says where a backup's time comes from.
type dating int

const (
	byID dating = iota
	byRecord
	byHeader
)

// keepBackups is the retention of backups: a mistake may be noticed only after further backups.
var keepBackups = Keep{Last: 5, Hourly: 6, Daily: 7}

// retainedBackups returns the IDs of the backups that stay. all has those of one generation, the newest first.
func retainedBackups(all []Backup, now time.Time) map[string]bool {
	headers := make([]Header, len(all))
	for i, b := range all {
		headers[i] = Header{ID: b.ID, Time: b.Time}
	}

	// Changes cause backups, so an hour's first may already have the mistake. The one before it shows how the hour
	// began.
	retained := keepBackups.retained(headers, now)
	hourly := Keep{Hourly: keepBackups.Hourly}.retained(headers, now)
	for i := 1; i < len(all); i++ {
		if hourly[all[i-1].ID] {
			retained[all[i].ID] = true
		}
	}
	return retained
}

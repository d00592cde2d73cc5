package api

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/meshswarm/meshswarm/agent/snapshot"
	"github.com/meshswarm/meshswarm/state"
)

// Rehearsal is the report of `backup --verify`.
type Rehearsal struct {
	Passed  bool      `json:"Passed"`
	Store   string    `json:"Store"`
	Began   time.Time `json:"Began"`
	Seconds float64   `json:"Seconds"`
	Parts   []Part    `json:"Parts"`
	// Omitted names the volumes, paths and built images that the backups lack, and Gaps says why. Those that belong in
	// the backup are also the failures of a PartData.
	Omitted []string          `json:"Omitted,omitempty"`
	Gaps    []state.BackupGap `json:"Gaps,omitempty"`
}

// The values of Part.Kind.
const (
	PartState   = "state"
	PartImages  = "images"
	PartVolumes = "volumes"
	PartData    = "data" // what belongs in the backup and is missing; there is such a part only if it has failed
)

// The values of Part.Result.
const (
	PartRead    = "read"
	PartStarted = "started"
	PartFailed  = "failed"
)

// Part is the outcome for the swarm's state, for its images, or for one set of volumes.
type Part struct {
	Kind   string `json:"Kind"`
	Name   string `json:"Name,omitempty"`
	Result string `json:"Result"`
	// Set is the ID of the volume set of a PartVolumes. Only the leader that rehearses knows it.
	Set string `json:"-"`
	// ID names the backup or snapshot. Time is the moment that it restores to, including the WAL.
	ID         string    `json:"ID,omitempty"`
	Time       time.Time `json:"Time,omitzero"`
	AgeSeconds float64   `json:"AgeSeconds"`
	Bytes      int64     `json:"Bytes"`
	Seconds    float64   `json:"Seconds"`
	// Spans are the times of which the WAL restores every second.
	Spans []snapshot.Span `json:"Spans,omitempty"`
	// Database is set for volumes with a recognized database. Node is where that was started.
	Database bool   `json:"Database,omitempty"`
	Node     string `json:"Node,omitempty"`
	// OnlyRead says why the volumes were only read.
	OnlyRead string `json:"OnlyRead,omitempty"`
	// Failures are the causes of PartFailed, and Remedy is for the first of them.
	Failures []string `json:"Failures,omitempty"`
	Remedy   string   `json:"Remedy,omitempty"`
	Notes    []string `json:"Notes,omitempty"`
}

// Title names the part in a sentence.
func (p Part) Title() string {
	if p.Kind == PartVolumes && strings.HasPrefix(p.Name, "/") {
		return "path " + p.Name
	}
	if p.Kind == PartVolumes {
		return "volume " + p.Name
	}
	return "the swarm's " + p.Kind
}

// FirstFailed returns the first part that has failed, or nil.
func (r Rehearsal) FirstFailed() *Part {
	if i := slices.IndexFunc(r.Parts, func(p Part) bool { return p.Result == PartFailed }); i >= 0 {
		return &r.Parts[i]
	}
	return nil
}

// OtherFailures returns a remark on the failed parts after the first, which begins with a space, or "".
func (r Rehearsal) OtherFailures() string {
	failed := slices.DeleteFunc(slices.Clone(r.Parts), func(p Part) bool { return p.Result != PartFailed })
	if len(failed) < 2 {
		return ""
	}
	return fmt.Sprintf(" (the first of %d failed parts)", len(failed))
}

// RehearsalEvent is a line in the response of RouteVerifyBackups. An empty one keeps the connection in use. The last
// has Report or Err.
type RehearsalEvent struct {
	Progress string     `json:"Progress,omitempty"`
	Report   *Rehearsal `json:"Report,omitempty"`
	Err      string     `json:"Err,omitempty"`
}

// VerifyBackups has the leader rehearse a recovery from the swarm's off-site backups. The rehearsal ends with ctx.
func (c Client) VerifyBackups(ctx context.Context, progress func(string)) (Rehearsal, error) {
	if _, err := c.Node.Ping(ctx); err != nil {
		return Rehearsal{}, err
	}
	body, err := c.Open(ctx, RouteVerifyBackups.Request(), nil)
	if err != nil {
		return Rehearsal{}, err
	}
	defer body.Close()
	for lines := json.NewDecoder(body); ; {
		var e RehearsalEvent
		switch err := lines.Decode(&e); {
		case err != nil:
			return Rehearsal{}, fmt.Errorf("the rehearsal was interrupted, and has no result: %w", err)
		case e.Err != "":
			return Rehearsal{}, errors.New(e.Err)
		case e.Report != nil:
			return *e.Report, nil
		case e.Progress != "":
			progress(e.Progress)
		}
	}
}

// VerifySchedule is the body of RouteVerifySchedule. An Every of zero ends the schedule.
type VerifySchedule struct {
	Every time.Duration `json:"Every"`
}

// ScheduleVerification sets how often the leader rehearses a recovery.
func (c Client) ScheduleVerification(ctx context.Context, every time.Duration) (state.Verification, error) {
	return call[state.Verification](ctx, c, RouteVerifySchedule.Request(), VerifySchedule{every})
}

package keeper

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"io"
	"log/slog"
	"strings"
	"sync"
	"time"

	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/agent/api"
	"github.com/meshswarm/meshswarm/agent/api/apierr"
	"github.com/meshswarm/meshswarm/agent/backup/verify"
	"github.com/meshswarm/meshswarm/internal/ctxtime"
	"github.com/meshswarm/meshswarm/sched"
	"github.com/meshswarm/meshswarm/secrets"
	"github.com/meshswarm/meshswarm/state"
	"github.com/meshswarm/meshswarm/state/reason"
)

const (
	// settleTime is how long a new leader waits before a scheduled rehearsal. The swarm is busy after a restart, and a
	// rehearsal that crashes the leader must not do so again at once.
	settleTime = 10 * time.Minute
	// A scheduled rehearsal is repeated soon after its first failure, which may be due to an outage or to an upload
	// that was under way. From then on, it is repeated daily.
	repeatFirst, repeatFailed = time.Hour, 24 * time.Hour
	// maxStoredText limits each text in a state.Verification.
	maxStoredText = 1000
)

// ErrNoBackups refuses a request that needs off-site backups.
var ErrNoBackups = apierr.Conflict("the swarm has no off-site backups: set them up with `meshswarm backup " +
	"--outside FILE`")

// Verifier rehearses recoveries on the leader, with the keys that it has for writing the backups. Its exported fields
// must be set.
type Verifier struct {
	// Start is verify.Config.Start on a node.
	Start func(ctx context.Context, node string, d verify.Database, fill verify.Fill) verify.Outcome
	// ImageGaps is verify.Config.ImageGaps.
	ImageGaps func(state.View) []state.BackupGap
	Logger    *slog.Logger

	mu     sync.Mutex
	cancel context.CancelCauseFunc // ends the rehearsal that is under way; nil if there is none
}

// Run rehearses whenever the schedule says so, until ctx ends. The leader runs it for its term. When it returns, it
// also ends a rehearsal that a user has started.
func (f *Verifier) Run(ctx context.Context, c Cluster) {
	defer f.abort()
	for notBefore := time.Now().Add(settleTime); ctxtime.Sleep(ctx, time.Minute) == nil; {
		if time.Now().Before(notBefore) || !isDue(c.Store().View().Cluster(), time.Now()) {
			continue
		}
		if _, err := f.Verify(ctx, c, func(string) {}); err != nil && ctx.Err() == nil {
			f.Logger.Warn("rehearse a recovery", "err", err)
			notBefore = time.Now().Add(settleTime)
		}
	}
}

func isDue(c *state.Cluster, now time.Time) bool {
	if c == nil || c.Backups == nil || c.Backups.Verification.Every == 0 {
		return false
	}

	v := c.Backups.Verification
	clockWasAhead := v.Due.Sub(now) > max(v.Every, repeatFirst)+settleTime
	return clockWasAhead || !now.Before(v.Due)
}

// Verify rehearses a recovery, and records the outcome. It gives up when the manager no longer leads.
func (f *Verifier) Verify(ctx context.Context, c Cluster, progress func(string)) (api.Rehearsal, error) {
	live := c.Store().View()
	if live.Cluster() == nil || live.Cluster().Backups == nil {
		return api.Rehearsal{}, ErrNoBackups
	}

	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	if !f.begin(cancel) {
		return api.Rehearsal{}, apierr.Conflict("a rehearsal is under way: try again when it has ended")
	}
	defer f.end()

	b := live.Cluster().Backups
	report, err := verify.Run(ctx, verify.Config{
		Store: b.Store, Live: c.Store().View, Progress: progress, ImageGaps: f.ImageGaps,
		Gaps: func(v state.View) []state.BackupGap { return sched.VolumePlanner(v, time.Now()).BackupGaps() },
		Open: func(a *secrets.Archive) (io.Reader, error) {
			var key secrets.ArchiveKey
			if err := json.Unmarshal(b.Key, &key); err != nil {
				return nil, err
			}
			return a.OpenWith(key.Key)
		},
		Start: func(ctx context.Context, d verify.Database, fill verify.Fill) verify.Outcome {
			return f.startSomewhere(ctx, c.Store().View(), d, fill)
		},
	})
	if err != nil {
		return report, err
	}
	f.Logger.Info("recovery rehearsed", "passed", report.Passed, "dur", time.Since(report.Began))
	return report, record(ctx, c, report)
}

// begin registers a rehearsal, unless another is under way.
func (f *Verifier) begin(cancel context.CancelCauseFunc) bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.cancel != nil {
		return false
	}
	f.cancel = cancel
	return true
}

func (f *Verifier) end() {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.cancel = nil
}

func (f *Verifier) abort() {
	f.mu.Lock()
	cancel := f.cancel
	f.mu.Unlock()
	if cancel != nil {
		cancel(errors.New("the swarm has another leader: run the command again"))
	}
}

// startSomewhere starts a database on the first node that can. It asks only the nodes that are trusted with the
// service's data and secrets already: the keepers if they may take over, and last the holder, which serves clients.
// The service's constraints apply.
func (f *Verifier) startSomewhere(
	ctx context.Context, v state.View, d verify.Database, fill verify.Fill,
) verify.Outcome {
	var nodes, reasons []string
	if s := v.VolumeSet(d.Set); s != nil {
		if s.Policy.Failover > 0 {
			nodes = append(nodes, s.Keepers...)
		}
		nodes = append(nodes, s.Holder)
	}

	isAllowed := sched.Placeable(d.Task.Spec.Placement)
	for _, id := range nodes {
		n := v.Node(id)
		if n == nil || n.Status.State != swarm.NodeStateReady || n.Spec.Availability == swarm.NodeAvailabilityDrain {
			continue
		}
		if !isAllowed(n) {
			reasons = append(reasons, "its constraints exclude "+n.Name())
			continue
		}

		outcome := f.Start(ctx, id, d, fill)
		if outcome.Declined == "" {
			outcome.Node = n.Name()
			return outcome
		}
		reasons = append(reasons, "on "+n.Name()+", "+outcome.Declined)
	}
	return verify.Outcome{Declined: cmp.Or(strings.Join(reasons, "; "), "none of its nodes is available")}
}

// record stores the outcome of a rehearsal.
func record(ctx context.Context, cluster Cluster, report api.Rehearsal) error {
	err := state.Transact(ctx, cluster.Store(), cluster.Propose, func(v state.View) (state.Batch, error) {
		c := v.Cluster().Clone()
		if c.Backups == nil {
			return state.Batch{}, nil
		}

		now := time.Now()
		c.Backups.Verification = afterRehearsal(c.Backups.Verification, report, now.UTC().Truncate(time.Second))
		return state.UpdateBatch(c, now), nil
	})
	if err == nil {
		err = markFailedSets(ctx, cluster, report)
	}
	if err != nil {
		return apierr.Unavailable("record the outcome of the rehearsal: %w", err)
	}
	return nil
}

func afterRehearsal(old state.Verification, report api.Rehearsal, now time.Time) state.Verification {
	v := state.Verification{Every: old.Every, Last: now, Passed: now, Took: now.Sub(report.Began)}
	wait := v.Every
	var cause, remedy, unstarted reason.Message
	private := func(text string) reason.Message { // it may quote paths and a database's output
		return reason.Private(strings.ToValidUTF8(text[:min(len(text), maxStoredText)], ""))
	}
	title := func(p api.Part) reason.Message {
		if strings.Contains(p.Name, "/") { // a path of the machine
			return private(p.Title())
		}
		return reason.Public(p.Title())
	}
	if p := report.FirstFailed(); p != nil {
		cause = reason.Sprintf("%s%s: %s", title(*p), reason.Public(report.OtherFailures()), private(p.Failures[0]))
		remedy = reason.Public(p.Remedy)
		v.Passed, wait = old.Passed, min(wait, repeatFailed)
		if old.Err == "" {
			wait = repeatFirst
		}
	}
	for _, p := range report.Parts {
		if p.Kind == api.PartVolumes { // the state is old only if nothing has changed
			v.Age = max(v.Age, time.Duration(p.AgeSeconds)*time.Second)
		}
		if p.Database && p.OnlyRead != "" && unstarted.Empty() {
			unstarted = reason.Sprintf("%s: %s", title(p), private(p.OnlyRead))
		}
	}
	v.Err, v.Remedy, v.Unstarted = cause.String(), remedy.String(), unstarted.String()
	v.Reasons = reason.TableOf(cause, remedy, unstarted)
	if v.Every > 0 {
		v.Due = now.Add(wait)
	}
	return v
}

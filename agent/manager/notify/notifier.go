package notify

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"slices"
	"sync"
	"time"

	"github.com/meshswarm/meshswarm/agent/api"
	"github.com/meshswarm/meshswarm/agent/api/health"
	"github.com/meshswarm/meshswarm/internal/ctxtime"
	"github.com/meshswarm/meshswarm/internal/jsonfile"
	"github.com/meshswarm/meshswarm/state"
	"github.com/meshswarm/meshswarm/state/reason"
)

const (
	tick = time.Second
	// After a look (a check for problems), the leader pauses lookShare times as long as the look took, but no longer
	// than maxLookPause. It waits that long while the store stays the same and no message is pending, because metrics
	// come no faster.
	lookShare    = 50
	maxLookPause = 5 * time.Second
	// callTimeout limits a look, and a change of the store.
	callTimeout = 15 * time.Second
	// keepsFailing is the number of consecutive failures after which a webhook is itself reported as a problem.
	keepsFailing = 3
)

var backoff = ctxtime.Backoff{First: 2 * time.Second, Max: time.Minute}

// Cluster is the swarm as a manager sees and changes it (control.Cluster).
type Cluster interface {
	Store() *state.Store
	Propose(ctx context.Context, b state.Batch) (index uint64, err error)
	Leader() (id, addr string)
	IsLeader() bool
}

// Reader returns the state of the swarm that is checked for problems. It is called on the leader.
type Reader func(context.Context) (health.Swarm, error)

// Notifier sends the notifications of one manager. All fields must be set.
type Notifier struct {
	Sender  Sender
	Cluster Cluster
	Read    Reader
	// File is where this manager records that it has reported the loss of the leader, which it cannot put in the store.
	File   string
	Logger *slog.Logger
}

// outboxKey identifies an outbox. created tells a webhook apart from earlier ones of the same name. own is set for the
// outbox in which this manager reports that it has no leader, and unset for the leader's messages.
type outboxKey struct {
	name    string
	created int64
	own     bool
}

func keyOf(w state.Webhook, own bool) outboxKey { return outboxKey{w.Name, w.Created.UnixNano(), own} }

// outbox sends one kind of messages to one webhook, one at a time.
type outbox struct {
	outboxKey
	webhook state.Webhook
	ledger  *ledger
	sending bool
	// next is the earliest time for a message.
	next time.Time
	// failures counts consecutive failed requests, and failure is the last error's text.
	failures int
	failure  string
	// unsaved is set from a message until its outcome is stored.
	unsaved bool
}

// outcome is the end of a request.
type outcome struct {
	outbox *outbox
	news   news
	pause  time.Duration
	err    error
}

// loop is the state of Run.
type loop struct {
	Notifier
	outboxes map[outboxKey]*outbox
	// looked and index are from the last look.
	looked   time.Time
	index    uint64
	nextLook time.Time
	requests sync.WaitGroup
	outcomes chan outcome
}

// Run sends notifications until ctx ends. Without webhooks it sleeps until the store has one.
func (n Notifier) Run(ctx context.Context) {
	l := &loop{Notifier: n, outcomes: make(chan outcome)}
	defer l.requests.Wait()
	ticks := make(chan struct{})
	l.requests.Go(func() {
		for range state.TicksWhile(ctx, n.Cluster.Store(), tick, hasWebhooks) {
			select {
			case ticks <- struct{}{}:
			case <-ctx.Done():
			}
		}
	})
	for {
		select {
		case <-ctx.Done():
			return
		case o := <-l.outcomes:
			l.finish(o)
			l.save(ctx, o.outbox)
		case <-ticks:
			l.followWebhooks()
			l.look(ctx)
			for _, o := range l.outboxes {
				l.save(ctx, o)
				l.send(ctx, o)
			}
		}
	}
}

func hasWebhooks(v state.View) bool { return len(v.Webhooks()) > 0 }

// followWebhooks opens and closes outboxes as webhooks and the leadership come and go.
func (l *loop) followWebhooks() {
	leads := l.Cluster.IsLeader() // first: the view then has all that earlier leaders have stored
	before := l.outboxes
	l.outboxes = map[outboxKey]*outbox{}
	open := func(w state.Webhook, own bool) {
		key := keyOf(w, own)
		l.outboxes[key] = before[key]
		if before[key] != nil {
			return
		}
		if own {
			w.Reported = l.readFile()[key.String()]
		}
		l.outboxes[key] = &outbox{outboxKey: key, webhook: w, ledger: newLedger(w.Grace, w.Reported)}
	}
	v := l.Cluster.Store().View()
	if v.Cluster().IsOnHold() { // a drill must neither alarm anybody, nor ping in production's name
		return
	}
	for _, w := range v.Webhooks() {
		if leads {
			open(w, false)
		}
		if w.Ping == 0 {
			open(w, true)
		}
	}
}

// look checks for problems, and records them in the ledger of each outbox.
func (l *loop) look(ctx context.Context) {
	var own []health.Problem
	if id, _ := l.Cluster.Leader(); id == "" {
		own = append(own, health.NoLeader())
	}
	var leaders []*outbox
	start := time.Now()
	for _, o := range l.outboxes {
		if o.own {
			o.ledger.observe(start, own, true)
		} else if o.webhook.Ping == 0 {
			leaders = append(leaders, o)
		}
	}
	index := l.Cluster.Store().Index()
	isPending := slices.ContainsFunc(leaders, func(o *outbox) bool { return !o.ledger.isSettled() })
	isCurrent := !isPending && index == l.index && start.Sub(l.looked) < maxLookPause-tick/2
	if len(leaders) == 0 || start.Before(l.nextLook) || isCurrent {
		return
	}
	l.looked, l.index = start, index
	problems, complete := l.problems(ctx)
	for _, o := range leaders {
		itself := health.FailingWebhook(o.name, "").Topic
		others := slices.DeleteFunc(slices.Clone(problems), func(p health.Problem) bool { return p.Topic == itself })
		o.ledger.observe(start, others, complete)
	}
	l.nextLook = start.Add(min(lookShare*time.Since(start), maxLookPause))
}

// problems returns the swarm's problems without private details, and whether the list is complete. If the leader cannot
// read the swarm's state, that is the only problem.
func (l *loop) problems(ctx context.Context) (found []health.Problem, complete bool) {
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	swarm, err := l.Read(ctx)
	if err != nil {
		return []health.Problem{{
			Severity: health.Error, Kind: health.KindSwarm, Topic: "look", Command: "meshswarm status",
			Text: "has a leader that cannot look for problems: " + reason.Shown(reason.FromError(err)),
		}}, false
	}
	// An image that was built in the swarm starts out on a single node, which is a problem only if copying it fails.
	swarm.Stats.LoneImages = slices.DeleteFunc(swarm.Stats.LoneImages, func(i api.LoneImage) bool {
		return i.Error == ""
	})
	_, found = health.Public(swarm, time.Now())
	return found, !swarm.Stats.Time.IsZero() // a manager that has just started has no metrics
}

// send starts a request if one is due.
func (l *loop) send(ctx context.Context, o *outbox) {
	if o.sending || time.Now().Before(o.next) {
		return
	}
	event, content := eventPing, news{}
	if o.webhook.Ping == 0 {
		var due bool
		if content, due = o.ledger.due(); !due {
			return
		}
		event = eventProblems
	}
	o.sending, o.next = true, time.Now().Add(o.webhook.Ping-tick/2) // the tick that is nearest to the next ping
	m := newMessage(event, content, l.Cluster.Store().View(), l.Sender.NodeID)
	l.requests.Go(func() {
		pause, err := l.Sender.post(ctx, o.webhook, m)
		if ctx.Err() != nil {
			return
		}
		select {
		case l.outcomes <- outcome{o, content, pause, err}:
		case <-ctx.Done():
		}
	})
}

// finish records the outcome of a request.
func (l *loop) finish(end outcome) {
	o := end.outbox
	o.sending = false
	o.ledger.sent(end.news, end.err == nil)
	if end.err == nil {
		if o.failures > 0 {
			l.Logger.Info("a webhook receives its messages again", "webhook", o.name)
		}
		o.failures, o.failure, o.unsaved = 0, "", true
		return
	}
	if end.err.Error() != o.failure {
		l.Logger.Warn("a message to a webhook has failed, and is tried again", "webhook", o.name, "err", end.err)
	}
	pause := backoff.Pause(o.failures)
	if o.webhook.Ping > 0 {
		pause = min(pause, o.webhook.Ping)
	}
	o.next = time.Now().Add(max(pause, end.pause))
	o.failures, o.failure = o.failures+1, end.err.Error()
	o.unsaved = o.unsaved || o.failures >= keepsFailing || end.pause >= backoff.Max
}

// save stores what an outbox has reported, and its last failure. If the swarm's store refuses, the next tick retries.
func (l *loop) save(ctx context.Context, o *outbox) {
	switch {
	case !o.unsaved:
	case o.own:
		all := map[string][]state.ReportedProblem{}
		for key, other := range l.outboxes {
			if key.own {
				all[key.String()] = other.ledger.reported()
			}
		}
		if err := jsonfile.Write(l.File, all); err != nil {
			l.Logger.Warn("a restart would forget that a lost majority was reported", "err", err)
		}
		o.unsaved = false
	default:
		o.unsaved = l.store(ctx, o) != nil
	}
}

func (l *loop) store(ctx context.Context, o *outbox) error {
	old, reported := l.Cluster.Store().View().Cluster(), o.ledger.reported()
	i := slices.IndexFunc(old.Webhooks, func(w state.Webhook) bool { return keyOf(w, false) == o.outboxKey })
	if i < 0 {
		return nil
	}
	if stored := old.Webhooks[i]; stored.Failure == o.failure && slices.Equal(stored.Reported, reported) {
		return nil
	}
	next := old.Clone()
	next.Webhooks[i].Reported, next.Webhooks[i].Failure = reported, o.failure
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	_, err := l.Cluster.Propose(ctx, state.Batch{
		Time: time.Now(), Ops: []state.Op{{Action: state.Update, Object: next, Expected: old.Modified}},
	})
	return err
}

// String returns the key in Notifier.File.
func (k outboxKey) String() string { return fmt.Sprint(k.name, " ", k.created) }

func (l *loop) readFile() (all map[string][]state.ReportedProblem) {
	if err := jsonfile.Read(l.File, &all); err != nil && !errors.Is(err, fs.ErrNotExist) {
		l.Logger.Warn("cannot read whether a lost majority was reported", "err", err)
	}
	return all
}

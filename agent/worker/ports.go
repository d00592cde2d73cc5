package worker

import (
	"context"
	"errors"
	"net/netip"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"time"

	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/internal/wakeup"
	"github.com/meshswarm/meshswarm/state"
	"github.com/meshswarm/meshswarm/state/portrange"
	"github.com/meshswarm/meshswarm/state/reason"
	"github.com/meshswarm/meshswarm/state/sitespec"
)

const (
	// publishedWait limits the wait for a task to listen on its published ports, because a new version may have dropped
	// one on purpose.
	publishedWait = time.Minute
	// A task's sockets are read again after a tenth of the time for which it has been watched, within these bounds.
	minLook, maxReadyLook, maxLook = 20 * time.Millisecond, 500 * time.Millisecond, time.Minute
	// quietWait is how long a task may wait for its ports without a message.
	quietWait = time.Second
	// maxMessages limits the messages about a task's ports, because the leader counts each one as progress.
	maxMessages = 10
	// maxNamed limits the addresses in such a message.
	maxNamed = 8
	// maxRecorded limits the ports that recordPorts reports. Those from firstEphemeral on are others after each start.
	maxRecorded    = 16
	firstEphemeral = 32768
)

// started is Swarm's message for a running task.
const started = "started"

// errFinished is the end of a task with exit code 0 while it is watched.
var errFinished = errors.New("the task has finished")

// start starts a task, and waits until it listens on the ports of its state.Readiness, and answers its probes.
func (r *runner) start(ctx context.Context) error {
	err := r.ctl.Start(ctx)
	r.endTurn()
	r.noteOldTasks(errors.Is(err, ErrOldTasksRun))
	if err != nil {
		return err
	}
	r.setError(reason.Message{}) // why an earlier attempt has failed
	if r.task().Task.Readiness == nil || r.w.cfg.Listeners == nil {
		return nil
	}
	probes := newProber(r, maxReadyProbe)
	defer probes.close()
	began, messages := time.Now(), 0
	return r.watchWhile(ctx, func() (time.Duration, bool) {
		t, waited := r.task(), time.Since(began)
		if len(t.Task.Networks) == 0 {
			return 0, false
		}
		o, lacks := r.readiness(ctx, t, probes, waited)
		if lacks.Empty() {
			r.status.PortStatus = o.PortStatus()
			return 0, false
		}
		reported := state.ObservedOf(r.status)
		isNews := lacks.String() != r.status.Message || !slices.Equal(o.Probes, reported.Probes)
		mayReport := waited > quietWait && messages < maxMessages
		if isNews && mayReport && ctx.Err() == nil {
			messages++
			reported.Probes = o.Probes
			if messages == maxMessages { // the leader would take the details for the present ones
				reported.Probes = nil
				lacks = lacks.With(reason.Reason{Code: reason.NotServing, Port: lacks.Port})
			}
			r.status.PortStatus = reported.PortStatus()
			r.setMessages(lacks, reason.Message{})
			r.publish()
		}
		return min(max(waited/10, minLook), maxReadyLook), true
	})
}

// readiness returns what is known about a task that has started, and what it still lacks, if anything.
func (r *runner) readiness(
	ctx context.Context, t state.AssignedTask, probes *prober, waited time.Duration,
) (o state.Observed, lacks reason.Message) {
	want := t.Task.Readiness
	all, err := r.w.cfg.Listeners(ctx, r.id)
	missing := without(t.FormerPorts.Sites(t.ServiceLabels), want.Except)
	var published []uint16
	if waited < min(publishedWait, state.UpdateTimeout(t.ServiceLabels)/2) {
		published = want.Published
	}
	missing = without(append(missing, published...), reachable(all))
	if len(missing) > 0 {
		return o, notListening(missing[0], all, err)
	}
	if lacks := r.postgresNotReady(ctx, t, published); !lacks.Empty() {
		return o, lacks
	}

	o = r.observed(t, reachable(all))
	sites := slices.DeleteFunc(r.awaitedSites(t), func(s sitespec.Site) bool {
		return !slices.Contains(reachable(all), s.Port) // the site has been changed to a port in want.Except
	})
	o.Probes, _ = probes.follow(ctx, sites, state.Observed{Listens: reachable(all)})
	return o, notAnswering(sites, o)
}

// wait calls Controller.Wait. Meanwhile it reports on which of its ports the task listens, and which probes it passes.
// The leader needs that for the Readiness of the task's successor, and for sites that move to another port.
func (r *runner) wait(ctx context.Context) error {
	began := time.Now()
	var watched []uint16
	var warning atomic.Pointer[string]
	ctx = context.WithValue(ctx, warningKey{}, func(text string) {
		warning.Store(&text)
		wakeup.Send(r.wake)
	})
	messages := 0
	probes := newProber(r, maxLook)
	defer probes.close()
	return r.watchWhile(ctx, func() (time.Duration, bool) {
		if text := warning.Load(); text != nil {
			r.setError(reason.Foreign(*text))
		}
		t, was := r.task(), r.status.PortStatus
		r.lookForVolumes(ctx)
		r.lookForServer(ctx)
		ports := servedPorts(t)
		if !slices.Equal(ports, watched) {
			began, watched = time.Now(), ports
		}
		missing := func() bool { return len(without(ports, state.ObservedOf(r.status).Listens)) > 0 }
		var all []netip.AddrPort
		if r.w.cfg.Listeners != nil && missing() {
			listens := ports // if the sandbox cannot tell: a needless wait is bounded
			if found, err := r.w.cfg.Listeners(ctx, r.id); err == nil || ctx.Err() != nil {
				all, listens = found, reachable(found)
			}
			r.status.PortStatus = r.observed(t, listens).PortStatus()
		}
		o, probing := state.ObservedOf(r.status), false
		o.Probes, probing = probes.follow(ctx, r.probedSites(t), o)
		r.status.PortStatus = o.PortStatus()
		changed := !slices.Equal(was.Ports, r.status.PortStatus.Ports)
		message := r.runningMessage(t, all)
		mayReport := message.Port == 0 || (time.Since(began) > quietWait && messages < maxMessages)
		if message.String() != r.status.Message && mayReport && ctx.Err() == nil {
			messages++
			changed = true
			r.setMessages(message, r.reasons.Of(r.status.Err))
		}
		if changed {
			r.publish()
		}

		pause := max(time.Since(began)/10, 5*minLook)
		switch {
		case r.awaitsServer():
			return min(pause, maxServerLook), true
		case r.w.cfg.Listeners == nil, !missing() && probing:
			return 0, true
		}
		return min(pause, maxLook), true
	})
}

// runningMessage returns the message for a running task. It says if the task has never listened on the port of a site,
// or listens for a published port only on loopback. all are the addresses that it listens on.
func (r *runner) runningMessage(t state.AssignedTask, all []netip.AddrPort) reason.Message {
	present := r.reasons.Of(r.status.Message)
	onLoopback := slices.DeleteFunc(servedPorts(t), func(port uint16) bool { return !isOnLoopback(port, all) })
	needed := slices.Concat(t.FormerPorts.Sites(t.ServiceLabels), onLoopback)
	missing := without(needed, state.ObservedOf(r.status).Listens)
	if len(missing) == 0 || len(servedPorts(t)) == 0 || r.w.cfg.Listeners == nil {
		if present.Port != 0 {
			return reason.Public(started)
		}
		return present
	}

	message := notListening(missing[0], all, nil)
	if message.Code == reason.OtherPort && !isOnLoopback(missing[0], all) {
		return reason.Sprintf("%s: check the site's port", message).With(message.Reason)
	}
	return message
}

// isOnLoopback reports whether one of the addresses is a loopback address with a port.
func isOnLoopback(port uint16, all []netip.AddrPort) bool {
	return slices.ContainsFunc(all, func(at netip.AddrPort) bool { return at.Port() == port && at.Addr().IsLoopback() })
}

// watchWhile calls look repeatedly until it returns false, or until the task ends. In the latter case it returns the
// task's error, or errFinished. look is called again whenever the runner is woken up, and after the pause that it has
// returned, unless that is 0.
func (r *runner) watchWhile(ctx context.Context, look func() (pause time.Duration, again bool)) error {
	pause, again := look()
	if !again {
		return nil
	}
	waiting, cancel := context.WithCancel(ctx)
	defer cancel()
	ended := make(chan error, 1)
	go func() { ended <- r.ctl.Wait(waiting) }()
	for ; again; pause, again = look() {
		var due <-chan time.Time
		if pause > 0 {
			due = time.After(pause)
		}
		select {
		case err := <-ended:
			if err == nil {
				return errFinished
			}
			return err
		case <-due:
		case <-r.wake:
		}
	}
	cancel()
	<-ended // the next Wait finds the same
	return nil
}

// lookForVolumes records in the status whether a task has no volumes with data. It only looks if the service's update
// order is automatic, because the leader then chooses the order by that.
func (r *runner) lookForVolumes(ctx context.Context) {
	if r.w.cfg.HasVolumes == nil || r.examined || r.task().ServiceLabels[state.LabelUpdateOrder] != state.OrderAuto {
		return
	}
	has, err := r.w.cfg.HasVolumes(ctx, r.id)
	if err != nil {
		r.log.Debug("looking for a task's volumes", "err", err) // its update stops first
		return
	}
	o := state.ObservedOf(r.status)
	o.NoVolumes = !has
	r.examined = !has || r.status.State == swarm.TaskStateRunning // the old task's stop may show that it has no data
	r.status.PortStatus = o.PortStatus()
}

// noteOldTasks tells the leader whether the task waits for older tasks to stop.
func (r *runner) noteOldTasks(waits bool) {
	o := state.ObservedOf(r.status)
	if o.AwaitsOldTasks != waits {
		o.AwaitsOldTasks = waits
		r.status.PortStatus = o.PortStatus()
		r.publish()
	}
}

// recordPorts reports the ports of a running task whose stack is being stopped. When the stack starts, the task's
// successor counts as running once it listens on them again.
func (r *runner) recordPorts(ctx context.Context) {
	if r.w.cfg.Listeners == nil || r.status.State != swarm.TaskStateRunning || len(r.task().Task.Networks) == 0 {
		return
	}
	all, err := r.w.cfg.Listeners(ctx, r.id)
	if err != nil {
		r.log.Debug("reading a task's ports", "err", err) // those of its sites and published ports are known
		return
	}

	o := state.ObservedOf(r.status)
	others := slices.DeleteFunc(without(reachable(all), o.Listens), func(p uint16) bool { return p >= firstEphemeral })
	slices.Sort(others)
	others = slices.Compact(others)
	if len(others) == 0 || len(o.Listens)+len(others) > maxRecorded {
		return // a program listens in a large range only on demand
	}

	o.Listens = append(o.Listens, others...)
	r.status.PortStatus = o.PortStatus()
	r.publish()
}

// observed returns the observations in the task's status, with those of its served ports added that are in listens.
func (r *runner) observed(t state.AssignedTask, listens []uint16) state.Observed {
	o := state.ObservedOf(r.status)
	known := slices.Concat(o.Listens, listens)
	o.Listens = slices.DeleteFunc(servedPorts(t), func(p uint16) bool { return !slices.Contains(known, p) })
	return o
}

// servedPorts returns the TCP ports at which a task gets the clients of sites and published ports, sorted. With
// probes, they include the ports that its sites are to move to. A program listens in a large range only on demand, so
// those ports do not count.
func servedPorts(t state.AssignedTask) []uint16 {
	if len(t.Task.Networks) == 0 || t.Task.DesiredState != swarm.TaskStateRunning {
		return nil
	}
	ports := t.FormerPorts.Sites(t.ServiceLabels)
	if state.Probes(t.ServiceLabels) {
		ports = append(ports, state.FormerPorts{}.Sites(t.ServiceLabels)...)
	}
	for _, p := range portrange.Singles(state.PublishedTCP(t.EndpointSpec)) {
		ports = append(ports, uint16(p.TargetPort))
	}
	slices.Sort(ports)
	return slices.Compact(ports)
}

// reachable returns the ports of the listeners that clients outside of the task can connect to.
func reachable(all []netip.AddrPort) (ports []uint16) {
	for _, at := range all {
		if !at.Addr().IsLoopback() {
			ports = append(ports, at.Port())
		}
	}
	return ports
}

func without(ports, others []uint16) []uint16 {
	return slices.DeleteFunc(slices.Clone(ports), func(p uint16) bool { return slices.Contains(others, p) })
}

// notListening returns the message for a task that does not listen on a port. all are the addresses that it does listen
// on, and err is why they could not be read.
func notListening(port uint16, all []netip.AddrPort, err error) reason.Message {
	text := reason.Sprintf(state.NotListening+"%d", port).With(reason.Reason{Code: reason.NotServing, Port: port})
	elsewhere := reason.Reason{Code: reason.OtherPort, Port: port}

	var names []string
	for _, at := range all {
		name := strconv.Itoa(int(at.Port()))
		if at.Addr().IsLoopback() {
			name = at.String()
		}
		if at.Port() == port { // on loopback
			return reason.Sprintf("%s, except on %s: make it listen on 0.0.0.0", text, at.Addr()).With(elsewhere)
		}
		names = append(names, name)
	}
	slices.Sort(names)
	names = slices.Compact(names)
	switch {
	case err != nil:
		return reason.Sprintf("%s, as far as is known: %v", text, err)
	case len(names) == 0:
		return reason.Sprintf("%s, nor on any other", text)
	}

	text = reason.Sprintf("%s, but on %s", text, strings.Join(names[:min(len(names), maxNamed)], ", "))
	if len(reachable(all)) > 0 { // start scripts listen on loopback for their own helpers
		return text.With(elsewhere)
	}
	return text
}

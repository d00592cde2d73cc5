package apiserver

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net/http"
	"net/http/httptrace"
	"net/url"
	"strconv"
	"sync/atomic"
	"time"

	"github.com/docker/docker/api/server/httputils"
	"github.com/docker/docker/api/types/registry"
	"github.com/docker/docker/api/types/swarm"
	"github.com/docker/docker/errdefs"

	"github.com/meshswarm/meshswarm/agent/api"
	"github.com/meshswarm/meshswarm/agent/api/apierr"
	"github.com/meshswarm/meshswarm/agent/manager/control"
	"github.com/meshswarm/meshswarm/agent/node/listen"
	"github.com/meshswarm/meshswarm/internal/ctxtime"
	"github.com/meshswarm/meshswarm/internal/jsonbody"
	"github.com/meshswarm/meshswarm/state"
	"github.com/meshswarm/meshswarm/state/reason"
)

// ForwardPrefix is the path prefix at which a manager's control port serves Handler.
const ForwardPrefix = "/v1/api"

const (
	// notLeaderHeader marks the response of a manager that did nothing because it does not lead.
	notLeaderHeader = "X-Meshswarm-Not-Leader"

	// leaderWait limits how long a request waits for the end of an election. After a request that has waited in vain,
	// the next ones wait only for missingLeaderWait: most managers are probably away.
	leaderWait        = 10 * time.Second
	missingLeaderWait = time.Second
	leaderPoll        = 20 * time.Millisecond
	// forwardTimeout limits a forwarded request, unless it mayTakeLong. It is longer than the leader's own limit.
	forwardTimeout = control.RequestTimeout + 5*time.Second
	// deposedGrace is how long a manager that no longer leads may still take to answer.
	deposedGrace = 2 * time.Second
	// catchUpTimeout limits how long a follower waits for its own replica after a forwarded change.
	catchUpTimeout = 5 * time.Second
)

// forwarder takes requests to the leader.
type forwarder struct {
	node    control.LocalNode
	backend *control.Backend
	member  func() (Member, bool)
	metrics *metrics
	log     *slog.Logger
	// wait limits how long requests wait for a leader. missing is set while the last one has waited in vain.
	wait    time.Duration
	missing atomic.Bool
}

// viaLeader runs a handler on the leader: on this node, or by forwarding the request. During an election it waits for
// the next leader. It repeats a request only if that is known to have changed nothing. If this is not known, the error
// says so.
func (f *forwarder) viaLeader(next httputils.APIFunc) httputils.APIFunc {
	return func(ctx context.Context, w http.ResponseWriter, r *http.Request, vars map[string]string) error {
		c, err := f.awaitManager(ctx)
		if err != nil {
			return err
		}
		body, err := jsonbody.Hold(r, api.MaxDeployRequest) // the route's own limit has been applied
		if err != nil {
			return err
		}
		here := func() (done bool, err error) {
			if !c.IsLeader() || c.Verify(ctx) != nil {
				return false, nil
			}
			jsonbody.Set(r, body)
			err = next(ctx, w, r, vars)
			return !errors.Is(err, state.ErrNotLeader), err
		}
		if !isForwarded(ctx) {
			return f.forwardToLeader(ctx, c, w, r, body, here)
		}
		if done, err := here(); done {
			return err
		}
		w.Header().Set(notLeaderHeader, "1")
		return errNotLeader
	}
}

// awaitRejoin waits while a node that has just started rejoins its swarm, so that requests directly after a restart
// succeed.
func (f *forwarder) awaitRejoin(ctx context.Context) {
	wait, cancel := context.WithTimeout(ctx, f.wait)
	defer cancel()
	for st := f.node.Status(); st.Rejoining && st.Error == ""; st = f.node.Status() {
		if ctxtime.Sleep(wait, leaderPoll) != nil {
			return
		}
	}
}

// awaitManager returns this node's view of the cluster. It waits for a manager that has just started to open it.
func (f *forwarder) awaitManager(ctx context.Context) (control.Cluster, error) {
	f.awaitRejoin(ctx)
	wait, cancel := context.WithTimeout(ctx, f.wait)
	defer cancel()
	for {
		c, err := f.backend.Manager()
		st := f.node.Status()
		healthyManager := st.Manager && st.State == swarm.LocalNodeStateActive && st.Error == ""
		if err == nil || !healthyManager {
			return c, err
		}
		if ctxtime.Sleep(wait, leaderPoll) != nil {
			return nil, err
		}
	}
}

// forwardToLeader sends the request to the leader, and waits until there is one. here runs it on this node; it returns
// false if nothing was changed because this node does not lead.
func (f *forwarder) forwardToLeader(
	ctx context.Context,
	c control.Cluster,
	w http.ResponseWriter,
	r *http.Request,
	body []byte,
	here func() (done bool, err error),
) error {
	limit := f.wait
	if f.missing.Load() {
		limit = min(limit, missingLeaderWait)
	}
	wait, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	tick := time.NewTicker(leaderPoll)
	defer tick.Stop()
	self := f.node.Status().NodeID
	for {
		done, err := here()
		m, _ := f.member()
		id, addr := c.Leader()
		otherLeads := addr != "" && id != self
		if !done && otherLeads && m.Forward != nil {
			done, err = f.forward(ctx, m.Forward, c, addr, w, r, body)
			if done {
				f.metrics.forwards.WithLabelValues("answered").Inc()
			} else if _, next := c.Leader(); next != "" && next != addr {
				continue // even if the old leader took all the time
			}
		}
		if done {
			f.missing.Store(false)
			return err
		}
		select {
		case <-tick.C:
		case <-wait.Done():
			f.metrics.forwards.WithLabelValues("no_leader").Inc()
			f.missing.Store(ctx.Err() == nil)
			return control.NoLeader(c)
		}
	}
}

// forward sends the request to one manager and copies its response. It returns false if that manager has certainly
// changed nothing and the request should be repeated.
func (f *forwarder) forward(
	ctx context.Context, via http.RoundTripper, c control.Cluster, addr string,
	w http.ResponseWriter, r *http.Request, body []byte,
) (done bool, err error) {
	if !mayTakeLong(r) {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, forwardTimeout)
		defer cancel()
	}
	reads := r.Method == http.MethodGet
	asked, stop := context.WithCancelCause(ctx)
	defer stop(nil)
	sent := &atomic.Bool{}
	trace := &httptrace.ClientTrace{GotConn: func(httptrace.GotConnInfo) { sent.Store(true) }}
	u := url.URL{Scheme: "https", Host: addr, Path: ForwardPrefix + r.URL.Path, RawQuery: r.URL.RawQuery}
	req, err := http.NewRequestWithContext(httptrace.WithClientTrace(asked, trace), r.Method, u.String(),
		bytes.NewReader(body))
	if err != nil {
		return true, fmt.Errorf("forward to the leader: %w", err)
	}
	for _, k := range []string{"Content-Type", "User-Agent", "Accept", registry.AuthHeader, api.SeenHeader} {
		if v := r.Header.Values(k); len(v) > 0 {
			req.Header[k] = v
		}
	}
	nameDeployer(req, callerOf(r))
	answered := make(chan struct{})
	go func() {
		if deposed(asked, c, addr, answered, reads) {
			stop(errDeposed)
		}
	}()
	resp, err := via.RoundTrip(req)
	close(answered)
	if err != nil {
		f.log.Debug("leader does not answer", "addr", addr, "err", err)
		switch {
		case ctx.Err() == nil && (reads || !sent.Load()):
			return false, nil
		case reads:
			return true, apierr.Unavailable("the leader at %s does not answer: %w", addr, err)
		}
		return true, apierr.Unavailable("the leader at %s stopped answering: %s", addr, control.TextOpen)
	}
	defer resp.Body.Close()
	if resp.Header.Get(notLeaderHeader) != "" {
		return false, nil
	}
	if !reads || r.URL.Path == api.RouteIndex.Path {
		f.catchUp(ctx, c, resp.Header.Get(api.IndexHeader))
		noteIndex(w, resp.Header.Get(api.IndexHeader))
	}
	w.Header()[reason.Header] = resp.Header[reason.Header]
	copyResponse(w, resp)
	return true, nil
}

var errDeposed = errors.New("it leads no more")

// deposed reports whether to give up on the manager at addr, because another manager leads before answered is closed. A
// change is given deposedGrace to finish, a read is not. Otherwise a request would wait for a frozen manager, whose
// connections stay open.
func deposed(ctx context.Context, c control.Cluster, addr string, answered <-chan struct{}, reads bool) bool {
	tick := time.NewTicker(leaderPoll)
	defer tick.Stop()
	var since time.Time
	for {
		select {
		case <-answered:
			return false
		case <-ctx.Done():
			return false
		case now := <-tick.C:
			switch _, leader := c.Leader(); {
			case leader == "" || leader == addr:
				since = time.Time{}
			case since.IsZero():
				since = now
			case reads || now.Sub(since) > deposedGrace:
				return true
			}
		}
	}
}

// index answers api.RouteIndex with the index of this manager's store and the swarm's level, in headers.
func (f *forwarder) index(_ context.Context, w http.ResponseWriter, _ *http.Request, _ map[string]string) error {
	if c, manager := f.node.Cluster(); manager { // also for a client of the leader itself
		w.Header().Set(api.IndexHeader, strconv.FormatUint(c.Store().Index(), 10))
		w.Header().Set(api.LevelHeader, strconv.Itoa(c.Store().View().Level()))
		if control.HasOpenMachines(c.Store().View()) {
			w.Header().Set(api.OpenMachinesHeader, "true")
		}
	}
	w.WriteHeader(http.StatusNoContent)
	return nil
}

// caughtUp wraps a handler that reads this manager's own store. It first waits until the store has every change that
// any manager has acknowledged so far. Without a leader, the handler sees the store as it is.
func (f *forwarder) caughtUp(next httputils.APIFunc) httputils.APIFunc {
	return func(ctx context.Context, w http.ResponseWriter, r *http.Request, vars map[string]string) error {
		f.awaitLeadersChanges(ctx)
		return next(ctx, w, r, vars)
	}
}

// awaitLeadersChanges is the wait of caughtUp.
func (f *forwarder) awaitLeadersChanges(ctx context.Context) {
	if _, manager := f.node.Cluster(); !manager || isForwarded(ctx) {
		return
	}

	ask, cancel := context.WithTimeout(ctx, managersTimeout)
	defer cancel()
	req, err := http.NewRequestWithContext(ask, api.RouteIndex.Method, api.RouteIndex.Path, http.NoBody)
	if err == nil {
		err = f.viaLeader(f.index)(ask, &listen.Buffer{}, req, nil)
	}
	if err != nil {
		f.log.Debug("answered without the leader", "err", err)
	}
}

// mayTakeLong reports whether a request may outlast control.RequestTimeout: logs, and our own routes, which stream or
// wait for nodes and stores within their own limits. They end like any other if the leader is deposed before it
// answers, or if it stops answering the connection's pings.
func mayTakeLong(r *http.Request) bool {
	_, path := splitVersion(r.URL.Path)
	segs := segments(path)
	return segs[0] == "meshswarm" || (r.Method == http.MethodGet && segs[len(segs)-1] == "logs")
}

// catchUp waits for this manager's replica, so that the user's next read here sees the change. If the replica stays
// behind, the change is still a success.
func (f *forwarder) catchUp(ctx context.Context, c control.Cluster, header string) {
	index, err := strconv.ParseUint(header, 10, 64)
	if err != nil {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, catchUpTimeout)
	defer cancel()
	if err := c.Store().WaitIndex(ctx, index); err != nil {
		f.log.Warn("own store lags behind the leader's", "err", err)
	}
}

// indexWriter adds the index of the leader's store to a response.
type indexWriter struct {
	http.ResponseWriter
	server *Server
	wrote  bool
}

func (w *indexWriter) WriteHeader(code int) {
	if !w.wrote {
		w.wrote = true
		if c, ok := w.server.cfg.Node.Cluster(); ok {
			w.Header().Set(api.IndexHeader, strconv.FormatUint(c.Store().Index(), 10))
		}
	}
	w.ResponseWriter.WriteHeader(code)
}

func (w *indexWriter) Write(b []byte) (int, error) {
	if !w.wrote {
		w.WriteHeader(http.StatusOK)
	}
	return w.ResponseWriter.Write(b)
}

func (w *indexWriter) Unwrap() http.ResponseWriter { return w.ResponseWriter }

// errNotLeader answers a forwarded request on a manager that does not lead. The manager that forwarded it tries again.
var errNotLeader = errdefs.Unavailable(errors.New("this manager is not the leader"))

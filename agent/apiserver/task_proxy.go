package apiserver

import (
	"context"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"strings"

	"github.com/docker/docker/api/types/container"
	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/agent/api"
	"github.com/meshswarm/meshswarm/agent/api/apierr"
	"github.com/meshswarm/meshswarm/agent/manager/access"
	"github.com/meshswarm/meshswarm/agent/manager/control"
	"github.com/meshswarm/meshswarm/state"
	"github.com/meshswarm/meshswarm/state/reason"
)

// The task proxy gives clients of any manager access to the container of a task, wherever it runs: the requests that
// Docker's client sends to an engine about one container, and connections to the task's ports.
//
//	/meshswarm/tasks/ID/engine/v1.41/containers/task/exec   on a manager's socket; "task" stands for the container
//	/meshswarm/tasks/ID/port/5432                           upgraded to a raw connection
//	/meshswarm/tasks/ID/address/10.0.1.3:5432               the same, to the task's address in a network
//
// The manager passes a request over the mesh to the task's node. That node serves the same paths (Server.TaskProxy) to
// managers, which it recognizes by their mesh addresses.

// Dialer connects to the nodes and containers of tasks.
type Dialer interface {
	// DialNode connects to another node's Server.TaskProxy.
	DialNode(ctx context.Context, nodeID string) (net.Conn, error)
	// ProbePeers connects to other nodes.
	ProbePeers(ctx context.Context, o api.ProbeOptions) []api.PeerProbe
	// TaskContainer returns the engine's ID of the container of one of this node's tasks; fs.ErrNotExist if there is
	// none.
	TaskContainer(ctx context.Context, taskID string) (string, error)
	// DialTask connects to a port of one of this node's tasks, from inside the task's network namespace.
	DialTask(ctx context.Context, taskID string, port uint16) (net.Conn, error)
	// UseTask keeps the stack of one of this node's tasks awake, until done is called.
	UseTask(taskID string) (done func())
}

// proxiedRequests are the requests about a task's container that the engine gets: method and path, where "task" is the
// container and "*" an exec.
var proxiedRequests = []string{
	"GET _ping", "HEAD _ping", "GET containers/task/json", "GET containers/task/top", "GET containers/task/stats",
	"POST containers/task/exec", "POST exec/*/start", "POST exec/*/resize", "GET exec/*/json",
	"POST containers/task/attach", "POST containers/task/resize",
	"HEAD containers/task/archive", "GET containers/task/archive", "PUT containers/task/archive",
}

// proxyTask serves a client of a manager: it finds the task, and passes the request to the task's node.
func (s *Server) proxyTask(ctx context.Context, w http.ResponseWriter, r *http.Request, vars map[string]string) error {
	c, err := s.backend.Manager()
	if err != nil {
		return err
	}
	m, _ := s.cfg.Member()
	if m.Dialer == nil {
		return apierr.NotSupported("reaching the containers of tasks is not supported yet")
	}

	t, node, err := s.startedTask(r, vars)
	if err != nil { // the client has its news of the task from the leader
		s.leader.awaitLeadersChanges(ctx)
		t, node, err = s.startedTask(r, vars)
	}
	if err != nil {
		return err
	}

	path := "/tasks/" + t.ID + "/" + vars["path"]
	if t.NodeID == s.cfg.Node.Status().NodeID {
		r.URL.Path, r.URL.RawPath = path, ""
		return s.serveTask(ctx, w, r)
	}
	return proxyToNode(w, r, m.Dialer, c.Store(), node, path)
}

// startedTask returns the task of a request with its node, if the caller may reach it and it has a container.
func (s *Server) startedTask(r *http.Request, vars map[string]string) (*state.Task, *state.Node, error) {
	_, v, err := s.backendFor(r).View()
	if err != nil {
		return nil, nil, err
	}
	t, err := control.FindTask(v, vars["id"])
	if err != nil {
		return nil, nil, err
	}
	if callerOf(r).Role == access.Viewer && !isStatsRequest(vars["path"]) {
		if err := control.CheckViewer(t); err != nil {
			return nil, nil, err
		}
	}

	started := t.Status.State == swarm.TaskStateRunning || t.Status.State == swarm.TaskStateStarting
	readyOneOff := t.OneOff && t.Status.State == swarm.TaskStateReady
	if !started && !readyOneOff {
		return nil, nil, apierr.Conflict("%w", reason.Errorf("task %s does not run: it is %s", t.ID, t.Status.State))
	}
	return t, v.Node(t.NodeID), nil
}

// isStatsRequest reports whether a path below a task is one of those that `service stats` asks for.
func isStatsRequest(path string) bool {
	return strings.HasSuffix(path, "/_ping") || strings.HasSuffix(path, "/containers/task/stats")
}

// TaskProxy serves the requests that managers pass to this node. The caller must admit only managers.
func (s *Server) TaskProxy() http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		s.active.Add(1)
		defer s.active.Done()
		rw := &statusRecorder{ResponseWriter: w}
		serve, isArchive := s.serveTask, r.Method == api.RouteTaskPut.Method
		if route := s.meshRoute(r); route != nil {
			serve = s.nodeHandlers[route]
			isArchive = route.Body == api.ArchiveBody
		}
		if isArchive {
			defer linger(w, r)()
		}
		if err := serve(r.Context(), rw, r); err != nil {
			s.writeError(rw, r, "", err)
		}
	})
}

// looks has the last segments of the requests that only look at a task, and so do not keep its stack awake.
var looks = []string{"_ping", "json", "top", "stats"}

// serveTask serves a request about a task of this node. The path is /tasks/ID/….
func (s *Server) serveTask(ctx context.Context, w http.ResponseWriter, r *http.Request) error {
	segs := segments(r.URL.Path)
	m, _ := s.cfg.Member()
	if len(segs) < 4 || m.Dialer == nil {
		return apierr.NoPage()
	}
	task, rest := segs[1], segs[3:]
	if onlyLooks := r.Method == http.MethodGet && slices.Contains(looks, rest[len(rest)-1]); !onlyLooks {
		defer m.Dialer.UseTask(task)()
	}

	switch segs[2] {
	case "engine":
		return s.proxyTaskEngine(ctx, w, r, m.Dialer, task, rest)
	case "port":
		port, err := strconv.ParseUint(rest[0], 10, 16)
		if err != nil || port == 0 || len(rest) != 1 {
			return apierr.Invalid("port %q is not a number from 1 to 65535", rest[0])
		}
		return upgradeTo(ctx, w, r, func() (net.Conn, error) { return m.Dialer.DialTask(ctx, task, uint16(port)) })
	case "address":
		return networkProxy{s}.connect(ctx, w, r, task, strings.Join(rest, "/"))
	}
	return apierr.NoPage()
}

// proxyTaskEngine passes requests about the task's container to the engine, and no others.
func (s *Server) proxyTaskEngine(
	ctx context.Context, w http.ResponseWriter, r *http.Request, d Dialer, task string, rest []string,
) error {
	version := ""
	if v, ok := strings.CutPrefix(rest[0], "v"); ok && len(rest) > 1 {
		version, rest = v, rest[1:]
	}
	if !isProxied(r.Method, rest) {
		return apierr.NoPage()
	}
	id, err := d.TaskContainer(ctx, task)
	if err != nil {
		return apierr.NotFound("%w", err)
	}
	switch rest[0] {
	case "containers":
		rest = slices.Concat([]string{"containers", id}, rest[2:])
		if spec := s.cfg.Node.Assignments().Tasks[task].Spec; rest[2] == "exec" && state.HasSecretVariables(&spec) {
			if err := execWithSecrets(r); err != nil {
				return err
			}
		}
	case "exec":
		var e container.ExecInspect
		path := "/exec/" + url.PathEscape(rest[1]) + "/json"
		if err := s.engine.query(ctx, version, http.MethodGet, path, nil, &e); err != nil {
			return err
		}
		if e.ContainerID != id {
			return apierr.NotFound("No such exec instance: %s", rest[1])
		}
	}
	path := "/" + strings.Join(rest, "/")
	vars := map[string]string{}
	if version != "" {
		path, vars["version"] = "/v"+version+path, version
	}
	r.URL.Path, r.URL.RawPath = path, ""
	if rest[len(rest)-1] == "stats" {
		vars["id"] = id
		return s.containers.containerStats(ctx, w, r, vars)
	}
	return s.engine.proxy(ctx, w, r, vars)
}

// isProxied reports whether proxiedRequests has a request with this method and these segments of a path.
func isProxied(method string, path []string) bool {
	matches := func(pattern, segment string) bool { return pattern == segment || (pattern == "*" && segment != "") }
	return slices.ContainsFunc(proxiedRequests, func(request string) bool {
		wantMethod, wantPath, _ := strings.Cut(request, " ")
		return wantMethod == method && slices.EqualFunc(segments(wantPath), path, matches)
	})
}

// upgradeTo turns the request's connection into the connection to a task that dial returns.
func upgradeTo(ctx context.Context, w http.ResponseWriter, r *http.Request, dial func() (net.Conn, error)) error {
	if r.Header.Get("Upgrade") != "tcp" {
		return apierr.Invalid("a connection to a port starts with the headers Connection: Upgrade and Upgrade: tcp")
	}
	to, err := dial()
	if err != nil {
		return apierr.Unavailable("%w", err)
	}
	defer to.Close()
	conn, buffered, err := http.NewResponseController(w).Hijack()
	if err != nil {
		return fmt.Errorf("take over the connection: %w", err)
	}
	defer conn.Close()
	stop := context.AfterFunc(ctx, func() { conn.Close(); to.Close() })
	defer stop()
	const upgraded = "HTTP/1.1 101 UPGRADED\r\nConnection: Upgrade\r\nUpgrade: tcp\r\n\r\n"
	if _, err := io.WriteString(conn, upgraded); err != nil {
		return nil // the client has disconnected
	}
	// Only what is already buffered is read from the server's reader: if that reader saw the end of the stream, it
	// would end ctx.
	splice(conn, io.MultiReader(io.LimitReader(buffered, int64(buffered.Reader.Buffered())), conn), to)
	return nil
}

// splice copies in both directions until both sides have ended. reader reads from a, including what is already
// buffered.
func splice(a net.Conn, reader io.Reader, b net.Conn) {
	done := make(chan struct{})
	go func() {
		defer close(done)
		_, _ = io.Copy(b, reader)
		closeWrite(b)
	}()
	_, _ = io.Copy(a, b)
	closeWrite(a)
	<-done
}

// closeWrite ends the stream in this direction.
func closeWrite(c net.Conn) {
	if half, ok := c.(interface{ CloseWrite() error }); ok {
		_ = half.CloseWrite()
		return
	}
	_ = c.Close()
}

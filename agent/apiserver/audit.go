package apiserver

import (
	"context"
	"encoding/json"
	"net"
	"net/http"
	"slices"
	"strconv"
	"strings"

	"github.com/docker/docker/api/server/httputils"

	"github.com/meshswarm/meshswarm/agent/api"
	"github.com/meshswarm/meshswarm/agent/api/apierr"
	"github.com/meshswarm/meshswarm/agent/manager/access"
	"github.com/meshswarm/meshswarm/internal/jsonbody"
	"github.com/meshswarm/meshswarm/internal/lazyregexp"
)

func (s *Server) serveAudit(_ context.Context, w http.ResponseWriter, r *http.Request) error {
	if s.audit.Dir == "" {
		return apierr.NotSupported("this node has no data directory for an audit log")
	}
	entries, err := s.audit.Entries()
	if err != nil {
		return err
	}
	if tail := r.FormValue("tail"); tail != "" {
		n, err := strconv.Atoi(tail)
		if err != nil || n < 0 {
			return apierr.Invalid("tail: %q is not a number of entries", tail)
		}
		entries = entries[max(0, len(entries)-n):]
	}
	return httputils.WriteJSON(w, http.StatusOK, entries)
}

// audited prepares a request's entry in the audit log. It returns the writer to answer with, and a function to call
// after the answer. A request that may change something, or copies files from a task, is recorded on the node that the
// client called, whichever manager carries it out.
func (s *Server) audited(
	w http.ResponseWriter, r *http.Request, path string, how api.Audit,
) (http.ResponseWriter, func()) {
	upgrades := r.Header.Get("Upgrade") != ""
	copiesFiles := strings.HasSuffix(path, "/task/archive")
	reads := r.Method == http.MethodHead || (r.Method == http.MethodGet && !copiesFiles)
	onlyReads := reads && !upgrades
	if s.audit.Dir == "" || onlyReads || how.Omit {
		return w, func() {}
	}
	kind, verb, object := describeChange(r, path, how)
	if slices.Contains(changesNothing, strings.TrimSpace(kind+" "+verb)) {
		return w, func() {}
	}
	e := callerEntry(r)
	e.Time = s.cfg.Now()
	e.Action = strings.TrimSpace(kind + " " + verb)
	e.Object = s.nameOf(kind, object) // now: a removed object has no name afterwards
	if upgrades {
		s.appendAudit(e)
		return w, func() {}
	}
	answer := &answerStart{ResponseWriter: w}
	return answer, func() {
		e.Status = answer.code
		var request struct{ Restores int }
		if e.Action == "stack deploy" && json.Unmarshal(jsonbody.Held(r), &request) == nil && request.Restores != 0 {
			e.Action = "stack rollback"
		}
		if m := createdObject.FindSubmatch(answer.start); m != nil && e.Object == "" && verb == "create" {
			e.Object = s.nameOf(kind, string(m[1]))
		}
		s.appendAudit(e)
	}
}

// callerEntry returns an entry that says who has sent a request, and how.
func callerEntry(r *http.Request) access.Entry {
	e := access.Entry{Who: callerOf(r).Name, Via: access.ViaSocket}
	if r.TLS != nil {
		e.Via = access.ViaAPIAddr
		e.From, _, _ = net.SplitHostPort(r.RemoteAddr)
	}
	if isUser(r) {
		e.Via = access.ViaAccess
	}
	return e
}

func (s *Server) appendAudit(e access.Entry) {
	if err := s.audit.Append(e); err != nil {
		s.log.Warn("a change is missing in the audit log", "action", e.Action, "err", err)
	}
}

// changesNothing are the actions of Docker's API that are not recorded: they only read, or are part of another,
// recorded action. Those of a task are requests to its engine.
var changesNothing = []string{
	"auth", "session", "container wait", "container resize", "exec resize", "exec start",
	"task resize", "task start", "task attach",
}

// verbs names the requests to a task's engine whose verb is not the path's last segment. The key is the method, the
// kind of object and that segment.
var verbs = map[string]string{"GET task archive": "copy from", "PUT task archive": "copy to"}

// createdObject matches the ID or name in the answer to a request that creates something.
var createdObject = lazyregexp.New(`"(?:ID|Id|Name)":"([^"]+)"`)

// describeChange returns what a request does, by its method and its path without the version.
func describeChange(r *http.Request, path string, how api.Audit) (kind, verb, object string) {
	segs := segments(strings.TrimPrefix(path, "/meshswarm"))
	kind, last := segs[0], len(segs)-1
	if kind != "access" {
		kind = strings.TrimSuffix(kind, "s")
	}
	query := r.URL.Query()
	switch named := verbs[r.Method+" "+kind+" "+segs[last]]; {
	case how.Verb != "":
		verb, object = how.Verb, segs[1]
	case how.Param != "":
		kind, verb, object = how.Param, segs[last], query.Get(how.Param)
	case named != "" && last > 1:
		verb, object = named, segs[1]
	case last == 0:
	case kind == "task" && last > 2 && segs[2] == "port":
		verb, object = "port-forward "+segs[last], segs[1]
	case kind == "task" && last > 2 && segs[2] == "address":
		verb, object = "proxy "+segs[last], segs[1]
	case kind == "task" && last > 1:
		verb, object = segs[last], segs[1]
	case r.Method == http.MethodDelete && (last == 1 || kind != "node"):
		verb, object = "remove", strings.Join(segs[1:], "/")
	case r.Method == http.MethodPut && last == 1:
		verb, object = "update", segs[1]
	case kind == "container" && segs[1] == "create":
		verb, object = "create", query.Get("name")
	case kind == "service" && query.Get("rollback") == "previous":
		verb, object = "rollback", segs[1]
	default:
		verb, object = segs[last], strings.Join(segs[1:last], "/")
	}
	for _, flag := range []string{"rotateWorkerToken", "rotateManagerToken", "rotateManagerUnlockKey"} {
		if on, _ := strconv.ParseBool(query.Get(flag)); on && kind == "swarm" {
			verb += " " + flag
		}
	}
	return kind, verb, object
}

// nameOf returns the name of one of the swarm's objects, or else id.
func (s *Server) nameOf(kind, id string) string {
	_, v, err := s.backend.View()
	switch {
	case err != nil:
	case kind == "service" && v.Service(id) != nil:
		return v.Service(id).Spec.Name
	case kind == "node" && v.Node(id) != nil:
		return v.Node(id).Name()
	case kind == "task" && v.Task(id) != nil:
		return v.Task(id).Name()
	case kind == "network" && v.Network(id) != nil:
		return v.Network(id).Spec.Name
	case kind == "secret" && v.Secret(id) != nil:
		return v.Secret(id).Spec.Name
	case kind == "config" && v.Config(id) != nil:
		return v.Config(id).Spec.Name
	}
	return id
}

// answerStart keeps the status and the first bytes of a response.
type answerStart struct {
	statusRecorder
	start []byte
}

func (w *answerStart) Write(b []byte) (int, error) {
	const keep = 512
	w.start = append(w.start, b[:min(len(b), keep-len(w.start))]...)
	return w.statusRecorder.Write(b)
}

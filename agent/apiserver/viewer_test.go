package apiserver

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"net/url"
	"regexp"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/docker/docker/api/types/container"
	"github.com/docker/docker/api/types/mount"
	"github.com/docker/docker/api/types/network"
	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/agent/api"
	"github.com/meshswarm/meshswarm/agent/manager/access"
	"github.com/meshswarm/meshswarm/internal/testing/goldentest"
	"github.com/meshswarm/meshswarm/state"
	"github.com/meshswarm/meshswarm/state/reason"
)

// hidden is in every place that a viewer must not see.
const hidden = "hidden-value"

// accessRow is the decision for one request: who may send it ("viewer", "logs", "exec"), and what the answer has.
type accessRow struct {
	needs, request, shows string
	// reduced is true if an admin's answer has hidden values.
	reduced bool
}

const inTask = "/meshswarm/tasks/task1/engine/v1.41/"

// accessTable has each route that is not for admins only.
var accessTable = []accessRow{
	{"viewer", "GET /_ping", "OK", false},
	{"viewer", "HEAD /_ping", "", false},
	{"viewer", "GET /version", `"ApiVersion"`, true},
	{"viewer", "GET /info", `"ControlAvailable":true`, true},
	{"viewer", "GET /events?since=1", `"exitCode":"3"`, true},
	{"viewer", "GET /events?since=1", `"name":"web"`, true},
	{"viewer", "GET /nodes", `"Hostname":"node2"`, true},
	{"viewer", "GET /nodes/node1", `"Leader":true`, true},
	{"viewer", "GET /services?status=1", `"com.docker.stack.namespace":"shop"`, true},
	{"viewer", `GET /services?filters={"label":["com.docker.stack.namespace=shop"]}`, `"Name":"web"`, true},
	{"viewer", "GET /services/web?insertDefaults=1", `"Image":"nginx:latest"`, true},
	{"viewer", "GET /services/web", `"File":{"Name":"pw"}`, true},
	{"viewer", "GET /tasks", `"Err":"start container ` + access.Hidden, true},
	{"viewer", "GET /tasks/task1", `"State":"running"`, true},
	{"viewer", "GET /secrets", `"Name":"pw"`, true},
	{"viewer", "GET /secrets/pw", `"Name":"pw"`, true},
	{"viewer", "GET /configs", `"Name":"conf"`, true},
	{"viewer", "GET /configs/conf", `"Name":"conf"`, true},
	{"viewer", "GET /networks", `"Name":"app"`, true},
	{"viewer", "GET /networks/", `"Name":"app"`, true},
	{"viewer", "GET /networks/app?verbose=1", `"Driver":"overlay"`, true},
	{"viewer", "GET /volumes", `"Name":"data"`, true},
	{"viewer", "GET /volumes/data", `"Name":"data"`, true},
	{"viewer", "GET /volumes/broken", access.Hidden, true},
	{"viewer", "GET /meshswarm/volumes", `"Node":"node2"`, false},
	{"viewer", "GET /meshswarm/machine", `"Hostname":"node1"`, true},
	{"viewer", "GET /meshswarm/runs", "", false},
	{"viewer", "GET /meshswarm/stacks/shop/history", `"Outcome":"failed"`, true},
	{"viewer", "GET /meshswarm/stacks/shop/history", `"User":"ada"`, true},
	{"viewer", "GET /meshswarm/index", "", false},
	{"viewer", "GET /meshswarm/sites", `"Problem":"the CA refuses ` + access.Hidden, true},
	{"viewer", "GET /meshswarm/sites/authority", `"Cert":"PEM"`, false},
	{"viewer", "GET /meshswarm/access/self", `"Role":"viewer"`, false},
	{"viewer", "GET /meshswarm/services/web/explain", `"Filter":"constraints"`, true},
	{"viewer", "GET /meshswarm/services/web/verdict?change=update", `"Service":"web"`, true},
	{"viewer", "GET /meshswarm/stats", "", false},
	{"viewer", "GET /meshswarm/stats/services/web", "", false},
	{"viewer", "GET /meshswarm/stats/nodes/node1", "", false},
	{"viewer", "GET /meshswarm/metrics", "", false},
	{"viewer", "HEAD " + inTask + "_ping", "", false},
	{"viewer", "GET " + inTask + "containers/task/stats?stream=0", `"usage":7`, true},
	{"logs", "GET /services/web/logs?stdout=1&details=1", "task.id=task1 hello", true},
	{"logs", "GET /meshswarm/services/web/egress", "", false},
	{"logs", "GET /tasks/task1/logs?stdout=1&details=1", "task.id=task1 hello", true},
	{"logs", "GET /meshswarm/logs?service=gone&grep=x&tail=1", ". end", false},
	{"logs", "GET /meshswarm/stacks/shop/logs?kind=requests", ". end", false},
	{"exec", "GET " + inTask + "containers/task/top", "Titles", false},
	{"exec", "POST " + inTask + "containers/task/exec", `"Id":"e1"`, false},
	{"exec", "POST " + inTask + "exec/e1/start", "output", false},
	{"exec", "POST " + inTask + "exec/e1/resize?h=1&w=1", "", false},
	{"exec", "GET " + inTask + "exec/e1/json", `"ExitCode":3`, true},
}

// adminsOnly has all other routes, and some requests that go to the engine.
const adminsOnly = `
GET /swarm  GET /swarm/unlockkey  POST /swarm/init  POST /swarm/join  POST /swarm/leave  POST /swarm/update
POST /swarm/unlock  POST /services/create  POST /services/web/update  DELETE /services/web
POST /nodes/node2/update  DELETE /nodes/node2  GET /meshswarm/pinned/node2
POST /secrets/create  POST /secrets/pw/update  DELETE /secrets/pw
POST /configs/create  POST /configs/conf/update  DELETE /configs/conf
POST /networks/create  POST /networks/prune  POST /networks/app/connect  POST /networks/app/disconnect
DELETE /networks/app  POST /volumes/create  POST /volumes/prune  PUT /volumes/data  DELETE /volumes/data
GET /containers/json  POST /containers/create  GET /containers/c0ffee/json  GET /containers/c0ffee/stats
POST /containers/c0ffee/start  POST /containers/c0ffee/restart  GET /distribution/nginx/json
DELETE /containers/c0ffee
POST /meshswarm/down  GET /meshswarm/peers  GET /meshswarm/authority  GET /meshswarm/engine  POST /meshswarm/backup
GET /meshswarm/managers
GET /meshswarm/images/known  GET /meshswarm/uploads/index
POST /meshswarm/images/plan  POST /meshswarm/images/bases  POST /meshswarm/images/i/tag  POST /meshswarm/images/record
POST /meshswarm/dry-run  GET /meshswarm/state  POST /meshswarm/services/web/rebalance
POST /meshswarm/services/web/run  GET /meshswarm/networks/app/resolve
POST /meshswarm/services/web/command  POST /meshswarm/commands/t/start  POST /meshswarm/commands/t/stop
DELETE /meshswarm/commands/t  POST /meshswarm/services/web/files
DELETE /meshswarm/stacks/shop/history
GET /meshswarm/stacks/shop/rollback-plan
POST /meshswarm/stacks/shop/submit  GET /meshswarm/stacks/shop/progress  POST /meshswarm/stacks/shop/check
POST /meshswarm/stacks/shop/stop  POST /meshswarm/stacks/shop/start  POST /meshswarm/stacks/shop/rotated
GET /meshswarm/stacks/shop/volumes  POST /meshswarm/stacks/shop/discard  POST /meshswarm/access/ada/update
  PUT /meshswarm/tasks/t/engine/containers/task/archive
GET /meshswarm/tasks/t/engine/containers/task/archive  POST /meshswarm/tasks/t/engine/containers/task/attach
POST /meshswarm/services/web/login  POST /meshswarm/ingress/move  POST /meshswarm/sites/shop.test/retry
GET /meshswarm/nodes/self/log  GET /meshswarm/nodes/self/audit  POST /meshswarm/nodes/self/upgrade
GET /meshswarm/nodes/self/doctor
GET /meshswarm/nodes/self/df
POST /meshswarm/nodes/self/prune
GET /meshswarm/nodes/self/program  PUT /meshswarm/nodes/self/program  DELETE /meshswarm/nodes/self/program
POST /meshswarm/nodes/self/export  PUT /meshswarm/nodes/self/import  POST /meshswarm/nodes/self/check
POST /meshswarm/volumes/create  POST /meshswarm/volumes/prune  DELETE /meshswarm/volumes/data
GET /meshswarm/snapshots  POST /meshswarm/volumes/data/snapshot  POST /meshswarm/volumes/data/spare
GET /meshswarm/volumes/data/set  POST /meshswarm/volumes/data/move  DELETE /meshswarm/volumes/data/move
POST /meshswarm/volumes/data/failover  POST /meshswarm/volumes/data/restore  POST /meshswarm/volumes/data/snapshots
DELETE /meshswarm/volumes/data/snapshots  POST /meshswarm/backups  DELETE /meshswarm/backups
POST /meshswarm/backups/verify  POST /meshswarm/backups/schedule  POST /meshswarm/backups/take-over
POST /meshswarm/networks/net/share  POST /meshswarm/secrets/pw/share  POST /meshswarm/configs/conf/share
GET /meshswarm/secrets/pw/files  POST /meshswarm/secrets/pw/files
POST /meshswarm/secrets/pw/compare  POST /meshswarm/secrets/pw/rotate  POST /meshswarm/configs/conf/rotate
GET /meshswarm/webhooks  POST /meshswarm/webhooks/create  POST /meshswarm/webhooks/ops/test
DELETE /meshswarm/webhooks/ops
GET /meshswarm/access  POST /meshswarm/access/create  DELETE /meshswarm/access/admin
GET /meshswarm/tasks/task1/engine/v1.41/containers/task/json  GET /meshswarm/tasks/task1/engine/containers/task/json
GET /meshswarm/tasks/task1/engine/v1.41/exec/e1/../../containers/task/json  POST /meshswarm/tasks/task1/port/80
GET /containers/c0ffee/logs  GET /containers/c0ffee/archive  POST /containers/c0ffee/exec  POST /exec/e1/start
GET /images/json  GET /images/get  POST /build  GET /system/df  GET /plugins  HEAD /containers/c0ffee/archive
GET /networks/../containers/json  GET /volumes/..%2Fcontainers%2Fjson  GET /v1.41/containers/json  GET /services/
GET /services?filters={"label":["team=h"]}  GET /services?filters={"label":["team"]}
GET /tasks?filters={}&filters={"label":{"team=h":true}}  GET /nodes?filters={"node.label":["zone=h"]}
GET /networks?filters={"label!":["team=h"]}  GET /events?filters={"label":["team=h"]}
GET /events?filters={"image":["h"]}  GET /services?status=1;filters=x  GET /services/web?new=1
`

// viewerEngine answers with hidden values wherever it can.
func viewerEngine(asked *atomic.Int32) http.Handler {
	const labels = `"Labels":{"team":"H"}`
	const volume = `{"Name":"data","Mountpoint":"/H","Options":{"o":"H"},` + labels + `}`
	const ofTask = `"Type":"container","scope":"local","from":"H","Actor":{"Attributes":{"meshswarm.task":"task1",`
	answers := map[string]string{
		"/version":      `{"Version":"28","Components":[{"Name":"Engine","Details":{"GitCommit":"H"}}]}`,
		"/info":         `{"HttpProxy":"http://me:H@proxy","Labels":["H"],"Warnings":["H"]}`,
		"/networks":     `[{"Name":"bridge","Options":{"o":"H"},` + labels + `}]`,
		"/volumes":      `{"Volumes":[` + volume + `]}`,
		"/volumes/data": volume,
		"/events": `{"Action":"die",` + ofTask + `"exitCode":"3","team":"H"}}}` + "\n" +
			`{"Action":"exec_start: H",` + ofTask + `"name":"web.1"}}}` + "\n" +
			`{"Action":"start","Type":"container","scope":"local","Actor":{"Attributes":{"name":"H"}}}` + "\n",
		"/containers/c0ffee/stats": `{"name":"H","read":"2026-01-01T00:00:00Z","memory_stats":{"usage":7}}`,
		"/containers/c0ffee/top":   `{"Titles":["CMD"]}`,
		"/containers/c0ffee/exec":  `{"Id":"e1"}`,
		"/exec/e1/json":            `{"ContainerID":"c0ffee","ExitCode":3,"ProcessConfig":{"arguments":["H"]}}`,
		"/exec/e1/start":           `output`,
		"/exec/e1/resize":          ``,
		"/_ping":                   `OK`,
	}
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		asked.Add(1)
		w.Header().Set("Api-Version", "1.41")
		w.Header().Set("Content-Type", "application/json")
		_, path := splitVersion(r.URL.Path)
		answer, ok := answers[path]
		if !ok {
			w.WriteHeader(http.StatusNotFound)
			answer = `{"message":"driver says H"}`
		}
		fmt.Fprint(w, regexp.MustCompile(`\bH\b`).ReplaceAllString(answer, hidden))
	})
}

// viewerSwarm starts a manager with an object of each kind. It returns the server, and a client for each kind of
// user.
func viewerSwarm(t *testing.T, asked *atomic.Int32) (*Server, map[string]userClient) {
	t.Helper()
	fc := newFakeCluster(t)
	n := usersNode(t, fc)
	s, c := start(t, Config{
		Node: n, Engine: startEngine(t, viewerEngine(asked)),
		Member:  memberWith(Member{Dialer: fakeDialer{task: "task1"}}),
		DataDir: shortDir(t) + "/" + hidden,
	})
	team := map[string]string{"team": hidden, state.LabelStack: "shop"}
	named := func(name string) swarm.Annotations { return swarm.Annotations{Name: name, Labels: team} }
	pw, err1 := c.SecretCreate(t.Context(), swarm.SecretSpec{Annotations: named("pw"), Data: []byte(hidden)})
	_, err2 := c.ConfigCreate(t.Context(), swarm.ConfigSpec{Annotations: named("conf"), Data: []byte(hidden)})
	_, err3 := c.NetworkCreate(t.Context(), "app", network.CreateOptions{Driver: "overlay", Labels: team})
	if err1 != nil || err2 != nil || err3 != nil {
		t.Fatal(err1, err2, err3)
	}
	id := create(t, c, spec("web", func(s *swarm.ServiceSpec) {
		s.Labels = team
		s.TaskTemplate.Placement = &swarm.Placement{
			Constraints: []string{"node.labels.team==" + hidden},
			Preferences: []swarm.PlacementPreference{
				{Spread: &swarm.SpreadOver{SpreadDescriptor: "node.labels.team"}},
				{Spread: &swarm.SpreadOver{SpreadDescriptor: "node.labels." + hidden}},
			},
		}
		s.TaskTemplate.LogDriver = &swarm.Driver{Name: "json-file", Options: map[string]string{"env": hidden}}
		cs := s.TaskTemplate.ContainerSpec
		cs.Env, cs.Args, cs.Command, cs.Labels = []string{"PW=" + hidden}, []string{hidden}, []string{hidden}, team
		cs.Healthcheck = &container.HealthConfig{Test: []string{"CMD", hidden}}
		cs.Mounts = []mount.Mount{{Type: mount.TypeBind, Source: "/" + hidden, Target: "/data"}}
		cs.Secrets = []*swarm.SecretReference{
			{SecretID: pw.ID, SecretName: "pw", File: &swarm.SecretReferenceFileTarget{Name: "pw", UID: "0", GID: "0"}},
		}
	}))
	service := fc.store.View().Service(id).Clone()
	service.PreviousSpec = new(spec(hidden))
	service.Spec.Labels[state.LabelWeb] = "shop.test:80"
	service.UpdateStatus = &swarm.UpdateStatus{State: swarm.UpdateStatePaused, Message: hidden}
	fc.change(t, service)
	cluster := fc.store.View().Cluster().Clone()
	cluster.SiteAuthority = &state.SiteAuthority{Cert: []byte("PEM"), Key: []byte(hidden)}
	fc.change(t, cluster)
	refused := &state.Failure{}
	refused.SetText(reason.Sprintf("the CA refuses: %s", reason.Foreign(hidden)))
	fc.apply(t, state.Op{Action: state.Create, Object: &state.Certificate{
		Host: "shop.test", PrivateKey: []byte(hidden), Failure: refused,
	}})
	fc.apply(t, state.Op{Action: state.Create, Object: &state.Deploy{Stack: "shop", Number: 1, User: "ada",
		Services: []state.DeployedService{{Spec: service.Spec}}, Outcome: state.DeployFailed, Error: hidden}})
	node := fc.store.View().Node(testNode).Clone()
	node.Spec.Labels, node.Description.Engine.Labels, node.Status.Message = team, team, hidden
	fc.change(t, node)
	addTask(t, fc, id, "task1", 1, swarm.TaskStateRunning, swarm.TaskStateRunning, func(task *state.Task) {
		task.NodeID = testNode
		task.SetMessages(task.StatusMessage(), reason.Sprintf("start container: %s", reason.Foreign("exec "+hidden)))
	})
	addTask(t, fc, id, "task2", 2, swarm.TaskStatePending, swarm.TaskStateRunning, func(task *state.Task) {
		task.NodeID, task.Status.Err = "", "no suitable node ("+hidden+")"
	})
	addTask(t, fc, id, "command", 1, swarm.TaskStateRunning, swarm.TaskStateComplete, func(task *state.Task) {
		task.NodeID, task.Hook, task.OneOff = testNode, true, true
	})
	fc.onLogs(func(_ context.Context, _, task string, o container.LogsOptions) (io.ReadCloser, bool, error) {
		line := map[bool]string{true: "out:PW=" + hidden + " hello", false: "out:hello"}[o.Details]
		if task == "command" {
			line = "out:dump of " + hidden
		}
		return io.NopCloser(bytes.NewReader(engineLog(line))), false, nil
	})
	admin := addUser(t, socketOf(c), n, access.Rights{Name: "admin", Role: access.Admin})
	users := map[string]userClient{"admin": admin}
	for _, name := range []string{"viewer", "logs", "exec"} {
		users[name] = addUser(t, socketOf(c), n,
			access.Rights{Name: name, Role: access.Viewer, Logs: name == "logs", Exec: name == "exec"})
	}
	for name, p := range users {
		p.kept = &http.Transport{TLSClientConfig: p.secure}
		t.Cleanup(p.kept.CloseIdleConnections)
		users[name] = p
	}
	return s, users
}

// TestAccessTable: each route has a decision, a viewer gets only what its row allows, and no answer has a hidden value.
func TestAccessTable(t *testing.T) {
	t.Parallel()
	var asked atomic.Int32
	s, users := viewerSwarm(t, &asked)
	decided := map[*route]bool{}
	send := func(who, request string) (int, string) {
		method, target, _ := strings.Cut(request, " ")
		path, _, _ := strings.Cut(target, "?")
		rt, _ := s.match(method, path)
		decided[rt] = true
		body := map[bool]string{true: "{}"}[method == http.MethodPost]
		return users[who].do(t, method+" /v1.47"+strings.ReplaceAll(target, `"`, url.QueryEscape(`"`)), body)
	}
	refused := func(who, request string) {
		// The server's own loops ask the engine now and then, too. A request that reaches it does so each time.
		for range 5 {
			before := asked.Load()
			if code, text := send(who, request); code != http.StatusForbidden {
				t.Errorf("%s, %s: %d %s", who, request, code, text)
				return
			}
			if asked.Load() == before {
				return
			}
		}
		t.Errorf("%s, %s is refused, but reaches the engine", who, request)
	}
	leaks := func(text string) bool { return strings.Contains(text, hidden) || strings.Contains(text, "aGlkZGVu") }
	for _, row := range accessTable {
		want, whole := send("admin", row.request)
		if leaks(whole) != row.reduced {
			t.Errorf("admin, %s: %d %s", row.request, want, whole)
		}
		code, text := send(row.needs, row.request)
		if code != want || leaks(text) || !strings.Contains(text, row.shows) {
			t.Errorf("%s, %s: %d %s", row.needs, row.request, code, text)
		}
		for _, who := range []string{"viewer", "logs", "exec"} {
			if row.needs != "viewer" && who != row.needs {
				refused(who, row.request)
			}
		}
	}
	for words := strings.Fields(adminsOnly); len(words) > 0; words = words[2:] {
		refused("logs", words[0]+" "+words[1])
		refused("exec", words[0]+" "+words[1])
	}
	for i, rt := range s.routes {
		if !decided[&s.routes[i]] {
			t.Errorf("%s %s has no row: add it to adminsOnly, or to accessTable", rt.Method, rt.Path)
		}
	}

	exec := "POST " + inTask + "containers/task/exec"
	for _, body := range []string{`{"privileged":true}`, "{", `{"Cmd":["` + strings.Repeat("x", 64<<10) + `"]}`} {
		if code, text := users["exec"].do(t, exec, body); code != http.StatusForbidden {
			t.Errorf("exec with %.20s: %d %s", body, code, text)
		}
	}
	users["viewer"].want(t, "GET /volumes/data", 403, "for admins", "Connection: Upgrade", "Upgrade: tcp")
	users["viewer"].want(t, "GET /services/shop", 404, "service shop not found")
}

// TestViewerErrors: a viewer gets the public part of an error, and a table for that part alone.
func TestViewerErrors(t *testing.T) {
	t.Parallel()
	_, users := viewerSwarm(t, new(atomic.Int32))
	for path, want := range map[string]string{
		"/v1.47/services/shop":                    "service shop not found",
		"/v1.47/tasks?filters={\"role\":[\"a\"]}": "invalid filter 'role'",
		"/v9.99/nodes":                            "client version 9.99 is too new",
		"/meshswarm/tasks/task2/engine/_ping":     "task task2 does not run: it is pending",
	} {
		_, text := users["viewer"].do(t, "GET "+strings.ReplaceAll(path, `"`, "%22"), "")
		if !strings.Contains(text, want) {
			t.Errorf("%s: got %s, want %q", path, text, want)
		}
	}

	private := reason.Sprintf("cannot read %s", reason.Private(hidden))
	response := httptest.NewRecorder()
	out := &viewerWriter{w: response, rule: &access.Rule{}}
	_ = writeFailure(out, http.StatusConflict, private)
	out.finish()
	shown := reason.Public("cannot read … " + access.Hidden)
	if got := response.Header().Get(reason.Header); got != string(reason.TableOf(shown)) {
		t.Errorf("the answer %s has the table %q", response.Body, got)
	}
}

// TestOneOffIsPrivate: only an admin who asks for its task gets the output of a one-off command.
func TestOneOffIsPrivate(t *testing.T) {
	t.Parallel()
	_, users := viewerSwarm(t, new(atomic.Int32))
	const refusal, inCommand = "one-off command is for admins", " /meshswarm/tasks/command/engine/containers/task/"
	users["admin"].want(t, "GET /tasks/command/logs?stdout=1", 200, "dump of")
	users["logs"].want(t, "GET /tasks/command/logs?stdout=1", 403, refusal)
	users["logs"].want(t, "GET /tasks/comm/logs?stdout=1&follow=1", 403, refusal)
	users["exec"].want(t, "GET"+inCommand+"top", 403, refusal)
	for _, who := range []string{"admin", "logs"} {
		if _, text := users[who].do(t, "GET /services/web/logs?stdout=1", ""); strings.Contains(text, "dump of") ||
			!strings.Contains(text, "hello") {
			t.Errorf("%s reads %q", who, text)
		}
	}
}

// TestViewerStats: a viewer gets all numbers of the statistics.
func TestViewerStats(t *testing.T) {
	all := goldentest.Filled[api.Stats]()
	all.MetricsAddr, all.MetricsError, all.Nodes[0].EngineError = "", "", ""
	all.LoneImages[0].Error, all.RefusedLogins[0].Error, all.Backups.Err = "", "", ""
	all.Paths, all.FailingDisks = nil, nil // paths of the nodes are for admins
	all.Nodes[0].Disks[0].Path, all.Rollbacks = "", map[string]string{"id": ""}
	all.Webhooks[0].Failure, all.ClosedWebPorts[0].Error, all.TroubledSites[0].Problem = "", "", ""
	all.TroubledSites[0].DNSProblem, all.TroubledSites[0].AuthProblem = "", ""
	all.TroubledSites[0].TaskProblem, all.Discards[0].Err = "", ""
	for host, r := range all.TroubledRecords {
		r.Problem, r.Command, r.Reasons = "", "", ""
		all.TroubledRecords[host] = r
	}
	for stack, s := range all.Sleepers {
		s.Client = "" // an address
		all.Sleepers[stack] = s
	}
	// A viewer gets other tables.
	all.Reasons, all.TroubledSites[0].Reasons, all.LoneImages[0].Reasons, all.Backups.Reasons = "", "", "", ""
	all.TroubledSites[0].OpenProblem = ""
	all.OpenSites = all.TroubledSites
	all.BackupGaps[0].Err, all.BackupGaps[0].Reasons = "", ""
	all.Verification.Err, all.Verification.Remedy, all.Verification.Unstarted, all.Verification.Reasons = "", "", "", ""
	all.LostVolumes = nil // they include paths
	all.VolumeSets = nil  // TestViewerVolumeSets
	node := goldentest.Filled[api.NodeHistory]()
	node.Now.EngineError, node.Now.Disks[0].Path = "", ""
	all.Nodes[0].Shortages[0].Destination, node.Now.Shortages[0].Destination = "", ""
	for route, answer := range map[string]any{
		"/meshswarm/stats": all, "/meshswarm/stats/nodes/{id}": node,
		"/meshswarm/stats/services/{id}": goldentest.Filled[api.ServiceHistory](),
	} {
		r, _ := http.NewRequest(http.MethodGet, "/", http.NoBody)
		rule, err := access.Admit(access.Rights{Role: access.Viewer}, r, route, "")
		if err != nil {
			t.Fatal(err)
		}
		whole, _ := json.Marshal(answer)
		if got, err := rule.Reduce(whole); err != nil || len(got) != len(whole)+1 {
			t.Errorf("%s: %v: list the new fields in agent/api/allowlist\n got %s\nwant %s", route, err, got, whole)
		}
	}
}

// TestViewerSeesWhyTaskWaits: a message needs no list. The scenarios of sched check the marks of each such message.
func TestViewerSeesWhyTaskWaits(t *testing.T) {
	t.Parallel()
	fc := newFakeCluster(t)
	n := usersNode(t, fc)
	_, c := start(t, Config{Node: n})
	const public = "waits for node node1, which has its volume pgdata: insufficient resources on 1 node"
	why := reason.Sprintf(public+": %s", reason.Private(hidden))
	id := create(t, c, spec("db"))
	addTask(t, fc, id, "task1", 1, swarm.TaskStatePending, swarm.TaskStateRunning, func(task *state.Task) {
		task.NodeID = ""
		task.SetMessages(task.StatusMessage(), why)
	})
	viewer := addUser(t, socketOf(c), n, access.Rights{Name: "viewer", Role: access.Viewer})
	for _, request := range []string{"GET /tasks", "GET /meshswarm/services/db/explain"} {
		_, text := viewer.do(t, request, "")
		if !strings.Contains(text, public+" "+access.Hidden) || strings.Contains(text, hidden) {
			t.Errorf("%s: %s", request, text)
		}
	}
}
